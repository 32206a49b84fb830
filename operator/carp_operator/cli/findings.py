"""Evaluates a snapshot of the cluster, and lists what is wrong. No IO.

The result is a ``ClusterStatus`` with findings about groups, nodes, Services, pools, kubecarp's own
pods and the operator. ``kubectl carp status``, ``describe`` and ``drain`` all start from it.

The status of a group can be out of date, because the operator may be slow or dead. So the
evaluation corrects it with fresher evidence: the reports of the nodes, and the pings of the detour.
"""

import functools
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import IntEnum
from typing import NamedTuple

from carp_common.egress import EgressReason
from carp_operator.api.group import parse_time
from carp_operator.api.node import CarpNode, Node
from carp_operator.api.pool import CarpPool
from carp_operator.api.reasons import (
    ConditionType,
    Note,
    PoolReason,
    Reason,
    ServiceReason,
    SpreadReason,
)
from carp_operator.api.service import Service
from carp_operator.groups.avoided_hosts import find_avoided
from carp_operator.groups.masters import find_masters
from carp_operator.groups.node_warnings import NodeWarning, warnings_of
from carp_protocol.errors import group_of_problem

from .pending_services import NO_POOL, is_unclaimed
from .snapshot import GroupSnapshot, MemberSnapshot, Snapshot
from .stuck_pods import PodProblem
from .text import age, count, format_duration, listed

_STATUS_LAG_S = 10.0
"""How long a group's status may differ from the nodes' reports before we report that.

A report normally reaches the status within a second.
"""
_LEASE_STALE_S = 20.0
"""The operator counts as silent if its Lease is this old.

It renews the Lease every 5 s, and another replica takes it over after 15 s.
"""
_UNINSTALLED_S = 10.0
"""The same if no workload of kubecarp exists, so that the operator could only run elsewhere."""
_HARMLESS_SPREAD_REASONS = (
    SpreadReason.PENDING,
    SpreadReason.ONE_NODE,
    SpreadReason.MASTER_SERVES,
    SpreadReason.OUTDATED,
)
"""These need no finding, because nothing is wrong, or because a node has the finding."""
_OPERATOR_HEADLINES: dict[str, str] = {
    Note.OPERATOR_SILENT: "the operator is silent",
    Note.UNINSTALLED: "kubecarp is not installed",
}
_NOTE_HEADLINES: dict[str, str] = {
    Note.RESETS_IN_HANDOVER: "a handover would reset open connections",
    Note.CLIENTS_WOULD_HANG: "waiting clients could hang after a failover",
    Note.NO_PING: "a dead node could go unnoticed",
    Note.DETOUR_PROBLEM: "the detour has a problem",
}
"""These findings are only notes, but the headline must not say that all is well."""
_RESTART_REASONS = ("SidecarNotRunning", "NotReporting", "Silent", "NotProgrammed", "Starting")
"""The reasons in ``status.members`` through which a member can pass while its pod is replaced."""
_RECENT_S = 900.0
"""For how long the status shows a warning that was logged once."""
_RESET_SUFFIX = ", and its clients are reset as resetAfter says"


class Level(IntEnum):
    """How urgent a finding is."""

    NOTE = 0
    """Worth knowing, but nothing is wrong."""
    LOOK = 1
    """A warning: clients are served, but something needs attention before the next failure."""
    DOWN = 2
    """Clients are affected."""


