"""Faults that users of other failover programs have reported, and that no other test here covers."""

import time
from typing import Any
from urllib.error import URLError
from urllib.request import urlopen

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.network import Host, Lab
from lab.hosts.sidecar import (
    BURST_S,
    STEADY,
    VIP4,
    VIP6,
    Sidecar,
    group,
    hand_over,
    start_cluster,
    wait_master,
    wait_single_master,
)
from lab.traffic.capture import ETH_P_ARP, Capture, Frame
from lab.traffic.clients import wait_answered_by
from lab.traffic.prober import Prober

pytestmark = pytest.mark.needs("netns")

VHID = 7
VMAC = "00:00:5e:00:01:07"
BOTH_MACS = pytest.mark.parametrize("virtual_mac", [True, False], ids=["virtual-mac", "physical-mac"])
METRICS_PORT, PROBE_PORT = 10112, 9112


def announcements(frames: list[Frame], address: str) -> list[Frame]:
    """Gratuitous ARP, requests and replies, for an address."""
    wanted = bytes(map(int, address.split(".")))
    return [one for one in frames if one.ethertype == ETH_P_ARP and one.data[28:32] == one.data[38:42] == wanted]


@BOTH_MACS
@pytest.mark.acceptance
def test_hosts_with_a_strict_rp_filter_answer_at_the_virtual_ip(lab: Lab, virtual_mac: bool) -> None:
    """Where rp_filter is strict for all interfaces, as many distributions have it; and the hosts' own addresses stay
    reachable.
    """
    for host in lab.members():
        for scope in ("all", "default", "eth0"):
            host.namespace.sysctl(f"net.ipv4.conf.{scope}.rp_filter", 1)
        host.namespace.sysctl("net.ipv4.conf.default.arp_filter", 1)
    first, second = start_cluster(lab, virtual_mac=virtual_mac, **STEADY)
    for host in lab.members():  # udev does this to new devices, after they were made
        for link in host.namespace.ip_json("link"):
            host.namespace.sysctl(f"net/ipv4/conf/{link['ifname']}/rp_filter", 1)
    with Prober(lab.client, VIP4) as prober, Prober(lab.client, "10.77.0.1") as own:
        for one in (prober, own):
            one.wait_answering()
        hand_over(first, second)
        prober.wait_answering()
        ttls = prober.stop().ttls  # for some milliseconds both answer
        assert (ttls[0], ttls[-1]) == (first.host.ttl, second.host.ttl)
        assert own.stop().unanswered == 0, "the host's own address is there all the time"
    wait_until(lambda: second.group()["since_s"] > BURST_S, 15, "no announcement answers a probe by chance")
    lab["c"].namespace.run("ping", "-c", "1", "-W", "5", VIP4)


@pytest.mark.slow
def test_a_group_runs_on_hosts_without_any_ipv4_address(lab: Lab) -> None:
    for host in lab.members():
        host.namespace.ip("addr flush dev eth0 scope global", f"addr add fd77::{host.name}/64 dev eth0 nodad")
    first, second = start_cluster(lab, addresses=[VIP6], **STEADY)
    wait_answered_by(lab, first.host, VIP6)
    lab.kill(first.host)
    wait_answered_by(lab, second.host, VIP6)


@pytest.mark.acceptance
def test_the_virtual_mac_fails_over_on_a_bridge(lab: Lab) -> None:
    """As hypervisors have it: the bridge must take frames for a MAC that none of its ports has."""
    lab["a"].namespace.ip(
        "addr flush dev eth0",
        "link add br0 type bridge",
        "link set eth0 master br0",
        "addr add 10.77.0.1/24 dev br0",
        "link set br0 up",
    )
    first = Sidecar(lab, lab["a"], [group(interface="br0", vhid=VHID, **STEADY)]).start()
    first.wait_state("MASTER")
    second = Sidecar(lab, lab["b"], [group(advskew=50, vhid=VHID, **STEADY)]).start()
    wait_master(first, second)
    for master, other in ((first, second), (second, first)):
        with Prober(lab.client, VIP4, ask=True) as prober:
            prober.wait_answering()
            hand_over(master, other)
            prober.wait_answering()
            result = prober.stop()
        assert (result.ttls[0], result.ttls[-1], result.macs) == (master.host.ttl, other.host.ttl, {VMAC}), (
            "for some milliseconds both answer"
        )


