"""Builds the nftables rules that reset the TCP clients whose connections are lost.

A packet gets a reset in two cases: its connection leads to a dead pod, or it replies to a tickle
(``tickles.py``) and no node knows its connection. The rules use these sets and maps of connections:

    doomed             the pod is dead
    ended              the client has just got its reset
    tickled            the detour or the sidecar of this node has just sent the client a tickle
    unanswered         the client has sent data in the last ten minutes
    sequence-numbers   the sequence number of its first such packet, which firewalls want to see
    ack-numbers        the acknowledgement number of the same packet

One map could replace the last three, but saved rulesets rule that out. ``nft`` 1.1 loads a rule
that stores a sequence number only if the map has the type ``mark``, which has room for one number.
``nft`` 1.0.6 cannot load a rule that fills a map whose key has IPv6 addresses, so for IPv6 the key
has only the two ports.

In the comments below, CLIENT stands for ``ip saddr . tcp sport . ip daddr . tcp dport``.
REMEMBER(TIME) stands for ``update @unanswered { CLIENT timeout TIME }`` and the same update of both
maps.
"""

import socket
import struct
from collections.abc import Iterable, Iterator
from functools import partial

from carp_common.family import Family
from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel import priorities, segments
from carp_common.kernel.conntrack import Connection
from carp_detour.kernel.leases import Lease