@dataclass(frozen=True, slots=True)
class Finding:
    """One problem, or one fact that the user should know."""

    level: Level
    word: str
    """A reason code in CamelCase, for scripts and for a narrow column."""
    sentence: str
    """The message for the user."""
    is_risk: bool = False
    """Whether this note is a warning of a node's program that clients could notice."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterStatus:
    """The evaluation of a whole cluster."""

    groups: tuple[GroupSnapshot, ...]
    """The groups, sorted by urgency and then by name, with the corrections from the nodes."""
    group_findings: Mapping[str, tuple[Finding, ...]]
    node_findings: Mapping[str, tuple[Finding, ...]]
    """Only the nodes that have findings."""
    operator_findings: tuple[Finding, ...]
    service_findings: Mapping[str, tuple[Finding, ...]] = field(default_factory=dict)
    """Only the Services that do not get what they ask for, by namespace/name."""
    without_address: frozenset[str] = frozenset()
    """The Services that have no address."""
    not_spread: int = 0
    """How many Services should be served by several nodes, but are not because of a fault.

    One finding may cover several of them.
    """
    pool_findings: Mapping[str, tuple[Finding, ...]] = field(default_factory=dict)
    """Only the CarpPools that have findings."""
    pod_findings: Mapping[str, tuple[Finding, ...]] = field(default_factory=dict)
    """Why pods of kubecarp do not start, by the name of their Deployment or DaemonSet."""
    unreported: tuple[str, ...] = ()
    """The nodes whose kubecarp pod has never reported."""
    hidden: frozenset[str] = field(default_factory=frozenset)
    """What the user may not read. The only possible entry is ``nodes``."""

    @property
    def wrong_groups(self) -> list[str]:
        """The names of the groups that need attention."""
        return [
            group.name
            for group in self.groups
            if worst(self.group_findings[group.name]) > Level.NOTE
        ]

    def by_urgency(self) -> list[tuple[str, Finding]]:
        """Return each finding with its subject, causes before their effects, and notes last."""
        subjects = [
            *self.pod_findings.items(),
            ("operator", self.operator_findings),
            *self.node_findings.items(),
            *((f"pool {name}", findings) for name, findings in self.pool_findings.items()),
            *self.group_findings.items(),
            *self.service_findings.items(),
        ]
        pairs = [(subject, finding) for subject, findings in subjects for finding in findings]
        return sorted(pairs, key=lambda pair: pair[1].level is Level.NOTE)

    @property
    def level(self) -> Level:
        return worst(finding for findings in self._all_findings() for finding in findings)

    @property
    def healthy(self) -> bool:
        return self.level is Level.NOTE

    @property
    def headline(self) -> str:
        """A summary in one line, such as ``3 groups, all is well``."""
        groups = len(self.groups)
        parts = []
        if wrong := len(self.wrong_groups):
            subject = str(wrong) if groups > 1 else "it"
            verb = "needs" if wrong == 1 else "need"
            parts.append(f"{subject} {verb} attention")
        if any(worst(findings) > Level.NOTE for findings in self.pod_findings.values()):
            parts.append("pods of kubecarp do not start")
        failing_nodes = sum(
            worst(findings) > Level.NOTE for findings in self.node_findings.values()
        )
        if failing_nodes:
            parts.append(f"{count(failing_nodes, 'node')} in trouble")
        if self.pool_findings:
            parts.append(f"{count(len(self.pool_findings), 'pool')} in trouble")
        parts += self._summarize_services()
        parts += [_OPERATOR_HEADLINES[finding.word] for finding in self.operator_findings]
        codes = {finding.word for findings in self.node_findings.values() for finding in findings}
        parts += [text for code, text in _NOTE_HEADLINES.items() if code in codes]
        if not parts and any(one.is_risk for found in self.node_findings.values() for one in found):
            parts.append("a node has a warning")
        if not groups:
            return ", ".join(["no CarpGroups", *parts])
        summary = ", ".join(parts) or "all is well"
        return f"{count(groups, 'group')}, {summary}"

    def _summarize_services(self) -> list[str]:
        failing = {
            name for name, findings in self.service_findings.items() if worst(findings) > Level.NOTE
        }
        waiting = len(failing & self.without_address)
        counts = (
            (waiting, "Service waits for an address", "Services wait for an address"),
            (len(failing) - waiting, "Service needs attention", "Services need attention"),
            (self.not_spread, "Service is not spread", "Services are not spread"),
        )
        return [count(number, singular, plural) for number, singular, plural in counts if number]

    def _all_findings(self) -> Iterable[tuple[Finding, ...]]:
        yield from self.group_findings.values()
        yield from self.node_findings.values()
        yield from self.service_findings.values()
        yield from self.pool_findings.values()
        yield from self.pod_findings.values()
        yield self.operator_findings


class _Master(NamedTuple):
    """A node that reports that it is master, and since when."""

    node: str
    since: str


def worst(findings: Iterable[Finding]) -> Level:
    """Return the highest level among the findings, or NOTE if there are none."""
    return max((finding.level for finding in findings), default=Level.NOTE)


def evaluate(
    snapshot: Snapshot,
    now: float,
    names: Iterable[str] = (),
    services: Sequence[Service] = (),
    recent_s: float = _RECENT_S,
) -> ClusterStatus:
    """Evaluate the snapshot at the time ``now``, in seconds since 1970.

    With ``names``, only these groups, their nodes and ``services`` are evaluated, and no pools.
    The caller chooses the Services, so that a fault of one does not fail the check of its siblings.
    A warning that was logged once counts for ``recent_s``.
    """
    selected = set(names)
    silent = snapshot.silent_hosts()
    replaced = snapshot.nodes_being_updated(now)
    groups, group_findings = _evaluate_groups(snapshot, selected, silent, replaced, now)
    all_nodes = snapshot.nodes or {}
    nodes = _member_nodes(groups, snapshot) if selected else all_nodes
    starting = {name for name in replaced if not snapshot.node_pods[name].has_started(now)}
    node_findings = {
        name: tuple(
            _node_findings(
                node, snapshot.carp_nodes.get(name), selected, is_replaced=name in starting
            )
        )
        for name, node in sorted(nodes.items())
    }
    for name, finding in (
        *_silent_agent_findings(snapshot, silent, now),
        *_avoided_host_findings(snapshot, silent, now),
        *warning_findings(snapshot, now, selected, recent_s),
        *_detour_off_findings(snapshot),
    ):
        if name in node_findings:
            node_findings[name] += (finding,)
    services = services if selected else snapshot.services
    pools = () if selected else snapshot.pools
    pool_findings = {pool.name: tuple(_pool_findings(pool)) for pool in pools}
    without_address = [service.key for service in snapshot.services if not service.addresses]
    unreported = [name for name in all_nodes if not _has_reported(snapshot.carp_nodes.get(name))]
    return ClusterStatus(
        groups=tuple(groups),
        group_findings=group_findings,
        node_findings={name: findings for name, findings in node_findings.items() if findings},
        operator_findings=tuple(_operator_findings(snapshot, now)),
        service_findings=_findings_by_service(services, has_pools=bool(snapshot.pools)),
        without_address=frozenset(without_address),
        not_spread=sum(map(_is_not_spread, services)),
        pool_findings={name: findings for name, findings in pool_findings.items() if findings},
        pod_findings=evaluate_pods(snapshot.obstacles),
        unreported=tuple(sorted(unreported)),
        hidden=frozenset({"nodes"}) if snapshot.nodes is None else frozenset(),
    )


def evaluate_pods(obstacles: Iterable[PodProblem]) -> dict[str, tuple[Finding, ...]]:
    """Turn the problems of kubecarp's own pods into findings, by workload.

    If the workload also has ready pods, a problem is only a note. A node or a group that is
    affected gets a finding of its own.
    """
    findings: dict[str, tuple[Finding, ...]] = {}
    for problem in obstacles:
        name = problem.workload.name
        level = Level.NOTE if problem.workload.ready else Level.LOOK
        findings[name] = (*findings.get(name, ()), Finding(level, problem.word, problem.sentence))
    return findings


# ---- groups --------------------------------------------------------------------------------------


def _evaluate_groups(
    snapshot: Snapshot,
    selected: set[str],
    silent: Mapping[str, str],
    replaced: set[str],
    now: float,
) -> tuple[list[GroupSnapshot], dict[str, tuple[Finding, ...]]]:
    """Return the corrected groups, the most urgent first, and the findings of each."""
    # A detour that is off still reports silent hosts, but it resets no connections.
    resets = any(
        node.detour.avoided and not node.detour.reason for node in snapshot.carp_nodes.values()
    )
    drained = {
        name for name, node in (snapshot.nodes or {}).items() if node.cordoned or node.maintenance
    }
    restarting = {name: snapshot.carp_nodes[name] for name in replaced & snapshot.carp_nodes.keys()}
    groups = []
    findings: dict[str, tuple[Finding, ...]] = {}
    for stored in snapshot.groups:
        if selected and stored.name not in selected:
            continue
        group = _exclude_dead_members(stored, snapshot.nodes or {}, silent, resets=resets)
        master = _newer_master(group, snapshot, now)
        findings[group.name] = tuple(
            _excuse_update(finding, group, restarting, drained)
            for finding in _group_findings(group, master, drained, now)
        )
        if master:
            # The status names the successor of the previous master, so we show none.
            group = replace(group, master=master.node, since=master.since, successor="")
        groups.append(group)
    groups.sort(key=lambda group: (-worst(findings[group.name]), group.name))
    return groups, findings


def _excuse_update(
    finding: Finding, group: GroupSnapshot, restarting: Mapping[str, CarpNode], drained: set[str]
) -> Finding:
    """Turn the finding into a note if members are missing only because their pods are replaced."""
    if finding.word != Reason.MEMBER_NOT_READY:
        return finding
    unready = [member for member in group.members if not member.ready]
    excused = {
        member.node
        for member in unready
        if member.node in restarting and _is_restarting(member, group.name, restarting[member.node])
    }
    # The finding is not about the members that the user has taken out of service.
    resting = (drained - {group.master}) | {one.node for one in unready if not one.priority}
    explained = sum(member.node in excused | resting for member in unready)
    # The counts include the members for which the status has no room.
    if not excused or explained < group.member_count - group.ready_count:
        return finding
    message = f"the pod of kubecarp on {listed(sorted(excused))} is being replaced"
    return Finding(Level.NOTE, Note.UPDATING, message)


def _is_restarting(member: MemberSnapshot, group: str, carp_node: CarpNode) -> bool:
    """Whether a restart of its pod explains why a member is not ready."""
    if member.reason == "Excluded" and (report := carp_node.groups.get(group)):
        # A new sidecar counts a health check as failed until its first result.
        awaits_checks = None in report.checks.values() and not report.failing_checks
        return awaits_checks or not report.excluded
    return member.reason in _RESTART_REASONS


def _exclude_dead_members(
    group: GroupSnapshot, nodes: Mapping[str, Node], silent: Mapping[str, str], *, resets: bool
) -> GroupSnapshot:
    """Set a member to not ready if its node is not ready or does not answer pings.

    The status of the group can take up to 60 s to show that. ``silent`` maps each host that does
    not answer to ``Silent`` or ``Dead``. ``resets`` says whether the detour resets the connections
    to pods on a dead host.
    """
    members = tuple(
        _correct_member(member, nodes, silent, resets=resets) for member in group.members
    )
    lost = sum(member.ready for member in group.members) - sum(member.ready for member in members)
    group = replace(group, members=members, ready_count=max(0, group.ready_count - lost))
    if group.successor in silent or (group.successor in nodes and not nodes[group.successor].ready):
        return replace(group, successor=group.best({group.master, group.successor}))
    return group


def _correct_member(
    member: MemberSnapshot, nodes: Mapping[str, Node], silent: Mapping[str, str], *, resets: bool
) -> MemberSnapshot:
    if member.ready and member.node in nodes and not nodes[member.node].ready:
        member = replace(member, ready=False, message="Kubernetes says that the node is not ready")
    if member.node not in silent:
        return member
    if member.ready:
        message = "it does not answer pings"
        if resets and silent[member.node] == "Dead":
            message += _RESET_SUFFIX
        member = replace(member, ready=False, reason=Note.AVOIDED, message=message)
    return replace(member, state=silent[member.node], since="")


def _group_findings(
    group: GroupSnapshot, newer_master: _Master | None, drained: Collection[str], now: float
) -> Iterable[Finding]:
    if newer_master:
        yield Finding(
            Level.LOOK, Note.OPERATOR_LATE, _newer_master_message(group, newer_master, now)
        )
    # Until the operator has processed a group, it runs nowhere and has no status to evaluate.
    if not group.looked_at:
        yield Finding(
            Level.DOWN, Note.NOT_SEEN, "the operator has not looked at it yet; does it run?"
        )
        return
    if group.observed_generation < group.generation:
        yield Finding(
            Level.LOOK,
            Note.NOT_SEEN,
            "the operator has not looked at its newest version yet; does it run?",
        )
    findings = [*_condition_findings(group)]
    avoided = [member.node for member in group.members if member.reason == Note.AVOIDED]
    # A drained node may reboot. That concerns a group only if it has no other backup.
    if group.ready_count > 1:
        avoided = [name for name in avoided if name not in drained or name == group.master]
    if avoided:
        verb = "do" if len(avoided) > 1 else "does"
        message = f"{listed(avoided)} {verb} not answer pings; check the host and its network"
        findings.append(
            Finding(Level.LOOK if group.ready_count else Level.DOWN, Note.AVOIDED, message)
        )
    # If all nodes die, the operator may die with them. The status then still names a master, and
    # all its conditions look good.
    has_only_dead_members = group.members and not group.ready_count
    if group.master and has_only_dead_members and not findings:
        message = (
            "Kubernetes calls none of its nodes ready, "
            f"so its addresses are probably offline; {group.master} had them last"
        )
        findings.append(Finding(Level.DOWN, Reason.NO_READY_NODE, message))
    yield from sorted(findings, key=lambda finding: -finding.level)


def _condition_findings(group: GroupSnapshot) -> Iterable[Finding]:
    """Yield the findings from the group's conditions, without reporting one cause twice."""
    accepted = group.conditions.get(ConditionType.ACCEPTED)
    programmed = group.conditions.get(ConditionType.PROGRAMMED)
    ready = group.conditions.get(ConditionType.READY)
    split = group.conditions.get(ConditionType.SPLIT_BRAIN)
    degraded = group.conditions.get(ConditionType.DEGRADED)
    is_rejected = accepted is not None and accepted.status == "False"
    newest_is_held_back = (
        programmed is not None
        and programmed.status == "False"
        and programmed.reason == Reason.NOT_ACCEPTED
    )
    runs_nowhere = newest_is_held_back and not group.members
    if accepted is not None and is_rejected:
        # Clients notice a rejected spec only if no earlier version of the group keeps running.
        yield Finding(Level.DOWN if runs_nowhere else Level.LOOK, accepted.reason, accepted.message)
    # A split brain already explains why the group is not ready, and so does a rejected spec.
    if split is not None and split.status == "True":
        yield Finding(Level.DOWN, Note.SPLIT_BRAIN, split.message)
    elif ready is not None and ready.status != "True" and not (is_rejected and runs_nowhere):
        yield Finding(
            Level.DOWN if ready.status == "False" else Level.LOOK, ready.reason, ready.message
        )
    # The condition Ready already says that there is no master.
    if group.outage and group.outage.reason != Reason.NO_MASTER:
        yield Finding(Level.DOWN, group.outage.reason, group.outage.message)
    if (
        programmed is not None
        and programmed.status == "False"
        and programmed.reason in {Reason.REFUSED, Reason.NOT_STORED}
    ):
        yield Finding(Level.LOOK, programmed.reason, programmed.message)
    elif programmed is not None and programmed.reason in {Reason.PENDING, Reason.KEY_ROTATION}:
        yield Finding(Level.NOTE, programmed.reason, programmed.message)
    if degraded is not None and degraded.status == "True":
        yield Finding(Level.LOOK, degraded.reason, degraded.message)


