"""The macvlan of a group and the sysctls around it, while other programs and earlier runs change them."""

import errno

import pytest
from pyroute2.netlink.exceptions import NetlinkError

from lab.hosts.sidecar import VIP4, VIP6, group
from virtual.observe import logged, warns

DEVICE = "carp1-2"


def device(host):
    return host.kernel.links.named(DEVICE)


def arp(host, name="eth0"):
    return [host.kernel.sysctls.get(f"ipv4/conf/{name}/{setting}", 0) for setting in ("arp_ignore", "arp_announce")]


def start_backup(world, **fields):
    (a,) = world.add_hosts(1)
    a.configure(group(priority=0, **fields)).start()
    world.run(2)
    return a


def test_a_backup_sets_its_device_down_again_but_does_not_fight_another_program(world):
    a = start_backup(world)
    was_set_down = []
    for _ in range(11):
        a.kernel.set_link(DEVICE, up=True)
        world.run(0.01)
        was_set_down.append(not device(a).up)
    assert was_set_down == [True] * 10 + [False]
    assert set(logged(a, f"another program set {DEVICE} up: exclude carp*")) == {("warning", "web")}
    assert 9 < world.until(lambda: not device(a).up, 11) < 11


def test_a_backup_without_a_virtual_mac_leaves_its_nic_up(world):
    a = start_backup(world, mac_address="Interface")
    assert (a.kernel.links.named("eth0").up, device(a), arp(a)) == (True, None, [0, 0])


@pytest.mark.parametrize("name, setting", [("eth0", "arp_ignore"), ("eth0", "arp_announce"), (DEVICE, "rp_filter")])
def test_sysctls_that_another_program_has_overwritten_are_restored(world, name, setting):
    a = start_backup(world)
    before = dict(a.kernel.sysctls)
    assert before[f"ipv4/conf/{name}/{setting}"]
    a.kernel.sysctls[f"ipv4/conf/{name}/{setting}"] = 0
    world.run(3.1)
    assert a.kernel.sysctls == before


def test_a_backup_asks_its_kernel_for_nothing_while_nothing_changes(world):
    a = start_backup(world)
    a.kernel.sysctls["ipv4/conf/eth0/forwarding"] = 1
    world.run(3.1)
    requests = []
    a.kernel.exchange = lambda batch: requests.extend(batch) or [0] * len(batch)
    world.run(6.1)
    assert requests == []


def test_the_device_forwards_as_long_as_its_nic_does(world):
    a = start_backup(world)
    for forwards in (1, 0):
        a.kernel.sysctls["ipv4/conf/eth0/forwarding"] = forwards
        world.run(3.1)
        assert a.kernel.sysctls[f"ipv4/conf/{DEVICE}/forwarding"] == forwards
    a.kernel.sysctls[f"ipv4/conf/{DEVICE}/forwarding"] = 1
    world.run(3.1)
    assert a.kernel.sysctls[f"ipv4/conf/{DEVICE}/forwarding"] == 1, "the user's own setting stays"


def test_the_device_follows_the_mtu_of_its_nic(world):
    a = start_backup(world)
    a.kernel.set_link("eth0", mtu=9000)
    world.run(0.1)
    assert device(a).mtu == 9000


def test_a_second_nic_is_silenced_only_while_it_may_be_on_the_segment(world):
    a = start_backup(world)
    a.plug_in(world.add_segment(), "eth1", "10.77.0.51/24")
    world.run(0.1)
    assert arp(a, "eth1") == [1, 2]
    a.kernel.add_address("eth1", "10.78.0.1/24")
    a.kernel.remove_address("10.77.0.51")
    world.run(0.1)
    assert (arp(a, "eth1"), arp(a)) == ([0, 0], [1, 2])
    a.stop()
    assert (arp(a), device(a)) == ([0, 0], None)


@pytest.mark.parametrize("mac, falls_back", [("Virtual", False), ("Auto", True)])
def test_a_kernel_that_refuses_the_device_is_reported(world, mac, falls_back):
    a, b = world.add_hosts(2)
    link = b.kernel.link

    def refuse(*_, **__):
        raise NetlinkError(errno.EOPNOTSUPP)

    b.kernel.link = refuse
    world.start_in_order(a.configure(group()), b.configure(group(advskew=50, mac_address=mac)))
    assert (b.state, warns(b, "Operation not supported")) == ("BACKUP" if falls_back else "INIT", True)
    b.kernel.link = link
    world.run(1.1)
    assert (b.state, device(b) is None, warns(b, "Operation not supported")) == ("BACKUP", falls_back, falls_back)


