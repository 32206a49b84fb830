"""The successor of a gateway spares forwarded connections during its hold, and for no longer."""

import contextlib
import select
import socket
import time
from types import SimpleNamespace

import pytest

from carp_sidecar.packets.client_sensor import ClientSensor
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import STEADY, VIP4, VIP6, start_cluster
from lab.traffic.silent_clients import LIMIT_S, ask, serve

pytestmark = pytest.mark.needs("netns", "nft")

REMOTE = {4: "10.78.0.200", 6: "fd78::200"}
MASQUERADE = 'table inet gateway { chain out { type nat hook postrouting priority 100; oifname "eth1" masquerade; }; }'


def start_gateways(lab, **fields):
    """Let a and b masquerade between the client and the host ``remote``, and return their sidecars."""
    outside = lab.segment("outside")
    for name in "ab":
        host = lab[name]
        lab.plug_in(host, outside, "eth1", f"10.78.0.{host.number}/24", f"fd78::{host.number}/64")
        host.namespace.sysctl("net.ipv4.ip_forward", 1)
        host.namespace.sysctl("net.ipv6.conf.all.forwarding", 1)
        host.namespace.run("nft", MASQUERADE)
    lab.plug_in(lab.host("remote"), outside, "eth0", f"{REMOTE[4]}/24", f"{REMOTE[6]}/64")
    lab.client.namespace.ip(f"route add default via {VIP4}", f"route add ::/0 via {VIP6}")
    return start_cluster(lab, addresses=[VIP4, VIP6], **fields)


def connect(lab, version):
    connection = lab.client.namespace.call(socket.create_connection, (REMOTE[version], 80), LIMIT_S)
    assert ask(connection) == "remote"
    return connection


def is_refused(lab, address, port, timeout_s):
    """Send a datagram from the client, and return whether an ICMP error comes back."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with lab.client.namespace.socket(family, socket.SOCK_DGRAM) as client:
        client.settimeout(timeout_s)
        client.connect((address, port))
        return ask(client) == "ConnectionRefusedError"


def test_the_sensor_of_a_gateway_counts_the_packets_that_are_routed_through_it(lab):
    host = lab["a"]
    mac = host.port().mac
    own = [host.address(), host.address(6)]
    counted = dict.fromkeys([VIP4, VIP6, REMOTE[4], f"fd78::{host.number}"], mac)
    ignored = dict.fromkeys([*own, "224.0.0.99", "ff05::99"], mac) | {"10.78.0.7": "02:00:00:00:00:07"}
    interface = SimpleNamespace(name="eth0", index=host.namespace.call(socket.if_nametoindex, "eth0"), mac=mac)
    lab.client.namespace.ip("route add default dev eth0", "route add ::/0 dev eth0")

    def send(address, to_mac):
        lab.client.namespace.ip(f"neigh replace {address} lladdr {to_mac} dev eth0")
        is_refused(lab, address, 9, 0.001)

    with contextlib.closing(ClientSensor(interface, lambda: ([1], [VIP4, VIP6]), with_pings=False)) as sensor:
        host.namespace.call(sensor.count)
        send(REMOTE[4], mac)
        sensor.count_forwarded(own)
        assert sensor.count() == 0
        for target in ignored.items():
            send(*target)
        assert sensor.count() == 0
        for number, target in enumerate(counted.items(), 1):
            send(*target)
            wait_until(lambda number=number: sensor.count() == number, LIMIT_S, f"the packet for {target} counts")


@pytest.mark.slow
def test_forwarded_packets_end_the_hold(lab):
    a, b = start_gateways(lab, virtual_mac=False, **STEADY)
    # The backup sees no ARP request of this client, so it knows no neighbor to probe.
    lab.client.namespace.ip(f"neigh replace {VIP4} lladdr {a.host.port().mac} dev eth0 nud stale")
    with serve(lab["remote"].namespace, "remote"), connect(lab, 4) as connection:
        lab.kill(a.host)
        b.wait_state("MASTER")
        assert ask(connection) == "ConnectionResetError"


@pytest.mark.slow
def test_the_hold_drops_the_icmp_errors_that_would_end_udp_flows(lab):
    a, b = start_gateways(lab, reset_after="1m", **STEADY)
    flows = [(VIP4, 40000), (VIP6, 40000), (REMOTE[4], 443), (REMOTE[6], 443)]
    assert [flow for flow in flows if not is_refused(lab, *flow, LIMIT_S)] == []
    lab.kill(a.host)
    b.wait_state("MASTER")
    others = [(VIP4, 53), (VIP6, 53), (b.host.address(), 40000)]
    for flow in others:
        wait_until(lambda flow=flow: is_refused(lab, *flow, 1), LIMIT_S, f"{flow} is refused")
    for version in REMOTE:
        with serve(lab["remote"].namespace, "remote"):
            connect(lab, version).close()
    assert [flow for flow in flows if is_refused(lab, *flow, 0.3)] == []


@pytest.mark.acceptance
@pytest.mark.timing
@pytest.mark.parametrize("version", REMOTE)
@pytest.mark.parametrize("mac_address", ["Virtual", "Interface"])
@pytest.mark.parametrize("is_quiet", [False, True], ids=["busy", "quiet"])
def test_connections_survive_a_pause_and_are_reset_after_a_death(lab, version, mac_address, is_quiet):
    a, b = start_gateways(lab, mac_address=mac_address)
    with serve(lab["remote"].namespace, "remote"), contextlib.ExitStack() as stack:
        connections = [stack.enter_context(connect(lab, version)) for _ in range(10)]
        lab.cut(a.host)
        a.freeze()
        for connection in connections:
            connection.send(b"?")
            time.sleep(0.1)
        assert b.state == "MASTER"
        lab.heal(a.host)
        a.thaw()
        assert {connection.recv(99) for connection in connections} == {b"remote"}

        time.sleep(2)
        died_at = time.monotonic()
        lab.kill(a.host)
        time.sleep(3.7 if is_quiet else 0)
        connections[0].send(b"?")
        select.select(connections[:1], [], [], LIMIT_S)
        waited_s = time.monotonic() - died_at
        print(f"reset {waited_s:.2f} s after the death")
        assert waited_s < 4
        assert {ask(connection) for connection in connections} == {"ConnectionResetError"}
