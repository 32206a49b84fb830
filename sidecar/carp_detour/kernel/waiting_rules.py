"""Builds the nftables rules that track which TCP clients are waiting, and reset those of dead pods.

A client is *waiting* from its request until the answer. The master, the node that has the virtual
IP, may forward connections to other nodes, and does not see their answers. For those connections,
it takes the client's acknowledgement as the sign of an answer, unless that acknowledgement replies
to a *tickle*, the empty segment with which ``tickles.py`` wakes a client.

A client also counts as waiting while it *downloads*. That is assumed if it acknowledges twice
within two seconds, more than a second after its last request.

The rules keep their state in these sets and maps of connections:

    unanswered         the client is waiting
    sequence-numbers   the sequence number of one packet of each waiting client
    ack-numbers        the acknowledgement number of the same packet
    asked              there was a request, a SYN or a FIN within the last second
    acked              the client has acknowledged other data within the last two seconds
    tickled            this node has just sent the client a tickle
    doomed             the pod is dead, so the next packet of a waiting client gets a reset
    ended              the client has just got its reset

A connection that becomes idle leaves ``unanswered`` through a short timeout. Deleting and adding it
for each request would fill one bucket of the kernel's hash table with dead entries, which are
collected only once a second.

One map could replace ``unanswered`` and the two maps of numbers, but old kernels and saved rulesets
rule that out. Before Linux 6.5, a rule cannot test whether a map has a key. ``nft`` 1.1 loads a
rule that stores a sequence number only if the map has the type ``mark``, which has room for one
number. ``nft`` 1.0.6 cannot load a rule that fills a map whose key has IPv6 addresses, so for IPv6
the key has only the two ports.

In the comments below, CLIENT stands for ``ip saddr . tcp sport . ip daddr . tcp
dport``, and TRACKED for the same key from ``ct original``. WAIT(KEY, TIME) stands for ``update
@unanswered { KEY timeout TIME }`` and the same update of both maps. This module only builds netlink
messages.

The *lease* is a timeout that stops the resets unless this process renews it. The parameter ``size``
and the keys of ``TABLES`` and ``LEASES`` select IPv4 or IPv6 by the length of an address in bytes,
4 or 16. The chain ``judge`` decides whether a client is reset.
"""

__all__ = [
    "ACK_NUMBERS",
    "ENDED",
    "LEASES",
    "LEASE_S",
    "NUMBERS",
    "TABLES",
    "WAITING",
    "build",
    "count_as_waiting",
    "key_of",
    "mark_for_reset",
    "renew",
]

import socket
import struct
from collections.abc import Iterable, Iterator
from functools import partial

from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.conntrack import Connection
from carp_detour.kernel import ip_rules as ip
from carp_detour.kernel import segments
from carp_detour.kernel.leases import Lease

TABLES = {
    size: nft.Table(version.family, "kubecarp-waiting") for size, version in ip.VERSIONS.items()
}
# The names of sets and maps. The table survives a process that is killed, and the kernel refuses to
# change the type of a set. The names "waiting", "numbers" and "lease" of version 0.3.0 therefore
# cannot be reused.
WAITING = "unanswered"
NUMBERS = "sequence-numbers"
ACK_NUMBERS = "ack-numbers"
ENDED = "ended"
LEASE_S = 5.0
"""How long the rules keep resetting clients after the last renewal of the lease.

If this process hung, nothing else would stop the resets when the dead host is back.
"""
LEASES = {size: Lease(table, "resetting", LEASE_S, b"carp-rst") for size, table in TABLES.items()}
_MAX_WAIT_S = 600.0
_IDLE_S = 0.7
"""How long a client stays in ``unanswered`` after its answer.

This is shorter than the minimum of ``resetAfter``, the time after which a silent host counts as
dead.
"""
_TICKLED_S = 1.0
_ASKED_S = 1.0
"""How long a request keeps its connection in ``asked``.

Acknowledgements within this time of a request belong to a short answer, not to a download.
"""
_ACKED_S = 2.0
"""How long an acknowledgement keeps its connection in ``acked``.

Keep-alives are further apart than this, so they do not look like a download.
"""
_MAX_WAITING = 1 << 16
_MAX_TO_RESET = 1 << 20
_BEFORE_SLOTS = -170
"""The priority of our chains: before ``slot_rules.py`` forwards packets to other nodes."""
_PORT = struct.Struct("!H2x")
_IS_TCP = ip.is_protocol(socket.IPPROTO_TCP)
_LONGEST_HEADERS = {4: (2, 20 + 60), 16: (4, 60)}
"""The offset of the length in the IP header, and its maximum for a segment without data."""
_NUMBERS_AT = {NUMBERS: 4, ACK_NUMBERS: 8}
"""The offset of each map's value in the TCP header."""
_CT_DIRECTION = 1
_CT_SOURCE_PORT = 11
_CT_DESTINATION_PORT = 12
_CT_SOURCE = {4: 19, 16: 21}
_CT_DESTINATION = {4: 20, 16: 22}
_FREE_REGISTER = 2
"""The register for the value of a map. The key fits into the register before it."""


