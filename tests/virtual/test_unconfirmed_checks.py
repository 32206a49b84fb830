"""A host that does not know yet whether it can serve replaces no living master."""

import pytest

from carp_sidecar.health_checks import monitor
from lab.hosts.sidecar import VIP4, VIP6, group
from virtual.host import CHECK
from virtual.interruptions import FAULTS, WAITING, interrupt, run_without_resets, start
from virtual.system import kernel

PREEMPTS = {"preemption": {"enabled": True}}
TUTORIAL_CHECK = CHECK | {"period": "1s", "failure_threshold": 2}


def come_back(world, host, fault, **service):
    """Interrupt the host for 10 s, and change its service at the end. Return the time of that end."""
    begin, end = FAULTS[fault]
    begin(host)
    world.run(10)
    vars(host.service()).update(service)
    end(host)
    return world.now


@pytest.mark.parametrize("fault", ["pause", "hung sidecar", "carrier"])
@pytest.mark.parametrize("service", [{"exit_code": 1}, {"takes_s": 99}], ids=["refuses", "hangs"])
@pytest.mark.parametrize("demotion", [128, 20])
def test_a_host_whose_service_is_down_when_it_is_back_does_not_preempt(world, fault, service, demotion):
    a, _ = world.start_group(2, health_checks=[TUTORIAL_CHECK | {"demotion": demotion}], **PREEMPTS)
    since = come_back(world, a, fault, **service)
    assert (world.watch(15), a.takeovers(since)) == (["b"], [])


@pytest.mark.parametrize("fault", ["pause", "carrier"])
def test_a_host_preempts_as_soon_as_its_check_has_passed(world, fault):
    a, _ = world.start_group(2, health_checks=[CHECK | {"period": "60s", "timeout": "5s"}], **PREEMPTS)
    come_back(world, a, fault, takes_s=1.5)
    assert 1.5 < world.until(lambda: a.state == "BACKUP") + world.until(lambda: a.state == "MASTER") < 1.55


@pytest.mark.parametrize("fault", ["pause", "hung sidecar", "carrier"])
@pytest.mark.parametrize("checked", [0, 1])
@pytest.mark.slow
def test_the_check_of_one_group_holds_back_its_whole_sync_group(world, fault, checked):
    for host in world.add_hosts(2):
        fields = {"sync_group": "both", "advskew": 50 * (host.number - 1), **PREEMPTS}
        groups = [group(**fields), group("two", 2, addresses=["10.77.0.101"], **fields)]
        groups[checked]["health_checks"] = [TUTORIAL_CHECK]
        host.configure(*groups)
    a, _ = world.start_in_order(*world.hosts)
    since = come_back(world, a, fault, exit_code=1)
    world.run(10)
    assert a.takeovers(since) == []
    a.programs.clear()
    world.until(lambda: world.masters("web") == world.masters("two") == "a")


def router_without_uplink(world):
    """Return the master of two routers, whose only check belongs to the other link, and pull its uplink."""
    uplink = world.add_segment()
    for host in world.add_hosts(2):
        host.plug_in(uplink, "eth1", f"10.78.0.{host.number}/24")
        fields = {"sync_group": "both", "advskew": 50 * (host.number - 1), **PREEMPTS}
        checked = group(health_checks=[CHECK | {"period": "60s", "timeout": "5s"}], **fields)
        host.configure(checked, group("wan", 2, interface="eth1", addresses=["10.78.0.100"], **fields))
    a, _ = world.start_in_order(*world.hosts)
    a.unplug("eth1")
    return a


@pytest.mark.parametrize("down_s", [0.2, 1.5])
def test_a_sync_group_returns_together_without_waiting_for_the_check_of_a_link_that_stayed(world, down_s):
    a = router_without_uplink(world)
    a.service().takes_s = 2
    world.run(down_s)
    a.heal("eth1")
    assert world.until(lambda: world.masters("web") == world.masters("wan") == "a") < 0.5


