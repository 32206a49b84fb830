"""When the hook and the ``prepare`` program of a group are called."""

import pytest

from lab.hosts.sidecar import group
from virtual.host import CHECK, Refused

WAYS = {
    "handover": lambda host: host.begin_request("handover"),
    "demote": lambda host: host.begin_request("demote"),
    "stop": lambda host: host.begin_stop(),
}


def test_the_hook_gets_each_transition_as_arguments_and_in_its_environment(world):
    a, b = world.start_group(2, hook=["/hook", "extra"], mac_address="Auto")
    a.stop()
    world.run(1)
    assert b.calls[-1].argv == ["/hook", "extra", "web", "1", "eth0", "BACKUP", "MASTER", "master-bowed-out"]
    assert b.calls[-1].environment["KUBECARP_FROM"] == "BACKUP"
    assert (a.hook_states()[:2], b.hook_states()) == (["BACKUP", "MASTER"], ["BACKUP", "MASTER"]), (
        "a healthy start reports no fault"
    )


def test_the_hook_runs_once_at_the_start_of_a_group_whose_interface_is_down(world):
    """A script that mirrors the state would keep what it was told before the last crash."""
    (a,) = world.add_hosts(1)
    a.kernel.set_link("eth0", up=False)
    a.configure(group(hook=["/hook"])).start()
    world.run(10)
    assert [call.argv[-3:] for call in a.calls] == [["INIT", "INIT", "started"]]


def test_the_last_call_on_any_host_names_the_master_after_a_reload_and_after_a_partition(world):
    """The API of a provider may believe what it was told last."""
    a, b = world.start_group(2)
    b.reload(group(advskew=50, hook=["/hook"]))
    a.reload(group(hook=["/hook"]))
    world.run(1)
    assert [call.argv[-3:] for call in a.calls] == [["MASTER", "MASTER", "reload"]]
    world.partition(a)
    world.run(2)
    assert b.hook_states()[-1] == "MASTER"
    world.partition()
    world.run(3)
    assert (a.hook_states()[-1], b.hook_states()[-1]) == ("MASTER", "BACKUP")
    assert a.calls[-1].began > b.calls[-1].ended


@pytest.mark.parametrize("way", WAYS)
def test_the_master_serves_until_its_successor_has_prepared(world, way):
    a, b, c = world.start_group(3, prepare=["/start"])
    b.service("/start").takes_s = 2
    WAYS[way](a)
    assert world.watch(2) == ["a"]
    assert world.watch(1) == ["a", "b"]
    assert (len(b.calls), c.calls) == (1, [])


def test_a_program_that_fails_leaves_the_address_where_it_is_unless_the_master_stops(world):
    a, b = world.start_group(2, prepare=["/start"], hook=["/hook"])
    b.service("/start").exit_code = 1
    began = world.now
    for command in ("handover", "demote"):
        with pytest.raises(Refused, match=r"`prepare` failed on 10\.77\.0\.2"):
            a.request(command)
    world.run(3)
    assert b.calls[-1].argv[-3:] == ["BACKUP", "BACKUP", "called-off"], "the hook can undo what was prepared"
    assert world.client().servers(began) == ["a"]
    a.stop()
    assert world.client().servers(began) == ["a", "b"]


def test_a_master_that_dies_while_its_successor_prepares_is_replaced_at_once(world):
    a, b = world.start_group(2, prepare=["/start"])
    b.service("/start").takes_s = 20
    a.begin_request("handover")
    world.run(1)
    a.cut_power()
    assert world.watch(0.35) == ["", "b"]


def test_demote_lets_a_backup_prepare_whose_check_passes_only_then(world):
    a, b = world.start_group(2, prepare=["/start"], health_checks=[CHECK])
    b.service().exit_code = 1
    world.run(1)
    a.begin_request("demote", amount=200)
    world.until(lambda: b.calls[-1].argv[0] == "/start")
    b.service().exit_code = 0
    assert world.watch(10) == ["a", "b"]
