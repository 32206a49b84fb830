"""What is wrong, most urgent first: findings about groups, nodes and the operator, each a word and a sentence. No IO.

DOWN: clients notice. LOOK: it works, and you should look before the next failure. NOTE: worth knowing, nothing is wrong.
"""

__all__ = ["ClusterStatus", "Finding", "Level", "evaluate", "evaluate_pods", "worst"]

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from enum import IntEnum

from carp_operator.api.group import parse_time
from carp_operator.api.node import CarpNode, Node
from carp_operator.api.pool import CarpPool
from carp_operator.api.reasons import ConditionType, PoolReason, Reason, ServiceReason, SpreadReason
from carp_operator.api.service import Service
from carp_operator.plan.avoided_hosts import find_avoided
from carp_operator.plan.masters import find_masters

from .pending_services import NO_POOL, is_unclaimed
from .snapshot import GroupSnapshot, MemberSnapshot, Snapshot
from .stuck_pods import PodProblem
from .text import age, count, format_duration, listed

_LAG_S = 10.0
"""A report becomes a status within a second; an older difference stays."""
_SILENT_S = 60.0
"""The operator renews its lease every 5 s. Its clock may differ from that of the API server by some seconds."""
_NO_FAULTS = (SpreadReason.PENDING, SpreadReason.ONE_NODE)
"""A master may serve a spread address alone for these reasons although all is well."""
_AVOIDED, _RESETS_IN_HANDOVER = "Avoided", "ResetsInHandover"
_SILENT, _UNINSTALLED = "OperatorSilent", "Uninstalled"
_OPERATOR_HEADLINES = {_SILENT: "the operator is silent", _UNINSTALLED: "kubecarp is not installed"}
_RESET = ", and clients that wait for them are reset"


class Level(IntEnum):
    """How urgent a finding is."""

    NOTE = 0
    LOOK = 1
    DOWN = 2


@dataclass(frozen=True, slots=True)
class Finding:
    """One thing to know."""

    level: Level
    word: str
    """For programs and for a narrow column."""
    sentence: str


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterStatus:
    """The judgement of a whole cluster."""

    groups: tuple[GroupSnapshot, ...]
    """The most urgent first, then by name; a master that the status does not know yet is put right."""
    group_findings: Mapping[str, tuple[Finding, ...]]
    node_findings: Mapping[str, tuple[Finding, ...]]
    """Only of nodes about which there is something to say."""
    operator_findings: tuple[Finding, ...]
    service_findings: Mapping[str, tuple[Finding, ...]] = field(default_factory=dict)
    """Only of Services that do not get what they ask for, as namespace/name."""
    without_address: frozenset[str] = frozenset()
    """The Services that have no address."""
    not_spread: int = 0
    """How many Services one node serves alone because of a fault. One finding may stand for several of them."""
    pool_findings: Mapping[str, tuple[Finding, ...]] = field(default_factory=dict)
    """Only of CarpPools with something wrong."""
    pod_findings: Mapping[str, tuple[Finding, ...]] = field(default_factory=dict)
    """By the name of the Deployment or DaemonSet of kubecarp whose pods do not start."""
    unreported: tuple[str, ...] = ()
    """Nodes from which no agent has ever reported."""
    hidden: frozenset[str] = field(default_factory=frozenset)
    """What the user may not see: ``nodes``."""

    @property
    def wrong_groups(self) -> list[str]:
        return [
            group.name
            for group in self.groups
            if worst(self.group_findings[group.name]) > Level.NOTE
        ]

    @property
    def level(self) -> Level:
        return worst(finding for findings in self._all() for finding in findings)

    @property
    def healthy(self) -> bool:
        return self.level is Level.NOTE

    @property
    def headline(self) -> str:
        """One line that says whether to go on sleeping."""
        groups = len(self.groups)
        parts = []
        if wrong := len(self.wrong_groups):
            subject = str(wrong) if groups > 1 else "it"
            verb = "needs" if wrong == 1 else "need"
            parts.append(f"{subject} {verb} attention")
        if any(worst(findings) > Level.NOTE for findings in self.pod_findings.values()):
            parts.append("pods of kubecarp do not start")
        nodes_in_trouble = sum(
            worst(findings) > Level.NOTE for findings in self.node_findings.values()
        )
        parts += [f"{count(nodes_in_trouble, 'node')} in trouble"] if nodes_in_trouble else []
        parts += (
            [f"{count(len(self.pool_findings), 'pool')} in trouble"] if self.pool_findings else []
        )
        parts += self._about_services()
        parts += [_OPERATOR_HEADLINES[finding.word] for finding in self.operator_findings]
        # This is only a note, so no count above has it. But the line must not say that all is well.
        if any(
            finding.word == _RESETS_IN_HANDOVER
            for findings in self.node_findings.values()
            for finding in findings
        ):
            parts.append("a handover would reset open connections")
        if not groups:
            return ", ".join(["no CarpGroups", *parts])
        summary = ", ".join(parts) or "all is well"
        return f"{count(groups, 'group')}, {summary}"

    def _about_services(self) -> list[str]:
        wrong = {
            name for name, findings in self.service_findings.items() if worst(findings) > Level.NOTE
        }
        parts = (
            (
                len(wrong & self.without_address),
                "Service waits for an address",
                "Services wait for an address",
            ),
            (
                len(wrong - self.without_address),
                "Service needs attention",
                "Services need attention",
            ),
            (self.not_spread, "Service is not spread", "Services are not spread"),
        )
        return [count(number, one, several) for number, one, several in parts if number]

    def _all(self) -> Iterable[tuple[Finding, ...]]:
        yield from self.group_findings.values()
        yield from self.node_findings.values()
        yield from self.service_findings.values()
        yield from self.pool_findings.values()
        yield from self.pod_findings.values()
        yield self.operator_findings


