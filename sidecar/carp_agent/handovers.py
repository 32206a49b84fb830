"""Finds the handovers in a CarpNode that have to be carried out: each of them once, and no old ones. Pure; time is an argument."""

__all__ = ["HandoverRequest", "Handovers"]

from collections.abc import Container
from dataclasses import dataclass
from typing import Any

from carp_agent.carpnode import CarpNode
from carp_common.times import read_time

_FRESH_S = 120.0
"""A request is older than this if the agent did not run when it was made. Then it is not carried out any more."""
_REMEMBERED = 4096
"""Ids kept in memory; beyond it the oldest are forgotten, which by then are old themselves."""


@dataclass(frozen=True, slots=True)
class HandoverRequest:
    """A handover that is to be carried out now."""

    group: str
    id: str
    to: str
    """The address of the member that should take over; empty: the best."""
    force: bool = False
    """Also to a member that cannot serve."""


class Handovers:
    """Remembers what was asked for, here and in the status of the CarpNode, so that a restart of the agent repeats nothing."""

    def __init__(self) -> None:
        self._seen: dict[tuple[str, str], None] = {}
        self.results: dict[str, dict[str, Any]] = {}
        """By group: the last one, as the status shows it."""

    def learn_untrusted(self, node: CarpNode) -> None:
        """Take what an agent before this one did from the status."""
        groups = node.status.get("groups")
        for group in groups if isinstance(groups, list) else []:
            handover = group.get("handover") if isinstance(group, dict) else None
            if (
                isinstance(handover, dict)
                and isinstance(handover.get("id"), str)
                and isinstance(group.get("name"), str)
            ):
                self._remember(group["name"], handover["id"])
                self.results.setdefault(group["name"], handover)

    def next_untrusted(
        self, node: CarpNode, running: Container[str], now: float
    ) -> HandoverRequest | None:
        """The next one, which counts as done from now on; only of groups that run."""
        for group in node.groups:
            name = group.get("name")
            handover = group.get("handover")
            if not isinstance(handover, dict) or not isinstance(name, str) or name not in running:
                continue
            id_ = handover.get("id")
            to = handover.get("to", "")
            if not isinstance(id_, str) or not isinstance(to, str) or (name, id_) in self._seen:
                continue
            self._remember(name, id_)
            asked_at = read_time(handover.get("requestedAt"))
            if asked_at is None:  # It could be of any age.
                continue
            # A request stays in the CarpNode. If it reaches us late, as after an outage, no user expects the address to move any more.
            age_s = now - asked_at
            if abs(age_s) < _FRESH_S:
                return HandoverRequest(name, id_, to, handover.get("force") is True)
            where = "old by" if age_s > 0 else "ahead of"
            refusal = f"the request is {abs(age_s):.0f} s {where} this node's clock; compare it with the operator's"
            self.done(HandoverRequest(name, id_, to), refusal)
        return None

    def done(self, request: HandoverRequest, refusal: str) -> None:
        """What came of it; an empty refusal: it has begun."""
        result = {"id": request.id, "result": "Refused" if refusal else "Started"}
        self.results[request.group] = result | ({"message": refusal[:1024]} if refusal else {})

    def _remember(self, group: str, id_: str) -> None:
        self._seen[group, id_] = None
        if len(self._seen) > _REMEMBERED:
            del self._seen[next(iter(self._seen))]
