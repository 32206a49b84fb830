"""Deduplicates findings, so that a person reads each cause once. JSON has all findings.

One fault gives findings in two ways:

* It has effects. A dead node gives a finding to itself, and another to each of its groups.
  ``mark_repeats`` shortens or drops the effects, but only if their cause is in the same status.
* It affects several objects alike, as a full pool does to each new Service. ``merge_by_cause``
  prints the first of these findings, and lists the subjects of the others.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import replace

from carp_common.status.codes import Code
from carp_common.status.severity import Severity
from carp_operator.api.names import KUBE_PROXY_CHECK
from carp_operator.api.reasons import MemberReason, Note, Reason, ServiceReason
from carp_operator.api.refused_writes import LISTED_WRITES, Written
from carp_operator.cli.health.cluster_status import ClusterStatus
from carp_operator.cli.health.findings import Cause, Finding, Kind, ObjectRef, worst
from carp_operator.cli.model.snapshot import GroupSnapshot
from carp_operator.cli.text import listed
from carp_operator.groups.doubts import MEMBER_REASONS
from carp_operator.groups.status.member_messages import NO_BACKUP
from carp_operator.groups.status.unserved import START_THE_PROXY, cannot_serve

_Findings = Mapping[str, tuple[Finding, ...]]

_FAULTS_OF_NODES = {Note.AVOIDED, *MEMBER_REASONS.values()}
"""The reasons for which a member is not ready because its whole node has failed."""
_CAUSES_OF_UNREADY_MEMBERS = {
    Note.AVOIDED,
    Note.NOT_READY,
    Note.SIDECAR_NOT_RUNNING,
    Note.NOT_REPORTING,
}
"""The findings of a node that explain such a reason."""
_UNABLE_MASTER = {Reason.MASTER_CANNOT_SERVE, Reason.NO_LOCAL_POD, Reason.HEALTH_CHECK_FAILED}
"""The findings of a group that explain why its members warn of a master that cannot serve."""
_CAUSES_OF_OUTAGES = {Reason.HEALTH_CHECK_FAILED, Reason.PODS_UNREACHABLE}
"""The reasons of the condition Degraded that can be why the master cannot serve."""
_LATE = "the operator does not keep up, so the master is shown as the nodes report it; does it run?"
_AWAITS_WRITE = "it waits for a write that the API server refuses"


def mark_repeats(status: ClusterStatus) -> ClusterStatus:
    """Return the status with a short message, ``brief``, in each finding that another explains.

    An empty ``brief`` means that the finding is not printed at all.
    """
    rules = _Rules(status)
    return replace(
        status,
        group_findings=_mark(status.group_findings, rules.of_group),
        node_findings=_mark(status.node_findings, rules.of_node),
        pool_findings=_mark(status.pool_findings, rules.of_pool),
        service_findings=_mark(status.service_findings, rules.of_service),
        write_findings=tuple(
            replace(one, brief=rules.of_write(one)) for one in status.write_findings
        ),
    )


def merge_by_cause(pairs: Iterable[tuple[str, Finding]]) -> list[tuple[str, Finding]]:
    """Merge the findings that have the same cause into one finding for each cause.

    Each pair is the name of an object and a finding about it. The first pair of a cause is kept,
    and its message gets the names of the other objects.
    """
    by_cause: dict[Cause, dict[str, Finding]] = {}
    for subject, finding in pairs:
        by_cause.setdefault(finding.cause, {}).setdefault(subject, finding)
    merged = []
    for by_subject in by_cause.values():
        first, *others = by_subject
        finding = by_subject[first]
        message = finding.message + (f" (also {listed(others)})" if others else "")
        merged.append(
            (first, replace(finding, severity=worst(by_subject.values()), message=message))
        )
    return merged


def _mark(findings: _Findings, rule: Callable[[str, Finding], str | None]) -> _Findings:
    return {
        subject: tuple(replace(one, brief=rule(subject, one)) for one in found)
        for subject, found in findings.items()
    }


class _Rules:
    """Decides how to shorten each finding that another finding of the same status explains.

    Each method ``of_*`` returns the short message, "" to drop the finding, or None to keep it.
    """

    def __init__(self, status: ClusterStatus) -> None:
        self._status = status
        self._groups = {group.name: group for group in status.groups}
        self._failed_nodes = {
            name
            for name, findings in status.node_findings.items()
            if worst(one for one in findings if one.code in _CAUSES_OF_UNREADY_MEMBERS)
            > Severity.INFO
        }
        self._late_groups = sum(Note.OPERATOR_LATE in self._codes(name) for name in self._groups)
        self._has_refused_group = any(group.pool and group.is_refused for group in status.groups)
        self._refused_writes = {target for one in status.write_findings for target in one.objects}
        self._refused_kinds = {target.kind for target in self._refused_writes}

    def of_group(self, name: str, finding: Finding) -> str | None:
        group = self._groups[name]
        if finding.code == Note.OPERATOR_LATE and self._late_groups > 1:
            return _LATE
        if finding.code == Reason.NOT_STORED and self._awaits_refused_write(group):
            return _AWAITS_WRITE
        has_own_finding = finding.cause.code in self._codes(name) & _CAUSES_OF_OUTAGES
        if finding.code == Reason.MASTER_CANNOT_SERVE and has_own_finding:
            return _outage_without_cause(group, finding.names_of(Kind.HEALTH_CHECK))
        return _briefs_after_node_failures(group, self._failed_nodes).get(finding.code)

    def of_node(self, name: str, finding: Finding) -> str | None:
        if finding.code == Note.NOT_READY:
            # Kubernetes calls a dead node not ready some time after it has stopped answering pings.
            pings = (one for one in self._status.node_findings[name] if one.code == Note.AVOIDED)
            return "" if worst(pings) > Severity.INFO else None
        if finding.cause.code == Code.MASTER_CANNOT_SERVE:
            groups = finding.names_of(Kind.GROUP)
            return "" if all(self._codes(group) & _UNABLE_MASTER for group in groups) else None
        return None

    def of_pool(self, name: str, finding: Finding) -> str | None:
        """Return "" to drop a pool's finding that a waiting Service also has, or else None."""
        is_repeat = any(
            other.code == finding.code and name in other.names_of(Kind.POOL)
            for findings in self._status.service_findings.values()
            for other in findings
        )
        return "" if is_repeat else None

    def of_service(self, _key: str, finding: Finding) -> str | None:
        if finding.code == ServiceReason.GROUP_REFUSED and self._has_refused_group:
            return "it waits for its CarpGroup, which cannot run"
        is_listed = self._refused_kinds & {Written.GROUP, Written.GROUP_STATUS}
        return _AWAITS_WRITE if finding.code == ServiceReason.WRITE_REFUSED and is_listed else None

    def of_write(self, finding: Finding) -> str | None:
        """Return a short message for a refused write with the same error as an earlier one.

        The result is None for the first such write, which keeps the API server's full error.
        """
        first, *others = (one for one in self._status.write_findings if one.cause == finding.cause)
        if finding is not first:
            return ""
        names = listed(target.name for one in others for target in one.objects)
        return f"{finding.message}; the same holds for {names}" if names else None

    def _awaits_refused_write(self, group: GroupSnapshot) -> bool:
        """Return whether the group's key or the CarpNode of a member is among the refused writes.

        If the Lease has no room for all refused writes, any write of these kinds counts.
        """
        if len(self._refused_writes) >= LISTED_WRITES:
            return bool(self._refused_kinds & {Written.KEY, Written.CARP_NODE})
        nodes = (ObjectRef(Written.CARP_NODE, member.node) for member in group.members)
        return bool(self._refused_writes & {ObjectRef(Written.KEY, group.name), *nodes})

    def _codes(self, group: str) -> set[str]:
        return {finding.code for finding in self._status.group_findings.get(group, ())}