def _newer_master(group: GroupSnapshot, snapshot: Snapshot, now: float) -> _Master | None:
    """Return the master that the nodes report, if the group's status lags behind."""
    if snapshot.nodes is None or not group.looked_at:
        return None
    reports = {
        name: node.groups[group.name]
        for name, node in snapshot.carp_nodes.items()
        if group.name in node.groups
    }
    master = find_masters(reports, snapshot.nodes, snapshot.carp_nodes, now).node
    since = reports[master].since if master else ""
    changed = parse_time(since)
    if not master or master == group.master or changed is None or now - changed < _STATUS_LAG_S:
        return None
    return _Master(master, since)


def _newer_master_message(group: GroupSnapshot, newer_master: _Master, now: float) -> str:
    before = (
        f"the status still says {group.master}"
        if group.master
        else "the status names no master yet"
    )
    return (
        f"{newer_master.node} reports that it has the addresses, for "
        f"{age(newer_master.since, now)}, and {before}: the operator does not keep up; does it "
        "run?"
    )


# ---- nodes and the operator ----------------------------------------------------------------------


def _has_reported(carp_node: CarpNode | None) -> bool:
    return carp_node is not None and carp_node.reported


def _member_nodes(groups: Iterable[GroupSnapshot], snapshot: Snapshot) -> dict[str, Node]:
    """Return the members of the groups. A status lists only 64, so we check the CarpNodes too."""
    members: set[str] = set()
    for group in groups:
        members.update(member.node for member in group.members)
        members.update(
            name
            for name, carp_node in snapshot.carp_nodes.items()
            if group.name in carp_node.spec_groups
        )
    return {name: node for name, node in (snapshot.nodes or {}).items() if name in members}


