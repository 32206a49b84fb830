"""Finds the writes that a host has confirmed while it was not the master. It does no I/O.

The programs are observed from outside, so the same rule holds for kubecarp and for keepalived. A host is the master
while it has the address, until another host gets the address and confirms a write. A backup that is cut off from all
clients thus replaces no host, and a master that wakes from a pause has been replaced, whatever its own state is.
"""

from typing import NamedTuple

NOISE = 3
"""This many writes can be on their way at the moment of a handover."""


class Write(NamedTuple):
    """A write whose confirmation has reached the client."""

    at_s: float
    host: str


class Change(NamedTuple):
    """The kernel of a host has added, renewed or removed the address."""

    at_s: float
    host: str
    has_address: bool


def stray_writes(writes, changes):
    """Return those of the writes that were not confirmed by the master."""
    holders = set()
    serving = []
    """The holders that have confirmed a write, in the order in which they began to."""
    strays = []
    for event in sorted([*writes, *changes], key=lambda event: event.at_s):
        host = event.host
        if isinstance(event, Write):
            if host in holders and host not in serving:
                serving.append(host)
            if serving[-1:] != [host]:
                strays.append(event)
        elif event.has_address:
            holders.add(host)
        else:
            holders.discard(host)
            serving = [other for other in serving if other != host]
    return strays
