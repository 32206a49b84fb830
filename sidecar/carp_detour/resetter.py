"""The part of the detour that resets TCP clients which are waiting for a dead pod.

Without a reset, such a client would wait for its own timeout. Idle connections are left alone until
their client sends something. ``kernel/waiting_rules.py`` explains how the kernel tells the two
apart.

The detour is the program on each node that keeps the connections of Services working. Its *view*
lists the cluster's Services and pods. A *target* identifies the connections through one Service
port to one pod. A *tickle* is an empty TCP segment that provokes a packet from a waiting client,
which the rules answer with the reset.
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
from carp_detour.plan.snapshot import HostSnapshot
from carp_detour.plan.translation import Target
from carp_detour.translator import Translator, connections_to, target_of

_RESCAN_S = 60.0
"""How often conntrack is scanned again while a host stays dead, which can be for days.

The scan notices when the host's last connection has expired. From then on, the timeout of the rules
(their lease) no longer has to be renewed.
"""


class Resetter:
    """The ``Part`` that resets waiting clients.

    ``translator`` is the part that routes new connections around dead pods. This part runs after it
    and uses its plan, so a client that reconnects gets a living pod.
    """

    def __init__(self, translator: Translator) -> None:
        self._translator = translator
        self._netfilter = Netfilter()
        self._tables = {
            address_length: _ResetTable(self._netfilter, address_length)
            for address_length in rules.TABLES
        }
        self._view = View("")
        self._watched = frozenset[bytes]()
        self._problems: list[str] = []

    def update(self, view: View, verdicts: HostSnapshot) -> None:  # noqa: ARG002
        """Watch the Service addresses of the view.

        The dead pods come from the translator's plan.
        """
        if view is not self._view:
            self._view = view
            self._watched = frozenset(
                [*map(packed, view.addresses), *(frontend.address for frontend in view.frontends)]
            )
        self.renew()

    def renew(self) -> None:
        """Bring the rules of both address families up to date."""
        problems = []
        for address_length, table in self._tables.items():
            watched = frozenset(
                address for address in self._watched if len(address) == address_length
            )
            dead = frozenset(
                target
                for target in self._translator.plan.reset
                if target.is_tcp and len(target.address) == address_length
            )
            try:
                table.reconcile(watched, dead, self._translator.plan.watches)
            except OSError as error:
                cause = table.features.explain(error, Feature.REJECT)
                problems.append(
                    f"clients of a dead pod are not reset, which needs Linux 5.10 or later: {cause}"
                )
        self._problems = problems

    def status(self) -> dict[str, Any]:
        """Return the errors of the last update."""
        return {"problems": self._problems}

    def close(self, view: View | None) -> None:  # noqa: ARG002
        """Remove the rules."""
        with contextlib.closing(self._netfilter):
            for table in self._tables.values():
                table.reconcile(frozenset(), frozenset())


class _ResetTable:
    """The nftables table of one address family. All methods can raise OSError."""

    def __init__(self, netfilter: Netfilter, address_length: int) -> None:
        self.features = Features(netfilter, address_length)
        self._netfilter = netfilter
        self._address_length = address_length
        self._table = rules.TABLES[address_length]
        self._watched = frozenset[bytes]()
        self._dead: frozenset[Target] | None = None
        """The targets whose connections the table resets, or None if that is unknown."""
        self._to_reset: dict[bytes, conntrack.Connection] = {}
        """The connections that have not been reset yet, by their key in the table's sets."""
        self._rescan_at = 0.0
        self._fingerprint: list[bytes] = []

    def reconcile(
        self,
        watched: frozenset[bytes],
        dead: frozenset[Target],
        api_servers: frozenset[Target] = frozenset(),
    ) -> None:
        """Make the table track the clients of ``watched``, and reset those of the ``dead`` targets.

        ``watched`` are Service addresses. ``api_servers`` are the targets whose clients are reset
        even if they seem idle, because a watch of the Kubernetes API only listens.
        """
        current_fingerprint = fingerprint(self._netfilter, self._table)
        if current_fingerprint != self._fingerprint:
            self._watched = frozenset()
            self._dead = None
        if not watched:
            if current_fingerprint:
                self._netfilter.commit(self._table.remove())
            return
        if watched != self._watched:
            self._netfilter.commit(rules.build(self._address_length, watched))
            self._fingerprint = fingerprint(self._netfilter, self._table)
            self._watched = watched
        if dead != self._dead or (self._to_reset and time.monotonic() > self._rescan_at):
            self._mark_for_reset(dead, api_servers)
        elif self._to_reset:
            rules.LEASES[self._address_length].renew(self._netfilter, [self._address_length])
            self._delete_connections(
                tickles.elements(self._netfilter, self._address_length, rules.ENDED)
            )

    def _mark_for_reset(self, dead: frozenset[Target], api_servers: frozenset[Target]) -> None:
        connections = connections_to(self._netfilter, dead) if dead else []
        to_reset = {rules.key_of(connection): connection for connection in connections}
        if dead != self._dead or not to_reset.keys() <= self._to_reset.keys():
            self._netfilter.commit(
                [
                    *rules.mark_for_reset(self._address_length, to_reset),
                    *rules.renew(self._address_length),
                ]
            )
        self._dead = dead
        self._to_reset = to_reset
        self._rescan_at = time.monotonic() + _RESCAN_S
        if to_reset:
            self._count_as_waiting(
                [
                    key
                    for key, connection in to_reset.items()
                    if target_of(connection) in api_servers
                ]
            )
            waiting = {
                key: tickle
                for key, tickle in tickles.waiting_clients(
                    self._netfilter, self._address_length
                ).items()
                if key in to_reset
            }
            self._delete_connections(waiting)
            tickles.wake(self._address_length, list(waiting.values()))

    def _count_as_waiting(self, keys: list[bytes]) -> None:
        if keys:
            # The set may be full. The clients that are already in it still have to be woken.
            with contextlib.suppress(OSError):
                self._netfilter.commit(rules.count_as_waiting(self._address_length, keys))

    def _delete_connections(self, keys: Iterable[bytes]) -> None:
        """Delete the conntrack entries of connections that have been reset.

        Some clients, such as NFS, reconnect from the same port. The old entry would send them to
        the dead pod again.
        """
        conntrack.delete_connections(
            self._netfilter, [self._to_reset.pop(key) for key in keys if key in self._to_reset]
        )
