"""What is on the wire and in the kernel: virtual MAC, adverts, ARP, address attributes, and what is left afterwards."""

import time
from typing import Any

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.network import Host, Lab
from lab.hosts.sidecar import STEADY, VIP4, VIP6, Sidecar, group, hand_over, start_cluster
from lab.traffic.capture import Capture
from lab.traffic.clients import wait_answered_by
from lab.traffic.prober import Prober
from lab.traffic.witness import Witness

pytestmark = pytest.mark.needs("netns")

VMAC = "00:00:5e:00:01:07"
VHID = 7
SILENT_WITHIN_MS = {"Lifetime": 3000, "Auto": 5500}
"""Without a fence, the addresses exist for up to 2.5 s. The lease of the fence is 5 s here."""


def link_names(host: Host) -> set[str]:
    return {link["ifname"] for link in host.namespace.ip_json("link")}


def parameters(host: Host, interface: str = "eth0") -> dict[str, str]:
    """The sysctls a virtual MAC touches on its parent."""
    folder = f"/proc/sys/net/ipv4/conf/{interface}"
    return {
        name: host.namespace.run("cat", f"{folder}/{name}").strip()
        for name in ("arp_ignore", "arp_announce", "rp_filter")
    }


def address_entry(host: Host, address: str) -> dict[str, Any]:
    """What the kernel says of one address. It waits for a renewal if the lifetime has just ended."""

    def entries() -> list[dict[str, Any]]:
        shown = (entry for link in host.namespace.ip_json("addr") for entry in link["addr_info"])
        return [entry for entry in shown if entry.get("local") == address and entry["valid_life_time"]]

    return wait_until(entries, 15, f"{host.name} has {address}")[0]


@pytest.mark.parametrize("virtual_mac", [True, False], ids=["virtual-mac", "physical-mac"])
def test_an_advert_has_the_macs_addresses_and_fields_of_its_group(lab: Lab, virtual_mac: bool) -> None:
    host = lab["a"]
    with Capture(lab.client.namespace, "eth0") as wire:
        Sidecar(lab, host, [group(vhid=VHID, advskew=3, virtual_mac=virtual_mac)]).start().wait_state("MASTER")
        advert = wire.wait_for_advert(lambda one: one.claims_mastership)
    assert advert.frame.source_mac == (VMAC if virtual_mac else host.port().mac)
    assert advert.frame.destination_mac == "01:00:5e:00:00:12"
    assert (advert.source, advert.destination, advert.ttl) == (host.address(), "224.0.0.18", 255)
    assert (advert.vhid, advert.advskew, advert.demotion) == (VHID, 3, 0)
    assert len(advert.extension) == 70


def test_only_the_virtual_mac_answers_arp(lab: Lab) -> None:
    first, second = start_cluster(lab, vhid=VHID, **STEADY)
    with Prober(lab.client, VIP4, ask=True) as prober:
        prober.wait_answering()
        first.stop()
        second.wait_state("MASTER")
        prober.wait_answering()
        result = prober.stop()
    assert result.macs == {VMAC}
    assert {claim["kind"] for claim in result.claims} == {"answer", "announcement"}
    assert result.duplicates == 0


@pytest.mark.slow
def test_a_backup_never_uses_the_virtual_mac(lab: Lab) -> None:
    with (
        Capture(lab.switch, lab["b"].port().device) as port_of_b,
        Capture(lab.switch, lab["a"].port().device) as port_of_a,
    ):
        first, second = start_cluster(lab, vhid=VHID, addresses=[VIP4, VIP6], **STEADY)
        with Prober(lab.client, VIP4, ask=True) as prober:
            prober.wait_answering()
            assert virtual_frames(port_of_b) == [], "while it has only been BACKUP"
            hand_over(first, second)
            handed_over = time.monotonic()
            prober.wait_answering()
            time.sleep(2.5)  # An advert passes, and the kernel repeats its reports.
            prober.stop()
    assert virtual_frames(port_of_b), "the capture would have seen them"
    assert virtual_frames(port_of_a, handed_over) == []


def virtual_frames(capture: Capture, since_s: float = 0.0) -> list[str]:
    """Frames that came out of the host with the virtual MAC as source."""
    found = (frame for frame in capture.frames(since_s) if not frame.outgoing and frame.source_mac == VMAC)
    return [frame.data[:80].hex() for frame in found]


def test_physical_mac_moves_by_announcement(lab: Lab) -> None:
    """The client sends nothing meanwhile, so only an announcement can change its ARP cache."""
    first, second = start_cluster(lab, virtual_mac=False, **STEADY)
    wait_answered_by(lab, first.host, VIP4)
    lab.kill(first.host)
    second.wait_state("MASTER")
    mac = second.host.port().mac
    wait_until(lambda: mac in lab.client.namespace.run("ip", "neigh", "show", VIP4), 15, "the client has the new MAC")
    wait_answered_by(lab, second.host, VIP4)


