"""The address follows the role of a database server, and the status says whether a failover would work."""

import json
import math
from dataclasses import replace

import pytest

from carp_common.status.notes import has_fault
from carp_protocol.settings.config import OTHER_ROLE_EXIT_CODE, SERVER_DOWN_EXIT_CODE, Exec
from carp_sidecar.console.views import status_table
from carp_sidecar.health_checks import monitor
from lab.hosts.sidecar import VIP4
from virtual.interruptions import FAULTS, interrupt

PRIMARY = 0
REPLICA = OTHER_ROLE_EXIT_CODE
UNCLEAR = 1
"""A script such as ``redis-cli role | grep master`` exits with 1 for a replica and for a server that is down."""
ROLE = {"name": "role", "role": "Primary", "exec": {"command": ["/service"]}}
STORED = {"name": "primary", "demotion": "Exclude", "period": "1s", "exec": {"command": ["/service"]}}
PORT = {"name": "port", "period": "1s", "exec": {"command": ["/port"]}}
SETTLE_S = 20
IDS = pytest.mark.parametrize("ids", [(1, 2), (2, 1)], ids=["lower ID", "higher ID"])
ANSWERS = pytest.mark.parametrize("standby", [REPLICA, UNCLEAR], ids=["clear", "unclear"])


@pytest.fixture
def has_client_list():
    return True


def start(world, standby=REPLICA, checks=(ROLE,), ids=(1, 2), priorities=(255, 255, 255), **fields):
    """The first host is the primary. The group has the defaults of a file."""
    hosts = world.add_hosts(len(ids))
    for host, sender_id, priority in zip(hosts, ids, priorities, strict=False):
        host.service().exit_code = PRIMARY if host is hosts[0] else standby
        (host.directory / "state").mkdir()
        state = {"sender_id": sender_id, "epoch": 1, "demotions": {}}
        (host.directory / "state/state.json").write_text(json.dumps(state))
        group = {"name": "db", "vhid": 1, "addresses": [VIP4], "priority": priority, "health_checks": list(checks)}
        host.configure(group | fields)
    world.start_in_order(*hosts)
    world.run(SETTLE_S)
    return hosts


def faults(*hosts):
    return [has_fault(host.status()) for host in hosts]


@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("detection", ["Probe", "DeadTime"])
def test_a_replica_never_has_the_address(world, fault, detection):
    a, b = start(world, detection=detection)
    interrupt(world, a, fault, 10)
    world.run(5)
    assert (b.takeovers(), world.client().server) == ([], "a")


def test_no_other_check_makes_up_for_the_role(world):
    a, b = start(world, checks=[ROLE, PORT], required_checks=1)
    a.cut_power()
    world.run(10)
    assert b.takeovers() == []


def test_a_primary_that_loses_its_role_gives_the_address_up_at_once(world):
    a, _ = start(world)
    a.service().exit_code = REPLICA
    world.until(lambda: a.state != "MASTER", 3.1)
    assert world.until(lambda: not a.has(VIP4)) < 0.01


@IDS
@ANSWERS
@pytest.mark.parametrize("check", [ROLE, STORED], ids=["role", "stored"])
@pytest.mark.parametrize("promoted_after_s", [0.5, 8])
@pytest.mark.sampled(4)
def test_a_suspended_primary_gives_way_to_its_successor(world, ids, standby, check, promoted_after_s):
    a, b = start(world, standby, [check], ids)
    world.run(300)  # No master is provisional any more.
    with a.suspended():
        world.run(promoted_after_s)
        b.service().exit_code = PRIMARY
        world.run(10)
        assert world.client().server == "b"
    world.run(0.25)
    assert not a.has(VIP4)
    assert world.watch(60) == ["b"]
    assert faults(a, b) == [True, True]
    assert "is a primary too" in "".join(status_table(b.status()))


