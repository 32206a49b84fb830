"""A group beside a kernel that is slow, refuses a request, or changes its links."""

import errno
from dataclasses import replace

import pytest

from carp_common.kernel.netlink import HEADER
from lab.hosts.sidecar import VIP4, VIP6, group
from virtual.host import CHECK
from virtual.kernel import DELADDR, NEWADDR, Mood
from virtual.observe import demotions, logged, warns


def watch_requests(world, host):
    """Return the list to which the time of each request for an address is added."""
    times = []
    exchange = host.kernel.exchange

    def record(requests):
        times.extend(world.now for request in requests if HEADER.unpack_from(request)[1] == NEWADDR)
        return exchange(requests)

    host.kernel.exchange = record
    return times


def test_a_fenced_master_adds_its_address_once_and_renews_it_rarely(world):
    a, b = world.start_group(2, advertisement_interval="5s")
    times = watch_requests(world, b)
    a.stop()
    world.run(100)
    assert [round(at - times[0]) for at in times] in ([0, 96], [0, 97])


@pytest.mark.parametrize("fields, has_nftables", [({"fence": "Lifetime"}, True), ({}, False)])
def test_the_address_of_a_hung_master_without_a_fence_expires_within_two_seconds(world, fields, has_nftables):
    (a,) = world.start_group(1, **fields)
    if not has_nftables:
        a.kernel.nftables.is_supported = False
        a.kernel.nftables.remove()
    assert world.watch(4) == ["a"]
    a.freeze()
    assert 1.4 <= world.until(lambda: not a.has(VIP4)) <= 2


def test_a_request_that_the_kernel_takes_too_late_adds_no_address_to_a_backup(world):
    a, b, _ = world.start_group(3)
    times = watch_requests(world, b)
    b.kernel.mood = Mood.SILENT
    a.cut_power()
    world.until(lambda: world.client().server == "c")
    world.run(2)
    b.kernel.mood = Mood.PROMPT
    world.run(0.1)
    assert (times, b.state) == ([], "BACKUP")


def test_a_lone_master_ends_up_serving_the_addresses_that_its_kernel_accepts(world):
    (a,) = world.start_group(1)
    exchange = a.kernel.exchange

    def refuse_ipv6(request):
        is_refused = HEADER.unpack_from(request)[1] == NEWADDR and request[HEADER.size + 1] == 128
        return errno.EACCES if is_refused else exchange([request])[0]

    a.kernel.exchange = lambda requests: list(map(refuse_ipv6, requests))
    a.reload(group(addresses=[VIP4, VIP6]))
    world.run(5)
    assert world.watch(3) == ["a"]
    assert warns(
        a, f"refused {VIP6}: Permission denied; IPv6 is off: write 0 to disable_ipv6 in /proc/sys/net/ipv6/conf/carp1-2"
    )
    assert logged(a, "was removed") == []
    a.kernel.exchange = exchange
    world.until(lambda: a.has(VIP6), 20)


def test_a_stop_waits_two_seconds_for_a_kernel_that_does_not_remove_the_address(world):
    a, _ = world.start_group(2)
    exchange = a.kernel.exchange
    a.kernel.exchange = lambda requests: [
        errno.EBUSY if HEADER.unpack_from(one)[1] == DELADDR else exchange([one])[0] for one in requests
    ]
    began = world.now
    a.stop()
    assert (world.now - began, logged(a, "not removed in time")) == (pytest.approx(2, abs=0.1), [("warning", "web")])


@pytest.mark.parametrize("mac", ["Virtual", "Interface"])
def test_the_guardian_of_a_killed_master_bows_out_and_cleans_up(world, mac):
    a, b = world.start_group(2, mac_address=mac, addresses=[VIP4, VIP6])
    (cleanup,) = a._guardian._cleanups.values()
    assert (cleanup.interface, cleanup.advert_interface, len(cleanup.addresses)) == (2, 2, 2)
    assert (cleanup.handover[0], b._guardian._cleanups) == (513, {})
    a.kill()
    world.run(0.1)
    is_up = [link.up for link in a.kernel.links if link.kind == "macvlan"]
    assert (a.has(VIP4), a.has(VIP6), any(is_up), b.takeovers()) == (False, False, False, ["master-bowed-out"])


def test_the_guardian_follows_the_addresses_and_forgets_a_group_that_has_handed_over(world):
    a, _ = world.start_group(2)
    a.reload(group(addresses=[VIP4, VIP6]))
    world.until(lambda: a.has(VIP6))
    assert len(a._guardian._cleanups["web"].addresses) == 2
    a.request("resign")
    world.run(1)
    assert a._guardian._cleanups == {}


