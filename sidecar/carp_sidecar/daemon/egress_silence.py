"""The nftables rules with which a master without the detour's rules for egress drops its resets.

It would otherwise answer each reply for a pod of another node with a reset. With these rules, the
connections only pause. This module does no IO, and ``rule_wait.py`` writes the table.
"""

import hashlib
import socket
from collections.abc import Iterator

from carp_common.family import Family
from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel import priorities

_FIRST_PORT = (1024).to_bytes(2)
"""No block has a lower port."""
_PORT_UNREACHABLE = {Family.IPV4: 3, Family.IPV6: 4}
_QUOTED_PORT_AT = {
    Family.IPV4: 8 + 20 + ip.DESTINATION_PORT_AT,
    Family.IPV6: 8 + 40 + ip.DESTINATION_PORT_AT,
}


def table_of(owner: str) -> nft.Table:
    """Return the table of one daemon. ``owner`` distinguishes the daemons of a host."""
    digest = hashlib.sha256(owner.encode()).hexdigest()[:8]
    return nft.Table(nft.INET, f"kubecarp-silence-{digest}")


def rules(table: nft.Table, addresses: frozenset[bytes], limit_s: float) -> Iterator[bytes]:
    """Drop what this host answers to a reply that it does not know.

    The reset that refuses a new connection has the flag ACK, and still passes. The addresses
    expire after ``limit_s``, because this daemon may be killed.
    """
    lasts_ms = round(1000 * limit_s)
    yield table.create()
    yield table.base_chain("sent", nft.LOCAL_OUT, priorities.EGRESS_SILENCE)
    for family, version in ip.VERSIONS.items():
        name = f"addresses{version.number}"
        elements = [nft.element(one, lasts_ms=lasts_ms) for one in version.select(addresses)]
        yield table.set(name, version.address, flags=nft.TIMEOUT)
        yield from table.elements(name, elements)
        is_from_address = version.matches() + version.source() + nft.lookup(name)
        is_bare_reset = (
            ip.is_protocol(socket.IPPROTO_TCP)
            + ip.has_tcp_flags(ip.RST)
            + ip.has_tcp_flags(ip.ACK, any_of_them=False)
        )
        # nft: ip saddr @addresses4 tcp flags rst tcp flags ! ack tcp sport >= 1024 drop
        yield table.rule(
            "sent", is_from_address, is_bare_reset, _is_in_a_block(ip.SOURCE_PORT_AT), ip.DROP
        )
        is_unreachable = version.is_icmp(version.errors[0]) + _has_code(_PORT_UNREACHABLE[family])
        # nft: ip saddr @addresses4 icmp type destination-unreachable icmp code 3
        #      @th,240,16 >= 1024 drop
        yield table.rule(
            "sent",
            is_from_address,
            is_unreachable,
            _is_in_a_block(_QUOTED_PORT_AT[family]),
            ip.DROP,
        )


def _is_in_a_block(port_at: int) -> bytes:
    return nft.match(ip.load_port(port_at), _FIRST_PORT, ip.AT_LEAST)


def _has_code(code: int) -> bytes:
    return nft.match(nft.payload(nft.TRANSPORT_HEADER, 1, 1), bytes([code]))
