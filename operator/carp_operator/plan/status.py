"""From the reports of the nodes to the status of a group: who has it, who could have it, and what is wrong, in sentences."""

__all__ = ["StatusInput", "WarningKey", "build_status", "member_warnings", "outages_of"]

import functools
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from carp_operator.api.conditions import Condition, find_condition
from carp_operator.api.group import CarpGroup
from carp_operator.api.group_schema import MAX_LISTED_MEMBERS
from carp_operator.api.names import ENDPOINT_CHECK
from carp_operator.api.node import CarpNode, GroupReport, Node
from carp_operator.api.outages import Outage
from carp_operator.api.reasons import ConditionType, Reason
from carp_protocol.config import Exec, Fence, HostPorts, Mode

from .decision import Decision
from .masters import MasterStatus
from .rollout import has_rolled_out, reconciling, stalled, with_rollout_condition
from .spread_nodes import spread_status
from .stored import AlteredWrite
from .successor import successor
from .unserved import find_outages, fitness_of, unserved_condition
from .world import Member, Refusal

WarningKey = tuple[Reason, str, str]
"""Reason, node and subject: what makes it the same complaint as before."""

_READY_STATES = {"Master", "Backup", "Handover"}
_SHOWN_NODES = 5
_COMPATIBLE_IS_WEAK = "; Compatible mode: an attacker who records one advert can take the address"


@dataclass(frozen=True, kw_only=True)
class StatusInput:
    """Everything that a status is made from."""

    group: CarpGroup
    decision: Decision
    reports: Mapping[str, GroupReport]
    masters: MasterStatus
    nodes: Mapping[str, Node]
    carp_nodes: Mapping[str, CarpNode]
    altered: Mapping[str, AlteredWrite]
    """By node: entries of the group that the API server did not store as they were sent."""

    @functools.cached_property
    def unready(self) -> Mapping[str, tuple[str, str]]:
        """Members that could not have the addresses now: why, as a word and a sentence."""
        return {name: why for name in self.members if (why := _not_ready(self, name))}

    @property
    def refusal(self) -> Refusal | None:
        return self.decision.refusal

    @property
    def members(self) -> Mapping[str, Member]:
        return self.decision.members

    @property
    def running(self) -> Mapping[str, Any]:
        """Any member's entry; empty: nothing runs."""
        return next(iter(self.decision.entries.values()), {})


def build_status(given: StatusInput, time: str, outages: Sequence[Outage] = ()) -> dict[str, Any]:
    """The status to write; ``time`` is now, RFC 3339. ``outages``: those that have lasted."""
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
        "members": [_member(given, name) for name in list(given.members)[:MAX_LISTED_MEMBERS]],
        **_settings(given),
    }
    if master:
        status["master"] = _master(given, master)
    if best := _successor(given, ready):
        status["successor"] = status["next"] = best  # The second one is its former name.
    if group.spread and given.running:
        status |= spread_status(
            group, given.decision, _demotions_of_the_fittest(given, ready), master, given.nodes
        )
    status["summary"] = {
        "addresses": _short(status.get("addresses", list(map(str, group.addresses)))),
        "members": f"{len(ready)}/{len(given.members)}",
    }
    accepted = _accepted(given)
    programmed = _programmed(given)
    conditions = [
        accepted,
        programmed,
        _parked(given, outages) or _ready(given),
        _degraded(given, ready),
        _split_brain(given),
    ]
    if outages:
        status["unserved"] = [outage.entry() for outage in outages]
        conditions.append(unserved_condition(outages))
    obstacle = _obstacle(given, accepted, programmed)
    status["conditions"] = with_rollout_condition(
        before.raw, conditions, obstacle, generation=group.generation, time=time
    )
    return status


def _settings(given: StatusInput) -> dict[str, Any]:
    """What the group runs with. One that does not run keeps its VHID, so that it gets the same one again."""
    running = given.running
    if not running:
        vhid = given.group.status.vhid
        return {} if vhid is None else {"vhid": vhid}
    settings = {"vhid": running["vhid"], "addresses": list(running["addresses"])}
    if "advertisementInterval" in running:
        settings["advertisementInterval"] = settings["interval"] = running[
            "advertisementInterval"
        ]  # The second one is its former name.
    return settings