def test_a_device_of_another_sidecar_is_left_alone(world):
    (a,) = world.add_hosts(1)
    a.kernel.link("add", ifname=DEVICE, link=2, address="00:00:5e:00:01:01", kind="macvlan")
    a.kernel.set_link(DEVICE, alias="kubecarp:/var/lib/other:0,0:mail")
    foreign = device(a)
    a.configure(group()).start()
    world.run(2)
    assert warns(
        a, f"{DEVICE}, the device of this VHID, belongs to group mail of the carp-sidecar with state_dir /var/"
    )
    a.stop()
    assert device(a) == foreign


def test_a_removed_device_is_made_again_with_a_warning(world):
    (a,) = world.start_group(1)
    a.kernel.remove_link(DEVICE)
    world.run(3)
    assert (world.client().server, logged(a, f"{DEVICE} was removed or altered")) == ("a", [("warning", "web")])


@pytest.mark.parametrize(
    "text, cause", [(VIP4, f"{VIP4} was removed"), (VIP6, f"{VIP6} was removed"), ("", "was set down")]
)
def test_a_master_repairs_its_addresses_at_once_and_logs_the_cause(world, text, cause):
    (a,) = world.start_group(1, addresses=[VIP4, VIP6])
    a.kernel.remove_address(text) if text else a.kernel.set_link(DEVICE, up=False)
    world.run(0.05)
    assert (a.has(VIP4), a.has(VIP6), device(a).up) == (True, True, True)
    assert any(cause in line for line in a.logs)


@pytest.mark.parametrize("mac", ["Virtual", "Interface"])
@pytest.mark.parametrize("is_configured", [True, False])
def test_a_sidecar_removes_what_a_killed_one_has_left(world, mac, is_configured):
    (a,) = world.start_group(1, mac_address=mac)
    a.end_process()
    other = group("mail", 2, addresses=["10.77.0.101"], mac_address="Interface")
    a.configure(group(mac_address=mac, priority=0) if is_configured else other).start()
    world.run(0.1)
    keeps_device = is_configured and mac == "Virtual"
    assert (a.has(VIP4), device(a) is not None, arp(a)) == (False, keeps_device, [1, 2] if keeps_device else [0, 0])
    assert logged(a, f"{DEVICE if mac == 'Virtual' else VIP4}: ") == [("warning", None)]
    world.run(2)
    assert not (device(a) and device(a).up)


def test_a_device_that_no_group_adopts_is_set_down_after_two_seconds(world):
    (a,) = world.start_group(1)
    a.end_process()
    a.configure(group(addresses=["10.77.0.255"])).start()
    assert world.until(lambda: not device(a).up) == pytest.approx(2, abs=0.1)


@pytest.mark.parametrize(
    "has_calico, hook, first", [(False, [], "10.77.0.1"), (True, ["/hook"], "10.77.0.1"), (False, ["/hook"], VIP4)]
)
def test_the_address_of_the_node_stays_the_first_of_its_nic_unless_a_hook_may_need_ours(world, has_calico, hook, first):
    (a,) = world.start_group(1, mac_address="Interface", hook=hook)
    a.daemon._store.state.calico = has_calico
    a.kernel.remove_address(a.address)
    a.kernel.add_address("eth0", f"{a.address}/24")
    world.run(0.1)
    listed = [entry.address for entry in a.kernel.links.addresses(2) if entry.family == 4]
    assert (listed[0], len(listed)) == (first, 2)
    assert world.watch(3) == ["a"]


def test_a_change_of_a_link_is_an_event_of_its_groups_and_of_the_host(world):
    a = start_backup(world)
    a.events.clear()
    for change in (a.unplug, a.heal):
        change()
        world.run(0.1)
    a.plug_in(world.add_segment(), "eth1", "10.78.0.1/24")
    world.run(1)
    links = [event for event in a.events if event["event"] == "link"]
    assert [(one["group"], one["vhid"], one["interface"], one["state"]) for one in links] == [
        ("web", 1, "eth0", "down"),
        ("web", 1, "eth0", "up"),
    ]
    (event,) = (event for event in a.events if event["event"] == "interfaces")
    assert event["interfaces"] == a.status()["interfaces"]
    assert [interface["name"] for interface in event["interfaces"]] == ["eth0", "eth1"]
    a.kernel.remove_link("eth1")
    world.run(1.1)
    assert [interface["name"] for interface in a.events[-1]["interfaces"]] == ["eth0"]


def test_arp_settings_are_restored_as_soon_as_the_kernel_reports_their_change(world):
    a = start_backup(world)
    a.kernel.sysctls["ipv4/conf/eth0/arp_ignore"] = 0
    a.kernel.set_link("eth0", arp_ignore=0)
    world.run(0.01)
    assert arp(a) == [1, 2]


def test_a_device_that_comes_up_just_after_a_step_down_is_not_blamed_on_another_program(world):
    a, _ = world.start_group(2)
    a.request("handover")
    world.until(lambda: a.state == "BACKUP" and not device(a).up)
    a.kernel.set_link(DEVICE, up=True)
    world.run(0.01)
    assert (device(a).up, logged(a, "another program set")) == (False, [])