def _outage_without_cause(group: GroupSnapshot, failing_checks: Collection[str]) -> str:
    """Return a message that the master cannot serve, without the cause.

    The finding for the condition Degraded follows, with the cause and the remedy for a check.
    """
    # The outage is about the master in the status, even if the nodes report a newer one.
    effect = cannot_serve(group.status.master_node)
    if group.pool and KUBE_PROXY_CHECK in failing_checks:
        return f"{effect}, because of the Service proxy; {START_THE_PROXY}"
    return effect


def _briefs_after_node_failures(group: GroupSnapshot, failed: Collection[str]) -> dict[str, str]:
    """Return short messages for a group's findings that only repeat the failure of its nodes.

    The messages are by reason code. There are none unless the ``failed`` nodes explain all unready
    members.
    """
    if group.is_static or not failed:
        return {}
    unready = [member for member in group.members if not member.ready]
    is_explained = all(
        member.reason == MemberReason.PRIORITY_ZERO
        or (member.node in failed and member.reason in _FAULTS_OF_NODES)
        for member in unready
    )
    # The counts include the members for which the status has no room.
    unlisted = group.member_count - group.ready_count - len(unready)
    if not is_explained or unlisted > sum(not group.member(node) for node in failed):
        return {}
    rest = "" if group.successor else NO_BACKUP
    briefs: dict[str, str] = {Note.AVOIDED: rest, Reason.MEMBER_NOT_READY: rest}
    if unready and not group.ready_count and not group.master:
        briefs = dict.fromkeys(briefs, "") | {Reason.NO_MASTER: "no member has the addresses"}
    return briefs
