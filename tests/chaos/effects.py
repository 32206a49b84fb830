"""Observes for each fault of ``chaos.plan`` whether it took effect.

One strike may miss, as when it deletes the address on a backup. A fault that always misses tests nothing.
"""

import contextlib
import os
import socket
import struct
import time
from datetime import datetime
from pathlib import Path

from chaos.evidence import arrivals
from lab.hosts.namespace import LabError

_FRAMES = list(range(50))
_RTMGRP_LINK = 0x1
_RTMGRP_ADDRESSES = 0x110
_RTM_NEWLINK = 16
_RTM_DELLINK = 17
_RTM_DELADDR = 21


def _holds(observe):
    return lambda world, member: contextlib.nullcontext(lambda: bool(observe(world, member)))


def _changes(observe):
    @contextlib.contextmanager
    def watch(world, member):
        before = observe(world, member)
        yield lambda: observe(world, member) != before

    return watch


def _output_changes(script):
    return _changes(lambda _, member: member.host.namespace.run("sh", "-c", f"({script}) | cksum"))


def _reported(groups, message_type, *, by_kernel=True):
    """Listen to netlink as the sidecar does, which may repair the damage before anybody could look."""

    @contextlib.contextmanager
    def watch(_, member):
        def has_arrived():
            with contextlib.suppress(BlockingIOError):
                while True:
                    data, (sender, _) = listener.recvfrom(65536, socket.MSG_DONTWAIT)
                    if struct.unpack_from("=4xH", data)[0] == message_type and (sender == 0) == by_kernel:
                        return True
            return False

        with member.host.namespace.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as listener:
            listener.setsockopt(270, 5, 1)  # SOL_NETLINK, NETLINK_NO_ENOBUFS: the first messages are enough.
            listener.bind((0, groups))
            yield has_arrived

    return watch


def _frames(are_affected, wait_s):
    def observe(world, member):
        ways = ((member.host, world.intruder), (world.intruder, member.host))
        return any(are_affected(arrivals(*way, len(_FRAMES), wait_s)) for way in ways)

    return _holds(observe)


def _is_stopped(_, member):
    return "State:\tT" in Path(f"/proc/{member.sidecar.pid}/status").read_text()


def _has_wrong_time(_, member):
    """The sidecar notes the time of each reload."""
    with contextlib.suppress(LabError, OSError):
        loaded = member.sidecar.request("reload")["loaded"]
        return abs(datetime.fromisoformat(loaded).timestamp() - time.time()) > 5
    return False


def _reloads(world, _):
    """The log is read, because a sidecar that another fault has stopped would not answer."""
    return sum(member.sidecar.log().count('"event": "config"') for member in world.members)


_ADDRESS_REMOVED = _reported(_RTMGRP_ADDRESSES, _RTM_DELADDR)
_LINK_REMOVED = _reported(_RTMGRP_LINK, _RTM_DELLINK)
_FRAMES_MISSING = _frames(lambda numbers: len(numbers) < len(_FRAMES), 0.001)

EFFECTS = {
    **dict.fromkeys(("kill", "kill-both"), _changes(lambda _, member: member.sidecar.running)),
    "stop": _holds(_is_stopped),
    "starve": _holds(lambda _, member: os.sched_getscheduler(member.sidecar.pid) == os.SCHED_IDLE),
    "state-lost": _changes(lambda _, member: member.sidecar.state_dir.exists()),
    "clock": _holds(_has_wrong_time),
    **dict.fromkeys(("unplug", "links"), _LINK_REMOVED),
    **dict.fromkeys(("address", "device", "device-down", "refuse", "own-address"), _ADDRESS_REMOVED),
    **dict.fromkeys(("mtu", "description", "bridge", "mac"), _output_changes("ip link show eth0")),
    "forged-report": _reported(_RTMGRP_LINK, _RTM_NEWLINK, by_kernel=False),
    "pods": _output_changes("ip route show root 10.244.0.0/16"),
    **dict.fromkeys(("sysctls", "no-arp"), _output_changes("cd /proc/sys/net/ipv4/conf; cat all/* eth0/* carp*/*")),
    "ruleset": _output_changes("nft --handle list ruleset | grep ^table"),
    **dict.fromkeys(("carrier", "loss", "one-way", "partition", "delay"), _FRAMES_MISSING),
    "reorder": _frames(lambda numbers: numbers != sorted(numbers), 0.05),
    "duplicate": _frames(lambda numbers: len(numbers) > len(set(numbers)), 0.05),
    "intruder": _holds(lambda world, _: world.intruder.held_addresses()),
    **dict.fromkeys(("reload", "key"), _changes(_reloads)),
}
"""Each gets the world and the first victim before the fault begins, and returns a context manager.

That yields a function, which tells just before the fault ends whether it has had its effect.
"""
