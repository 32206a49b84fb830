"""The part of the detour that keeps open connections alive after their virtual IP has moved.

It maintains the nftables rules that forward a packet to the node that accepted its connection.
``ring.py`` decides which nodes a packet visits, and ``ring_rules.py`` explains the forwarding.
"""

import contextlib
import math
import threading
import time
from ipaddress import ip_address
from pathlib import Path

from carp_common.documents.detour_view import View, packed
from carp_common.family import Family
from carp_common.kernel import segments
from carp_common.kernel.netfilter import Netfilter
from carp_common.objects.detour_report import NO_DETOUR, DetourReport
from carp_detour.departure import is_replaced
from carp_detour.forward import ring_rules
from carp_detour.forward.draining_counter import DrainingCounter
from carp_detour.forward.ring import Ring, handover_warnings, ring_of
from carp_detour.forward.slots import CandidateCache
from carp_detour.kernel.access import LINUX, Kernel
from carp_detour.kernel.features import Feature, Features
from carp_detour.kernel.table import KernelTable
from carp_detour.kernel.uplink import Uplink
from carp_detour.liveness import claims, probe_rules
from carp_detour.liveness.snapshot import HostSnapshot
from carp_detour.part import TICK_S
from carp_detour.worker import Worker

_LISTEN_S = 0.9
"""How long a new detour only probes the other nodes, before it writes its forwarding rules.

In that time, the nodes report at which addresses they have connections. Rules that skipped a node
would reset the connections that it is draining.
"""
_LISTEN_POLL_S = 0.1


