"""Delays a report until the sidecar has finished the probes for a new address. It does no IO.

A Service waits for their result. An earlier report would cost a write, and the pause after it would
delay the report that matters.
"""

from carp_common.status.sidecar import GroupStatus, SidecarStatus

_LONGEST_WAIT_S = 0.6
"""The probes take 0.3 s, and the first election of a new group a moment more."""


class ProbeWait:
    """Remembers which groups are probing, and since when."""

    def __init__(self) -> None:
        self._groups = frozenset[str]()
        self._until = 0.0

    def until(self, document: SidecarStatus | None, now: float) -> float:
        """Return the time until which a report should wait. The first result ends the wait."""
        groups = document["groups"] if document else ()
        probing = frozenset(group["name"] for group in groups if _awaits_result(group))
        if probing and not self._groups:
            self._until = now + _LONGEST_WAIT_S
        elif not self._groups <= probing:
            self._until = 0.0
        self._groups = probing
        return self._until


def _awaits_result(group: GroupStatus) -> bool:
    """Return whether the group's report is about to change. That of a backup shows no probes."""
    if group["state"] == "BACKUP":
        return group["reason"] == "started" and not group["master"]
    return any(not entry["mac"] for entry in group.get("unclaimed_addresses", ()))
