"""Computes the status of a CarpGroup from the reports of its nodes.

The status says which node is master, which nodes could take over, and what is wrong. Its fields and
their limits are in ``api/group_status.py``.
"""

import functools
from collections.abc import Container, Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from carp_common.group_entry import GroupEntry
from carp_operator.api.conditions import Condition, find_condition
from carp_operator.api.group import CarpGroup
from carp_operator.api.group_status import GROUP_STATUS, REPORTED_FIELDS
from carp_operator.api.names import ENDPOINT_CHECK
from carp_operator.api.node import CarpNode, GroupReport, Node
from carp_operator.api.outages import Outage
from carp_operator.api.reasons import ConditionType, Reason
from carp_protocol.settings.config import Exec, Fence, HostPorts, Mode

from .decision import Decision
from .masters import MasterStatus
from .rollout import has_rolled_out, reconciling, stalled, with_rollout_condition
from .spec_warnings import spec_warnings
from .spread_nodes import spread_status
from .stored import AlteredWrite
from .successor import successor
from .unserved import find_outages, fitness_of, unserved_condition
from .world import Member, Refusal

WarningKey = tuple[Reason, str, str]
"""The reason code, the node and the subject of a warning. Equal keys mean the same warning."""

_READY_STATES = {"Master", "Backup", "Handover"}
_MAX_NAMED_NODES = 5
_COMPATIBLE_IS_WEAK = "; Compatible mode: an attacker who records one advert can take the address"


@dataclass(frozen=True, kw_only=True)
class StatusInput:
    """Everything from which the status of one group is computed."""

    group: CarpGroup
    decision: Decision
    reports: Mapping[str, GroupReport]
    """The last report of each node about this group."""
    masters: MasterStatus
    nodes: Mapping[str, Node]
    carp_nodes: Mapping[str, CarpNode]
    altered: Mapping[str, AlteredWrite]
    """By node: entries of the group that the API server did not store as they were sent."""
    silent_agents: Container[str] = ()
    """The nodes that have long ignored a change of their CarpNode."""

    @functools.cached_property
    def unready(self) -> Mapping[str, tuple[str, str]]:
        """The members that could not take the addresses now, with a reason code and a message."""
        reasons = {name: _why_not_ready(self, name) for name in self.members}
        return {name: reason for name, reason in reasons.items() if reason}

    @functools.cached_property
    def warnings(self) -> dict[WarningKey, str]:
        """The result of ``member_warnings``, which both the status and the Events need."""
        return member_warnings(self)

    @property
    def refusal(self) -> Refusal | None:
        """Why the newest version of the group is refused, or None if it is accepted."""
        return self.decision.refusal

    @functools.cached_property
    def members(self) -> Mapping[str, Member]:
        """The members by node, best rank first."""
        return self.decision.members

    @property
    def running(self) -> GroupEntry:
        """The entry of any one member. Empty if the group runs nowhere."""
        return next(iter(self.decision.entries.values()), GroupEntry())


class _Problem(NamedTuple):
    """One cause of the Degraded condition."""

    reason: Reason
    message: str


def build_status(given: StatusInput, time: str, outages: Sequence[Outage] = ()) -> dict[str, Any]:
    """Return the complete status of a group.

    ``time`` is the current time in RFC 3339 format. ``outages`` lists the reasons why clients get
    no answer, as far as they have lasted long enough to report.
    """
    group = given.group
    before = group.status
    ready = [name for name in given.members if name not in given.unready]
    master = given.masters.node
    former_master = before.master.node if before.master else ""
    has_new_master = bool(master) and master != former_master
    status: dict[str, Any] = {
        "observedGeneration": group.generation,
        "transitions": before.transitions + has_new_master,
        "memberCount": len(given.members),
        "readyCount": len(ready),
        # With a generator, only those members are computed that the status has room for.
        "members": (_member_status(given, name) for name in given.members),
        **_running_settings(given),
    }
    if master:
        report = given.reports[master]
        status["master"] = {"node": master, "since": report.since, "interface": report.interface}
    if best := _successor(given, ready):
        status["successor"] = best
        status["next"] = best  # The former name of the field.
    if group.spread and given.running:
        status |= spread_status(
            group, given.decision, _demotions_of_healthiest(given, ready), master, given.nodes
        )
    status["summary"] = {
        "addresses": _summarize(status.get("addresses", list(map(str, group.addresses)))),
        "members": f"{len(ready)}/{len(given.members)}",
        "services": _summarize(group.services),
    }
    accepted = _accepted_condition(given)
    programmed = _programmed_condition(given)
    conditions = [
        accepted,
        programmed,
        _parked_condition(given, outages) or _ready_condition(given),
        _degraded_condition(given, ready),
        _split_brain_condition(given),
    ]
    if outages:
        status["unserved"] = [outage.entry() for outage in outages]
        conditions.append(unserved_condition(outages))
    rollout = _rollout_condition(given, accepted, programmed)
    merged = with_rollout_condition(
        before.raw, conditions, rollout, generation=group.generation, time=time
    )
    return GROUP_STATUS.write(status) | {"conditions": merged}