TABLES = {
    family: nft.Table(version.nft_family, "kubecarp-waiting")
    for family, version in ip.VERSIONS.items()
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
LEASES = {
    family: Lease(table, "resetting", LEASE_S, b"carp-rst") for family, table in TABLES.items()
}
REMEMBER_S = 600.0
_CLOSED_S = 0.7
"""How long a client stays in the sets after it has closed its connection."""
_TICKLED_S = 2.0
_MAX_WAITING = 1 << 16
_MAX_TO_RESET = 1 << 20
_PORT = struct.Struct("!H2x")
_IS_TCP = ip.is_protocol(socket.IPPROTO_TCP)
_NUMBERS_AT = {NUMBERS: 4, ACK_NUMBERS: 8}
"""The offset of each map's value in the TCP header."""
_FREE_REGISTER = 2
"""The register for the value of a map. The key fits into the register before it."""


def build(family: Family, addresses: Iterable[bytes]) -> list[bytes]:
    """Return the netlink messages for a table that tracks and resets the clients of ``addresses``.

    If the table exists already, it keeps the
    clients that it has recorded.
    """
    table = TABLES[family]
    version = ip.VERSIONS[family]
    messages = [
        table.create(),
        table.flush_rules(),
        *_sets(table, family),
        *LEASES[family].create(),
        table.flush_set("watched"),
    ]
    messages += table.elements("watched", [nft.element(address) for address in sorted(addresses)])
    messages += map(table.chain, ("client", "doomed-client"))

    is_from_client = _IS_TCP + version.destination() + nft.lookup("watched")
    is_unknown = ip.is_new() + is_from_client + ip.has_tcp_flags(ip.SYN, any_of_them=False)
    was_tickled = version.connection() + nft.lookup("tickled")
    for chain, hook in (("received", nft.PRE_ROUTING), ("sent", nft.LOCAL_OUT)):
        messages.append(table.base_chain(chain, hook, priorities.RESET_DOOMED))
        # nft: meta l4proto tcp ip daddr @watched goto client
        messages.append(table.rule(chain, is_from_client, nft.goto("client")))
        messages.append(table.base_chain(f"{chain}-unknown", hook, priorities.RESET_UNKNOWN))
        # Conntrack would pick the connection up, and kube-proxy might drop the packet or choose a
        # dead pod for it.
        # nft: ct state new ip daddr @watched tcp flags ! syn CLIENT @tickled reject with tcp reset
        messages.append(table.rule(f"{chain}-unknown", is_unknown, was_tickled, ip.RESET))

    messages.append(table.base_chain("waking", nft.LOCAL_OUT, priorities.OWN_SEGMENTS))
    # nft: meta priority ca7b:0 notrack update @tickled { ip daddr . tcp dport . ip saddr . tcp
    #      sport timeout 2s }
    messages.append(
        table.rule(
            "waking",
            segments.untrack(),
            _IS_TCP,
            version.connection(is_reversed=True),
            ip.add_to_set("tickled", _TICKLED_S),
        )
    )
    # Mark our reset so that a new master lets it pass. That master drops other resets for longer
    # than we wait, and this client would not be woken again.
    messages.append(
        table.rule(
            "waking",
            _IS_TCP + ip.has_tcp_flags(ip.RST),
            version.connection(is_reversed=True) + nft.lookup("doomed"),
            ip.constant(priorities.DEAD_POD_PRIORITY) + ip.set_meta(ip.META_PRIORITY),
        )
    )
    return [*messages, *_client_rules(table, family), *_doomed_rules(table, family)]


def _sets(table: nft.Table, family: Family) -> Iterator[bytes]:
    address = ip.VERSIONS[family].address
    connection = ip.VERSIONS[family].connection_type
    dynamic = partial(table.set, flags=nft.TIMEOUT | nft.DYNAMIC, size=_MAX_WAITING)
    yield table.set("watched", address)
    yield dynamic("doomed", connection, size=_MAX_TO_RESET)
    yield from (dynamic(name, connection) for name in (WAITING, "tickled", ENDED))
    yield from (
        dynamic(name, connection if family is Family.IPV4 else nft.PORT.then(nft.PORT), nft.MARK)
        for name in _NUMBERS_AT
    )


def _client_rules(table: nft.Table, family: Family) -> Iterator[bytes]:
    rule = partial(table.rule, "client", _IS_TCP)
    client = ip.VERSIONS[family].connection()
    # nft: tcp flags psh REMEMBER(10m)
    yield rule(ip.has_tcp_flags(ip.PSH), _remember(family, REMEMBER_S))
    is_closing = ip.has_tcp_flags(ip.FIN | ip.RST) + client + nft.lookup(WAITING)
    # nft: tcp flags fin,rst CLIENT @unanswered REMEMBER(700ms)
    yield rule(is_closing, _remember(family, _CLOSED_S))
    # nft: CLIENT @doomed goto doomed-client
    yield rule(client, nft.lookup("doomed"), nft.goto("doomed-client"))


def _doomed_rules(table: nft.Table, family: Family) -> Iterator[bytes]:
    rule = partial(table.rule, "doomed-client", _IS_TCP)
    client = ip.VERSIONS[family].connection()
    has_lease = LEASES[family].holds()
    # A client may reuse its port for a new connection to a living pod.
    # nft: tcp flags syn delete @doomed { CLIENT } accept
    yield rule(ip.has_tcp_flags(ip.SYN), client, ip.delete_from_set("doomed"), ip.ACCEPT)
    # nft: meta protocol @resetting update @ended { CLIENT timeout 5s }
    yield rule(has_lease, client, ip.add_to_set(ENDED, LEASE_S))
    # This is a separate rule, so that it also runs if the set is full.
    # nft: meta l4proto tcp meta protocol @resetting reject with tcp reset
    yield rule(has_lease, ip.RESET)


def _remember(family: Family, lasts_s: float) -> bytes:
    """Return expressions that record a client and its TCP sequence numbers for ``lasts_s``."""
    add = partial(ip.add_to_set, lasts_s=lasts_s, longest_s=REMEMBER_S)
    expressions = ip.VERSIONS[family].connection() + add(WAITING)
    if family != 4:
        first, last = nft.registers(nft.PORT, nft.PORT)
        expressions += ip.load_port(ip.SOURCE_PORT_AT, first)
        expressions += ip.load_port(ip.DESTINATION_PORT_AT, last)
    for name, offset in _NUMBERS_AT.items():
        expressions += nft.payload(nft.TRANSPORT_HEADER, offset, nft.MARK.size, _FREE_REGISTER)
        expressions += add(name, value_in=_FREE_REGISTER)
    return expressions


def key_of(connection: Connection) -> bytes:
    """Return the key of a connection in the nftables sets: the addresses and ports of both ends."""
    _, client, client_port, service, port = connection.original
    return client + _PORT.pack(client_port) + service + _PORT.pack(port)


def mark_for_reset(family: Family, keys: Iterable[bytes]) -> list[bytes]:
    """Return the messages that mark exactly these connections to be reset.

    The marks have no timeout, and work for as long as the lease holds.
    """
    elements = [nft.element(key) for key in keys]
    return [TABLES[family].flush_set("doomed"), *TABLES[family].elements("doomed", elements)]


def renew(family: Family) -> list[bytes]:
    """Return the messages that start the lease, without which the rules reset no client."""
    return LEASES[family].grant([family])
