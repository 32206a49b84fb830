"""What clients notice when the sidecar, its guardian or both are killed or stopped, and what is left on the host."""

import os
import signal
import sys
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.network import Host, Lab
from lab.hosts.sidecar import SOURCES, STEADY, VIP4, VIP6, Sidecar, group
from lab.traffic.prober import Prober
from lab.traffic.witness import Witness

pytestmark = pytest.mark.needs("netns")

BOTH_ANSWER_MS = 100
INTERVAL_MS = 200
GROUPS = 30


class Contained(Sidecar):
    """In a process namespace of its own, where the guardian is process 1 as in a container."""

    def start(self, wait: bool = True, under: Sequence[str] = ()) -> "Contained":
        super().start(wait, [*under, "unshare", "--pid", "--fork", "--kill-child"])
        return self

    @property
    def guardian(self) -> int:
        outside = super().guardian
        children = Path(f"/proc/{outside}/task/{outside}/children")
        return int(
            wait_until(lambda: children.exists() and children.read_text().strip(), 15, "the container has a process")
        )


def pair(lab: Lab, *, kind: type[Sidecar] = Sidecar, advskew: int = 16, **fields: Any) -> tuple[Sidecar, Sidecar]:
    """A master that holds both addresses, and a backup that knows it."""
    fields = {"addresses": [VIP4, VIP6]} | fields
    first, second = kind(lab, lab["a"], [group(**fields)]), Sidecar(lab, lab["b"], [group(advskew=advskew, **fields)])
    first.start().wait_state("MASTER")
    second.start().wait_for(lambda one: one["state"] == "BACKUP" and one["master"], "hears the master")
    return first, second


def lost(lab: Lab, successor: Sidecar, fault: Callable[[], object]) -> tuple[int, int]:
    """Probes of both addresses, one each millisecond, that nobody answered while a fault moved them."""
    with Prober(lab.client, VIP4) as ipv4, Prober(lab.client, VIP6) as ipv6:
        ipv4.wait_answering()
        ipv6.wait_answering()
        fault()
        successor.wait_state("MASTER")
        time.sleep(0.6)  # what the former master does wrong, it does now
        results = ipv4.stop(), ipv6.stop()
    print("outages:", [result.outages for result in results], "taken over because:", successor.group()["reason"])
    return results[0].lost, results[1].lost


def both_answered_ms(lab: Lab, first: Sidecar, second: Sidecar, fault: Callable[[], object]) -> float:
    """How long two hosts answered ARP for the address."""
    with Witness(lab, lab.client, VIP4, [first.host, second.host]) as witness:
        time.sleep(0.3)  # the first host must have answered before the fault
        began = time.monotonic() - 0.2
        fault()
        second.wait_state("MASTER")
        time.sleep(1.0)
        wait_until(lambda: witness.sighting(began).at_the_end == [second.host.name], 5, "the successor alone answers")
        seen = witness.sighting(began).answering
    return (seen[first.host.name][-1][1] - seen[second.host.name][0][0]) * 1000


def left_on(host: Host) -> tuple[str, ...]:
    """Interfaces and nftables tables."""
    return host.namespace.run("ip", "-o", "-br", "link"), host.namespace.run("nft", "list", "tables")


CASES: dict[str, dict[str, Any]] = {
    "next-in-rank": {},
    "last-in-rank": {"advskew": 250},
    "physical-mac": {"advskew": 250, "virtual_mac": False},
    "container": {"kind": Contained},
    "unicast": {"peers": {"mode": "Unicast", "addresses": ["10.77.0.1", "10.77.0.2"]}},
}


@pytest.mark.timing
@pytest.mark.parametrize("case", CASES)
@pytest.mark.acceptance
def test_clients_do_not_notice_that_the_sidecar_is_killed(lab: Lab, case: str) -> None:
    first, second = pair(lab, **CASES[case])
    assert lost(lab, second, first.crash) == (0, 0)
    first.wait_ready().wait_for(
        lambda one: one["state"] == "BACKUP" and one["master"], "runs again and hears its successor"
    )


