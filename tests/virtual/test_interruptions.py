"""A master that is back in time keeps the address, and no host resets its clients in the meantime."""

from ipaddress import ip_address

import pytest

from carp_common.kernel.frames import GROUP_MAC_IPV4, GROUP_MAC_IPV6
from carp_protocol.election.hold import CONTACT_S
from lab.hosts.sidecar import VIP4, VIP6, group
from lab.traffic.attacker import refitted
from virtual.host import CHECK
from virtual.interruptions import CABLE, FAULTS, PRIORITIES, resets, run_without_resets, start

MACS = pytest.mark.parametrize("mac", ["Virtual", "Interface"])


@PRIORITIES
@pytest.mark.parametrize("fault", FAULTS)
@pytest.mark.parametrize("lengths_s", [(0.4, 1), (2.79,)])
def test_a_master_that_returns_within_reset_after_continues(world, fault, priorities, lengths_s):
    a, b = start(world, priorities)
    begin, end = FAULTS[fault]
    for seconds in lengths_s:
        begin(a)
        run_without_resets(world, seconds, b)
        assert seconds < 1 or world.client().server == "b"
        end(a)
        run_without_resets(world, 0.5, b)
        assert (world.watch(4), world.masters(), resets(a)) == (["a"], "a", True)


@pytest.mark.parametrize("fault", FAULTS)
def test_a_master_that_returns_too_late_stays_a_backup(world, fault):
    a, b = start(world)
    begin, end = FAULTS[fault]
    begin(a)
    world.run(5)
    assert resets(b)
    end(a)
    world.run(0.5)
    assert world.watch(4) == ["b"]


def hang_master(world, phase_s, hang_s):
    """Return a master whose sidecar has hung for a while. ``phase_s`` shifts that against its periodic poll."""
    for host in world.add_hosts(2):
        host.kernel.default_routes.add("eth0")
        host.configure(group(advskew=host.number * 50, mac_address="Interface", advertisement_interval="200ms"))
    a, _ = world.start_in_order(*world.hosts)
    world.run(31 + phase_s)
    a.wait_for_advert()
    a.freeze()
    world.run(hang_s)
    return a


@pytest.mark.parametrize("hang_s", [1, 3.02], ids=["continues", "steps down"])
@pytest.mark.parametrize("phase_s", [0, 1.2])
def test_a_master_whose_host_stopped_answering_arp_while_its_sidecar_hung_gives_way_at_once(world, phase_s, hang_s):
    a = hang_master(world, phase_s, hang_s)
    a.kernel.sysctls["ipv4/conf/all/arp_ignore"] = 8
    a.thaw()
    world.run(0.1)
    assert (world.masters(), world.watch(4)) == ("b", ["b"])


def test_a_master_continues_if_its_default_route_is_back_before_the_first_poll_after_a_hang(world):
    a = hang_master(world, phase_s=0, hang_s=1)
    a.kernel.default_routes.clear()
    a.thaw()
    world.run(0.2)
    a.kernel.default_routes.add("eth0")
    assert world.watch(4) == ["a"]


@pytest.mark.parametrize("fault", ["pause", "carrier"])
def test_a_master_returns_at_once_although_its_preemption_has_a_delay(world, fault):
    a, b = start(world, preemption={"enabled": True, "delay": "10m"})
    begin, end = FAULTS[fault]
    begin(a)
    run_without_resets(world, 2, b)
    end(a)
    run_without_resets(world, 0.5, b)
    assert world.masters() == "a"


@pytest.mark.parametrize("fault", ["pause", "carrier"])
def test_a_master_does_not_return_if_the_hosts_cannot_hold(world, fault):
    a, b = start(world)
    for host in (a, b):
        host.kernel.nftables.is_supported = False
        host.kernel.nftables.remove()
    world.run(5)
    begin, end = FAULTS[fault]
    begin(a)
    world.run(2)
    assert b.group()["hold_s"] == 0
    end(a)
    world.run(2)
    assert world.masters() == "b"


