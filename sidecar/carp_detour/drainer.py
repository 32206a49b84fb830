"""Keeps *older connections* alive: those that were opened before their address moved.

``kernel/ring_rules`` explains how.
"""

__all__ = ["Drainer"]

import contextlib
import math
import threading
import time
from ipaddress import ip_address
from pathlib import Path
from typing import Any

from carp_common.detour_view import View, packed
from carp_common.kernel.netfilter import Netfilter
from carp_detour.departure import is_replaced
from carp_detour.kernel import probe_rules, ring_rules, segments, tickles
from carp_detour.kernel.draining_counter import DrainingCounter
from carp_detour.kernel.features import Feature, Features
from carp_detour.kernel.leases import fingerprint
from carp_detour.kernel.uplink import Uplink, address_changes, find_uplink, local_addresses
from carp_detour.part import RENEW_S
from carp_detour.plan import claims
from carp_detour.plan.ring import Ring, addresses_with_lost_connections, handover_warnings, ring_of
from carp_detour.plan.slots import spread_candidates
from carp_detour.plan.snapshot import Verdicts

_LISTEN_S = 0.9
"""The first rules wait this long for all claims and trials.

Rules that skip a claimant would reset its older connections.
"""
_CLOSE_S = 5.0


class Drainer:
    """A ``Part``.

    It works in a thread, because the translation must not wait for a count of connections.
    """

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._netfilter = Netfilter()
        self._tables = {size: _Table(self._netfilter, size) for size in ring_rules.TABLES}
        self._count = DrainingCounter(self._netfilter)
        self._given = self._planned = View(""), Verdicts()
        self._rings: dict[int, Ring] = {}
        self._services = frozenset[bytes]()
        self._with_slots = set[bytes]()
        self._status: dict[str, Any] = {}
        self._warnings: list[str] = []
        self._warned_for: tuple[object, ...] = ()
        self._is_closed = self._has_counted = False
        self._due = threading.Event()
        self._thread = threading.Thread(target=self._run, name="older", daemon=True)

    def update(self, view: View, verdicts: Verdicts) -> None:
        self._given = view, verdicts
        if self._thread.ident is None:
            self._thread.start()
            threading.Thread(target=self._follow_addresses, name="addresses", daemon=True).start()
        self._due.set()

    def renew(self) -> None:
        self._due.set()

    def status(self) -> dict[str, Any]:
        return dict(self._status)

    def close(self, view: View | None) -> None:
        """If another pod follows, the rules stay.

        This node has just handed its addresses over, and needs them most now.
        """
        del view
        self._is_closed = True
        self._due.set()
        if self._thread.is_alive():
            self._thread.join(_CLOSE_S)
        self._netfilter.close()
        with contextlib.closing(Netfilter()) as netfilter:
            tables = [_Table(netfilter, size) for size in ring_rules.TABLES]
            if any(table.exists() for table in tables) and not is_replaced(self._folder):
                for table in tables:
                    table.remove()

    def _run(self) -> None:
        while self._due.wait() and not self._is_closed:
            self._due.clear()
            try:
                self._status = self._work(*self._given, time.monotonic())
            except Exception as error:  # noqa: BLE001  the status shows a defect, and the next second brings another attempt
                self._status = {"problems": [f"open connections may break in a handover: {error}"]}
        with contextlib.suppress(OSError):  # The rules that stand are nearly as good.
            self._leave_rules()

    def _follow_addresses(self) -> None:
        """The other nodes need the claim of a new master before it can hand over or die."""
        with contextlib.suppress(OSError):  # The renewal of each second finds the addresses too.
            for _ in address_changes():
                self._due.set()

    def _work(self, view: View, verdicts: Verdicts, now: float) -> dict[str, Any]:
        self._plan(view, verdicts)
        addresses = local_addresses() if self._rings else []
        held = self._services.intersection(address for _, address in addresses)
        # Clients wait for the rules, and a count can take long. Until it is done, this node claims
        # what it had before.
        if self._has_counted:
            self._keep_tables(addresses, held, now)
        self._count.refresh(self._services, held, self._with_slots)
        self._has_counted = bool(self._services)
        problems = self._keep_tables(addresses, held, now)
        rings = [table.ring for table in self._tables.values() if table.ring]
        status = {
            "olderConnections": self._count.left,
            "hasAddresses": self._count.has_addresses,
            "neighbors": [str(ip_address(ring.neighbor)) for ring in rings if ring.neighbor],
            "problems": problems,
        }
        # The commands that move an address read only the warnings.
        warnings = problems + self._handover_warnings(view, verdicts, rings, held)
        return status | ({"handoverWarnings": warnings} if warnings else {})

    def _handover_warnings(
        self, view: View, verdicts: Verdicts, rings: list[Ring], held: frozenset[bytes]
    ) -> list[str]:
        """Finding them looks at every address and node, which is too much for each second."""
        if (given := (view, verdicts, rings, held)) != self._warned_for:
            found = (
                warning
                for ring in rings
                for warning in handover_warnings(view, verdicts, ring, held)
            )
            self._warnings = list(dict.fromkeys(found))
            self._warned_for = given
        return self._warnings

    def _plan(self, view: View, verdicts: Verdicts) -> None:
        if view is self._planned[0] and verdicts is self._planned[1]:
            return
        self._rings = _rings_of(view, verdicts)
        self._services = frozenset().union(*(ring.services for ring in self._rings.values()))
        self._with_slots = _may_get_slots(view)
        self._planned = view, verdicts

    def _keep_tables(
        self, addresses: list[tuple[int, bytes]], held: frozenset[bytes], now: float
    ) -> list[str]:
        """Returns the problems."""
        problems = []
        for size, table in self._tables.items():
            in_use = (address for address in self._count.in_use | held if len(address) == size)
            claimed = claims.of_addresses(
                in_use, (address for address in held if len(address) == size)
            )
            try:
                table.keep(self._rings.get(size), claimed, addresses, now)
            except OSError as error:
                cause = table.features.explain(error, Feature.DUP, Feature.FIB)
                version = 4 if size == 4 else 6
                problems.append(
                    f"open connections over IPv{version} are reset in a move, because {cause}"
                )
        return problems

    def _leave_rules(self) -> None:
        """The last rules have to serve the claims that begin while no process runs here."""
        view, verdicts = self._given
        self._rings = _rings_of(view, verdicts, is_last=True)
        addresses = local_addresses()
        held = self._services.intersection(address for _, address in addresses)
        self._keep_tables(addresses, held, time.monotonic())


