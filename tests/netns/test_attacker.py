"""What a host without the key can do, on a real kernel, as docs/explanation/security.md describes it.

tests/virtual/test_network_faults.py has altered and replayed adverts.
"""

import os
import sys
import time
from collections.abc import Iterator
from typing import Any
from urllib.request import urlopen

import pytest

from carp_common.kernel.frames import gratuitous_arp_reply, gratuitous_arp_request
from lab.hosts.namespace import wait_until
from lab.hosts.network import Host, Lab
from lab.hosts.sidecar import STEADY, VIP4, Sidecar, group, start_cluster, stays, wait_single_master
from lab.traffic.attacker import Flood, altered, forged, overheard, refitted, sum_of
from lab.traffic.capture import inject

pytestmark = [pytest.mark.needs("netns", "ip")]

FLOOD_S = 10.0
READABLE_PER_S = 10_000
"""A host has to read this many frames a second. 40 000 passed as well, on two processors for all hosts."""
GROWTH_KB = 6144
"""What memory may grow by in a flood: the queues are the kernel's, and the interpreter's own heap breathes."""
PROBE_PORT = 9112
LOUD_LINES = 12
"""Log lines of a flood: the first of each reason, and that the metrics are served."""


@pytest.fixture(scope="module")
def segment() -> Iterator[tuple[Lab, list[Sidecar], bytes]]:
    """A master, a backup, and an advert that the attacker on host c has overheard."""
    with Lab.simple(3) as lab:
        members = start_cluster(lab, 2, advskew=50, **STEADY)
        yield lab, members, overheard(lab["c"])


def rejected(member: Sidecar, reason: str) -> int:
    count: int = member.group()["adverts"]["rejected"].get(reason, 0)
    return count


def strike(segment: tuple[Lab, list[Sidecar], bytes], frame: bytes, reason: str, *, at_both: bool = True) -> None:
    """Send it; every member it reaches refuses it for ``reason``, and nothing changes anywhere."""
    lab, members, _ = segment
    struck = members if at_both else members[1:]
    before = [(one.state, one.group()["transitions"]) for one in members]
    refused = [rejected(one, reason) for one in struck]
    inject(lab["c"].namespace, "eth0", [frame])
    wait_until(
        lambda: all(rejected(one, reason) > count for one, count in zip(struck, refused, strict=True)),
        10,
        f"{reason} everywhere",
    )
    assert [(one.state, one.group()["transitions"]) for one in members] == before
    assert [bool(one.host.held_addresses()) for one in members] == [True, False]


@pytest.mark.slow
@pytest.mark.parametrize("mac", ["ffffffffffff", "01005e000012"])
def test_a_forged_advert_is_rejected_whatever_its_destination_mac(
    segment: tuple[Lab, list[Sidecar], bytes], mac: str
) -> None:
    (frame,) = forged(segment[2], 1)
    strike(segment, refitted(frame, {0: bytes.fromhex(mac)}), "bad-digest")
    strike(segment, refitted(frame, {0: bytes.fromhex(mac), 30: b"\xff" * 4}), "bad-digest")


@pytest.mark.slow
def test_fragments_other_groups_and_noise_reach_nobody(segment: tuple[Lab, list[Sidecar], bytes]) -> None:
    lab, members, advert = segment
    before = [(one.state, one.group()["transitions"], one.group()["adverts"]["rejected"]) for one in members]
    fragments = [refitted(advert, {20: flags}) for flags in (b"\x20\x00", b"\x20\x04", b"\x00\x04")]
    inject(
        lab["c"].namespace, "eth0", [*fragments, altered(advert, {1: b"\x63"}), advert[:34], refitted(advert[:35])] * 20
    )
    strike(segment, altered(advert, {16: bytes(20)}), "bad-digest")  # so what went before has been read
    after = [(one.state, one.group()["transitions"], one.group()["adverts"]["rejected"]) for one in members]
    for (state, transitions, then), (still, since, now) in zip(before, after, strict=True):
        assert (state, transitions) == (still, since)
        assert {reason: now[reason] - then.get(reason, 0) for reason in now if now[reason] != then.get(reason, 0)} == {
            "bad-digest": 1
        }