@pytest.mark.acceptance
def test_a_master_that_hangs_comes_back_as_a_backup_without_disturbing_its_successor(lab: Lab) -> None:
    first, second = pair(lab, **STEADY)
    hung, healthy = first.pid, second.pid
    first.freeze()
    second.wait_state("MASTER")
    transitions = second.group()["transitions"]
    first.wait_logged("the sidecar hung for 60 s and was killed", 90)
    wait_until(lambda: first.pid != hung, 15, "the sidecar is started again")
    first.wait_ready().wait_for(lambda one: one["state"] == "BACKUP" and one["master"], "follows its successor")
    assert (first.host.held_addresses(), second.pid, second.group()["transitions"]) == ([], healthy, transitions)


@pytest.mark.parametrize("kind", [Sidecar, pytest.param(Contained, marks=pytest.mark.slow)])
def test_the_guardian_bows_out_for_a_killed_sidecar_and_starts_it_again(lab: Lab, kind: type[Sidecar]) -> None:
    first, second = pair(lab, kind=kind, **STEADY)
    guardian = first.guardian
    killed = first.pid
    first.configure([])  # so that the next sidecar does not compete for the group
    first.crash()
    assert second.wait_state("MASTER")["reason"] == "master-bowed-out"
    wait_until(lambda: first.pid != killed, 15, "the sidecar is started again")
    assert first.host.held_addresses() == []
    assert first.wait_ready().guardian == guardian


@pytest.mark.parametrize("case", ["next-in-rank", "last-in-rank", "container"])
@pytest.mark.acceptance
def test_two_hosts_answer_for_a_moment_when_the_sidecar_is_killed(lab: Lab, case: str, goal) -> None:
    first, second = pair(lab, **CASES[case])
    goal("two hosts answer", both_answered_ms(lab, first, second, first.crash), limit_ms=BOTH_ANSWER_MS)
    assert first.host.held_addresses() == []


@pytest.mark.timing
@pytest.mark.acceptance
def test_clients_do_not_notice_that_everything_is_killed(lab: Lab) -> None:
    first, second = pair(lab)
    assert lost(lab, second, first.kill_all) == (0, 0)


@pytest.mark.acceptance
def test_two_hosts_answer_until_the_lease_ends_when_everything_is_killed(lab: Lab, goal) -> None:
    first, second = pair(lab)
    first.wait_long_lifetimes(VIP4, VIP6)
    goal("two hosts answer", both_answered_ms(lab, first, second, first.kill_all), limit_ms=2.5 * INTERVAL_MS)
    assert sorted(first.host.held_addresses()) == [VIP4, VIP6], (
        "the fence has silenced a kernel that still has the addresses"
    )


def stop_main(member: Sidecar) -> None:
    os.kill(member.guardian, signal.SIGTERM)


def stop_child(member: Sidecar) -> None:
    os.kill(member.pid, signal.SIGTERM)


def stop_both(member: Sidecar) -> None:
    for pid in (member.guardian, member.pid):
        os.kill(pid, signal.SIGTERM)


def interrupt_both(member: Sidecar) -> None:
    for pid in (member.guardian, member.pid):
        os.kill(pid, signal.SIGINT)


def kill_guardian(member: Sidecar) -> None:
    os.kill(member.guardian, signal.SIGKILL)


@pytest.mark.timing
@pytest.mark.parametrize("stop", [stop_main, stop_child, stop_both, interrupt_both, kill_guardian])
@pytest.mark.acceptance
def test_the_addresses_are_handed_over_once_whichever_process_is_told_to_stop(
    lab: Lab, stop: Callable[[Sidecar], None]
) -> None:
    """A guardian that is killed cannot clean up after its sidecar. So the sidecar does not go on without it."""
    before = left_on(lab["a"])
    first, second = pair(lab)
    assert lost(lab, second, lambda: stop(first)) == (0, 0)
    assert first.reap() == (-signal.SIGKILL if stop is kill_guardian else 0)
    wait_until(lambda: not first.host.namespace.processes(), 5, "both processes ended")
    assert left_on(lab["a"]) == before
    assert second.group()["transitions_by_reason"]["master-bowed-out"] == 1


