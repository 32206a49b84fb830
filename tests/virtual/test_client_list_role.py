"""What the daemon tells the client list about the role of its host."""

import asyncio
import math
from ipaddress import ip_address

import pytest

from carp_common.status.notes import notes_of
from carp_common.status.severity import Severity
from carp_sidecar.clients.draining import service as draining_service
from carp_sidecar.clients.draining.census import Connections
from carp_sidecar.kernel.requests import encode_address_del
from lab.hosts.sidecar import VIP4, VIP6, group
from virtual.host import CHECK
from virtual.observe import logged, warns
from virtual.system import NoClients, kernel


@pytest.fixture
def queries(monkeypatch):
    """By host: the functions through which its client list asks for the role and for missing addresses."""
    given = {}
    start = NoClients.__init__

    def record(clients, owner, role_of, lacks, *others):
        given[kernel().name] = role_of, lacks
        start(clients, owner, role_of, lacks, *others)

    monkeypatch.setattr(NoClients, "__init__", record)
    return given


@pytest.fixture
def role(queries):
    return lambda host, name="web": host.loop.call(queries[host.name][0], name)


def fields(role, *names):
    return [getattr(role, name) for name in names]


@pytest.mark.parametrize("address", [VIP4, VIP6])
def test_a_former_master_has_the_addresses_until_its_kernel_has_reported_their_removal(world, role, queries, address):
    a, b = world.start_group(2, addresses=[address])
    names = "is_master", "has_addresses", "has_handed_over", "link", "advert_link", "has_third_member"
    assert fields(role(a), *names) == [True, True, False, 2, 2, False]
    assert fields(role(b), *names) == [False, False, False, 2, 2, False]
    assert (role(a).master, role(a).predecessor, role(b).predecessor) == ("", "", "")
    assert role(b).master == a.group()["source"]
    assert not role(a, "removed").is_master
    a.request("handover")
    world.until(lambda: not role(a).has_addresses)
    assert (a.has(address), role(a).has_handed_over) == (False, True)
    wanted = [ip_address(text).packed for text in (address, a.address)]
    assert queries["a"][1](wanted) == wanted[:1]


def test_an_interrupted_master_may_return_and_its_successor_holds(world, role):
    a, b, _ = world.start_group(3)
    a.wait_for_advert()
    silent_since = world.now
    a.unplug()
    world.run(1)
    assert fields(role(a), "may_return", "has_handed_over", "holds_until", "silent_since") == [True, False, None, None]
    assert fields(role(b), "may_return", "has_third_member", "predecessor") == [False, True, a.address]
    assert fields(role(b), "silent_since", "holds_until") == pytest.approx([silent_since, silent_since + 3.1], abs=0.01)


def test_the_ranks_sort_the_backups_in_the_order_in_which_they_would_take_over(world, role):
    hosts = world.add_hosts(6)
    for host, priority in zip(hosts, (100, 90, 200, 210, 220, 0), strict=True):
        host.configure(group(priority=priority, health_checks=[CHECK], advertisement_interval="1s")).start()
    _, _, demoted, failing, resigned, never = hosts
    failing.service().exit_code = 1
    world.run(0.5)
    demoted.request("demote", amount=254)
    resigned.request("resign")
    order = sorted(hosts, key=lambda host: role(host).rank)
    assert (order[:4], set(order[4:])) == (hosts[:4], {resigned, never})


@pytest.mark.parametrize(
    "preemption, reclaims", [({"enabled": True}, True), ({"enabled": True, "delay": "3s"}, False), ({}, False)]
)
def test_a_master_expects_its_addresses_back_from_a_healthy_successor_only_with_quick_preemption(
    world, role, preemption, reclaims
):
    a, b = world.start_group(2, preemption=preemption)
    assert (role(b).rank > role(a).reclaims_above, role(a).rank > role(a).reclaims_above) == (reclaims, False)
    b.request("demote", amount=1)
    assert role(b).rank > role(a).reclaims_above
    a.request("handover")
    world.run(0.1)
    assert role(a).reclaims_above is None


