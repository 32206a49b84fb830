"""A group with a hook waits, and its calls tell the truth, in order."""

import pytest

from lab.hosts.sidecar import VIP4, group
from virtual.host import CHECK
from virtual.interruptions import FAULTS, PRIORITIES, interrupt, resets
from virtual.kernel import Mood
from virtual.random_faults import SEEDS, cause_faults, is_final, wait_for

OTHER = "10.78.0.100"
PATIENT_CHECK = CHECK | {"period": "1s", "timeout": "1s", "failure_threshold": 2}


def at_defaults(*arguments, **fields):
    return {name: value for name, value in group(*arguments, **fields).items() if name != "advertisement_interval"}


def start(world, priorities=(200, 100), *, has_second_group=False, **fields):
    """Return an established master and its backups. The second group is in the same sync group, and has no hook."""
    outside = world.add_segment()
    for host, priority in zip(world.add_hosts(len(priorities)), priorities, strict=True):
        groups = [at_defaults(priority=priority, hook=["/hook"], **fields)]
        if has_second_group:
            host.plug_in(outside, "eth1", f"10.78.0.{host.number}/24")
            groups.append(at_defaults("other", 2, priority=priority, addresses=[OTHER], interface="eth1"))
            del groups[-1]["detection"]  # The lab's groups without a hook have Probe.
            common = {"sync_group": "both", "preemption": fields.get("preemption", {})}
            groups = [one | common for one in groups]
        host.configure(*groups)
    a, b, *others = world.hosts
    world.start_in_order(b, a, *others)
    if "preemption" not in fields:
        b.request("handover", group="web", to=a.address)
    world.run(35)
    assert world.masters("web") == "a"
    return world.hosts


def first_call(host, states, since):
    calls = [call for call in host.calls if call.argv[0] == "/hook" and call.began >= since]
    return next(call.began for call in calls if call.environment["KUBECARP_TO"] in states)


@pytest.mark.parametrize("has_second_group", [False, True])
@pytest.mark.parametrize("fault", ["cut", "pause", "hung sidecar"])
def test_a_pause_of_up_to_two_seconds_runs_no_hook_and_moves_nothing(world, fault, has_second_group):
    a, b = start(world, (200, 255), has_second_group=has_second_group)
    since = world.now
    for seconds in (0.4, 1, 2, 2, 2):
        a.wait_for_advert()
        world.run(0.99)
        interrupt(world, a, fault, seconds)
        world.run(3)
    assert (a.hook_states(since), b.takeovers(since)) == ([], [])


def test_a_pause_of_the_backup_runs_no_hook(world):
    a, b = start(world)
    since = world.now
    for tenths in range(20, 50, 2):
        a.wait_for_advert()
        world.run(0.5)
        interrupt(world, b, "pause", tenths / 10)
        world.run(2)
    assert (a.hook_states(since), b.hook_states(since)) == ([], [])


def test_a_master_that_wakes_before_a_backup_has_taken_over_does_not_restart_its_service(world):
    a, b = start(world)
    since = world.now
    a.wait_for_advert()
    interrupt(world, a, "pause", 3.25)
    world.run(5)
    assert (a.hook_states(since), b.hook_states(since)) == ([], [])


@pytest.mark.parametrize("end", ["begin_stop", "kill"])
def test_a_stop_and_a_crash_move_the_address_at_once(world, end):
    a, b = start(world)
    getattr(a, end)()
    assert world.until(lambda: b.has(VIP4)) < 0.2


LEAVING = {
    "cable": lambda host: host.unplug(),
    "handover": lambda host: host.request("handover", group="web"),
    "demote": lambda host: host.request("demote"),
    "resign": lambda host: host.request("resign"),
    "stop": lambda host: host.begin_stop(),
    "check": lambda host: setattr(host.service(), "exit_code", 1),
}
LEAVING_TOGETHER = {
    "other cable": lambda host: host.unplug("eth1"),
    "resign of the other group": lambda host: host.request("resign", group="other"),
}


@pytest.mark.parametrize(
    "way, has_second_group", [*((way, False) for way in LEAVING), *((way, True) for way in LEAVING | LEAVING_TOGETHER)]
)
def test_the_former_master_is_told_before_its_successor_which_then_resets(world, way, has_second_group):
    a, b = start(world, has_second_group=has_second_group, health_checks=[CHECK])
    since = world.now
    (LEAVING | LEAVING_TOGETHER)[way](a)
    world.until(lambda: b.has(VIP4))
    world.run(0.25)
    assert resets(b)
    world.until(lambda: b.has(OTHER) == has_second_group)
    world.run(0.05)
    assert first_call(a, ("BACKUP", "INIT"), since) < first_call(b, ("MASTER",), since)


