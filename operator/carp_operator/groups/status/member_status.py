"""Evaluates the report of each member of a group: whether it is ready, and which warnings it has.

``doubts.py`` decides whether a report is too stale to be used.
"""

import functools
from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv6Address

from carp_common.documents.group_entry import GroupEntry
from carp_common.documents.large_clusters import SMALL_CLUSTER_NODES
from carp_common.objects.group import MemberStatus
from carp_common.objects.group_report import GroupReport
from carp_operator.api.group import CarpGroup
from carp_operator.api.names import ENDPOINT_CHECK
from carp_operator.api.node import CarpNode, Node
from carp_operator.api.reasons import MemberReason, Reason
from carp_operator.api.refused_writes import WriteTarget
from carp_operator.groups.doubts import (
    MEMBER_MESSAGES,
    MEMBER_REASONS,
    Doubt,
    Effect,
    find_doubts,
    with_effect,
)
from carp_operator.groups.plan.decision import Decision
from carp_operator.groups.status.masters import MasterStatus
from carp_operator.groups.status.member_messages import (
    MemberWarning,
    describe_demotion,
    describe_demotions,
    describe_failure,
    describe_warning,
)
from carp_operator.groups.status.unserved import fitness_of
from carp_operator.groups.stored import AlteredWrite
from carp_operator.groups.world import PlannedMember, Refusal
from carp_protocol.fitness import Fitness
from carp_protocol.settings.config import Fence

WarningKey = tuple[Reason, str, str]
"""The reason code, the node and the subject of a warning. Equal keys mean the same warning."""

_READY_STATES = {"Master", "Backup", "Handover"}


@dataclass(frozen=True, kw_only=True)
class StatusInput:
    """The inputs for the status of one CarpGroup: its spec, its members and their reports."""

    group: CarpGroup
    decision: Decision
    reports: Mapping[str, GroupReport]
    """The last report of each node about this group."""
    masters: MasterStatus
    nodes: Mapping[str, Node]
    carp_nodes: Mapping[str, CarpNode]
    altered: Mapping[str, AlteredWrite]
    """By node: entries of the group that the API server did not store as they were sent."""
    refused: Mapping[WriteTarget, str] = field(default_factory=dict)
    """All writes that the API server refuses, each with the server's reason."""
    silent_agents: Container[str] = ()
    """The nodes whose agents are overdue in confirming a change of their CarpNode."""
    api_addresses: Container[IPv4Address | IPv6Address] = ()
    """The addresses that the cluster publishes as the endpoint of its API."""

    @functools.cached_property
    def _doubts(self) -> dict[str, list[Doubt]]:
        return {}

    def doubts(self, name: str, effect: Effect) -> list[Doubt]:
        """Return the signs that the report of node ``name`` is stale and that cause ``effect``."""
        if name not in self._doubts:
            self._doubts[name] = find_doubts(
                self.nodes.get(name),
                self.carp_nodes.get(name),
                missed_roll_call=name in self.masters.unresponsive,
                ignores_changes=name in self.silent_agents,
            )
        return self._doubts[name] and with_effect(self._doubts[name], effect)

    def is_alive(self, name: str) -> bool:
        """Return whether the node is considered alive, so that its last report is used."""
        # Other members receive the adverts of the master, even if Kubernetes calls it not ready.
        return name == self.masters.node or not self.doubts(name, Effect.REPORT_IGNORED)

    @functools.cached_property
    def unready(self) -> Mapping[str, tuple[str, str]]:
        """The members that could not take the addresses now, with a reason code and a message."""
        reasons = {name: _why_not_ready(self, name) for name in self.members}
        return {name: reason for name, reason in reasons.items() if reason}

    @functools.cached_property
    def warnings(self) -> dict[WarningKey, str]:
        """The message of each warning that a live member reports. New ones become Events."""
        return member_warnings(self)

    @functools.cached_property
    def nodes_by_warning(self) -> dict[MemberWarning, list[str]]:
        """The problems that live members report, each with those members."""
        nodes: dict[MemberWarning, list[str]] = {}
        for name, report in self.reports.items():
            if name in self.members and (name not in self.unready or self.is_alive(name)):
                for warning in _warnings_in(report, self.group, self.running):
                    nodes.setdefault(warning, []).append(name)
        return nodes

    def describe(self, warning: MemberWarning, nodes: Iterable[str]) -> str:
        """Return the message for a warning that all these nodes report."""
        return describe_warning(warning, sorted(nodes), self.group, self.running["vhid"])

    @property
    def refusal(self) -> Refusal | None:
        """Why the newest version of the group is refused, or None if it is accepted."""
        return self.decision.refusal

    @functools.cached_property
    def members(self) -> Mapping[str, PlannedMember]:
        """The members by node, best rank first."""
        return self.decision.members

    @property
    def is_large(self) -> bool:
        """Whether the group has so many members that its status should change only rarely."""
        return len(self.members) > SMALL_CLUSTER_NODES

    @functools.cached_property
    def stored_backups(self) -> dict[str, MemberStatus]:
        """The ready backups in the stored status, by node."""
        stored = self.group.status.members
        return {one.node: one for one in stored if one.state == "Backup" and one.ready}

    @property
    def running(self) -> GroupEntry:
        """The group's running settings: the entry of any one member, or empty without members."""
        return next(iter(self.decision.entries.values()), GroupEntry())