@pytest.mark.acceptance
def test_forged_icmp_errors_cause_no_takeover(lab: Lab) -> None:
    """ICMP "port unreachable" in the master's name, for every port that the backup could have asked from."""
    first, second = members = start_cluster(lab, 2, **STEADY)
    before = [one.group()["transitions"] for one in members]
    frames = [refusal(lab, first.host, second.host, port) for port in range(32768, 61000)]
    for _ in range(3):
        inject(lab["c"].namespace, "eth0", frames)
    stays(members, ["MASTER", "BACKUP"], 1.0)
    assert [one.group()["transitions"] for one in members] == before


def refusal(lab: Lab, refused_by: Host, asked_by: Host, port: int) -> bytes:
    """What the kernel of the first host would send if no sidecar ran there (RFC 792)."""
    macs = (bytes.fromhex(host.port().mac.replace(":", "")) for host in (asked_by, lab["c"]))
    ends = [bytes(map(int, host.address().split("."))) for host in (asked_by, refused_by)]
    datagram = b"\x45\x00\x00\x24\x00\x00\x40\x00\x40\x11\x00\x00" + ends[0] + ends[1]
    datagram += port.to_bytes(2, "big") + PROBE_PORT.to_bytes(2, "big") + b"\x00\x10\x00\x00"
    icmp = b"\x03\x03\x00\x00" + bytes(4) + datagram
    icmp = icmp[:2] + sum_of(icmp) + icmp[4:]
    header = b"\x45\x00\x00\x00\x00\x00\x00\x00\x40\x01\x00\x00" + ends[1] + ends[0]
    return refitted(b"".join(macs) + b"\x08\x00" + header + icmp)


def probe_frame(lab: Lab, asked: Host) -> bytes:
    """Whether the sidecar there lives, as any host may ask."""
    macs = (bytes.fromhex(host.port().mac.replace(":", "")) for host in (asked, lab["c"]))
    ends = [bytes(map(int, host.address().split("."))) for host in (lab["c"], asked)]
    header = b"\x45\x00\x00\x00\x00\x00\x40\x00\x40\x11\x00\x00" + b"".join(ends)
    datagram = b"carp\x00\x00\x00\x00" + b"unknown!"
    udp = (
        (40000).to_bytes(2, "big")
        + PROBE_PORT.to_bytes(2, "big")
        + (8 + len(datagram)).to_bytes(2, "big")
        + b"\x00\x00"
    )
    return refitted(b"".join(macs) + b"\x08\x00" + header + udp + datagram)


# ---- floods -----------------------------------------------------------------------------------------------------


@pytest.fixture(scope="module")
def flooded() -> Iterator[tuple[Lab, list[Sidecar]]]:
    """Two members with a Strict and a Compatible group."""
    with Lab.simple(3) as lab:
        members = []
        for rank, name in enumerate("ab"):
            member = Sidecar(lab, lab[name], [])
            password = member.directory / "password"
            password.touch(mode=0o600)
            password.write_text("secret\n")
            common: dict[str, Any] = {"advertisement_interval": "1s", "advskew": 100 * rank}
            compatible = {"mode": "Compatible", "key_file": str(password)}
            member.configure(
                [group(**common), group("old", 2, addresses=["10.77.0.101"], authentication=compatible, **common)]
            )
            member.start()
            for one in ("web", "old"):
                wanted = "BACKUP" if rank else "MASTER"
                member.wait_state(wanted, name=one)
                member.wait_for(lambda seen: seen["master"], "knows the master", name=one)
            members.append(member)
        yield lab, members


def election_states(members: list[Sidecar]) -> list[tuple[str, str, int]]:
    return [
        (one.host.name, entry["state"], entry["transitions"]) for one in members for entry in one.status()["groups"]
    ]


