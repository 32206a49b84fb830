"""Rate-limits the status reports of the nodes of a large cluster. It does no IO.

Each node has one *slot* per period, and reports a *deferred* change in its next slot::

    period = nodes * min(size of the CarpNode / _BUDGET_BYTES_PER_S, LONGEST_TURN_S)
    slot   = start of the period + jitter * period

The jitter is a pseudo-random number from 0 to 1, seeded with the node's name, so the nodes need no
coordination. The deferred reports of all nodes thus arrive at a bounded rate, whatever happens in
the cluster. The period is 0 in a small cluster, which has no limit.

``status_changes.py`` decides which changes are deferred: those that one event causes on all nodes,
such as the death of a host. All other changes are *urgent*, and are reported at once. A report
always contains the whole status, so an urgent report also delivers the deferred changes.

Two timeouts in a row show that the API server is overloaded. Urgent changes then wait for the slot
too, unless they concern who is master.

The limit is needed because each report rewrites a whole CarpNode, which costs the API server about
2.4 ms for each kB. Concurrent writes share its processor. So if all nodes report a death at the
same moment, all writes time out, and if all are retried at once, the server stays overloaded for
minutes.
"""

import math
import random

from carp_agent.report.status_changes import ChangeKind, classify
from carp_common.documents.large_clusters import LONGEST_TURN_S, SMALL_CLUSTER_NODES
from carp_common.objects.node import NodeStatus

_BUDGET_BYTES_PER_S = 70_000
"""The rate limit for the deferred reports of all nodes together.

It takes about a sixth of a core of the API server.
"""
_INITIAL_DELAY_S = 5.0
"""The minimum delay of a deferred change, unless a tenth of the period is shorter.

The delay keeps the API server free for the report of a new master. And a host that pauses only
briefly is back before any node has reported it.
"""
_CORRECTION_S = 5.0
"""For this long after a report, the recovery of an avoided host is an urgent change.

Few nodes have had their slot in so short a time, so few have to correct their report. Otherwise
those nodes would show a pause of one second for a whole period.
"""
_HEARTBEAT_BACKOFF = 1.5
"""The backoff factor for a heartbeat whose write has failed without a timeout.

If the last attempt failed t seconds after the heartbeat was due, the next attempt comes 1.5 * t
after it was due, or in the node's slot if that is earlier. If the retry always waited for the slot,
``kubectl carp status`` would blame a healthy node for minutes after one failed write.
"""
_OVERDUE_FACTOR = 0.5
"""After an outage of the API server, a heartbeat that is t seconds overdue waits 0.5 * t more.

The heartbeats of a cluster fall due evenly, so they then arrive evenly too, at twice their usual
rate. With the backoff alone, most would arrive in the first seconds. A heartbeat that would wait
for more than a period is sent in the node's slot.
"""
_TOLERATED_TIMEOUTS = 1
"""How many writes in a row may time out before urgent changes wait for the slot too.

A single timeout does not prove an overload, and the operator expects an urgent change in less than
a period.
"""


class Pacer:
    """The rate limiter for the status reports of one node.

    Ask ``report_at()`` before each write, and pass the result of the write to ``succeeded()`` or
    ``failed()``.
    """

    def __init__(self, *, marks_pods: bool = False) -> None:
        self.marks_pods = marks_pods
        """Whether the operator marks the pods of dead hosts. A death is then an urgent change."""
        self._period_began_at = 0.0
        self._slot_at = 0.0
        """The start of the node's next slot. It is in the past if that slot is still unused."""
        self._is_deferring = False
        """Whether a change is already waiting for ``_slot_at``."""
        self._written_at = -math.inf
        self._failed_at = -math.inf
        self._timeouts = 0
        """How many writes in a row have timed out."""
        self._is_answered = True
        """Whether the API server has answered the last probe."""
        self._api_returned_at = -math.inf
        """When the API server began to answer again after a failed write."""

    def report_at(
        self,
        latest: NodeStatus,
        written: NodeStatus,
        now: float,
        *,
        node: str,
        period_s: float,
        heartbeat_at: float,
    ) -> float:
        """Return the earliest time at which the rate limit allows reporting the status ``latest``.

        The result is 0 if the limit does not apply. ``written`` is the status that the API server
        has, ``period_s`` is the period of the slots, and ``heartbeat_at`` is when the next
        heartbeat is due.
        """
        was_deferring = self._is_deferring
        self._is_deferring = False
        if latest == written and now < heartbeat_at:
            self._timeouts = 0  # No write is left to retry.
            return 0.0
        if not period_s or self._is_urgent(latest, written, now):
            return 0.0
        self._is_deferring = True
        if not was_deferring:
            self._slot_at = self._next_slot(
                now + min(_INITIAL_DELAY_S, period_s / 10), node, period_s
            )
        if self._timeouts:
            return self._slot_at
        heartbeat_failed_in_outage = heartbeat_at <= self._failed_at <= self._api_returned_at
        if heartbeat_failed_in_outage:
            wait_s = _OVERDUE_FACTOR * (self._api_returned_at - heartbeat_at)
            return self._api_returned_at + wait_s if wait_s < period_s else self._slot_at
        delay_s = max(0.0, self._failed_at - heartbeat_at)
        return min(self._slot_at, heartbeat_at + _HEARTBEAT_BACKOFF * delay_s)

    def _next_slot(self, earliest: float, node: str, period_s: float) -> float:
        """Return the start of the node's first slot at or after ``earliest``."""
        # The jitter is a fraction of the period, so the slots stay apart when the period grows.
        offset_s = random.Random(f"turn {node}").random() * period_s  # noqa: S311 - not a secret
        self._period_began_at = earliest - (earliest - self._period_began_at) % period_s
        slot_at = self._period_began_at + offset_s
        return slot_at if slot_at >= earliest else slot_at + period_s

    def _is_urgent(self, latest: NodeStatus, written: NodeStatus, now: float) -> bool:
        """Return whether the change may be reported without waiting for the node's slot."""
        is_recent = now < self._written_at + _CORRECTION_S
        kind = classify(latest, written, marks_pods=self.marks_pods, is_recent=is_recent)
        may_retry = self._timeouts <= _TOLERATED_TIMEOUTS
        return kind is ChangeKind.MASTERS or (kind is ChangeKind.OWN and may_retry)

    def follow_api(self, now: float, *, is_answered: bool) -> None:
        """Record whether the API server answers the probes of this node."""
        has_returned = is_answered and not self._is_answered
        self._is_answered = is_answered
        # The API server's return counts only after a failed write. Otherwise flapping probes would
        # postpone a report again and again.
        if has_returned and self._failed_at > self._api_returned_at:
            self._api_returned_at = now

    def succeeded(self, now: float) -> None:
        """Record that the API server has accepted a report."""
        self._is_deferring = False
        self._timeouts = 0
        self._written_at = now

    def failed(self, now: float, *, has_timed_out: bool) -> None:
        """Record that a write has failed."""
        self._is_deferring = False
        self._failed_at = now
        self._timeouts = self._timeouts + 1 if has_timed_out else 0


def report_period_s(nodes: int, size_bytes: int) -> float:
    """Return the period in which each node has one slot for its deferred reports.

    ``size_bytes`` is the size of this node's CarpNode. The result is 0 for a small cluster, which
    needs no rate limit.
    """
    if nodes <= SMALL_CLUSTER_NODES:
        return 0.0
    return nodes * min(size_bytes / _BUDGET_BYTES_PER_S, LONGEST_TURN_S)
