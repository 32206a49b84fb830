"""A group that chooses its MAC leaves the virtual one to a router or another cluster with the same VHID."""

import json
import time

import pytest

from carp_sidecar.host.vhid_users import LISTEN_S
from lab.hosts.namespace import wait_until
from lab.hosts.peers import Keepalived
from lab.hosts.pod import FedSidecar
from lab.hosts.sidecar import STEADY, VIP4, Sidecar, group
from lab.traffic.capture import Capture
from lab.traffic.prober import Prober

pytestmark = pytest.mark.needs("netns", "nft", "keepalived")

GATEWAY, VIRTUAL_MAC = "10.77.0.254", "00:00:5e:00:01:01"


def member(lab, name, *, remembers=False, **fields):
    sidecar = Sidecar(lab, lab[name], [group(mac_address="Auto", **STEADY | fields)])
    if remembers:
        state = {"sender_id": ord(name), "epoch": 1, "demotions": {}, "virtual_macs": {"web": "eth0"}}
        sidecar.state_dir.mkdir()
        (sidecar.state_dir / "state.json").write_text(json.dumps(state))
    return sidecar


def start_gateway(lab):
    router = Keepalived(lab["c"], lab.directory, GATEWAY, virtual_mac=True, priority=255)
    router.start()
    router.wait_state("MASTER")
    return router


def wait_virtual_master(sidecar):
    sidecar.wait_for(
        lambda web: web["virtual_mac"] and web["state"] == "MASTER" and not web["warnings"], "has the virtual MAC"
    )


def wait_given_way(sidecar, protocol):
    sidecar.wait_for(
        lambda web: not web["virtual_mac"] and f"VHID 1 with {protocol}" in str(web["warnings"]), "gives way"
    )


@pytest.mark.acceptance
def test_a_gateway_with_the_same_vhid_loses_no_packet(lab):
    """Both members remember the MAC. When the second one starts, the adverts of the first have silenced keepalived."""
    start_gateway(lab)
    members = [
        member(lab, "a", remembers=True, advskew=50),
        member(lab, "b", remembers=True, preemption={"enabled": True}),
    ]
    with Prober(lab.client, GATEWAY, every_ms=10) as prober, Capture(lab["c"].namespace, "eth0") as wire:
        prober.wait_answering()
        for sidecar in members:
            sidecar.start().wait_state("MASTER")
        time.sleep(0.7)
        wait_given_way(members[0], "VRRP")
        assert members[1].group()["virtual_mac"] is None
        assert prober.stop().unanswered == 0
    assert {frame.outgoing for frame in wire.frames() if frame.source_mac == VIRTUAL_MAC} == {True}
    lab.client.namespace.run("ping", "-c1", "-w10", VIP4)
    assert "VHIDs that others use on eth0: 1 (VRRP, 10.77.0.3)\n" in members[0].cli("status").stdout


@pytest.mark.slow
def test_a_master_leaves_the_mac_to_a_gateway_that_comes_later(lab):
    master = member(lab, "a", remembers=True).start()
    wait_virtual_master(master)
    lab.client.namespace.run("ping", "-c1", "-w10", VIP4)
    transitions = master.group()["transitions"]
    start_gateway(lab)
    wait_given_way(master, "VRRP")
    wait_until(lambda: VIRTUAL_MAC not in lab["a"].namespace.run("ip", "link"), 15, "the device is gone")
    with Prober(lab.client, GATEWAY, every_ms=10) as gateway, Prober(lab.client, VIP4, every_ms=10) as own:
        gateway.wait_answering()
        own.wait_answering()
        time.sleep(1)
        assert (gateway.stop().unanswered, own.stop().unanswered) == (0, 0)
    assert master.group()["transitions"] == transitions


@pytest.mark.acceptance
def test_the_first_of_two_clusters_keeps_the_mac_and_loses_no_packet(lab):
    """The first cluster advertises more often than LISTEN_S, or the second one would hear it only by chance."""
    first = member(lab, "a", remembers=True, advertisement_interval="1s").start()
    wait_virtual_master(first)
    second = [member(lab, name, addresses=["10.77.0.110"]) for name in "bc"]
    with Prober(lab.client, VIP4, every_ms=10) as prober:
        prober.wait_answering()
        for sidecar in second:
            sidecar.write_key("ab" * 32)
            wait_given_way(sidecar.start(), "CARP")
        time.sleep(LISTEN_S + 0.7)
        lab.client.namespace.run("ping", "-c1", "-w10", "10.77.0.110")
        assert prober.stop().unanswered == 0
    assert first.group()["virtual_mac"] == VIRTUAL_MAC


@pytest.mark.acceptance
def test_two_clusters_end_up_with_different_macs_if_the_first_advertises_too_rarely_to_be_heard(lab):
    first = member(lab, "a", remembers=True, advertisement_interval="10s").start()
    wait_virtual_master(first)
    transitions = first.group()["transitions"]
    second = member(lab, "b", remembers=True, addresses=["10.77.0.110"])
    second.write_key("ab" * 32)
    second.start().wait_state("MASTER")

    def virtual_macs():
        return [sidecar.group()["virtual_mac"] for sidecar in (first, second)]

    wait_until(lambda: None in virtual_macs(), 15, "one cluster has given way")
    with Prober(lab.client, VIP4, every_ms=10) as old, Prober(lab.client, "10.77.0.110", every_ms=10) as new:
        old.wait_answering()
        new.wait_answering()
        time.sleep(1)
        assert (old.stop().unanswered, new.stop().unanswered) == (0, 0)
    assert first.group()["transitions"] == transitions


@pytest.mark.acceptance
def test_a_member_that_starts_beside_its_master_takes_over_with_the_virtual_mac_at_once(lab):
    first = member(lab, "a", remembers=True, advskew=50).start()
    wait_virtual_master(first)
    with Capture(lab.client.namespace, "eth0") as wire:
        second = member(lab, "b", remembers=True, preemption={"enabled": True}).start()
        second.wait_state("MASTER")
        wire.wait_for_advert()
    assert {advert.frame.source_mac for advert in wire.adverts() if advert.claims_mastership} == {VIRTUAL_MAC}
    assert [sidecar.status()["vhids_in_use"] for sidecar in (first, second)] == [{}, {}]


@pytest.mark.slow
def test_a_node_of_a_cluster_listens_without_a_group_also_on_an_interface_that_returns(lab, real_root):
    def numbers():
        return [user["vhid"] for user in node.status()["vhids_in_use"].get("eth0", ())]

    node = FedSidecar(lab, lab["a"]).start()
    start_gateway(lab)
    wait_until(lambda: numbers() == [1], 15, "the node knows the gateway")
    ports = lab.pull_out(lab["a"])
    wait_until(lambda: not numbers(), 15, "the interface is gone")
    lab.put_in(lab["a"], ports)
    wait_until(lambda: numbers() == [1], 15, "the node listens again")


@pytest.mark.acceptance
def test_a_better_member_gets_the_virtual_mac_from_a_master_that_was_alone(lab):
    member(lab, "a", advskew=50).start().wait_state("MASTER")
    wait_virtual_master(member(lab, "b", preemption={"enabled": True}).start())
