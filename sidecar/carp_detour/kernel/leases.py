"""Leases, which switch the detour's nftables rules off if the process hangs or is killed.

A lease is a set element with a timeout. A rule that depends on the lease looks the element up, and
stops matching when it has expired.

An nftables transaction could renew the element. But iptables-nft restarts reading the ruleset after
every transaction of any program, so in a large cluster kube-proxy would never finish reading its
rules. The detour therefore sends a UDP datagram to its own node, and a rule that sees the datagram
renews the element.
"""

import socket
from collections.abc import Iterable
from typing import NamedTuple

from carp_common.family import Family
from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel import priorities
from carp_common.kernel.netfilter import Netfilter

RENEWAL_PORT = 9
"""The UDP port of the renewal datagram, which is that of the discard service."""
_CHAIN = "renewing"
_UDP_DATA_AT = 8
_MAX_ELEMENTS = 16
"""The size of the set. An expired element takes up room until the kernel collects it."""
_LOOPBACK = {Family.IPV4: "127.0.0.1", Family.IPV6: "::1"}


class Lease(NamedTuple):
    """A timeout in an nftables table, which disables the rules that depend on it when it expires.

    It is granted separately for IPv4 and IPv6.
    """

    table: nft.Table
    name: str
    """The name of the set."""
    lasts_s: float
    """How long the lease lasts without a renewal."""
    payload: bytes
    """The content of the renewal datagram: eight bytes that no other lease uses."""

    def create(self) -> list[bytes]:
        """Return the netlink messages that add this lease's set and renewal rule to a new table."""
        is_renewal = (
            ip.leaves_on(ip.LOOPBACK_INDEX)
            + ip.is_protocol(socket.IPPROTO_UDP)
            + nft.match(ip.load_port(ip.DESTINATION_PORT_AT), RENEWAL_PORT.to_bytes(2))
            + nft.match(
                nft.payload(nft.TRANSPORT_HEADER, _UDP_DATA_AT, len(self.payload)), self.payload
            )
        )
        extend = ip.LOAD_ETHER_TYPE + ip.add_to_set(self.name, self.lasts_s)
        return [
            self.table.set(
                self.name, ip.ETHER_TYPE, flags=nft.TIMEOUT | nft.DYNAMIC, size=_MAX_ELEMENTS
            ),
            self.table.base_chain(_CHAIN, nft.LOCAL_OUT, priorities.LEASE_RENEWALS),
            # nft: oif "lo" udp dport 9 @th,64,64 PAYLOAD update @NAME
            #      { meta protocol timeout TIME } drop
            self.table.rule(_CHAIN, is_renewal, extend, ip.DROP),
        ]

    def holds(self, *, inverted: bool = False) -> bytes:
        """Return an nftables match that succeeds only until the lease, a timeout, has expired."""
        return ip.LOAD_ETHER_TYPE + nft.lookup(self.name, inverted=inverted)

    def grant(self, families: Iterable[Family]) -> list[bytes]:
        """Return the netlink messages that start the lease for these address families.

        The lease of any other family ends, which disables the rules that depend on it.
        """
        lasts_ms = round(1000 * self.lasts_s)
        elements = [
            nft.element(ip.VERSIONS[family].ether_type, lasts_ms=lasts_ms) for family in families
        ]
        return [self.table.flush_set(self.name), *self.table.elements(self.name, elements)]

    def renew(self, netfilter: Netfilter, families: Iterable[Family]) -> None:
        """Extend the lease. Raises OSError.

        If the loopback interface lacks one of the families, this falls back to a transaction.
        """
        families = list(families)
        if not all(map(self._send, families)):
            netfilter.commit(self.grant(families))

    def _send(self, family: Family) -> bool:
        """Send the renewal datagram, and return whether it was dropped, as the renewal rule does.

        The kernel reports the drop as EPERM.
        """
        try:
            with socket.socket(family.af, socket.SOCK_DGRAM) as sender:
                # Without binding to the loopback address, the datagram might leave the node.
                sender.bind((_LOOPBACK[family], 0))
                sender.sendto(self.payload, (_LOOPBACK[family], RENEWAL_PORT))
        except OSError as error:
            return isinstance(error, PermissionError)
        return False


def fingerprint(netfilter: Netfilter, table: nft.Table) -> list[bytes]:
    """Return a value that changes when a table with leases is flushed, deleted or reloaded.

    The value is empty if the table does not exist. Each table and rule has a handle that the kernel
    never reuses, so even the same rules from a saved ruleset give a different value. Raises
    OSError.
    """
    try:
        return netfilter.ask(table.find()) + netfilter.ask(table.list_rules(_CHAIN))
    except FileNotFoundError:
        return []


def is_intact(netfilter: Netfilter, table: nft.Table, written: list[bytes]) -> bool:
    """Return whether no other program has flushed, deleted or reloaded a table since we wrote it.

    ``written`` is the ``fingerprint`` that was taken right after the write. It is empty if another
    program deleted the table at that very moment. Raises OSError.
    """
    return bool(written) and fingerprint(netfilter, table) == written
