"""Two routers are served if that is possible, and are never green if they are not."""

import os
import subprocess
import sys
from random import Random

import pytest

from carp_common.status.notes import has_fault
from carp_sidecar.console.metrics import render
from carp_sidecar.console.views import status_table
from carp_sidecar.runtime.measurements import Measurements
from lab.hosts.sidecar import group
from virtual.host import CHECK, Refused
from virtual.routers import Fault, Routers, is_known_limit, next_faults


def sample(seed):
    dice, faults = Random(seed), []
    for _ in range(3):
        faults.append(dice.choice(next_faults(faults)))
    return faults


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(16), ids=lambda seed: ",".join(map(str, sample(seed))))
def test_the_rules_hold_after_each_of_three_faults(world, seed):
    pair = Routers(world, checks_networks=bool(seed % 2))
    assert pair.is_green()
    for fault in sample(seed):
        broken = pair.play(fault)
        assert not broken or (broken == ["placement"] and is_known_limit(pair.faults)), fault


@pytest.mark.acceptance
@pytest.mark.timeout(3600)
@pytest.mark.parametrize("options", [[], ["--check-networks"]])
def test_the_rules_hold_after_every_sequence_of_up_to_three_faults(options):
    command = [sys.executable, "-m", "virtual.routers", *options]
    environment = os.environ | {"PYTHONPATH": os.pathsep.join(sys.path)}
    lines = subprocess.run(command, env=environment, capture_output=True, text=True, check=True).stdout.splitlines()
    assert len(lines) > 7000
    assert [line for line in lines if not line.startswith(("ok ", "known "))] == []


EVENTS = {
    "cable": lambda pair: pair.cause(Fault("cable", "a", 1)),
    "check": lambda pair: pair.cause(Fault("check", "a")),
    "demote": lambda pair: pair.a.request("demote"),
    "handover": lambda pair: pair.a.request("handover", group="net1"),
    "stop": lambda pair: pair.a.stop(),
}


@pytest.mark.parametrize(
    "event, down, servers",
    [*((event, 2, "bb-") for event in EVENTS), *((event, 0, "-bb") for event in ("cable", "demote", "handover"))],
)
def test_a_network_that_is_down_on_both_routers_hides_nothing(world, event, down, servers):
    pair = Routers(world)
    assert pair.play(Fault("switch", "", down)) == []
    assert pair.b.takeovers() == []
    EVENTS[event](pair)
    world.until(lambda: pair.servers() == servers, 3)
    began = world.now
    world.run(5)
    assert (pair.servers(), pair.a.takeovers(began)) == (servers, [])


@pytest.mark.parametrize("first", "ab")
def test_a_switch_that_is_off_moves_nothing_whichever_check_fails_first(world, first):
    pair = Routers(world, checks_networks=True)
    for host in world.hosts:
        host.unplug("eth2")
    for host in sorted(world.hosts, key=lambda host: host.name != first):
        host.service("/net2").exit_code = 1
        world.run(4)
    assert (pair.servers(), pair.b.takeovers()) == ("aa-", [])


@pytest.mark.slow
def test_a_forced_handover_lasts_as_long_as_with_all_networks(world):
    pair = Routers(world)
    for fault in Fault("switch", "", 2), Fault("check", "b"):
        pair.play(fault)
    pair.a.request("handover", group="net0", force=True)
    world.run(29)
    assert pair.servers() == "bb-"
    world.run(3)
    assert pair.servers() == "aa-"


def test_a_router_that_can_do_more_gets_the_addresses_back_although_it_is_demoted(world):
    pair = Routers(world, checks_networks=True)
    for fault in Fault("switch", "", 2), Fault("demote", "a"), Fault("check", "b"):
        assert pair.play(fault) == []
    assert pair.servers() == "aa-"
    with pytest.raises(Refused, match="stays here"):
        pair.a.request("handover", group="net0")


def test_a_handover_is_refused_if_both_routers_have_all_networks_but_fail_their_checks(world):
    checks = [CHECK, CHECK | {"name": "second"}]
    world.start_group(2, sync_group="gateway", health_checks=checks)
    for host in world.hosts:
        host.service().exit_code = 1
    world.run(2)
    (master,) = (host for host in world.hosts if host.state == "MASTER")
    with pytest.raises(Refused, match="stays here"):
        master.request("handover")


def test_a_sync_group_that_has_not_been_evaluated_yet_is_not_apart(world):
    (a,) = world.start_group(1, sync_group="gateway")
    assert a.group()["sync_group"] == {"name": "gateway", "apart_s": 0.0}
    assert a.daemon._sync_groups.apart_for_s("just added", world.now) == 0.0


def test_the_router_with_the_higher_priority_preempts_in_all_groups(world):
    a, b = world.add_hosts(2)
    for host in a, b:
        fields = {"sync_group": "gateway", "advskew": 50 * host.number, "preemption": {"enabled": True}}
        host.configure(group(**fields), group("mail", 2, addresses=["10.77.0.102"], **fields))
    world.start_in_order(b, a)
    world.until(lambda: world.masters("web") == world.masters("mail") == "a")


@pytest.mark.slow
def test_groups_come_together_again_while_the_first_network_is_down(world):
    pair = Routers(world)
    pair.play(Fault("switch", "", 0))
    pair.a.loop.call(pair.a.daemon._runners["net2"].hand_over, 0)
    world.until(lambda: pair.servers() == "-ab", 1)
    world.until(lambda: pair.servers() in ("-aa", "-bb"), 5)


def test_a_sync_group_that_stays_apart_fails_the_check(world):
    pair = Routers(world)
    pair.cause(Fault("silent", "a", 0))
    world.run(9)
    assert not has_fault(pair.b.status())
    world.run(2)
    assert has_fault(pair.b.status())
    assert "the groups of the sync group gateway have different masters" in "\n".join(status_table(pair.b.status()))
    assert b'carp_sync_group_apart{group="net0"} 1.0' in render(pair.b.status(), Measurements())[0]
    pair.a.heal("eth0")
    world.run(8)
    assert (pair.is_green(), pair.servers() in ("aaa", "bbb")) == (True, True)