def _concerns(problem: str, groups: Iterable[str]) -> bool:
    """Whether a node's problem concerns the whole node or one of ``groups`` (all, if empty)."""
    names = tuple(groups)
    return not names or group_of_problem(problem) in (*names, None)


def _node_findings(
    node: Node, carp_node: CarpNode | None, groups: Iterable[str], *, is_replaced: bool
) -> Iterable[Finding]:
    # Only a node that runs our pod can have virtual IPs, so we ignore the state of the others.
    if carp_node is not None and carp_node.reported:
        if not node.ready:
            message = (
                "Kubernetes says that the node is not ready; check that it has power, that its "
                "kubelet runs, and that it reaches the API server"
            )
            yield Finding(Level.LOOK, Note.NOT_READY, message)
        if is_replaced and not carp_node.sidecar_running:
            yield Finding(Level.NOTE, Note.UPDATING, "its pod of kubecarp is being replaced")
        elif not carp_node.sidecar_running:
            yield Finding(
                Level.LOOK,
                Note.SIDECAR_NOT_RUNNING,
                "the sidecar does not run; look at the node's pod",
            )
        if carp_node.outdated_view:
            yield Finding(
                Level.LOOK,
                Note.OUTDATED_VIEW,
                f"its view of the Services is old, because {carp_node.outdated_view}",
            )
        for problem in carp_node.problems:
            if _concerns(problem, groups):
                yield Finding(Level.LOOK, Note.PROBLEM, problem)
    elif carp_node is not None and carp_node.spec_groups:
        # A node may lack our pod on purpose, so this is a fault only if groups should run there.
        yield Finding(
            Level.LOOK,
            Note.NOT_REPORTING,
            f"no agent has reported, but {count(len(carp_node.spec_groups), 'group')} should run; "
            "look at the node's pod",
        )
    if node.maintenance:
        yield Finding(
            Level.NOTE, Note.MAINTENANCE, "it takes no addresses while another member can"
        )
    if node.cordoned:
        yield Finding(
            Level.NOTE,
            Note.CORDONED,
            "it hands over what it has, except groups with onCordon: Keep",
        )


