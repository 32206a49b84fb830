"""Rate-limits the failovers of a group if a health check times out on one master after another.

The first master whose check times out is replaced at once. If the check then times out on another
master, with less than 10 minutes between the timeouts, two limits apply:

- That master keeps the addresses until 20 s after its takeover. A backup whose own check has not
  timed out as master may replace it after 10 s.
- No member preempts by priority until 20 s after the last advert that reported a timeout. That wait
  is 10 minutes if a master that was replaced has become master and timed out again.

An overloaded server answers its check too late, and recovers as soon as its clients have moved to
the next host, which is then overloaded in turn. Each backup looks healthy, but a failover to it
only resets the clients. So every member records the masters that have timed out in a row.

Only timeouts count, because a slow server still serves some clients. A master that is dead, or
whose check fails in any other way, is always replaced at once.

The limits apply only in Strict mode, and only to a check that is ``critical`` or demotes by 128 or
more. They do not apply with ``demotion = "Exclude"``.
"""

import math

from carp_protocol.fitness import Fitness
from carp_protocol.rank import Rank

_PAUSE_S = 20.0
_FORGET_S = 600.0
"""The count starts again when no master has timed out for this long."""


class Damping:
    """Tracks the masters whose health checks have timed out, and delays further failovers."""

    def __init__(self) -> None:
        self._pause_s = 0.0
        self._master_id: int | None = None
        self._former_ids: set[int | None] = set()
        """The masters that have timed out, and have been replaced since."""
        self._has_recurred = False
        self._demotion = 0
        self._timed_out_at = -math.inf
        self._has_timed_out_here = False
        self.no_preemption_until = -math.inf

    def observe(self, master: Rank, now: float, *, is_own: bool) -> None:
        """Record from a master's advert whether its health check times out.

        ``is_own`` says that this member is that master, and has sent the advert.
        """
        if master.sender_id != self._master_id:
            self._former_ids.add(self._master_id)
        if master.fitness is not Fitness.TIMING_OUT:
            return
        if now - self._timed_out_at > _FORGET_S:
            self._pause_s = 0.0
            self._has_timed_out_here = False
            self._former_ids.clear()
            self._has_recurred = False
        elif master.sender_id != self._master_id:
            self._pause_s = _PAUSE_S
        self._master_id = master.sender_id
        self._demotion = master.demotion
        self._timed_out_at = now
        self._has_timed_out_here |= is_own
        # One stall of something that all members share lets each of them time out once. Only a
        # master that times out for the second time shows that preemption would fail again.
        self._has_recurred |= master.sender_id in self._former_ids
        if self._pause_s:
            self.no_preemption_until = now + (_FORGET_S if self._has_recurred else self._pause_s)

    def lift(self) -> None:
        """Allow preemption again, until an advert next reports a health check that times out."""
        self.no_preemption_until = -math.inf

    def pause_s(self, master: Rank, now: float) -> float:
        """Return the minimum time for which a master with a slow health check stays master.

        The time counts from that master's takeover. It is 0 unless checks have recently timed out
        on more than one master.
        """
        # An overloaded server passes a check now and then. A larger demotion has another cause.
        is_recovering = master.fitness is Fitness.RECOVERING and master.demotion <= self._demotion
        is_slow = master.fitness is Fitness.TIMING_OUT or is_recovering
        return self._pause_s if is_slow and now < self._timed_out_at + _FORGET_S else 0.0

    def wait_s(self, master: Rank, now: float) -> float:
        """Return how long a slow master must have been master before this backup replaces it.

        That is ``pause_s``, or half of it if this member's own check has not timed out as master.
        Such a member may be able to carry the load, so it goes first.
        """
        pause_s = self.pause_s(master, now)
        return pause_s if self._has_timed_out_here else pause_s / 2
