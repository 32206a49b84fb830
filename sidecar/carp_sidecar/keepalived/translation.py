"""From the statements of keepalived to the groups of kubecarp. No IO."""

__all__ = ["translate"]

from collections import Counter
from collections.abc import Iterator, Sequence
from dataclasses import dataclass

from carp_sidecar.keepalived import scripts
from carp_sidecar.keepalived.checks import Check, read_process, read_script
from carp_sidecar.keepalived.completion import complete
from carp_sidecar.keepalived.groups import Group, GroupBuilder
from carp_sidecar.keepalived.instance import OWNER_PRIORITY, Instance
from carp_sidecar.keepalived.report import Report
from carp_sidecar.keepalived.statements import Statement
from carp_sidecar.keepalived.tracking import apply_tracks

_DEFAULTS = {"vrrp_strict": "strict_mode", "vrrp_version": "version"}
_CHECKS = {
    "vrrp_script": ("track_script", read_script),
    "vrrp_track_process": ("track_process", read_process),
}


@dataclass
class _SyncGroup:
    shared: Instance
    """Its name, scripts and tracks, which are written like those of an instance."""
    members: list[str]
    allows_weights: bool = False


def translate(statements: Sequence[Statement], report: Report) -> list[Group]:
    """The groups. What they leave out is in the report."""
    checks: dict[tuple[str, str], Check] = {}
    sync_groups: list[_SyncGroup] = []
    instances: dict[str, Instance] = {}
    names = {statement.value for statement in statements if statement.keyword == "vrrp_instance"}
    # Whether a statement needs a report can depend on later ones, so the report learns these two facts first.
    report.balances_load = any(statement.keyword == "virtual_server" for statement in statements)
    report.sends_mail = any(
        entry.keyword == "notification_email" and entry.block
        for statement in statements
        for entry in statement.block
    )
    global_entries = [
        entry
        for statement in statements
        if statement.keyword == "global_defs"
        for entry in statement.block
    ]
    defaults = _read_global(global_entries, report)
    # The order matters, because a block can track only the checks that are defined above it.
    for statement in _without_repeated(statements, report):
        if statement.keyword in _CHECKS:
            keyword, read = _CHECKS[statement.keyword]
            if check := read(statement.block, report):
                checks[keyword, statement.value] = check
        elif statement.keyword == "vrrp_sync_group":
            shared = Instance(statement.value, statement.line, report, checks)
            sync_groups.append(_read_sync_group(statement, shared, names))
        elif statement.keyword == "vrrp_instance":
            instance = Instance(statement.value, statement.line, report, checks)
            instances[statement.value] = instance
            instance.read([*defaults, *statement.block])
            complete(instance)
        elif statement.keyword != "global_defs":
            report.unknown(statement)
    for (_, name), check in checks.items():
        if not check.is_tracked:
            report.ignore(f"vrrp_script {name}")
    _report_firewall(global_entries, list(instances.values()), report)

    # A sync group changes what the tracks of its members mean, and may come after them in the file. So tracks are applied only now.
    alone = dict(instances)
    for sync_group in sync_groups:
        _join(sync_group, alone)
    for instance in alone.values():
        apply_tracks(instance, [], allows_weights=True)
        _add_commands(instance, instance, "INSTANCE", instance.priority)
    maker = GroupBuilder(list(instances.values()))
    groups = [group for instance in instances.values() for group in maker.groups(instance)]
    return _without_single(groups)


def _without_repeated(statements: Sequence[Statement], report: Report) -> Iterator[Statement]:
    """Of two blocks with one name, the first counts."""
    seen = set()
    for statement in statements:
        key = statement.keyword, statement.value
        if key in seen and statement.keyword in ("vrrp_instance", "vrrp_sync_group", *_CHECKS):
            report.leave(
                statement.line,
                statement.keyword,
                f"{statement.value} exists already, so keepalived ignores this one",
            )
        else:
            seen.add(key)
            yield statement


def _read_global(entries: list[Statement], report: Report) -> list[Statement]:
    """The statements that are defaults of all instances."""
    defaults = {}
    for entry in entries:
        if entry.keyword in _DEFAULTS:
            defaults[entry.keyword] = Statement(
                entry.line, [_DEFAULTS[entry.keyword], *entry.words[1:]]
            )
        elif entry.keyword == "script_user":
            try:
                scripts.check_user(entry.value)
            except ValueError as error:
                report.leave(entry.line, entry.keyword, str(error))
        else:
            report.unknown(entry)
    return list(defaults.values())


def _report_firewall(entries: list[Statement], instances: list[Instance], report: Report) -> None:
    if all(instance.accepts for instance in instances):
        return
    for entry in entries:
        if entry.words == ["vrrp_iptables"]:
            why = "Without a chain, some builds of keepalived leave the ports open. If clients connect to the address, remove host_ports"
            report.leave(entry.line, entry.keyword, why)


