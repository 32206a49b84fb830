"""The status of a host says whether a failover would work."""

import pytest

from carp_common.status.notes import has_fault
from carp_sidecar.console.metrics import render
from carp_sidecar.console.views import status_table
from carp_sidecar.runtime.measurements import Measurements
from lab.hosts.sidecar import VIP4, group
from virtual.host import CHECK

SECOND = "10.77.0.101"


@pytest.fixture
def has_client_list():
    return True


def shown(host):
    """The column SUCCESSOR, and whether `status --check` fails."""
    return status_table(host.status())[1].split()[-2], has_fault(host.status())


def text(host):
    return "\n".join(status_table(host.status()))


def stay_green(world, seconds, *hosts):
    for _ in range(seconds * 10):
        assert [text(host) for host in hosts if has_fault(host.status())] == []
        world.run(0.1)


@pytest.mark.parametrize(
    "demotion, state", [(128, "cannot serve"), (2, "is demoted by 2"), ("Exclude", "is out of the election")]
)
def test_the_master_knows_a_failing_backup_and_names_the_host_that_then_takes_over(world, demotion, state):
    a, b, c = world.start_group(3, health_checks=[CHECK | {"demotion": demotion}])
    stay_green(world, 2, a, b, c)
    assert (shown(a), shown(b)) == ((b.address, False), ("unknown", False))
    assert {peer["demotion"] for peer in a.group()["peers"]} == {0}
    b.service().exit_code = 1
    world.run(15)
    assert (shown(a), shown(b)) == ((c.address, True), ("unknown", True))
    assert f"web: the backup {b.address} {state};" in text(a)
    assert max(peer["demotion"] for peer in a.group()["peers"]) == b.group()["demotion"]["total"]
    a.cut_power()
    assert world.watch(2)[-1] == "c"


def test_a_backup_without_its_default_route_ranks_above_one_that_cannot_serve(world):
    for host in world.add_hosts(3):
        host.kernel.default_routes.add("eth0")
        host.configure(group(advskew=50 * host.number, health_checks=[CHECK]))
    a, b, c = world.start_in_order(*world.hosts)
    b.service().exit_code = 1
    c.kernel.default_routes.clear()
    world.run(15)
    assert shown(a) == (c.address, True)
    assert f"the backup {c.address} is recovering, or misses some clients;" in text(a)
    a.cut_power()
    assert world.watch(2)[-1] == "c"


def test_a_backup_with_priority_0_is_a_fault_only_if_there_is_no_other(world):
    for host, priority in zip(world.add_hosts(3), (200, 100, 0), strict=True):
        host.configure(group(priority=priority))
    a, b, _ = world.start_in_order(*world.hosts)
    world.run(11)
    assert a.group()["failover"] == {"known": True, "successor": b.address, "faults": []}
    b.stop()
    world.run(11)
    assert shown(a) == ("none", True)
    failover = a.group()["failover"]
    assert (failover["known"], [fault["reason"] for fault in failover["faults"]]) == (True, ["NoBackup"])
    assert "all backups have priority 0" in text(a)


def test_a_handover_is_no_fault(world):
    a, *_ = hosts = world.start_group(3)
    world.run(11)
    a.request("handover")
    stay_green(world, 2, *hosts)


def test_a_stopped_backup_shows_at_once_and_fails_the_check_later(world):
    a, b = world.start_group(2)
    world.run(11)
    b.stop()
    world.run(1)
    assert shown(a) == ("none", False)
    assert "web: no backup is connected" in text(a)
    world.run(10)
    assert shown(a) == ("none", True)
    b.start()
    world.run(4)
    assert shown(a) == (b.address, False)


@pytest.mark.parametrize("edited, verb", [(0, "lacks"), (1, "also has")])
def test_an_address_on_one_host_only_is_a_fault(world, edited, verb):
    a, b = hosts = world.start_group(2)
    hosts[edited].reload(group(advskew=50 * edited, addresses=[VIP4, SECOND]))
    world.run(11)
    assert shown(a) == (b.address, True)
    assert f"the backup {b.address} {verb} {SECOND};" in text(a)


def test_a_reload_of_the_master_gives_an_old_backup_time_to_follow(world):
    a, b = world.start_group(2, advertisement_interval="1s")
    world.run(11)
    a.reload(group(advskew=0, addresses=[VIP4, SECOND], advertisement_interval="1s"))
    world.until(lambda: a.has(SECOND))
    assert f"the backup {b.address} lacks {SECOND};" in text(a)
    assert shown(a) == (b.address, False)


@pytest.mark.parametrize("order", [(0, 1), (1, 0)])
def test_an_ordinary_reload_is_no_fault_and_says_what_has_changed(world, order):
    hosts = world.start_group(2)
    world.run(11)
    for place in order:
        web = group(advskew=50 * place, addresses=[VIP4, SECOND], health_checks=[CHECK])
        hosts[place].reload(web, group(name="db", vhid=9, advskew=50 * place, addresses=["10.77.0.109"]))
        assert hosts[place].status()["config"]["changes"] == ["web: changed addresses, health_checks", "db: added"]
        stay_green(world, 8, *hosts)
    hosts[place].reload(web, node="renamed")
    assert hosts[place].status()["config"]["changes"] == ["changed node", "db: removed"]


def test_the_replica_of_a_database_is_no_fault_but_a_missing_primary_is(world):
    a, b = world.start_group(2, health_checks=[CHECK | {"name": "primary", "demotion": "Exclude"}])
    b.service().exit_code = 1
    world.run(15)
    assert (shown(a), shown(b)) == ((b.address, False), ("unknown", False))
    a.service().exit_code = 1
    world.run(15)
    assert shown(a) == shown(b) == ("unknown", True)


@pytest.mark.slow
def test_a_database_without_a_connected_replica_has_no_backup(world):
    (a,) = world.start_group(1, health_checks=[CHECK | {"name": "primary", "demotion": "Exclude", "period": "2s"}])
    world.run(11)
    assert shown(a) == ("none", True)


def test_a_compatible_master_may_have_a_backup_that_never_connects(world):
    (a,) = world.add_hosts(1)
    password = {"mode": "Compatible", "key_file": a.write_key("secret", "password")}
    a.configure(group(authentication=password, advertisement_interval="1s"))
    world.start_in_order(a)
    world.run(11)
    assert shown(a) == ("unknown", False)
    assert "web: in Compatible mode, this host cannot know whether a backup would take over" in text(a)


def test_a_failed_hook_moves_nothing_and_shows_until_a_call_succeeds(world):
    a, b = world.start_group(2, hook=["/hook"])
    b.service("/hook").exit_code = 1
    a.request("handover")
    world.run(5)
    assert shown(b) == (a.address, True)
    assert "web: the hook for MASTER failed: exit code 1" in text(b)
    assert b'carp_hook_failed{group="web"} 1.0' in render(b.status(), Measurements())[0]
    b.service("/hook").exit_code = 0
    b.request("handover")
    world.run(2)
    assert not has_fault(b.status())
    assert b'carp_hook_failed{group="web"} 0.0' in render(b.status(), Measurements())[0]
