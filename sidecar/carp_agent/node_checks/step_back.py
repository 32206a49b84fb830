"""Collects the facts for ``outdated.py``, and keeps the sidecar's demotions as that decides.

The demotion goes through the control socket, because a full disk may be its cause.
"""

import math
from collections.abc import Collection

from carp_agent.kube.api_probe import ApiProbe
from carp_agent.node_checks.outdated import (
    MASTER_SILENCE_S,
    Group,
    OutdatedGroups,
    read_group_untrusted,
)
from carp_common.documents.schema import PARSE_ERRORS
from carp_common.status.sidecar import SidecarStatus

_REVIEW_S = 0.5
"""How often the decision is reviewed while one of its delays may be running."""


class StepBack:
    """Lives in the agent's main loop, which calls ``review`` in each iteration."""

    def __init__(self, probe: ApiProbe) -> None:
        self._probe = probe
        self._outdated = OutdatedGroups()
        self._groups: list[Group] = []
        self._is_waiting = False
        self._send_at = -math.inf
        self.desired = frozenset[str]()
        """The groups that should have the demotion."""
        self.lacks_api = ""
        """Why the API server has not answered for ``MASTER_SILENCE_S``, or ""."""

    def receive_untrusted(self, document: SidecarStatus | None) -> None:
        """Store a status of the sidecar, or None if it has exited. Ignore a malformed one."""
        try:
            self._groups = list(map(read_group_untrusted, document["groups"] if document else ()))
        except PARSE_ERRORS:
            self._groups = []

    def review(
        self,
        now: float,
        unwritten: Collection[str],
        addresses: Collection[str],
        *,
        is_deleted: bool = False,
    ) -> None:
        """Decide again. ``addresses`` are those of the Services."""
        error = self._probe.error
        silent_s = max(0.0, now - self._probe.cut_off_since)
        self.desired = self._outdated.decide(
            self._groups,
            now,
            silent_s=silent_s,
            is_answered=not error,
            unwritten=unwritten,
            service_addresses=addresses,
            is_deleted=is_deleted,
        )
        self.lacks_api = error if silent_s >= MASTER_SILENCE_S else ""
        has_cause = silent_s or unwritten or (is_deleted and self._groups)
        self._is_waiting = bool(has_cause or self.desired or self._demoted)

    def next_at(self, now: float) -> float:
        """Return when to call ``review`` again at the latest."""
        return now + _REVIEW_S if self._is_waiting else math.inf

    def take_change(self, now: float) -> frozenset[str] | None:
        """Return the groups to demote, if the sidecar has demoted others."""
        if self.desired == self._demoted or now < self._send_at:
            return None
        self._send_at = now + _REVIEW_S  # The sidecar's next status shows the result.
        return self.desired

    @property
    def _demoted(self) -> frozenset[str]:
        return frozenset(group.name for group in self._groups if group.is_demoted)