@pytest.mark.slow
def test_nothing_is_left_of_a_killed_sidecar_whose_groups_have_no_device_of_their_own(lab: Lab) -> None:
    """The guardian has nothing to set down for the first group, and must still set down the device of the second and
    remove the fence.
    """
    before = left_on(lab["a"])
    groups = [group(virtual_mac=False, **STEADY), group("mail", 2, addresses=["10.77.0.101"], **STEADY)]
    member = Sidecar(lab, lab["a"], groups).start()
    wait_until(lambda: len(lab["a"].held_addresses()) == len(groups), 15, "it is master of both")
    wait_until(lambda: "kubecarp" in left_on(lab["a"])[1], 15, "it has a fence")
    member.kill()
    assert lab["a"].held_addresses() == []
    assert left_on(lab["a"])[1] == before[1]
    assert "UP" not in lab["a"].namespace.run("ip", "-br", "link", "show", "type", "macvlan")
    assert "cannot clean up" not in member.log()


VANISHED = """
import socket, subprocess
from carp_sidecar.guardian import supervisor as guardian
from carp_sidecar.kernel.requests import encode_address_del
from ipaddress import ip_address

def ip(words): subprocess.run(["ip", *words.split()], check=True)

ip("address add 10.77.0.100/32 dev eth0")
index = socket.if_nametoindex("eth0")
drop = encode_address_del(index, ip_address("10.77.0.100"))
with guardian._open_packets() as packets, guardian._open_netlink() as netlink:
    ip("link add pod0 type veth peer name pod1")
    ip("link set pod0 up")
    ip("link set pod1 up")
    with socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as pod:
        pod.sendto(bytes([255] * 6 + [2, 0, 0, 0, 0, 1, 8, 6]) + bytes(46), ("pod1", 0))
    ip("link delete pod0")
    guardian._release(packets, netlink, [guardian.Cleanup(index, index, [("", b"")], None, [bytes(4)], drop, b"")])
"""
"""The guardian's own steps, with a pod that ends between two of them. From outside, nobody could hit the moment."""


def test_an_interface_that_vanishes_during_the_cleanup_leaves_no_address_behind(lab: Lab) -> None:
    lab["a"].namespace.run("env", f"PYTHONPATH={SOURCES}", sys.executable, "-c", VANISHED)
    assert lab["a"].held_addresses() == []


@pytest.mark.timing
@pytest.mark.acceptance
def test_many_groups_of_a_killed_sidecar_are_cleaned_up_before_it_starts_again(lab: Lab, goal) -> None:
    """A new sidecar uses the same devices and tables."""
    addresses = [f"10.77.0.{100 + number}" for number in range(GROUPS)]
    members = []
    for host, advskew in (("a", 0), ("b", 100)):
        groups = [
            group(f"g{number}", number + 1, addresses=[one], advskew=advskew) for number, one in enumerate(addresses)
        ]
        members.append(Sidecar(lab, lab[host], groups).start())
        wait_until(lambda: len(lab["a"].held_addresses()) == GROUPS, 10, "the first is master of all")
    first, second = members
    wait_until(
        lambda: all(one["master"] for one in second.status()["groups"]), 10, "the second follows it in all groups"
    )
    killed = first.pid
    with Prober(lab.client, addresses[0]) as one, Prober(lab.client, addresses[-1]) as last:
        one.wait_answering()
        last.wait_answering()
        with Witness(lab, lab.client, addresses[-1], [first.host, second.host]) as witness:
            began = time.monotonic()
            first.crash()
            wait_until(lambda: first.pid != killed, 10, "the first is started again")
            assert first.host.held_addresses() == []
            assert len(second.host.held_addresses()) == GROUPS
            goal("two hosts answer", witness.sighting(began).two_hosts_ms, limit_ms=BOTH_ANSWER_MS)
        first.wait_ready()
        assert (one.stop().lost, last.stop().lost) == (0, 0)
    wait_until(lambda: "kubecarp" in first.host.namespace.run("nft", "list", "tables"), 5, "it has a fence")
    second.stop()
    wait_until(lambda: len(first.host.held_addresses()) == GROUPS, 10, "the first takes them back")
    assert first.status()["fence"]["rebuilt"] == 0