def _demotions_of_the_fittest(given: StatusInput, ready: list[str]) -> dict[str, int]:
    """Only these members may serve a spread address."""
    reports = {name: given.reports[name] for name in ready}
    best_level = min((report.fitness.level for report in reports.values()), default=0)
    return {
        name: report.demotion
        for name, report in reports.items()
        if report.fitness.level == best_level
    }


def outages_of(given: StatusInput) -> list[Outage]:
    """Why clients get no answer at this moment."""
    reports = {
        name: report
        for name, report in given.reports.items()
        if name in given.members or name == given.masters.node
    }
    return find_outages(given.group, _ready(given), given.masters.node, reports, given.unready)


def _short(addresses: Sequence[str]) -> str:
    return f"{addresses[0]} +{len(addresses) - 1}" if len(addresses) > 1 else "".join(addresses)


def _master(given: StatusInput, node: str) -> dict[str, Any]:
    report = given.reports[node]
    return _without_empty({"node": node, "since": report.since, "interface": report.interface})


def _without_empty(fields: Mapping[str, Any]) -> dict[str, Any]:
    return {name: value for name, value in fields.items() if value}


def _successor(given: StatusInput, ready: list[str]) -> str:
    """The best of those who wait: fittest, then least demoted, then best rank."""
    waiting = {
        name: (given.reports[name].demotion, given.members[name].advskew)
        for name in ready
        if name != given.masters.node
    }
    fitness = {name: given.reports[name].fitness for name in waiting}
    return successor(waiting, given.group.mode, given.group.config.authentication.dialect, fitness)


def _member(given: StatusInput, name: str) -> dict[str, Any]:
    member = given.members[name]
    shown: dict[str, Any] = {
        "node": name,
        "state": "Unknown",
        "ready": name not in given.unready,
        "priority": member.priority,
        "advskew": member.advskew,
        "demotion": member.demotion,
    }
    reason = message = ""
    if report := given.reports.get(name):
        shown["demotion"] = report.demotion
        shown |= _without_empty(
            {"interface": report.interface, "interfaceMac": report.interface_mac}
        )
        if (fitness := fitness_of(given.group, report)).level:
            shown["fitness"] = fitness.name.capitalize()
        if _alive(given, name):  # The last report of a dead node may still call it the master.
            shown["state"] = report.state
            shown |= _without_empty({"since": report.since})
        reason = report.reason
        message = "; ".join(_notes(given, report))
    if name in given.unready:  # This matters more to a user than anything that it reports.
        reason, message = given.unready[name]
    return shown | _without_empty({"reason": reason, "message": message[:512]})


def _notes(given: StatusInput, report: GroupReport) -> list[str]:
    notes = (
        [f"demoted by {report.demotion} ({', '.join(report.demoted_by)})"]
        if report.demotion
        else []
    )
    if report.unfenced and given.group.config.fence is not Fence.LIFETIME:
        notes.append(
            f"if it hangs as master, only the lifetime of its addresses silences it: {report.unfenced}"
        )
    return notes + list(report.warnings)


def _alive(given: StatusInput, name: str) -> bool:
    """Whether its report still counts."""
    if name in given.masters.unresponsive:
        return False
    if name == given.masters.node:
        return True  # Other members receive its adverts, even if Kubernetes calls it not ready.
    node = given.nodes.get(name)
    carp_node = given.carp_nodes.get(name)
    return bool(node and node.ready and carp_node and carp_node.sidecar_running)


