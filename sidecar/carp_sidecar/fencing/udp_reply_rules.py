"""Builds the rules that make a UDP server reply from the virtual IP that its client has asked.

A socket that is bound to all addresses sends from the address that the routing table chooses, and a
client discards such a reply. So each virtual IP has a set of the clients that have recently asked
it, and packets to those clients get it as their source.

NAT to the host's own address would turn conntrack on, and would have to predict the source that the
kernel chooses. That differs between the routes, and with IPv6 privacy addresses even over time.
"""

import socket
from collections.abc import Iterator, Sequence

from carp_common.family import Family
from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel import priorities
from carp_sidecar.kernel.fenced_group import FencedGroup

# These are the defaults of conntrack for UDP.
_CLIENT_TIMEOUT_S = 30
_MAX_CLIENTS = 1 << 18


def build(table: nft.Table, groups: Sequence[FencedGroup]) -> Iterator[bytes]:
    """Yield the chains, but only if a group needs them, because each packet passes them."""
    groups = [group for group in groups if group.udp_reply_ports]
    if not groups:
        return
    yield table.base_chain("udp-requests", nft.LOCAL_IN, priorities.UDP_REQUESTS)
    yield table.base_chain("udp-replies", nft.LOCAL_OUT, priorities.UDP_REPLIES, kind="route")
    for group in groups:
        ports = f"udp-ports-{group.number}"
        yield table.set(ports, nft.PORT)
        elements = [nft.element(port.to_bytes(2)) for port in set(group.udp_reply_ports)]
        yield from table.elements(ports, elements)
        for place, address in enumerate(group.addresses):
            yield from _one_address(table, address, ports, f"udp-clients-{group.number}-{place}")


def _one_address(table: nft.Table, address: bytes, ports: str, clients: str) -> Iterator[bytes]:
    version = ip.VERSIONS[Family.of(address)]
    key = version.address.then(nft.PORT).then(nft.PORT)
    yield table.set(clients, key, flags=nft.TIMEOUT | nft.DYNAMIC, size=_MAX_CLIENTS)
    _, client_port, server_port = nft.registers(version.address, nft.PORT, nft.PORT)
    is_udp = version.matches() + ip.is_protocol(socket.IPPROTO_UDP)

    is_request = is_udp + ip.load_port(ip.DESTINATION_PORT_AT) + nft.lookup(ports)
    sender = (
        version.source()
        + ip.load_port(ip.SOURCE_PORT_AT, client_port)
        + ip.load_port(ip.DESTINATION_PORT_AT, server_port)
    )
    # udp dport @PORTS ip daddr ADDRESS
    #     update @CLIENTS { ip saddr . udp sport . udp dport timeout 30s }
    is_for_address = nft.match(version.destination(), address)
    remember = ip.add_to_set(clients, _CLIENT_TIMEOUT_S)
    yield table.rule("udp-requests", is_request, is_for_address, sender, remember)
    # A client may ask another address of this host from the same port.
    # udp dport @PORTS ip daddr != ADDRESS delete @CLIENTS { ip saddr . udp sport . udp dport }
    is_for_another = nft.match(version.destination(), address, nft.NOT_EQUAL)
    yield table.rule(
        "udp-requests", is_request, is_for_another, sender, ip.delete_from_set(clients)
    )

    receiver = (
        version.destination()
        + ip.load_port(ip.DESTINATION_PORT_AT, client_port)
        + ip.load_port(ip.SOURCE_PORT_AT, server_port)
    )
    # ip daddr . udp dport . udp sport @CLIENTS ip saddr set ADDRESS
    set_source = ip.constant(address) + version.store_source()
    yield table.rule("udp-replies", is_udp, receiver, nft.lookup(clients), set_source)
