"""Switches and hypervisors that filter frames, and the settings that docs/how-to/networks.md gives for them."""

import time
from collections.abc import Iterator
from typing import Any

import pytest

from carp_common.kernel.frames import arp_request
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab, Port
from lab.hosts.sidecar import (
    CALM,
    STEADY,
    VIP4,
    VIP6,
    Sidecar,
    group,
    hand_over,
    start_cluster,
    stays,
    wait_master,
    wait_single_master,
)
from lab.traffic.capture import ETH_P_ARP, ETH_P_IPV6, Capture, Frame, inject, parse_carp
from lab.traffic.prober import Prober

pytestmark = [pytest.mark.needs("netns"), pytest.mark.needs("nft")]

VIRTUAL_MAC = "00:00:5e:00:01:01"
LISTENER_REPORT = slice(62, 63)
"""The type of ICMPv6 after Ethernet, IPv6 and the hop-by-hop header that only such a report has (RFC 3810 5.2)."""
ANNOUNCING_S, QUIET_S = 4.5, 6.0
LISTENING_S = 0.3
"""An answer takes a millisecond; that there is none can only be waited for."""


def start(lab: Lab, count: int = 2, **fields: Any) -> list[Sidecar]:
    """Members with advskew 0, 50...: what they become is the network's doing."""
    hosts = list(lab.members())[:count]
    members = [
        Sidecar(lab, host, [group(**{"advskew": rank * 50} | fields, **STEADY)]).start(wait=False)
        for rank, host in enumerate(hosts)
    ]
    return [member.wait_ready() for member in members]


def police(lab: Lab, *rules: str) -> None:
    """Rules of the switch, in the words of nft; none: it forwards everything."""
    chain = "\n".join(["chain ports {", "type filter hook forward priority -10", *rules, "}"])
    lab.switch.run(
        "nft",
        "-f",
        "-",
        stdin=f"add table bridge police\ndelete table bridge police\ntable bridge police {{\n{chain}\n}}\n",
    )


def answerers(lab: Lab, address: str = VIP4) -> set[str]:
    """The MACs that answer a client's ARP request."""
    port = lab.client.port()
    with Capture(lab.client.namespace, port.interface) as wire:
        for _ in range(3):
            inject(lab.client.namespace, port.interface, [arp_request(port.mac, lab.client.address(), address)])
            time.sleep(LISTENING_S / 3)
        replies = [frame for frame in wire.frames() if frame.ethertype == ETH_P_ARP and not frame.outgoing]
    return {
        frame.data[22:28].hex(":")
        for frame in replies
        if frame.destination_mac == port.mac and frame.data[20:22] == b"\x00\x02"
    }


def wait_answerers(lab: Lab, *macs: str) -> None:
    """Until exactly these answer."""
    deadline = time.monotonic() + 20
    while (found := answerers(lab)) != set(macs):
        assert time.monotonic() < deadline, (
            f"{VIP4} is answered by {found or 'no host'}, not by {set(macs) or 'no host'}"
        )


def fail_over(lab: Lab, members: list[Sidecar]) -> Sidecar:
    """Cut the power of whichever of two members is master. Returns the other one when it has taken over."""
    master = wait_single_master(members)
    lab.kill(master.host)
    return wait_single_master([member for member in members if member is not master])


def ports(lab: Lab) -> Iterator[Port]:
    return (host.port() for host in lab.members())


@pytest.mark.acceptance
def test_where_only_the_own_mac_may_speak_the_virtual_mac_fails_and_the_physical_one_works(lab: Lab) -> None:
    """Port security, ESXi with forged transmits rejected, Hyper-V without MAC spoofing."""
    police(lab, *(f'iifname "{port.device}" ether saddr != {port.mac} drop' for port in ports(lab)))
    members = start(lab)
    for member in members:
        member.wait_state("MASTER")
    assert [member.group()["masters_seen"] for member in members] == [1, 1], (
        "neither hears the other: no status on the host shows it"
    )
    wait_answerers(lab)
    for rank, member in enumerate(members):
        member.configure([group(advskew=rank * 50, virtual_mac=False, **STEADY)])
        member.request("reload")
    master = wait_single_master(members)
    wait_answerers(lab, master.host.port().mac)
    wait_answerers(lab, fail_over(lab, members).host.port().mac)


FILTERS = {
    "only the own MAC may send": 'iifname "{device}" ether saddr != {mac} drop',
    "only the own MAC receives": 'oifname "{device}" ether daddr != {mac} '
    "ether daddr & 01:00:00:00:00:00 == 00:00:00:00:00:00 drop",
}