def _running_settings(inputs: StatusInput) -> dict[str, Any]:
    """Return the status fields that show the settings with which the group runs.

    A group that does not run keeps its VHID in the status, so that it gets the same one again.
    """
    running = inputs.running
    if not running:
        vhid = inputs.group.status.vhid
        return {} if vhid is None else {"vhid": vhid}
    settings = {"vhid": running["vhid"], "addresses": list(running["addresses"])}
    if "advertisementInterval" in running:
        settings["advertisementInterval"] = running["advertisementInterval"]
        settings["interval"] = running["advertisementInterval"]  # The former name of the field.
    return settings


def _demotions_of_healthiest(inputs: StatusInput, ready: list[str]) -> dict[str, int]:
    """Return the demotions of the healthiest ready members, the candidates for spreading."""
    reports = {name: inputs.reports[name] for name in ready}
    best_level = min((report.fitness.level for report in reports.values()), default=0)
    return {
        name: report.demotion
        for name, report in reports.items()
        if report.fitness.level == best_level
    }


def outages_of(given: StatusInput) -> list[Outage]:
    """Return the reasons why clients get no answer at this moment."""
    reports = {
        name: report
        for name, report in given.reports.items()
        if name in given.members or name == given.masters.node
    }
    return find_outages(
        given.group, _ready_condition(given), given.masters.node, reports, given.unready
    )


def _summarize(items: Sequence[str]) -> str:
    return f"{items[0]} +{len(items) - 1}" if len(items) > 1 else "".join(items)


def _successor(inputs: StatusInput, ready: list[str]) -> str:
    """Return the ready backup that would take over, or "" if there is none."""
    backups = {
        name: (inputs.reports[name].demotion, inputs.members[name].advskew)
        for name in ready
        if name != inputs.masters.node
    }
    fitness = {name: inputs.reports[name].fitness for name in backups}
    return successor(
        backups, inputs.group.mode, inputs.group.config.authentication.dialect, fitness
    )


def _member_status(inputs: StatusInput, name: str) -> dict[str, Any]:
    """Return the values for one item of ``status.members``."""
    member = inputs.members[name]
    why_not_ready = inputs.unready.get(name)
    status: dict[str, Any] = {
        "node": name,
        "state": "Unknown",
        "ready": not why_not_ready,
        "priority": member.priority,
        "advskew": member.advskew,
        "demotion": member.demotion,
    }
    if report := inputs.reports.get(name):
        for field in REPORTED_FIELDS:
            status[field] = getattr(report, field)
        fitness = fitness_of(inputs.group, report)
        status["fitness"] = fitness.name.capitalize() if fitness.level else None
        if notes := _notes(inputs, report):
            status["message"] = "; ".join(notes)
    if why_not_ready:
        # This matters more to a user than anything that the member reports.
        status["reason"], status["message"] = why_not_ready
        if not _is_alive(inputs, name):  # Its last report may still call it the master.
            status |= {"state": "Unknown", "since": None}
    return status


def _notes(inputs: StatusInput, report: GroupReport) -> list[str]:
    notes = []
    if report.demotion:
        notes.append(f"demoted by {report.demotion} ({', '.join(report.demoted_by)})")
    if report.unfenced and inputs.group.config.fence is not Fence.LIFETIME:
        notes.append(
            "if it hangs as master, only the lifetime of its addresses silences it: "
            f"{report.unfenced}"
        )
    notes += report.warnings
    return notes