def _silent_agent_findings(
    snapshot: Snapshot, silent: Collection[str], now: float
) -> Iterable[tuple[str, Finding]]:
    """Yield the living nodes whose agent has missed its heartbeat, or does not become ready."""
    for name in () if snapshot.uninstalled else _live_nodes(snapshot).difference(silent):
        carp_node = snapshot.carp_nodes.get(name)
        pod = snapshot.node_pods.get(name)
        if pod and pod.has_unready_agent(now):
            # An agent of 0.7.0 has no heartbeat, and becomes unready when it is cut off.
            fault = "its agent is not ready: it does not reach the API server, or its pod fails"
        elif carp_node and carp_node.sidecar_running and carp_node.is_overdue(now):
            fault = "its agent does not reach the API server, so its report may be outdated"
        else:
            continue
        log = f"`kubectl -n {pod.namespace} logs {pod.name} -c agent`" if pod else "its log"
        yield name, Finding(Level.LOOK, Note.NOT_REPORTING, f"{fault}; {log} says why")


def _avoided_host_findings(
    snapshot: Snapshot, silent: Mapping[str, str], now: float
) -> Iterable[tuple[str, Finding]]:
    """Yield the findings about hosts that stopped answering pings, and whose pods are avoided."""
    nodes = snapshot.nodes or {}
    # ``first`` is the node that first noticed the silence. A detour without ``has_rules``, as in a
    # cluster without kube-proxy, only reports a host and does not avoid it.
    for name, (since, first, has_rules) in find_avoided(nodes, snapshot.carp_nodes).items():
        is_returning = (
            name not in silent
            and snapshot.carp_nodes[first].detour.host_states[name] == "Returning"
        )
        if is_returning and not has_rules:
            continue  # The host is back, and the detour has no rules that would still avoid it.
        message = f"it stopped answering {first} {age(since, now)} ago"
        if is_returning:
            message = (
                "it answers again, but new connections still avoid its pods until Kubernetes has "
                "dropped the former ones"
            )
        elif has_rules:
            message += ", so new connections avoid its pods"
            if silent.get(name) == "Dead":
                message += _RESET_SUFFIX
        if not is_returning:
            message += "; check the host and its network"
        # A host that is back needs no attention, because its pods get connections within a minute.
        yield name, Finding(Level.NOTE if is_returning else Level.LOOK, Note.AVOIDED, message)
        if name in silent and (mark := snapshot.mark_of(name, since)):
            yield name, Finding(Level.NOTE, mark.reason, mark.note)