@pytest.mark.parametrize("ignore_carrier", [False, True])
def test_a_member_knows_when_only_the_link_of_its_adverts_has_a_carrier(world, role, ignore_carrier):
    (a,) = world.add_hosts(1)
    a.plug_in(world.add_segment(), "eth9", "10.99.0.1/24")
    world.start_in_order(a.configure(group(advert_interface="eth9", ignore_carrier=ignore_carrier)))
    assert (role(a).link, role(a).advert_link) == (2, 3)
    seen = [role(a).has_only_advert_link]
    for interface in ("eth0", "eth9"):
        a.unplug(interface)
        world.run(0.1)
        seen.append(role(a).has_only_advert_link)
    assert seen == [False, not ignore_carrier, False]


def test_a_group_without_its_interface_has_no_links(world, role):
    (a,) = world.add_hosts(1)
    a.configure(group(interface="eth7")).start()
    world.run(0.1)
    assert fields(role(a), "link", "advert_link", "has_addresses", "has_only_advert_link") == [0, 0, False, False]


def test_a_backup_names_two_masters_until_three_intervals_after_it_has_heard_both(world, role):
    a, b, c = world.start_group(3)
    world.lan.drops = lambda _frame, sender, receiver: {sender, receiver} == {a.port(), b.port()}
    assert role(c).rivals == set()
    world.until(lambda: role(c).rivals)
    world.run(0.5)
    assert role(c).rivals == {a.address, b.address}
    b.wait_for_advert()
    world.run(0.001)
    b.cut_power()
    assert 0.4 < world.until(lambda: not role(c).rivals) < 0.61


def test_a_backup_tells_its_client_list_which_master_it_has_heard(world, monkeypatch):
    """The role no longer shows that master if the backup preempts it before the review."""
    reviews = []
    monkeypatch.setattr(NoClients, "review", lambda _, name, heard="": reviews.append((kernel().name, name, heard)))
    a, _ = world.start_group(2)
    assert [review for review in reviews if review[2]] == [("b", "web", a.address)]


def obstacles(role):
    return role.must_not_drain, role.must_not_begin_draining


def test_only_a_group_that_drains_or_relays_names_an_own_address_for_each_family(world, role):
    (a,) = world.add_hosts(1)
    web = group(addresses=[VIP4, "10.77.0.101", VIP6], drain_for="1m")
    plain = group("plain", 2, addresses=["10.77.0.102"], host_ports="Closed")
    absent = group("absent", 3, addresses=["10.77.0.103"], interface="eth7", drain_for="1m")
    a.configure(web, plain, absent).start()
    world.run(2)
    assert [str(ip_address(one)) for one in role(a).own_addresses] == [a.address, "fd77::1"]
    assert obstacles(role(a)) == ("", "")
    assert role(a, "plain").own_addresses == role(a, "absent").own_addresses == ()
    assert role(a, "removed").must_not_drain == "the sidecar stopped, or the group was removed"


@pytest.mark.parametrize("demotion, must_stop", [(2, ""), ("Exclude", "the health check db excluded this host")])
def test_a_failing_check_prevents_a_draining_and_one_that_excludes_ends_even_a_soft_stop(
    world, role, demotion, must_stop
):
    (a,) = world.start_group(1, drain_for="1m", health_checks=[CHECK | {"name": "db", "demotion": demotion}])
    a.service().exit_code = 1
    world.until(lambda: role(a).must_not_begin_draining)
    assert obstacles(role(a)) == (must_stop, "the health check db failed")


@pytest.mark.sampled(2)
@pytest.mark.parametrize("demotion, reason", [(127, ""), (128, "the health check db timed out")])
def test_a_check_ends_a_draining_only_if_it_times_out_and_the_host_cannot_serve(world, role, demotion, reason):
    (a,) = world.start_group(1, drain_for="1m", health_checks=[CHECK | {"name": "db", "demotion": demotion}])
    a.service().exit_code = 1
    world.until(lambda: role(a).must_not_begin_draining)
    assert role(a).must_not_drain == ""
    a.service().takes_s = 60
    world.run(10)
    assert role(a).must_not_drain == reason


def test_a_check_that_times_out_ends_no_draining_while_enough_others_pass(world, role):
    spare = CHECK | {"name": "spare", "exec": {"command": ["/spare"]}}
    (a,) = world.start_group(1, drain_for="1m", health_checks=[CHECK, spare], required_checks=1)
    for program, has_failed in ("/service", False), ("/spare", True):
        a.service(program).takes_s = 60
        world.run(10)
        assert bool(role(a).must_not_drain) == has_failed