def _is_alive(inputs: StatusInput, name: str) -> bool:
    """Return whether the node is alive, so that its report can be trusted."""
    if name in inputs.masters.unresponsive:
        return False
    if name == inputs.masters.node:
        return True  # Other members receive its adverts, even if Kubernetes calls it not ready.
    node = inputs.nodes.get(name)
    carp_node = inputs.carp_nodes.get(name)
    return bool(node and node.ready and carp_node and carp_node.sidecar_running)


def _why_not_ready(inputs: StatusInput, name: str) -> tuple[str, str] | None:
    """Return a reason code and a message if the member could not take the addresses.

    The checks go from the node up to the election, and the first failure is reported, because it
    may be the cause of all later ones.
    """
    node = inputs.nodes.get(name)
    carp_node = inputs.carp_nodes.get(name)
    report = inputs.reports.get(name)
    if node is None or not node.ready:
        return "NodeNotReady", "the node is not ready"
    if carp_node is None or not carp_node.sidecar_running:
        return "SidecarNotRunning", "the sidecar does not run; look at its pod"
    if not carp_node.has_reported_since_ready(node):
        remedy = "check that kube-proxy and the kubecarp pod run there"
        return "NotReporting", f"its agent has not reported since the node came back; {remedy}"
    if name in inputs.masters.unresponsive:
        what_happened = (
            f"it was master until {inputs.masters.node} took over, and has stopped responding"
        )
        remedy = "check that the host runs and reaches the API server, then read its agent's log"
        return "Silent", f"{what_happened}; {remedy}"
    if name in inputs.silent_agents:
        remedy = "read its log, and check that the node reaches the API server"
        return "NotReporting", f"its agent does not react to changes; {remedy}"
    if report is None:
        problem = carp_node.problem_of(inputs.group.name)
        return "NotProgrammed", problem or "the sidecar does not run the group yet"
    if report.interface_state != "Up":
        where = f"interface {report.interface}" if report.interface else "the interface"
        return f"Interface{report.interface_state}", f"{where} is {report.interface_state.lower()}"
    if report.excluded:
        return "Excluded", f"out of the election ({', '.join(report.demoted_by)})"
    if report.state not in _READY_STATES:
        return "Starting", f"the sidecar is in state {report.state}"
    if inputs.members[name].advskew == 255:  # The advskew is 255 minus the priority.
        return "PriorityZero", "priority 0: it never becomes master"
    if report.forwarding_fault:
        return Reason.PODS_UNREACHABLE.value, report.forwarding_fault
    return None


# ---- conditions ----------------------------------------------------------------------------------


def _accepted_condition(inputs: StatusInput) -> Condition:
    """Build the Accepted condition: whether the group can run as its spec says."""
    if inputs.refusal is None:
        message = f"runs with VHID {inputs.running['vhid']} on {_join_nodes(list(inputs.members))}"
        security_warning = _COMPATIBLE_IS_WEAK if inputs.group.mode is Mode.COMPATIBLE else ""
        warnings = spec_warnings(inputs.group, inputs.nodes)
        return Condition(
            ConditionType.ACCEPTED,
            True,
            Reason.ACCEPTED,
            "; ".join([message + security_warning, *warnings, *inputs.group.notices]),
        )
    suffix = "; the previous version keeps running" if inputs.running else ""
    return Condition(
        ConditionType.ACCEPTED, False, inputs.refusal.reason, inputs.refusal.message + suffix
    )


