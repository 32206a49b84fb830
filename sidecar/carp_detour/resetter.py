"""The part that ends the TCP connections to dead pods, as far as their clients wait.

``kernel/waiting_rules`` explains how.
"""

__all__ = ["Resetter"]

import contextlib
import time
from collections.abc import Iterable
from typing import Any

from carp_common.detour_view import View, packed
from carp_common.kernel import conntrack
from carp_common.kernel.netfilter import Netfilter
from carp_detour.kernel import tickles
from carp_detour.kernel import waiting_rules as rules
from carp_detour.kernel.features import Feature, Features
from carp_detour.kernel.leases import fingerprint
from carp_detour.plan.snapshot import Verdicts
from carp_detour.plan.translation import Target
from carp_detour.translator import Translator, connections_to, target_of

_LOOK_AGAIN_S = 60.0
"""A host can be dead for days.

When conntrack has dropped the last of its connections, the lease may end.
"""


class Resetter:
    """A ``Part`` that comes after the translator, so that a client which connects again gets a
    living pod.
    """

    def __init__(self, translator: Translator) -> None:
        self._translator = translator
        self._netfilter = Netfilter()
        self._tables = {size: _Table(self._netfilter, size) for size in rules.TABLES}
        self._view = View("")
        self._watched = frozenset[bytes]()
        self._problems: list[str] = []

    def update(self, view: View, verdicts: Verdicts) -> None:  # noqa: ARG002  the plan of the translator follows from them
        if view is not self._view:
            self._view = view
            self._watched = frozenset(
                [*map(packed, view.addresses), *(frontend.address for frontend in view.frontends)]
            )
        self.renew()

    def renew(self) -> None:
        problems = []
        for size, table in self._tables.items():
            watched = frozenset(address for address in self._watched if len(address) == size)
            dead = frozenset(
                target
                for target in self._translator.plan.reset
                if target.is_tcp and len(target.address) == size
            )
            try:
                table.keep(watched, dead, self._translator.plan.watches)
            except OSError as error:
                cause = table.features.explain(error, Feature.REJECT)
                problems.append(
                    f"clients of a dead pod are not reset, which needs Linux 5.10 or later: {cause}"
                )
        self._problems = problems

    def status(self) -> dict[str, Any]:
        return {"problems": self._problems}

    def close(self, view: View | None) -> None:  # noqa: ARG002  these rules never outlast the process
        with contextlib.closing(self._netfilter):
            for table in self._tables.values():
                table.keep(frozenset(), frozenset())


class _Table:
    """The rules of one IP version. The methods raise OSError."""

    def __init__(self, netfilter: Netfilter, size: int) -> None:
        self.features = Features(netfilter, size)
        self._netfilter = netfilter
        self._size = size
        self._table = rules.TABLES[size]
        self._watched = frozenset[bytes]()
        self._dead: frozenset[Target] | None = None
        """None if it is unknown which connections the table resets."""
        self._doomed: dict[bytes, conntrack.Connection] = {}
        """Those that have not been reset yet."""
        self._look_at = 0.0
        self._fingerprint: list[bytes] = []

    def keep(
        self,
        watched: frozenset[bytes],
        dead: frozenset[Target],
        watches: frozenset[Target] = frozenset(),
    ) -> None:
        """``watches``: as in the ``Plan``."""
        found = fingerprint(self._netfilter, self._table)
        if found != self._fingerprint:
            self._watched = frozenset()
            self._dead = None
        if not watched:
            if found:
                self._netfilter.commit(self._table.remove())
            return
        if watched != self._watched:
            self._netfilter.commit(rules.build(self._size, watched))
            self._fingerprint = fingerprint(self._netfilter, self._table)
            self._watched = watched
        if dead != self._dead or (self._doomed and time.monotonic() > self._look_at):
            self._doom(dead, watches)
        elif self._doomed:
            rules.LEASES[self._size].renew(self._netfilter, [self._size])
            self._forget(tickles.elements(self._netfilter, self._size, rules.ENDED))

    def _doom(self, dead: frozenset[Target], watches: frozenset[Target]) -> None:
        doomed = (
            {
                rules.key_of(connection): connection
                for connection in connections_to(self._netfilter, dead)
            }
            if dead
            else {}
        )
        if dead != self._dead or not doomed.keys() <= self._doomed.keys():
            self._netfilter.commit(
                [*rules.mark_for_reset(self._size, doomed), *rules.renew(self._size)]
            )
        self._dead = dead
        self._doomed = doomed
        self._look_at = time.monotonic() + _LOOK_AGAIN_S
        if doomed:
            self._count_as_waiting(
                [key for key, connection in doomed.items() if target_of(connection) in watches]
            )
            waiting = {
                key: tickle
                for key, tickle in tickles.waiting_clients(self._netfilter, self._size).items()
                if key in doomed
            }
            self._forget(waiting)
            tickles.wake(self._size, list(waiting.values()))

    def _count_as_waiting(self, keys: list[bytes]) -> None:
        if keys:
            # The set may be full. Those that are in it still have to be woken.
            with contextlib.suppress(OSError):
                self._netfilter.commit(rules.count_as_waiting(self._size, keys))

    def _forget(self, keys: Iterable[bytes]) -> None:
        """Some clients, such as that of NFS, connect again from the same port.

        The old entry would lead them to the dead pod.
        """
        conntrack.delete_connections(
            self._netfilter, [self._doomed.pop(key) for key in keys if key in self._doomed]
        )
