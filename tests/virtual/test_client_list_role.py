"""What the daemon tells the client list about the role of its host."""

from ipaddress import ip_address

import pytest

from lab.hosts.sidecar import VIP4, VIP6, group
from virtual.host import CHECK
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
