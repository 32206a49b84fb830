"""Hides the brief restart of a backup's pod from the statuses of large groups.

For a grace period of ``GRACE_S`` after a backup's sidecar has stopped, the status of the group
keeps showing that backup's last report. The period also covers the first reports of the new
sidecar, whose health checks have no results yet. Without it, a rolling update would write each
status twice for each replaced pod, and each agent would receive all those writes.

During the grace period, the status still lists the node for a spread address. It gets no new
clients, because the rules that its detour leaves in the kernel tell the master so. A dead host is
not noticed any later, because the master's pings and the Node object reveal it. ``kubectl carp
status`` reads the CarpNodes directly, and shows a restart at once.

A sidecar that stops a second time within ten minutes gets no grace period. A cordon or a change of
the group also brings the status up to date.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import NamedTuple

from carp_common.objects.group_report import GroupReport
from carp_operator.api.node import CarpNode
from carp_operator.groups.status.member_status import StatusInput
from carp_protocol.reason import Reason

GRACE_S = 25.0
"""How long the status of a large group hides that the sidecar of a backup has stopped.

A pod is usually back much sooner. If it is not, writing the statuses of all groups takes another 8
s in a cluster of 100 nodes.
"""
CRASH_LOOP_S = 600.0
"""A sidecar that stops again within this time gets no grace period, so that a crash loop shows.

The kubelet resets its own restart backoff after the same time.
"""


class _Stop(NamedTuple):
    """The time at which a sidecar stopped, and its last report of each group as a backup."""

    at: float
    reports: Mapping[str, GroupReport]


class Restarts:
    """Detects restarts of sidecars, and keeps their last reports as backups for a grace period."""

    def __init__(self) -> None:
        self._running: dict[str, CarpNode] = {}
        """The nodes whose sidecar ran at the last plan."""
        self._stopped_at: dict[str, float] = {}
        self._in_grace: dict[str, _Stop] = {}

    def update(self, carp_nodes: Mapping[str, CarpNode], now: float) -> set[str]:
        """Start a grace period for each sidecar that has just stopped, and end the expired periods.

        Returns the groups in which a period has ended, because their statuses must be recomputed.
        """
        running = {name: node for name, node in carp_nodes.items() if self._runs(node)}
        # A restart can be so quick that the next report is already that of the new sidecar.
        stopped = {
            name
            for name, last in self._running.items()
            if name not in running
            or running[name].status.sidecar.started != last.status.sidecar.started
        }
        # The absolute values keep a clock that is set back from prolonging the times.
        ended = [
            name
            for name, stop in self._in_grace.items()
            if abs(now - stop.at) >= GRACE_S or name in stopped
        ]
        groups = {group for name in ended for group in self._in_grace.pop(name).reports}
        self._stopped_at = {
            name: at for name, at in self._stopped_at.items() if abs(now - at) < CRASH_LOOP_S
        }
        for name in stopped:
            if name not in self._stopped_at:
                last = self._running[name]
                self._in_grace[name] = _Stop(now, _backup_reports(last))
            self._stopped_at[name] = now
        self._running = running
        return groups

    def _runs(self, carp_node: CarpNode) -> bool:
        """Return whether the sidecar runs, and has not begun to close its groups."""
        if self._running.get(carp_node.name) is carp_node:
            return True  # Most plans follow the report of a single node.
        is_closing = any(
            report.reason == Reason.CLOSED.value for report in carp_node.groups.values()
        )
        return carp_node.sidecar_running and not is_closing

    def again_in_s(self, now: float) -> float | None:
        """Return the delay until the next grace period ends, or None if none is running."""
        return min((stop.at + GRACE_S - now for stop in self._in_grace.values()), default=None)

    def hide_in(self, given: StatusInput) -> StatusInput:
        """Return the input for a group's status, with the restarts of its backups hidden.

        Each backup in its grace period appears as running, with its report from before the restart.
        Nothing is hidden in a small group, or in a group without a master, where a restart may be
        the cause. A member whose entry has changed is shown as it is too, or the change would wait
        for that member.
        """
        if not given.is_large or not (given.masters.node or given.masters.external):
            return given
        group = given.group.name
        entries = given.decision.entries
        kept = {
            name: last
            for name, stop in self._in_grace.items()
            if (last := stop.reports.get(group)) and name in given.carp_nodes
            if name in entries and entries[name].get("version") == last.version
            if name not in given.reports or not _has_real_change(given.reports[name], last)
        }
        if not kept:
            return given
        revived = {name: replace(given.carp_nodes[name], sidecar_running=True) for name in kept}
        return replace(
            given, reports={**given.reports, **kept}, carp_nodes={**given.carp_nodes, **revived}
        )


def _backup_reports(carp_node: CarpNode) -> dict[str, GroupReport]:
    return {group: report for group, report in carp_node.groups.items() if report.state == "Backup"}


def _has_real_change(report: GroupReport, before: GroupReport) -> bool:
    """Return whether a member's report has changed in a way that a restart does not explain."""
    has_other_result = any(
        is_passing not in (None, before.checks.get(check))
        for check, is_passing in report.checks.items()
    )
    return (
        report.state in ("Master", "Handover")
        or report.version != before.version
        or report.interface_state == "Down"
        or report.forwarding_fault not in ("", before.forwarding_fault)
        or has_other_result
    )