@pytest.mark.parametrize("virtual_mac", [True, False], ids=["virtual-mac", "physical-mac"])
@pytest.mark.slow
def test_both_families_move_together(lab: Lab, virtual_mac: bool) -> None:
    first, second = start_cluster(lab, addresses=[VIP4, VIP6], virtual_mac=virtual_mac, **STEADY)
    wait_answered_by(lab, first.host, VIP4, VIP6)
    lab.kill(first.host)
    second.wait_state("MASTER")
    wait_answered_by(lab, second.host, VIP4, VIP6)
    assert sorted(second.host.held_addresses()) == sorted([VIP4, VIP6])


def test_an_address_deleted_by_hand_is_put_back(lab: Lab) -> None:
    member = Sidecar(lab, lab["a"], [group(**STEADY)]).start()
    member.wait_long_lifetimes(VIP4)  # No renewal is due that would put it back anyway.
    device = next(
        link["ifname"]
        for link in lab["a"].namespace.ip_json("addr")
        if any(e.get("local") == VIP4 for e in link["addr_info"])
    )
    took_s = member.wait_for(lambda one: one["takeover_s"], "has the addresses")["takeover_s"]
    lab["a"].namespace.ip(f"addr del {VIP4}/32 dev {device}")
    wait_until(lambda: lab["a"].held_addresses() == [VIP4], 15, "the address is back")
    assert member.group()["transitions_by_reason"].keys() >= {"started"}
    assert member.state == "MASTER"
    assert member.group()["takeover_s"] == took_s, "what is put back is no takeover"


@pytest.mark.slow
def test_a_device_that_is_set_down_by_hand_is_set_up_again(lab: Lab) -> None:
    """The kernel keeps its IPv4 addresses and says nothing of them; only the link tells."""
    member = Sidecar(lab, lab["a"], [group(addresses=[VIP4, VIP6], vhid=VHID, **STEADY)]).start()
    member.wait_state("MASTER")
    (device,) = (name for name in link_names(lab["a"]) if name not in {"lo", "eth0"})
    before = member.group()["transitions"]
    lab["a"].namespace.ip(f"link set dev {device} down")
    member.wait_logged("was set down")
    wait_answered_by(lab, member.host, VIP4, VIP6)
    assert (member.state, member.group()["transitions"]) == ("MASTER", before)


@pytest.mark.slow
def test_a_handover_reaches_the_member_that_is_named_by_the_source_of_its_adverts(lab: Lab) -> None:
    """Of a group of IPv6 they come from a link-local one, which status tells."""
    first, second = start_cluster(lab, addresses=[VIP6], **STEADY)
    to = second.group()["source"]
    assert to.startswith("fe80:")
    hand_over(first, second, to=to)


@pytest.mark.parametrize("virtual_mac", [True, False], ids=["virtual-mac", "physical-mac"])
@pytest.mark.slow
def test_a_virtual_ip_is_a_deprecated_host_address_with_a_short_lifetime(lab: Lab, virtual_mac: bool) -> None:
    given = [VIP4, VIP6]
    Sidecar(
        lab, lab["a"], [group(addresses=given, virtual_mac=virtual_mac, fence="Lifetime", **STEADY)]
    ).start().wait_state("MASTER")
    for address, host_prefix in ((VIP4, 32), (VIP6, 128)):
        entry = address_entry(lab["a"], address)
        assert entry["prefixlen"] == host_prefix, "never taken for a node address"
        assert entry["noprefixroute"] is True
        assert entry["preferred_life_time"] == 0
        assert 0 < entry["valid_life_time"] <= 2
        assert not entry.get("tentative")


@pytest.mark.parametrize("fence", SILENT_WITHIN_MS)
@pytest.mark.slow
def test_the_kernel_falls_silent_when_every_process_was_killed(lab: Lab, fence: str, goal) -> None:
    host = lab["a"]
    member = Sidecar(lab, host, [group(addresses=[VIP4, VIP6], fence=fence, **STEADY)]).start()
    if fence == "Auto":
        member.wait_long_lifetimes(VIP4, VIP6)
    with Witness(lab, lab.client, VIP4, [host]) as ipv4, Witness(lab, lab.client, VIP6, [host]) as ipv6:
        ipv4.wait_answering(host)
        ipv6.wait_answering(host)
        member.kill_all()
        killed = time.monotonic()
        ipv4.wait_answering()
        ipv6.wait_answering()
        goal("until it is silent", (time.monotonic() - killed) * 1000, limit_ms=SILENT_WITHIN_MS[fence])
    if fence == "Auto":
        assert all(address_entry(host, address)["valid_life_time"] < 240 for address in (VIP4, VIP6))
    else:
        wait_until(lambda: not host.held_addresses(), 15, "the addresses expire")