@pytest.mark.parametrize("exit_code,master", [(1, "b"), (0, "a")])
def test_a_sync_group_confirms_the_check_of_a_link_that_stayed_before_it_preempts(world, exit_code, master):
    a = router_without_uplink(world)
    world.run(6)
    a.service().exit_code = exit_code
    since = world.now
    a.heal("eth1")
    world.run(5)
    assert world.masters("web") == world.masters("wan") == master
    assert bool(a.takeovers(since)) == (master == "a")


@pytest.mark.parametrize("event, master", [("maintenance", "b"), ("failure", "a"), ("death", "a")])
def test_an_unconfirmed_host_replaces_only_a_master_that_serves_no_client(world, event, master):
    a, b = world.start_group(2, health_checks=[CHECK | {"timeout": "9s"}])
    come_back(world, a, "pause", takes_s=8)
    world.run(1)
    if event == "maintenance":
        b.request("demote")
    elif event == "failure":
        b.service().exit_code = 1
    else:
        b.cut_power()
    world.run(1)
    assert world.masters() == master


def test_a_master_that_resumes_before_any_takeover_soon_counts_refused_connections(world, monkeypatch):
    refusing = set()

    async def connect(*_):
        if kernel() in refusing:
            raise ConnectionRefusedError
        return "connected"

    monkeypatch.setattr(monitor, "_tcp_socket", connect)
    check = {"name": "port", "tcp_socket": {"port": 80}, "period": "60s", "failure_threshold": 1}
    a, b = world.start_group(2, health_checks=[check], **WAITING)
    refusing.add(a.kernel)
    interrupt(world, a, "carrier", 1)
    assert world.until(lambda: b.has(VIP4)) < 1.2


@pytest.mark.parametrize("service, limit_s", [({"exit_code": 1}, 3.2), ({"takes_s": 99}, 9.2)], ids=["fails", "hangs"])
def test_such_a_master_counts_other_failures_after_five_retries(world, service, limit_s):
    a, b = world.start_group(2, health_checks=[CHECK | {"period": "60s", "timeout": "1s"}], **WAITING)
    vars(a.service()).update(service)
    interrupt(world, a, "carrier", 1)
    assert world.until(lambda: b.has(VIP4)) < limit_s


@pytest.mark.parametrize("service", [{"takes_s": 99}, {"exit_code": 1}], ids=["hangs", "fails"])
@pytest.mark.parametrize("blocked_s", [2.4, 1.5])
def test_a_check_that_fails_until_the_port_forwards_resets_no_client(world, service, blocked_s):
    a, b = start(world, health_checks=[CHECK | {"period": "1s"}])
    interrupt(world, a, "carrier", 0.2)
    vars(a.service()).update(service)
    interrupt(world, a, "cut", blocked_s)
    a.programs.clear()
    run_without_resets(world, 8, b)
    assert world.masters() == "a"


def start_with_default_routes(world, **fields):
    for host in world.add_hosts(2):
        host.kernel.default_routes.add("eth0")
        host.kernel.ipv6_default_routes.add("eth0")
        host.configure(group(advskew=50 * host.number, **fields))
    return world.start_in_order(*world.hosts)


def set_down_and_up(world, host):
    host.kernel.set_link("eth0", up=False)
    world.run(1)
    host.kernel.set_link("eth0", up=True)


PHASES_OF_THE_POLL = pytest.mark.parametrize("phase_s", [0, 1, 2])


@PHASES_OF_THE_POLL
@pytest.mark.parametrize("fields", [{}, PREEMPTS], ids=["return", "preemption"])
def test_the_address_does_not_come_back_to_a_host_without_its_default_route(world, fields, phase_s):
    a, _ = start_with_default_routes(world, **fields)
    world.run(phase_s)
    set_down_and_up(world, a)
    assert world.watch(10) == ["b"]


@PHASES_OF_THE_POLL
def test_a_master_returns_if_its_default_route_follows_its_link(world, phase_s):
    a, _ = start_with_default_routes(world)
    world.run(phase_s)
    set_down_and_up(world, a)
    world.run(0.3)
    a.kernel.default_routes.add("eth0")
    assert world.until(lambda: a.has(VIP4)) < 0.7


