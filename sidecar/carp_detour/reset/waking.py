"""Decides when the master of an address wakes all its clients, because some may be lost.

A connection depends on the node of its pod, and on the node with its conntrack entry, which may be
a former master or one of the nodes of a spread address. The master does not know which connection
depends on which node, and does not need to. It sends every client a tickle. The reply travels like
any other packet of that client, so it gets a reset if the connection is lost, and only then.

The clients of an address are woken after each *loss*:

- Any host has been gone for the ``resetAfter`` of the address, or has rebooted.
- The ring (``ring.py``) has been unable to reach a node with connections for that long.
- A port is no longer stranded, because it has another pod or has waited long enough.

While such a node may still return, the reply of one of its clients would be reset or dropped. So
the address waits until that is decided.
"""

import math
from collections.abc import Mapping, Sequence

from carp_common.documents.detour_view import FrontendKey, View, packed
from carp_detour.forward.ring import Ring
from carp_detour.liveness.snapshot import HostSnapshot

_ROUNDS_S = (0.2, 2.5)
"""When the clients are woken, counted from the loss.

Each node notices a loss by itself, and resets no reply before it has. The first round waits for
the usual difference between the nodes, and the second is for a node that was busy.
"""

_Dependency = tuple[bytes, str]
"""A packed virtual IP, and the name of a host on which its connections may depend."""


class WakePlanner:
    """Schedules the rounds of tickles. ``default_s`` is the detour's own ``resetAfter``."""

    def __init__(self, default_s: float) -> None:
        self._default_s = default_s
        self._losses: set[_Dependency] = set()
        self._unreachable_since: dict[_Dependency, float] = {}
        self._stranded: set[FrontendKey] = set()
        self._rounds: dict[bytes, list[float]] = {}
        """The times of the remaining rounds of each address."""

    @property
    def is_waiting(self) -> bool:
        """Whether a round is scheduled, so that ``step`` should be called often."""
        return bool(self._rounds)

    @property
    def is_idle(self) -> bool:
        """Whether the result of ``step`` does not depend on the time."""
        return not (self._rounds or self._unreachable_since)

    def step(
        self,
        view: View,
        snapshot: HostSnapshot,
        rings: Sequence[Ring],
        held: frozenset[bytes],
        now: float,
    ) -> frozenset[bytes]:
        """Return those of this node's addresses, ``held``, whose clients are to be woken now.

        Backups schedule the rounds too, because the address may arrive before they are due.
        """
        all_limits = view.reset_limits()
        limits = {
            address: all_limits[address]
            for address in map(packed, view.addresses)
            if all_limits[address] != math.inf
        }
        self._unreachable_since = {
            (address, name): self._unreachable_since.get((address, name), now)
            for address, name in _unreachable(view, rings)
            if address in held and address in limits
        }
        losses = _gone(snapshot, limits)
        for (address, name), since in self._unreachable_since.items():
            limit_s = limits[address]
            if now - since >= (self._default_s if limit_s is None else limit_s):
                losses.add((address, name))
        stranded = set[FrontendKey]().union(*(ring.stranded for ring in rings))
        affected = {address for address, _ in losses - self._losses}
        affected.update(address for address, _, _ in self._stranded - stranded)
        for address in affected:
            self._rounds[address] = [now + delay_s for delay_s in _ROUNDS_S]
        self._losses = losses
        self._stranded = stranded
        undecided = {address for address, _ in self._unreachable_since.keys() - losses}
        undecided.update(*(ring.awaited for ring in rings))
        return held.intersection(self._take_due(undecided, now), limits)

    def _take_due(self, undecided: set[bytes], now: float) -> list[bytes]:
        due = [
            address
            for address, times in self._rounds.items()
            if times[0] <= now and address not in undecided
        ]
        for address in due:
            planned_at, *later = self._rounds.pop(address)
            if later:
                self._rounds[address] = [now + time - planned_at for time in later]
        return due


def _gone(snapshot: HostSnapshot, limits: Mapping[bytes, float | None]) -> set[_Dependency]:
    hosts = {
        limit_s: [
            name
            for name, host in snapshot.hosts.items()
            if host.has_rebooted or host.is_gone(limit_s)
        ]
        for limit_s in set(limits.values())
    }
    return {(address, name) for address, limit_s in limits.items() for name in hosts[limit_s]}


def _unreachable(view: View, rings: Sequence[Ring]) -> set[_Dependency]:
    lost = [pair for ring in rings for pair in ring.lost]
    if not lost:
        return set()
    names = {packed(address): host.name for host in view.hosts for address in host.addresses}
    return {(address, names.get(node, "")) for address, node in lost}