def warning_findings(
    snapshot: Snapshot, now: float, groups: Collection[str] = (), recent_s: float = _RECENT_S
) -> Iterable[tuple[str, Finding]]:
    """Yield the warnings of the nodes' programs, each with its node.

    Most are only notes, because the addresses are served. With ``groups``, the warnings about other
    groups are left out. Those that were logged once count for ``recent_s``.
    """
    ready = _live_nodes(snapshot)
    by_name = {group.name: group for group in snapshot.groups}

    @functools.cache
    def subjects(group: str) -> list[str]:
        return _subjects(snapshot, by_name[group]) if group in by_name else []

    for name in sorted(ready & snapshot.carp_nodes.keys()):
        carp_node = snapshot.carp_nodes[name]
        # One fault of a host often gives all its groups the same warning.
        affected: dict[NodeWarning, list[str]] = {}
        for warning in warnings_of(carp_node, ready):
            if not (groups and warning.group) or warning.group in groups:
                entry = affected.setdefault(warning._replace(group=""), [])
                entry += subjects(warning.group)
        for warning, names in affected.items():
            suffix = f" (affects {listed(names)})" if names else ""
            level = Level.LOOK if warning.is_urgent else Level.NOTE
            yield name, Finding(level, warning.code, warning.message + suffix, warning.is_risk)
        shown = " ".join(warning.message for warning in affected)
        for logged in carp_node.logged_warnings:
            is_recent = now - (parse_time(logged.time) or 0.0) < recent_s
            is_selected = not (groups and logged.group) or logged.group in groups
            if is_recent and is_selected and logged.message not in shown:
                about = f" about {logged.group}" if logged.group else ""
                message = (
                    f"{age(logged.time, now)} ago, its {logged.program} logged{about}: "
                    f"{logged.message}"
                )
                yield name, Finding(Level.NOTE, Note.LOGGED, message)


