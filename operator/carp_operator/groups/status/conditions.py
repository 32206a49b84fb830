"""Builds the conditions in the status of a CarpGroup."""

from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from carp_common.documents.group_entry import GroupEntry
from carp_common.objects.group import Outage
from carp_common.runtime.enumerations import join_names
from carp_operator.api.conditions import Condition, storable_text
from carp_operator.api.reasons import ConditionType, MemberReason, Reason
from carp_operator.api.refused_writes import WriteTarget, Written, refusal_message
from carp_operator.groups.plan.spec_warnings import spec_warnings
from carp_operator.groups.status.member_messages import NO_BACKUP, describe_used_address, join_nodes
from carp_operator.groups.status.member_status import StatusInput
from carp_operator.groups.status.rollout import has_rolled_out, reconciling, stalled
from carp_operator.groups.stored import AlteredWrite
from carp_operator.groups.world import Refusal
from carp_protocol.settings.config import Exec, HostPorts, Mode, Role

_MAX_NAMED_NODES = 5
_COMPATIBLE_IS_WEAK = "; Compatible mode: an attacker who records one advert can take the address"
_URGENCY = (
    Reason.ADDRESS_TAKEN,
    Reason.AUTHENTICATION_FAILED,
    Reason.PODS_UNREACHABLE,
    Reason.HEALTH_CHECK_FAILED,
)


class _Problem(NamedTuple):
    """One cause of the Degraded condition."""

    reason: Reason
    message: str


def accepted_condition(inputs: StatusInput) -> Condition:
    """Build the Accepted condition: whether the group can run as its spec says."""
    if inputs.refusal is None:
        message = f"runs with VHID {inputs.running['vhid']} on {_join_nodes(list(inputs.members))}"
        security_warning = _COMPATIBLE_IS_WEAK if inputs.group.mode is Mode.COMPATIBLE else ""
        warnings = spec_warnings(inputs.group, inputs.nodes, inputs.api_addresses)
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


def programmed_condition(inputs: StatusInput) -> Condition:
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
    if refusal := _refused_write(inputs, outdated):
        return Condition(kind, False, Reason.NOT_STORED, refusal)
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


def _refused_write(inputs: StatusInput, outdated: list[str]) -> str:
    """Return why the API server refuses a write that the group waits for, or an empty string."""
    if not inputs.refused:
        return ""
    targets = [WriteTarget(Written.KEY, inputs.group.name)]
    targets += [WriteTarget(Written.CARP_NODE, node) for node in sorted(outdated)]
    refused = (target for target in targets if target in inputs.refused)
    return next((refusal_message(target, inputs.refused[target]) for target in refused), "")