@pytest.mark.parametrize("way", ["resign", "check"])
def test_a_planned_exit_of_a_sync_group_without_a_hook_causes_no_hold(world, way):
    for host in world.add_hosts(2):
        fields = {"sync_group": "both", "advskew": 50 * host.number}
        checks = [CHECK | {"demotion": "Exclude"}]
        host.configure(group(health_checks=checks, **fields), group("two", 2, addresses=["10.77.0.101"], **fields))
    a, b = world.start_in_order(*world.hosts)
    a.request("resign", group="web") if way == "resign" else LEAVING["check"](a)
    world.run(1)
    assert [(one["state"], one["hold_s"]) for one in b.status()["groups"]] == [("MASTER", 0)] * 2


@PRIORITIES
@pytest.mark.parametrize("fields", [{}, {"detection": "Probe"}, {"reset_after": "30s"}], ids=str)
@pytest.mark.parametrize("seconds", [1, 3.5, 5.5])
def test_a_master_does_not_return_after_its_hook_was_told_to_stop(world, seconds, fields, priorities):
    a, b = start(world, priorities, **fields)
    since = world.now
    interrupt(world, a, "carrier", seconds)
    world.run(10)
    assert (a.hook_states(since), b.hook_states(since)) == (["INIT", "BACKUP"], ["MASTER"])


@pytest.mark.parametrize("interface", ["eth0", "eth1"])
@pytest.mark.slow
def test_no_group_of_a_sync_group_returns_if_one_has_a_hook(world, interface):
    a, _ = start(world, has_second_group=True)
    since = world.now
    a.unplug(interface)
    world.run(1)
    a.heal(interface)
    world.run(15)
    assert (world.masters("web"), world.masters("other"), a.takeovers(since)) == ("b", "b", [])


def test_the_former_master_goes_first_after_a_restart_of_the_switch(world):
    a, b = start(world, (100, 200))
    since = world.now
    begin, end = FAULTS["carrier"]
    for step in (begin, end):
        step(a)
        step(b)
        world.run(30)
    assert (a.hook_states(since), b.hook_states(since)) == (["INIT", "BACKUP", "MASTER"], ["INIT", "BACKUP"])


@pytest.mark.parametrize("seed", SEEDS)
@pytest.mark.parametrize("priorities", [(255, 255), (200, 100, 100)], ids=str)
@pytest.mark.slow
def test_after_random_faults_the_last_promotion_is_that_of_the_master(world, priorities, seed):
    start(world, priorities, health_checks=[CHECK | {"period": "1s"}])
    cause_faults(world)
    wait_for(world, lambda: is_final(world))
    world.run(10)
    promotions = [
        (call.began, host.name)
        for host in world.hosts
        for call in host.calls
        if call.environment.get("KUBECARP_TO") == "MASTER"
    ]
    assert max(promotions)[1] == world.masters()
    assert all("returned" not in host.takeovers() for host in world.hosts)


@pytest.mark.slow
def test_the_master_repeats_its_promotion_after_a_second_master_that_only_a_backup_has_heard(world):
    a, b, _ = start(world, (200, 150, 100))
    world.lan.drops = lambda _frame, sender, receiver: {sender, receiver} == {a.port(), b.port()}
    world.until(lambda: world.masters() == "ab")
    since = world.now
    world.run(10)
    assert a.hook_states(since) == []
    b.cut_power()
    world.run(5)
    assert a.hook_states(since) == ["MASTER"]


def test_a_deaf_master_repeats_its_promotion_after_a_second_master_that_was_winning_at_first(world):
    a, b = start(world, (200, 150))
    world.lan.drops = lambda _frame, sender, _receiver: sender is b.port() and "b" in world.masters()
    a.request("demote")
    world.run(5)
    assert world.masters() == "ab"
    b.request("demote", amount=200)
    since = world.now
    world.run(5)
    assert (world.masters(), a.hook_states(since)) == ("a", ["MASTER"])