def start_choosing(lab: Lab) -> list[Sidecar]:
    """Two members that choose their MAC themselves.

    The second one is better, and both have tested the network beside the other.
    """
    waiting = Sidecar(lab, lab["b"], []).start()
    first = Sidecar(lab, lab["a"], [group(advskew=50, mac_address="Auto", **STEADY)]).start()
    first.wait_state("MASTER")
    waiting.configure([group(mac_address="Auto", preemption={"enabled": True}, **STEADY)])
    waiting.request("reload")
    wait_master(waiting, first)
    return [waiting, first]


def wait_virtual_mac(members):
    for member in members:
        member.wait_for(lambda web: (web["virtual_mac"], web["warnings"]) == (VIRTUAL_MAC, []), "has listened")


@pytest.mark.slow
def test_the_sidecar_chooses_the_virtual_mac_where_the_network_carries_it(lab: Lab) -> None:
    members = start_choosing(lab)
    wait_virtual_mac(members)
    wait_answerers(lab, VIRTUAL_MAC)


@pytest.mark.parametrize("rule", FILTERS.values(), ids=list(FILTERS))
@pytest.mark.slow
def test_the_sidecar_chooses_the_mac_of_the_interface_where_a_filter_drops_others(lab: Lab, rule: str) -> None:
    police(lab, *(rule.format(device=port.device, mac=port.mac) for port in ports(lab)))
    best, other = start_choosing(lab)
    for member in (best, other):
        why = "the network does not carry frames from or to a virtual MAC"
        shown = member.wait_for(lambda web, why=why: why in str(web["warnings"]), "has tested the network")
        assert (shown["virtual_mac"], len(shown["warnings"])) == (None, 1)
    wait_answerers(lab, best.host.port().mac)
    wait_answerers(lab, fail_over(lab, [best, other]).host.port().mac)


@pytest.mark.acceptance
def test_the_firewall_of_a_host_needs_one_rule_for_the_test_of_the_virtual_mac(lab: Lab) -> None:
    for host in lab.members():
        rules = "type filter hook input priority 0; policy drop; ct state established accept; udp dport 9112 accept"
        host.namespace.run("nft", "-f", "-", stdin=f"table inet filter {{ chain input {{ {rules}; }}; }}")
    wait_virtual_mac(start_choosing(lab))


def start_alone(lab):
    alone = Sidecar(lab, lab["a"], [group(mac_address="Auto", **STEADY)]).start()
    (why,) = alone.wait_state("MASTER")["warnings"]
    assert "no other member was there" in why
    wait_answerers(lab, lab["a"].port().mac)
    return alone


@pytest.mark.acceptance
def test_a_master_that_was_alone_moves_to_the_virtual_mac_when_a_member_appears(lab):
    alone = start_alone(lab)
    transitions = alone.group()["transitions"]
    with Prober(lab.client, VIP4) as prober:
        prober.wait_answering()
        second = Sidecar(lab, lab["b"], [group(advskew=50, mac_address="Auto", **STEADY)]).start()
        wait_answerers(lab, VIRTUAL_MAC)
        stays([alone, second], ["MASTER", "BACKUP"], 2.5)  # An address that is not renewed ends after 2 s.
        assert prober.stop().unanswered == 0
    assert (alone.group()["transitions"], alone.group()["warnings"]) == (transitions, [])
    assert lab["a"].held_addresses() == [VIP4]
    assert alone.stop() == 0
    assert "carp" not in lab["a"].namespace.run("ip", "link")
    assert lab["a"].namespace.run("sysctl", "-n", "net.ipv4.conf.eth0.arp_ignore").strip() == "0"


@pytest.mark.acceptance
def test_ipv6_addresses_and_routes_stay_when_a_master_moves_to_the_virtual_mac(lab):
    web = group(
        mac_address="Auto", addresses=[VIP4, VIP6], routes=[f"10.99.0.0/24 via 10.77.0.200 src {VIP4}"], **STEADY
    )
    alone = Sidecar(lab, lab["a"], [web]).start()
    alone.wait_state("MASTER")
    Sidecar(lab, lab["b"], [web | {"advskew": 50}]).start()
    alone.wait_for(lambda status: status["virtual_mac"] and not status["warnings"], "has moved")
    lab.client.namespace.run("ping", "-c1", "-w10", VIP6)
    assert len(lab["a"].namespace.ip_json("route", "show", "10.99.0.0/24")) == 1
    assert sorted(lab["a"].held_addresses()) == [VIP4, VIP6]