@pytest.mark.parametrize("has_client_list", [True])
def test_a_plain_host_warns_while_its_conntrack_table_is_nearly_full(world, tmp_path):
    (a,) = world.start_group(1)
    a.daemon._clients.conntrack_limit._folder = tmp_path
    (tmp_path / "nf_conntrack_max").write_text("1000")
    for count, is_full in (950, True), (900, True), (899, False):
        (tmp_path / "nf_conntrack_count").write_text(str(count))
        world.run(3.1)
        assert warns(a, "raise the sysctl net.netfilter.nf_conntrack_max") == is_full
    assert logged(a, "nearly at its limit of 1000 entries") == [("warning", None)]
    assert logged(a, "has room again")


def test_a_host_may_drain_after_demote_but_not_after_resign(world, role):
    (a,) = world.start_group(1, drain_for="1m")
    a.request("demote", amount=1)
    assert obstacles(role(a)) == ("", "")
    a.request("resign")
    assert role(a).must_not_drain == "this host resigned"


def test_a_host_without_a_carrier_must_not_begin_to_drain(world, role):
    (a,) = world.add_hosts(1)
    a.plug_in(world.add_segment(), "eth9", "10.99.0.1/24")
    world.start_in_order(a.configure(group(advert_interface="eth9", drain_for="1m")))
    a.unplug()
    world.run(0.1)
    assert role(a).must_not_drain == ""
    assert "this host" in role(a).must_not_begin_draining


@pytest.mark.parametrize(
    "fields, reason", [({"hook": ["/hook"]}, "the setting has no effect with a hook"), ({}, "probe_port is 0")]
)
def test_the_status_says_why_a_group_with_drain_for_does_not_drain(world, fields, reason):
    (a,) = world.add_hosts(1)
    world.start_in_order(a.configure(group(drain_for="1m", **fields), probe_port=0))
    draining = a.group()["draining"]
    assert draining.pop("reason").startswith(reason)
    assert draining == {"state": "Off", "connections": 0, "remaining_s": 0, "reset": 0}
    a.reload(group(**fields), probe_port=0)
    assert "draining" not in a.group()


class KernelWithOneSocket:
    """Stands for all IO of the draining. Each probe returns."""

    problem = ""
    restored_at = -math.inf

    def __init__(self):
        self.sockets = {ip_address("10.77.0.200").packed + ip_address(VIP4).packed + bytes(4): b"handle"}

    def set(self, owner, desired):
        pass

    def is_pending(self, desired):
        return False

    def why_cannot_serve(self, addresses):
        return ""

    async def settle(self, limit_s=0):
        pass

    async def clean_up(self, cleanup, **_):
        await asyncio.sleep(0.4)

    async def returns(self, probe):
        return await asyncio.sleep(0.4, True)

    async def take(self, addresses, **_):
        return await asyncio.sleep(0.4, Connections(dict(self.sockets)))


@pytest.mark.parametrize("has_client_list", [True])
def test_the_status_follows_a_draining_from_the_handover_to_the_last_connection(world, monkeypatch):
    host_io = KernelWithOneSocket()
    for name in ("DrainKernel", "Census", "Prober"):
        monkeypatch.setattr(draining_service, name, lambda *_: host_io)

    def shown(host):
        notes = [note.summary for note in notes_of(host.group()) if note.severity is Severity.INFO]
        return host.group()["draining"]["state"], host.group()["draining"]["connections"], notes

    a, b = world.start_group(2, drain_for="1m")
    world.run(2)
    assert (shown(a), shown(b)) == (("Serving", 0, []), ("Idle", 0, []))
    a.request("handover")
    world.run(4)
    assert (shown(a), shown(b)) == (("Draining", 1, ["draining"]), ("Serving", 0, []))
    host_io.sockets.clear()
    world.run(1)
    assert (shown(a), a.group()["draining"]["reset"]) == (("Idle", 0, []), 0)


