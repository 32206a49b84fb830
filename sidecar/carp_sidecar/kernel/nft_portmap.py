"""Keeps the hostPorts of pods away from addresses with closed host ports.

The CNI plugin portmap translates a hostPort at every local address, and a virtual address is local on its master. Its nat chains have the
same priority as those of kube-proxy, so the program that started last is asked first, and the first translation is final. A chain of our
own could only skip both programs, or neither. Nor can the address stop being local, because NodePorts and the detour depend on that too.

So we put a rule at the top of portmap's chains, which returns for our addresses. kube-proxy then translates the ports of its Services,
and ``nft`` has the rules that refuse the rest. portmap appends its rules and deletes only its own, so ours stay first. They have nothing
but an address and a comment, because iptables refuses a whole table in which it cannot read one rule. We create no table and no chain.
"""

__all__ = ["IPTABLES_CHAIN", "NFTABLES_CHAIN", "Chain", "Exemptions"]

import contextlib
import re
from collections.abc import Iterable
from ipaddress import IPv4Network, IPv6Network, collapse_addresses
from typing import NamedTuple

from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import attributes

# linux/netfilter/nf_tables.h
_NEWRULE, _GETRULE, _DELRULE = 6, 7, 8
_RULE_HANDLE, _RULE_USERDATA = 3, 7
_RETURN = -5
_DESTINATION_AT = {nft.IPV4: 16, nft.IPV6: 24}

_Networks = dict[str, IPv4Network | IPv6Network]
"""By their text."""


IPTABLES_CHAIN = "nat", "CNI-HOSTPORT-DNAT"
NFTABLES_CHAIN = "cni_hostport", "hostports"
"""The table and the chain of each backend of portmap."""
_HOST_IP_CHAIN = "cni_hostport", "hostip_hostports"


class Chain(NamedTuple):
    """One of portmap's."""

    family: int
    table: str
    name: str

    def rules(self, netfilter: Netfilter) -> list[bytes] | None:
        """None if portmap has not made this chain. Raises OSError."""
        if not netfilter.finds(nft.Table(self.family, self.table).find_chain(self.name)):
            return None
        return netfilter.ask(self.about_rules(_GETRULE, nft.DUMP))

    def about_rules(self, kind: int, flags: int, *more: bytes) -> bytes:
        return nft.message(
            kind,
            flags,
            self.family,
            nft.text(nft.TABLE_NAME, self.table),
            nft.text(nft.RULE_CHAIN, self.name),
            *more,
        )


_CHAINS = [
    Chain(family, *names)
    for family in (nft.IPV4, nft.IPV6)
    for names in (IPTABLES_CHAIN, NFTABLES_CHAIN, _HOST_IP_CHAIN)
]


class Exemptions:
    """The rules of one sidecar, which have its ``name`` in their comments. For one thread, which may block."""

    def __init__(self, name: str) -> None:
        self._prefix = f"{name} closes "
        self._comment = re.compile(re.escape(self._prefix.encode()) + rb"([0-9a-f.:/]+)\0")
        self._may_exist = True
        """An earlier process may have left rules."""

    def keep(self, addresses: Iterable[bytes], *, only_add: bool = False) -> None:
        """Exempt these addresses in the chains that portmap has by now, and unless ``only_add``, no others. Raises OSError."""
        networks = _networks(set(addresses))
        if not (any(networks.values()) or self._may_exist):
            return
        self._may_exist = True
        with contextlib.closing(Netfilter()) as netfilter:
            changes: list[bytes] = []
            for chain in _CHAINS:
                rules = chain.rules(netfilter)
                if rules is None:
                    continue
                removals, insertions = self._compare(chain, rules, networks[chain.family])
                if not only_add:
                    changes += removals
                changes += insertions
            if changes:
                netfilter.commit(changes)
        self._may_exist = only_add or any(networks.values())

    def _compare(
        self, chain: Chain, rules: list[bytes], wanted: _Networks
    ) -> tuple[list[bytes], list[bytes]]:
        """The requests that remove unwanted rules, and those that add the missing ones."""
        missing = dict(wanted)
        removals = []
        for rule in rules:
            # iptables-restore turns the comment into an expression, so we search the whole rule for it.
            ours = self._comment.search(rule)
            if ours and missing.pop(ours[1].decode(), None) is None:
                handle = dict(attributes(rule))[_RULE_HANDLE]
                removals.append(chain.about_rules(_DELRULE, 0, nft.attribute(_RULE_HANDLE, handle)))
        return removals, [self._insertion(chain, network) for network in missing.values()]

    def _insertion(self, chain: Chain, network: IPv4Network | IPv6Network) -> bytes:
        """Without the flag ``APPEND``, the rule becomes the first one."""
        address = network.network_address.packed
        destination = nft.payload(nft.NETWORK_HEADER, _DESTINATION_AT[chain.family], len(address))
        is_ours = nft.match(nft.masked(destination, network.netmask.packed), address)
        # ip daddr 192.0.2.16/28 counter return comment "kubecarp-dbb834f8 closes 192.0.2.16/28"
        expressions = nft.nested(
            nft.RULE_EXPRESSIONS, is_ours, nft.expression("counter"), nft.verdict(_RETURN)
        )
        comment = f"{self._prefix}{network}\0".encode()
        return chain.about_rules(
            _NEWRULE,
            nft.CREATE,
            expressions,
            nft.attribute(_RULE_USERDATA, bytes([0, len(comment)]) + comment),
        )


def _networks(addresses: set[bytes]) -> dict[int, _Networks]:
    """By family. Each new connection to the node passes all rules, so the neighboring addresses of a pool share one."""
    ipv4 = collapse_addresses(IPv4Network(address) for address in addresses if len(address) == 4)
    ipv6 = collapse_addresses(IPv6Network(address) for address in addresses if len(address) == 16)
    return {
        nft.IPV4: {str(network): network for network in ipv4},
        nft.IPV6: {str(network): network for network in ipv6},
    }
