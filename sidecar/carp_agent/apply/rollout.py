"""Decides when the agent applies which version of the CarpNode to the sidecar.

If the API server reports for some time (30 s by default) that the CarpNode does not exist, all
groups stop. If that is its first answer, they stop at once. If the API server does not respond,
nothing changes. This module does no IO, and the caller passes in the time.
"""

import math

from carp_agent.apply.configurator import Outcome
from carp_agent.carpnode import CarpNode
from carp_common.runtime.backoff import Backoff
from carp_common.status.sidecar import ConfigStatus

Version = tuple[str, int]
"""The UID and the generation of a CarpNode."""
Target = tuple[Version, str]
"""A version, and the start time of the sidecar that should run it (empty if none is running).

A restarted sidecar is thus a new target, and its configuration is checked again.
"""

_RETRY_S = (0.25, 10.0)
"""The first and the longest backoff after a failure. A missing key or directory may appear soon."""
_REFUSED_RETRY_S = (30.0, 300.0)
"""The backoff after the sidecar has rejected a configuration.

Only a corrected key can make a retry succeed. A new generation is tried at once.
"""
_NO_GROUPS: Version = ("", 0)
"""The version that stands for an empty configuration, when there is no CarpNode."""


class RetryTimer:
    """Holds the time at which a failed operation may be retried, with exponential backoff."""

    def __init__(self, first_s: float, longest_s: float) -> None:
        self._backoff = Backoff(first_s, longest_s)
        self.due = 0.0

    def failed(self, now: float, *, longest_s: float | None = None) -> None:
        """Schedule the next retry. ``longest_s`` lowers the limit of this one backoff."""
        self.due = now + self._backoff.next_s(longest_s=longest_s)

    def reset(self) -> None:
        """Allow an attempt at once, and restart the backoff."""
        self._backoff.reset()
        self.due = 0.0


class Rollout:
    """Tracks the desired version of the configuration, and the attempts to apply it."""

    def __init__(self, gone_after_s: float) -> None:
        self._gone_after_s = gone_after_s
        self._stop_at = math.inf
        """When all groups stop because the CarpNode is missing."""
        self._attempted: Target | None = None
        self._applied: Target | None = None
        self._retry = RetryTimer(*_RETRY_S)
        self._refused_retry = RetryTimer(*_REFUSED_RETRY_S)
        self._running_uid: str | None = None
        """The UID of the CarpNode that the sidecar runs. Empty for none, and None if unknown."""
        self.node: CarpNode | None = None
        """The current CarpNode.

        None if it does not exist, or if the API server has not responded.
        """
        self.problems: tuple[str, ...] = ()
        """The error messages of the last attempt."""
        self.unwritten = frozenset[str]()
        """The groups whose new entries the last attempt could not write."""
        self.without_keys = frozenset[str]()
        """The groups for which the operator had sent no key at the last attempt."""

    def found(self, node: CarpNode) -> None:
        """Store the CarpNode as the API server has it now."""
        if (
            self.node is not None
            and node.version == self.node.version
            and node.spec != self.node.spec
        ):
            # After etcd is restored from a backup, a generation may recur with another spec.
            self._attempted = self._applied = None
        self.node = node
        self._stop_at = math.inf
        # A newly started agent assumes that the sidecar runs a version of this object.
        if self._running_uid is None:
            self._running_uid = node.uid

    def missing(self, now: float) -> None:
        """Record that the API server reports the CarpNode as nonexistent."""
        self.node = None
        if self._running_uid is None:
            # This agent has never seen a CarpNode. If the sidecar has groups, they come from a
            # file that an earlier installation has left, and no operator will restore them.
            self._running_uid = ""
            self._stop_at = now
        self._stop_at = min(self._stop_at, now + self._gone_after_s)

    @property
    def is_missing(self) -> bool:
        """Whether the API server has last reported that the CarpNode does not exist."""
        return self._stop_at < math.inf

    def desired(self, now: float) -> Version | None:
        """Return the version that should run, or None if the sidecar should keep what it has."""
        if self.node:
            return self.node.version
        return _NO_GROUPS if now >= self._stop_at else None

    def begin(self, started: str, now: float) -> bool:
        """Return whether to apply the configuration now.

        If so, apply it and pass the outcome to ``ended()``.

        ``started`` is the start time of the sidecar, and is empty if it is not running.
        """
        desired = self.desired(now)
        if desired is None:
            return False
        target = (desired, started)
        if target == self._applied or (target == self._attempted and now < self._due):
            return False
        if target != self._attempted:
            self.problems = ()
            self.without_keys = frozenset()
            self._retry.reset()
            self._refused_retry.reset()
        self._attempted = target
        return True

    def ended(self, outcome: Outcome, node: CarpNode | None, now: float) -> None:
        """Record the result of the attempt to apply ``node``."""
        self.problems = outcome.problems
        self.unwritten = outcome.unwritten
        self.without_keys = outcome.without_keys
        if outcome.reloaded or not outcome.problems:
            self._running_uid = node.uid if node else ""
        if outcome.problems:
            retry = self._refused_retry if outcome.refused else self._retry
            retry.failed(now)
        else:
            self._applied = self._attempted

    def hurry(self) -> None:
        """Cancel the backoff, because the API server responds again."""
        self._retry.reset()

    def next_at(self, now: float) -> float:
        """Return the time at which ``begin()`` may change its answer without any new input."""
        if self._attempted != self._applied and self._due > now:
            return self._due
        return self._stop_at if now < self._stop_at else math.inf

    @property
    def _due(self) -> float:
        return max(self._retry.due, self._refused_retry.due)

    def running_generation(self, config: ConfigStatus) -> int:
        """Return the generation of this CarpNode that the sidecar runs.

        ``config`` is the ``config`` section of the sidecar's status. The result is 0 if the
        configuration comes from no CarpNode, or from an earlier object of the same name.
        """
        generation = config.get("generation")
        if self.node is None or self._running_uid != self.node.uid or type(generation) is not int:
            return 0
        return generation if 0 < generation <= self.node.generation else 0