def build(size: int, addresses: Iterable[bytes]) -> list[bytes]:
    """Return the messages that track the clients of these addresses, which have ``size`` bytes.

    If the table exists already, it keeps the clients that it has recorded.
    """
    table = TABLES[size]
    version = ip.VERSIONS[size]
    messages = [
        table.create(),
        table.flush_rules(),
        *_sets(table, size),
        *LEASES[size].create(),
        table.flush_set("watched"),
    ]
    messages += table.elements("watched", [nft.element(address) for address in sorted(addresses)])
    messages += map(table.chain, ("client", "request", "download", "judge"))

    is_from_client = version.destination() + nft.lookup("watched")
    is_reply = nft.match(nft.ct(_CT_DIRECTION), b"\1")
    is_answer = (
        ip.has_tcp_flags(ip.PSH | ip.FIN | ip.RST)
        + is_reply
        + _tracked_key(size)
        + nft.lookup(WAITING)
    )
    ends_download = ip.has_tcp_flags(ip.FIN) + is_reply + _tracked_key(size) + nft.lookup("acked")
    continues_download = (
        ip.has_tcp_flags(ip.PSH)
        + is_reply
        + _tracked_key(size)
        + nft.lookup("acked")
        + _tracked_key(size)
        + nft.lookup("asked", inverted=True)
        + _tracked_key(size)
        + nft.lookup(WAITING)
    )
    for chain, hook in (("received", nft.PRE_ROUTING), ("sent", nft.LOCAL_OUT)):
        messages.append(table.base_chain(chain, hook, _BEFORE_SLOTS))
        # nft: meta l4proto tcp ip daddr @watched goto client
        messages.append(table.rule(chain, _IS_TCP, is_from_client, nft.goto("client")))
        # nft: tcp flags fin,rst,psh ct direction reply TRACKED @unanswered WAIT(TRACKED, 700ms)
        messages.append(
            table.rule(chain, _IS_TCP, is_answer, _mark_waiting(size, _IDLE_S, is_tracked=True))
        )
        # nft: tcp flags fin ct direction reply TRACKED @acked update @asked { TRACKED timeout 1s }
        messages.append(
            table.rule(
                chain, _IS_TCP, ends_download, _tracked_key(size), ip.add_to_set("asked", _ASKED_S)
            )
        )
        # The client's next acknowledgement would have the same effect, but it is lost if the master
        # dies at this moment.
        # nft: tcp flags psh ct direction reply TRACKED @acked TRACKED != @asked TRACKED @unanswered
        #      WAIT(TRACKED, 10m)
        keep_waiting = _mark_waiting(size, _MAX_WAIT_S, is_tracked=True)
        messages.append(table.rule(chain, _IS_TCP, continues_download, keep_waiting))

    messages.append(table.base_chain("waking", nft.LOCAL_OUT, segments.BEFORE_CONNTRACK))
    # nft: meta priority ca7b:0 notrack update @tickled { ip daddr . tcp dport . ip saddr . tcp
    #      sport timeout 1s }
    messages.append(
        table.rule(
            "waking",
            segments.untrack(),
            _IS_TCP,
            _key(size, is_reversed=True),
            ip.add_to_set("tickled", _TICKLED_S),
        )
    )
    return [*messages, *_watch_client(table, size), *_reset_rules(table, size)]