@pytest.mark.acceptance
def test_a_master_that_was_alone_keeps_the_mac_of_its_interface_where_a_filter_drops_others(lab):
    police(lab, *(FILTERS["only the own MAC may send"].format(device=port.device, mac=port.mac) for port in ports(lab)))
    alone = start_alone(lab)
    Sidecar(lab, lab["b"], [group(advskew=50, mac_address="Auto", **STEADY)]).start()
    alone.wait_for(lambda web: "does not carry" in web["warnings"][0], "has tested again")
    alone.configure([group(mac_address="Auto", advskew=1, **STEADY)])
    alone.request("reload")
    wait_answerers(lab, lab["a"].port().mac)


@pytest.mark.acceptance
def test_where_multicast_is_dropped_a_backup_finds_the_master_and_unicast_works(lab: Lab) -> None:
    police(lab, "ip daddr 224.0.0.18 drop")
    members = start(lab, 1)
    members[0].wait_state("MASTER")
    wait_answerers(lab, VIRTUAL_MAC)
    members.append(Sidecar(lab, lab["b"], [group(advskew=50, **STEADY)]).start())
    wait_until(lambda: "arrive only by unicast" in str(members[1].group()["warnings"]), 60, "b warns of the filter")
    assert wait_single_master(members) is members[0]
    for rank, member in enumerate(members):
        others = [other.host.address() for other in members if other is not member]
        member.configure([group(advskew=rank * 50, peers={"mode": "Unicast", "addresses": others}, **STEADY)])
        member.request("reload")
    fail_over(lab, members)
    wait_answerers(lab, VIRTUAL_MAC)


@pytest.mark.parametrize("virtual_mac", [True, False])
@pytest.mark.acceptance
def test_arp_inspection_lets_the_election_pass_and_no_answer(lab: Lab, virtual_mac: bool) -> None:
    """Dynamic ARP inspection, IP source guard, an ipfilter: the address is not in the list of the port."""
    police(lab, f"arp saddr ip {VIP4} drop")
    master = wait_single_master(start(lab, virtual_mac=virtual_mac))
    assert answerers(lab) == set()
    police(lab)
    wait_answerers(lab, VIRTUAL_MAC if virtual_mac else master.host.port().mac)


@pytest.mark.acceptance
def test_a_snooping_switch_passes_adverts_of_both_families(lab: Lab) -> None:
    """A Linux bridge that snoops, with a querier: 224.0.0.18 is flooded as RFC 4541 wants, ff02::12 goes to whoever has
    joined.
    """
    lan = "link set br-lan type bridge"
    lab.switch.ip(
        f"{lan} mcast_snooping 1 mcast_query_response_interval 10 mcast_startup_query_interval 10",
        f"{lan} mcast_querier 1",
    )
    lab.switch.ip("addr add 10.77.0.250/24 dev br-lan", "addr add fe80::ff/64 dev br-lan nodad")
    with Capture(lab["b"].namespace, "eth0") as wire:

        def filters() -> bool:
            begun = time.monotonic()
            lab["a"].namespace.run("ping", "-c1", "-W1", "-i0.01", "239.7.7.7", check=False)
            return not any(frame.data[30:34] == bytes([239, 7, 7, 7]) for frame in wire.frames(begun))

        lab["a"].namespace.ip("route add 239.0.0.0/8 dev eth0")
        wait_until(filters, 15, "the switch keeps a group that nobody joined to itself")
    groups = [("web", 1, VIP4), ("six", 2, VIP6)]
    members = []
    for rank, name in enumerate("ab"):
        own = [group(label, vhid, addresses=[address], advskew=rank * 50, **STEADY) for label, vhid, address in groups]
        members.append(Sidecar(lab, lab[name], own).start())
        members[0].wait_state("MASTER", name="six")
    for label, _, _ in groups:
        members[1].wait_for(lambda one: one["state"] == "BACKUP" and one["master"], "hears the master", name=label)
    received = members[1].group("six")["adverts"]["received"]
    members[1].wait_for(lambda one: one["adverts"]["received"] > received + 1, "goes on hearing the master", name="six")
    assert "ff02::12" in lab.switch.run("bridge", "mdb", "show")
    lab.client.namespace.run("ping", "-6", "-c1", "-w15", VIP6)  # neighbor discovery reaches the master
    hand_over(*members, "six")
    lab.client.namespace.ip("neigh flush all")
    lab.client.namespace.run("ping", "-6", "-c1", "-w15", VIP6)
    assert [one["split_brains"] for member in members for one in member.status()["groups"]] == [0] * 4