def worst(findings: Iterable[Finding]) -> Level:
    return max((finding.level for finding in findings), default=Level.NOTE)


def evaluate(snapshot: Snapshot, now: float, names: Iterable[str] = ()) -> ClusterStatus:
    """Everything that is to be said; with ``names``, only of these groups and their nodes. ``now``: seconds since 1970."""
    wanted = set(names)
    silent = snapshot.silent_hosts()
    found: dict[str, tuple[Finding, ...]] = {}
    groups = []
    # A detour that is off still reports silent hosts, but it resets no connection.
    resets = any(
        node.detour.avoided and not node.detour.reason for node in snapshot.carp_nodes.values()
    )
    for seen in snapshot.groups:
        if wanted and seen.name not in wanted:
            continue
        group = _without_dead(seen, snapshot.nodes or {}, silent, resets=resets)
        late = _late(group, snapshot, now)
        found[group.name] = tuple(_of_group(group, late, now))
        if late:
            # The nodes know better than the status. Its successor is that of the former master, so none is shown.
            master, since = late
            group = replace(group, master=master, since=since, successor="")
        groups.append(group)
    groups.sort(key=lambda group: (-worst(found[group.name]), group.name))
    judged_nodes = _nodes_of(groups, snapshot) if wanted else snapshot.nodes or {}
    nodes = {
        name: tuple(_of_node(node, snapshot.carp_nodes.get(name), wanted))
        for name, node in sorted(judged_nodes.items())
    }
    for name, finding in _of_detours(snapshot, silent, now):
        if name in nodes:
            nodes[name] += (finding,)
    return ClusterStatus(
        groups=tuple(groups),
        group_findings=found,
        node_findings={name: findings for name, findings in nodes.items() if findings},
        operator_findings=tuple(_of_operator(snapshot, now)),
        service_findings={}
        if wanted
        else _of_services(snapshot.services, has_pools=bool(snapshot.pools)),
        without_address=frozenset(one.key for one in snapshot.services if not one.addresses),
        not_spread=0 if wanted else sum(map(_is_not_spread, snapshot.services)),
        pool_findings={}
        if wanted
        else {one.name: wrong for one in snapshot.pools if (wrong := tuple(_of_pool(one)))},
        pod_findings=evaluate_pods(snapshot.obstacles),
        unreported=tuple(
            sorted(
                name for name in snapshot.nodes or () if not _reports(snapshot.carp_nodes.get(name))
            )
        ),
        hidden=frozenset() if snapshot.nodes is not None else frozenset({"nodes"}),
    )


