"""Decides when to write the status of this node's CarpNode, and writes it.

The status shows the operator what the sidecar is doing. ``report.py`` builds its content. We write
the status whenever it differs from the stored one, and retry until that works. An agent that is
cut off cannot say so. Therefore each report announces when the next one is due, and an unchanged
status is written again as a heartbeat. ``heartbeat.py`` decides how often. In a large cluster,
``pacing.py`` keeps the nodes from all writing at the same moment.

One JSON patch replaces the whole status. So stale fields disappear, and there is no conflict with
the operator, which writes the spec. A ``test`` operation on the UID keeps a report from reaching a
recreated object of the same name. A merge patch would keep the fields that we omit, and server-side
apply would keep those that another manager once wrote.
"""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from msgspec import structs

from carp_agent import __version__
from carp_agent.apply.rollout import RetryTimer, Rollout
from carp_agent.carpnode import PATH, CarpNode
from carp_agent.errors import ApiError
from carp_agent.kube.kubeapi import ApiConnection
from carp_agent.report.build import StatusInput, build_untrusted, unreadable_status
from carp_agent.report.gateways import Gateways
from carp_agent.report.heartbeat import Heartbeat
from carp_agent.report.pacing import Pacer, report_period_s
from carp_agent.report.probe_wait import ProbeWait
from carp_agent.report.status_changes import master_evidence
from carp_agent.view.view_file import ViewStatus
from carp_common.documents import schema
from carp_common.objects.detour_report import NO_DETOUR, DetourReport
from carp_common.objects.group_report import HandoverResult
from carp_common.objects.node import HeartbeatReport, NodeStatus
from carp_common.runtime.logged_warnings import WarningStatus
from carp_common.status.sidecar import ConfigStatus, SidecarStatus

_RETRY_S = (0.2, 30.0)
"""The first and the longest backoff after a failed write."""
_UNREACHABLE_S = 5.0
"""The longest backoff while no connection is possible. Such attempts cost the server nothing."""
_ACCEPT_ONLY_METADATA = (
    "application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json"
)
"""An Accept header that keeps the response to a patch from containing the whole object."""


@dataclass(frozen=True, slots=True)
class Report:
    """A status to write, and the name and UID of its CarpNode."""

    name: str
    uid: str
    status: NodeStatus


def write(connection: ApiConnection, report: Report) -> ApiError | None:
    """Replace the status of the CarpNode. Returns the error if that fails, and None otherwise."""
    patch = [
        {"op": "test", "path": "/metadata/uid", "value": report.uid},
        {"op": "add", "path": "/status", "value": schema.write(report.status)},
    ]
    try:
        connection.request(
            "PATCH",
            f"{PATH}/{report.name}/status?fieldManager=carp-agent",
            patch,
            media_type="application/json-patch+json",
            accept=_ACCEPT_ONLY_METADATA,
        )
    except ApiError as error:
        return error
    return None


