"""Lists what is wrong with each node, and with its programs. No IO.

``carp_operator.groups.doubts`` decides which reports may be outdated.
"""

import functools
import math
from collections.abc import Collection, Iterable, Mapping

from carp_common.documents.large_clusters import SMALL_CLUSTER_NODES
from carp_common.status.severity import Severity
from carp_operator.api.group import parse_time
from carp_operator.api.node import CarpNode, Node
from carp_operator.api.reasons import Note
from carp_operator.cli.health.findings import Finding, Kind, ObjectRef
from carp_operator.cli.model import draining
from carp_operator.cli.model.node_pods import NodePod
from carp_operator.cli.model.snapshot import GroupSnapshot, Snapshot
from carp_operator.cli.text import age, count, listed, named
from carp_operator.groups.doubts import Doubt, Effect
from carp_operator.groups.status.avoided_hosts import find_avoided
from carp_operator.groups.status.node_warnings import NodeWarning, Origin, warnings_with_origins
from carp_protocol.errors import group_in_place

RECENT_S = 900.0
"""For how long the status shows a warning that was logged once."""
_NEVER = "Never"


def evaluate_nodes(
    snapshot: Snapshot,
    selected: set[str],
    groups: Iterable[GroupSnapshot],
    now: float,
    recent_s: float,
) -> dict[str, tuple[Finding, ...]]:
    """Return the findings of the nodes that have any.

    If names are ``selected``, only the members of ``groups`` are evaluated.
    """
    silent = snapshot.silent_hosts()
    live = snapshot.live_nodes().difference(silent)
    nodes = _member_nodes(groups, snapshot) if selected else snapshot.nodes or {}
    replaced = snapshot.nodes_being_updated(now)
    starting = {name for name in replaced if not snapshot.node_pods[name].has_started(now)}
    findings: dict[str, list[Finding]] = {}
    for name, node in sorted(nodes.items()):
        carp_node = snapshot.carp_nodes.get(name)
        pod = snapshot.node_pods.get(name)
        doubts = snapshot.doubts(name, Effect.FINDING, now)
        findings[name] = [
            *_report_findings(
                carp_node,
                doubts,
                selected,
                _pod_remedy(snapshot, pod),
                is_replaced=name in starting,
            ),
            *_out_of_service_findings(node),
        ]
        if name in live and (message := draining.describe("it", carp_node)):
            findings[name].append(Finding.relayed(Severity.INFO, Note.DRAINING, message))
        # On a dead node, or after an uninstallation, the agent is not the cause.
        if name in live and not snapshot.uninstalled:
            findings[name] += _silent_agent_findings(doubts, pod, len(snapshot.carp_nodes))
    for name, finding in (
        *_avoided_host_findings(snapshot, silent, now),
        *warning_findings(snapshot, now, selected, recent_s),
        *_detour_off_findings(snapshot),
    ):
        if name in findings:
            findings[name].append(finding)
    return {name: tuple(of_node) for name, of_node in findings.items() if of_node}


def has_reported(carp_node: CarpNode | None) -> bool:
    """Return whether an agent has ever written the status of this CarpNode."""
    return carp_node is not None and carp_node.reported


def _member_nodes(groups: Iterable[GroupSnapshot], snapshot: Snapshot) -> dict[str, Node]:
    """Return the Nodes that are members of these groups, by name.

    A group's status lists at most 64 members, so the CarpNodes are searched too.
    """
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
    return not names or group_in_place(problem) in (*names, None)


def _report_findings(
    carp_node: CarpNode | None,
    doubts: list[Doubt],
    groups: Iterable[str],
    remedy: str,
    *,
    is_replaced: bool,
) -> Iterable[Finding]:
    # Only a node that runs our pod can have virtual IPs, so we ignore the state of the others.
    if carp_node is not None and carp_node.reported:
        if Doubt.NODE_NOT_READY in doubts:
            message = (
                "Kubernetes says that the node is not ready; check that it has power, that its "
                "kubelet runs, and that it reaches the API server"
            )
            yield Finding(Severity.WARNING, Note.NOT_READY, message)
        if is_replaced and Doubt.SIDECAR_NOT_RUNNING in doubts:
            message = "its pod of kubecarp is starting or being replaced"
            yield Finding(Severity.INFO, Note.UPDATING, message)
        elif Doubt.SIDECAR_NOT_RUNNING in doubts:
            message = f"the sidecar does not run{remedy}"
            yield Finding(Severity.WARNING, Note.SIDECAR_NOT_RUNNING, message)
        if Doubt.OUTDATED_VIEW in doubts:
            yield Finding(
                Severity.WARNING,
                Note.OUTDATED_VIEW,
                f"its view of the Services is old, because {carp_node.status.outdated_view}",
                facts=(carp_node.status.outdated_view,),
            )
        for problem in carp_node.status.problems:
            if _concerns(problem, groups):
                yield Finding.relayed(Severity.WARNING, Note.PROBLEM, problem)
    elif carp_node is not None and carp_node.spec_groups:
        # A node may lack our pod on purpose, so this is a fault only if groups should run there.
        yield Finding(
            Severity.WARNING,
            Note.NOT_REPORTING,
            f"no agent has reported, but {count(len(carp_node.spec_groups), 'group')} "
            f"should run{remedy}",
            facts=(len(carp_node.spec_groups),),
        )


