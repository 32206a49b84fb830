"""A split ends with the master that the clients use. tests/virtual/test_splits.py has all cases."""

import asyncio
import contextlib
import socket
import time
from functools import partial
from types import SimpleNamespace

import pytest

from carp_common.kernel.priorities import CHECK_TRAFFIC_CLASS
from carp_protocol.settings.config import Dns, HealthCheck, TcpSocket
from carp_sidecar.health_checks.monitor import run_attempt
from carp_sidecar.health_checks.sockets import asks_virtual_ip
from carp_sidecar.kernel.links import Links
from carp_sidecar.packets.client_sensor import ClientSensor
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import VIP4, VIP6, hand_over, start_cluster, wait_single_master
from lab.traffic.silent_clients import LIMIT_S, Clients, ask, serve

pytestmark = pytest.mark.needs("netns", "nft")


def test_the_sensor_counts_only_packets_for_virtual_addresses_and_macs(lab):
    host = lab["a"].namespace
    mac = lab["a"].port().mac
    counted = {VIP4: mac, VIP6: mac, "10.77.0.150": "00:00:5e:00:01:01"}
    ignored = {lab["a"].address(): mac, "fd77::151": mac, "10.77.0.151": "00:00:5e:00:01:ff"}
    addresses = [VIP4, VIP6, *(f"192.168.{number // 256}.{number % 256}" for number in range(1000))]
    interface = SimpleNamespace(name="eth0", index=host.call(socket.if_nametoindex, "eth0"), mac=mac)

    def send(address, to_mac):
        lab.client.namespace.ip(f"neigh replace {address} lladdr {to_mac} dev eth0")
        family = socket.AF_INET6 if ":" in address else socket.AF_INET
        with lab.client.namespace.socket(family, socket.SOCK_DGRAM) as client:
            client.sendto(b"?", (address, 9))

    with contextlib.closing(ClientSensor(interface, lambda: (range(1, 255), addresses))) as sensor:
        assert host.call(sensor.count) == 0
        for target in ignored.items():
            send(*target)
        assert sensor.count() == 0
        for number, target in enumerate([*counted.items()] * 10, 1):
            send(*target)
            wait_until(lambda number=number: sensor.count() == number, LIMIT_S, f"the packet for {target} counts")


@pytest.mark.parametrize("version", [4, 6])
@pytest.mark.parametrize("kind", [Dns, TcpSocket])
@pytest.mark.sampled(1)
def test_the_sensor_does_not_take_the_check_of_a_backup_for_a_client(lab, version, kind):
    host = lab["a"].namespace
    address = lab["a"].address(version)
    interface = SimpleNamespace(name="eth0", index=host.call(socket.if_nametoindex, "eth0"), mac=lab["a"].port().mac)

    async def check(*, as_backup):
        asks_virtual_ip.set(as_backup)
        return (
            await run_attempt(HealthCheck(name="x", action=kind(host=address, port=53), timeout_s=LIMIT_S), Links())
        )[:2]

    with contextlib.closing(ClientSensor(interface, lambda: ((), [address]))) as sensor:
        host.call(sensor.count)
        for as_backup, count in (True, 0), (False, 1):
            assert lab["b"].namespace.call(asyncio.run, check(as_backup=as_backup)) == (False, "Connection refused")
            assert sensor.count() == count


@pytest.mark.parametrize("version", [4, 6])
def test_the_sensor_ignores_the_reset_for_a_banner_that_comes_after_the_check(lab, version):
    host = lab["a"].namespace
    address = lab["a"].address(version)
    family = socket.AF_INET if version == 4 else socket.AF_INET6
    interface = SimpleNamespace(name="eth0", index=host.call(socket.if_nametoindex, "eth0"), mac=lab["a"].port().mac)

    async def check():
        asks_virtual_ip.set(True)
        action = TcpSocket(host=address, port=22)
        return (await run_attempt(HealthCheck(name="x", action=action, timeout_s=LIMIT_S), Links()))[:2]

    with (
        host.call(partial(socket.create_server, (address, 22), family=family)) as listener,
        contextlib.closing(ClientSensor(interface, lambda: ((), [address]))) as sensor,
    ):
        host.call(sensor.count)
        assert lab["b"].namespace.call(asyncio.run, check()) == (True, "connected")
        with listener.accept()[0] as server:
            wait_until(lambda: "FIN-WAIT-2" in lab["b"].namespace.run("ss", "-Htn", "state", "all"), LIMIT_S, "closed")
            server.send(b"SSH-2.0")
            wait_until(lambda: server.getsockopt(socket.SOL_SOCKET, socket.SO_ERROR), LIMIT_S, "the reset arrives")
        assert sensor.count() == 0


@pytest.mark.parametrize("version", [4, 6])
def test_the_sensor_ignores_a_check_that_uses_ecn(lab, version):
    host = lab["a"].namespace
    address = lab["a"].address(version)
    family = socket.AF_INET if version == 4 else socket.AF_INET6
    option = (socket.IPPROTO_IP, socket.IP_TOS) if version == 4 else (socket.IPPROTO_IPV6, socket.IPV6_TCLASS)
    interface = SimpleNamespace(name="eth0", index=host.call(socket.if_nametoindex, "eth0"), mac=lab["a"].port().mac)
    with (
        host.socket(family, socket.SOCK_DGRAM) as server,
        lab["b"].namespace.socket(family, socket.SOCK_DGRAM) as backup,
        contextlib.closing(ClientSensor(interface, lambda: ((), [address]))) as sensor,
    ):
        server.bind((address, 53))
        server.settimeout(LIMIT_S)
        host.call(sensor.count)
        backup.setsockopt(*option, CHECK_TRAFFIC_CLASS | 0b10)
        backup.sendto(b"?", (address, 53))
        assert (server.recv(1), sensor.count()) == (b"?", 0)


def test_the_sensor_leaves_no_old_packets_for_a_later_count(lab):
    """Acknowledgments from a veth use almost no buffer, so even the smallest one holds hundreds of them."""
    host = lab["a"].namespace
    address = lab["a"].address()
    interface = SimpleNamespace(name="eth0", index=host.call(socket.if_nametoindex, "eth0"), mac=lab["a"].port().mac)
    with (
        host.call(socket.create_server, (address, 80)) as listener,
        lab.client.namespace.call(socket.create_connection, (address, 80), LIMIT_S) as client,
        listener.accept()[0] as server,
        contextlib.closing(ClientSensor(interface, lambda: ((), [address]))) as sensor,
    ):
        host.call(sensor.count)
        for _ in range(100):
            server.send(b"?")
            client.recv(1)
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 1)
        lab.cut(lab["a"])
        before = sensor.count()
        assert 0 < before == sensor.count()


@pytest.mark.acceptance
@pytest.mark.timing
def test_connections_survive_the_return_of_a_better_host_that_was_cut_off_as_master_or_as_backup(lab):
    with serve(lab["a"].namespace, "a"), serve(lab["b"].namespace, "b"), Clients(lab.client.namespace) as clients:
        a, b = start_cluster(lab, advertisement_interval="500ms")
        # After a handover, and 30 s after the start, no master is provisional.
        hand_over(a, b)
        hand_over(b, a)
        time.sleep(30)
        idle = []
        for cut_s in (5, 1, 6):
            lab.cut(a.host)
            for member in (a, b):
                member.wait_state("MASTER", LIMIT_S)
            idle += [clients.connect(VIP4, "b") for _ in range(5)]
            time.sleep(cut_s)
            lab.heal(a.host)
            assert wait_single_master([a, b]) is b
            time.sleep(2)
            assert {ask(connection) for connection in idle} == {"b"}