def _read_sync_group(statement: Statement, shared: Instance, instances: set[str]) -> _SyncGroup:
    sync_group, report = _SyncGroup(shared, []), shared.report
    for entry in statement.block:
        if entry.keyword == "group" and sync_group.members:
            report.leave(
                entry.line, "group", "keepalived reads only the first list, so this one is left out"
            )
        elif entry.keyword == "group":
            sync_group.members += entry.entries()
        elif entry.keyword in ("sync_group_tracking_weight", "global_tracking"):
            sync_group.allows_weights = True
        elif entry.keyword in instances:
            sync_group.members += entry.words
            report.leave(
                entry.line,
                "vrrp_sync_group",
                "keepalived 2 ignores a member outside of group { }, but here it counts. Check that",
            )
        elif entry.keyword.startswith(("notify", "track_")):
            shared.read([entry])
        else:
            report.unknown(entry)
    return sync_group


def _join(sync_group: _SyncGroup, alone: dict[str, Instance]) -> None:
    """Take the members out of ``alone``. The first one gets the scripts of the sync group, because all members move together."""
    shared = sync_group.shared
    members = [alone.pop(name) for name in sync_group.members if name in alone]
    if not members:
        shared.leave(
            "vrrp_sync_group",
            "has no vrrp_instance of its own in this file, so keepalived ignores it",
        )
        return
    if len(members) < len(sync_group.members):
        shared.leave(
            "vrrp_sync_group",
            "A member does not exist or is in a vrrp_sync_group already, so keepalived ignores it here",
        )
    tracks = list(shared.tracks.values())
    if any(
        member.priority == OWNER_PRIORITY for member in members
    ):  # The priority of an owner is fixed, so keepalived clears the weights.
        tracks = [track._replace(weight=0) for track in tracks]
    first = members[0]
    first.is_first_member = True
    for member in members:
        member.sync_group = shared.name or first.name
        apply_tracks(member, tracks, allows_weights=sync_group.allows_weights)
        _add_commands(
            member, member, "INSTANCE", member.priority
        )  # Its scripts get its own priority, not the common one below.
        if member.priority != first.priority:
            why = f"is {first.priority} now, as in {first.name}, because instances of a vrrp_sync_group have to prefer one host"
            member.leave("priority", why)
            member.priority = first.priority
        if (member.preempts, member.preemption_delay_s) != (
            first.preempts,
            first.preemption_delay_s,
        ):
            member.leave(
                "vrrp_instance",
                f"It preempts in another way than {first.name}. Give both groups the same preemption",
            )
    _add_commands(first, shared, "GROUP", 0)


def _add_commands(instance: Instance, source: Instance, kind: str, priority: int) -> None:
    """Let the hook of ``instance`` run the scripts of ``source``. keepalived starts ``notify`` after the scripts for single states."""
    for keyword, words in source.notifies.items():
        if keyword != "notify":
            event = keyword.removeprefix("notify_").upper()
            instance.commands.setdefault(event, []).append(words)
    if "notify" in source.notifies:
        for state in scripts.STATES:
            arguments = [kind, source.name, state, str(priority)]  # keepalived appends these four.
            instance.commands.setdefault(state, []).append([*source.notifies["notify"], *arguments])
    _report_other_calls(instance, source, priority)


def _report_other_calls(instance: Instance, source: Instance, priority: int) -> None:
    """Where the hook calls the scripts of ``source`` in another way than keepalived does."""
    demotions = {check["demotion"] for check in instance.health_checks}
    has_other_links = any(
        address.interface != instance.interface for address in instance.addresses.values()
    )
    fails_with_others = "Exclude" in demotions or instance.sync_group or has_other_links
    if fails_with_others:
        why = "If a check or another interface fails, keepalived reports FAULT, but the hook reports BACKUP. Let the scripts treat both alike"
        if "notify" in source.notifies:
            source.leave("notify", why)
        if source.notifies.get("notify_fault") != source.notifies.get(
            "notify_backup"
        ):  # With the same command, no user would notice.
            keyword = "notify_fault" if "notify_fault" in source.notifies else "notify_backup"
            source.leave(keyword, why)
    has_weights = bool(
        demotions - {"Exclude"}
    )  # These change the priority in keepalived. That of a sync group is always 0.
    if "notify" in source.notifies and source is instance and has_weights:
        source.leave(
            "notify",
            f"Its last argument is always {priority}, also while a check fails. Check whether the script uses it",
        )


def _without_single(groups: list[Group]) -> list[Group]:
    """A sync group of one is none."""
    sizes = Counter(group.document.get("sync_group") for group in groups)
    for group in groups:
        if sizes[group.document.get("sync_group")] == 1:
            group.document.pop("sync_group", None)
    return groups