def evaluate_pods(obstacles: Iterable[PodProblem]) -> dict[str, tuple[Finding, ...]]:
    """By workload. Beside ready pods it is a note, because a node or a group that suffers from it has a finding of its own."""
    found: dict[str, tuple[Finding, ...]] = {}
    for obstacle in obstacles:
        name = obstacle.workload.name
        level = Level.NOTE if obstacle.workload.ready else Level.LOOK
        found[name] = (*found.get(name, ()), Finding(level, obstacle.word, obstacle.sentence))
    return found


# ---- groups ---------------------------------------------------------------------------------------------------


def _without_dead(
    group: GroupSnapshot, nodes: Mapping[str, Node], silent: Mapping[str, str], *, resets: bool
) -> GroupSnapshot:
    """The group, whose members cannot take over if their nodes are not ready or answer no ping. The status needs up to 60 s for that."""
    members = tuple(_as_found(member, nodes, silent, resets=resets) for member in group.members)
    lost = sum(member.ready for member in group.members) - sum(member.ready for member in members)
    group = replace(group, members=members, ready_count=max(0, group.ready_count - lost))
    if group.successor in silent or (group.successor in nodes and not nodes[group.successor].ready):
        return replace(group, successor=group.best({group.master, group.successor}))
    return group


def _as_found(
    member: MemberSnapshot, nodes: Mapping[str, Node], silent: Mapping[str, str], *, resets: bool
) -> MemberSnapshot:
    if member.ready and member.node in nodes and not nodes[member.node].ready:
        member = replace(member, ready=False, message="Kubernetes says that the node is not ready")
    if member.node not in silent:
        return member
    if member.ready:
        message = "it does not answer pings" + (
            _RESET if silent[member.node] == "Dead" and resets else ""
        )
        member = replace(member, ready=False, reason=_AVOIDED, message=message)
    return replace(member, state=silent[member.node], since="")


def _of_group(group: GroupSnapshot, late: tuple[str, str] | None, now: float) -> Iterable[Finding]:
    if late:
        yield Finding(Level.LOOK, "OperatorLate", _late_sentence(group, late, now))
    # A group runs nowhere before the operator has looked at it, and it has no status that could be judged.
    if not group.looked_at:
        yield Finding(Level.DOWN, "NotSeen", "the operator has not looked at it yet; does it run?")
        return
    if group.observed_generation < group.generation:
        yield Finding(
            Level.LOOK,
            "NotSeen",
            "the operator has not looked at its newest version yet; does it run?",
        )
    findings = [*_of_conditions(group)]
    avoided = [member.node for member in group.members if member.reason == _AVOIDED]
    if avoided:
        verb = "do" if len(avoided) > 1 else "does"
        sentence = f"{listed(avoided)} {verb} not answer pings; the status and the conditions of the group do not show that yet"
        findings.append(
            Finding(Level.LOOK if group.ready_count else Level.DOWN, _AVOIDED, sentence)
        )
    # If all nodes die, the operator may die with them. Then the status still names a master, and no condition complains.
    has_only_dead_members = group.members and not group.ready_count
    if group.master and has_only_dead_members and not findings:
        sentence = f"Kubernetes calls none of its nodes ready, so its addresses are probably offline; {group.master} had them last"
        findings.append(Finding(Level.DOWN, Reason.NO_READY_NODE, sentence))
    yield from sorted(findings, key=lambda finding: -finding.level)


def _of_conditions(group: GroupSnapshot) -> Iterable[Finding]:
    """What the conditions say, without saying anything twice."""
    accepted = group.conditions.get(ConditionType.ACCEPTED)
    programmed = group.conditions.get(ConditionType.PROGRAMMED)
    ready = group.conditions.get(ConditionType.READY)
    split = group.conditions.get(ConditionType.SPLIT_BRAIN)
    degraded = group.conditions.get(ConditionType.DEGRADED)
    is_refused = accepted is not None and accepted.status == "False"
    newest_is_held_back = (
        programmed is not None
        and programmed.status == "False"
        and programmed.reason == Reason.NOT_ACCEPTED
    )
    runs_nowhere = newest_is_held_back and not group.members
    if accepted is not None and is_refused:
        # Clients notice a refusal only if no earlier version runs on.
        yield Finding(Level.DOWN if runs_nowhere else Level.LOOK, accepted.reason, accepted.message)
    # A split brain already explains why the group is not ready, and so does a refusal that lets nothing run.
    if split is not None and split.status == "True":
        yield Finding(Level.DOWN, "SplitBrain", split.message)
    elif ready is not None and ready.status != "True" and not (is_refused and runs_nowhere):
        yield Finding(
            Level.DOWN if ready.status == "False" else Level.LOOK, ready.reason, ready.message
        )
    # Ready has said already that there is no master.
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


