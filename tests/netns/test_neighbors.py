"""With the default settings, a group disturbs no switch and no other machine, and obeys the host's rp_filter."""

import socket
import time
from contextlib import closing

import pytest

from carp_common.kernel.frames import gratuitous_arp_request
from chaos.cable import Cable
from chaos.watch import Watch
from lab.hosts.arp_limit import MOST_ARP_FRAMES, SWITCH_LIMIT, busiest_second
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import STEADY, VIP4, VIP6, Sidecar, group, wait_single_master
from lab.traffic.capture import ETH_P_ARP, Capture, inject
from lab.traffic.silent_clients import Clients, serve

pytestmark = pytest.mark.needs("netns", "ip", "ping", "nft")

GATEWAY = "10.77.0.200", "fd77::200"
IGNORE_PROBES = "table arp router { chain input { type filter hook input priority 0; arp saddr ip 0.0.0.0 drop; }; }"
INSIDE = "10.78.0.50"


def start(lab, names="ab", **fields):
    members = [Sidecar(lab, lab[name], [group(**STEADY | fields)]).start(wait=False) for name in names]
    return [member.wait_ready() for member in members]


def use_client_as_gateway(lab):
    for host in lab.members():
        host.namespace.ip(*(f"route add default via {gateway}" for gateway in GATEWAY))


def answers(lab, address, *options):
    return "ttl=" in lab.client.namespace.run("ping", "-n", "-c1", "-W0.3", *options, address, check=False)


@pytest.mark.parametrize(
    "members, count, mac",
    [
        (2, 4, "Interface"),
        (2, 10, "Virtual"),
        *(
            pytest.param(6, count, mac, marks=pytest.mark.acceptance)
            for count in (1, 4)
            for mac in ("Interface", "Virtual")
        ),
    ],
)
@pytest.mark.slow
def test_a_handover_and_a_death_stay_within_the_arp_limit_of_a_switch(members, count, mac):
    with Lab.simple(members) as lab:
        use_client_as_gateway(lab)
        addresses = [f"10.77.0.{100 + number}" for number in range(count)]
        sidecars = start(lab, "abcdef"[:members], addresses=addresses, mac_address=mac, take_used_addresses=True)
        master = wait_single_master(sidecars)
        time.sleep(2.5)
        captures = [Capture(host.namespace, "eth0") for host in lab.members()]
        master.request("handover")
        time.sleep(2.5)
        successor = wait_single_master(sidecars)
        lab.kill(successor.host)
        wait_single_master([one for one in sidecars if one is not successor])
        time.sleep(1.5)
        for capture in captures:
            capture.stop()
    sent = [[one.time_s for one in wire.frames() if one.outgoing and one.ethertype == ETH_P_ARP] for wire in captures]
    assert count <= max(map(busiest_second, sent)) <= MOST_ARP_FRAMES


@pytest.mark.parametrize("count", [1, *(pytest.param(count, marks=pytest.mark.acceptance) for count in (4, 10))])
@pytest.mark.slow
def test_a_router_that_ignores_probes_does_not_push_a_takeover_over_the_arp_limit(count):
    with Lab.simple(2) as lab:
        use_client_as_gateway(lab)
        lab.client.namespace.run("nft", IGNORE_PROBES)
        addresses = [f"10.77.0.{100 + number}" for number in range(count)]
        sidecars = start(lab, addresses=addresses, take_used_addresses=True)
        master = wait_single_master(sidecars)
        (successor,) = (one for one in sidecars if one is not master)
        with serve(lab["a"].namespace, "a"), serve(lab["b"].namespace, "b"), Clients(lab.client.namespace) as clients:
            wait_until(lambda: answers(lab, VIP4), 10, "the address answers")
            clients.connect(VIP4)
            time.sleep(3)
            with Capture(successor.host.namespace, "eth0") as capture:
                lab.kill(master.host)
                successor.wait_state("MASTER", 15)
                time.sleep(3)
    sent = [one.time_s for one in capture.frames() if one.outgoing and one.ethertype == ETH_P_ARP]
    # Four probes of the dead master and ten first announcements cannot wait, and the kernel asks for the client.
    assert count <= busiest_second(sent) <= (SWITCH_LIMIT if count == 10 else MOST_ARP_FRAMES)


def test_the_chaos_watch_does_not_count_the_copies_of_its_own_cable(lab):
    host = lab["a"]
    frame = gratuitous_arp_request(host.port().mac, VIP4)
    with (
        Watch(lab, lab.client, [], [host]) as watch,
        closing(Cable(lab, host, lambda: [0.0, 0.0])),
        Capture(lab["b"].namespace, "eth0") as neighbor,
    ):
        inject(host.namespace, "eth0", [frame] * 5)
        inject(lab["b"].namespace, "eth0", [gratuitous_arp_request(lab["b"].port().mac, "10.77.0.101")] * 5)
        time.sleep(0.3)
    assert sum(one.data.startswith(frame) for one in neighbor.frames()) == 10
    assert len(watch.arp_frames["a"]) == 5