@ANSWERS
def test_the_order_of_promotions_survives_a_restart_of_the_sidecar(world, standby):
    a, b = start(world, standby, preemption={"enabled": True}, priorities=(200, 100))
    with a.suspended():
        b.service().exit_code = PRIMARY
        world.run(10)
        b.boot()
        world.run(10)
    world.run(0.25)
    assert (a.has(VIP4), world.watch(30)) == (False, ["b"])


def test_a_promotion_displaces_a_primary_that_has_not_been_demoted_yet(world):
    a, b = start(world, priorities=(200, 100), preemption={"enabled": True})
    for old, new in [(a, b), (b, a)] * 3:
        new.service().exit_code = PRIMARY
        assert world.until(lambda new=new: world.client().server == new.name) < 1.4
        assert world.watch(10) == [new.name]
        old.service().exit_code = REPLICA
        world.run(4)


@pytest.mark.parametrize("down", [UNCLEAR, 127])
@pytest.mark.parametrize("reboots", [False, True])
def test_a_former_primary_that_restarts_with_its_old_data_does_not_get_the_address(world, down, reboots):
    a, b = start(world, UNCLEAR, priorities=(200, 100), preemption={"enabled": True})
    a.service().exit_code = down
    b.service().exit_code = PRIMARY
    world.run(10)
    if reboots:
        a.boot()
        world.run(10)
    a.service().exit_code = PRIMARY
    assert world.watch(60) == ["b"]
    b.request("demote")
    assert world.watch(10) == ["b"]


def test_an_older_primary_that_was_cut_off_does_not_overtake_its_successor(world):
    a, b = start(world)
    world.partition(a)
    b.service().exit_code = PRIMARY
    for answer in [REPLICA, PRIMARY] * 3:
        a.service().exit_code = answer
        world.run(5)
    world.partition()
    world.run(1)
    assert world.watch(30) == ["b"]


@IDS
@ANSWERS
@pytest.mark.parametrize("was_primary", [False, True])
@pytest.mark.sampled(2)
def test_a_writable_server_that_boots_behind_a_blocked_port_does_not_get_the_address(world, ids, standby, was_primary):
    primary, stale = start(world, standby, ids=ids)
    if was_primary:
        primary, stale = stale, primary
        stale.cut_power()
        primary.service().exit_code = PRIMARY
        world.run(310)
        stale.boot()
        world.run(5)
    else:
        world.run(300)
    stale.cut_power()
    stale.service().exit_code = PRIMARY
    stale.cut()
    stale.boot()
    world.run(30)
    stale.heal()
    world.run(0.25)  # As in any split, its first advert can draw the virtual MAC to its port until the answer.
    assert world.watch(30) == [primary.name]


def test_a_late_advert_does_not_give_the_address_to_a_server_that_has_only_restarted(world):
    _, b = start(world, UNCLEAR, detection="Probe")
    known = len(b.calls)
    world.until(lambda: len(b.calls) > known)
    world.run(0.7)
    b.service().exit_code = PRIMARY
    b.port().is_deaf = True
    world.run(0.21)
    b.heal()
    assert world.watch(10) == ["a"]


def test_the_latest_primary_gets_the_address_back_from_an_older_one_after_its_server_has_restarted(world):
    a, b = start(world)
    with a.suspended():
        b.service().exit_code = PRIMARY
        world.run(10)
    world.run(5)
    b.service().exit_code = UNCLEAR
    world.run(5)
    b.service().exit_code = PRIMARY
    assert world.watch(10) == ["a", "b"]


@pytest.mark.parametrize("fault", ["cut", "pause"])
def test_a_former_primary_that_has_restarted_gives_the_address_back_after_a_stall_of_its_successor(world, fault):
    a, b = start(world)
    a.service().exit_code, b.service().exit_code = UNCLEAR, PRIMARY
    world.run(10)
    a.service().exit_code = PRIMARY
    world.run(10)
    interrupt(world, b, fault, 5)
    world.run(2)
    assert world.watch(30) == ["b"]


NAMED_ROLE = {"name": "role", "role": "Primary"}
IMPLIED_ROLE = {"name": "primary", "demotion": "Exclude"}