def _late(group: GroupSnapshot, snapshot: Snapshot, now: float) -> tuple[str, str] | None:
    """The master and its time as the nodes report them, when the status has not followed for a while."""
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
    if not master or master == group.master or changed is None or now - changed < _LAG_S:
        return None
    return master, since


def _late_sentence(group: GroupSnapshot, late: tuple[str, str], now: float) -> str:
    before = (
        f"the status still says {group.master}"
        if group.master
        else "the status names no master yet"
    )
    return f"{late[0]} reports that it has the addresses, for {age(late[1], now)}, and {before}: the operator does not keep up; does it run?"


# ---- nodes and the operator -----------------------------------------------------------------------------------


def _reports(carp_node: CarpNode | None) -> bool:
    return carp_node is not None and carp_node.reported


def _nodes_of(groups: Iterable[GroupSnapshot], snapshot: Snapshot) -> dict[str, Node]:
    """Their members. A status lists only the best 64, so the CarpNodes count too."""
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
    """Whether it is a problem of the whole node, or of one of these groups. Without any, all groups count."""
    places = tuple(f"group[{name}]" for name in groups)
    return not places or problem.startswith(places) or not problem.startswith("group[")


def _of_node(node: Node, carp_node: CarpNode | None, groups: Iterable[str]) -> Iterable[Finding]:
    # Only a node with an agent can have addresses, so the troubles of the others are not ours.
    if carp_node is not None and carp_node.reported:
        if not node.ready:
            yield Finding(Level.LOOK, "NotReady", "Kubernetes says that the node is not ready")
        if not carp_node.sidecar_running:
            yield Finding(
                Level.LOOK, "SidecarNotRunning", "the sidecar does not run; look at the node's pod"
            )
        if carp_node.outdated_view:
            yield Finding(
                Level.LOOK,
                "OutdatedView",
                f"its view of the Services is old, because {carp_node.outdated_view}",
            )
        for problem in carp_node.problems:
            if _concerns(problem, groups):
                yield Finding(Level.LOOK, "Problem", problem)
    elif carp_node is not None and carp_node.spec_groups:
        # A node may be without an agent on purpose, so that is a fault only if groups should run there.
        yield Finding(
            Level.LOOK,
            "NotReporting",
            f"no agent has reported, but {count(len(carp_node.spec_groups), 'group')} should run",
        )
    if node.maintenance:
        yield Finding(Level.NOTE, "Maintenance", "it takes no addresses while another member can")
    if node.cordoned:
        yield Finding(
            Level.NOTE, "Cordoned", "it hands over what it has, except groups with onCordon: Keep"
        )


def _of_detours(
    snapshot: Snapshot, silent: Mapping[str, str], now: float
) -> Iterable[tuple[str, Finding]]:
    """Each with its node."""
    yield from _of_avoided_hosts(snapshot, silent, now)
    yield from _of_detour_faults(snapshot)


def _of_avoided_hosts(
    snapshot: Snapshot, silent: Mapping[str, str], now: float
) -> Iterable[tuple[str, Finding]]:
    nodes = snapshot.nodes or {}
    # ``first`` is the node that missed the host first. Without ``has_rules``, as without kube-proxy, its detour only reports.
    for name, (since, first, has_rules) in find_avoided(nodes, snapshot.carp_nodes).items():
        is_returning = (
            name not in silent
            and snapshot.carp_nodes[first].detour.host_states[name] == "Returning"
        )
        if is_returning and not has_rules:
            continue  # It is back, and the detour has no rules that would still avoid it.
        sentence = f"it stopped answering {first} {age(since, now)} ago"
        if is_returning:
            sentence = "it answers again, but new connections still avoid its pods until Kubernetes has dropped the former ones"
        elif has_rules:
            sentence += ", so new connections avoid its pods" + (
                _RESET if silent.get(name) == "Dead" else ""
            )
        # A host that is back needs no attention, because its pods get connections again within a minute.
        yield name, Finding(Level.NOTE if is_returning else Level.LOOK, _AVOIDED, sentence)
        if name in silent and (mark := snapshot.mark_of(name, since)):
            yield name, Finding(Level.NOTE, mark.reason, mark.note)