def test_a_backup_with_the_former_default_interval_follows_when_its_carrier_returns(world):
    a, b = world.add_hosts(2)
    a.configure(at_defaults(priority=200, hook=["/hook"]))
    b.configure(group(priority=100, hook=["/hook"], detection="Probe", advertisement_interval="200ms"))
    world.start_in_order(b, a)
    b.request("handover")
    world.run(3)
    takeovers = b.takeovers()
    for _ in range(10):
        interrupt(world, b, "carrier", 0.6)
        world.run(1.5)
    assert (world.masters(), b.takeovers()) == ("a", takeovers)


def test_the_backups_of_a_master_with_the_former_default_interval_keep_their_order(world):
    a, b, c = world.add_hosts(3)
    a.configure(group(priority=250, hook=["/hook"], detection="Probe", advertisement_interval="200ms"))
    b.configure(at_defaults(priority=150, hook=["/hook"]))
    c.configure(at_defaults(priority=200, hook=["/hook"]))
    world.start_in_order(a, b, c)
    world.run(3)
    a.cut_power()
    world.run(3)
    assert (world.masters(), b.takeovers()) == ("c", [])


@pytest.mark.parametrize("has_second_group", [False, True])
def test_a_backup_takes_over_as_soon_as_the_carrier_of_the_former_master_is_back(world, has_second_group):
    a, b, c = start(world, (200, 150, 100), has_second_group=has_second_group)
    since = world.now
    interrupt(world, a, "carrier", 0.2)
    world.run(8)
    assert world.client().outage_s(since) < 0.4
    assert [host.hook_states(since) for host in (a, b, c)] == [["INIT", "BACKUP"], ["MASTER"], []]


@pytest.mark.parametrize("has_second_group, interface", [(False, "eth0"), (True, "eth0"), (True, "eth1")])
def test_a_short_loss_of_the_carrier_promotes_no_backup_that_would_be_preempted(world, has_second_group, interface):
    a, b = start(world, has_second_group=has_second_group, preemption={"enabled": True})
    since = world.now
    a.unplug(interface)
    world.run(0.2)
    a.heal(interface)
    world.run(8)
    assert world.client().outage_s(since) < 0.6
    assert (a.has(VIP4), a.has(OTHER)) == (True, has_second_group)
    assert (a.hook_states(since)[-1], b.hook_states(since)) == ("MASTER", [])


@pytest.mark.parametrize("backup_s", [0.4, 0.5, 0.6])
def test_the_former_master_goes_first_after_all_have_lost_their_carriers_for_a_moment(world, backup_s):
    a, b = start(world, (100, 200))
    since = world.now
    b.unplug()
    world.clock.after(backup_s, b.heal)
    interrupt(world, a, "carrier", 0.5)
    world.run(8)
    assert (world.masters(), b.takeovers(since)) == ("a", [])
    assert world.client().outage_s(since) < 0.8


def test_a_preferred_master_whose_service_hangs_after_a_short_loss_of_the_carrier_bows_out(world):
    a, _ = start(world, preemption={"enabled": True}, health_checks=[CHECK])
    since = world.now
    a.service().takes_s = 99
    interrupt(world, a, "carrier", 0.2)
    world.run(12)
    assert (world.masters(), a.takeovers(since)) == ("b", [])
    assert world.client().outage_s(since) < 0.5


def test_a_former_master_that_is_alone_takes_over_although_its_service_hangs(world):
    a, b = start(world, preemption={"enabled": True}, health_checks=[CHECK])
    b.cut_power()
    a.service().takes_s = 99
    interrupt(world, a, "carrier", 0.2)
    assert world.until(lambda: a.has(VIP4)) < 3.2


@pytest.mark.parametrize("way", ["cable", "other cable", "handover"])
def test_the_hook_gets_master_when_the_host_has_all_addresses_of_the_sync_group(world, way):
    a, b = start(world, has_second_group=True)
    since = world.now
    (LEAVING | LEAVING_TOGETHER)[way](a)
    world.until(lambda: b.has(VIP4) and b.has(OTHER))
    assert b.hook_states(since) == []
    world.run(0.05)
    assert b.hook_states(since) == ["MASTER"]


def test_the_hook_waits_for_a_slow_kernel(world):
    a, b = start(world)
    since = world.now
    b.kernel.mood = Mood.SLOW
    a.cut_power()
    world.until(lambda: b.hook_states(since))
    assert b.has(VIP4)