@pytest.fixture
def everywhere(lab: Lab) -> Lab:
    """Every node has the address of the Service on an interface of its own, as kube-proxy in IPVS mode does
    (kube-ipvs0).
    """
    for host in lab.members():
        host.namespace.ip(
            "link add kube-ipvs0 type bridge", "link set kube-ipvs0 up", f"addr add {VIP4}/32 dev kube-ipvs0"
        )
    return lab


@pytest.mark.acceptance
def test_ipvs_with_the_virtual_mac_only_the_master_answers(everywhere: Lab) -> None:
    lab = everywhere
    members = start(lab, count=3)
    first = wait_single_master(members)
    wait_answerers(lab, VIRTUAL_MAC)
    first.request("handover", group="web")
    first.wait_state("BACKUP")
    second = wait_single_master(members)
    wait_answerers(lab, VIRTUAL_MAC)
    stopped = next(member for member in members if member is not second)
    stopped.stop()
    wait_answerers(lab, VIRTUAL_MAC, stopped.host.port().mac)
    stopped.host.namespace.sysctl("net.ipv4.conf.all.arp_ignore", 1)
    wait_answerers(lab, VIRTUAL_MAC)


@pytest.mark.acceptance
def test_ipvs_with_the_physical_mac_everybody_answers_until_strict_arp(everywhere: Lab) -> None:
    lab = everywhere
    master = wait_single_master(start(lab, virtual_mac=False))
    wait_answerers(lab, *(port.mac for port in ports(lab)))
    for host in lab.members():
        host.namespace.sysctl("net.ipv4.conf.all.arp_ignore", 1)
        host.namespace.sysctl("net.ipv4.conf.all.arp_announce", 2)
    wait_answerers(lab, master.host.port().mac)


FIREWALL = """
table inet host {
  chain input { type filter hook input priority 0; policy drop
    ct state established accept; icmp type echo-request accept
  }
  chain output { type filter hook output priority 0; policy drop; ip protocol icmp accept
  }
}
"""


@pytest.mark.parametrize("peers", ["Multicast", "Unicast"])
@pytest.mark.acceptance
def test_a_firewall_on_the_host_stops_unicast_adverts_and_no_multicast_ones(lab: Lab, peers: str) -> None:
    """Multicast adverts leave and arrive by packet sockets, beside the chains input and output; unicast ones are
    routed.
    """
    members = []
    for rank, name in enumerate("ab"):
        lab[name].namespace.run("nft", "-f", "-", stdin=FIREWALL)
        addresses = {"addresses": [lab["b" if name == "a" else "a"].address()]} if peers == "Unicast" else {}
        members.append(
            Sidecar(lab, lab[name], [group(advskew=rank * 50, peers={"mode": peers} | addresses, **STEADY)]).start()
        )
        members[0].wait_state("MASTER")
    if peers == "Unicast":
        unsent = "no advert could be sent"
        wait_until(
            lambda: all(unsent in member.log() for member in members),
            15,
            "they step down once, in case another member serves",
        )
        for member in members:
            member.wait_state("MASTER")
        stays(members, ["MASTER", "MASTER"], 7.0)  # longer than it took them to step down
        assert answerers(lab) == {VIRTUAL_MAC}, "a member that hears nobody serves on"
        for name in "ab":
            lab[name].namespace.run("nft", "add rule inet host output ip protocol 112 accept")
    wait_single_master(members)
    wait_answerers(lab, VIRTUAL_MAC)  # ARP is not the firewall's.
    fail_over(lab, members)


def to_many(frame: Frame) -> bool:
    return bool(frame.data[0] & 1)


@pytest.mark.acceptance
def test_a_former_master_pulls_no_switch_back(lab: Lab) -> None:
    """The kernel says that it leaves the multicast group of an IPv6 address that is removed; of many groups their
    devices still are up.
    """
    names = [f"g{number}" for number in range(1, 31)]
    groups = [group(name, vhid, addresses=[f"fd77::1:{vhid:x}"], **CALM) for vhid, name in enumerate(names, 1)]
    first, second = (
        Sidecar(lab, lab[name], [one | {"advskew": rank * 50} for one in groups]) for rank, name in enumerate("ab")
    )
    first.start()
    for name in names:
        first.wait_state("MASTER", name=name)
    second.start()
    for name in names:
        second.wait_for(lambda one: one["state"] == "BACKUP" and one["master"], "hears the master", name=name)
    with Capture(lab.switch, first.host.port().device) as wire:
        asked = time.monotonic()
        first.request("handover")
        for name in names:
            wait_master(second, first, name=name)
        time.sleep(1.5)  # the kernel says it twice, within a second
        said = [one for one in wire.frames(asked) if one.source_mac.startswith(VIRTUAL_MAC[:-2]) and not one.outgoing]
        assert [one for one in said if one.ethertype == ETH_P_IPV6 and one.data[LISTENER_REPORT] == b"\x8f"] == []