class Drainer:
    """The ``Part`` that forwards packets to the node that accepted their connection before a move.

    It works in its own thread, because counting connections can take long, and the other parts must
    not wait for that.
    """

    def __init__(self, folder: Path, kernel: Kernel = LINUX) -> None:
        self._folder = folder
        self._kernel = kernel
        self._netfilter = kernel.connect()
        self._tables = {
            family: _RingTable(kernel, self._netfilter, family) for family in ring_rules.TABLES
        }
        self._counter = DrainingCounter(self._netfilter)
        self._inputs = View(""), HostSnapshot()
        self._planned = self._inputs
        self._rings: dict[Family, Ring] = {}
        self._candidates = CandidateCache()
        self._services = frozenset[bytes]()
        self._shared_addresses = set[bytes]()
        """The spread addresses of whose clients this node may get a share."""
        self._status = NO_DETOUR
        self._warnings: list[str] = []
        self._warning_inputs: tuple[object, ...] = ()
        self._has_counted = False
        self._changes = kernel.watch()
        self._is_settled = False
        """Whether the last run has left nothing to do but to renew the leases."""
        self._worker = Worker("drainer", self._step, self._write_final_rules)

    @property
    def rings(self) -> list[Ring]:
        """The forwarding state that is in the kernel, for each family. Any thread may read this."""
        return [ring for table in self._tables.values() if (ring := table.ring)]

    def update(self, view: View, snapshot: HostSnapshot) -> None:
        """Pass a new view or new states of the hosts to the thread, starting it if necessary."""
        self._inputs = view, snapshot
        is_first = not self._worker.has_started
        self._worker.wake()
        if is_first:
            threading.Thread(target=self._watch_addresses, name="addresses", daemon=True).start()

    def tick(self) -> None:
        """Wake the thread, which renews the rules."""
        self._worker.wake()

    @property
    def is_idle(self) -> bool:
        """False, because the rings have leases. The thread has a fast path of its own."""
        return False

    def status(self) -> DetourReport:
        """Return the status from the thread's last run."""
        return self._status

    def close(self, view: View | None) -> None:
        """Stop the thread, and remove the rules unless another pod will replace this one.

        During a replacement the rules are needed most, because this node has just handed its
        addresses over.
        """
        del view
        self._worker.stop()
        self._netfilter.close()
        self._changes.close()
        # The thread may still be using the other connection.
        with contextlib.closing(self._kernel.connect()) as netfilter:
            tables = [KernelTable(netfilter, table) for table in ring_rules.TABLES.values()]
            if any(table.exists() for table in tables) and not is_replaced(self._folder):
                for table in tables:
                    table.remove()

    def _step(self) -> float | None:
        view, snapshot = self._inputs
        has_same_inputs = view is self._planned[0] and snapshot is self._planned[1]
        try:
            if not self._changes.take() and has_same_inputs and self._is_settled:
                for table in self._tables.values():
                    table.renew(time.monotonic())
                return None
            was_listening = self._is_listening()
            self._status = self._reconcile(view, snapshot, time.monotonic())
            has_work = was_listening or self._status.problems or not self._counter.is_idle
        except Exception as error:  # noqa: BLE001
            # The status shows the error, and the next renewal tries again.
            problems = [f"open connections may break in a handover: {error}"]
            self._status = DetourReport(problems=tuple(problems), handover_warnings=tuple(problems))
            has_work = True
        is_listening = self._is_listening()
        self._is_settled = not (has_work or is_listening)
        return _LISTEN_POLL_S if is_listening else None

    def _is_listening(self) -> bool:
        return any(table.is_listening for table in self._tables.values())

    def _watch_addresses(self) -> None:
        """Update the rules as soon as this node gains or loses an address.

        The other nodes must learn that a new master accepts connections before that master can hand
        over or die.
        """
        # If this fails, the periodic ``tick`` still notices the change within a second.
        with contextlib.suppress(OSError):
            for _ in self._kernel.address_changes():
                self._worker.wake()

    def _reconcile(self, view: View, snapshot: HostSnapshot, now: float) -> DetourReport:
        """Update the rules and the count of connections, and return the status."""
        self._plan(view, snapshot)
        addresses = self._kernel.local_addresses() if self._rings else []
        local_vips = self._services.intersection(address for _, address in addresses)
        # The rules are written before the count, because clients are waiting and a count can take
        # long. Until it has finished, this node keeps its previous claims.
        claimed = None
        problems: list[str] = []
        if self._has_counted:
            claimed = self._counter.in_use
            problems = self._reconcile_tables(addresses, local_vips, now)
        self._counter.refresh(self._services, local_vips, self._shared_addresses)
        self._has_counted = bool(self._services)
        if problems or self._counter.in_use != claimed:
            problems = self._reconcile_tables(addresses, local_vips, now)
        rings = self.rings
        # The commands that move an address read only ``handoverWarnings``, so it repeats the
        # problems.
        warnings = problems + self._handover_warnings(view, snapshot, rings, local_vips)
        return DetourReport(
            draining_connections=self._counter.left,
            has_addresses=self._counter.has_addresses,
            neighbors=tuple(str(ip_address(ring.neighbor)) for ring in rings if ring.neighbor),
            problems=tuple(problems),
            handover_warnings=tuple(warnings),
        )

    def _handover_warnings(
        self, view: View, snapshot: HostSnapshot, rings: list[Ring], local_vips: frozenset[bytes]
    ) -> list[str]:
        """Return the reasons why moving an address would reset open connections.

        They are cached, because computing them visits every address and node.
        """
        inputs = view, snapshot, rings, local_vips
        if inputs != self._warning_inputs:
            warnings = (
                warning
                for ring in rings
                for warning in handover_warnings(view, snapshot, ring, local_vips)
            )
            self._warnings = list(dict.fromkeys(warnings))
            self._warning_inputs = inputs
        return self._warnings

    def _plan(self, view: View, snapshot: HostSnapshot) -> None:
        if view is self._planned[0] and snapshot is self._planned[1]:
            return
        self._rings = _rings_of(view, snapshot)
        self._services = frozenset().union(*(ring.services for ring in self._rings.values()))
        self._shared_addresses = _addresses_shared_with_this_node(view, self._candidates)
        self._planned = view, snapshot

    def _reconcile_tables(
        self, addresses: list[tuple[int, bytes]], local_vips: frozenset[bytes], now: float
    ) -> list[str]:
        """Update the table of each address family, and return the error messages."""
        problems = []
        view, _ = self._planned
        for family, table in self._tables.items():
            in_use = (
                address
                for address in self._counter.in_use | local_vips
                if Family.of(address) == family
            )
            claimed = claims.of_addresses(
                in_use, (address for address in local_vips if Family.of(address) == family)
            )
            claimed = claimed._replace(is_draining=family in view.draining_families)
            try:
                table.reconcile(self._rings.get(family), claimed, addresses, now)
            except OSError as error:
                cause = table.features.explain(error, Feature.DUP, Feature.FIB)
                version = family.version
                problems.append(
                    f"open connections over IPv{version} are reset in a move, because {cause}"
                )
        return problems

    def _write_final_rules(self) -> None:
        """Write the rules that stay in the kernel after this process has exited.

        They forward to all nodes, because any node may claim an address in the meantime. They also
        say that this node takes no new clients, because its host may be shutting down.
        """
        view, snapshot = self._inputs
        self._planned = view._replace(draining_families=tuple(self._tables)), snapshot
        self._rings = _rings_of(view, snapshot, is_last=True)
        # If this fails, the existing rules are nearly as good.
        with contextlib.suppress(OSError):
            addresses = self._kernel.local_addresses()
            local_vips = self._services.intersection(address for _, address in addresses)
            self._reconcile_tables(addresses, local_vips, time.monotonic())


