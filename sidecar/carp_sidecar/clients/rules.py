"""The nftables rules that report the TCP connections of the virtual addresses, as netlink bytes.

The master uses these reports to keep a list of its clients. This module does no IO.

The rules send the header of a segment to NFLOG when a connection has opened, every 10 s while the
client uses it, and when it ends. The set ``reported`` keeps the other segments from being reported.
A SYN is never reported, so a SYN flood costs the daemon nothing. A SYN-ACK is, because it shows a
connection that was opened from the virtual address.

The rules need no connection tracking, and see local servers and pods alike. They are the same on a
master and on a backup, so a takeover does not have to change them.

The comment above each rule is what ``nft list`` prints for IPv4. CLIENT stands for ``ip saddr . tcp
sport . ip daddr . tcp dport``, and TO_CLIENT for the same with both ends exchanged.

Terms: A *tickle* is a TCP keep-alive that makes an idle client reply, and so learn that its
connection is gone. The *detour* is kubecarp's program that forwards open connections to their old
Kubernetes node after a virtual IP has moved.
"""

__all__ = ["REPORTED_BYTES", "TICKLE_PRIORITY", "TRACKED_PRIORITY", "Rules"]

import hashlib
import socket
import struct
from collections.abc import Collection, Iterator
from typing import NamedTuple

from carp_common.kernel import nft_encoding as nft
from carp_sidecar.clients.table import MAX_CONNECTIONS

TICKLE_PRIORITY = struct.pack("=I", 0xCA7B0000)
"""The socket priority (``SO_PRIORITY``) by which our rules and the detour's recognize a tickle."""
TRACKED_PRIORITY = struct.pack("=I", 0xCA7C0000)
"""The priority of a tickle that connection tracking has to see, for the sake of a firewall."""
REPORTED_BYTES = {4: 20 + 16, 16: 40 + 16}
"""How many bytes of a packet are reported, by the length of its addresses in bytes.

They cover the IP header, and the TCP header up to its flags.
"""

_REVISION = b"2"
"""Change this with the rules, so that the table of another version is replaced."""
_REPEAT_MS = 10_000
_CLOSING_MS = 1000
"""How long a closed connection stays in the set ``reported``.

Otherwise its last acknowledgement would be reported, and bring it back into the list.
"""
_BEFORE_CONNTRACK = -310
_AFTER_SOURCE_NAT = 300
_FIN = 0x1
_SYN = 0x2
_RST = 0x4
_ACK = 0x10
_TCP_SEQUENCE_AT = 4
_TCP_FLAGS_AT = 13
_LOOPBACK = struct.pack("=I", 1)

# linux/netfilter/nf_tables.h
_META_PRIORITY = 2
_META_IIF = 4
_DYNSET_SET_NAME = 1
_DYNSET_OP = 3
_DYNSET_SREG_KEY = 4
_DYNSET_TIMEOUT = 6
_ADD = 0
_UPDATE = 1
_DELETE = 2
_LOG_GROUP = 1
_LOG_SNAPLEN = 3


class _IpVersion(NamedTuple):
    """What differs between IPv4 and IPv6."""

    number: int
    family: int
    address: nft.Type
    source_at: int

    def is_tcp(self) -> bytes:
        is_version = nft.match(nft.meta(nft.META_NFPROTO), bytes([self.family]))
        return is_version + nft.match(nft.meta(nft.META_L4PROTO), bytes([socket.IPPROTO_TCP]))

    def load_address(self, *, source: bool, register: int = nft.REGISTER) -> bytes:
        offset = self.source_at if source else self.source_at + self.address.size
        return nft.payload(nft.NETWORK_HEADER, offset, self.address.size, register)

    def load_connection(self, *, from_client: bool) -> bytes:
        registers = nft.registers(self.address, nft.PORT, self.address, nft.PORT)
        loads = b""
        for source in (from_client, not from_client):
            loads += self.load_address(source=source, register=next(registers))
            loads += nft.payload(
                nft.TRANSPORT_HEADER, 0 if source else 2, nft.PORT.size, next(registers)
            )
        return loads


_VERSIONS = (
    _IpVersion(4, nft.IPV4, nft.ADDRESS4, source_at=12),
    _IpVersion(6, nft.IPV6, nft.ADDRESS6, source_at=8),
)