@pytest.fixture
def http_pair(world, monkeypatch, request):
    """A pair whose check gets the status 503 unless the server is the primary."""
    run_attempt = monitor.run_attempt

    async def ask_wrapper(check, links):
        attempt = await run_attempt(replace(check, action=Exec(command=("/service",))), links)
        return attempt._replace(http_status=0 if attempt.passed else 503, exit_code=None)

    monkeypatch.setattr(monitor, "run_attempt", ask_wrapper)
    check = getattr(request, "param", NAMED_ROLE)
    return start(world, checks=[check | {"http_get": {"port": 9200}}])


@pytest.mark.parametrize("was_primary", [False, True])
@pytest.mark.parametrize(
    "http_pair, writable_s", [(NAMED_ROLE, 8), (IMPLIED_ROLE, 8), (IMPLIED_ROLE, 2)], indirect=["http_pair"]
)
def test_a_single_503_does_not_move_the_address_to_a_stale_server(world, http_pair, writable_s, was_primary):
    primary, stale = http_pair
    if was_primary:
        primary.service().exit_code, stale.service().exit_code = UNCLEAR, PRIMARY
        primary, stale = stale, primary
        world.run(20)
    stale.service().exit_code = PRIMARY
    assert world.watch(writable_s) == [primary.name]
    primary.service().exit_code = UNCLEAR
    assert world.watch(1) == [primary.name]
    primary.service().exit_code = PRIMARY
    assert world.watch(20) == [primary.name]


def test_a_restart_of_the_sidecar_does_not_make_a_stale_server_look_promoted(world, http_pair):
    primary, stale = http_pair
    stale.service().exit_code = PRIMARY
    world.run(20)
    stale.stop()
    stale.start()
    world.run(1.5)
    primary.service().exit_code = UNCLEAR
    assert world.watch(1) == [primary.name]
    primary.service().exit_code = PRIMARY
    assert world.watch(20) == [primary.name]


def test_a_switchover_waits_for_one_http_answer_of_each_server_and_a_single_503_moves_nothing(world, http_pair):
    a, b = http_pair
    a.service().exit_code = REPLICA
    world.run(1)
    a.service().exit_code = PRIMARY
    assert world.watch(5) == ["a"]
    for old, new in [(a, b), (b, a)] * 2:
        old.service().exit_code, new.service().exit_code = REPLICA, PRIMARY
        assert world.until(lambda new=new: world.client().server == new.name) < 1.4
        assert world.watch(10) == [new.name]


def test_an_http_status_is_no_evidence_that_a_former_primary_has_been_a_replica(world, http_pair):
    """mysqlchk answers 503 for a server that is down, too."""
    a, b = http_pair
    assert faults(a, b) == [False, False]
    a.service().exit_code = UNCLEAR
    world.run(10)
    b.service().exit_code = PRIMARY
    world.run(10)
    a.service().exit_code = PRIMARY
    assert world.watch(30) == ["b"]


def test_a_second_check_that_fails_for_a_while_is_no_promotion(world):
    a, b = start(world, checks=[ROLE, ROLE | {"name": "second", "exec": {"command": ["/second"]}}])
    for old, new in (a, b), (b, a):
        old.service().exit_code = REPLICA if old is a else PRIMARY
        world.run(5)
        new.service().exit_code = PRIMARY
        world.run(5)
    b.service("/second").exit_code = 127
    world.run(5)
    b.service("/second").exit_code = PRIMARY
    assert world.watch(30) == ["a"]


def test_a_handover_chooses_between_two_primaries(world):
    a, b = start(world)
    b.service().exit_code = PRIMARY
    world.run(5)
    b.request("handover")
    world.run(1)
    assert (world.watch(60), a.state) == (["a"], "MASTER")


def test_a_further_replica_leaves_the_address_for_readers_where_it_is(world):
    a, b, c = start(world, checks=[ROLE | {"role": "Replica"}], ids=(3, 2, 1))
    b.service().exit_code = PRIMARY
    assert world.watch(SETTLE_S) == ["a"]
    assert faults(a, b, c) == [False, False, False]


