"""The last call of the hook on each host matches its state, and a stop cuts no hook short."""

import pytest

from lab.hosts.sidecar import VIP4, group
from virtual.host import Program

HOOK = {"hook": ["/hook"]}


def start_pair(world, mode, interval):
    hosts = world.add_hosts(2)
    for host, advskew in zip(hosts, (0, 100), strict=True):
        fields = {"advskew": advskew, "advertisement_interval": interval, **HOOK}
        if mode == "Compatible":
            fields["authentication"] = {"mode": mode, "key_file": host.write_key("secret", "password")}
        host.configure(group(**fields))
    return world.start_in_order(*hosts)


SPLITS = [
    ("Strict", "200ms", "deaf"),
    ("Strict", "200ms", "cut"),
    ("Strict", "2s", "deaf"),
    ("Compatible", "1s", "deaf"),
]
"""After a cut, a Compatible loser may step down in silence, so the winner never learns of it."""


@pytest.mark.parametrize("mode, interval, fault", SPLITS)
@pytest.mark.parametrize("lasts_s", [0.0, 0.7, 6.0])
def test_the_last_hook_call_on_any_host_is_that_of_the_master(world, mode, interval, fault, lasts_s):
    a, b = start_pair(world, mode, interval)
    since = world.now
    b.port().is_deaf = True
    b.port().is_mute = fault == "cut"
    world.until(b.takeovers)
    world.run(lasts_s)
    b.heal()
    world.run(10)
    assert b.hook_states(since) == ["MASTER", "BACKUP"]
    assert a.hook_states(since) == ["MASTER"]
    assert a.calls[-1].began > b.calls[-1].ended
    if lasts_s > 2:
        assert a.calls[-1].environment["KUBECARP_REASON"] == "split-brain"
        assert a.group()["split_brains"] == 1


def test_a_stop_moves_the_address_at_once_and_gives_each_call_its_time(world):
    a, b = world.start_group(2, **HOOK)
    a.programs["/hook"] = Program(takes_s=29)
    since = world.now
    a.begin_stop()
    assert world.watch(1) == ["a", "b"]
    assert not a.has(VIP4)
    assert b.hook_states(since) == ["MASTER"]
    world.until(lambda: a.daemon is None, 100)
    assert a.hook_states(since) == ["HANDOVER", "BACKUP", "INIT"]
    assert all(call.ended for call in a.calls)


def test_a_hook_that_hangs_at_a_stop_is_killed_and_the_later_calls_still_run(world):
    a, _ = world.start_group(2, **HOOK)
    a.programs["/hook"] = Program(takes_s=1000)
    since = world.now
    a.stop()
    assert a.hook_states(since) == ["HANDOVER", "BACKUP", "INIT"]
    assert world.now - since == pytest.approx(90, abs=1)


def test_the_guardian_allows_a_stop_the_time_of_its_hooks(world, monkeypatch):
    a, _ = world.start_group(2, **HOOK)
    a.programs["/hook"] = Program(takes_s=29)
    deadlines = []
    monkeypatch.setattr(a._guardian, "allow_stop", lambda for_s: deadlines.append(world.now + for_s))
    a.begin_stop()
    world.run(7)
    (deadline,) = deadlines
    world.until(lambda: a.daemon is None, 100)
    assert world.now < deadline