def _programmed_condition(inputs: StatusInput) -> Condition:
    """Build the Programmed condition: whether every member runs the newest version.

    If not, the condition reports the first place where that version is stuck: the API server, a
    node, or the operator.
    """
    kind = ConditionType.PROGRAMMED
    if not inputs.running:
        return Condition(
            kind, False, Reason.NOT_ACCEPTED, "nothing runs, because the group is not accepted"
        )
    if inputs.altered:
        return Condition(kind, False, Reason.NOT_STORED, _why_not_stored(inputs.altered))
    outdated = _outdated_members(inputs)
    if error := _why_refused(inputs, outdated):
        return Condition(kind, False, Reason.REFUSED, error)
    if outdated:
        return Condition(
            kind,
            False,
            Reason.PENDING,
            f"waiting for {_join_nodes(sorted(outdated))} to run the newest version",
        )
    if inputs.refusal:
        return Condition(
            kind,
            False,
            Reason.NOT_ACCEPTED,
            "the newest version is not accepted; the previous one runs on every member",
        )
    message = f"runs on {_join_nodes(list(inputs.decision.entries))}"
    if inputs.decision.rotating:
        return Condition(
            kind,
            True,
            Reason.KEY_ROTATION,
            f"{message}; its key is being replaced, which continues when every member is in step",
        )
    return Condition(kind, True, Reason.PROGRAMMED, message)


def _why_not_stored(altered: Mapping[str, AlteredWrite]) -> str:
    if unstored := sorted(node for node, entry in altered.items() if not entry.stored):
        return (
            f"the API server did not store the group for {_join_nodes(unstored)}, and the log of "
            "the operator says why; if the CarpNode is full, divide the groups with "
            "nodeSelector, and otherwise apply the CustomResourceDefinitions of this release"
        )
    fields = sorted({field for entry in altered.values() for field in entry.fields})
    return (
        f"the API server did not store {', '.join(fields)} for {_join_nodes(sorted(altered))}, "
        "because the definition of CarpNode is older than this operator; apply the "
        "CustomResourceDefinitions of this release"
    )


def _why_refused(inputs: StatusInput, outdated: list[str]) -> str | None:
    """Return the error that these nodes report about the group, or None if they report none."""
    reporting = [inputs.carp_nodes[name] for name in outdated if name in inputs.carp_nodes]
    problems = [
        f"{node.name}: {problem}"
        for node in reporting
        if (problem := node.problem_of(inputs.group.name))
    ]
    if not problems:
        return None
    first, *others = problems
    more = f" (and {_more_nodes(len(others))})" if others else ""
    return f"{first}{more}; the previous version keeps running there"


def _outdated_members(inputs: StatusInput) -> list[str]:
    """Return the members that do not run their newest entry."""
    return [
        name for name, entry in inputs.decision.entries.items() if not _runs(inputs, name, entry)
    ]


def _rollout_condition(
    inputs: StatusInput, accepted: Condition, programmed: Condition
) -> Condition | None:
    """Return the Stalled or Reconciling condition, or None if the newest generation runs.

    Unlike Programmed, this does not wait for dead nodes, because a single dead node would then
    block every deployment.
    """
    # Deployment tools wait while a group is Reconciling, and fail if it is Stalled.
    if inputs.refusal and _may_be_transient(inputs, inputs.refusal):
        return reconciling(accepted.reason, accepted.message)
    if inputs.refusal:
        return stalled(accepted.reason, accepted.message)
    if inputs.altered:
        return reconciling(programmed.reason, programmed.message)
    # This generation has run already, so a node that joins or fails later begins no new rollout.
    if has_rolled_out(inputs.group.status.raw, inputs.group.generation):
        return None
    entries = inputs.decision.entries
    outdated = _outdated_members(inputs)
    # If no member runs this generation, we do wait for dead nodes. Otherwise a group without any
    # live member would count as rolled out.
    runs_nowhere = len(outdated) == len(entries)
    if runs_nowhere or any(_is_alive(inputs, name) for name in outdated):
        return reconciling(programmed.reason, programmed.message)
    leaving = sorted(
        name for name in inputs.reports if name not in entries and _is_alive(inputs, name)
    )
    if leaving:
        return reconciling(Reason.PENDING, f"waiting for {_join_nodes(leaving)} to leave the group")
    return None


