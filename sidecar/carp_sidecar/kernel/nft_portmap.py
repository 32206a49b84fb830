"""Keeps the hostPorts of pods away from the virtual IPs of groups that close their host ports.

If a group closes its host ports, the programs of the host and the hostPorts of pods must be
unreachable at its virtual IPs.

The CNI plugin portmap translates a hostPort at every local address, and a virtual IP is local on
the host that serves it. The nat chains of portmap have the same priority as those of kube-proxy. So
the program that started last sees a packet first, and the first translation is final. A chain of
our own could only exempt an address from both portmap and kube-proxy, or from neither. Nor can the
address stop being local, because NodePorts and our own steering of Service traffic (the package
``carp_detour``) need a local address too.

So we insert ``return`` rules for our addresses at the top of portmap's chains. kube-proxy then
translates the ports of its Services, and the rules in ``carp_sidecar.fencing.port_rules`` reject
the rest. portmap appends its rules and deletes only its own, so ours stay first. Our rules contain
only an address and a comment, because iptables refuses a whole table if it cannot parse one rule in
it. We create no table and no chain.
"""

import contextlib
import re
from collections.abc import Iterable
from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, collapse_addresses
from typing import NamedTuple

from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import attributes

_Networks = dict[str, IPv4Network | IPv6Network]
"""Networks by their text form, which is also in the comment of each rule."""


# The table and the chain that each backend of portmap uses.
IPTABLES_CHAIN = "nat", "CNI-HOSTPORT-DNAT"
NFTABLES_CHAIN = "cni_hostport", "hostports"
_HOST_IP_CHAIN = "cni_hostport", "hostip_hostports"


class Chain(NamedTuple):
    """One of portmap's chains, in one address family."""

    family: int
    table: str
    name: str

    def rules(self, netfilter: Netfilter) -> list[bytes] | None:
        """Return the encoded rules, or None if the chain does not exist. Raises OSError."""
        if not netfilter.finds(nft.Table(self.family, self.table).find_chain(self.name)):
            return None
        return netfilter.ask(self.about_rules(nft.GETRULE, nft.DUMP))

    def about_rules(self, kind: int, flags: int, *more: bytes) -> bytes:
        """Encode a request that lists, adds or deletes rules of this chain."""
        table = nft.Table(self.family, self.table)
        return table.request(kind, flags, nft.text(nft.RULE_CHAIN, self.name), *more)


_CHAINS = [
    Chain(family, *names)
    for family in (nft.IPV4, nft.IPV6)
    for names in (IPTABLES_CHAIN, NFTABLES_CHAIN, _HOST_IP_CHAIN)
]


class Exemptions:
    """The rules that one daemon keeps in portmap's chains. Their comments contain ``name``.

    ``keep`` blocks, and only one thread may call it.
    """

    def __init__(self, name: str) -> None:
        self._prefix = f"{name} closes "
        self._comment = re.compile(re.escape(self._prefix.encode()) + rb"([0-9a-f.:/]+)\0")
        self._may_exist = True
        """Whether any of our rules may exist. An earlier process may have left some."""

    def keep(self, addresses: Iterable[bytes], *, only_add: bool = False) -> None:
        """Exempt these packed addresses in all chains that portmap has created so far.

        Our rules for other addresses are removed, unless ``only_add`` is set. Raises OSError.
        """
        networks = _networks(frozenset(addresses))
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
        self, chain: Chain, rules: list[bytes], desired: _Networks
    ) -> tuple[list[bytes], list[bytes]]:
        """Return the requests that remove obsolete rules, and those that add the missing ones."""
        missing = dict(desired)
        removals = []
        for rule in rules:
            # iptables-restore turns the comment into an expression, so we search the whole rule.
            our_comment = self._comment.search(rule)
            if our_comment and missing.pop(our_comment[1].decode(), None) is None:
                handle = dict(attributes(rule))[nft.RULE_HANDLE]
                removals.append(
                    chain.about_rules(nft.DELRULE, 0, nft.attribute(nft.RULE_HANDLE, handle))
                )
        return removals, [self._insertion(chain, network) for network in missing.values()]

    def _insertion(self, chain: Chain, network: IPv4Network | IPv6Network) -> bytes:
        """Encode the rule for a network. Without the flag ``APPEND``, it becomes the first rule."""
        version = ip.IPV4 if network.version == 4 else ip.IPV6
        is_in_network = ip.is_in(version.destination(), network)
        # ip daddr 192.0.2.16/28 counter return comment "kubecarp-dbb834f8 closes 192.0.2.16/28"
        expressions = nft.nested(nft.RULE_EXPRESSIONS, is_in_network, ip.COUNT, ip.RETURN)
        comment = nft.comment(nft.RULE_USERDATA, f"{self._prefix}{network}")
        return chain.about_rules(nft.NEWRULE, nft.CREATE, expressions, comment)


@lru_cache(maxsize=1)
def _networks(addresses: frozenset[bytes]) -> dict[int, _Networks]:
    """Merge the addresses into as few networks as possible, by address family.

    Each new connection to the node passes all of our rules, so adjacent addresses share one rule.
    """
    ipv4 = collapse_addresses(IPv4Network(address) for address in addresses if len(address) == 4)
    ipv6 = collapse_addresses(IPv6Network(address) for address in addresses if len(address) == 16)
    return {
        nft.IPV4: {str(network): network for network in ipv4},
        nft.IPV6: {str(network): network for network in ipv6},
    }