@pytest.mark.parametrize("virtual_mac", [True, False], ids=["virtual-mac", "physical-mac"])
@pytest.mark.acceptance
def test_a_master_says_nothing_but_its_adverts_while_all_is_well(lab: Lab, virtual_mac: bool) -> None:
    """Not even by its kernel, which tells of IPv6 memberships when a lifetime is renewed: with its own MAC every few
    seconds, for all.
    """
    first, _ = start_cluster(lab, addresses=[VIP4, VIP6], virtual_mac=virtual_mac, **STEADY)
    first.wait_for(lambda one: one["since_s"] > ANNOUNCING_S, "has announced")
    with Capture(lab.switch, first.host.port().device) as wire:
        time.sleep(QUIET_S)
        said = [one for one in wire.frames() if not one.outgoing and parse_carp(one) is None and to_many(one)]
    reports = [one for one in said if one.ethertype == ETH_P_IPV6 and one.data[LISTENER_REPORT] == b"\x8f"]
    assert len(reports) <= (0 if virtual_mac else QUIET_S), (
        "two for each renewal, of which there is one in three seconds"
    )
    assert [one for one in said if one not in reports] == []


EGRESS = """
table netdev host {
  chain egress { type filter hook egress device eth0 priority 0; ip protocol 112 drop
  }
}
"""


@pytest.mark.slow
def test_a_master_that_cannot_send_adverts_steps_down(lab: Lab) -> None:
    first, second = start_cluster(lab, **STEADY)
    first.host.namespace.run("nft", "-f", "-", stdin=EGRESS)
    wait_master(second, first)
    first.wait_logged("look for a firewall or tc rule on this host that drops IP protocol 112")


@pytest.mark.acceptance
def test_a_peer_that_cannot_be_reached_does_not_matter_while_another_can(lab: Lab) -> None:
    hosts = [lab[name] for name in "ab"]
    peers = [{"mode": "Unicast", "addresses": [address, "10.77.0.3"]} for address in ("10.77.0.2", "10.77.0.1")]
    first, second = (
        Sidecar(lab, host, [group(advskew=50 * rank, peers=peers[rank], **STEADY)]) for rank, host in enumerate(hosts)
    )
    first.start().wait_state("MASTER")
    second.start().wait_state("BACKUP")
    nft = first.host.namespace
    nft.run("nft", "add table ip host; add chain ip host output { type filter hook output priority 0 ; }")
    nft.run("nft", "add rule ip host output ip daddr 10.77.0.3 drop")
    first.wait_logged("Operation not permitted")
    for _ in range(4):
        first.wait_advert_sent()
    assert first.group()["transitions_by_reason"] == {"started": 1, "nobody-there": 1}
    nft.run("nft", "add rule ip host output ip protocol 112 drop")
    wait_master(second, first)


@pytest.mark.parametrize("virtual_mac", [True, False], ids=["virtual-mac", "physical-mac"])
@pytest.mark.slow
def test_of_two_nics_in_one_subnet_one_answers(lab: Lab, virtual_mac: bool) -> None:
    host = lab["a"]
    segment = host.port().segment
    lab.plug_in(host, segment, "eth1", "10.77.0.11/24")
    member = Sidecar(lab, host, [group(virtual_mac=virtual_mac, **STEADY)]).start()
    member.wait_state("MASTER")
    lab.plug_in(host, segment, "eth2", "10.77.0.12/24")
    answer = VIRTUAL_MAC if virtual_mac else host.port("eth0").mac
    wait_answerers(lab, answer)
    with Prober(lab.client, VIP4, ask=True) as prober:
        prober.wait_answering()
        assert prober.stop().macs == {answer}
    assert member.stop() == 0
    settings = [
        f"/proc/sys/net/ipv4/conf/{nic}/{name}"
        for nic in ("eth0", "eth1", "eth2")
        for name in ("arp_ignore", "arp_announce")
    ]
    assert host.namespace.run("cat", *settings).split() == ["0"] * 6