def _live_nodes(snapshot: Snapshot) -> set[str]:
    """Return the nodes that are ready. The report of another node may be stale."""
    if snapshot.nodes is None:
        return set(snapshot.carp_nodes)
    return {name for name, node in snapshot.nodes.items() if node.ready}


def _subjects(snapshot: Snapshot, group: GroupSnapshot) -> list[str]:
    """Return each address of the group, with the Services that use it."""
    services = snapshot.services_of(group)
    return [
        f"{address} of {', '.join(services.get(address) or [group.name])}"
        for address in group.addresses
    ]


def _detour_off_findings(snapshot: Snapshot) -> Iterable[tuple[str, Finding]]:
    """Say where the detour cannot work. That matters only in a cluster with Services."""
    ready = _live_nodes(snapshot)
    nodes_by_off_reason: dict[str, list[str]] = {}
    for name in sorted(ready & snapshot.carp_nodes.keys()) if snapshot.services else ():
        detour = snapshot.carp_nodes[name].detour
        if detour.reason and not detour.hangs:  # That one is a warning of its node.
            nodes_by_off_reason.setdefault(detour.reason, []).append(name)
    # One reason usually applies to all nodes, so it is reported only for the first node.
    for reason, (name, *others) in nodes_by_off_reason.items():
        message = f"{reason} (also on {listed(others)})" if others else reason
        yield name, Finding(Level.NOTE, Note.DETOUR_OFF, message)