class Reporter:
    """Builds the status of this node's CarpNode, and decides when a write of it is due.

    The main loop passes in the inputs through ``found()`` and the ``receive_*`` methods. It then
    asks ``next_untrusted()`` for a report, and passes the result of the write to ``ended()``. Other
    code may read the public attributes, but changes a reporter only through its methods.

    ``marks_pods`` says that the operator marks the pods of dead hosts, so that the report of a dead
    host is urgent.
    """

    def __init__(self, *, marks_pods: bool = False) -> None:
        self._uid = ""
        self._latest = NodeStatus()
        """The status that was built last."""
        self._inputs: StatusInput | None = None
        self._from_inputs = NodeStatus()
        """The part of ``_latest`` that was built from ``_inputs``."""
        self._written: NodeStatus | None = None
        """The status that the API server has, as far as we know, without its heartbeat."""
        self._heartbeat_at = -math.inf
        self._heartbeat = Heartbeat(groups=0, nodes=0, size_bytes=0)
        """The heartbeat that the newest report announces."""
        self._size_bytes = 0
        self.node_count = 0
        """The number of CarpNodes in the cluster, or 0 if it is not known."""
        self._accepted: Report | None = None
        """The last report that the API server has accepted."""
        self._retry = RetryTimer(*_RETRY_S)
        self.pacer = Pacer(marks_pods=marks_pods)
        self._paced_until = 0.0
        self._probe_wait = ProbeWait()
        self.document: SidecarStatus | None = None
        """The sidecar's own status. None before the first one, and while ``absent`` is set."""
        self.groups = frozenset[str]()
        """The names of the groups that the sidecar runs."""
        self._parked: list[str] = []
        self.absent = False
        """Whether the sidecar is known not to be running."""
        self.gateways = Gateways()
        self.kube_proxy_port = 0
        """The port at which kube-proxy has answered, or 0 if it has not."""
        self.kube_proxy_needs_ipv6 = False
        self.detour = NO_DETOUR
        """The status of ``carp-detour``, which detects dead nodes. Empty if this node runs none."""
        self.view = ViewStatus()
        """The state of the agent's copy of the Services and their pods."""
        self.forwarding_faults: Mapping[str, str] | None = None
        """Why this node cannot reach the pods, by group. None until the CarpNode is known."""
        self.logged_warnings: Sequence[WarningStatus] = ()
        """The warnings that the agent itself has logged."""

    @property
    def has_reported(self) -> bool:
        """Whether the API server has accepted a report of this agent."""
        return self._accepted is not None

    @property
    def config(self) -> ConfigStatus:
        """The ``config`` section of the sidecar's status."""
        config = (self.document or {}).get("config")
        return config if isinstance(config, dict) else {}

    @property
    def started(self) -> str:
        """The start time of the sidecar. Empty if it is not running."""
        return str((self.document or {}).get("started", ""))

    def receive_untrusted(self, document: SidecarStatus | None) -> None:
        """Store a status of the sidecar, or None if the sidecar has exited.

        Raises BadResponse, and keeps the previous status in that case.
        """
        try:
            groups = document["groups"] if document else ()
            self.groups = frozenset(str(group["name"]) for group in groups)
        except (KeyError, TypeError) as error:
            raise unreadable_status(error) from error
        if document:
            self._parked = [group["name"] for group in groups if group.get("parked")]
        self.document = document
        self.absent = document is None
        self.gateways.refresh()

    def receive_detour(self, status: DetourReport) -> None:
        """Store the detour's status. A change in the unresponsive hosts cancels any backoff."""
        if _unresponsive_hosts(status) != _unresponsive_hosts(self.detour):
            self._retry.reset()
        self.detour = status

    def receive_kube_proxy(self, port: int, *, needs_ipv6: bool) -> None:
        """Store the port at which kube-proxy has answered, and whether it answers only on IPv6."""
        self.kube_proxy_port = port
        self.kube_proxy_needs_ipv6 = needs_ipv6

    def receive_view(self, view: ViewStatus) -> None:
        """Store the state of the agent's copy of the Services and their pods."""
        self.view = view

    def receive_forwarding_faults(self, faults: Mapping[str, str]) -> None:
        """Store why this node cannot reach the pods, by group."""
        self.forwarding_faults = faults

    def receive_logged_warnings(self, warnings: Sequence[WarningStatus]) -> None:
        """Store the warnings that the agent itself has logged."""
        self.logged_warnings = warnings

    def receive_node_count(self, count: int) -> None:
        """Store the number of CarpNodes, which determines the heartbeat and the rate limit."""
        self.node_count = count

    def follow_api(self, now: float, *, is_answered: bool) -> None:
        """Record whether the API server answers the probes of this node."""
        self.pacer.follow_api(now, is_answered=is_answered)

    def found(self, node: CarpNode) -> None:
        """Store the CarpNode that the watch has delivered, and note which status it contains.

        A new agent continues from the status that the previous agent wrote. If the object is
        recreated, we continue from our own latest status.
        """
        if self.forwarding_faults is None:
            self.forwarding_faults = {
                one.name: one.forwarding_fault for one in node.status.groups if one.forwarding_fault
            }
        if node.uid != self._uid:
            self._retry.reset()
            self._latest = self._latest if self._uid else _without_heartbeat(node.status)
            self._uid = node.uid
        # The stored status may differ from what we sent. etcd may have been restored from a backup,
        # or an old CRD may have dropped a field.
        self._written = _without_heartbeat(node.status)
        self._size_bytes = node.size_bytes

    def next_untrusted(
        self,
        rollout: Rollout,
        handovers: Mapping[str, HandoverResult],
        public_key: str,
        time: str,
        now: float,
    ) -> Report | None:
        """Build the node's status, and return it as a report if a write is due, or else None.

        ``time`` is the wall-clock time for the status, and ``now`` is the monotonic time. Raises
        BadResponse if the sidecar's status is malformed.
        """
        node = rollout.node
        sidecar_state_is_known = self.absent or bool(self.document)
        if node is None or not sidecar_state_is_known:
            return None
        # The operator assigns VHIDs, the IDs of groups on a network, as soon as it learns of an
        # interface. So a new node holds back its first report while the sidecar listens for the
        # VHIDs of foreign routers.
        is_listening = self.document and self.document.get("listening_s")
        is_new = not node.groups and not self._latest.interfaces
        if is_listening and is_new:
            return None
        generation = rollout.running_generation(self.config)
        # Without a generation, the sidecar's problems may be those of an earlier CarpNode.
        sidecar_problems = self.config.get("problems", ()) if generation else ()
        inputs = StatusInput(
            self.document,
            time=time,
            agent_version=__version__,
            generation=generation,
            problems=list(dict.fromkeys([*rollout.problems, *sidecar_problems])),
            handovers=dict(handovers),
            gateways=self.gateways.addresses,
            public_key=public_key,
            without_pods=self.view.without_pods,
            outdated_view=self.view.outdated,
            unwritten=rollout.unwritten,
            terminating=self.view.terminating,
            without_local_pod=self.view.without_local_pod,
            forwarding_faults=self.forwarding_faults or {},
            parked=self._parked,
            logged_warnings=self.logged_warnings,
            omit_master_of=frozenset(node.spec.omit_master_of),
        )
        # In a roll call, the operator asks for a fresh report, and we answer by echoing its number.
        # The last status of a sidecar that hangs may say Master. So we answer a roll call only when
        # the sidecar runs this generation, or when we can report why it does not.
        may_answer = generation == node.generation or self.absent or rollout.problems
        roll_call = node.spec.roll_call if may_answer else self._latest.roll_call or 0
        # Rebuild the status only if an input has changed. Often none has, as when the watch
        # delivers our own report.
        if inputs != self._inputs:
            self._from_inputs = build_untrusted(inputs, self._latest)
            self._inputs = inputs
        self._latest = structs.replace(
            self._from_inputs,
            roll_call=roll_call,
            kube_proxy_port=self.kube_proxy_port,
            kube_proxy_needs_ipv6=self.kube_proxy_needs_ipv6,
            detour=self.detour,
        )
        self._paced_until = self._pace(node, now)
        if now < self.due:
            return None
        return self._with_heartbeat(node, time, now)

    def _pace(self, node: CarpNode, now: float) -> float:
        """Return the earliest time at which the rate limit allows the next report."""
        # Two reports are exempt. A rolling update waits for the first report of a new pod, and a
        # pod that stops has little time for its last one.
        if not self.has_reported or self.absent:
            return 0.0
        written = self._written or NodeStatus()
        paced_until = self.pacer.report_at(
            self._latest,
            written,
            now,
            node=node.name,
            period_s=report_period_s(self.node_count, self._size_bytes),
            heartbeat_at=self._heartbeat_at,
        )
        probed_at = self._probe_wait.until(self.document, now)
        if probed_at <= now or self.has_new_unresponsive_hosts:
            return paced_until
        has_new_masters = master_evidence(self._latest) != master_evidence(written)
        return paced_until if has_new_masters else max(paced_until, probed_at)

    def _with_heartbeat(self, node: CarpNode, time: str, now: float) -> Report:
        """Return the latest status as a report, with the time and the period of the heartbeat."""
        accepted = self._accepted
        is_recent = accepted and accepted.uid == node.uid and now < self._heartbeat_at
        # Repeat the accepted report with its old timestamp. If the API server drops a field, the
        # stored status always differs from ours, and each write with a new timestamp would trigger
        # the next one.
        if accepted and is_recent and _without_heartbeat(accepted.status) == self._latest:
            return accepted
        groups = len(self._latest.groups)
        self._heartbeat = Heartbeat(
            groups=groups, nodes=self.node_count, size_bytes=self._size_bytes
        )
        heartbeat = HeartbeatReport(time, self._heartbeat.period_s)
        return Report(node.name, node.uid, structs.replace(self._latest, heartbeat=heartbeat))

    def ended(
        self, report: Report, error: ApiError | None, now: float, *, has_timed_out: bool = False
    ) -> None:
        """Record whether the write of a status succeeded, and schedule a retry or a heartbeat."""
        if error is not None:
            self._retry.failed(now, longest_s=_UNREACHABLE_S if error.unreachable else None)
            self.pacer.failed(now, has_timed_out=has_timed_out)
        elif report.uid == self._uid:
            self._retry.reset()
            self.pacer.succeeded(now)
            self._written = _without_heartbeat(report.status)
            if report is not self._accepted:
                self._heartbeat_at = now + self._heartbeat_delay_s(report, now)
            self._accepted = report

    def _heartbeat_delay_s(self, report: Report, now: float) -> float:
        """Return the time from a report that has just been accepted to the next heartbeat."""
        # Only a punctual heartbeat is followed by a full period. Any other report gets jitter,
        # because all nodes may have reported together, as they do after an outage of the API
        # server.
        is_on_time = self._accepted is not None and 0 <= now - self._heartbeat_at < _UNREACHABLE_S
        if is_on_time:
            return self._heartbeat.period_s
        return self._heartbeat.first_wait_s(report.name)

    def hurry(self) -> None:
        """Cancel the backoff, because the API server responds again."""
        self._retry.reset()

    @property
    def settled(self) -> bool:
        """Whether the API server has the status that was built last."""
        return self._latest == self._written

    @property
    def has_new_unresponsive_hosts(self) -> bool:
        """Whether the detour's set of unresponsive hosts differs from that in the stored status."""
        written = self._written.detour if self._written else NO_DETOUR
        return _unresponsive_hosts(self.detour) != _unresponsive_hosts(written)

    @property
    def due(self) -> float:
        """The time of the next retry, slot or heartbeat. It is in the past if a report is due."""
        earliest = max(self._retry.due, self._paced_until)
        return max(self._heartbeat_at, earliest) if self.settled else earliest


def _without_heartbeat(status: NodeStatus) -> NodeStatus:
    return structs.replace(status, heartbeat=None)


def _unresponsive_hosts(detour: DetourReport) -> dict[str, str]:
    """Return the state of each unresponsive host in a status of the detour."""
    return {
        host.name: host.state for host in detour.avoided_hosts if host.state in ("Silent", "Dead")
    }
