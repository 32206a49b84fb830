"""Reads the configuration that the node agent passes to the CARP daemon in Kubernetes.

The operator writes an *entry* with the settings of each group into the node's CarpNode resource,
and the agent passes the entries on as one document. Unlike a file that a person wrote, this
document may come from another release, and is never refused as a whole. Unknown fields are ignored.
If the entry of a group is invalid, the group keeps running with its previous settings.

The operator, the agent and the daemon may be one minor version apart, in either direction. If you
add a field, or a new value of a field, follow these rules:

- Give the field a default that means what the previous release does, because that release ignores
  the field.
- Write a new value only where a user has asked for it, because the previous release stops updating
  a group whose entry has a value that it does not know.
- Never give an old name a new meaning. If you rename a field, keep the old name in
  ``table.py``.
"""

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from carp_protocol.errors import Problem, group_place
from carp_protocol.settings.config import (
    Exec,
    GroupConfig,
    SidecarConfig,
)
from carp_protocol.settings.document import Fields, Problems, is_name
from carp_protocol.settings.reader import LoadKey, find_clashes, read_group, read_settings
from carp_protocol.settings.table import GROUP

_DISPENSABLE_KEYS = frozenset(setting.key for setting in GROUP.settings if setting.dispensable)
_NO_EXEC = (
    "runs a program, which this node does not allow, so it is left out; to allow it, "
    "set sidecar.allowExecChecks in the values of the chart (carp-sidecar run --allow-exec)"
)


@dataclass(frozen=True, kw_only=True)
class AgentConfigResult:
    """The result of reading the agent's document."""

    config: SidecarConfig
    """The configuration to run."""
    problems: tuple[Problem, ...] = ()
    """The parts of the document that are not applied, and why."""
    refused: tuple[str, ...] = ()
    """The names of the groups whose entry was refused."""


def read_agent_document(
    document: Mapping[str, Any],
    *,
    load_key: LoadKey,
    running: Iterable[GroupConfig] = (),
    allow_exec: bool = False,
) -> AgentConfigResult:
    """Read the document. This never fails.

    ``running`` are the groups that run now. A group whose entry is refused keeps its running
    settings. Without ``allow_exec``, all settings that run programs are left out.
    """
    running_by_name = {group.name: group for group in running}
    problems = Problems(ignore_unknown=True)
    top = Fields(document, "", problems)
    # The groups that will run as the document says.
    accepted: dict[str, GroupConfig] = {}
    # The other groups, each with the previous settings that keep running, if there are any.
    refused: dict[str, GroupConfig | None] = {}
    order: dict[str, None] = {}
    for index, table in enumerate(top.tables("group")):
        entry_problems = Problems(ignore_unknown=True)
        group = _read_entry(table, index, entry_problems, load_key, allow_exec=allow_exec)
        previous = running_by_name.get(group.name)
        order[group.name] = None
        # A setting is "dispensable" if the members agree on the master even without it. It is
        # better to start a new group without such a setting than not to start it. But a running
        # group is never changed by an entry that can be read only in part.
        changes_no_running_group = previous in (None, group)
        if not entry_problems.found or (
            _is_dispensable(entry_problems) and changes_no_running_group
        ):
            accepted[group.name] = group
        else:
            refused[group.name] = previous
        for problem in entry_problems.found:
            if group.name in accepted:
                consequence = _effect_of_missing_setting(problem)
            else:
                consequence = _effect_of_refusal(previous)
            problems.add(problem.place, f"{problem.message}; the group {consequence}")
        problems.ignored += entry_problems.ignored
    if not _has_readable_group_list(document):
        problems.add(
            "group",
            "this release cannot read which groups should run, so the groups that run now keep "
            "running",
        )
        order |= dict.fromkeys(running_by_name)
        refused |= {name: group for name, group in running_by_name.items() if name not in accepted}
    _resolve_clashes(accepted, refused, running_by_name, problems)
    chosen = accepted | {name: group for name, group in refused.items() if group}
    config = read_settings(top, tuple(chosen[name] for name in order if name in chosen))
    return AgentConfigResult(
        config=config, problems=(*problems.found, *problems.ignored), refused=tuple(refused)
    )