@ANSWERS
@pytest.mark.parametrize("fields", [{}, {"reset_after": "Never"}], ids=["client list", "no list"])
def test_a_healthy_pair_passes_and_names_the_replica(world, standby, fields):
    a, b = start(world, standby, [ROLE, PORT], **fields)
    assert faults(a, b) == [False, False]
    assert status_table(a.status())[1].split()[-2:] == ["10.77.0.2", "promotion"]
    assert "not the primary" in status_table(b.status())[1]


BREAKS = {
    "hangs": lambda host: setattr(host.service(), "takes_s", math.inf),
    "cannot ask": lambda host: setattr(host.service(), "exit_code", SERVER_DOWN_EXIT_CODE),
    "no script": lambda host: setattr(host.service(), "exit_code", 127),
    "closed port": lambda host: setattr(host.service("/port"), "exit_code", 1),
    "resigned": lambda host: host.request("resign"),
}


@pytest.mark.parametrize("cause", BREAKS)
def test_both_hosts_fail_if_the_replica_could_not_take_over(world, cause):
    a, b = start(world, checks=[ROLE, PORT])
    BREAKS[cause](b)
    world.run(25)
    assert faults(a, b) == [True, True]


def test_the_status_fails_without_a_primary(world):
    a, b = start(world)
    a.service().exit_code = REPLICA
    world.run(SETTLE_S)
    assert faults(a, b) == [True, True]
    assert "only if none has it" in status_table(b.status())[-1]


@pytest.mark.parametrize("mac", ["Auto", "Virtual", "Interface"])
@pytest.mark.parametrize("role", ["Primary", "Replica"])
def test_clients_do_not_notice_a_restart_of_the_sidecar(world, mac, role):
    a, _ = start(world, checks=[ROLE | {"role": role}], mac_address=mac)
    began = world.now
    a.stop()
    world.run(5)
    a.start()
    world.run(70)
    assert (world.client().servers(began), a.state) == (["a"], "MASTER")


def test_a_restart_does_not_hand_the_address_to_an_older_primary(world):
    _, b = start(world)
    b.service().exit_code = PRIMARY
    world.run(5)
    began = world.now
    b.stop()
    world.run(5)
    b.start()
    world.run(20)
    assert world.client().servers(began) == ["b"]


@ANSWERS
def test_a_replica_that_is_promoted_during_the_restart_takes_over(world, standby):
    a, b = start(world, standby)
    a.stop()
    world.run(2)
    b.service().exit_code = PRIMARY
    assert world.until(lambda: world.client().server == "b") < 1.2
    a.start()
    world.run(2)
    assert (a.has(VIP4), world.watch(30)) == (False, ["b"])


@ANSWERS
def test_a_restart_in_the_middle_of_a_switchover_does_not_delay_it(world, standby):
    a, b = start(world, standby)
    a.service().exit_code, b.service().exit_code = standby, PRIMARY
    world.run(1.5)
    a.stop()
    assert world.until(lambda: world.client().server == "b") < 0.5


def test_the_addresses_stay_parked_until_a_delayed_check_has_passed(world):
    a, _ = start(world, checks=[ROLE | {"initial_delay": "15s"}])
    began = world.now
    a.stop()
    a.start()
    world.run(70)
    assert world.client().servers(began) == ["a"]


def test_a_primary_that_was_demoted_during_the_restart_is_not_master_again(world):
    a, _ = start(world)
    a.stop()
    began = world.now
    a.service().exit_code = REPLICA
    a.start()
    world.until(lambda: not a.has(VIP4), 3)
    assert a.takeovers(began) == []


@pytest.mark.parametrize("fields, may_restart", [({}, False), ({"hook": ["/hook"]}, True)], ids=["stop", "hook"])
def test_a_final_stop_and_a_group_with_a_hook_leave_nothing_behind(world, fields, may_restart):
    a, _ = start(world, **fields)
    a.stop(may_restart=may_restart)
    assert [*a.kernel.find(VIP4), *(link for link in a.kernel.links if link.kind == "macvlan")] == []