def _not_ready(given: StatusInput, name: str) -> tuple[str, str] | None:
    """The first obstacle on the way from the node to the election, because it may be the cause of all later ones."""
    node = given.nodes.get(name)
    carp_node = given.carp_nodes.get(name)
    report = given.reports.get(name)
    if node is None or not node.ready:
        return "NodeNotReady", "the node is not ready"
    if carp_node is None or not carp_node.sidecar_running:
        return "SidecarNotRunning", "the sidecar does not run; look at its pod"
    if not carp_node.has_reported_since_ready(node):
        remedy = "check that kube-proxy and the kubecarp pod run there"
        return "NotReporting", f"its agent has not reported since the node came back; {remedy}"
    if name in given.masters.unresponsive:
        sentence = f"it was master until {given.masters.node} took over, and has stopped responding"
        return "Silent", f"{sentence}; check the host, its kubelet, and the log of the kubecarp pod"
    if report is None:
        return "NotProgrammed", carp_node.problem_of(
            given.group.name
        ) or "the sidecar does not run the group yet"
    if report.interface_state != "Up":
        where = f"interface {report.interface}" if report.interface else "the interface"
        return f"Interface{report.interface_state}", f"{where} is {report.interface_state.lower()}"
    if report.excluded:
        return "Excluded", f"out of the election ({', '.join(report.demoted_by)})"
    if report.state not in _READY_STATES:
        return "Starting", f"the sidecar is in state {report.state}"
    if given.members[name].advskew == 255:  # The advskew is 255 minus the priority.
        return "PriorityZero", "priority 0: it never becomes master"
    return None


# ---- conditions -----------------------------------------------------------------------------------------------


def _accepted(given: StatusInput) -> Condition:
    if given.refusal is None:
        sentence = f"runs with VHID {given.running['vhid']} on {_nodes(list(given.members))}"
        weak = _COMPATIBLE_IS_WEAK if given.group.mode is Mode.COMPATIBLE else ""
        return Condition(
            ConditionType.ACCEPTED,
            True,
            Reason.ACCEPTED,
            "; ".join([sentence + weak, *given.group.notices]),
        )
    kept = "; the version before goes on running" if given.running else ""
    return Condition(
        ConditionType.ACCEPTED, False, given.refusal.reason, given.refusal.message + kept
    )


def _programmed(given: StatusInput) -> Condition:
    """The first place where the newest version is stuck on its way: in the API server, in a node, or in the operator."""
    kind = ConditionType.PROGRAMMED
    if not given.running:
        return Condition(
            kind, False, Reason.NOT_ACCEPTED, "nothing runs, because the group is not accepted"
        )
    if given.altered:
        return Condition(kind, False, Reason.NOT_STORED, _why_not_stored(given.altered))
    waiting = _behind(given)
    if refusal := _why_refused(given, waiting):
        return Condition(kind, False, Reason.REFUSED, refusal)
    if waiting:
        return Condition(
            kind, False, Reason.PENDING, f"waiting for {_nodes(waiting)} to run the newest version"
        )
    if given.refusal:
        return Condition(
            kind,
            False,
            Reason.NOT_ACCEPTED,
            "the newest version is not accepted; the one before runs on every member",
        )
    sentence = f"runs on {_nodes(list(given.decision.entries))}"
    if given.decision.rotating:
        return Condition(
            kind,
            True,
            Reason.KEY_ROTATION,
            f"{sentence}; its key is being replaced, which goes on when every member has followed",
        )
    return Condition(kind, True, Reason.PROGRAMMED, sentence)


def _why_not_stored(altered: Mapping[str, AlteredWrite]) -> str:
    if without := sorted(node for node, entry in altered.items() if not entry.stored):
        return (
            f"the API server did not store the group for {_nodes(without)}, and the log of the operator says why; if the CarpNode is "
            "full, divide the groups with nodeSelector, and otherwise apply the CustomResourceDefinitions of this release"
        )
    fields = sorted({field for entry in altered.values() for field in entry.fields})
    return (
        f"the API server did not store {', '.join(fields)} for {_nodes(sorted(altered))}, because the definition of CarpNode is older "
        "than this operator; apply the CustomResourceDefinitions of this release"
    )


def _why_refused(given: StatusInput, waiting: list[str]) -> str:
    """Empty if none of these nodes reports a problem with the group."""
    reporting = [given.carp_nodes[name] for name in waiting if name in given.carp_nodes]
    problems = [
        f"{node.name}: {problem}"
        for node in reporting
        if (problem := node.problem_of(given.group.name))
    ]
    if not problems:
        return ""
    first, *others = problems
    more = f" (and {_more(len(others))})" if others else ""
    return f"{first}{more}; the version before runs on there"


