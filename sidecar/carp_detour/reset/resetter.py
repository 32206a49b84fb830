"""The part of the detour that resets the TCP connections which this node has sent to a dead pod.

Conntrack lists these connections. Each is marked in ``waiting_rules.py``, so that the client's next
packet gets a reset, and a tickle (``tickles.py``) provokes that packet. A mark lasts only while the
host is gone. If the whole network was down and no client could be reached, the connections
therefore continue.
"""

import contextlib
import math
import time
from collections.abc import Iterable

from carp_common.documents.detour_view import View, packed
from carp_common.family import Family
from carp_common.kernel import conntrack
from carp_common.kernel.netfilter import Netfilter
from carp_common.objects.detour_report import DetourReport
from carp_detour.avoid.cleaner import connections_to
from carp_detour.avoid.translation import Target
from carp_detour.avoid.translator import Translator
from carp_detour.kernel.access import LINUX, Kernel
from carp_detour.kernel.features import Feature, Features
from carp_detour.kernel.table import KernelTable
from carp_detour.liveness.snapshot import HostSnapshot
from carp_detour.reset import tickles
from carp_detour.reset import waiting_rules as rules

_FIRST_RETRY_S = 2.0
_LAST_RETRY_S = 600.0
"""Clients that have not replied are tickled again after pauses that double up to this time.

Each round scans conntrack, and so notices when the last connection has expired.
"""
_LOST_ROUNDS_S = (0.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0)
"""When the clients of a rebooted host are tickled. A new master may still hold the first resets."""


class Resetter:
    """The ``Part`` that resets the clients of dead pods.

    ``translator`` is the part that routes new connections around dead pods. This part runs after it
    and uses its plan, so a client that reconnects gets a living pod.
    """

    def __init__(self, translator: Translator, kernel: Kernel = LINUX) -> None:
        self._translator = translator
        self._netfilter = kernel.connect()
        self._tables = {family: _ResetTable(self._netfilter, family) for family in rules.TABLES}
        self._view = View("")
        self._watched = frozenset[bytes]()
        self._problems: list[str] = []
        self._rounds: list[tuple[float, list[conntrack.Connection]]] = []
        """The connections to rebooted hosts, with each time at which their clients are tickled."""

    def update(self, view: View, snapshot: HostSnapshot) -> None:  # noqa: ARG002
        """Watch the Service addresses of the view.

        The dead pods come from the translator's plan.
        """
        if view is not self._view:
            self._view = view
            self._watched = frozenset(
                [*map(packed, view.addresses), *(frontend.address for frontend in view.frontends)]
            )
        self.tick()

    def tick(self) -> None:
        """Bring the rules of both address families up to date."""
        problems = []
        lost = self._lost_connections()
        for family, table in self._tables.items():
            watched = frozenset(
                address for address in self._watched if Family.of(address) == family
            )
            dead = frozenset(
                target
                for target in self._translator.plan.reset
                if target.is_tcp and Family.of(target.address) == family
            )
            try:
                table.reconcile(watched, dead)
                table.wake(
                    [rules.key_of(one) for one in lost if one.original.destination in watched]
                )
            except OSError as error:
                cause = table.features.explain(error, Feature.REJECT)
                problems.append(
                    f"clients of a dead pod are not reset, which needs Linux 5.10 or later: {cause}"
                )
            if table.is_refused:
                problems.append(tickles.REFUSED)
        self._problems = problems

    def _lost_connections(self) -> list[conntrack.Connection]:
        """Return the connections to rebooted hosts whose clients have to be woken now."""
        now = time.monotonic()
        if lost := self._translator.take_lost():
            limits = self._view.reset_limits()
            lost = [
                one for one in lost if one.is_open and limits[one.original.destination] != math.inf
            ]
            self._rounds += [(now + delay_s, lost) for delay_s in _LOST_ROUNDS_S]
        due = [one for at, connections in self._rounds if at <= now for one in connections]
        self._rounds = [(at, connections) for at, connections in self._rounds if at > now]
        return due

    @property
    def is_idle(self) -> bool:
        """Whether no client is to be reset or woken."""
        return not (self._translator.plan.reset or self._rounds or self._problems) and all(
            table.is_idle for table in self._tables.values()
        )

    def status(self) -> DetourReport:
        """Return the errors of the last update."""
        return DetourReport(problems=tuple(self._problems))

    def close(self, view: View | None) -> None:  # noqa: ARG002
        """Remove the rules."""
        with contextlib.closing(self._netfilter):
            for table in self._tables.values():
                table.reconcile(frozenset(), frozenset())


class _ResetTable:
    """The nftables table of one address family. All methods can raise OSError."""

    def __init__(self, netfilter: Netfilter, family: Family) -> None:
        self.features = Features(netfilter, family)
        self.is_refused = False
        """Whether the firewall has refused the tickles of clients that are still to be reset."""
        self._netfilter = netfilter
        self._family = family
        self._table = KernelTable(netfilter, rules.TABLES[family])
        self._dead: frozenset[Target] | None = None
        """The targets whose connections the table resets, or None if that is unknown."""
        self._to_reset: dict[bytes, conntrack.Connection] = {}
        """The connections that have not been reset yet, by their key in the table's sets."""
        self._retry_at = 0.0
        self._retry_s = _FIRST_RETRY_S

    @property
    def is_idle(self) -> bool:
        """Whether the table resets no connections."""
        return not (self._dead or self._to_reset)

    def reconcile(self, watched: frozenset[bytes], dead: frozenset[Target]) -> None:
        """Track the clients of the addresses ``watched``, and reset those of ``dead`` targets."""
        if not watched:
            self.is_refused = False
            self._table.remove()
            return
        if not self._table.has(watched):
            if not self._table.is_intact():
                self._dead = None  # The marks have gone with the table.
            self._table.write(watched, rules.build(self._family, watched))
        if self._to_reset:
            rules.LEASES[self._family].renew(self._netfilter, [self._family])
            self._delete_connections(tickles.elements(self._netfilter, self._family, rules.ENDED))
        if dead != self._dead:
            self._retry_s = _FIRST_RETRY_S
            self._reset(dead)
        elif self._to_reset and time.monotonic() > self._retry_at:
            self._retry_s = min(2 * self._retry_s, _LAST_RETRY_S)
            self._reset(dead)
        self.is_refused &= bool(self._to_reset)

    def wake(self, keys: list[bytes]) -> None:
        """Tickle the clients of these connections."""
        if keys:
            segments = tickles.for_connections(self._netfilter, self._family, keys)
            self.is_refused = tickles.wake(self._family, list(segments.values())) > 0

    def _reset(self, dead: frozenset[Target]) -> None:
        connections = connections_to(self._netfilter, dead)
        to_reset = {rules.key_of(one): one for one in connections if one.is_open}
        if dead != self._dead or not to_reset.keys() <= self._to_reset.keys():
            self._netfilter.commit(
                [
                    *rules.mark_for_reset(self._family, to_reset),
                    *rules.renew(self._family),
                ]
            )
        self._dead = dead
        self._to_reset = to_reset
        self._retry_at = time.monotonic() + self._retry_s
        self.wake(list(to_reset))

    def _delete_connections(self, keys: Iterable[bytes]) -> None:
        """Delete the conntrack entries of connections that have been reset.

        Some clients, such as NFS, reconnect from the same port. The old entry would send them to
        the dead pod again.
        """
        conntrack.delete_connections(
            self._netfilter, [self._to_reset.pop(key) for key in keys if key in self._to_reset]
        )