@pytest.mark.parametrize("setting, hold_s", [("0s", 0), ("500ms", 0.5), ("3s", 3), ("Never", 3), ("90s", 90)])
def test_the_successor_of_a_dead_master_holds_until_reset_after_its_last_advert(world, setting, hold_s):
    a, b = start(world, reset_after=setting)
    a.wait_for_advert()
    world.run(0.001)
    a.cut_power()
    replaced_s = world.until(lambda: b.has(VIP4), 0.4)
    remaining_s = hold_s + CONTACT_S - replaced_s if hold_s else 0
    assert world.until(lambda: resets(b), 100) == pytest.approx(remaining_s, abs=0.01)


@pytest.mark.parametrize("end", ["stop", "kill", "handover", "demote"])
def test_nothing_is_held_when_the_master_gives_up_for_good(world, end):
    a, b = start(world)
    getattr(a, end)() if end in ("stop", "kill") else a.request(end)
    world.until(lambda: b.has(VIP4))
    assert resets(b)


@pytest.mark.parametrize("has_moved_on", [False, True])
def test_a_reboot_ends_the_hold(world, has_moved_on):
    a, b, c = start(world, (200, 150, 100), reset_after="10m")
    a.cut_power()
    run_without_resets(world, 5, b)
    if has_moved_on:
        b.request("handover")
    run_without_resets(world, 5, b, c)
    a.boot()
    world.until(lambda: resets(c if has_moved_on else b), 5)


@pytest.mark.parametrize("recovers_after_s, hold_s", [(20, 20), (100, 60)])
def test_a_successor_that_cannot_serve_holds_until_it_can_or_for_a_minute(world, recovers_after_s, hold_s):
    a, b = start(world, health_checks=[CHECK])
    b.service().exit_code = 1
    world.run(1)
    a.cut_power()
    world.clock.after(recovers_after_s, b.programs.clear)
    assert world.until(lambda: resets(b), 70) == pytest.approx(hold_s, abs=1)


def test_a_successor_that_is_interrupted_too_still_holds_when_it_returns(world):
    a, b, c = start(world, (200, 150, 100))
    a.unplug()
    world.run(0.6)
    b.unplug()
    run_without_resets(world, 0.6, b, c)
    b.heal()
    run_without_resets(world, 0.8, b, c)
    a.heal()
    run_without_resets(world, 0.5, b, c)
    assert world.masters() == "a"


@pytest.mark.parametrize("fault", FAULTS)
def test_a_master_keeps_the_address_that_a_better_one_has_handed_over_despite_preemption(world, fault):
    b, a = world.start_group(2, preemption={"enabled": True})
    b.request("handover")
    world.run(4)
    begin, end = FAULTS[fault]
    begin(a)
    run_without_resets(world, 2, b)
    end(a)
    run_without_resets(world, 0.5, b)
    assert world.watch(5) == [a.name]


@pytest.mark.slow
def test_the_hold_begins_again_at_the_first_contact_after_a_long_silence(world):
    a, b = start(world)
    a.cut()
    b.cut()
    world.run(90)
    b.heal()
    world.client().ask()
    world.run(0.5)
    run_without_resets(world, 1.5, b)
    a.heal()
    run_without_resets(world, 0.5, b)
    assert world.masters() == "a"


def test_the_master_stays_if_its_check_recovers_a_little_later_after_a_restart_of_the_switch(world):
    a, b = start(world, health_checks=[CHECK])
    for host in (a, b):
        host.unplug()
        host.service().exit_code = 1
    world.run(30)
    a.heal()
    b.heal()
    for host in (b, a):
        run_without_resets(world, 2, b)
        host.programs.clear()
    assert world.watch(10) == ["a"]