@pytest.mark.sampled(1)
@pytest.mark.parametrize("virtual_mac", [True, False], ids=["virtual-mac", "physical-mac"])
def test_a_clean_stop_leaves_nothing(lab: Lab, virtual_mac: bool) -> None:
    host = lab["a"]
    before = (link_names(host), parameters(host), host.held_addresses(), host.namespace.processes())
    member = Sidecar(lab, host, [group(addresses=[VIP4, VIP6], virtual_mac=virtual_mac, **STEADY)]).start()
    member.wait_state("MASTER")
    assert member.stop() == 0
    wait_until(lambda: not host.namespace.processes(), 15, "the guardian ends too")
    assert (link_names(host), parameters(host), host.held_addresses(), host.namespace.processes()) == before
    assert not member.socket_path.exists()


def test_the_next_start_removes_what_a_killed_sidecar_left(lab: Lab) -> None:
    host = lab["a"]
    member = Sidecar(lab, host, [group(vhid=VHID, **STEADY)]).start()
    member.wait_state("MASTER")
    member.kill_all()
    left = link_names(host) - {"lo", "eth0"}
    assert left, "nothing was left, so this test shows nothing"
    member.configure([group("other", vhid=9, addresses=["10.77.0.109"], **STEADY)])
    member.start().wait_state("MASTER")
    assert not left & link_names(host)
    assert host.held_addresses() == ["10.77.0.109"]


@pytest.mark.slow
def test_a_kernel_that_has_ipv6_off_says_so_and_is_asked_again(lab: Lab) -> None:
    """Hardened hosts have it off for every new interface, such as the device of a virtual MAC."""
    host = lab["a"].namespace
    host.run("sysctl", "-qw", "net.ipv6.conf.default.disable_ipv6=1")
    member = Sidecar(lab, lab["a"], [group(addresses=[VIP4, VIP6])]).start()  # It asks again after some intervals.
    wait_until(lambda: lab["a"].held_addresses() == [VIP4], 15, "it serves with the other address")
    warnings = member.wait_for(lambda one: "refused" in str(one["warnings"]), "names the address")["warnings"]
    message = next(one for one in warnings if "refused" in one)
    assert message.startswith(
        f"the kernel refused {VIP6}: Permission denied; IPv6 is off: write 0 to disable_ipv6 in /proc/sys/"
    )
    host.run("sysctl", "-qw", "net.ipv6.conf.carp1-2.disable_ipv6=0")
    member.wait_for(lambda one: one["state"] == "MASTER" and not one["warnings"], "is asked again, and takes them")
    wait_until(lambda: set(lab["a"].held_addresses()) == {VIP4, VIP6}, 15, "it has both")


@pytest.mark.acceptance
def test_a_fenced_master_causes_no_frequent_address_notifications(lab: Lab) -> None:
    """The kernel reports each renewal of a lifetime to all of them. With a fence, the lifetimes are long."""
    member = Sidecar(lab, lab["a"], [group(addresses=[f"10.77.0.{100 + n}" for n in range(10)], **STEADY)]).start()
    member.wait_long_lifetimes(*(f"10.77.0.{100 + n}" for n in range(10)))
    assert lab["a"].namespace.run("timeout", "4", "ip", "monitor", "address", check=False) == ""


@pytest.mark.slow
def test_the_settings_of_another_interface_are_restored_although_the_own_one_is_gone(lab: Lab) -> None:
    host = lab["a"]
    lab.plug_in(host, lab.segment("lan2"), "eth1", "10.77.0.51/24")
    before = parameters(host, "eth1")
    member = Sidecar(lab, host, [group(**STEADY)]).start()
    member.wait_state("MASTER")
    assert parameters(host, "eth1") != before
    host.namespace.ip("link del eth0")
    member.wait_for(lambda one: one["interface_state"] == "missing", "misses its interface")
    member.stop()
    assert parameters(host, "eth1") == before


@pytest.mark.slow
def test_an_address_that_another_program_had_before_is_put_back_when_it_goes(lab: Lab) -> None:
    """As in a move from a program that adds the address without a subnet, too."""
    host = lab["a"]
    host.namespace.ip(f"addr add {VIP4}/32 dev eth0")
    member = Sidecar(lab, host, [group(virtual_mac=False, **STEADY)]).start()
    member.wait_state("MASTER")
    host.namespace.ip(f"addr del {VIP4}/32 dev eth0")
    wait_until(lambda: VIP4 in host.held_addresses(VIP4), 15, "the address is back")
