"""Keeps *older connections* alive: those that were opened before their address moved. ``kernel/ring_rules`` explains how."""

__all__ = ["PassingBack"]

import contextlib
import math
import threading
import time
from ipaddress import ip_address
from pathlib import Path
from typing import Any

from carp_detour.departure import is_replaced
from carp_detour.kernel import ring_rules
from carp_detour.kernel.older_count import OlderCount
from carp_detour.kernel.uplink import Uplink, find_uplink, local_addresses
from carp_detour.plan.ring import Ring, ring_of
from carp_detour.plan.slots import offers_of
from carp_detour.plan.verdicts import Verdicts
from carp_detour.plan.view import View, packed
from carp_sidecar.kernel.netfilter import Netfilter

_REWRITE_S = ring_rules.LEASE_S / 10
_LISTEN_S = 0.9
"""The first rules wait this long for the replies of all nodes. Rules that skip a living node would reset its older connections."""
_CLOSE_S = 5.0


class PassingBack:
    """A ``Part``. It works in a thread, because the translation must not wait for a count of connections."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._netfilter = Netfilter()
        self._tables = {size: _Table(self._netfilter, size) for size in ring_rules.TABLES}
        self._count = OlderCount(self._netfilter)
        self._given = self._planned = View(""), Verdicts()
        self._rings: dict[int, Ring] = {}
        self._services = frozenset[bytes]()
        self._with_slots = set[bytes]()
        self._status: dict[str, Any] = {}
        self._is_closed = False
        self._due = threading.Event()
        self._thread = threading.Thread(target=self._run, name="older", daemon=True)

    def update(self, view: View, verdicts: Verdicts) -> None:
        self._given = view, verdicts
        if self._thread.ident is None:
            self._thread.start()
        self._due.set()

    def renew(self) -> None:
        self._due.set()

    def status(self) -> dict[str, Any]:
        return dict(self._status)

    def close(self, view: View | None) -> None:
        """If another pod follows, the rules stay. This node has just handed its addresses over, and needs them most now."""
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

    def _work(self, view: View, verdicts: Verdicts, now: float) -> dict[str, Any]:
        self._plan(view, verdicts)
        problems, addresses = [], local_addresses() if self._rings else []
        for size, table in self._tables.items():
            try:
                table.keep(self._rings.get(size), addresses, now)
            except OSError as error:
                modules = "nft_dup_ipv4 and nft_fib_ipv4" if size == 4 else "nft_dup_ipv6 and nft_fib_ipv6"
                problems.append(f"open connections break in a handover, because the kernel refuses rules ({error}); it needs {modules}")
        self._count.refresh(self._services, (address for _, address in addresses), self._with_slots)
        neighbors = [table.ring.neighbor for table in self._tables.values() if table.ring]
        return {
            "olderConnections": self._count.left,
            "hasAddresses": self._count.has_addresses,
            "neighbors": [str(ip_address(neighbor)) for neighbor in neighbors if neighbor],
            "problems": problems,
        }

    def _plan(self, view: View, verdicts: Verdicts) -> None:
        if view is self._planned[0] and verdicts is self._planned[1]:
            return
        self._rings = {size: ring for size in view.sizes() if (ring := ring_of(view, verdicts, size))}
        self._services = frozenset().union(*(ring.services for ring in self._rings.values()))
        self._with_slots = {packed(offer.address) for offer in offers_of(view) if view.node in offer.nodes}
        self._planned = view, verdicts


class _Table:
    """The rules of one IP version. The methods raise OSError."""

    def __init__(self, netfilter: Netfilter, size: int) -> None:
        self.ring: Ring | None = None
        """As it is in the kernel."""
        self._uplink = Uplink()
        self._netfilter = netfilter
        self._table = ring_rules.TABLES[size]
        self._begin_at = self._rewrite_at = math.inf

    def exists(self) -> bool:
        return self._netfilter.finds(self._table.find())

    def remove(self) -> None:
        self.ring, self._begin_at = None, math.inf
        if self.exists():
            self._netfilter.commit(self._table.remove())

    def keep(self, ring: Ring | None, addresses: list[tuple[int, bytes]], now: float) -> None:
        """Write the rules if they differ, are gone, or need a new lease. Without a ring, remove them."""
        if ring is None:
            self.remove()
            return
        self._begin_at = min(self._begin_at, now + _LISTEN_S)
        if now < self._begin_at:
            return
        uplink = find_uplink(ring.own, addresses)
        if (ring, uplink) != (self.ring, self._uplink) or now > self._rewrite_at or not self.exists():
            self._netfilter.commit(ring_rules.build(ring, uplink))
            self.ring, self._uplink, self._rewrite_at = ring, uplink, now + _REWRITE_S