@pytest.mark.parametrize("interface", ["eth0", "eth1"])
def test_a_sync_group_returns_as_one_whichever_interface_has_lost_its_carrier(world, interface):
    outside = world.add_segment()
    for host in world.add_hosts(2):
        host.plug_in(outside, "eth1", f"10.78.0.{host.number}/24")
        fields = {"sync_group": "both", "advskew": 100 - 40 * host.number}
        host.configure(group(**fields), group("other", 2, addresses=["10.78.0.100"], interface="eth1", **fields))
    a, b = world.hosts
    world.start_in_order(b, a)
    b.request("handover")
    world.run(5)
    a.unplug(interface)
    run_without_resets(world, 1, b)
    assert b.has(VIP4)
    assert b.has("10.78.0.100")
    a.heal(interface)
    run_without_resets(world, 3, b)
    assert (world.masters("web"), world.masters("other")) == ("a", "a")


def test_the_hold_gets_no_longer_when_a_second_successor_replaces_the_first(world):
    _, b, c = start(world, (200, 150, 100))
    world.partition(b, c)  # Without packets of clients, only the other member proves contact.
    world.until(lambda: b.has(VIP4), 1)
    run_without_resets(world, 1.5, b)
    b.request("handover")
    run_without_resets(world, 1.1, c)
    world.run(0.5)
    assert resets(c)


def test_the_next_successor_continues_the_hold(world):
    a, b, c = start(world, (200, 150, 100))
    a.cut()
    world.run(1)
    b.begin_stop()
    run_without_resets(world, 1.5, b, c)
    assert world.client().server == "c"
    a.heal()
    run_without_resets(world, 0.5, c)
    assert world.masters() == "a"


@PRIORITIES
@pytest.mark.parametrize("fault", ["carrier", "pause", "cut"])
@pytest.mark.parametrize("master_is_late_s", [0, 2])
def test_the_former_master_goes_first_after_all_members_were_away(world, fault, master_is_late_s, priorities):
    a, b = start(world, priorities)
    begin, end = FAULTS[fault]
    begin(a)
    begin(b)
    run_without_resets(world, 30, b)
    end(b)
    run_without_resets(world, master_is_late_s, b)
    end(a)
    run_without_resets(world, 1, b)
    assert world.watch(40) == ["a"]


@PRIORITIES
@pytest.mark.parametrize("master_is_late_s, master", [(0, "a"), (2, "a"), (10, "b")])
def test_the_clients_decide_after_a_switch_has_restarted_with_spanning_tree(
    world, master_is_late_s, master, priorities
):
    a, b = start(world, priorities)
    for host in (a, b):
        host.unplug()
    world.run(10)
    for host in (a, b):
        host.heal()
        host.cut()
    run_without_resets(world, 30, b)
    b.heal()
    world.client().ask()
    world.run(master_is_late_s)
    a.heal()
    world.run(1)
    assert world.watch(5) == [master]


@MACS
def test_a_master_with_an_advert_link_returns_when_its_clients_carrier_does(world, mac):
    a, b = start(world, with_cable=True, mac_address=mac)
    a.unplug()
    run_without_resets(world, 2, b)
    assert world.client().server == "b"
    a.heal()
    run_without_resets(world, 0.5, b)
    assert world.watch(5) == ["a"]


def lose_multicast(world, host):
    def is_lost(frame, _sender, receiver):
        return frame[:6] in (GROUP_MAC_IPV4, GROUP_MAC_IPV6) and receiver is host.port()

    world.lan.drops = is_lost


@pytest.mark.parametrize("fault", ["multicast", "advert network"])
@pytest.mark.parametrize(
    "fields",
    [{}, {"mac_address": "Interface"}, {"detection": "DeadTime"}, {"addresses": [VIP6, VIP4]}],
    ids=["default", "own MAC", "DeadTime", "IPv6"],
)
@pytest.mark.slow
def test_a_master_that_answers_on_the_clients_network_stays_the_only_one(world, fault, fields):
    a, b = start(world, (100, 200), with_cable=fault != "multicast", **fields)
    since = world.now
    lose_multicast(world, b) if fault == "multicast" else b.cut(CABLE)
    assert world.watch(25) == ["a"]
    assert b.takeovers(since) == []
    assert any("arrive only by unicast" in warning for warning in b.group()["warnings"])
    assert [host.group()["adverts"]["rejected"].get("replay", 0) for host in (a, b)] == [0, 0]
    a.cut_power()
    assert world.watch(1) == ["", "b"]


