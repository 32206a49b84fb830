"""What should run on this node, when to try it, and what is known to run. Pure; time is an argument.

If the API server has said for 30 s that there is no CarpNode, no group should run. If it does not answer, nothing changes.
"""

__all__ = ["RetryTimer", "Rollout"]

import math
from collections.abc import Mapping
from typing import Any

from carp_agent.carpnode import CarpNode
from carp_agent.configurator import Outcome
from carp_common.backoff import Backoff

Version = tuple[str, int]
Target = tuple[Version, str]
"""What should run, and the start of the sidecar that should run it (empty: there is none)."""

_RETRY_S = (0.25, 10.0)
"""Seconds before a configuration that did not work out is tried again: a Secret or a folder may come at any moment."""
_REFUSED_RETRY_S = (30.0, 300.0)
"""The same after the sidecar refused: only a corrected key can help, or a new generation, which is tried at once."""
_NOTHING: Version = ("", 0)


class RetryTimer:
    """When something that failed may be tried again."""

    def __init__(self, first_s: float, longest_s: float) -> None:
        self._backoff = Backoff(first_s, longest_s)
        self.due = 0.0

    def failed(self, now: float, *, longest_s: float | None = None) -> None:
        """It did not work; ``longest_s`` lowers the limit of the wait."""
        self.due = now + self._backoff.next_s(longest_s=longest_s)

    def reset(self) -> None:
        """It worked, or circumstances are new: no wait now, and a short one the next time."""
        self._backoff.reset()
        self.due = 0.0


class Rollout:
    """``node`` is the CarpNode as it is; None: there is none, or the API server has not answered yet."""

    def __init__(self, gone_after_s: float) -> None:
        self._gone_after_s = gone_after_s
        self._missing_since: float | None = None
        self._tried: Target | None = None
        self._settled: Target | None = None
        self._attempt = RetryTimer(*_RETRY_S)
        self._refused = RetryTimer(*_REFUSED_RETRY_S)
        self._running_uid: str | None = None
        self.node: CarpNode | None = None
        self.problems: tuple[str, ...] = ()
        """What of the last attempt did not work out, and why."""

    def found(self, node: CarpNode) -> None:
        """The CarpNode as the API server has it now."""
        if (
            self.node is not None
            and node.version == self.node.version
            and node.spec != self.node.spec
        ):
            self._tried = self._settled = (
                None  # after etcd was restored from a backup, a generation may come a second time
            )
        self.node, self._missing_since = node, None
        if (
            self._running_uid is None
        ):  # after a start of the agent, we assume that what runs is of this object
            self._running_uid = node.uid

    def missing(self, now: float) -> None:
        """The API server says that there is no such object."""
        self.node = None
        self._running_uid = self._running_uid or ""
        if self._missing_since is None:
            self._missing_since = now

    def wanted(self, now: float) -> Version | None:
        """What should run; None: what runs now should go on."""
        if self.node:
            return self.node.version
        gone = self._missing_since is not None and now - self._missing_since >= self._gone_after_s
        return _NOTHING if gone else None

    def begin(self, started: str, now: float) -> bool:
        """Whether to try now; then the result goes to ``ended``. ``started``: of the sidecar, empty if there is none."""
        wanted = self.wanted(now)
        if wanted is None:
            return False
        target = (wanted, started)
        if target == self._settled or (target == self._tried and now < self._due):
            return False
        if target != self._tried:
            self.problems = ()
            self._attempt.reset()
            self._refused.reset()
        self._tried = target
        return True

    def ended(self, outcome: Outcome, node: CarpNode | None, now: float) -> None:
        """What came of the attempt to run ``node``."""
        self.problems = outcome.problems
        if outcome.reloaded or not outcome.problems:
            self._running_uid = node.uid if node else ""
        if outcome.problems:
            (self._refused if outcome.refused else self._attempt).failed(now)
        else:
            self._settled = self._tried

    def hurry(self) -> None:
        """The API server answers again: what failed without it may work now."""
        self._attempt.reset()

    def next_at(self, now: float) -> float:
        """When to look again although nothing happens."""
        if self._tried != self._settled and self._due > now:
            return self._due
        if self._missing_since is not None and now < self._missing_since + self._gone_after_s:
            return self._missing_since + self._gone_after_s
        return math.inf

    @property
    def _due(self) -> float:
        return max(self._attempt.due, self._refused.due)

    def running_generation(self, config: Mapping[str, Any]) -> int:
        """The generation of this CarpNode that the sidecar runs; 0 if it runs that of no or of another object."""
        generation = config.get("generation")
        if self.node is None or self._running_uid != self.node.uid or type(generation) is not int:
            return 0
        return generation if 0 < generation <= self.node.generation else 0