@pytest.mark.parametrize("route_follows, wait_s", [(True, 0), (False, 5)])
def test_a_sync_group_waits_ten_seconds_for_its_default_route_before_it_preempts(world, route_follows, wait_s):
    a, _ = start_with_default_routes(world, sync_group="both", **PREEMPTS)
    set_down_and_up(world, a)
    assert world.watch(5) == ["b"]
    if route_follows:
        a.kernel.default_routes.add("eth0")
    assert world.until(lambda: a.has(VIP4)) == pytest.approx(wait_s, abs=0.5)


@pytest.mark.parametrize("addresses, master", [([VIP4, VIP6], "b"), ([VIP6], "b"), ([VIP4], "a")], ids=str)
@pytest.mark.parametrize("fields", [{}, {"sync_group": "both"}], ids=str)
def test_a_lost_ipv6_default_route_concerns_the_groups_with_an_ipv6_address(world, addresses, master, fields):
    a, _ = start_with_default_routes(world, addresses=addresses, **fields, **PREEMPTS)
    since = world.now
    set_down_and_up(world, a)
    a.kernel.add_address("eth0", "fd77::1/64")
    a.kernel.default_routes.add("eth0")
    world.run(8)
    assert (world.masters(), bool(a.takeovers(since))) == (master, master == "a")
    a.kernel.ipv6_default_routes.add("eth0")
    assert world.until(lambda: world.masters() == "a") < 1


def test_the_address_does_not_come_back_to_a_host_that_has_just_lost_its_subnet(world):
    a, _ = world.start_group(2)
    since = world.now
    world.clock.after(0.9, a.kernel.remove_address, a.address)
    interrupt(world, a, "carrier", 1)
    world.run(5)
    assert a.takeovers(since) == []


@pytest.mark.parametrize("threshold, period, failing_s", [(1, "5s", 1), (2, "1s", 2.9)])
@pytest.mark.parametrize("backup_s", [0.8, 1, 1.2, 1.9])
def test_checks_that_fail_on_all_hosts_after_a_restart_of_the_switch_move_nothing(
    world, threshold, period, failing_s, backup_s
):
    a, b = world.start_group(2, health_checks=[CHECK | {"period": period, "failure_threshold": threshold}])
    since = world.now
    for host, down_s in ((a, 1), (b, backup_s)):
        host.unplug()
        world.clock.after(down_s, setattr, host.service(), "exit_code", 1)
        world.clock.after(down_s, host.heal)
        world.clock.after(down_s + failing_s, setattr, host.service(), "exit_code", 0)
    world.run(12)
    assert (world.masters(), b.takeovers(since)) == ("a", [])


@pytest.mark.parametrize("fields", [{}, {"sync_group": "both"}], ids=["alone", "synced"])
@pytest.mark.parametrize("demotion, master", [(20, "a"), (21, "b")])
def test_an_unconfirmed_check_delays_a_demotion_only_if_it_could_outweigh_it(world, fields, demotion, master):
    check = CHECK | {"demotion": 20, "period": "10s", "failure_threshold": 3}
    a, b = world.start_group(2, health_checks=[check], **fields)
    b.service().exit_code = 1
    interrupt(world, b, "carrier", 0.3)
    world.run(5)
    a.request("demote", amount=demotion)
    world.run(1)
    assert world.masters() == master


@pytest.mark.parametrize("change", [{"period": "2s"}, {"name": "renamed"}], ids=str)
@pytest.mark.parametrize("exit_code, master", [(1, "b"), (0, "a")])
def test_a_reload_that_changes_a_check_leaves_it_unconfirmed_until_its_result(world, change, exit_code, master):
    check = TUTORIAL_CHECK | {"timeout": "1s"}
    a, _ = world.start_group(2, health_checks=[check], **PREEMPTS)
    since = come_back(world, a, "carrier", exit_code=exit_code, takes_s=0.8)
    world.run(0.05)
    a.reload(group(advskew=0, health_checks=[check | change], **PREEMPTS))
    world.run(15)
    assert (world.masters(), bool(a.takeovers(since))) == (master, master == "a")