def test_the_hook_waits_only_for_an_interval_for_a_group_that_stays_elsewhere(world):
    _, b = start(world, has_second_group=True)
    since = world.now
    b.cut()
    world.until(lambda: b.has(VIP4))
    assert 1 < world.until(lambda: b.hook_states(since)) < 1.6
    assert "without the addresses of other" in b.log()


def test_the_hook_does_not_wait_for_a_group_that_has_no_carrier(world):
    a, b = start(world, has_second_group=True)
    since = world.now
    b.unplug("eth1")
    a.cut_power()
    world.until(lambda: b.has(VIP4))
    assert world.until(lambda: b.hook_states(since)) < 0.05


@pytest.mark.parametrize(
    "end, changes",
    [
        ("heal", []),
        ("unplug", [["BACKUP", "INIT"]]),
        ("stop", [["BACKUP", "MASTER"], ["MASTER", "HANDOVER"], ["HANDOVER", "INIT"]]),
    ],
)
def test_each_call_continues_the_last_one_if_the_host_steps_down_while_its_hook_waits(world, end, changes):
    _, b = start(world, has_second_group=True)
    b.calls.clear()
    b.cut()
    world.until(lambda: b.has(VIP4))
    getattr(b, end)()
    world.run(10)
    assert [call.argv[4:6] for call in b.calls] == changes


@pytest.mark.parametrize("way", ["check", "demote"])
@pytest.mark.parametrize("takes_s", [0.005, 0.5])
def test_a_short_loss_of_the_carrier_promotes_no_demoted_backup(world, way, takes_s):
    a, b = start(world, health_checks=[PATIENT_CHECK])
    LEAVING[way](b)
    world.run(4)
    since = world.now
    a.service().takes_s = takes_s
    interrupt(world, a, "carrier", 0.2)
    world.run(8)
    assert (world.masters(), b.hook_states(since)) == ("a", [])
    assert world.client().outage_s(since) < 0.4 + 2 * takes_s


@pytest.mark.parametrize("priority", [250, 150, 125, 100, 50])
def test_a_short_loss_of_the_carrier_promotes_one_host_if_only_some_backups_are_demoted(world, priority):
    a, b, c = start(world, (200, priority, 20))
    c.request("demote")
    since = world.now
    interrupt(world, a, "carrier", 0.2)
    world.run(8)
    assert (len(a.takeovers(since) + b.takeovers(since)), c.takeovers(since)) == (1, [])


def test_a_preferred_master_resumes_despite_a_slow_check(world):
    a, b = start(world, preemption={"enabled": True}, health_checks=[PATIENT_CHECK])
    since = world.now
    a.service().takes_s = 0.1
    interrupt(world, a, "carrier", 0.2)
    world.run(8)
    assert (world.masters(), b.hook_states(since)) == ("a", [])
    assert world.client().outage_s(since) < 0.5


@pytest.mark.parametrize("broken, master, outage_s", [("a", "b", 1.5), ("ab", "a", 3.4)])
def test_a_former_master_whose_check_fails_after_a_restart_of_the_switch_gives_way_only_to_a_healthy_backup(
    world, broken, master, outage_s
):
    a, b = start(world, health_checks=[PATIENT_CHECK])
    since = world.now
    sent = a.group()["adverts"]["sent"]
    for host in (a, b):
        host.unplug()
    world.run(0.3)
    for host in (a, b):
        host.service().exit_code = int(host.name in broken)
        host.heal()
    world.run(2.9)
    assert a.group()["adverts"]["sent"] - sent < 15
    for host in (a, b):
        host.service().exit_code = 0
    world.run(8)
    assert [host.name for host in (a, b) if host.takeovers(since)] == [master]
    assert world.client().outage_s(since) < outage_s


def test_a_silent_cut_of_one_link_does_not_delay_the_hook_by_a_second_dead_time(world):
    a, b = start(world, has_second_group=True)
    since = world.now
    a.cut()
    world.until(lambda: b.has(VIP4))
    assert world.until(lambda: b.hook_states(since)) < 1.6


@pytest.mark.parametrize("phase_s", [0, 0.25, 0.5, 0.75])
def test_the_hook_waits_for_the_group_that_misses_a_dead_master_last(world, phase_s):
    a, b = start(world, has_second_group=True)
    world.run(phase_s)
    since = world.now
    a.cut_power()
    world.until(lambda: b.hook_states(since))
    assert (b.has(VIP4), b.has(OTHER)) == (True, True)