def _may_be_transient(inputs: StatusInput, refusal: Refusal) -> bool:
    """Return whether the refusal may end without any user action.

    A group is often installed together with its Secret, or with kubecarp's pods on the nodes.
    Reporting Stalled while these are still missing would fail that installation.
    """
    if refusal.reason is Reason.ADDRESS_CONFLICT:
        return inputs.group.is_ours  # The address of a Service is on its way from another group.
    if refusal.reason not in (Reason.NO_ELIGIBLE_NODE, Reason.INTERFACE_NOT_FOUND):
        return refusal.reason is Reason.SECRET_NOT_FOUND
    selected = (
        name
        for name, node in inputs.nodes.items()
        if inputs.group.node_selector.matches(node.labels)
    )
    return any(
        name not in inputs.carp_nodes or not inputs.carp_nodes[name].interfaces for name in selected
    )


def _runs(inputs: StatusInput, name: str, entry: GroupEntry) -> bool:
    report = inputs.reports.get(name)
    return report is not None and report.version == entry["version"]


def _parked_condition(inputs: StatusInput, outages: Sequence[Outage]) -> Condition | None:
    """Return a true Ready condition if the last master has parked the addresses.

    Parked addresses stay in the kernel while the sidecar is replaced. If the group has been without
    a master for long enough to count as an outage, the parked addresses have expired.
    """
    has_expired = any(outage.reason == Reason.NO_MASTER for outage in outages)
    if inputs.masters.node or inputs.masters.external or has_expired:
        return None
    for name in inputs.members:
        has_parked = name in inputs.reports and inputs.reports[name].parked
        if has_parked and name in inputs.nodes and inputs.nodes[name].ready:
            return Condition(
                ConditionType.READY,
                True,
                Reason.PARKED,
                f"{name} serves the addresses while its sidecar is replaced",
            )
    return None


def _ready_condition_without_master(inputs: StatusInput) -> Condition:
    kind = ConditionType.READY
    if external := inputs.masters.external:
        return Condition(
            kind,
            True,
            Reason.MASTER_OUTSIDE,
            f"{external} has the addresses: a member outside the cluster",
        )
    if not inputs.members:
        return Condition(
            kind, False, Reason.NO_MEMBER, "no node runs the group; the condition Accepted says why"
        )
    if claimant := _unconfirmed_master(inputs):
        message = (
            f"{claimant} was the last master, but Kubernetes calls no node of the group ready. "
            "Either the kubelets do not reach the API server, or the hosts are dead; "
            "`carp-sidecar status` on a node says which"
        )
        return Condition(kind, None, Reason.NO_READY_NODE, message)
    detail = "; ".join(
        f"{name}: {error}" for name, (_, error) in list(inputs.unready.items())[:_MAX_NAMED_NODES]
    )
    return Condition(
        kind,
        False,
        Reason.NO_MASTER,
        f"no member has the addresses{': ' + detail if detail else ''}",
    )


def _ready_condition(inputs: StatusInput) -> Condition:
    """Build the Ready condition: whether exactly one master has all addresses."""
    kind = ConditionType.READY
    master = inputs.masters.node
    if not master:
        return _ready_condition_without_master(inputs)
    if inputs.masters.rivals:
        return Condition(
            kind,
            False,
            Reason.SEVERAL_MASTERS,
            f"{_join_nodes([master, *inputs.masters.rivals])} have the addresses at the same time",
        )
    if missing := sorted(inputs.reports[master].missing_addresses):
        return Condition(
            kind,
            False,
            Reason.ADDRESS_NOT_HELD,
            f"{master} is the master, but its kernel does not hold {', '.join(missing)}; look at "
            "the log of its sidecar",
        )
    return Condition(kind, True, Reason.MASTER_ELECTED, f"{master} has the addresses")


def _unconfirmed_master(inputs: StatusInput) -> str | None:
    """Return the member that last reported being master, if no member's node is ready."""
    if any(name in inputs.nodes and inputs.nodes[name].ready for name in inputs.members):
        return None
    for name in inputs.members:
        if name in inputs.reports and inputs.reports[name].state == "Master":
            return name
    return None


def _degraded_condition(inputs: StatusInput, ready: list[str]) -> Condition:
    """Build the Degraded condition: whether something needs attention before the next failure."""
    kind = ConditionType.DEGRADED
    problems = _problems(inputs, ready)
    if not problems:
        healthy = (
            f"{len(ready)} members could have the addresses" if inputs.running else "nothing runs"
        )
        return Condition(kind, False, Reason.HEALTHY, healthy)
    return Condition(
        kind, True, problems[0].reason, "; ".join(problem.message for problem in problems)
    )


