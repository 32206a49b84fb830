"""Tests that settled groups take the short way for their adverts, and that nobody can tell."""

import errno
from collections import Counter
from typing import NamedTuple
from unittest.mock import Mock

import pytest

from carp_common.kernel.frames import GROUP_MAC_IPV4, PROTOCOL_CARP
from carp_protocol.packets.header import checksum
from carp_protocol.packets.strict import Extension
from carp_sidecar.group.fast_path import FastPath
from lab.hosts.sidecar import group
from lab.traffic.attacker import refitted
from virtual import random_faults
from virtual.host import CHECK
from virtual.interruptions import WAITING
from virtual.world import World

_PAYLOAD_AT = 34
_EXTRAS = (
    {"sync_group": "both"},
    {"detection": "DeadTime"},
    {"hook": ["/hook"]},
    {"peers": {"mode": "Unicast"}},
    {"advertisement_interval": "500ms", "preemption": {"enabled": True, "delay": "2s"}},
)


@pytest.fixture
def taken(monkeypatch):
    """Counts the adverts that have taken the short way. It is closed on the hosts in ``taken.closed_on``."""
    counts = Counter()
    counts.closed_on = ""

    def count(method):
        def call(self, *arguments):
            is_open = self._group.services.loop.kernel.name not in counts.closed_on
            is_taken = is_open and method(self, *arguments)
            counts[method.__name__] += is_taken
            return is_taken

        monkeypatch.setattr(FastPath, method.__name__, call)

    count(FastPath.advertise)
    count(FastPath.receive)
    return counts


class Record(NamedTuple):
    """All that other hosts, users and clients could observe."""

    frames: list
    events: list
    statuses: list
    client: list


