"""The status of a better backup says why it leaves the address with the master."""

import pytest

from virtual.host import CHECK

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


@pytest.mark.parametrize("enabled, expected", [(False, ""), (True, HANDED_OVER)])
def test_a_handover_to_a_healthy_host_suspends_only_a_preemption_that_is_on(world, enabled, expected):
    a, _ = world.start_group(2, preemption={"enabled": enabled})
    a.request("handover")
    world.run(5)
    assert why(a) == expected.format_map(a.group())