def _rings_of(view: View, snapshot: HostSnapshot, *, is_last: bool = False) -> dict[Family, Ring]:
    return {
        family: ring
        for family in view.families()
        if (ring := ring_of(view, snapshot, family, is_last=is_last))
    }


def _addresses_shared_with_this_node(view: View, cache: CandidateCache) -> set[bytes]:
    """Return the addresses for which the master may give this node a share of the clients."""
    if view.problem:  # Without the pods, this node cannot know whether it gets a share.
        return {packed(address) for spread in view.spread for address in spread.addresses}
    return {
        packed(candidates.address)
        for candidates in cache.follow(view)
        if view.node in candidates.nodes
    }


class _RingTable:
    """Reconciles the nftables table that forwards the unknown packets of one address family.

    All methods can raise OSError.
    """

    def __init__(self, kernel: Kernel, netfilter: Netfilter, family: Family) -> None:
        self.ring: Ring | None = None
        """The ring that is in the kernel."""
        self.features = Features(netfilter, family)
        self._kernel = kernel
        self._netfilter = netfilter
        self._family = family
        self._table = KernelTable(netfilter, ring_rules.TABLES[family])
        self._begin_at = math.inf
        self._test_firewall_at = 0.0

    @property
    def is_listening(self) -> bool:
        """Whether the detour has just started, and still only probes the other nodes."""
        return time.monotonic() < self._begin_at + _LISTEN_POLL_S < math.inf

    def reconcile(
        self,
        ring: Ring | None,
        claimed: claims.Claims,
        addresses: list[tuple[int, bytes]],
        now: float,
    ) -> None:
        """Write the rules if they differ or are gone, and otherwise renew their timeouts.

        If ``ring`` is None, the rules are removed.
        """
        if ring is None:
            self.ring = None
            self._begin_at = math.inf
            self._table.remove()
            return
        # At first this node only probes the others, and the rules of the previous pod keep working.
        if self._begin_at == math.inf:
            self._netfilter.commit(ring_rules.listen(ring))
            self._begin_at = now + _LISTEN_S
        if now < self._begin_at:
            return
        self._write(ring, self._kernel.find_uplink(ring.own, addresses), claimed)
        self.renew(now)

    def renew(self, now: float) -> None:
        """Restart the timeouts of the rules that ``reconcile`` has written."""
        ring = self.ring
        if ring is None:
            return
        family = self._family
        ring_rules.LEASES[family].renew(self._netfilter, [family])
        if ring.awaited or ring.stranded:
            ring_rules.AWAITING[family].renew(self._netfilter, [family])
        if ring.neighbor and now >= self._test_firewall_at:
            self._test_firewall(ring, ring.neighbor, now)

    def _write(self, ring: Ring, uplink: Uplink, claimed: claims.Claims) -> None:
        desired = ring, uplink, claimed
        if self._table.has(desired):
            return
        if ring.spread and not self.features.has_labels():
            ring = ring._replace(spread=frozenset())  # Only reused ports need these rules.
        self._table.write(desired, ring_rules.build(ring, uplink, claimed, self.features.copier()))
        self.ring = ring

    def _test_firewall(self, ring: Ring, neighbor: bytes, now: float) -> None:
        """Test whether the local firewall drops forwarded packets (``probe_rules.py``).

        Any port of a Service will do for the test.
        """
        self._test_firewall_at = now + TICK_S / 2
        without_ports = min(ring.services), 0, 0
        address, _, port = min(ring.ports, default=without_ports)
        segments.send(
            self._family, [probe_rules.firewall_test_segment(address, port)], via=neighbor
        )
