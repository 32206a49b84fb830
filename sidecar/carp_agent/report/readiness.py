"""Decides whether a new pod has shown that it works, so that a rollout may go on. No IO.

Kubernetes replaces all unready pods of a DaemonSet together, whatever ``maxUnavailable`` says. So
the proof is needed only once. If a later fault made the pod unready, such as an outage of the API
server, all nodes could lose their pods at the same moment.

The programs of the pod have to run, its sidecar has to run the newest configuration with the groups
of the previous pod, and the API server has to accept its report. A group whose Secret is missing
does not count.
"""

from carp_agent.apply.rollout import Rollout
from carp_agent.carpnode import CarpNode
from carp_agent.report.reporter import Reporter

_NO_ANSWER = "the API server has not answered yet"


class Readiness:
    """Lives in the agent's main loop, which calls ``review`` in each iteration."""

    def __init__(self, *, has_detour: bool) -> None:
        self._has_detour = has_detour
        self._has_answer = False
        self._node: CarpNode | None = None
        self._former_groups = set[str]()
        """The groups that this node has run, also before this pod."""
        self.waits_for = _NO_ANSWER
        """A message about what the pod has not shown yet. Once it is empty, it stays empty."""

    def answered(self, node: CarpNode | None) -> None:
        """Record the CarpNode from the API server, or None if that says that there is none."""
        self._has_answer = True
        self._node = node
        if node and self.waits_for:
            self._former_groups |= {report.name for report in node.status.groups}

    def review(self, rollout: Rollout, reporter: Reporter) -> None:
        """Bring ``waits_for`` up to date."""
        if self.waits_for:
            self._former_groups |= reporter.groups
            self.waits_for = self._missing_proof(rollout, reporter)

    def _missing_proof(self, rollout: Rollout, reporter: Reporter) -> str:
        if not self._has_answer:
            return _NO_ANSWER
        if reporter.document is None:
            return "the sidecar does not answer"
        detour_runs = reporter.detour.reported and not reporter.detour.hangs
        if self._has_detour and not detour_runs:
            return "the detour has not started"
        if self._node is None:
            # A new node has nothing to lose while it waits for the operator.
            return "the CarpNode does not exist" if self._former_groups else ""
        if rollout.running_generation(reporter.config) != self._node.generation:
            return "the sidecar does not run the newest configuration"
        # A group that has never run here, or that gets no key, is no fault of this pod.
        desired = {str(group.get("name")) for group in self._node.groups} - rollout.without_keys
        if lost := (desired & self._former_groups) - reporter.groups:
            return f"the sidecar does not run the group {min(lost)}"
        return "" if reporter.has_reported else "the API server has not accepted a report"