def _behind(given: StatusInput) -> list[str]:
    """The members that do not run their newest entry."""
    return [name for name, entry in given.decision.entries.items() if not _runs(given, name, entry)]


def _obstacle(given: StatusInput, accepted: Condition, programmed: Condition) -> Condition | None:
    """Why the newest generation does not run. Unlike Programmed it does not wait for dead nodes, or one would block every deployment."""
    # Deployment tools wait while a group is Reconciling, and fail if it is Stalled.
    if given.refusal and _may_pass(given, given.refusal):
        return reconciling(accepted.reason, accepted.message)
    if given.refusal:
        return stalled(accepted.reason, accepted.message)
    if given.altered:
        return reconciling(programmed.reason, programmed.message)
    # This generation has run already, so a node that joins or fails later begins no new rollout.
    if has_rolled_out(given.group.status.raw, given.group.generation):
        return None
    entries = given.decision.entries
    behind = _behind(given)
    runs_nowhere = len(behind) == len(
        entries
    )  # Then we do wait for dead nodes, or a group without a living one would be rolled out.
    if runs_nowhere or any(_alive(given, name) for name in behind):
        return reconciling(programmed.reason, programmed.message)
    if leaving := sorted(
        name for name in given.reports if name not in entries and _alive(given, name)
    ):
        return reconciling(Reason.PENDING, f"waiting for {_nodes(leaving)} to leave the group")
    return None


def _may_pass(given: StatusInput, refusal: Refusal) -> bool:
    """Whether the group lacks what is often installed together with it: its Secret, or the agents. Stalled would fail that installation."""
    if refusal.reason is Reason.ADDRESS_CONFLICT:
        return given.group.is_ours  # The address of a Service is on its way from another group.
    if refusal.reason not in (Reason.NO_ELIGIBLE_NODE, Reason.INTERFACE_NOT_FOUND):
        return refusal.reason is Reason.SECRET_NOT_FOUND
    selected = (
        name for name, node in given.nodes.items() if given.group.node_selector.matches(node.labels)
    )
    return any(
        name not in given.carp_nodes or not given.carp_nodes[name].interfaces for name in selected
    )


def _runs(given: StatusInput, name: str, entry: Mapping[str, Any]) -> bool:
    report = given.reports.get(name)
    return report is not None and report.version == entry["version"]


def _parked(given: StatusInput, outages: Sequence[Outage]) -> Condition | None:
    """Ready while the kernel of the last master serves alone. If the lack of a master has lasted, the addresses have expired."""
    has_expired = any(outage.reason == Reason.NO_MASTER for outage in outages)
    if given.masters.node or given.masters.external or has_expired:
        return None
    for name in given.members:
        has_parked = name in given.reports and given.reports[name].parked
        if has_parked and name in given.nodes and given.nodes[name].ready:
            return Condition(
                ConditionType.READY,
                True,
                Reason.PARKED,
                f"{name} serves the addresses while its sidecar is replaced",
            )
    return None


def _without_master(given: StatusInput) -> Condition:
    kind = ConditionType.READY
    if external := given.masters.external:
        return Condition(
            kind,
            True,
            Reason.MASTER_OUTSIDE,
            f"{external} has the addresses: a member that is no node of the cluster",
        )
    if not given.members:
        return Condition(
            kind, False, Reason.NO_MEMBER, "no node runs the group; the condition Accepted says why"
        )
    if claimant := _unconfirmed(given):
        message = (
            f"{claimant} was the last master, but Kubernetes calls no node of the group ready. Either the kubelets do not reach the "
            "API server, or the hosts are dead; `carp-sidecar status` on a node says which"
        )
        return Condition(kind, None, Reason.NO_READY_NODE, message)
    detail = "; ".join(
        f"{name}: {why}" for name, (_, why) in list(given.unready.items())[:_SHOWN_NODES]
    )
    return Condition(
        kind,
        False,
        Reason.NO_MASTER,
        f"no member has the addresses{': ' + detail if detail else ''}",
    )


