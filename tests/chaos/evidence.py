"""Observations with which a fault shows that it took effect. A fault without effect would pass every check."""

import contextlib
import socket
import time

from lab.hosts.namespace import LabError

_ETHERTYPE = 0x88B5
"""IEEE 802 reserves it for experiments. Unlike a ping, such a frame changes no neighbor cache."""


def require(holds, what):
    """Raise LabError unless ``holds`` is true."""
    if not holds:
        raise LabError(f"a fault had no effect: expected that {what}")


def arrivals(sender, receiver, count, wait_s, interface="eth0"):
    """Broadcast numbered frames, and return the numbers that reach ``receiver`` within ``wait_s``, in their order."""
    with (
        sender.namespace.socket(socket.AF_PACKET, socket.SOCK_DGRAM) as sending,
        receiver.namespace.socket(socket.AF_PACKET, socket.SOCK_DGRAM, socket.htons(_ETHERTYPE)) as receiving,
    ):
        for number in range(count):
            with contextlib.suppress(OSError):  # The link may be down.
                sending.sendto(bytes([number]), (interface, _ETHERTYPE, 0, 0, b"\xff" * 6))
        time.sleep(wait_s)
        numbers = []
        with contextlib.suppress(BlockingIOError):
            while True:
                numbers.append(receiving.recv(1, socket.MSG_DONTWAIT)[0])
        return numbers


def reaches(sender, receiver, wait_s, interface="eth0"):
    """Return whether a frame gets from one host to another within ``wait_s``."""
    return bool(arrivals(sender, receiver, 1, wait_s, interface))
