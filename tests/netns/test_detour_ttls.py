"""The ring reads the TTL of a packet, but clients choose their own. Nodes of the last release take part too."""

import socket

import pytest

from lab.hosts.detour_nodes import ADDRESSES, WAIT_S, ask
from lab.hosts.fixed_master import spread, with_fixed_master
from lab.released import LAST_RELEASE, unpack

pytestmark = [pytest.mark.needs("netns", "nft"), pytest.mark.slow]

FORWARDED_TTLS = 255, 234, 231, 200, 140, 128, 64, 33
"""The ring finds the connections of clients whose packets arrive with these TTLs."""
LOW_TTLS = 32, 25, 24, 3
"""A packet with one of these TTLs looks as if it had been to all nodes."""


@pytest.fixture(
    params=[
        pytest.param("", id="checkout"),
        *(pytest.param(names, id=f"{names} released", marks=pytest.mark.acceptance) for names in ("b", "ac", "abc")),
    ]
)
def nodes(lab, request, tmp_path):
    sources = {name: unpack(LAST_RELEASE, tmp_path) / "sidecar" for name in request.param}
    with with_fixed_master(lab, sources) as nodes:
        nodes.wait_ring("abc")
        yield nodes


def connect(nodes, ttls):
    """Open a connection with each TTL in each address family."""
    connections = {}
    for address in ADDRESSES:
        family, option = socket.AF_INET, (socket.IPPROTO_IP, socket.IP_TTL)
        if ":" in address:
            family, option = socket.AF_INET6, (socket.IPPROTO_IPV6, socket.IPV6_UNICAST_HOPS)
        for ttl in ttls:
            connection = nodes.enter_context(nodes.lab.client.namespace.socket(family, socket.SOCK_STREAM))
            connection.settimeout(WAIT_S)
            connection.setsockopt(*option, ttl)
            connection.connect((address, 80))
            connections[address, ttl] = connection
    return connections


def answers(connections):
    """Return the node that answers each connection, or "reset"."""

    def answer(connection):
        try:
            return ask(connection)
        except ConnectionResetError:
            return "reset"

    return {key: answer(connection) for key, connection in connections.items()}


def move(nodes, former, master):
    lab = nodes.lab
    nodes.wait_claimant(former)
    lab[master].namespace.ip(*(f"addr add {address} dev eth0 nodad preferred_lft 0" for address in ADDRESSES))
    lab[former].namespace.ip(*(f"addr del {one}/{128 if ':' in one else 32} dev eth0" for one in ADDRESSES))
    mac = lab[master].port().mac
    for host in (lab.client, *(lab[name] for name in nodes.names)):
        host.namespace.ip(*(f"neigh replace {address} lladdr {mac} dev eth0" for address in ADDRESSES))


def test_connections_survive_moves_to_higher_and_lower_nodes_unless_their_ttl_is_low(nodes):
    opened = {}
    for former, master in ("ac", "cb", "ba"):
        opened[former] = connect(nodes, FORWARDED_TTLS)
        distant = connect(nodes, LOW_TTLS)
        assert answers(opened[former] | distant) == dict.fromkeys(opened[former] | distant, former)
        move(nodes, former, master)
        for name, connections in opened.items():
            assert answers(connections) == dict.fromkeys(connections, name), f"{master} is master"
        assert answers(distant) == dict.fromkeys(distant, "reset"), f"{master} is master"


def test_a_spread_address_serves_clients_with_any_ttl(nodes):
    spread(nodes)
    connections = connect(nodes, FORWARDED_TTLS + LOW_TTLS)
    first = answers(connections)
    assert "reset" not in first.values()
    assert answers(connections) == first