def _ready(given: StatusInput) -> Condition:
    kind = ConditionType.READY
    master = given.masters.node
    if not master:
        return _without_master(given)
    if given.masters.rivals:
        return Condition(
            kind,
            False,
            Reason.SEVERAL_MASTERS,
            f"{_nodes([master, *given.masters.rivals])} have the addresses at the same time",
        )
    if missing := sorted(given.reports[master].missing_addresses):
        return Condition(
            kind,
            False,
            Reason.ADDRESS_NOT_HELD,
            f"{master} is the master, but its kernel does not hold {', '.join(missing)}; look at the log of its sidecar",
        )
    return Condition(kind, True, Reason.MASTER_ELECTED, f"{master} has the addresses")


def _unconfirmed(given: StatusInput) -> str:
    """The last master by its own report, when no member's node is ready. Empty if there is none, or if a living member knows better."""
    if any(name in given.nodes and given.nodes[name].ready for name in given.members):
        return ""
    return next(
        (
            name
            for name in given.members
            if name in given.reports and given.reports[name].state == "Master"
        ),
        "",
    )


def _degraded(given: StatusInput, ready: list[str]) -> Condition:
    kind = ConditionType.DEGRADED
    found = _problems(given, ready)
    if not found:
        healthy = (
            f"{len(ready)} members could have the addresses" if given.running else "nothing runs"
        )
        return Condition(kind, False, Reason.HEALTHY, healthy)
    return Condition(kind, True, found[0].reason, "; ".join(problem.message for problem in found))


def _problems(given: StatusInput, ready: list[str]) -> list[Refusal]:
    """What wants a look, the most urgent first."""
    found = [Refusal(reason, message) for (reason, _, _), message in member_warnings(given).items()]
    found.sort(key=lambda problem: _URGENCY.index(problem.reason))
    found = [
        *_used_as_node_address(given),
        *found,
        *_forbidden_checks(given),
        *_unclosed_host_ports(given),
        *_unready_members(given),
    ]
    has_backup = any(name != given.masters.node for name in ready)
    if given.running and not has_backup:
        found.append(
            Refusal(
                Reason.NO_BACKUP,
                "no other node could take over; status.members says why, or add a node",
            )
        )
    return found


def _unready_members(given: StatusInput) -> Iterator[Refusal]:
    """A member with the priority 0 is no problem, because its user does not want it to take over."""
    unready = [name for name in given.unready if given.members[name].advskew != 255]
    if not unready:
        return
    first, *others = unready
    _, why = given.unready[first]
    what = "has the addresses, but" if first == given.masters.node else "could not take over:"
    rest = f", and {_more(len(others))}" if others else ""
    yield Refusal(Reason.MEMBER_NOT_READY, f"{first} {what} {why}{rest}")


def _unclosed_host_ports(given: StatusInput) -> Iterator[Refusal]:
    """Every member counts, because it may become the master."""
    if given.group.config.host_ports is not HostPorts.CLOSED:
        return
    nodes = [
        name
        for name in given.members
        if name in given.carp_nodes and given.carp_nodes[name].legacy_host_ports
    ]
    if nodes:
        protocol, port = min(given.carp_nodes[nodes[0]].legacy_host_ports)
        fault = f"hostPorts such as {port}/{protocol} stay open on {_nodes(nodes)}, where portmap uses iptables-legacy"
        remedy = "switch to iptables-nft there, or exclude the addresses with conditionsV4 and conditionsV6 of portmap, and boot"
        yield Refusal(
            Reason.HOST_PORTS_NOT_CLOSED, f"{fault}, and can answer in place of a Service; {remedy}"
        )


def _used_as_node_address(given: StatusInput) -> Iterator[Refusal]:
    """A former master can keep the wrong address, so every member counts."""
    virtual = {text.partition("/")[0] for text in given.running.get("addresses", ())}
    for node in filter(None, map(given.nodes.get, given.members)):
        carp_node = given.carp_nodes.get(node.name)
        for detected in node.detected:
            if detected.address in virtual:
                is_own = carp_node is not None and carp_node.has_own(detected.address)
                yield Refusal(
                    Reason.USED_AS_NODE_ADDRESS, detected.complaint(node.name, is_own=is_own)
                )