def _pod_remedy(snapshot: Snapshot, pod: NodePod | None) -> str:
    """Return the remedy for a node whose kubecarp pod does not work, as a message suffix."""
    if pod:
        return f"; `kubectl -n {pod.namespace} describe pod {pod.name}` says why"
    if snapshot.agents and not snapshot.agents.desired:
        return (
            f", because the DaemonSet {snapshot.agents.name} selects no node; "
            "correct its nodeSelector or its tolerations"
        )
    return "; look at the node's pod"


def _out_of_service_findings(node: Node) -> Iterable[Finding]:
    if node.maintenance:
        yield Finding(
            Severity.INFO, Note.MAINTENANCE, "it takes no addresses while another member can"
        )
    if node.cordoned:
        yield Finding(
            Severity.INFO,
            Note.CORDONED,
            "it hands over what it has, except groups with onCordon: Keep",
        )


def _silent_agent_findings(
    doubts: list[Doubt], pod: NodePod | None, node_count: int
) -> list[Finding]:
    """Return a finding if the agent has missed its heartbeat, or does not become ready."""
    log = f"`kubectl -n {pod.namespace} logs {pod.name} -c agent`" if pod else "its log"
    remedy = f"{log} says why"
    if Doubt.AGENT_NOT_READY in doubts:
        doubt = Doubt.AGENT_NOT_READY
        fault = "its agent is not ready: it does not reach the API server, or its pod fails"
    elif Doubt.MISSED_HEARTBEAT in doubts:
        doubt = Doubt.MISSED_HEARTBEAT
        fault = "its agent does not reach the API server, so its report may be outdated"
        # After an outage, the overdue heartbeats of a large cluster wait
        # (``carp_agent.report.pacing``).
        if node_count > SMALL_CLUSTER_NODES:
            remedy += ". If the API server has just returned, the agent may be waiting for its turn"
    else:
        return []
    return [Finding(Severity.WARNING, Note.NOT_REPORTING, f"{fault}; {remedy}", facts=(doubt,))]


def _avoided_host_findings(
    snapshot: Snapshot, silent: Mapping[str, str], now: float
) -> Iterable[tuple[str, Finding]]:
    """Yield the findings about hosts that stopped answering pings, and whose pods are avoided."""
    nodes = snapshot.nodes or {}
    # ``first`` is the node that first noticed the silence. A detour without ``has_rules``, as in a
    # cluster without kube-proxy, only reports a host and does not avoid it.
    for name, (since, first, has_rules) in find_avoided(nodes, snapshot.carp_nodes).items():
        state = snapshot.carp_nodes[first].detour.host_states[name]
        answers_again = state == "Returning" or _is_ready_after_votes(snapshot, nodes[name])
        is_returning = answers_again and name not in silent
        if is_returning and not has_rules:
            continue  # The host is back, and the detour has no rules that would still avoid it.
        is_dead = silent.get(name) == "Dead"
        message = f"it stopped answering {first} {age(since, now)} ago"
        if is_returning:
            message = (
                "it answers again, but new connections still avoid its pods until Kubernetes has "
                "dropped the former ones"
            )
        elif has_rules:
            message += ", so new connections avoid its pods"
            if is_dead:
                message += _describe_resets(snapshot)
        if not is_returning:
            message += "; check the host and its network"
        facts = () if is_returning else (first, age(since, now), has_rules, has_rules and is_dead)
        # A host that is back needs no attention, because its pods get connections within a minute.
        yield (
            name,
            Finding(
                Severity.INFO if is_returning else Severity.WARNING,
                Note.AVOIDED,
                message,
                facts=facts,
            ),
        )
        if name in silent and (mark := snapshot.mark_of(name, since)):
            yield name, Finding.relayed(Severity.INFO, mark.reason, mark.note)


def _is_ready_after_votes(snapshot: Snapshot, node: Node) -> bool:
    """Return whether a Node turned ready after other nodes last reported it as missing pings.

    In a large cluster, such reports are rate-limited, so they can stay for minutes. A newer
    heartbeat would prove nothing, because the node may reach the API server but not its peers.
    """
    return all(
        (voter.reported_at or math.inf) * 1000 < node.ready_since_ms
        for voter in snapshot.carp_nodes.values()
        if voter.detour.host_states.get(node.name, "Returning") != "Returning"
    )


