"""Decides which conntrack entries at a virtual IP are stale, and have to be deleted.

A master forwards a packet to a former master only if its own conntrack does not know the
connection. But an entry outlives its connection: by two minutes if the connection was closed, and
by five days if the address moved away first. If a client reuses the port at the next master, the
old entry would capture the new connection after a further move, and the client would hang or be
reset.

Each role therefore deletes such entries:

- A former master deletes each entry when its connection has ended.
- A backup deletes all entries once it has no connection left.
- A new master deletes what it had no time for in the other roles, when it begins to forward. That
  also covers the entries that arise before its rules exist, when a socket in TIME_WAIT answers a
  packet that was meant for the former master.

These decisions apply only to entries that have no socket on this host (``entries.py``). An entry is
*liberal* if conntrack accepts any sequence number for it. That is so if conntrack has missed the
handshake, or if the connection was open at the start of a draining. A takeover also makes the
entries of containers liberal (``kernel/forwarded_connections.py``).
"""

import contextlib
import functools
from enum import Enum, auto
from pathlib import Path

from carp_common.family import Family
from carp_common.kernel.conntrack import Connection
from carp_common.kernel.ip_rules import LOOPBACK_INDEX
from carp_common.kernel.routes import next_hop

_FORWARDING = {
    Family.IPV4: Path("/proc/sys/net/ipv4/ip_forward"),
    Family.IPV6: Path("/proc/sys/net/ipv6/conf/all/forwarding"),
}


class Action(Enum):
    """What to do with a conntrack entry."""

    KEEP = auto()
    DELETE = auto()
    DELETE_IF_SERVED = auto()
    """Delete the entry if this host was the server, which takes a route lookup (``Origins``)."""


def is_translated(entry: Connection) -> bool:
    """Return whether DNAT has changed the destination, as for the published port of a container."""
    return entry.reply.source != entry.original.destination or (
        entry.reply.source_port != entry.original.destination_port
    )


def on_master(entry: Connection, *, is_inherited: bool, is_kept: bool) -> Action:
    """Return whether a new master keeps or deletes a conntrack entry.

    ``is_inherited`` says that the previous master has listed the connection, and ``is_kept`` that
    this host may still have had it at the takeover. A connection that this host has just accepted
    is neither liberal nor inherited. It may have no socket yet, if the server uses deferred accept.
    """
    if is_translated(entry) and not entry.has_ended:
        return Action.DELETE if entry.is_liberal and is_inherited and not is_kept else Action.KEEP
    if entry.is_liberal:  # If this host only routed the connection, it has seen the handshake.
        return Action.DELETE
    return Action.DELETE_IF_SERVED if is_inherited else Action.KEEP


class Origins:
    """Distinguishes the conntrack entries from this host's time as master from other entries.

    The other traffic comes from this host's programs, or from containers and networks that it
    routes for, and goes to the current master. An instance caches its route lookups.
    """

    def __init__(self) -> None:
        self._device_of = functools.cache(_device_of)
        self._forwards = functools.cache(_forwards)

    def was_served_here(self, entry: Connection, link: int = 0) -> bool:
        """Return whether this host has the entry only because it has been master. This blocks.

        A master has to give the interface of the virtual IPs as ``link``, because they are local.
        """
        source = self._device_of(entry.original.source)
        destination = link or self._device_of(entry.original.destination)
        may_be_routed = source != destination and self._forwards(len(entry.original.source))
        return LOOPBACK_INDEX not in (source, destination) and not may_be_routed


def _device_of(address: bytes) -> int | None:
    with contextlib.suppress(OSError):
        return next_hop(address)[0]
    return None


def _forwards(family: Family) -> bool:
    return _FORWARDING[family].read_text().strip() != "0"
