"""Hosts on which other programs create, move and configure interfaces all the time."""

import time

import pytest

from lab.hosts.namespace import Namespace, wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import STEADY, VIP4, Sidecar, group, hand_over, start_cluster
from lab.traffic.prober import Prober

pytestmark = pytest.mark.needs("netns")

PAIRS = 200
PODS = (
    "i=0; while :; do i=$((i+1)); ip link add c$i type veth peer name d$i; "
    "ip link set c$i up; ip link del c$i; sleep 0.04; done"
)


def add_pairs(namespace: Namespace, count: int) -> None:
    """Interfaces of other programs, all in group 7."""
    namespace.ip(*(f"link add v{number} group 7 type veth peer name p{number} group 7" for number in range(count)))
    time.sleep(4)  # until the sidecar has read all reports


def change_all(namespace: Namespace) -> None:
    """More reports than the socket of a sidecar holds that does not run."""
    for _ in range(5):
        namespace.run("sh", "-c", "ip link set group 7 up; ip link set group 7 down")


@pytest.mark.timing
@pytest.mark.acceptance
def test_hundreds_of_interfaces_that_come_up_together_do_not_cost_the_master_its_address(lab: Lab) -> None:
    """keepalived issue 392."""
    first, second = start_cluster(lab)
    add_pairs(lab["a"].namespace, PAIRS)
    if first.state != "MASTER":
        second.request("handover")
        first.wait_state("MASTER")
    before = first.group()["transitions_by_reason"]
    lab["a"].namespace.run("ip", "link", "set", "group", "7", "up")
    time.sleep(4)
    assert first.group()["transitions_by_reason"] == before


@pytest.mark.timing
@pytest.mark.acceptance
def test_a_takeover_does_not_wait_until_all_links_are_read(lab: Lab, goal) -> None:
    """Cilium issue 48718. Reports were lost, so the links are read again, while pods come and go."""
    first, second = start_cluster(lab)
    namespace = lab["b"].namespace
    add_pairs(namespace, 500)
    churn = namespace.start(["sh", "-c", PODS], lab.directory / "churn")
    with Prober(lab.client, VIP4) as prober:
        prober.wait_answering()
        second.freeze()
        change_all(namespace)
        second.thaw()
        time.sleep(0.3)
        lab.kill(first.host)
        prober.wait_answering(60)
        longest_ms = prober.stop().longest_ms
    churn.kill()
    assert second.host.held_addresses(VIP4) == [VIP4]
    goal("outage", longest_ms, limit_ms=1000)


@pytest.mark.timing
@pytest.mark.acceptance
def test_after_a_restart_no_device_of_a_master_is_set_down(lab: Lab) -> None:
    """The devices of the former sidecar are set down one by one, while the groups take over again."""
    groups = [group(f"g{number}", number, addresses=[f"10.77.1.{number}"]) for number in range(1, 101)]
    member = Sidecar(lab, lab["a"], groups).start()

    def serves() -> bool:
        return all(one["state"] == "MASTER" and one["addresses"][0]["held"] for one in member.status()["groups"])

    # A status of 100 groups in each turn of its loop would leave the sidecar little time for the reports of the kernel.
    wait_until(serves, 30, "it has all addresses", every_s=0.5)
    member.kill_all()
    member.start()
    wait_until(serves, 30, "it has them again", every_s=0.5)
    time.sleep(2)  # until all devices were looked at
    assert "by another program" not in member.log()


@pytest.mark.slow
def test_addresses_are_watched_within_the_memory_that_old_kernels_grant_a_filter(lab: Lab) -> None:
    """20 KB before Linux 6.8."""
    lab["a"].namespace.run("sysctl", "-w", "net.core.optmem_max=20480")
    groups = [
        group(f"g{number}", number, addresses=[f"fd77::{number}:{one:x}" for one in range(1, 13)], **STEADY)
        for number in range(1, 5)
    ]
    member = Sidecar(lab, lab["a"], groups).start()
    for one in groups:
        member.wait_state("MASTER", name=one["name"])


@pytest.mark.timing  # Its changes of links would hold up the takeovers of other tests.
@pytest.mark.acceptance
def test_an_interface_that_comes_back_while_reports_are_lost_is_used_again(lab: Lab) -> None:
    """keepalived issue 1847, MetalLB issue 534.

    The index is the same, but the packet sockets belong to the former interface.
    """
    first, second = start_cluster(lab)
    hand_over(first, second)
    here, there = lab["a"].namespace, Namespace("elsewhere")
    add_pairs(here, PAIRS)
    first.freeze()
    change_all(here)
    here.ip(f"link set eth0 netns {there.pid}")
    there.ip(f"link set eth0 netns {here.pid}")
    here.ip("link set eth0 up", "addr add 10.77.0.1/24 dev eth0")
    first.thaw()
    try:
        received = first.group()["adverts"]["received"]
        wait_until(lambda: first.group()["adverts"]["received"] > received + 5, 15, "it receives adverts again")
        first.wait_state("BACKUP")
        wait_until(lambda: not first.host.held_addresses(), 5, "only the master has the address")
    finally:
        there.close()


@pytest.mark.acceptance
@pytest.mark.parametrize("mode", ["Multicast", "Unicast"])
def test_a_backup_whose_device_is_set_up_by_another_program_stays_silent(lab: Lab, mode: str, goal) -> None:
    """keepalived issue 175. systemd-networkd may manage every interface, set it up and configure IPv6 on it."""
    peers = {"mode": mode} | ({"addresses": [lab["a"].address(), lab["b"].address()]} if mode == "Unicast" else {})
    first, second = start_cluster(lab, peers=peers, **STEADY)
    wait_until(lambda: first.group()["since_s"] > 5, 15, "the burst of announcements is over")
    (device,) = (link["ifname"] for link in lab["b"].namespace.ip_json("link") if link["ifname"].startswith("carp"))
    with Prober(lab.client, VIP4) as prober:
        prober.wait_answering()
        lab["b"].namespace.run(
            "sh", "-c", f"ip link set {device} up; ip addr add fe80::200:5eff:fe00:101/64 dev {device}"
        )
        wait_until(
            lambda: "UP" not in lab["b"].namespace.run("ip", "-br", "link", "show", device).split("<")[1],
            15,
            "it is down again",
        )
        time.sleep(2)
        result = prober.stop()
    assert second.state == "BACKUP"
    assert result.ttls == [first.host.ttl]
    assert all(outage.ended for outage in result.outages)
    goal("outage", result.longest_ms, limit_ms=500)
