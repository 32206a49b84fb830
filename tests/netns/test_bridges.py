"""On a bridge, the requests for a virtual MAC reach only the master, from outside and from the guests of all hosts."""

import contextlib
import socket
from types import SimpleNamespace

import pytest

from lab.hosts import bridges
from lab.hosts.bridges import WAIT_S, add_guest, assert_private, bridge_table, forget_learned_macs, wait_learned
from lab.hosts.namespace import wait_until
from lab.hosts.pod import FedSidecar, document
from lab.hosts.sidecar import CALM, VIP4, VIP6, Sidecar, group, hand_over, start_cluster, wait_master
from lab.released import LAST_RELEASE, unpack

pytestmark = pytest.mark.needs("netns", "ip", "nft")

ADDRESSES = [VIP4, VIP6]
SETTINGS = {"interface": "vmbr0", "addresses": ADDRESSES} | CALM


@pytest.fixture
def site(lab):
    """The hosts a and b have a bridge, a firewall, a guest that is a client, and a guest that is not."""
    hosts = lab["a"], lab["b"]
    for host in hosts:
        bridges.add_bridge(host)
        bridges.drop_invalid(host)
    clients = [lab.client, add_guest(lab, lab["a"], 101), add_guest(lab, lab["b"], 102)]
    observers = {"a": add_guest(lab, lab["a"], 111), "b": add_guest(lab, lab["b"], 112)}

    def assert_served_by(name):
        forget_learned_macs(lab[name])
        assert_private(lab[name], clients, observers[name], ADDRESSES)

    with bridges.serving(*hosts):
        yield SimpleNamespace(clients=clients, observers=observers, assert_served_by=assert_served_by)


def test_only_the_master_receives_the_requests_before_and_after_a_handover(lab, site):
    a, b = start_cluster(lab, **SETTINGS)
    site.assert_served_by("a")
    hand_over(a, b)
    site.assert_served_by("b")
    assert any("bridge" in effect and "nftables" in effect for effect in a.group()["side_effects"])
    a.stop()
    assert not bridge_table(lab["a"])


@pytest.mark.acceptance
@pytest.mark.parametrize("fault", [Sidecar.kill, Sidecar.kill_all, Sidecar.freeze], ids=lambda fault: fault.__name__)
@pytest.mark.parametrize("has_firewall", [True, False])
def test_the_guests_of_a_failed_master_reach_its_successor(lab, site, fault, has_firewall):
    if not has_firewall:
        bridges.open_firewall(lab["a"])
    a, b = start_cluster(lab, **SETTINGS)
    site.assert_served_by("a")
    fault(a)
    b.wait_state("MASTER")
    site.assert_served_by("b")
    assert bool(bridge_table(lab["a"])) == (fault is not Sidecar.kill)


@pytest.mark.acceptance
def test_the_guests_of_a_master_that_was_cut_off_reach_the_one_that_remains(lab, site):
    members = a, b = start_cluster(lab, **SETTINGS)
    lab.unplug(lab["a"])  # The bridge keeps its carrier, because it has guests.
    b.wait_state("MASTER")
    lab.plug(lab["a"])
    wait_until(lambda: sorted(one.state for one in members) == ["BACKUP", "MASTER"], WAIT_S, "one master remains")
    master, backup = (a, b) if a.state == "MASTER" else (b, a)
    wait_master(master, backup)
    master.wait_advert_sent()
    site.assert_served_by(master.host.name)


@pytest.mark.acceptance
def test_with_a_check_of_the_nic_a_master_that_is_cut_off_stops_serving_its_guests(lab, site):
    check = {"name": "uplink", "link": {"interface": "eth0"}, "demotion": "Exclude"}
    a, b = start_cluster(lab, **SETTINGS, health_checks=[check])
    lab.unplug(lab["a"])
    b.wait_state("MASTER")
    wait_until(lambda: not lab["a"].held_addresses(), WAIT_S, "a has no address")
    lab.plug(lab["a"])
    a.wait_for(lambda status: status["master"], "hears the master")
    site.assert_served_by("b")


@pytest.mark.acceptance
@pytest.mark.parametrize(
    "fields",
    [{"mac_address": "Auto"}, {"peers": {"mode": "Unicast", "addresses": ["10.77.0.1", "10.77.0.2"]}}],
    ids=["Auto", "unicast"],
)
def test_other_groups_with_a_virtual_mac(lab, site, fields):
    a, b = start_cluster(lab, **SETTINGS | fields)
    for member in a, b:
        member.wait_for(lambda status: status["virtual_mac"], "has the virtual MAC", WAIT_S)
    wait_learned(lab["a"], "eth0")
    site.assert_served_by("a")
    hand_over(a, b)
    site.assert_served_by("b")


@pytest.mark.acceptance
def test_a_new_guest_is_covered_from_its_first_request(lab, site):
    start_cluster(lab, **SETTINGS | {"advertisement_interval": "30s"})
    assert_private(lab["a"], [add_guest(lab, lab["a"], 103)], site.observers["a"], ADDRESSES)


@pytest.mark.acceptance
def test_requests_still_arrive_on_the_device_of_the_virtual_mac(lab, site):
    start_cluster(lab, **SETTINGS)
    rule = f'tcp dport {bridges.PORT} iifname != "carp*" drop; tcp dport {bridges.PORT} meta priority != none drop'
    lab["a"].namespace.run("nft", f"table inet wall {{ chain input {{ {rule}; }}; }}")
    site.assert_served_by("a")


