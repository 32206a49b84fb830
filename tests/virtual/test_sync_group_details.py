"""Tests what the groups of a sync group share on one host, and what a group forgets when it leaves."""

import pytest

from lab.hosts.sidecar import VIP4, group
from virtual.host import CHECK
from virtual.kernel import Mood
from virtual.observe import demotions

MAIL = "10.77.0.101"


def groups(host, web=None, mail=None):
    common = {"sync_group": "both", "advskew": 10 * host.number}
    return group(**common | (web or {})), group("mail", 2, addresses=[MAIL], **common | (mail or {}))


def start(world, **fields):
    return world.start_in_order(*(host.configure(*groups(host, **fields)) for host in world.add_hosts(2)))


def masters(world):
    return world.masters("web"), world.masters("mail")


def test_a_handover_of_one_group_moves_both_at_the_same_moment(world):
    a, b = start(world)
    a.request("handover", group="mail")
    world.run(0.1)
    assert (masters(world), b.takeovers()) == (("b", "b"), ["master-bowed-out"] * 2)


def test_the_other_group_gets_the_demotion_and_the_fitness_of_a_group(world):
    _, b = start(world, web={"health_checks": [CHECK | {"demotion": 140}]})
    b.service().exit_code = 1
    world.run(0.5)
    assert (demotions(b, "mail"), b.group("mail")["fitness"]) == ({"sync-group": 140}, "failing")
    b.request("resign", group="web")
    world.run(0.1)
    assert (demotions(b, "mail"), "sync-group" in demotions(b, "web")) == ({"sync-group": 254}, False)


def test_a_group_whose_addresses_the_kernel_refuses_takes_the_other_one_along(world):
    a, _ = start(world)
    a.kernel.mood = Mood.REFUSING
    a.kernel.remove_address(MAIL)
    world.run(0.3)
    assert (masters(world), demotions(a, "web")) == (("b", "b"), {"sync-group": 254})


def test_no_group_returns_if_one_of_them_has_a_hook(world):
    a, b = start(world, mail={"hook": ["/hook"]})
    a.unplug()
    world.until(lambda: b.has(VIP4) and b.has(MAIL))
    a.heal()
    world.run(3)
    assert (masters(world), len(a.takeovers(name="web"))) == (("b", "b"), 1)


def test_a_group_that_leaves_the_sync_group_loses_its_demotion_and_may_preempt_alone(world):
    a, _ = start(world)
    a.request("demote", group="web", amount=5)
    world.run(0.5)
    assert masters(world) == ("b", "b")
    a.reload(groups(a)[0], group("mail", 2, addresses=[MAIL], preemption={"enabled": True}))
    world.run(3)
    assert (masters(world), demotions(a, "mail")) == (("b", "a"), {})


def test_removing_one_group_neither_demotes_nor_prepares_the_other(world):
    a, b = start(world, web={"prepare": ["/start"]})
    a.reload(groups(a, web={"prepare": ["/start"]})[0])
    world.run(1)
    assert (world.masters("web"), b.calls, b.takeovers(name="web")) == ("a", [], [])


@pytest.mark.parametrize("sync_group, is_related", [({"sync_group": "both"}, True), ({}, False)])
def test_demote_lets_only_the_groups_of_the_same_sync_group_prepare(world, sync_group, is_related):
    for host in world.add_hosts(2):
        fields = {"advskew": host.number, "prepare": ["/start"]} | sync_group
        host.configure(group(**fields), group("mail", 2, addresses=[MAIL], **fields))
    a, b = world.start_in_order(*world.hosts)
    a.request("demote", group="web")
    assert {call.argv[1] for call in b.calls} == ({"web", "mail"} if is_related else {"web"})