@pytest.mark.acceptance
@pytest.mark.parametrize("kind", ["adverts", "VRRP", "ARP for the address", "probes"])
@pytest.mark.timing
def test_a_flood_moves_no_election_fills_no_memory_and_no_log(flooded: tuple[Lab, list[Sidecar]], kind: str) -> None:
    lab, members = flooded
    foreign_sender = {6: bytes.fromhex(lab["c"].port().mac.replace(":", "")), 26: bytes([10, 77, 0, 3])}
    if kind == "probes":
        frames = [probe_frame(lab, members[0].host)]
    elif kind == "ARP for the address":
        frames = [make(lab["c"].port().mac, VIP4) for make in (gratuitous_arp_request, gratuitous_arp_reply)]
    else:
        frames = [refitted(frame, foreign_sender) for vhid in (1, 2) for frame in forged(overheard(lab["c"], vhid), 16)]
    if kind == "VRRP":  # RFC 5798, of the highest priority
        frames = [altered(frame, {0: b"\x31", 2: b"\xff"}) for frame in frames]
    before, memory, lines = (
        election_states(members),
        [one.memory_kb() for one in members],
        [one.log().count("\n") for one in members],
    )
    with Flood(lab["c"], frames, FLOOD_S, READABLE_PER_S) as flood:
        wait_until(lambda: not flood.running, FLOOD_S + 30, "the flood ends", every_s=0.1)
    assert flood.sent > 20_000, "a flood"
    assert election_states(members) == before, f"{flood.rate_per_s:.0f} frames/s moved an election"
    for member, then, said in zip(members, memory, lines, strict=True):
        assert member.memory_kb() < then + GROWTH_KB
        assert member.log().count("\n") < said + LOUD_LINES, member.log()[-3000:]


@pytest.mark.acceptance
def test_a_member_that_starts_in_a_flood_gives_way_at_the_latest_afterwards(lab: Lab) -> None:
    """The adverts of the master may be among those that it cannot read."""
    first, second = start_cluster(lab, 2, **STEADY)
    foreign_sender = {6: bytes.fromhex("020000000003"), 26: bytes([10, 77, 0, 3])}
    frames = [refitted(frame, foreign_sender) for frame in forged(overheard(lab["c"]), 16)]
    newcomer = Sidecar(lab, lab["c"], [group(advskew=100, **STEADY)])
    with Flood(lab["client"], frames, FLOOD_S / 2) as flood:
        newcomer.start()
        wait_until(lambda: not flood.running, FLOOD_S + 30, "the flood ends", every_s=0.1)
    assert wait_single_master([first, second, newcomer]) is first, "the best rank stays when two masters meet"
    newcomer.wait_for(lambda one: one["master"] and one["masters_seen"] == 1, "knows the only master")


CROWD = """
import socket, sys, time
crowd, until = [], time.monotonic() + float(sys.argv[2])
while time.monotonic() < until:
    one = socket.socket()
    one.setblocking(False)
    one.connect_ex((sys.argv[1], int(sys.argv[3])))
    crowd.append(one)
    if len(crowd) > 200:
        crowd.pop(0).close()
"""
"""Connections that say nothing, 200 at a time, each given up for a new one."""
METRICS_PORT = 10112


@pytest.mark.acceptance
def test_many_connections_to_the_metrics_disturb_neither_the_election_nor_the_kubelet(lab: Lab) -> None:
    """Kubelet would end a sidecar that does not answer it, and the crowd could do that to all of them at once."""
    first, second = members = [
        Sidecar(lab, lab[name], [group(advskew=rank * 50, **STEADY)], metrics_address=f"0.0.0.0:{METRICS_PORT}")
        for rank, name in enumerate("ab")
    ]
    first.start().wait_state("MASTER")
    second.start().wait_for(lambda one: one["state"] == "BACKUP" and one["master"], "hears the master")
    wait_until(lambda: all("serving /metrics" in one.log() for one in members), 10, "pages are served")
    before = [one.group()["transitions"] for one in members]
    argv = [sys.executable, "-c", CROWD, first.host.address(), str(FLOOD_S), str(METRICS_PORT)]
    files = len(os.listdir(f"/proc/{first.pid}/fd"))
    crowd = lab["c"].namespace.start(argv, first.directory / "crowd")
    wait_until(lambda: len(os.listdir(f"/proc/{first.pid}/fd")) > files + 4, 10, "the crowd has arrived")
    asked = 0
    while crowd.poll() is None:
        assert healthy(first.host, "127.0.0.1"), f"kubelet, when it asked for the {asked + 1}th time"
        asked += 1
        time.sleep(0.2)
    assert asked > 5
    assert ([one.state for one in members], [one.group()["transitions"] for one in members]) == (
        ["MASTER", "BACKUP"],
        before,
    )


def healthy(host: Host, address: str) -> bool:
    """What a program on ``host`` is told at the address, within the time that kubelet has."""

    def get() -> bool:
        try:
            with urlopen(f"http://{address}:{METRICS_PORT}/healthz", timeout=5) as page:
                return bool(page.status == 200)
        except OSError:
            return False

    return host.namespace.call(get)