def _why_not_stored(altered: Mapping[str, AlteredWrite]) -> str:
    error = next((storable_text(one.error, 300) for one in altered.values() if one.error), "")
    if unstored := sorted(node for node, one in altered.items() if one.error or not one.stored):
        cause = f" ({error})" if error else ""
        return (
            f"the API server did not store the group for {_join_nodes(unstored)}{cause}; if the "
            "CarpNode is full, divide the groups with nodeSelector, and otherwise apply the "
            "CustomResourceDefinitions of this release"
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


def rollout_condition(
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
    if has_rolled_out(inputs.group.status, inputs.group.generation):
        return None
    entries = inputs.decision.entries
    outdated = _outdated_members(inputs)
    # If no member runs this generation, we do wait for dead nodes. Otherwise a group without any
    # live member would count as rolled out.
    runs_nowhere = len(outdated) == len(entries)
    if runs_nowhere or any(inputs.is_alive(name) for name in outdated):
        return reconciling(programmed.reason, programmed.message)
    leaving = sorted(
        name for name in inputs.reports if name not in entries and inputs.is_alive(name)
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


def parked_condition(inputs: StatusInput, outages: Sequence[Outage]) -> Condition | None:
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
    if last_master := _unconfirmed_master(inputs):
        message = (
            f"{last_master} was the last master, but Kubernetes calls no node of the group ready. "
            "Either the kubelets do not reach the API server, or the hosts are dead; "
            "`carp-sidecar status` on a node says which"
        )
        return Condition(kind, None, Reason.NO_READY_NODE, message)
    nodes_by_error: dict[str, list[str]] = {}
    for name, (_, error) in inputs.unready.items():
        nodes_by_error.setdefault(error, []).append(name)
    detail = "; ".join(
        f"{join_nodes(nodes)}: {error}"
        for error, nodes in list(nodes_by_error.items())[:_MAX_NAMED_NODES]
    )
    return Condition(
        kind,
        False,
        Reason.NO_MASTER,
        f"no member has the addresses{': ' + detail if detail else ''}",
    )


def ready_condition(inputs: StatusInput) -> Condition:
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
    # The address of a generated group has no clients yet, and its Service gets the message.
    for address, mac in inputs.reports[master].unclaimed.items():
        if mac and not inputs.group.made:
            message = describe_used_address(inputs.group, address, mac)
            return Condition(kind, False, Reason.ADDRESS_NOT_HELD, message)
    return Condition(kind, True, Reason.MASTER_ELECTED, f"{master} has the addresses")


def _unconfirmed_master(inputs: StatusInput) -> str | None:
    """Return the member that last reported being master, if no member's node is ready."""
    if any(name in inputs.nodes and inputs.nodes[name].ready for name in inputs.members):
        return None
    for name in inputs.members:
        if name in inputs.reports and inputs.reports[name].state == "Master":
            return name
    return None


def degraded_condition(inputs: StatusInput, ready: list[str]) -> Condition:
    """Build the Degraded condition: whether something needs attention before the next failure."""
    kind = ConditionType.DEGRADED
    problems = _problems(inputs, ready)
    if not (problems or inputs.running):
        return Condition(kind, False, Reason.NOT_ACCEPTED, "nothing runs")
    if not problems:
        healthy = f"{len(ready)} members could have the addresses"
        return Condition(kind, False, Reason.HEALTHY, healthy)
    return Condition(
        kind, True, problems[0].reason, "; ".join(problem.message for problem in problems)
    )


def _problems(inputs: StatusInput, ready: list[str]) -> list[_Problem]:
    """Return the problems of the group, the most urgent first."""
    problems = [
        _Problem(warning.reason, inputs.describe(warning, nodes))
        for warning, nodes in inputs.nodes_by_warning.items()
    ]
    problems.sort(key=lambda problem: _URGENCY.index(problem.reason))
    problems = [
        *_several_primaries(inputs, ready),
        *_used_as_node_address(inputs),
        *problems,
        *_forbidden_checks(inputs),
        *_unclosed_host_ports(inputs),
        *_unready_members(inputs),
    ]
    has_standby = any(reason == MemberReason.STANDBY for reason, _ in inputs.unready.values())
    has_backup = has_standby or any(name != inputs.masters.node for name in ready)
    if inputs.running and not has_backup:
        problems.append(_Problem(Reason.NO_BACKUP, NO_BACKUP))
    return problems


def _several_primaries(inputs: StatusInput, ready: list[str]) -> Iterator[_Problem]:
    config = inputs.group.config
    if config.role is not Role.PRIMARY:
        return
    checks = [check.name for check in config.health_checks if check.role]
    primaries = sorted(name for name in ready if all(map(inputs.reports[name].passes, checks)))
    if primaries[1:]:
        message = f"{_join_nodes(primaries)} are primaries; make all servers but one replicas"
        yield _Problem(Reason.SEVERAL_PRIMARIES, message)


def _unready_members(inputs: StatusInput) -> Iterator[_Problem]:
    """Report members that could not take over, unless the user has taken them out of service."""
    unready = [
        name
        for name, (reason, _) in inputs.unready.items()
        # ``member_warnings`` reports the members that cannot reach the pods.
        if reason not in (Reason.PODS_UNREACHABLE, MemberReason.STANDBY)
        and not _is_out_of_service(inputs, name)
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
    virtual = set(inputs.running.get("addresses", ()))
    for node in filter(None, map(inputs.nodes.get, inputs.members)):
        for detected in node.detected:
            if detected.address in virtual:
                carp_node = inputs.carp_nodes.get(node.name)
                is_own = carp_node is not None and carp_node.has_own(detected.address)
                yield _Problem(
                    Reason.USED_AS_NODE_ADDRESS, detected.warning(node.name, is_own=is_own)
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
        if name in inputs.reports and inputs.is_alive(name)
    }
    # A node that runs an older entry may not have received the check yet, so it cannot raise this
    # problem. But it does not clear the problem either. Otherwise every change of the group, and
    # each step of a key rotation, would make the group look healthy for a moment.
    was_forbidden = (
        inputs.group.status.condition(ConditionType.DEGRADED).reason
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


def split_brain_condition(inputs: StatusInput) -> Condition:
    """Build the SplitBrain condition: whether several nodes have confirmed that they are master."""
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
    rest = _more_nodes(len(names) - _MAX_NAMED_NODES)
    return join_names(names, _MAX_NAMED_NODES, rest=rest) or "no node"


def _more_nodes(number: int) -> str:
    return "1 more node" if number == 1 else f"{number} more nodes"