class Rules:
    """Encodes the nftables table of one daemon. ``owner`` tells the daemons of a host apart."""

    def __init__(self, owner: str) -> None:
        self._table = nft.Table(
            nft.INET, f"kubecarp-clients-{hashlib.sha256(owner.encode()).hexdigest()[:8]}"
        )

    @property
    def name(self) -> str:
        """The name of the table."""
        return self._table.name

    def removal(self) -> list[bytes]:
        """Return the messages that remove the table, whether it exists or not."""
        return self._table.remove()

    def find_any(self) -> bytes:
        """Return a query that fails if there is no table. Other transactions do not block it."""
        return self._table.find()

    def find(self, addresses: Collection[bytes], log_group: int) -> bytes:
        """Return a query that fails unless the kernel has the table that ``build`` would create.

        An administrator may have restored an older version of the table.
        """
        return self._table.find_chain(_version_chain(addresses, log_group))

    def build(self, addresses: Collection[bytes], log_group: int) -> list[bytes]:
        """Return the messages that replace the table."""
        table = self._table
        messages = [
            *table.remove(),
            table.create(),
            table.chain(_version_chain(addresses, log_group)),
        ]
        messages.append(table.base_chain("received", nft.PRE_ROUTING, _BEFORE_CONNTRACK))
        messages.append(table.base_chain("sent", nft.POST_ROUTING, _AFTER_SOURCE_NAT))
        messages.append(table.base_chain("tickles", nft.LOCAL_OUT, _BEFORE_CONNTRACK))
        for version in _VERSIONS:
            if addresses_of_version := sorted(
                address for address in addresses if len(address) == version.address.size
            ):
                messages += self._rules(version, addresses_of_version, log_group)
        return messages

    def _rules(
        self, version: _IpVersion, addresses: list[bytes], log_group: int
    ) -> Iterator[bytes]:
        table = self._table
        virtual = f"addresses{version.number}"
        reported = f"reported{version.number}"
        chain = f"client{version.number}"
        yield table.set(virtual, version.address)
        yield from table.elements(virtual, [nft.element(address) for address in addresses])
        connection = version.address.then(nft.PORT).then(version.address).then(nft.PORT)
        yield table.set(reported, connection, flags=nft.TIMEOUT | nft.DYNAMIC, size=MAX_CONNECTIONS)
        yield table.chain(chain)

        is_tcp = version.is_tcp()
        client = version.load_connection(from_client=True)
        to_client = version.load_connection(from_client=False)
        report = _log(log_group, REPORTED_BYTES[version.address.size])
        note_end = _update_set(reported, _UPDATE, _CLOSING_MS)
        accept = nft.verdict(nft.ACCEPT)

        is_to_virtual = version.load_address(source=False) + nft.lookup(virtual)
        is_from_outside = nft.match(nft.meta(_META_IIF), _LOOPBACK, nft.NOT_EQUAL)
        # nft: meta l4proto tcp ip daddr @addresses4 iif != "lo" goto client4
        yield table.rule("received", is_tcp, is_to_virtual, is_from_outside, nft.goto(chain))
        # A SYN begins a new connection, which may reuse the port of one that was just reported.
        # nft: tcp flags syn delete @reported4 { CLIENT } tcp flags ! ack accept
        forget = _update_set(reported, _DELETE)
        yield table.rule(chain, is_tcp, _has_flag(_SYN), client, forget, _lacks_flag(_ACK), accept)
        # nft: tcp flags fin,rst log group 9112 snaplen 36
        # nft:     update @reported4 { CLIENT timeout 1s } accept
        yield table.rule(chain, is_tcp, _has_flag(_FIN | _RST), report, client, note_end, accept)
        # If the set is full, ``add`` fails and the packet is not reported.
        # nft: CLIENT != @reported4 add @reported4 { CLIENT timeout 10s } log group 9112 snaplen 36
        is_due = client + nft.lookup(reported, inverted=True)
        yield table.rule(
            chain, is_tcp, is_due, client, _update_set(reported, _ADD, _REPEAT_MS), report
        )

        is_from_virtual = version.load_address(source=True) + nft.lookup(virtual)
        # Do not report the reset that refuses a SYN. It has the sequence number 0.
        is_no_refusal = nft.match(
            nft.payload(nft.TRANSPORT_HEADER, _TCP_SEQUENCE_AT, 4), bytes(4), nft.NOT_EQUAL
        )
        # nft: tcp flags fin,rst tcp sequence != 0 ip saddr @addresses4 log group 9112 snaplen 36
        # nft:     update @reported4 { TO_CLIENT timeout 1s }
        yield table.rule(
            "sent",
            is_tcp,
            _has_flag(_FIN | _RST),
            is_no_refusal,
            is_from_virtual,
            report,
            to_client,
            note_end,
        )

        # Connection tracking would take a tickle for a new connection, and then the detour would
        # not pass the reply on.
        # The reply has to be reported, because it shows that the client is awake.
        is_tickle = nft.match(nft.meta(_META_PRIORITY), TICKLE_PRIORITY)
        # nft: meta priority ca7b:0 notrack delete @reported4 { TO_CLIENT }
        yield table.rule("tickles", is_tickle, is_tcp, nft.expression("notrack"), to_client, forget)
        is_tracked = nft.match(nft.meta(_META_PRIORITY), TRACKED_PRIORITY)
        # nft: meta priority ca7c:0 delete @reported4 { TO_CLIENT }
        yield table.rule("tickles", is_tracked, is_tcp, to_client, forget)


def _version_chain(addresses: Collection[bytes], log_group: int) -> str:
    """Return the name of an empty chain that identifies the table's content by a hash."""
    digest = hashlib.sha256(_REVISION + log_group.to_bytes(2) + b"".join(sorted(addresses)))
    return f"edition-{digest.hexdigest()[:8]}"


def _load_flags(flags: int) -> bytes:
    return nft.masked(nft.payload(nft.TRANSPORT_HEADER, _TCP_FLAGS_AT, 1), bytes([flags]))


def _has_flag(flags: int) -> bytes:
    return nft.match(_load_flags(flags), b"\0", nft.NOT_EQUAL)


def _lacks_flag(flag: int) -> bytes:
    return nft.match(_load_flags(flag), b"\0")


def _log(group: int, size: int) -> bytes:
    return nft.expression(
        "log", nft.attribute(_LOG_GROUP, group.to_bytes(2)), nft.number(_LOG_SNAPLEN, size)
    )


def _update_set(name: str, operation: int, timeout_ms: int = 0) -> bytes:
    """Add, update or delete the element of a set whose key is in the register."""
    timeout = nft.attribute(_DYNSET_TIMEOUT, timeout_ms.to_bytes(8)) if timeout_ms else b""
    key = nft.number(_DYNSET_SREG_KEY, nft.REGISTER)
    return nft.expression(
        "dynset", nft.text(_DYNSET_SET_NAME, name), nft.number(_DYNSET_OP, operation), key, timeout
    )