def _findings_by_service(
    services: Sequence[Service], *, has_pools: bool
) -> dict[str, tuple[Finding, ...]]:
    """Return the findings of the Services that have any, by namespace/name."""
    findings = {service.key: tuple(_service_findings(service)) for service in services}
    findings = {key: entries for key, entries in findings.items() if entries}
    if not has_pools:
        # This is only a note, because kubecarp may serve only CarpGroups, while another load
        # balancer serves the Services.
        for service in filter(is_unclaimed, services):
            findings[service.key] = (Finding(Level.NOTE, Note.NO_POOL, NO_POOL),)
    # One fault usually keeps all Services of a pool from being spread, so it is reported only for
    # the first Service. It is only a note, because the master still serves the address.
    services_by_fault: dict[str, list[str]] = {}
    for service in filter(_is_not_spread, services):
        fault = str(service.spread_condition.get("message", ""))
        services_by_fault.setdefault(fault, []).append(service.key)
    for fault, (key, *others) in services_by_fault.items():
        also = f" (also {listed(others)})" if others else ""
        finding = Finding(Level.NOTE, Note.NOT_SPREAD, f"one node serves it alone: {fault}{also}")
        findings[key] = (*findings.get(key, ()), finding)
    return findings


def _is_not_spread(service: Service) -> bool:
    return (
        service.spread_condition.get("status") == "False"
        and service.spread_condition.get("reason") not in _HARMLESS_SPREAD_REASONS
    )


def _service_findings(service: Service) -> Iterable[Finding]:
    condition = service.condition
    is_assigned = condition.get("reason", ServiceReason.ASSIGNED) == ServiceReason.ASSIGNED
    if not is_assigned and condition.get("message"):
        yield Finding(Level.LOOK, str(condition["reason"]), str(condition["message"]))
    if service.addresses:
        yield from egress_findings(service)


def egress_findings(service: Service) -> Iterable[Finding]:
    """Say why pods of the Service do not connect from its address, if they should."""
    condition = service.egress.condition
    if condition.get("status") == "False":
        reason = str(condition.get("reason"))
        level = Level.NOTE if reason == EgressReason.NO_PODS else Level.LOOK
        waits_for_address = reason == EgressReason.PENDING and not service.addresses
        cause = service.condition if waits_for_address else condition
        yield Finding(level, reason, f"egress: {cause.get('message')}")


def _pool_findings(pool: CarpPool) -> Iterable[Finding]:
    conditions = pool.status.get("conditions") or ()
    if not conditions:
        yield Finding(
            Level.LOOK,
            Note.NOT_SEEN,
            "the operator has not looked at it yet; "
            "does it run, and with loadBalancer.enabled=true?",
        )
    for condition in conditions:
        if condition["type"] == ConditionType.READY and condition["reason"] != PoolReason.SERVING:
            # Such a pool works, and earlier releases accepted it without a word.
            level = Level.NOTE if condition["reason"] == PoolReason.REVERSED else Level.LOOK
            yield Finding(level, str(condition["reason"]), str(condition["message"]))


def _operator_findings(snapshot: Snapshot, now: float) -> Iterable[Finding]:
    operator = snapshot.operator
    stale_s = _UNINSTALLED_S if snapshot.uninstalled else _LEASE_STALE_S
    if operator and now - operator.renewed < stale_s:
        return
    if snapshot.uninstalled:
        message = (
            "it is gone with the agents, so the groups show their last status; "
            "install the chart again, or delete them"
        )
        yield Finding(Level.LOOK, Note.UNINSTALLED, message)
    elif operator:
        message = (
            f"the operator has been silent for {format_duration(now - operator.renewed)}: "
            "what is shown may be old. Failover does not need it; look at its pod"
        )
        yield Finding(Level.LOOK, Note.OPERATOR_SILENT, message)
