"""A preferred host with a hook and a bad cable does not restart the service with each flap."""

import pytest

from lab.hosts.sidecar import VIP4, group
from virtual.host import CHECK
from virtual.interruptions import WAITING

OTHER = "10.78.0.100"
SETUPS = pytest.mark.parametrize(
    "setup, interfaces",
    [("alone", ["eth0"]), ("sync", ["eth0"]), ("sync", ["eth1"]), ("sync", ["eth0", "eth1"]), ("cable", ["eth0"])],
    ids=str,
)


def start(world, setup="alone", delays=("0s", "0s"), **fields):
    """``eth1`` has the second group of a sync group, or the adverts of the setup ``cable``."""
    outside = world.add_segment()
    for host, priority in zip(world.add_hosts(2), (200, 100), strict=True):
        host.plug_in(outside, "eth1", f"10.78.0.{host.number}/24")
        first, second = (
            WAITING | {"priority": priority, "preemption": {"enabled": True, "delay": delay}} for delay in delays
        )
        groups = [group(**first | {"hook": ["/hook"]} | fields)]
        if setup == "cable":
            groups[0]["advert_interface"] = "eth1"
        elif setup == "sync":
            groups.append(group("other", 2, addresses=[OTHER], interface="eth1", **second))
            groups = [one | {"sync_group": "both"} for one in groups]
        host.configure(*groups)
    world.start_in_order(*world.hosts)
    for host in world.hosts:
        host.calls.clear()
    return world.hosts


def flap(world, interfaces=("eth0",), *, count=10, down_s=1.5, up_s=1.5):
    a, _ = world.hosts
    for _ in range(count):
        for action, seconds in ((a.unplug, down_s), (a.heal, up_s)):
            for interface in interfaces:
                action(interface)
            world.run(seconds)
        assert {len({one["state"] for one in host.status()["groups"]}) for host in world.hosts} == {1}


def starts(world):
    """Return the hosts on which the hook has started the service, in order."""
    calls = [(call.began, host.name, call.environment["KUBECARP_TO"]) for host in world.hosts for call in host.calls]
    return "".join(name for _, name, state in sorted(calls) if state == "MASTER")


@SETUPS
@pytest.mark.parametrize("count", [10, 1])
def test_a_master_with_a_hook_obeys_its_preemption_delay(world, setup, interfaces, count):
    start(world, setup, ("70s", "70s"))
    flap(world, interfaces, count=count)
    world.run(68)
    assert starts(world) == "b"
    world.run(3)
    assert starts(world) == "ba"


@pytest.mark.parametrize("delays", [("20s", "0s"), ("0s", "20s")], ids=str)
@pytest.mark.parametrize("interface", ["eth0", "eth1"])
def test_the_delay_of_one_group_holds_back_its_whole_sync_group(world, delays, interface):
    a, _ = start(world, "sync", delays)
    since = world.now
    flap(world, [interface], count=1, up_s=19)
    assert a.takeovers(since) == []
    world.run(3)
    assert (starts(world), a.has(VIP4), a.has(OTHER)) == ("ba", True, True)


@SETUPS
@pytest.mark.parametrize("down_s", [1.5, 0.2, 4])
def test_without_a_delay_the_address_stays_away_from_a_flapping_carrier(world, setup, interfaces, down_s):
    a, _ = start(world, setup)
    flap(world, interfaces, down_s=down_s)
    of_first_blink = "ba" if setup == "cable" else "a"  # Over the cable, the backup learns of the loss at once.
    expected = of_first_blink + "b" if down_s < 4 else "b"
    world.run(58)
    assert starts(world) == expected
    assert "a move runs a hook" in a.group()["preemption_suspended"]
    world.run(3)
    assert starts(world) == expected + "a"


def test_a_lost_carrier_during_the_minute_after_flapping_starts_the_minute_again(world):
    a, _ = start(world)
    flap(world, count=3)
    world.run(20)
    flap(world, count=1, up_s=58)
    assert not a.has(VIP4)
    world.run(4)
    assert a.has(VIP4)


def test_each_blink_of_a_carrier_that_has_settled_starts_the_service_once(world):
    start(world)
    flap(world, count=3, down_s=0.2, up_s=5)
    assert starts(world) == "aaa"


@pytest.mark.parametrize("hook, wait_s", [(["/hook"], 4), ([], 0)])
def test_only_a_hook_delays_the_preemption_after_a_long_loss(world, hook, wait_s):
    a, _ = start(world, hook=hook)
    flap(world, count=1, down_s=10, up_s=0)
    assert wait_s < world.until(lambda: a.has(VIP4)) < wait_s + 1.2


@pytest.mark.parametrize("command", ["demote", "handover"])
def test_a_host_that_waits_for_its_carrier_replaces_a_master_that_leaves(world, command):
    a, b = start(world)
    flap(world, count=3)
    b.request(command)
    assert world.until(lambda: a.has(VIP4)) < 0.2


def test_a_compatible_host_replaces_a_failing_master_although_its_carrier_has_flapped(world):
    key = world.directory / "password"
    key.touch(mode=0o600)
    key.write_text("a-long-password-19c")
    a, b = start(world, authentication={"mode": "Compatible", "key_file": str(key)}, health_checks=[CHECK])
    for action in (b.unplug, b.heal) * 2:
        action()
        world.run(1.5)
    a.service().exit_code = 1
    assert world.until(lambda: b.has(VIP4), 70) < 1