def _rings_of(view: View, verdicts: Verdicts, *, is_last: bool = False) -> dict[int, Ring]:
    return {
        size: ring
        for size in view.sizes()
        if (ring := ring_of(view, verdicts, size, is_last=is_last))
    }


def _may_get_slots(view: View) -> set[bytes]:
    """The spread addresses that this node may serve without having them."""
    if view.problem:  # Without the pods, this node cannot know whether the master gives it slots.
        return {packed(address) for spread in view.spread for address in spread.addresses}
    return {packed(offer.address) for offer in spread_candidates(view) if view.node in offer.nodes}


class _Table:
    """The rules of one IP version. The methods raise OSError."""

    def __init__(self, netfilter: Netfilter, size: int) -> None:
        self.ring: Ring | None = None
        """As it is in the kernel."""
        self.features = Features(netfilter, size)
        self._written: tuple[Ring, Uplink, claims.Claims] | None = None
        self._netfilter = netfilter
        self._size = size
        self._table = ring_rules.TABLES[size]
        self._fingerprint: list[bytes] = []
        self._begin_at = math.inf
        self._rehearse_at = 0.0

    def exists(self) -> bool:
        return self._netfilter.finds(self._table.find())

    def remove(self) -> None:
        self.ring = None
        self._written = None
        self._begin_at = math.inf
        if self.exists():
            self._netfilter.commit(self._table.remove())

    def keep(
        self,
        ring: Ring | None,
        claimed: claims.Claims,
        addresses: list[tuple[int, bytes]],
        now: float,
    ) -> None:
        """Write the rules if they differ or are gone, and otherwise renew their leases.

        Without a ring, remove them.
        """
        if ring is None:
            self.remove()
            return
        # At first this node only listens, and the rules of the former pod go on working.
        if self._begin_at == math.inf:
            self._netfilter.commit(ring_rules.listen(ring))
            self._begin_at = now + _LISTEN_S
        if now < self._begin_at:
            return
        before = self.ring
        self._write(ring, find_uplink(ring.own, addresses), claimed)
        if before:
            self._wake_clients(addresses_with_lost_connections(before, ring), addresses)
        if ring.neighbor and now >= self._rehearse_at:
            self._rehearse(ring, ring.neighbor, now)

    def _write(self, ring: Ring, uplink: Uplink, claimed: claims.Claims) -> None:
        wanted = ring, uplink, claimed
        if (
            wanted == self._written
            and fingerprint(self._netfilter, self._table) == self._fingerprint
        ):
            ring_rules.LEASES[self._size].renew(self._netfilter, [self._size])
            if ring.awaited:
                ring_rules.AWAITING[self._size].renew(self._netfilter, [self._size])
            return
        self._netfilter.commit(ring_rules.build(ring, uplink, claimed, self.features.copier()))
        self.ring = ring
        self._written = wanted
        self._fingerprint = fingerprint(self._netfilter, self._table)

    def _wake_clients(self, cut: frozenset[bytes], addresses: list[tuple[int, bytes]]) -> None:
        """Only the master wakes them.

        It would take the reply to another node's tickle for the sign that a client has got its
        answer.
        """
        held = cut.intersection(address for _, address in addresses)
        if held:
            waiting = tickles.waiting_clients(self._netfilter, self._size)
            tickles.wake(
                self._size, [tickle for tickle in waiting.values() if tickle.source in held]
            )

    def _rehearse(self, ring: Ring, neighbor: bytes, now: float) -> None:
        """Shows the firewall of this node a packet like a copy (``call_rules``).

        Any port of a Service does for that.
        """
        self._rehearse_at = now + RENEW_S / 2
        without_ports = min(ring.services), 0, 0
        address, _, port = min(ring.ports, default=without_ports)
        segments.send(self._size, [probe_rules.firewall_test_segment(address, port)], via=neighbor)