def test_a_nic_that_has_left_its_bridge_gets_no_macvlan_until_it_has_an_address(world):
    (a,) = world.start_group(1)
    a.kernel.link("add", ifname="br0", link=2, address="02:00:00:00:09:01", kind="bridge")
    a.kernel.set_link("br0", parent=None)
    a.kernel.remove_address(a.address)
    a.kernel.remove_address("fd77::1")
    a.kernel.set_link("eth0", port_of=a.kernel.links.named("br0").index)
    world.run(0.5)
    assert a.group()["interface"] == "br0"
    a.kernel.set_link("eth0", port_of=None)
    world.run(0.5)
    assert (warns(a, "eth0 has left its bridge"), a.kernel.links.named("carp1-2"), a.state) == (True, None, "INIT")
    a.kernel.add_address("eth0", f"{a.address}/24")
    world.run(4)
    assert (a.state, a.group()["warnings"]) == ("MASTER", [])


def test_a_group_without_its_interface_has_no_demotion_left_from_it(world):
    (a,) = world.add_hosts(1)
    a.kernel.sysctls["ipv4/conf/all/arp_filter"] = 1
    world.start_in_order(a.configure(group()))
    assert (demotions(a), logged(a, "arp_filter is 1")) == ({"host": 192}, [("warning", "web")])
    a.kernel.remove_link("eth0")
    world.run(0.1)
    assert (demotions(a), a.state, a.group()["interface_state"]) == ({}, "INIT", "missing")


def test_a_member_whose_clients_link_has_no_carrier_is_out_of_the_election(world):
    (a,) = world.add_hosts(1)
    a.plug_in(world.add_segment(), "eth9", "10.99.0.1/24")
    world.start_in_order(a.configure(group(advert_interface="eth9")))
    a.unplug()
    world.run(2)
    assert (a.state, demotions(a), a.has(VIP4)) == ("BACKUP", {"carrier": None}, False)
    a.heal()
    world.run(2)
    assert (a.state, demotions(a)) == ("MASTER", {})


@pytest.mark.parametrize("has_route", [False, True])
def test_an_interface_without_an_address_is_an_error_only_while_no_route_leads_over_it(world, has_route):
    (a,) = world.add_hosts(1)
    a.plug_in(world.add_segment(), "eth1", "10.78.0.1/24")
    a.kernel.remove_address(a.address)
    if has_route:  # It is in another table than the main one.
        own = a.kernel.destinations_over
        a.kernel.destinations_over = lambda _index, version: own(3, version)
        a.kernel.read_proc = lambda _: b"Iface\neth1\t00004E0A\t00000000\t0001\t0\t0\t0\t00FFFFFF\n"
    a.configure(group()).start()
    world.run(4)
    assert warns(a, "no IPv4 address and no route") != has_route


def test_a_subnet_that_is_back_within_half_a_second_causes_no_failover_if_a_route_remains(world):
    a, _ = world.start_group(2)
    a.kernel.default_routes.add("eth0")
    world.run(3.1)
    a.kernel.remove_address(a.address)
    assert world.watch(4) == ["a"]
    a.kernel.default_routes.clear()
    assert world.watch(4) == ["a", "b"]


@pytest.mark.parametrize(
    "seconds, fields, warning", [(65, {}, True), (50, {}, False), (65, {"sync_group": "x"}, False)]
)
def test_a_settled_backup_learns_that_it_should_have_a_default_route(world, seconds, fields, warning):
    (a,) = world.add_hosts(1)
    a.configure(group(priority=0, advertisement_interval="10s", **fields)).start()
    world.run(1)
    a.kernel.default_routes.add("eth0")
    world.run(seconds)
    a.kernel.default_routes.clear()
    world.run(3.1)
    assert warns(a, "lost its default route") == warning


def test_a_master_does_not_return_before_its_check_has_passed_again(world):
    a, b = world.start_group(2, health_checks=[CHECK | {"period": "10s", "timeout": "5s"}])
    a.service().takes_s = 1
    a.unplug()
    world.until(lambda: b.has(VIP4))
    a.heal()
    assert world.until(lambda: a.has(VIP4)) == pytest.approx(1, abs=0.25)


def test_a_group_that_needs_a_fence_serves_only_while_there_is_one(world):
    a, _ = world.start_group(2, fence="Required")
    a.kernel.nftables.is_supported = False
    a.kernel.nftables.remove()
    world.run(3)
    assert (world.masters(), demotions(a)) == ("b", {"fence": None})
    a.kernel.nftables.is_supported = True
    world.run(10)
    assert demotions(a) == {}


def test_the_state_of_a_group_is_kept_when_its_interface_is_renamed(world):
    a, _ = world.start_group(2, mac_address="Interface")
    a.kernel._change_link(replace(a.kernel.links.named("eth0"), name="lan"))
    assert (world.watch(1), a.group()["interface"], len(a.takeovers())) == (["a"], "lan", 1)
