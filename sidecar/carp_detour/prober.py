"""The thread that probes the other hosts.

It is not the loop's, because a change of rules has to wait for those of kube-proxy.
"""

__all__ = ["HostProber"]

import time
from collections.abc import Callable

from carp_common.detour_view import View
from carp_detour.kernel.probes import NeighborProbes, Pings
from carp_detour.plan.hosts import RESET_AFTER_S, DueProbes, Findings, HostMonitor, HostState
from carp_detour.plan.probe_tracker import RING_PROBE, Probe, ProbeTracker

_ANSWER_S = 0.005
"""We read all answers together after this time.

To wake up for each would cost more than the pings.
"""


class HostProber:
    """``run`` it in a thread of its own.

    Another thread may set ``view``, and read ``findings`` after ``on_change``.
    """

    def __init__(self, on_change: Callable[[], None], reset_after_s: float = RESET_AFTER_S) -> None:
        self._on_change = on_change
        self._hosts = HostMonitor(reset_after_s)
        self._calls = ProbeTracker()
        self._pings = Pings()
        self._neighbors = NeighborProbes()
        self.view: View | None = None
        self.findings: Findings | None = None
        """None until the hosts of the first view have had time to answer."""

    @property
    def problem(self) -> str:
        return self._pings.problem

    def run(self) -> None:
        hosts = self._hosts
        calls = self._calls
        followed = None
        while True:
            view = self.view  # We read it once, because another thread may replace it.
            if view is not None and view is not followed:
                self._follow(view, followed)
                followed = view
            # The time is taken first, so a verdict has seen every answer that arrived before it,
            # however long this thread was held up.
            now = time.monotonic()
            self._receive(now)
            questions = hosts.step(now)
            further = calls.step(now, hosts.findings.silences.missing)
            if followed is not None:
                self._publish(hosts.findings._replace(answers=calls.answers))
            self._ask(questions, further)
            expects_answers = questions.pings or further
            pause_s = _ANSWER_S if expects_answers else hosts.next_step - time.monotonic()
            time.sleep(max(0.0, pause_s))

    def _follow(self, view: View, before: View | None) -> None:
        if before is None or view.hosts != before.hosts:
            self._greet(view)
        self._hosts.follow(view, time.monotonic())
        self._calls.follow(view)

    def _ask(self, questions: DueProbes, further: list[Probe]) -> None:
        self._pings.send(questions.pings)
        for address, word, source in further:
            self._pings.send([address], word, source)
        for address in questions.neighbors:
            if self._neighbors.ask(address):
                self._hosts.asked_neighbor(address)

    def _publish(self, findings: Findings) -> None:
        if findings != self.findings:
            self.findings = findings
            self._on_change()
            self._calls.forget(findings.named(HostState.DEAD))
            if not findings.named(HostState.SILENT, HostState.OUT_OF_REACH):
                self._neighbors.close()

    def _greet(self, view: View) -> None:
        """Let new hosts answer before they are reported, or each would be unknown for a moment."""
        others = [
            host.addresses for host in view.hosts if host.addresses and host.name != view.node
        ]
        self._pings.send_from(
            [own for size in (4, 16) if (own := view.node_addresses(size).get(view.node))]
        )
        self._pings.keep_only({address for addresses in others for address in addresses})
        self._pings.send(addresses[0] for addresses in others)
        time.sleep(_ANSWER_S)

    def _receive(self, now: float) -> None:
        for call, is_answered, claims in self._pings.replies_untrusted():
            self._calls.receive(call, is_answered=is_answered, claims=claims)
            if call.word == RING_PROBE:
                self._hosts.receive_echo(call.address, now, has_rules=is_answered)
        for address in self._neighbors.answers_untrusted():
            self._hosts.receive_neighbor_answer(address, now)
