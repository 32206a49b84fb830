"""Backups run health checks at the virtual IPs. The status reports what they find, and no address moves."""

import asyncio
import random

import pytest

from carp_common.status.notes import has_fault
from carp_protocol.rate_limit import TokenBucket
from carp_sidecar.console.metrics import render
from carp_sidecar.console.views import group_detail
from carp_sidecar.health_checks import dns_query, monitor
from carp_sidecar.runtime.measurements import Measurements
from lab.hosts.sidecar import VIP4, VIP6, group

CHECK = {"name": "server", "dns": {}, "period": "1s", "timeout": "700ms", "failure_threshold": 2}


class Servers:
    """The DNS servers of all hosts."""

    def __init__(self):
        self.asked = []
        self.is_stopped = False
        self.is_deaf_at = lambda _address: False

    async def ask(self, action, timeout_s):
        self.asked.append(action.host)
        if self.is_stopped:
            raise ConnectionRefusedError(111, "")
        if action.host in (VIP4, VIP6) and self.is_deaf_at(action.host):
            await asyncio.sleep(timeout_s)
            raise TimeoutError
        return True, "NOERROR"


@pytest.fixture
def has_client_list():
    return True


@pytest.fixture
def servers(monkeypatch):
    servers = Servers()

    async def connect(action, timeout_s):
        await servers.ask(action, timeout_s)
        return "connected"

    monkeypatch.setattr(dns_query, "ask", servers.ask)
    monkeypatch.setattr(monitor, "_tcp_socket", connect)
    return servers


def alarms(*hosts):
    return [host.name for host in hosts if "NoAnswerAtVirtualIp" in host.group()["warning_codes"]]


def stay_quiet(world, seconds, *hosts):
    for _ in range(seconds):
        world.run(1)
        assert alarms(*hosts) == []


@pytest.mark.parametrize("phase_s", range(0, 30, 4))
def test_all_hosts_report_a_silent_address_within_30_s_and_it_stays(world, servers, phase_s):
    a, b = world.start_group(2, addresses=[VIP4, VIP6], health_checks=[CHECK])
    world.run(20 + phase_s)
    assert not has_fault(a.status())
    transitions = a.group()["transitions"]

    servers.is_deaf_at = lambda address: address == VIP6
    world.run(30)
    assert alarms(a, b) == ["a", "b"]
    assert all(has_fault(host.status()) for host in (a, b))
    assert all(VIP6 in host.group()["warnings"][0] for host in (a, b))
    assert "interface-automatic" in b.group()["warnings"][0]
    assert [check["passing"] for check in b.group()["virtual_ip_checks"]] == [True, False]
    metrics = render(b.status(), Measurements(), "")[0].decode()
    assert f'carp_virtual_ip_check_passing{{address="{VIP6}",check="server",group="web"}} 0' in metrics
    assert (a.group()["state"], a.group()["transitions"]) == ("MASTER", transitions)

    servers.is_deaf_at = lambda _: False
    world.run(9)
    assert alarms(a, b) == []


@pytest.mark.parametrize("slow", [{}, {"period": "10s", "failure_threshold": 3}, {"restart_grace": "40s"}])
def test_a_stopped_server_is_left_to_the_ordinary_check(world, servers, slow):
    hosts = world.start_group(2, health_checks=[CHECK | slow])
    world.run(25)
    servers.is_stopped = True
    stay_quiet(world, 90, *hosts)


@pytest.mark.slow
def test_handovers_pauses_and_lost_packets_raise_no_alarm(world, servers):
    hosts = world.start_group(3, health_checks=[CHECK])
    chance = random.Random(1)
    servers.is_deaf_at = lambda _: chance.random() < 0.1
    for number in range(100):
        (master,) = (host for host in hosts if host.group()["state"] == "MASTER")
        if number % 5:
            master.request("handover", group="web")
        else:
            master.freeze(12)
            world.run(12)
        stay_quiet(world, 3, *hosts)
    assert servers.asked.count(VIP4) > 50


def test_the_alarm_ends_with_the_master_that_has_caused_it(world, servers):
    a, b, c = world.start_group(3, health_checks=[CHECK])
    servers.is_deaf_at = lambda _: True
    world.run(40)
    assert alarms(b, c) == ["b", "c"]
    a.cut_power()
    stay_quiet(world, 5, b, c)