def _has_readable_group_list(document: Mapping[str, Any]) -> bool:
    """Return whether the list of groups is readable, so that unlisted groups should stop."""
    entries = document.get("group")
    return isinstance(entries, list) and all(
        isinstance(entry, Mapping) and is_name(entry.get("name")) for entry in entries
    )


def _read_entry(
    table: object, index: int, problems: Problems, load_key: LoadKey, *, allow_exec: bool
) -> GroupConfig:
    """Read one group, leaving out unreadable health checks and programs that may not run."""
    name = table.get("name") if isinstance(table, Mapping) else None
    place = group_place(name if is_name(name) else index)
    group = read_group(Fields(table, place, problems), load_key)
    # ``read_group`` fills in placeholders for what it cannot read, such as a check of TCP port 1,
    # and those must not run. The checks count as one dispensable setting, so the group runs without
    # any of them.
    has_unreadable_check = any(
        _setting_of(problem) == "health_checks" for problem in problems.found
    )
    checks = () if has_unreadable_check else group.health_checks
    if not allow_exec:
        forbidden_checks = [check.name for check in checks if isinstance(check.action, Exec)]
        forbidden_fields = [f"health_checks[{check}]" for check in forbidden_checks]
        forbidden_fields += [field for field in ("hook", "prepare") if getattr(group, field)]
        # These are not recorded as errors, because an error could get the whole entry refused. The
        # group should run without its programs.
        problems.ignored += [Problem(f"{place}.{field}", _NO_EXEC) for field in forbidden_fields]
        checks = tuple(check for check in checks if check.name not in forbidden_checks)
        group = replace(group, hook=(), prepare=())
    if any(check not in checks and check.names_role for check in group.health_checks):
        message = "cannot be tested, and the addresses must not go to a server in another role"
        problems.add(f"{place}.role", message)
    return replace(group, health_checks=checks, is_from_operator=True)


def _is_dispensable(problems: Problems) -> bool:
    """Return whether the group can run without everything that could not be read."""
    return all(_setting_of(problem) in _DISPENSABLE_KEYS for problem in problems.found)


def _setting_of(problem: Problem) -> str:
    """Return the key of the group's setting that has the problem."""
    field = problem.place.partition("].")[2]
    return re.split(r"[.[]", field)[0]


def _effect_of_missing_setting(problem: Problem) -> str:
    if _setting_of(problem) == "health_checks":
        return "runs without any health check"
    return "runs without it"


def _effect_of_refusal(previous: GroupConfig | None) -> str:
    return "runs on as it was" if previous else "does not run"


def _resolve_clashes(
    accepted: dict[str, GroupConfig],
    refused: dict[str, GroupConfig | None],
    running_by_name: Mapping[str, GroupConfig],
    problems: Problems,
) -> None:
    """Refuse new entries until no two groups have the same address or VHID.

    Groups that keep their previous settings come first, and never clash with each other. Each
    iteration therefore refuses one accepted entry, and the loop ends.
    """
    while True:
        groups = [*filter(None, refused.values()), *accepted.values()]
        # The groups of a sync group (groups that stay on one host) normally need equal priorities.
        # That is not enforced here, because the operator may be keeping an old entry for one of
        # them.
        clashes = (clash for clash in find_clashes(groups) if clash[1] != "priority")
        first_clash = next(clashes, None)
        if first_clash is None:
            return
        index, field, message = first_clash
        name = groups[index].name
        del accepted[name]
        refused[name] = running_by_name.get(name)
        effect = _effect_of_refusal(refused[name])
        problems.add(f"{group_place(name)}.{field}", f"{message}; the group {effect}")