def _of_detour_faults(snapshot: Snapshot) -> Iterable[tuple[str, Finding]]:
    """They are only notes, because no address depends on the detour."""
    nodes = snapshot.nodes or {}
    ready = {
        name for name, node in nodes.items() if node.ready
    }  # The reports of the others may be old.
    off: dict[str, list[str]] = {}
    for name in sorted(ready & snapshot.carp_nodes.keys()):
        detour = snapshot.carp_nodes[name].detour
        # ``reason`` says why the detour is off. It protects the connections of Services, so it is not needed without one.
        if detour.reason and snapshot.services:
            off.setdefault(detour.reason, []).append(name)
        for problem in detour.problems:
            if (
                problem not in detour.handover_warnings
            ):  # A ring that the kernel refuses stands in both lists.
                yield name, Finding(Level.NOTE, "DetourProblem", problem)
        for warning in detour.handover_warnings:
            yield name, Finding(Level.NOTE, _RESETS_IN_HANDOVER, warning)
        # These hosts answer no ping, but are not avoided. If Kubernetes calls one ready, the pings are probably filtered.
        if unknown := sorted(ready.intersection(detour.unknown)):
            yield (
                name,
                Finding(
                    Level.NOTE,
                    "NoPing",
                    f"its pings to {listed(unknown)} get no answer; allow them between the nodes",
                ),
            )
    for reason, (name, *others) in off.items():  # usually all nodes
        yield (
            name,
            Finding(
                Level.NOTE,
                "DetourOff",
                f"{reason} (also on {listed(others)})" if others else reason,
            ),
        )


def _of_services(services: Sequence[Service], *, has_pools: bool) -> dict[str, tuple[Finding, ...]]:
    """That an address is not spread is only a note, because its master serves it."""
    found = {service.key: waits for service in services if (waits := tuple(_of_service(service)))}
    if not has_pools:
        # Only a note, because kubecarp may be there for CarpGroups alone, beside another load balancer.
        found |= {
            service.key: (Finding(Level.NOTE, "NoPool", NO_POOL),)
            for service in services
            if is_unclaimed(service)
        }
    alone: dict[str, list[str]] = {}
    for service in services:
        if _is_not_spread(service):
            alone.setdefault(str(service.spread_condition.get("message", "")), []).append(
                service.key
            )
    for sentence, (
        key,
        *others,
    ) in alone.items():  # One fault usually concerns all Services of a pool.
        also = f" (also {listed(others)})" if others else ""
        found[key] = (
            *found.get(key, ()),
            Finding(Level.NOTE, "NotSpread", f"one node serves it alone: {sentence}{also}"),
        )
    return found


def _is_not_spread(service: Service) -> bool:
    return (
        service.spread_condition.get("status") == "False"
        and service.spread_condition.get("reason") not in _NO_FAULTS
    )


def _of_service(service: Service) -> Iterable[Finding]:
    condition = service.condition
    if condition.get("reason", ServiceReason.ASSIGNED) != ServiceReason.ASSIGNED and condition.get(
        "message"
    ):
        yield Finding(Level.LOOK, str(condition["reason"]), str(condition["message"]))


def _of_pool(pool: CarpPool) -> Iterable[Finding]:
    conditions = pool.status.get("conditions") or ()
    if not conditions:
        yield Finding(
            Level.LOOK,
            "NotSeen",
            "the operator has not looked at it yet; does it run, and with loadBalancer.enabled=true?",
        )
    for condition in conditions:
        if condition["type"] == ConditionType.READY and condition["reason"] != PoolReason.SERVING:
            yield Finding(Level.LOOK, str(condition["reason"]), str(condition["message"]))


def _of_operator(snapshot: Snapshot, now: float) -> Iterable[Finding]:
    operator = snapshot.operator
    if operator and now - operator.renewed < _SILENT_S:
        return
    if snapshot.uninstalled:
        sentence = "it is gone with the agents, so the groups show their last status; install the chart again, or delete them"
        yield Finding(Level.LOOK, _UNINSTALLED, sentence)
    elif operator:
        sentence = f"the operator has been silent for {format_duration(now - operator.renewed)}: what is shown may be old. Failover does not need it"
        yield Finding(Level.LOOK, _SILENT, sentence)