@pytest.mark.acceptance
def test_the_same_mac_in_another_vlan_or_on_another_bridge_is_left_alone(lab, site):
    start_cluster(lab, **SETTINGS)
    lab["a"].namespace.ip("link add vmbr1 up type bridge forward_delay 0")
    apart = [add_guest(lab, lab["a"], number, "vmbr1") for number in (121, 122)]
    macs = bytes.fromhex("00005e000101 020000000099")
    for (sender, receiver), tag in (apart, ""), ((site.clients[1], site.observers["a"]), "8100 0007"):
        with contextlib.ExitStack() as stack:
            out, into = (
                stack.enter_context(one.namespace.socket(socket.AF_PACKET, socket.SOCK_RAW, socket.htons(3)))
                for one in (sender, receiver)
            )
            out.sendto(macs + bytes.fromhex(f"{tag} 88b5") + bytes(50), ("eth0", 0))
            into.settimeout(WAIT_S)
            while (frame := into.recv(999))[6:12] != macs[6:]:
                pass
            assert frame.startswith(macs)


@pytest.mark.acceptance
@pytest.mark.parametrize("command", ["flush ruleset", "delete table bridge {}", "flush table bridge {}", "saved"])
def test_the_rules_come_back(lab, site, command):
    a, _ = start_cluster(lab, **SETTINGS)
    nft = lab["a"].namespace.run
    if command == "saved":
        nft("nft", "-f", "-", stdin="flush ruleset\n" + nft("nft", "list ruleset"))
    else:
        nft("nft", command.format(f"{a.status()['fence']['table']}-bridge"))
    wait_until(
        lambda: "goto deliver" in (table := bridge_table(lab["a"])) and "{ 0x01000000 }" in table,
        WAIT_S,
        "the rules are back",
    )
    a.wait_advert_sent()
    site.assert_served_by("a")


@pytest.mark.acceptance
def test_the_bridge_gets_another_mac(lab, site):
    start_cluster(lab, **SETTINGS)
    lab["a"].namespace.ip("link set vmbr0 address 02:00:00:00:99:99")
    wait_until(lambda: "02:00:00:00:99:99" in bridge_table(lab["a"]), WAIT_S, "the rules have the new MAC")
    site.assert_served_by("a")


@pytest.mark.acceptance
def test_only_a_virtual_mac_on_a_bridge_has_the_table(lab, site):
    Sidecar(lab, lab["c"], [group(vhid=2, addresses=["10.77.0.99"])]).start().wait_state("MASTER")
    assert not bridge_table(lab["c"])
    a = Sidecar(lab, lab["a"], [group(**SETTINGS)]).start()
    a.wait_state("MASTER")
    a.kill_all()
    a.configure([group(**SETTINGS, virtual_mac=False)])
    a.start().wait_state("MASTER")
    assert not bridge_table(lab["a"])


@pytest.mark.acceptance
@pytest.mark.usefixtures("real_root")
@pytest.mark.parametrize("has_firewall", [True, False])
def test_parked_addresses_stay_private_until_another_host_takes_them(lab, site, has_firewall):
    if not has_firewall:
        bridges.open_firewall(lab["a"])
    a, b = (FedSidecar(lab, lab[name]).start() for name in "ab")
    assert a.agent("reload", document(group(**SETTINGS)))["ok"]
    a.wait_state("MASTER")
    check = {"name": "server", "link": {"interface": "server"}, "demotion": 254}
    assert b.agent("reload", document(group(**SETTINGS, health_checks=[check])))["ok"]
    b.wait_for(lambda status: status["master"] and status["health_checks"][0]["passing"] is False, "cannot serve")
    (a.agent_folder / "departure").write_text("replaced\n")
    a.stop()
    site.assert_served_by("a")
    lab["b"].namespace.ip("link add server up type veth peer name peer", "link set peer up")
    b.wait_state("MASTER", WAIT_S)
    site.assert_served_by("b")
    assert VIP4 in lab["a"].held_addresses()


@pytest.mark.acceptance
def test_an_upgrade_host_by_host_and_a_rollback_after_a_crash(lab, site, tmp_path):
    released = ["env", f"PYTHONPATH={unpack(LAST_RELEASE, tmp_path)}/sidecar"]
    a, b = (Sidecar(lab, lab[name], [group(**SETTINGS)]) for name in "ab")
    a.start(under=released).wait_state("MASTER")
    b.start().wait_for(lambda status: status["master"], "hears the master")
    a.stop()
    b.wait_state("MASTER")
    site.assert_served_by("b")
    a.start().wait_for(lambda status: status["master"], "hears the master")
    b.kill_all()
    a.wait_state("MASTER")
    # The old release does not know the table, which therefore stays and has to be right in both roles.
    b.start(under=released).wait_for(lambda status: status["master"], "hears the master")
    site.assert_served_by("a")
    hand_over(a, b)
    site.assert_served_by("b")


@pytest.mark.acceptance
def test_a_switch_that_reflects_frames(lab, site):
    lab.reflect(lab["a"])
    start_cluster(lab, **SETTINGS)
    assert bridges.ask(lab.client) == "a"