def _describe_resets(snapshot: Snapshot) -> str:
    """Return a message suffix that says whether the connections of a dead node were reset."""
    default = snapshot.agents.reset_after if snapshot.agents else ""
    subject = ", and those that depended on it"
    if not default:
        return f"{subject} may have been reset"
    groups: dict[str, list[str]] = {}
    for group in snapshot.groups:
        if group.reset_after not in ("", default):
            when = "never" if group.reset_after == _NEVER else f"after {group.reset_after}"
            groups.setdefault(when, []).append(group.name)
    others = ", ".join(f"{named(names, 'group')}: {when}" for when, names in groups.items())
    if default == _NEVER:
        return f"{subject} are not reset ({others})" if others else ""
    return f"{subject} were reset after {default}" + (f" ({others})" if others else "")


def warning_findings(
    snapshot: Snapshot, now: float, groups: Collection[str] = (), recent_s: float = RECENT_S
) -> Iterable[tuple[str, Finding]]:
    """Yield each warning of an agent, sidecar or detour as a node's name and a finding.

    Most have only the severity ``INFO``, because the addresses are served. With ``groups``, the
    warnings about other groups are left out. A warning from a log is shown for ``recent_s``
    seconds.
    """
    ready = snapshot.live_nodes()
    by_name = {group.name: group for group in snapshot.groups}

    @functools.cache
    def addresses_of(group: str) -> list[str]:
        return _describe_addresses(snapshot, by_name[group]) if group in by_name else []

    for name in sorted(ready & snapshot.carp_nodes.keys()):
        carp_node = snapshot.carp_nodes[name]
        # One fault of a host often gives all its groups the same warning.
        affected: dict[tuple[NodeWarning, Origin], list[str]] = {}
        for warning, origin in warnings_with_origins(carp_node, ready):
            if not (groups and warning.group) or warning.group in groups:
                affected.setdefault((warning._replace(group=""), origin), []).append(warning.group)
        for (warning, origin), of_groups in affected.items():
            addresses = [address for group in of_groups for address in addresses_of(group)]
            yield name, _warning_finding(warning, origin.code, of_groups, addresses)
        shown = {origin.text or warning.message for warning, origin in affected}
        for logged in carp_node.status.logged_warnings:
            logged_at = parse_time(logged.time) or 0.0
            # An older warning is about a deleted group of the same name.
            created = parse_time(by_name[logged.group].created) if logged.group in by_name else None
            is_recent = now - logged_at < recent_s and logged_at >= (created or 0.0)
            is_selected = not (groups and logged.group) or logged.group in groups
            if is_recent and is_selected and logged.message not in shown:
                about = f" about {logged.group}" if logged.group else ""
                message = (
                    f"{age(logged.time, now)} ago, its {logged.program} logged{about}: "
                    f"{logged.message}"
                )
                yield (
                    name,
                    Finding(
                        Severity.INFO,
                        Note.LOGGED,
                        message,
                        facts=(age(logged.time, now), logged.program, logged.group, logged.message),
                    ),
                )


def _warning_finding(
    warning: NodeWarning, code: str, groups: Iterable[str], addresses: list[str]
) -> Finding:
    suffix = f" (affects {listed(addresses)})" if addresses else ""
    return Finding(
        Severity.WARNING if warning.is_urgent else Severity.INFO,
        warning.code,
        warning.message + suffix,
        warning.is_risk,
        objects=tuple(ObjectRef(Kind.GROUP, group) for group in groups if group),
        facts=(warning.message, *addresses),
        cause_code=code,
    )


def _describe_addresses(snapshot: Snapshot, group: GroupSnapshot) -> list[str]:
    """Return each address of the group, with the Services that use it."""
    services = snapshot.services_of(group)
    return [
        f"{address} of {', '.join(services.get(address) or [group.name])}"
        for address in group.addresses
    ]


def _detour_off_findings(snapshot: Snapshot) -> Iterable[tuple[str, Finding]]:
    """Yield a note for each reason why detours are off, if the cluster has Services."""
    ready = snapshot.live_nodes()
    nodes_by_off_reason: dict[str, list[str]] = {}
    for name in sorted(ready & snapshot.carp_nodes.keys()) if snapshot.services else ():
        detour = snapshot.carp_nodes[name].detour
        if detour.reason and not detour.hangs:  # A hanging detour is a warning of its node.
            nodes_by_off_reason.setdefault(detour.reason, []).append(name)
    # One reason usually applies to all nodes, so it is reported only for the first node.
    for reason, (name, *others) in nodes_by_off_reason.items():
        message = f"{reason} (also on {listed(others)})" if others else reason
        yield name, Finding(Severity.INFO, Note.DETOUR_OFF, message, facts=(reason,))