def _forbidden_checks(given: StatusInput) -> Iterator[Refusal]:
    """The exec checks that sidecars leave out. Such a sidecar runs an entry that has the check, and reports nothing about it."""
    entries = given.decision.entries
    reporting = {
        name: entry
        for name, entry in entries.items()
        if name in given.reports and _alive(given, name)
    }
    # A node that runs an older entry may not know the check yet, so it proves nothing. But it does not end a complaint either:
    # every change of the group, and each step of a key rotation, would call the group healthy for a moment.
    was_forbidden = (
        find_condition(given.group.status.raw, ConditionType.DEGRADED).get("reason")
        == Reason.HEALTH_CHECK_NOT_ALLOWED
    )
    witnesses = {
        name: entry
        for name, entry in reporting.items()
        if was_forbidden or _runs(given, name, entry)
    }
    for check in given.group.config.health_checks:
        if not isinstance(check.action, Exec):
            continue
        ordered = [name for name, entry in witnesses.items() if _has_check(entry, check.name)]
        nodes = [name for name in ordered if check.name not in given.reports[name].checks]
        if nodes:
            sentence = f"health check {check.name} does not run on {_nodes(sorted(nodes))}, because it runs a program"
            yield Refusal(
                Reason.HEALTH_CHECK_NOT_ALLOWED,
                f"{sentence}; set sidecar.allowExecChecks=true in the values of the chart",
            )


def _has_check(entry: Mapping[str, Any], name: str) -> bool:
    return any(check["name"] == name for check in entry.get("healthChecks") or ())


_URGENCY = (Reason.ADDRESS_TAKEN, Reason.AUTHENTICATION_FAILED, Reason.HEALTH_CHECK_FAILED)


def member_warnings(given: StatusInput) -> dict[WarningKey, str]:
    """What members complain of, in sentences."""
    found: dict[WarningKey, str] = {}
    for name, report in given.reports.items():
        if name not in given.members or not _alive(given, name):
            continue
        if mac := report.conflicting_mac:
            found[Reason.ADDRESS_TAKEN, name, mac] = (
                f"{name} sees another host with an address of the group, the one with the MAC {mac}; remove the address there"
            )
        if report.authentication_failed:
            found[Reason.AUTHENTICATION_FAILED, name, ""] = (
                f"{name} receives adverts with a wrong signature; "
                f"another group or router uses VHID {given.running['vhid']}, or its key differs"
            )
        for check, message in report.failing_checks.items():
            if check == ENDPOINT_CHECK and given.group.made:
                continue  # Most nodes have no pod of a Service. ``unserved`` reports it if the master has none.
            detail = f": {message}" if message else ""
            found[Reason.HEALTH_CHECK_FAILED, name, check] = (
                f"health check {check} fails on {name}{detail}"
            )
    return found


def _split_brain(given: StatusInput) -> Condition:
    kind = ConditionType.SPLIT_BRAIN
    masters = given.masters
    if masters.rivals:
        message = (
            f"{_nodes(sorted([masters.node, *masters.rivals]))} are masters and receive no adverts from each other; "
            "`kubectl carp doctor` tests the network between them"
        )
        return Condition(kind, True, Reason.SEVERAL_MASTERS, message)
    only = masters.node or masters.external
    if not only:
        return Condition(kind, False, Reason.NO_MASTER, "no member is master")
    return Condition(kind, False, Reason.ONE_MASTER, f"{only} is the only master")


def _nodes(names: list[str]) -> str:
    """Names as people say them: a, b and c; at most five of them."""
    if len(names) > _SHOWN_NODES:
        return f"{', '.join(names[:_SHOWN_NODES])} and {_more(len(names) - _SHOWN_NODES)}"
    return " and ".join(filter(None, (", ".join(names[:-1]), *names[-1:]))) or "no node"


def _more(number: int) -> str:
    return "1 more node" if number == 1 else f"{number} more nodes"
