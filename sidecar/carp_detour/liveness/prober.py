"""The thread that pings the other hosts and publishes their state as a ``HostSnapshot``.

It connects the sockets in ``probes.py`` to the logic in ``hosts.py`` and ``probe_tracker.py``. It
is separate from the main loop because a change of nftables rules may be blocked by a transaction of
kube-proxy, and pings must not be delayed.

``HostMonitor`` decides which hosts are dead, and ``ProbeTracker`` decides to which hosts packets
can be forwarded. Each of them requests probes of its own.

In a healthy cluster, every round of pings gets the same bytes back. Evaluating them would cost more
than sending the pings, because the processor's caches are cold after each sleep. So a *fast path*
only compares the replies, and returns to the full evaluation as soon as one differs or is missing.
"""

import math
import time
from collections.abc import Callable

from carp_common.documents.detour_view import View
from carp_common.family import Family
from carp_detour.liveness.bystanders import Bystanders
from carp_detour.liveness.hosts import RESET_AFTER_S, DueProbes, HostMonitor, SteadyRound
from carp_detour.liveness.probe_tracker import RING_PROBE, Probe, ProbeTracker
from carp_detour.liveness.probes import NeighborProbes, Pings
from carp_detour.liveness.snapshot import MAX_STRANDED_S, HostSnapshot, HostState, Silence
from carp_detour.liveness.tcp_probes import TcpProbes

_REPLY_WAIT_S = 0.005
"""How long the thread sleeps after sending pings, before it reads all replies together.

Waking up for each reply would take more processor time than sending the pings.
"""


class HostProber:
    """Probes the hosts of ``view``. Call ``run()`` in a thread of its own.

    Another thread may set ``view`` at any time, and read ``snapshot`` after ``on_change`` has been
    called.
    """

    def __init__(self, on_change: Callable[[], None], reset_after_s: float = RESET_AFTER_S) -> None:
        self._on_change = on_change
        self._monitor = HostMonitor(reset_after_s)
        self._tracker = ProbeTracker(reset_after_s)
        self._pings = Pings()
        self._tcp_probes = TcpProbes()
        self._neighbors = NeighborProbes()
        self._bystanders = Bystanders()
        self._longest_limit_s = MAX_STRANDED_S
        self._rebooted = frozenset[str]()
        self.view: View | None = None
        self.snapshot: HostSnapshot | None = None
        """None until the hosts of the first view have had time to answer."""

    @property
    def problem(self) -> str:
        """Why some host cannot be pinged. It is empty if all can."""
        return self._pings.problem

    def run(self) -> None:
        """Probe until the process exits."""
        monitor = self._monitor
        tracker = self._tracker
        current_view = None
        while True:
            view = self.view  # Read it only once, because another thread may replace it.
            if view is not None and view is not current_view:
                self._apply_view(view, current_view)
                current_view = view
            # The clock is read before the sockets. A decision for the time ``now`` has then seen
            # every reply that arrived until ``now``, however long this thread was held up.
            now = time.monotonic()
            self._receive(now)
            if current_view is not None:
                monitor.hears_others = self._bystanders.step(
                    current_view, now, is_alone=monitor.needs_bystander
                )
            host_probes = monitor.step(now)
            tracker_probes = tracker.step(now, monitor.snapshot.silent_at_least(Silence.MISSING))
            if current_view is not None:
                self._publish(monitor.snapshot._replace(probes=tracker.answers))
            # A ping fetches the first result of a TCP probe, before the path probe can pass.
            self._pings.send(self._tcp_probes.step(tracker.answers, now))
            self._send(host_probes, tracker_probes)
            if host_probes.pings or tracker_probes or self._bystanders.has_asked:
                time.sleep(_REPLY_WAIT_S)
            elif current_view and tracker.is_steady and (steady := monitor.steady_round()):
                self._repeat_while_unchanged(steady, current_view)
            else:
                time.sleep(max(0.0, monitor.next_step - time.monotonic()))

    def _repeat_while_unchanged(self, steady: SteadyRound, view: View) -> None:
        """Run the fast path, until a reply or the view changes or the bystanders are due."""
        tracker = self._tracker
        pings = [Probe(address, RING_PROBE) for address in steady.addresses]
        ping_at = steady.due_at
        answered_at = 0.0
        rounds = 0
        while True:
            time.sleep(max(0.0, ping_at - time.monotonic()))
            now = time.monotonic()
            if (
                self.view is not view
                or now >= self._bystanders.list_at
                or self._pings.has_replies()
            ):
                break
            ping_at = now + steady.interval_s
            probes = tracker.step(now)
            self._pings.send(self._tcp_probes.step(tracker.answers, now))
            if self.snapshot and tracker.answers is not self.snapshot.probes:
                self._publish(self.snapshot._replace(probes=tracker.answers))
            if not self._pings.repeat(pings + probes, _REPLY_WAIT_S):
                break
            tracker.receive_unchanged(probes)
            answered_at = now + _REPLY_WAIT_S
            rounds += 1
        self._monitor.resume(rounds, answered_at, ping_at)

    def _apply_view(self, view: View, previous: View | None) -> None:
        if previous is None or view.hosts != previous.hosts:
            self._send_first_pings(view)
        self._pings.forget_replies()
        self._monitor.follow(view, time.monotonic())
        self._tracker.follow(view)
        self._tcp_probes.follow(view)
        limits_s = [limit_s for _, limit_s in view.reset_after if math.isfinite(limit_s)]
        self._longest_limit_s = max([MAX_STRANDED_S, *limits_s])

    def _send(self, host_probes: DueProbes, tracker_probes: list[Probe]) -> None:
        self._pings.send(host_probes.pings)
        for address, probe_type, source in tracker_probes:
            self._pings.send([address], probe_type, source)
        for address in host_probes.neighbors:
            if self._neighbors.ask(address):
                self._monitor.asked_neighbor(address)

    def _publish(self, snapshot: HostSnapshot) -> None:
        if snapshot != self.snapshot:
            self.snapshot = snapshot
            self._on_change()
            self._pings.forget_replies()  # The same reply may mean something else from now on.
            # The claims of a dead host are needed for as long as any address waits for it.
            gone = snapshot.hosts_where(lambda host: host.is_gone(self._longest_limit_s))
            rebooted = snapshot.hosts_where(lambda host: host.has_rebooted)
            self._tracker.forget(
                (snapshot.hosts_in(HostState.DEAD) & gone) | (rebooted - self._rebooted)
            )
            self._rebooted = rebooted
            if not snapshot.hosts_in(HostState.SILENT, HostState.OUT_OF_REACH):
                self._neighbors.close()

    def _send_first_pings(self, view: View) -> None:
        """Let new hosts answer before they are reported, so that they are not briefly UNKNOWN."""
        others = [host for host in view.hosts if host.addresses and host.name != view.node]
        own_addresses = (view.node_addresses(family).get(view.node) for family in Family)
        self._pings.send_from([address for address in own_addresses if address])
        self._pings.keep_only({address for host in others for address in host.addresses})
        self._pings.send(host.addresses[0] for host in others)
        time.sleep(_REPLY_WAIT_S)

    def _receive(self, now: float) -> None:
        for probe, is_acknowledged, claims in self._pings.replies_untrusted():
            self._tracker.receive(probe, is_acknowledged=is_acknowledged, claims=claims)
            if probe.kind == RING_PROBE:
                self._monitor.receive_echo(probe.address, now, has_rules=is_acknowledged)
        for address in self._neighbors.answers_untrusted():
            self._monitor.receive_neighbor_answer(address, now)