def member_status(inputs: StatusInput, name: str) -> MemberStatus:
    """Return one item of ``status.members``."""
    member = inputs.members[name]
    report = inputs.reports.get(name)
    if report is None:
        report = GroupReport(inputs.group.name, state="Unknown")
    state, since, reason = report.state, report.since, report.reason
    message = "; ".join(_notes(inputs, report))
    if inputs.is_large and state == "Backup" and (stored := inputs.stored_backups.get(name)):
        # A new sidecar reports its own start, but the member has been a backup since before.
        since, reason = stored.since, stored.reason
    if name in inputs.unready:
        # This matters more to a user than anything that the member reports.
        reason, message = inputs.unready[name]
        if not inputs.is_alive(name):  # Its last report may still call it the master.
            state, since = "Unknown", ""
    fitness = fitness_of(inputs.group, report) if name in inputs.reports else Fitness.ABLE
    return MemberStatus(
        node=name,
        state=state,
        ready=name not in inputs.unready,
        priority=member.priority,
        preference=member.tier or 0,
        fitness_name=fitness.name.capitalize() if fitness.level else "",
        demotion=report.demotion.total if name in inputs.reports else member.demotion,
        interface=report.interface,
        interface_mac=report.interface_mac,
        since=since,
        reason=reason,
        message=message,
    )


def _notes(inputs: StatusInput, report: GroupReport) -> list[str]:
    """Return the parts of a member's message: its demotion, a missing fence and its warnings."""
    notes = [describe_demotion(report)] if report.demotion.total else []
    if report.fence.reason and inputs.group.config.fence is not Fence.LIFETIME:
        notes.append(
            "if it hangs as master, only the lifetime of its addresses silences it: "
            f"{report.fence.reason}"
        )
    notes += report.warnings
    return notes


def _why_not_ready(inputs: StatusInput, name: str) -> tuple[str, str] | None:
    """Return a reason code and a message if the member could not take the addresses.

    The checks go from the node up to the election, and the first failure is reported, because it
    may be the cause of all later ones.
    """
    if doubts := inputs.doubts(name, Effect.MEMBER_NOT_READY):
        message = MEMBER_MESSAGES[doubts[0]].format(master=inputs.masters.node)
        return MEMBER_REASONS[doubts[0]].value, message
    report = inputs.reports.get(name)
    if report is None:
        problem = inputs.carp_nodes[name].problem_of(inputs.group.name)
        return (
            MemberReason.NOT_PROGRAMMED.value,
            problem or "the sidecar does not run the group yet",
        )
    if report.interface_state != "Up":
        where = f"interface {report.interface}" if report.interface else "the interface"
        state = report.interface_state or "Missing"
        return f"Interface{state}", f"{where} is {state.lower()}"
    if report.is_standby:
        return MemberReason.STANDBY.value, "its server is in another role"
    if report.demotion.excluded:
        return (
            MemberReason.EXCLUDED.value,
            f"out of the election ({describe_demotions(report.demotion.names)})",
        )
    if report.state not in _READY_STATES:
        return MemberReason.STARTING.value, "the sidecar has not joined the election yet"
    if inputs.members[name].advskew == 255:  # The advskew is 255 minus the priority.
        return MemberReason.PRIORITY_ZERO.value, "priority 0: it never becomes master"
    if report.forwarding_fault:
        return Reason.PODS_UNREACHABLE.value, report.forwarding_fault
    return None


def member_warnings(given: StatusInput) -> dict[WarningKey, str]:
    """Return the messages for the problems that live members report."""
    return {
        (warning.reason, name, warning.subject): given.describe(warning, [name])
        for warning, names in given.nodes_by_warning.items()
        for name in names
    }


def _warnings_in(
    report: GroupReport, group: CarpGroup, entry: GroupEntry
) -> Iterator[MemberWarning]:
    if report.address_conflict.mac:
        yield MemberWarning(Reason.ADDRESS_TAKEN, report.address_conflict.mac)
    for address, mac in report.unclaimed.items():
        if mac and address not in group.awaited:
            yield MemberWarning(Reason.ADDRESS_TAKEN, mac, address)
    if report.authentication_failed:
        yield MemberWarning(Reason.AUTHENTICATION_FAILED)
    if report.forwarding_fault:
        yield MemberWarning(Reason.PODS_UNREACHABLE, detail=report.forwarding_fault)
    for check, message in report.failing_checks.items():
        # Most nodes have no pod of a Service. If the master has none, the module ``unserved``
        # reports an outage.
        if check != ENDPOINT_CHECK or not group.made:
            yield MemberWarning(
                Reason.HEALTH_CHECK_FAILED, check, describe_failure(check, message, entry)
            )
