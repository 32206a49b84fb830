"""Decides which handover requests in a CarpNode the agent must carry out.

The operator requests a handover by adding it to the group's entry in the CarpNode. The request
stays there afterwards, so we must run each one only once, and never an old one. This module does no
IO, and the caller passes in the time.
"""

from collections.abc import Container
from dataclasses import dataclass

from carp_agent.carpnode import CarpNode
from carp_common.documents.schema import PARSE_ERRORS, read, within_limits
from carp_common.objects.group_report import HandoverResult
from carp_common.objects.node import HandoverEntry
from carp_common.runtime.times import read_time

_MAX_AGE_S = 120.0
"""The age above which a request is refused, for example one made while the agent was down."""
_MAX_REMEMBERED_IDS = 4096
"""How many request IDs to remember. By the time one is dropped, its request has expired."""


@dataclass(frozen=True, slots=True)
class HandoverRequest:
    """A handover to carry out now."""

    group: str
    id: str
    to: str
    """The address of the member that should take over. Empty for the best backup."""
    force: bool = False
    """Hand over even if that member is unable to serve the addresses."""


class Handovers:
    """Tracks the requests that were already handled.

    The results also go into the status of the CarpNode, so a restarted agent repeats none of them.
    """

    def __init__(self) -> None:
        self._seen: dict[tuple[str, str], None] = {}
        self.results: dict[str, HandoverResult] = {}
        """The result of each group's last request."""

    def learn_untrusted(self, node: CarpNode) -> None:
        """Load the results that a previous agent wrote into the status."""
        for group in node.status.groups:
            if group.handover.id:
                self._remember(group.name, group.handover.id)
                self.results.setdefault(group.name, group.handover)

    def next_untrusted(
        self, node: CarpNode, running: Container[str], now: float
    ) -> HandoverRequest | None:
        """Return the next new request for a group in ``running``, and mark it as handled."""
        for group in node.groups:
            name = group.get("name")
            if "handover" not in group or not isinstance(name, str) or name not in running:
                continue
            try:
                entry = read(HandoverEntry, group["handover"])
            except PARSE_ERRORS:
                continue
            if (name, entry.id) in self._seen:
                continue
            self._remember(name, entry.id)
            request = HandoverRequest(name, entry.id, entry.to, entry.force)
            requested_at = read_time(entry.requested_at)
            # A request without a time could be of any age, so it is skipped.
            if requested_at is None:
                continue
            # A request may reach us late, for example after an outage. By then, the user no longer
            # expects the address to move.
            age_s = now - requested_at
            if abs(age_s) < _MAX_AGE_S:
                return request
            direction = "old by" if age_s > 0 else "ahead of"
            reason = (
                f"the request is {abs(age_s):.0f} s {direction} this node's clock; "
                "compare it with the operator's"
            )
            self.done(request, reason)
        return None

    def done(self, request: HandoverRequest, refusal: str) -> None:
        """Record the result. ``refusal`` is the error message, or empty if the handover started."""
        result = "Refused" if refusal else "Started"
        self.results[request.group] = within_limits(HandoverResult(request.id, result, refusal))

    def _remember(self, group: str, request_id: str) -> None:
        self._seen[group, request_id] = None
        if len(self._seen) > _MAX_REMEMBERED_IDS:
            del self._seen[next(iter(self._seen))]
