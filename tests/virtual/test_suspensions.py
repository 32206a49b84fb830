"""The status of a better backup says why it leaves the address with the master."""

import pytest

from carp_common.documents.outdated import DEMOTION
from carp_operator.api.names import CORDON_DEMOTION, MAINTENANCE_DEMOTION
from lab.hosts.sidecar import group
from virtual.host import CHECK
from virtual.interruptions import start
from virtual.overload import start_overloaded

HANDED_OVER = "this host handed the group over on request; `carp-sidecar undemote {name}` resumes it"


def why(host):
    return host.group()["preemption_suspended"]


@pytest.mark.parametrize("enabled", [False, True])
def test_a_backup_that_has_handed_over_to_a_demoted_host_says_how_to_take_the_address_back(world, enabled):
    a, b = world.start_group(2, preemption={"enabled": enabled})
    b.request("demote", amount=50)
    world.run(1)
    a.request("handover", force=True)
    world.run(10)
    assert (a.group()["state"], why(a)) == ("BACKUP", HANDED_OVER.format_map(a.group()))
    a.request("undemote")
    world.run(2)
    assert (a.group()["state"], why(a), why(b)) == ("MASTER", "", "")


@pytest.mark.parametrize("enabled", [False, True])
def test_a_backup_says_how_long_it_waits_for_a_successor_that_cannot_serve(world, enabled):
    a, b = world.start_group(2, health_checks=[CHECK], preemption={"enabled": enabled})
    b.service().exit_code = 1
    world.run(1)
    a.request("handover", force=True)
    world.run(5)
    assert why(a) == "the successor of a handover has time to become able to serve; it resumes in 25 s"
    world.run(27)
    assert a.group()["state"] == "MASTER"


@pytest.mark.slow
def test_a_backup_says_how_long_it_waits_for_a_master_that_an_outage_has_hit_too(world):
    a, b = start(world, health_checks=[CHECK], reset_after="30s")
    for host in (a, b):
        host.unplug()
    world.run(20)
    for host in (a, b):
        host.heal()
    world.run(1)
    a.service().exit_code = 1
    world.run(1)
    assert why(b) == "the master has `reset_after` to recover from an outage of both hosts; it resumes in 28 s"
    world.run(29)
    assert (world.masters(), why(b)) == ("b", "")


@pytest.mark.parametrize("enabled, expected", [(False, ""), (True, HANDED_OVER)])
def test_a_handover_to_a_healthy_host_suspends_only_a_preemption_that_is_on(world, enabled, expected):
    a, _ = world.start_group(2, preemption={"enabled": enabled})
    a.request("handover")
    world.run(5)
    assert why(a) == expected.format_map(a.group())


def test_a_backup_says_how_long_it_leaves_the_address_with_an_overloaded_master(world):
    a, _ = start_overloaded(world)
    world.until(lambda: world.masters() == "b", 10)
    world.run(10)
    assert why(a) == "a health check has timed out on one master after another; it resumes in 10 s"
    assert world.until(lambda: world.masters() == "a", 20) == pytest.approx(10, abs=1.5)


@pytest.mark.parametrize(
    "before, after, master",
    [
        ((True, 10), (True, 5), "a"),
        ((False, 10), (True, 10), "a"),
        ((True, 10), (True, 10), "b"),
        ((True, 10), (True, 15), "b"),
        ((False, 10), (False, 5), "b"),
    ],
)
def test_a_higher_priority_or_newly_enabled_preemption_ends_the_suspension_of_a_handover(world, before, after, master):
    def settings(enabled, advskew):
        return group(advskew=advskew, preemption={"enabled": enabled, "delay": "5s"})

    a, b = world.add_hosts(2)
    world.start_in_order(a.configure(settings(*before)), b.configure(settings(False, 20)))
    world.run(10)
    a.request("handover")
    world.run(10)
    a.reload(settings(*after))
    world.run(4)
    assert world.masters() == "b"
    world.run(10)
    assert world.masters() == master


@pytest.mark.parametrize(
    "enabled, demotion, master",
    [
        (True, CORDON_DEMOTION, "a"),
        (True, MAINTENANCE_DEMOTION, "a"),
        (True, DEMOTION, "b"),
        (False, CORDON_DEMOTION, "b"),
    ],
    ids=["cordon", "maintenance", "fault of the node", "no preemption"],
)
def test_the_end_of_a_cordon_ends_the_suspension_of_a_handover(world, enabled, demotion, master):
    def settings(advskew, **more):
        return group(advskew=advskew, preemption={"enabled": enabled}, **more)

    a, b = world.add_hosts(2)
    world.start_in_order(a.configure(settings(10)), b.configure(settings(20)))
    world.run(10)
    a.request("handover")
    world.run(10)
    a.reload(settings(10, demotion=demotion))
    world.run(10)
    assert world.masters() == "b"
    a.reload(settings(10))
    world.run(60)
    assert world.masters() == master