def _problems(inputs: StatusInput, ready: list[str]) -> list[_Problem]:
    """Return the problems of the group, the most urgent first."""
    problems = [_Problem(reason, message) for (reason, _, _), message in inputs.warnings.items()]
    problems.sort(key=lambda problem: _URGENCY.index(problem.reason))
    problems = [
        *_used_as_node_address(inputs),
        *problems,
        *_forbidden_checks(inputs),
        *_unclosed_host_ports(inputs),
        *_unready_members(inputs),
    ]
    has_backup = any(name != inputs.masters.node for name in ready)
    if inputs.running and not has_backup:
        problems.append(
            _Problem(
                Reason.NO_BACKUP,
                "no other node could take over; status.members says why, or add a node",
            )
        )
    return problems


def _unready_members(inputs: StatusInput) -> Iterator[_Problem]:
    """Report members that could not take over, unless the user has taken them out of service."""
    unready = [
        name
        for name, (reason, _) in inputs.unready.items()
        # ``member_warnings`` reports the members that cannot reach the pods.
        if reason != Reason.PODS_UNREACHABLE and not _is_out_of_service(inputs, name)
    ]
    if not unready:
        return
    first, *others = unready
    _, error = inputs.unready[first]
    verb = "has the addresses, but" if first == inputs.masters.node else "cannot take over:"
    rest = f", and {_more_nodes(len(others))}" if others else ""
    yield _Problem(Reason.MEMBER_NOT_READY, f"{first} {verb} {error}{rest}")


def _is_out_of_service(inputs: StatusInput, name: str) -> bool:
    """Return whether a member has priority 0, or is a backup that was drained and may reboot."""
    node = inputs.nodes.get(name)
    is_drained = node is not None and (node.cordoned or node.maintenance)
    return inputs.members[name].advskew == 255 or (is_drained and name != inputs.masters.node)


def _unclosed_host_ports(inputs: StatusInput) -> Iterator[_Problem]:
    """Report hostPorts that a member cannot close. Any member may become the master."""
    if inputs.group.config.host_ports is not HostPorts.CLOSED:
        return
    nodes = [
        name
        for name in inputs.members
        if name in inputs.carp_nodes and inputs.carp_nodes[name].legacy_host_ports
    ]
    if nodes:
        protocol, port = min(inputs.carp_nodes[nodes[0]].legacy_host_ports)
        fault = (
            f"hostPorts such as {port}/{protocol} stay open on {_join_nodes(nodes)}, where "
            "portmap uses iptables-legacy"
        )
        remedy = (
            "switch to iptables-nft there, or exclude the addresses with conditionsV4 and "
            "conditionsV6 of portmap, and reboot"
        )
        yield _Problem(
            Reason.HOST_PORTS_NOT_CLOSED, f"{fault}, and can answer in place of a Service; {remedy}"
        )


def _used_as_node_address(inputs: StatusInput) -> Iterator[_Problem]:
    """Report virtual IPs that were mistaken for the address of a node.

    A former master can keep the wrong address, so every member is checked.
    """
    virtual = {text.partition("/")[0] for text in inputs.running.get("addresses", ())}
    for node in filter(None, map(inputs.nodes.get, inputs.members)):
        for detected in node.detected:
            if detected.address in virtual:
                carp_node = inputs.carp_nodes.get(node.name)
                is_own = carp_node is not None and carp_node.has_own(detected.address)
                yield _Problem(
                    Reason.USED_AS_NODE_ADDRESS, detected.complaint(node.name, is_own=is_own)
                )


