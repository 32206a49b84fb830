"""A health check times out on whichever host has the address, and passes as soon as the address has left."""

import asyncio
from itertools import pairwise

import pytest

from carp_sidecar.health_checks import monitor as health
from lab.hosts.sidecar import VIP4, group
from virtual.overload import SLOW_CHECK, moves_within, start_overloaded


def fails_everywhere(host):
    return any("the service fails everywhere" in warning for warning in host.group()["warnings"])


@pytest.mark.slow
def test_the_pauses_between_moves_last_twenty_seconds_and_the_status_says_why(world):
    hosts = start_overloaded(world)
    began = world.now
    moves = moves_within(world, 100)
    assert moves[0] < 5
    assert [later - earlier for earlier, later in pairwise(moves)] == pytest.approx([20] * 4, abs=1.5)
    assert world.client().outage_s(began) < 0.01
    assert all(map(fails_everywhere, hosts))
    for host in hosts:
        host.programs.clear()
    world.run(60)
    assert not any(map(fails_everywhere, hosts))


FAULTS = {
    "death": lambda host: host.cut_power(),
    "refused connection": lambda host: setattr(host.service(), "exit_code", 1),
    "demote": lambda host: host.request("demote"),
    "handover": lambda host: host.request("handover"),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_a_pause_delays_no_move_that_has_another_reason(world, fault):
    a, b = start_overloaded(world)
    world.run(50)
    assert (world.masters(), fails_everywhere(b)) == ("b", True)
    FAULTS[fault](b)
    world.until(lambda: a.has(VIP4), 1.5)


@pytest.mark.slow
def test_a_member_that_can_carry_the_load_gets_the_address_and_keeps_it(world):
    *_, c = start_overloaded(world, 3)
    c.programs.clear()
    world.until(lambda: world.masters() == "c", 17)
    assert moves_within(world, 20) == []


@pytest.mark.slow
def test_members_that_time_out_again_stop_preempting_one_that_can_carry_the_load(world):
    *_, c = start_overloaded(world, 3, preemption={"enabled": True})
    c.programs.clear()
    world.until(lambda: world.masters() == "c", 60)
    assert moves_within(world, 120) == []


def test_a_server_that_hangs_again_and_again_on_one_host_is_replaced_at_once_each_time(world):
    a, b = start_overloaded(world, preemption={"enabled": True})
    b.programs.clear()
    for _ in range(3):
        world.until(lambda: b.has(VIP4) and not a.has(VIP4), 5)
        world.until(lambda: a.has(VIP4) and not b.has(VIP4), 100)


def stall_shared_database(world):
    """Let the checks of two preempting hosts time out together once, which leaves the address on the second."""
    hosts = world.start_group(2, health_checks=[SLOW_CHECK], advertisement_interval="1s", preemption={"enabled": True})
    for host in hosts:
        host.service().takes_s = 5
        world.run(1)
    world.run(8)
    for host in reversed(hosts):
        host.programs.clear()
        world.run(2)
    assert world.masters() == "b"
    return hosts


def test_preemption_resumes_one_pause_after_the_last_timeout(world):
    stall_shared_database(world)
    world.until(lambda: world.masters() == "a", 20)


def test_undemote_resumes_preemption_after_timeouts(world):
    a, _ = stall_shared_database(world)
    a.request("undemote")
    world.until(lambda: world.masters() == "a", 2)


def test_a_master_whose_uplink_loses_all_pings_is_replaced_at_once_each_time(world, monkeypatch):
    dead_gateways = set()

    async def ping(gateway, _interface):
        await asyncio.sleep(5 if gateway in dead_gateways else 0.001)

    monkeypatch.setattr(health, "ping", ping)
    gateways = {host: f"192.0.2.{host.number}" for host in world.add_hosts(2)}
    for host, gateway in gateways.items():
        check = {"name": "uplink", "ping": {"host": gateway}, "period": "1s", "timeout": "1s", "failure_threshold": 3}
        host.configure(group(health_checks=[check], advertisement_interval="1s"))
    a, b = world.start_in_order(*gateways)
    for master, successor in [(a, b), (b, a)] * 2:
        dead_gateways.add(gateways[master])
        world.run(5)
        assert world.masters() == successor.name
        dead_gateways.clear()
        world.run(5)