@pytest.mark.acceptance
def test_one_master_answers_after_all_hosts_have_lost_and_regained_their_carrier(lab: Lab) -> None:
    """Every host loses its carrier at once, for longer than the dead time: afterwards one of them answers, without
    anybody's help.
    """
    members = start_cluster(lab, 3, **STEADY)
    for member in members:
        lab.unplug(member.host)
    for member in members:
        member.wait_state("INIT")
        wait_until(lambda host=member.host: not host.held_addresses(), 15, "nobody has the address")
    for member in members:
        lab.heal(member.host)
    master = wait_single_master(members)
    with Prober(lab.client, VIP4, ask=True) as prober:
        prober.wait_answering()
        assert prober.stop().duplicates == 0
    assert [member for member in members if member.host.held_addresses()] == [master]


@pytest.mark.acceptance
def test_a_short_flap_of_the_masters_link_is_announced(lab: Lab) -> None:
    """Nobody else took over meanwhile, and the switch has forgotten: so whoever is master says so again."""
    first, second = start_cluster(lab, virtual_mac=False, **STEADY)
    with Capture(lab.client.namespace, "eth0") as wire:
        lab.unplug(first.host)
        first.wait_state("INIT")
        healed = time.monotonic()
        lab.heal(first.host)
        master = wait_single_master([first, second])
        wait_until(lambda: announcements(wire.frames(healed), VIP4), 15, "the address is announced")
    assert master.host.held_addresses() == [VIP4]


@pytest.mark.slow
def test_an_announcement_comes_in_both_forms_from_the_groups_interface_alone(lab: Lab) -> None:
    """Request and reply, because routers believe one or the other; the frame's sender and that of the ARP in it are the
    same.
    """
    other = lab.segment("other")
    for name, number in (("a", 1), ("client", 200)):
        lab.plug_in(lab[name], other, "eth1", f"10.78.0.{number}/24")
    with Capture(lab.client.namespace, "eth0") as wire, Capture(lab.client.namespace, "eth1") as elsewhere:
        Sidecar(lab, lab["a"], [group(vhid=VHID, addresses=[VIP4, VIP6], **STEADY)]).start().wait_state("MASTER")
        forms = {1: "request", 2: "reply"}
        wait_until(
            lambda: {one.data[21] for one in announcements(wire.frames(), VIP4)} == set(forms),
            15,
            "both forms are seen",
        )
        told = announcements(wire.frames(), VIP4)
        assert {(one.source_mac, one.data[22:28].hex(":")) for one in told} == {(VMAC, VMAC)}
        assert announcements(elsewhere.frames(), VIP4) == []
        assert elsewhere.adverts() == []


@pytest.mark.slow
def test_unicast_peers_keep_the_virtual_mac_known_to_the_switch(lab: Lab) -> None:
    """Adverts to peers come from the host's own MAC: what the switch learns from are the announcements, at a takeover
    and every minute.
    """
    peers = [lab["a"].address(), lab["b"].address()]
    with Capture(lab["b"].namespace, "eth0") as wire:
        first, second = start_cluster(lab, vhid=VHID, peers={"mode": "Unicast", "addresses": peers}, **STEADY)
        wire.wait_for_advert()
    assert {(advert.destination in peers, advert.ttl) for advert in wire.adverts()} == {(True, 255)}

    def learned() -> set[str]:
        table = lab.switch.run("bridge", "fdb", "show").splitlines()
        return {line.split()[2] for line in table if line.startswith(VMAC) and "permanent" not in line}

    wait_until(lambda: learned() == {first.host.port().device}, 15, "the switch knows where the virtual MAC is")
    hand_over(first, second)
    wait_until(lambda: learned() == {second.host.port().device}, 15, "and that it has moved")


@BOTH_MACS
@pytest.mark.acceptance
def test_an_interface_that_is_flushed_gets_its_address_back(lab: Lab, virtual_mac: bool) -> None:
    """What the restart of a network manager does: every address goes, the host's own comes back."""
    first, second = start_cluster(lab, virtual_mac=virtual_mac, **STEADY)
    device = next(
        link["ifname"]
        for link in lab["a"].namespace.ip_json("addr")
        if any(e.get("local") == VIP4 for e in link["addr_info"])
    )
    for name in {device, "eth0"}:  # it may give up: what it removes is put back under its hands
        lab["a"].namespace.run("ip", "addr", "flush", "dev", name, check=False)
    lab["a"].namespace.ip("addr add 10.77.0.1/24 dev eth0")
    wait_single_master([first, second])
    with Prober(lab.client, VIP4, ask=True) as prober:
        prober.wait_answering()
        assert prober.stop().duplicates == 0