def _forbidden_checks(inputs: StatusInput) -> Iterator[_Problem]:
    """Report exec health checks that sidecars skip because the chart does not allow them.

    Such a sidecar can be recognized because it runs an entry with the check, but reports no result
    for the check.
    """
    checks = [
        check for check in inputs.group.config.health_checks if isinstance(check.action, Exec)
    ]
    if not checks:
        return
    entries = inputs.decision.entries
    reporting = {
        name: entry
        for name, entry in entries.items()
        if name in inputs.reports and _is_alive(inputs, name)
    }
    # A node that runs an older entry may not have received the check yet, so it cannot raise this
    # problem. But it does not clear the problem either. Otherwise every change of the group, and
    # each step of a key rotation, would make the group look healthy for a moment.
    was_forbidden = (
        find_condition(inputs.group.status.raw, ConditionType.DEGRADED).get("reason")
        == Reason.HEALTH_CHECK_NOT_ALLOWED
    )
    conclusive = {
        name: entry
        for name, entry in reporting.items()
        if was_forbidden or _runs(inputs, name, entry)
    }
    for check in checks:
        configured = [name for name, entry in conclusive.items() if _has_check(entry, check.name)]
        nodes = [name for name in configured if check.name not in inputs.reports[name].checks]
        if nodes:
            message = (
                f"health check {check.name} does not run on {_join_nodes(sorted(nodes))}, because "
                "it runs a program"
            )
            yield _Problem(
                Reason.HEALTH_CHECK_NOT_ALLOWED,
                f"{message}; set sidecar.allowExecChecks=true in the values of the chart",
            )


def _has_check(entry: GroupEntry, name: str) -> bool:
    return any(check["name"] == name for check in entry.get("healthChecks") or ())


_URGENCY = (
    Reason.ADDRESS_TAKEN,
    Reason.AUTHENTICATION_FAILED,
    Reason.PODS_UNREACHABLE,
    Reason.HEALTH_CHECK_FAILED,
)


def member_warnings(given: StatusInput) -> dict[WarningKey, str]:
    """Return the messages for the problems that live members report."""
    warnings: dict[WarningKey, str] = {}
    for name, report in given.reports.items():
        if name not in given.members or (name in given.unready and not _is_alive(given, name)):
            continue
        if mac := report.conflicting_mac:
            warnings[Reason.ADDRESS_TAKEN, name, mac] = (
                f"{name} sees another host with an address of the group, the one with the MAC "
                f"{mac}; remove the address there"
            )
        if report.authentication_failed:
            warnings[Reason.AUTHENTICATION_FAILED, name, ""] = (
                f"{name} receives adverts with a wrong signature; "
                f"another group or router uses VHID {given.running['vhid']}, or its key differs"
            )
        if fault := report.forwarding_fault:
            warnings[Reason.PODS_UNREACHABLE, name, ""] = f"{name} cannot reach the pods: {fault}"
        for check, message in report.failing_checks.items():
            if check == ENDPOINT_CHECK and given.group.made:
                # Most nodes have no pod of a Service. If the master has none, the module
                # ``unserved`` reports an outage.
                continue
            detail = f": {message}" if message else ""
            warnings[Reason.HEALTH_CHECK_FAILED, name, check] = (
                f"health check {check} fails on {name}{detail}"
            )
    return warnings


def _split_brain_condition(inputs: StatusInput) -> Condition:
    kind = ConditionType.SPLIT_BRAIN
    masters = inputs.masters
    if masters.rivals:
        ipv4 = (str(address) for address in inputs.group.addresses if address.version == 4)
        command = f"kubectl carp doctor {next(ipv4, 'FREE-IPV4-ADDRESS')}"
        message = (
            f"{_join_nodes(sorted([masters.node, *masters.rivals]))} are masters and receive no "
            f"adverts from each other; `{command}` tests the network between them"
        )
        return Condition(kind, True, Reason.SEVERAL_MASTERS, message)
    only = masters.node or masters.external
    if not only:
        return Condition(kind, False, Reason.NO_MASTER, "no member is master")
    return Condition(kind, False, Reason.ONE_MASTER, f"{only} is the only master")


def _join_nodes(names: list[str]) -> str:
    """Format names as "a, b and c", listing at most five of them."""
    if len(names) > _MAX_NAMED_NODES:
        return (
            f"{', '.join(names[:_MAX_NAMED_NODES])} and "
            f"{_more_nodes(len(names) - _MAX_NAMED_NODES)}"
        )
    return " and ".join(filter(None, (", ".join(names[:-1]), *names[-1:]))) or "no node"


def _more_nodes(number: int) -> str:
    return "1 more node" if number == 1 else f"{number} more nodes"
