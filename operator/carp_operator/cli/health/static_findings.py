"""Lists what is wrong with the groups of the static pods.

The faults of one host are those of ``carp-sidecar status --check``. The faults that no single host
can see, such as two masters that do not hear each other, come from comparing the hosts.
"""

from collections.abc import Iterator

from carp_common.status import notes
from carp_common.status.severity import Severity
from carp_operator.api.names import CONTROL_PLANE_LABEL
from carp_operator.api.reasons import Note, Reason
from carp_operator.cli.health.findings import Finding
from carp_operator.cli.model.snapshot import GroupSnapshot, Snapshot
from carp_operator.cli.model.static_groups import (
    StaticReports,
    read_settings,
    read_static_groups,
    why_not_ready,
)
from carp_operator.cli.text import listed

_CODES: dict[notes.NoteCode, str] = {
    notes.NoteCode.CHECK_FAILS: Reason.HEALTH_CHECK_FAILED,
    notes.NoteCode.ANOTHER_KEY: Reason.AUTHENTICATION_FAILED,
    notes.NoteCode.ADDRESS_CONFLICT: Reason.ADDRESS_TAKEN,
    notes.NoteCode.ADDRESS_IN_USE: Reason.ADDRESS_TAKEN,
}


def static_groups(snapshot: Snapshot) -> list[tuple[GroupSnapshot, tuple[Finding, ...]]]:
    """Return each group that the static pods run, with its findings, the most urgent first."""
    return [
        (group, tuple(sorted(_find_faults(group, reports), key=lambda finding: -finding.severity)))
        for group, reports in read_static_groups(snapshot)
    ]


def _find_faults(group: GroupSnapshot, reports: StaticReports) -> Iterator[Finding]:
    if reports.entries:
        yield from _master_faults(group, reports)
        yield from _setting_faults(group, reports)
        yield from _host_faults(reports)
    yield from _member_faults(group, reports)
    unseen: dict[str, list[str]] = {}
    for member in group.members:
        if member.node in reports.errors and (member.ready or not reports.entries):
            unseen.setdefault(reports.errors[member.node], []).append(member.node)
    for error, nodes in unseen.items():
        what = "its health checks" if reports.entries else "the master and the faults"
        message = f"not seen on {listed(nodes)}: {what}, because `kubectl exec` failed: {error}"
        yield Finding(
            Severity.INFO, Note.NOT_ASKED, message, facts=(error, bool(reports.entries), *nodes)
        )
    for node, error in reports.config_errors.items():
        yield Finding(
            Severity.WARNING,
            Note.PROBLEM,
            f"{node} runs an older configuration: {error}",
            facts=(node, error),
        )
    yield from _missing_pods(reports)


def _master_faults(group: GroupSnapshot, reports: StaticReports) -> Iterator[Finding]:
    masters = reports.masters
    master = group.member(group.master)
    if len(masters) > 1:
        message = (
            f"{listed(sorted(masters))} are masters at the same time; give all nodes the same key "
            "and configuration, with unicast a full list of peers, and allow IP protocol 112"
        )
        yield Finding(Severity.ERROR, Note.SPLIT_BRAIN, message, facts=(frozenset(masters),))
    if not group.master:
        yield Finding(Severity.ERROR, Reason.NO_MASTER, "no member has the addresses")
    elif master and master.fitness.is_unable:
        message = f"the master cannot serve: {master.fitness.describe(master.node)}"
        yield Finding(
            Severity.ERROR, Reason.HEALTH_CHECK_FAILED, message, facts=(master.node, master.fitness)
        )


def _setting_faults(group: GroupSnapshot, reports: StaticReports) -> Iterator[Finding]:
    for node, entry in reports.entries.items():
        own = read_settings("", entry)
        if (own.vhid, own.addresses) != (group.vhid, group.addresses):
            message = (
                f"{node} has VHID {own.vhid} with {listed(own.addresses)}, unlike the master; "
                "give all nodes the same configuration"
            )
            yield Finding(
                Severity.WARNING, Note.PROBLEM, message, facts=(node, own.vhid, own.addresses)
            )


def _host_faults(reports: StaticReports) -> Iterator[Finding]:
    """Yield the faults that each ready static pod finds on its own host.

    A fault that several hosts report becomes one finding.
    """
    reporters: dict[notes.Note, list[str]] = {}
    for node, entry in reports.entries.items():
        if why_not_ready(entry):
            continue
        own = entry.copy()
        if not reports.errors:
            own.pop("failover", None)  # The backups report more than their master knows.
        if len(reports.masters) > 1:  # That has a finding of its own, which explains these two.
            own["masters_seen"] = 1
            own["other_owner"] = None
        found = notes.notes_of(own)
        for note in found:
            # Beside a fault, the warnings mostly describe its effects, such as a demotion.
            if note.severity is found[0].severity and note.severity is not Severity.INFO:
                reporters.setdefault(note, []).append(node)
    for note, nodes in reporters.items():
        severity = Severity.WARNING if note.severity is Severity.ERROR else Severity.INFO
        code = _CODES.get(note.code, Note.WARNING)
        # A sidecar knows only addresses, and the user knows nodes. But the remedy for an unlisted
        # member needs its address.
        shown = str if note.code is notes.NoteCode.UNLISTED_MEMBER else reports.name_of
        message = " ".join(map(shown, note.message.split(" ")))
        yield Finding(severity, code, f"on {listed(nodes)}: {message}", facts=(note, *nodes))


def _member_faults(group: GroupSnapshot, reports: StaticReports) -> Iterator[Finding]:
    """Yield the members that could not take over, unless the user has taken them out of service."""
    for member in group.members:
        node = reports.nodes.get(member.node)
        is_out_of_service = not member.priority or (node is not None and node.cordoned)
        if not member.ready and not is_out_of_service:
            message = f"{member.node} cannot take over: {member.message}"
            yield Finding(
                Severity.WARNING,
                Reason.MEMBER_NOT_READY,
                message,
                facts=(member.node, member.message),
            )
    if not _may_have_backup(group, reports):
        # A control plane of one node has no failover by design.
        is_single = group.member_count == 1 and len(_control_plane_nodes(reports)) <= 1
        message = "no other node could take over and serve; repair one, or add one"
        yield Finding(Severity.INFO if is_single else Severity.WARNING, Reason.NO_BACKUP, message)


def _may_have_backup(group: GroupSnapshot, reports: StaticReports) -> bool:
    if not reports.entries:
        return True  # Hosts with systemd may be members too.
    successor = group.member(group.successor)
    if successor is not None and not successor.fitness.is_unable:
        return True
    is_outside_cluster = bool(group.successor) and successor is None
    unseen = (
        one for one in group.members if one.node in reports.errors and one.node != group.master
    )
    return is_outside_cluster or any(member.ready for member in unseen)


def _control_plane_nodes(reports: StaticReports) -> list[str]:
    return sorted(
        name for name, node in reports.nodes.items() if CONTROL_PLANE_LABEL in node.labels
    )


def _missing_pods(reports: StaticReports) -> Iterator[Finding]:
    """Note the nodes of the control plane without a static pod. They may use systemd instead."""
    pods = reports.control_plane.static_pods
    missing = [name for name in _control_plane_nodes(reports) if name not in pods]
    if missing:
        message = f"no static pod runs on {listed(missing)}; `kubectl carp static-pod` writes it"
        yield Finding(Severity.INFO, Note.NO_STATIC_POD, message, facts=tuple(missing))