@pytest.mark.slow
def test_a_gateway_that_ignores_announcements_finds_the_new_master(lab):
    use_client_as_gateway(lab)
    lab.client.namespace.sysctl("net.ipv4.conf.eth0.drop_gratuitous_arp", 1)
    lab.client.namespace.sysctl("net.ipv6.conf.eth0.drop_unsolicited_na", 1)
    sidecars = start(lab, addresses=[VIP4, VIP6], mac_address="Interface")
    master = wait_single_master(sidecars)
    wait_until(lambda: answers(lab, VIP4) and answers(lab, VIP6), 10, "the addresses answer")
    lab.kill(master.host)
    (successor,) = (one for one in sidecars if one is not master)
    # The gateway sends nothing meanwhile, so it has no reason to ask again.
    for address in VIP4, VIP6:
        wait_until(
            lambda address=address: (
                successor.host.port().mac in lab.client.namespace.run("ip", "neigh", "show", address)
            ),
            10,
            "the gateway has the successor's MAC",
        )


@pytest.mark.parametrize("address", [VIP4, VIP6], ids=["IPv4", "IPv6"])
@pytest.mark.sampled(1)
def test_a_machine_keeps_an_address_that_is_configured_by_mistake(lab, address):
    nas = lab["c"]
    own = f"{address}/{64 if ':' in address else 24}"
    nas.namespace.ip(f"address add {own} dev eth0 {'nodad' if ':' in address else ''}")
    sidecars = start(lab, addresses=[address], mac_address="Auto")
    for one in sidecars:
        wait_until(lambda one=one: "in use" in str(one.group()["warnings"]), 10, "the machine is found")
    status = sidecars[0].cli("status", "--check")
    assert status.returncode == 1
    assert f"{address} is in use by {nas.port().mac}" in " ".join(status.stdout.split())
    assert [one.group()["transitions_by_reason"] for one in sidecars] == [{"started": 1}] * 2
    nas.namespace.ip(f"address del {own} dev eth0")
    wait_single_master(sidecars)


def test_copies_and_reflections_on_the_own_host_are_no_other_machine(lab):
    """The guide for kubeadm puts the address on the loopback first."""
    lab.plug_in(lab["a"], lab.client.port().segment, "eth1")
    lab.reflect(lab["a"], "eth0")
    lab["a"].namespace.ip(f"address add {VIP4}/32 dev lo")
    (a,) = start(lab, "a")
    a.wait_state("MASTER")


@pytest.mark.parametrize("uplink", ["eth0", "eth1"])
@pytest.mark.slow
def test_a_strict_rp_filter_applies_unless_it_would_drop_the_routed_clients(lab, uplink):
    """The client sends on eth0 from an address that the hosts reach through eth1."""
    inside = lab.segment("inside")
    lab.plug_in(lab.client, inside, "eth1", "10.78.0.200/24")
    lab.client.namespace.ip(f"address add {INSIDE}/32 dev lo")
    lab.client.namespace.sysctl("net.ipv4.conf.all.arp_announce", 2)
    for number, name in enumerate("ab", 1):
        lab.plug_in(lab[name], inside, "eth1", f"10.78.0.{number}/24")
        lab[name].namespace.ip(f"route add default via 10.{77 if uplink == 'eth0' else 78}.0.200")
        lab[name].namespace.ip("route add default via 10.77.0.200 metric 100")
        for scope in "all", "eth0":
            lab[name].namespace.sysctl(f"net.ipv4.conf.{scope}.rp_filter", 1)
    master = wait_single_master(start(lab, mac_address="Auto"))
    wait_until(lambda: bool(master.group()["virtual_mac"]) == (uplink == "eth1"), 15, "the MAC is chosen")
    with (
        master.host.namespace.socket(socket.AF_INET, socket.SOCK_DGRAM) as server,
        lab.client.namespace.socket(socket.AF_INET, socket.SOCK_DGRAM) as forged,
        lab.client.namespace.socket(socket.AF_INET, socket.SOCK_DGRAM) as honest,
    ):
        server.bind((VIP4, 514))
        server.settimeout(10)
        wait_until(lambda: answers(lab, VIP4), 10, "the address answers")
        forged.bind((INSIDE, 0))
        forged.sendto(b"from inside", (VIP4, 514))
        honest.sendto(b"from the subnet", (VIP4, 514))
        assert server.recv(99) == (b"from inside" if uplink == "eth1" else b"from the subnet")