def _sets(table: nft.Table, address_length: int) -> Iterator[bytes]:
    address = ip.VERSIONS[address_length].address
    connection = address.then(nft.PORT).then(address).then(nft.PORT)
    dynamic = partial(table.set, flags=nft.TIMEOUT | nft.DYNAMIC, size=_MAX_WAITING)
    yield table.set("watched", address)
    yield dynamic("doomed", connection, size=_MAX_TO_RESET)
    yield from (dynamic(name, connection) for name in (WAITING, "asked", "acked", "tickled", ENDED))
    yield from (
        dynamic(name, connection if address_length == 4 else nft.PORT.then(nft.PORT), nft.MARK)
        for name in _NUMBERS_AT
    )


def _watch_client(table: nft.Table, address_length: int) -> Iterator[bytes]:
    length_at, longest = _LONGEST_HEADERS[address_length]
    is_long = nft.match(
        nft.payload(nft.NETWORK_HEADER, length_at, 2), longest.to_bytes(2), ip.GREATER
    )
    mark_asked = _key(address_length) + ip.add_to_set("asked", _ASKED_S)
    # A client may reuse its port for a new connection to a living pod.
    # nft: tcp flags syn delete @doomed { CLIENT }
    yield table.rule(
        "client",
        _IS_TCP,
        ip.has_tcp_flags(ip.SYN),
        _key(address_length),
        ip.delete_from_set("doomed"),
    )
    # nft: tcp flags fin,syn update @asked { CLIENT timeout 1s }
    yield table.rule("client", _IS_TCP, ip.has_tcp_flags(ip.SYN | ip.FIN), mark_asked)
    # nft: tcp flags psh goto request
    yield table.rule("client", _IS_TCP, ip.has_tcp_flags(ip.PSH), nft.goto("request"))
    # nft: ip length > 80 goto request
    yield table.rule("client", is_long, nft.goto("request"))
    # nft: WAIT(CLIENT, 10m)
    yield table.rule("request", _IS_TCP, _mark_waiting(address_length, _MAX_WAIT_S))
    # nft: update @asked { CLIENT timeout 1s }
    yield table.rule("request", _IS_TCP, mark_asked)
    # This is a separate rule, so that it also runs if the set is full.
    # nft: goto judge
    yield table.rule("request", nft.goto("judge"))

    # The rest concerns packets without data.
    is_unasked = (
        ip.has_tcp_flags(ip.RST, any_of_them=False)
        + _key(address_length)
        + nft.lookup("asked", inverted=True)
    )
    # nft: tcp flags ! rst CLIENT != @asked CLIENT != @tickled jump download
    yield table.rule(
        "client", _IS_TCP, is_unasked, nft.lookup("tickled", inverted=True), ip.jump("download")
    )
    mark_acked = _key(address_length) + ip.add_to_set("acked", _ACKED_S)
    # nft: CLIENT @acked update @acked { CLIENT timeout 2s } WAIT(CLIENT, 10m) goto judge
    yield table.rule(
        "download",
        _IS_TCP,
        _key(address_length),
        nft.lookup("acked"),
        mark_acked,
        _mark_waiting(address_length, _MAX_WAIT_S),
        nft.goto("judge"),
    )
    # nft: update @acked { CLIENT timeout 2s }
    yield table.rule("download", _IS_TCP, mark_acked)
    # nft: CLIENT != @unanswered accept
    yield table.rule(
        "client", _IS_TCP, _key(address_length), nft.lookup(WAITING, inverted=True), ip.ACCEPT
    )
    # nft: tcp flags rst WAIT(CLIENT, 700ms)
    yield table.rule(
        "client", _IS_TCP, ip.has_tcp_flags(ip.RST), _mark_waiting(address_length, _IDLE_S)
    )
    is_no_reply_to_tickle = _key(address_length) + nft.lookup("tickled", inverted=True)
    # nft: ct state invalid,new CLIENT != @tickled WAIT(CLIENT, 700ms)
    yield table.rule(
        "client",
        _IS_TCP,
        ip.is_new_or_invalid(),
        is_no_reply_to_tickle,
        _mark_waiting(address_length, _IDLE_S),
    )
    # nft: goto judge
    yield table.rule("client", nft.goto("judge"))