@pytest.mark.slow
def test_a_demotion_by_hand_outlives_a_restart(lab: Lab) -> None:
    (member,) = start_cluster(lab, 1, **STEADY)
    assert member.cli("demote", "web").returncode == 1  # The address has nowhere to go.
    member.kill()  # at once: what was answered is kept
    assert member.start().wait_state("MASTER")["demotion"]["total"] == 128


@pytest.mark.slow
def test_the_sidecar_opens_only_the_probe_port_to_the_network(lab: Lab) -> None:
    """One port in UDP and TCP, and nothing of metrics and control."""
    (first,) = start_cluster(lab, 1, addresses=[VIP4, VIP6], **STEADY)
    wait_until(lambda: answers(first.host, "127.0.0.1"), 15, "the metrics are served on the host")
    for address in (first.host.address(), VIP4):
        assert not answers(lab.client, address)
    assert listening(first.host, "tcp") == {("127.0.0.1", METRICS_PORT)}
    assert {port for _, port in listening(first.host, "tcp6")} == {PROBE_PORT}
    assert {port for _, port in listening(first.host, "udp") | listening(first.host, "udp6")} == {PROBE_PORT}


def answers(host: Host, address: str) -> bool:
    """Whether the metrics are there for a program on ``host``."""

    def get() -> bool:
        try:
            with urlopen(f"http://{address}:{METRICS_PORT}/metrics", timeout=5) as page:
                return bool(page.status == 200)
        except URLError:
            return False

    return host.namespace.call(get)


def listening(host: Host, kind: str) -> set[tuple[str, int]]:
    """Sockets of a host that wait for whoever comes: local address, as far as it is the loopback's, and port."""
    lines = host.namespace.run("cat", f"/proc/{host.namespace.pid}/net/{kind}").splitlines()[1:]
    waiting = {"tcp": "0A", "tcp6": "0A", "udp": "07", "udp6": "07"}[kind]
    found = set()
    for fields in map(str.split, lines):
        address, _, port = fields[1].partition(":")
        if fields[3] == waiting:
            found.add(("127.0.0.1" if address == "0100007F" else address, int(port, 16)))
    return found


def by_subnet(**fields: Any) -> dict[str, Any]:
    """A group that does not name its interface."""
    return {name: value for name, value in group(**fields, **STEADY).items() if name != "interface"}


@pytest.mark.parametrize("in_a_container", [False, True])
@pytest.mark.acceptance
def test_a_group_runs_on_an_interface_that_is_a_macvlan_itself(lab: Lab, in_a_container: bool) -> None:
    """keepalived #998 and #1215: also in a container whose network is a macvlan of its host."""
    host = lab.host("box") if in_a_container else lab["a"]
    lab["a"].namespace.ip("link add mv0 link eth0 type macvlan mode bridge")
    lab["a"].namespace.ip(f"link set mv0 netns {host.namespace.pid}" if in_a_container else "addr flush dev eth0")
    host.namespace.ip("link set mv0 up", "addr add 10.77.0.50/24 dev mv0")
    Sidecar(lab, host, [group(interface="mv0", **STEADY)]).start().wait_state("MASTER")
    lab.client.namespace.run("ping", "-c1", "-w15", VIP4)


@pytest.mark.slow
def test_groups_follow_their_subnet_to_another_interface(lab: Lab) -> None:
    """baremetal-runtimecfg #213: an administrator puts the address of the host on a new bridge, say.

    At boot, DHCP may be late.
    """
    other = lab.segment("other")
    for name in ("a", "b", "client"):
        lab.plug_in(lab[name], other, "eth1")
    members = [Sidecar(lab, lab[name], [by_subnet(advskew=skew)]).start() for name, skew in (("a", 0), ("b", 50))]
    wait_single_master(members)
    for host in (lab["a"], lab["b"], lab.client):
        own = host.address()
        host.namespace.ip(f"addr del {own}/24 dev eth0", f"addr add {own}/24 dev eth1")
    for member in members:
        member.wait_for(
            lambda one: one["interface"] == "eth1" and one["state"] in ("MASTER", "BACKUP"), "follows its subnet"
        )
    wait_single_master(members)
    lab.client.namespace.run("ping", "-c1", "-w15", VIP4)
