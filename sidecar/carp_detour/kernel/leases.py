"""Leases, which switch rules off when the detour hangs or is killed.

A lease is a set element with a timeout, and a rule that depends on the lease looks it up.
A transaction could renew the element. But iptables-nft starts reading from the beginning after
every transaction of any program, so in a large cluster kube-proxy would never finish reading its
rules. Therefore the detour sends a datagram to its own node, and a rule that sees the datagram
renews the element.
"""

__all__ = ["RENEWAL_PORT", "Lease", "fingerprint"]

import socket
import struct
from collections.abc import Iterable
from typing import NamedTuple

from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter
from carp_detour.kernel import ip_rules as ip

RENEWAL_PORT = 9
_CHAIN = "renewing"
_BEFORE_FIREWALLS = -500
_UDP_DATA_AT = 8
_MOST_ELEMENTS = 16
"""An element that has expired counts until the kernel collects it."""
_LOOPBACK = {4: "127.0.0.1", 16: "::1"}
_LOOPBACK_INDEX = struct.pack("=I", 1)
_ETHER_TYPES = {4: b"\x08\x00", 16: b"\x86\xdd"}
_META_OIF = 5  # linux/netfilter/nf_tables.h
_GETRULE = 7


class Lease(NamedTuple):
    """One lease in a table. It holds for each IP version separately, named by its address size."""

    table: nft.Table
    name: str
    lasts_s: float
    word: bytes
    """The content of the datagram: eight bytes that no other lease uses."""

    def create(self) -> list[bytes]:
        """Returns the messages that add the set and its rule to a table that has no rules."""
        is_renewal = (
            nft.match(nft.meta(_META_OIF), _LOOPBACK_INDEX)
            + ip.is_protocol(socket.IPPROTO_UDP)
            + nft.match(ip.load_port(ip.DESTINATION_PORT_AT), RENEWAL_PORT.to_bytes(2))
            + nft.match(nft.payload(nft.TRANSPORT_HEADER, _UDP_DATA_AT, len(self.word)), self.word)
        )
        extend = ip.LOAD_ETHER_TYPE + ip.add_to_set(self.name, self.lasts_s)
        return [
            self.table.set(
                self.name, ip.ETHER_TYPE, flags=nft.TIMEOUT | nft.DYNAMIC, size=_MOST_ELEMENTS
            ),
            self.table.base_chain(_CHAIN, nft.LOCAL_OUT, _BEFORE_FIREWALLS),
            # nft: oif "lo" udp dport 9 @th,64,64 WORD update @NAME { meta protocol timeout TIME }
            #      drop
            self.table.rule(_CHAIN, is_renewal, extend, ip.DROP),
        ]

    def holds(self, *, inverted: bool = False) -> bytes:
        """Returns the part of a rule that goes on only while the lease lasts."""
        return ip.LOAD_ETHER_TYPE + nft.lookup(self.name, inverted=inverted)

    def grant(self, sizes: Iterable[int]) -> list[bytes]:
        """Returns the messages that start the lease for these IP versions, and end it for
        others.
        """
        lasts_ms = round(1000 * self.lasts_s)
        elements = [nft.element(_ETHER_TYPES[size], lasts_ms=lasts_ms) for size in sizes]
        return [self.table.flush_set(self.name), *self.table.elements(self.name, elements)]

    def renew(self, netfilter: Netfilter, sizes: Iterable[int]) -> None:
        """Extends the lease. Raises OSError.

        A node whose loopback interface lacks one of the IP versions needs a transaction after all.
        """
        sizes = list(sizes)
        if not all(map(self._send, sizes)):
            netfilter.commit(self.grant(sizes))

    def _send(self, size: int) -> bool:
        """Returns whether a rule has dropped the datagram, which the kernel reports as an error."""
        family = socket.AF_INET if size == 4 else socket.AF_INET6
        try:
            with socket.socket(family, socket.SOCK_DGRAM) as channel:
                # Without this address, the datagram might leave the node.
                channel.bind((_LOOPBACK[size], 0))
                channel.sendto(self.word, (_LOOPBACK[size], RENEWAL_PORT))
        except OSError as error:
            return isinstance(error, PermissionError)
        return False


def fingerprint(netfilter: Netfilter, table: nft.Table) -> list[bytes]:
    """Returns a value that changes when somebody flushes, deletes or reloads a table with leases.

    It is empty without the table. Each table and rule has a handle that the kernel does not use
    again, so even the same rules from a saved ruleset give another value. Raises OSError.
    """
    names = nft.text(nft.TABLE_NAME, table.name) + nft.text(nft.RULE_CHAIN, _CHAIN)
    try:
        return netfilter.ask(table.find()) + netfilter.ask(
            nft.message(_GETRULE, nft.DUMP, table.family, names)
        )
    except FileNotFoundError:
        return []
