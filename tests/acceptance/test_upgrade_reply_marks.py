"""A node with routing rules for replies is upgraded and rolled back while it has a connection."""

import contextlib
import socket
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.pod import FedSidecar, document
from lab.hosts.sidecar import group
from lab.hosts.vlan import NETWORK, POD_PORT, build_with_index, leftovers
from lab.released import LAST_RELEASE, unpack

pytestmark = [pytest.mark.needs("netns", "ip", "nft"), pytest.mark.usefixtures("real_root")]

TODAY = Path(__file__).resolve().parents[2]
VERSION_0_9_0 = "a372eb57"
"""It has stored another reply mark for the interface index 8."""
ADDRESS = "198.51.100.10"
GROUP = group(interface="eth1", addresses=[ADDRESS], network=NETWORK, mac_address="Virtual")


def announce_departure(member, word):
    draft = member.agent_folder / "departure.new"
    draft.write_text(f"{word}\n")
    draft.replace(member.agent_folder / "departure")


def park(member):
    announce_departure(member, "replaced")
    assert member.stop() == 0
    assert member.host.held_addresses(ADDRESS)


@contextlib.contextmanager
def talking(client, server):
    """Keep sending both ways, also once after the block. Yields how long each round trip took."""
    waits_s, ends = [], threading.Event()

    def round_trip():
        began = time.monotonic()
        for sender, receiver in ((client, server), (server, client)):
            sender.sendall(b"?")
            assert receiver.recv(1) == b"?"
        waits_s.append(time.monotonic() - began)

    def talk():
        while not ends.wait(0.01):
            round_trip()
        round_trip()

    with ThreadPoolExecutor(1) as thread:
        done = thread.submit(talk)
        try:
            yield waits_s
        finally:
            ends.set()
        done.result()


@pytest.mark.parametrize("end", [park, FedSidecar.kill_all], ids=["parked", "killed"])
@pytest.mark.parametrize("commit, index", [(LAST_RELEASE, 7), (LAST_RELEASE, 8), (VERSION_0_9_0, 8)])
def test_an_upgrade_and_a_rollback_leave_no_old_rule_and_keep_a_connection(
    lab, tmp_path, commit, index, end, record_property
):
    """Only the last release is rolled back to. What an earlier one has left on the host must still be removed."""
    old = unpack(commit, tmp_path)
    build_with_index(lab, index)
    member = FedSidecar(lab, lab["a"])

    def start(tree):
        member.start(under=["env", f"PYTHONPATH={tree}/sidecar"])

    def routing():
        return sorted(leftovers(member.host))

    def marks():
        return {line.split()[4] for line in routing() if "fwmark" in line}

    def has_recorded_marks():
        """A sidecar writes that file in the background, and its successor removes only the rules in it."""
        recorded = b"".join(path.read_bytes() for path in member.state_dir.rglob("routes"))
        return all(struct.pack("=I", int(mark, 16)) in recorded for mark in marks())

    start(old)
    assert member.agent("reload", document(GROUP))["ok"]
    member.wait_state("MASTER", 30)
    with (
        lab["poda"].namespace.call(socket.create_server, ("", POD_PORT)) as listener,
        lab["far"].namespace.call(socket.create_connection, (ADDRESS, POD_PORT), 30) as client,
        listener.accept()[0] as server,
    ):
        server.settimeout(30)
        before, old_marks = routing(), marks()
        upgrade = TODAY, {"0xc0880001"} if index == 8 else old_marks
        for tree, expected in [upgrade, (old, old_marks)] if commit == LAST_RELEASE else [upgrade]:
            wait_until(has_recorded_marks, 30, "the sidecar has recorded its rules")
            with talking(client, server) as waits_s:
                end(member)
                start(tree)
                member.wait_state("MASTER", 30)
                wait_until(lambda expected=expected: marks() == expected, 10, "only the marks of this version remain")
            record_property(f"longest_wait_s with {tree.name}", round(max(waits_s), 2))
            assert len(routing()) == len(before)
        assert (routing() == before) == (commit == LAST_RELEASE)
    announce_departure(member, "removed")
    member.stop()
    assert routing() == []