@pytest.mark.parametrize(
    "check, is_asked",
    [
        ({"dns": {}}, True),
        ({"dns": {"host": "localhost"}}, True),
        ({"dns": {"host": "10.77.0.2"}}, True),
        ({"dns": {}, "at_virtual_ip": False}, False),
        ({"dns": {"host": "127.0.0.53"}}, False),
        ({"dns": {"port": 5335}}, False),
        ({"dns": {"port": 5335}, "at_virtual_ip": True}, True),
        ({"dns": {"host": "10.77.0.254"}}, False),
        ({"tcp_socket": {"port": 80}}, False),
        ({"tcp_socket": {"port": 80}, "at_virtual_ip": True}, True),
    ],
)
def test_by_default_only_this_hosts_dns_port_is_asked_at_the_virtual_ip(world, servers, check, is_asked):
    world.start_group(2, health_checks=[{"name": "server"} | check])
    world.run(25)
    assert (VIP4 in servers.asked) is is_asked


def test_a_reload_starts_and_ends_the_checks(world, servers):
    _, b = world.start_group(2)
    b.reload(group(advskew=50, health_checks=[CHECK]))
    world.run(15)
    assert [check["passing"] for check in b.group()["virtual_ip_checks"]] == [True]
    b.reload(group(advskew=50))
    world.run(1)
    servers.asked.clear()
    world.run(30)
    assert (servers.asked, "virtual_ip_checks" in b.group()) == ([], False)


def test_a_backup_outside_the_subnet_says_that_it_cannot_tell(world, servers):
    _, b = world.start_group(2, addresses=[VIP4, "198.51.100.7"], health_checks=[CHECK])
    world.run(25)
    (line,) = (line for line in group_detail(b.status(), b.group()) if "198.51.100.7  " in line and "server" in line)
    assert line.split(None, 2)[2] == "unknown   this host has no working address in that subnet"
    assert "198.51.100.7" not in servers.asked


@pytest.mark.parametrize(
    "fields", [{"sync_group": "gateway"}, {"routes": ["10.9.0.0/24 via 10.77.0.254"]}, {"host_ports": "Closed"}]
)
def test_an_address_that_may_not_be_meant_to_answer_is_not_asked_by_default(world, servers, fields):
    world.start_group(2, health_checks=[CHECK], **fields)
    world.run(25)
    assert set(servers.asked) == {"127.0.0.1"}


def test_the_fault_and_its_end_are_logged_once(world, servers, caplog):
    caplog.set_level("INFO")
    world.start_group(2, health_checks=[CHECK])
    for is_deaf in False, True, False:
        servers.is_deaf_at = lambda _, is_deaf=is_deaf: is_deaf
        world.run(60)
    assert [
        (record.levelname, record.getMessage().split(" ", 2)[2])
        for record in caplog.records
        if f" {VIP4}" in record.getMessage() and "health check" in record.getMessage()
    ] == [
        ("WARNING", f"health check server fails at the virtual IP {VIP4}: no answer within 0.7 s"),
        ("WARNING", f"a health check of the backup 10.77.0.2 fails at {VIP4}"),
        ("INFO", f"health check server passes at the virtual IP {VIP4}: answered NOERROR"),
    ]


def test_a_refusal_is_not_hidden_by_the_rate_limit_of_icmp(world, servers):
    _, b = world.start_group(
        2, addresses=[VIP4, VIP6], health_checks=[CHECK, CHECK | {"name": "second", "timeout": "1s"}]
    )
    limit = TokenBucket(rate_per_s=1, burst=6)

    def refuse_unless_limited(_address):
        if limit.take(world.now):
            raise ConnectionRefusedError(111, "")
        return True

    servers.is_deaf_at = refuse_unless_limited
    world.run(120)
    assert {check["message"] for check in b.group()["virtual_ip_checks"]} == {"Connection refused"}
    assert f"at {VIP4} and {VIP6}:" in b.group()["warnings"][0]
    assert "bind-dynamic" in b.group()["warnings"][0]