@pytest.mark.parametrize("has_client_list", [True])
@pytest.mark.parametrize(
    "writing_s, probes_return, hold_s",
    [(0.1, True, 1), (1.45, True, 1.5), (math.inf, False, 2.45), (math.inf, True, 3)],
    ids=["quick", "slow", "the former master gives up", "reset_after is over"],
)
def test_a_new_master_holds_its_resets_while_it_writes_the_rules_of_a_draining(
    world, monkeypatch, writing_s, probes_return, hold_s
):
    host_io = KernelWithOneSocket()
    for name in ("DrainKernel", "Census", "Prober"):
        monkeypatch.setattr(draining_service, name, lambda *_: host_io)
    a, b = world.start_group(2, drain_for="1m")
    world.run(2)
    written_at = world.now + writing_s
    host_io.is_pending = lambda _: world.now < written_at
    host_io.returns = lambda _: asyncio.sleep(0.4, probes_return)
    a.request("handover")
    world.run(hold_s - 0.07)
    assert b.group()["hold_s"] == 1
    world.run(0.14)
    assert b.group()["hold_s"] == 0


@pytest.mark.parametrize("has_client_list", [True])
@pytest.mark.parametrize("writing_s, hold_s", [(1.35, 1.5), (math.inf, 2.1)], ids=["slow", "blocked"])
def test_a_new_master_holds_its_resets_while_its_predecessor_writes_rules(world, monkeypatch, writing_s, hold_s):
    host_io = KernelWithOneSocket()
    for name in ("DrainKernel", "Census", "Prober"):
        monkeypatch.setattr(draining_service, name, lambda *_: host_io)
    a, b = world.start_group(2, drain_for="1m")
    world.run(2)
    host_io.settle = lambda limit_s=30: asyncio.sleep(min(writing_s, limit_s))
    a.request("handover")
    world.run(hold_s - 0.1)
    assert b.group()["hold_s"] == 1
    world.run(0.2)
    assert b.group()["hold_s"] == 0


@pytest.mark.parametrize("has_client_list", [True])
def test_a_second_move_between_two_members_prolongs_no_hold(world, monkeypatch):
    for name in ("DrainKernel", "Census", "Prober"):
        monkeypatch.setattr(draining_service, name, lambda *_: KernelWithOneSocket())
    a, b = world.start_group(2, drain_for="1m")
    world.run(2)
    a.request("handover")
    world.run(1)
    b.request("resign")
    world.run(1.2)
    assert (a.group()["state"], a.group()["hold_s"]) == ("MASTER", 0)


@pytest.mark.parametrize("has_client_list", [True])
def test_a_late_request_of_a_former_master_begins_no_hold(world, monkeypatch):
    """Otherwise a lost connection of this master would get no reset in that time."""
    host_io = KernelWithOneSocket()
    for name in ("DrainKernel", "Census", "Prober"):
        monkeypatch.setattr(draining_service, name, lambda *_: host_io)
    a, b = world.start_group(2, drain_for="1m")
    world.run(2)
    a.request("handover")
    world.run(2)
    host_io.is_pending = lambda _: True
    b.request("demote", amount=1)
    assert (b.group()["state"], b.group()["hold_s"]) == ("MASTER", 0)


@pytest.mark.parametrize("has_client_list", [True])
def test_the_tables_of_the_draining_are_obsolete_only_until_a_group_has_drain_for(world, monkeypatch):
    for name in ("DrainKernel", "Census", "Prober"):
        monkeypatch.setattr(draining_service, name, lambda *_: KernelWithOneSocket())
    (a,) = world.start_group(1)
    rules = a.daemon._clients._rules
    assert rules.obsolete == list(rules.draining_tables.values())
    a.reload(group(drain_for="1m"))
    assert rules.obsolete == []


def test_the_guardian_removes_the_routes_of_a_draining_only_while_there_are_any(world, monkeypatch):
    recorders = []
    start = NoClients.__init__

    def record(clients, *arguments):
        recorders.append(arguments[4])
        start(clients, *arguments)

    monkeypatch.setattr(NoClients, "__init__", record)
    (a,) = world.start_group(1)

    def removals():
        return [cleanup.drop for cleanup in a._guardian._cleanups.values()]

    before = removals()
    requests = tuple(encode_address_del(1, ip_address(address)) for address in (VIP4, VIP6))
    a.loop.call(recorders[0], requests)
    assert removals() == [*before, b"".join(requests)]
    a.loop.call(recorders[0], ())
    assert removals() == before
