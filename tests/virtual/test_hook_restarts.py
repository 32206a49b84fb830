"""The hook of a new master restarts the server that a health check watches."""

import math

import pytest

from lab.hosts.sidecar import group

CHECK = {"name": "server", "exec": {"command": ["/check"]}, "period": "1s", "failure_threshold": 2}


@pytest.fixture
def pair(world):
    for host in world.add_hosts(2):
        host.configure(group(advskew=host.number, hook=["/hook"], health_checks=[CHECK]))
    started = world.start_in_order(*world.hosts)
    world.run(5)
    return started


def hand_over(world, pair, hook_s, down_s):
    """Return the names of the hosts that restart their server in the next minute, in order."""
    calls = {host: host.hook_states().count("MASTER") for host in pair}
    up_at = dict.fromkeys(pair, 0.0)
    for host in pair:
        host.service("/hook").takes_s = hook_s
    began, restarts = world.now, ""
    pair[0].request("handover")
    while world.now < began + 60:
        for host in pair:
            if (count := host.hook_states().count("MASTER")) > calls[host]:
                calls[host], up_at[host] = count, world.now + down_s[host.name]
                restarts += host.name
            host.service("/check").exit_code = int(world.now < up_at[host])
        world.run(0.1)
    return restarts


@pytest.mark.sampled(2)
@pytest.mark.parametrize("hook_s, down_s", [(4, 4), (0.01, 2.5), (20, 21)])
def test_the_address_stays_while_the_server_restarts(world, pair, hook_s, down_s):
    assert (hand_over(world, pair, hook_s, {"a": down_s, "b": down_s}), world.masters()) == ("b", "b")


def test_the_address_comes_to_rest_if_the_server_starts_long_after_the_hook(world, pair):
    assert hand_over(world, pair, 0.01, {"a": 10, "b": 10}) == "bab"


def test_a_server_that_does_not_come_back_loses_the_address(world, pair):
    began = world.now
    assert hand_over(world, pair, 4, {"a": 4, "b": math.inf}) == "ba"
    assert dict(world.client()._periods(began))["b"] < 4 + 2 + 2.1


def test_a_later_failure_counts_at_once(world, pair):
    hand_over(world, pair, 4, {"a": 4, "b": 4})
    pair[1].service("/check").exit_code = 1
    assert world.watch(2.3)[-1] == "a"


def test_a_server_that_died_after_a_hook_is_not_remembered_as_slow(world, pair):
    a, b = pair
    assert hand_over(world, pair, 0.01, {"a": 0, "b": math.inf}) == "ba"
    b.service("/check").exit_code = 0
    world.run(40)
    began = world.now
    hand_over(world, pair, 0.01, {"a": 0, "b": math.inf})
    assert a.state == "MASTER"
    assert dict(world.client()._periods(began))["b"] < 2 + 2.1


def test_a_server_that_has_restarted_quickly_is_not_remembered_as_slow(world, pair):
    assert hand_over(world, pair, 0.01, {"a": 0, "b": 1.5}) == "b"
    assert hand_over(world, pair[::-1], 0.01, {"a": 0, "b": 0}) == "a"
    began = world.now
    assert hand_over(world, pair, 0.01, {"a": 0, "b": math.inf}) == "ba"
    assert dict(world.client()._periods(began))["b"] < 2 + 2.1


def test_the_hook_of_another_group_hides_no_failure(world):
    for host, advskews in zip(world.add_hosts(2), [(0, 50), (50, 0)], strict=True):
        other = group("other", 2, advskew=advskews[1], addresses=["10.77.0.102"], hook=["/hook"])
        host.configure(group(advskew=advskews[0], health_checks=[CHECK]), other).start()
    a, b = world.hosts
    world.run(40)
    a.service("/hook").takes_s = 20
    b.request("handover", group="other")
    world.run(0.5)
    a.service("/check").exit_code = 1
    assert world.watch(2.3) == ["a", "b"]


def test_a_group_that_checks_the_same_server_stays_too(world):
    for host, advskews in zip(world.add_hosts(2), [(0, 50), (50, 0)], strict=True):
        fields = {"hook": ["/hook"], "health_checks": [CHECK]}
        other = group("other", 2, advskew=advskews[1], addresses=["10.77.0.102"], **fields)
        host.configure(group(advskew=advskews[0], **fields), other).start()
    a, b = world.hosts
    world.run(40)
    a.service("/hook").takes_s = 3
    b.request("handover", group="other")
    a.service("/check").exit_code = 1
    assert world.watch(3) == ["a"]
    a.service("/check").exit_code = 0
    assert world.watch(5) == ["a"]