def configure(host, seed):
    """Give the host up to six groups that differ in key, members, family, MAC, mode and preemption."""
    extra = _EXTRAS[seed % len(_EXTRAS)]
    if "peers" in extra:
        others = [f"10.77.0.{number}" for number in (1, 2, 3) if number != host.number]
        extra = {"peers": extra["peers"] | {"addresses": others}}
    kinds = [
        {"health_checks": [CHECK | {"period": "1s"}]},
        {"addresses": ["fd77::65"], "virtual_mac": False},
        {"preemption": {"enabled": True}},
        extra,
        extra,
    ]
    if host.name != "c":
        password = {"mode": "Compatible", "key_file": host.write_key("a-long-password-19c", "password")}
        kinds.append({"authentication": password, "advertisement_interval": "1s"} if seed % 2 else {})
    groups = []
    for number, kind in enumerate(kinds):
        fields = {
            "addresses": [f"10.77.0.{100 + number}"],
            "advskew": 16 * ((host.number - 1 + number // 3) % 3),
            "authentication": {"mode": "Strict", "key_file": host.write_key(f"{number:02x}9f" * 16, f"key{number}")},
        }
        groups.append(group(f"g{number}", number + 1, **fields | kind))
    return host.configure(*groups)


def play(directory, seed):
    """Cause the random faults of this seed, and record the status of all hosts every second meanwhile."""
    directory.mkdir()
    statuses = []

    def record_status():
        statuses.extend(one for host in world.hosts if host.daemon for one in host.status()["groups"])
        world.clock.after(1.0, record_status)

    with World(directory, seed) as world:
        for host in world.add_hosts(3):
            configure(host, seed).start()
            world.run(0.0371)  # Events of the same instant have no defined order.
        world.run(2)
        record_status()
        world.run(2)
        random_faults.play_faults(world, per_s=2 if seed % 3 else 0.5)
        frames = sorted((at, port.number, frame) for at, port, frame in world.lan.frames)
        events = [event for host in world.hosts for event in host.events]
        return Record(frames, events, statuses, list(world.client().history))


@pytest.mark.parametrize("seed", [1, 0, *range(2, max(len(_EXTRAS), len(random_faults.SEEDS)))])
@pytest.mark.slow
def test_the_short_way_changes_nothing_under_random_faults(tmp_path, taken, seed):
    taken.closed_on = "abc"
    ordinary = play(tmp_path / "ordinary", seed)
    assert not taken.total()
    taken.closed_on = ""
    short = play(tmp_path / "short", seed)
    for name, expected, actual in zip(Record._fields, ordinary, short, strict=True):
        for one, other in zip(expected, actual, strict=True):
            assert other == one, name
    assert min(taken["advertise"], taken["receive"]) > 100


def adverts(world, host):
    frames = (frame for _, port, frame in world.lan.frames if port is host.port())
    return [frame for frame in frames if frame[:6] == GROUP_MAC_IPV4 and frame[23] == PROTOCOL_CARP]


@pytest.mark.parametrize("fields", [{}, {"addresses": ["fd77::65"]}, {"hook": ["/hook"]}, {"sync_group": "all"}])
def test_every_advert_of_an_idle_group_takes_the_short_way(world, taken, fields):
    a, *_ = world.start_group(3, **fields)
    world.run(5)
    a.wait_for_advert()
    world.run(0.01)
    taken.clear()
    sent = a.group()["adverts"]["sent"]
    for _ in range(10):
        world.run(1)
        for host in world.hosts:
            host.status()
    sent = a.group()["adverts"]["sent"] - sent
    assert (taken["advertise"], taken["receive"]) == (sent, 2 * sent)


def test_a_backup_preempts_although_no_advert_has_changed(world):
    a, b = world.add_hosts(2)
    preemption = {"enabled": True, "delay": "8s"}
    world.start_in_order(a.configure(group(advskew=50)), b.configure(group(advskew=0, preemption=preemption)))
    assert world.until(lambda: b.state == "MASTER") == pytest.approx(6, abs=0.3)


def test_a_settled_master_steps_down_while_it_cannot_send_and_can_be_master_afterwards(world, monkeypatch):
    a, b = world.start_group(2)
    world.run(3)
    with monkeypatch.context() as firewall:
        firewall.setattr(a.loop, "before_send", Mock(side_effect=PermissionError(errno.EPERM, "dropped")))
        world.until(lambda: a.state != "MASTER")
        assert a.group()["reason"] == "address-failed"
        world.run(1)
    b.stop()
    world.run(3)
    assert (world.masters(), a.group()["warnings"]) == ("a", [])


def test_a_settled_backup_accepts_no_damaged_or_old_advert(world):
    a, b = world.start_group(2)
    a.wait_for_advert()
    world.run(0.01)
    b.cut()
    a.wait_for_advert()
    world.run(0.01)
    *old, new = adverts(world, a)
    bad = [*old, *(new[:length] for length in range(len(new))), refitted(new + bytes(2), {})]
    for bit in range(8 * (len(new) - _PAYLOAD_AT)):
        flipped = (int.from_bytes(new) ^ 1 << bit).to_bytes(len(new))
        bad += {flipped, with_carp_checksum(flipped)} - {new}
    sockets = b.daemon._runners["web"].sender.interface.sockets
    # The ordinary way would end the settled state after the first of them.
    assert not any(b.loop.call(sockets._deliver_expected, frame) for frame in bad)
    assert [b.loop.call(sockets._deliver_expected, new) for _ in range(2)] == [True, False]


def with_carp_checksum(frame):
    packet = frame[_PAYLOAD_AT:]
    return frame[:_PAYLOAD_AT] + packet[:6] + checksum(packet[:6] + packet[8:]).to_bytes(2) + packet[8:]


def test_a_pause_between_signing_and_sending_lets_only_one_outdated_advert_out(world):
    vhids = (1, 4, 9)  # They share a phase.
    for host in world.add_hosts(2):
        host.configure(*(group(f"g{n}", n, addresses=[f"10.77.0.{100 + n}"], advskew=host.number) for n in vhids))
    a, _ = world.start_in_order(*world.hosts)
    world.run(3.1)  # The next packet is then an advert, and no poll of the backups.
    world.lan.frames.clear()
    a.freeze_before_next_advert(2)
    world.run(2.3)
    # An advert says for how long its sender has been master, and so when it was signed.
    first = {frame[_PAYLOAD_AT + 1]: frame for frame in reversed(adverts(world, a))}
    outdated, *others = sorted(
        Extension.decode_untrusted(one[_PAYLOAD_AT + 36 :]).master_for_ms for one in first.values()
    )
    assert [round((one - outdated) / 1000) for one in others] == [2, 2]


def test_an_advert_that_a_pause_has_outdated_does_not_shorten_the_silence(world):
    """The pause begins when the first of three signed adverts is sent, so the others have been silent for longer."""
    for host in world.add_hosts(2):
        fields = WAITING | {"hook": ["/hook"], "advskew": host.number}
        host.configure(*(group(f"g{vhid}", vhid, addresses=[f"10.77.0.{100 + vhid}"], **fields) for vhid in (1, 4, 9)))
    a, _ = world.start_in_order(*world.hosts)
    world.run(8)
    a.freeze_before_next_advert(2.9)
    world.run(9)
    assert sorted(world.masters(name) for name in ("g1", "g4", "g9")) == ["a", "b", "b"]