def _reset_rules(table: nft.Table, address_length: int) -> Iterator[bytes]:
    is_to_reset = (
        LEASES[address_length].holds() + _IS_TCP + _key(address_length) + nft.lookup("doomed")
    )
    # nft: meta protocol @resetting CLIENT @doomed update @ended { CLIENT timeout 5s }
    yield table.rule("judge", is_to_reset, _key(address_length), ip.add_to_set(ENDED, LEASE_S))
    # nft: meta protocol @resetting CLIENT @doomed reject with tcp reset
    yield table.rule("judge", is_to_reset, ip.RESET)
    # nft: accept
    yield table.rule("judge", ip.ACCEPT)


def _mark_waiting(address_length: int, lasts_s: float, *, is_tracked: bool = False) -> bytes:
    """Return expressions that count the client as waiting for ``lasts_s``.

    Pass ``is_tracked`` for a packet from the pod, for which only conntrack knows the client.
    """
    key = _tracked_key(address_length) if is_tracked else _key(address_length)
    expressions = key + ip.add_to_set(WAITING, lasts_s)
    if address_length != 4:
        expressions += _ports(is_tracked=is_tracked)
    for name, offset in _NUMBERS_AT.items():
        expressions += nft.payload(nft.TRANSPORT_HEADER, offset, nft.MARK.size, _FREE_REGISTER)
        expressions += ip.add_to_set(name, lasts_s, value_in=_FREE_REGISTER)
    return expressions


def _ports(*, is_tracked: bool) -> bytes:
    """Load the ports of the client and of the Service as one key."""
    first, last = nft.registers(nft.PORT, nft.PORT)
    if is_tracked:
        return nft.ct(_CT_SOURCE_PORT, first, original=True) + nft.ct(
            _CT_DESTINATION_PORT, last, original=True
        )
    return ip.load_port(ip.SOURCE_PORT_AT, first) + ip.load_port(ip.DESTINATION_PORT_AT, last)


def _key(address_length: int, *, is_reversed: bool = False) -> bytes:
    """Load the key of the connection from a client's packet, or if reversed from a packet to it."""
    version = ip.VERSIONS[address_length]
    registers = nft.registers(version.address, nft.PORT, version.address, nft.PORT)
    ends = [
        (version.source_at, ip.SOURCE_PORT_AT),
        (version.source_at + address_length, ip.DESTINATION_PORT_AT),
    ]
    loads = b""
    for address_at, port_at in reversed(ends) if is_reversed else ends:
        loads += nft.payload(
            nft.NETWORK_HEADER, address_at, address_length, next(registers)
        ) + ip.load_port(port_at, next(registers))
    return loads


def _tracked_key(address_length: int) -> bytes:
    address = ip.VERSIONS[address_length].address
    fields = (
        _CT_SOURCE[address_length],
        _CT_SOURCE_PORT,
        _CT_DESTINATION[address_length],
        _CT_DESTINATION_PORT,
    )
    registers = nft.registers(address, nft.PORT, address, nft.PORT)
    return b"".join(
        nft.ct(field, register, original=True)
        for field, register in zip(fields, registers, strict=True)
    )


def key_of(connection: Connection) -> bytes:
    """Return the key of a connection in the sets."""
    _, client, client_port, service, port = connection.original
    return client + _PORT.pack(client_port) + service + _PORT.pack(port)


def mark_for_reset(size: int, keys: Iterable[bytes], lasts_s: float = 0.0) -> list[bytes]:
    """Return the messages that mark exactly these connections to be reset.

    By default the marks have no timeout, and work for as long as the lease holds.
    """
    elements = [nft.element(key, lasts_ms=round(1000 * lasts_s)) for key in keys]
    return [TABLES[size].flush_set("doomed"), *TABLES[size].elements("doomed", elements)]


def count_as_waiting(size: int, keys: Iterable[bytes]) -> list[bytes]:
    """Return the messages that count these clients as waiting although they have sent no request.

    Their sequence numbers stay unknown.
    """
    return list(
        TABLES[size].elements(
            WAITING, [nft.element(key, lasts_ms=round(1000 * _MAX_WAIT_S)) for key in keys]
        )
    )


def renew(size: int) -> list[bytes]:
    """Return the messages that start the lease."""
    return LEASES[size].grant([size])