@MACS
@pytest.mark.parametrize("unplugged", ["a", "b", "ab"])
@pytest.mark.slow
def test_the_master_stays_if_only_the_link_of_the_adverts_loses_its_carrier(world, unplugged, mac):
    a, b = start(world, (100, 200), with_cable=True, mac_address=mac)
    since = world.now
    for host in (a, b):
        if host.name in unplugged:
            host.unplug(CABLE)
    assert (world.watch(15), b.takeovers(since)) == (["a"], [])
    a.cut_power()
    assert world.watch(2) == ["", "b"]


@MACS
@pytest.mark.parametrize("absence", ["restart", "carrier"])
@pytest.mark.parametrize("fault", ["unplug", "cut"])
@pytest.mark.slow
def test_a_backup_that_comes_back_finds_a_master_without_an_advert_link(world, fault, absence, mac):
    a, b = start(world, (100, 200), with_cable=True, mac_address=mac)
    since = world.now
    getattr(a, fault)(CABLE)
    world.run(2)
    b.stop() if absence == "restart" else b.unplug()
    world.run(12)
    b.start() if absence == "restart" else b.heal()
    assert (world.watch(15), b.takeovers(since)) == (["a"], [])


def test_a_request_that_a_former_master_has_routed_to_the_address_is_no_warning(world):
    a, b = start(world)
    b.stop()
    lose_multicast(world, b)
    b.start()
    world.run(3)
    to_address = (frame for _, _, frame in world.lan.frames if frame[30:34] == ip_address(VIP4).packed)
    request = next(frame for frame in to_address if frame[23] == 112)
    b.port().send(refitted(request, {22: bytes([254])}))
    world.run(1)
    assert "ttl" not in a.group()["adverts"]["rejected"]


@pytest.mark.slow
def test_the_copies_end_when_multicast_works_again(world):
    a, b = start(world)
    lose_multicast(world, b)
    world.run(5)
    world.lan.drops = lambda *_: False
    world.run(11)
    world.lan.frames.clear()
    world.run(5)
    adverts = [frame for _, port, frame in world.lan.frames if port is a.port() and frame[12:14] == b"\x08\x00"]
    assert {frame[:6] for frame in adverts} == {GROUP_MAC_IPV4}
    assert not any("unicast" in warning for warning in b.group()["warnings"])


@MACS
@pytest.mark.parametrize("event, master", [("restart", "a"), ("cut", "a"), ("death", "b"), ("handover", "b")])
@pytest.mark.slow
def test_a_group_keeps_one_master_although_all_multicast_is_lost(world, event, master, mac):
    a, b, _ = start(world, (200, 150, 100), mac_address=mac)
    world.lan.drops = lambda frame, *_: frame[:6] == GROUP_MAC_IPV4
    world.run(3)
    {"restart": b.stop, "cut": b.cut, "death": a.cut_power, "handover": lambda: a.request("handover")}[event]()
    world.run(15)
    b.start() if event == "restart" else b.heal()
    run_without_resets(world, 3, *([b] if master == "a" else []))
    assert (world.masters(), world.watch(15)) == (master, [master])


@pytest.mark.parametrize("seconds", [0.4, 0.45, 0.5, 0.55])
@pytest.mark.slow
def test_clients_come_back_from_a_successor_that_the_master_has_never_verified(world, seconds):
    """Only the successor's notice makes the master announce its MAC again."""
    a, b, c = start(world, (200, 100, 150), mac_address="Interface")
    a.request("handover", to="10.77.0.2")
    world.run(1)
    a.stop()
    a.start()
    world.run(4)
    b.request("handover", to="10.77.0.1")
    client = world.client()
    world.run(10)
    began = world.now
    client.ask = lambda: None  # A real client keeps a MAC that does not answer for half a minute.
    a.cut()
    world.run(seconds)
    a.heal()
    world.run(1)
    assert (len(c.takeovers(began)), world.masters(), client.server) == (1, "a", "a")
