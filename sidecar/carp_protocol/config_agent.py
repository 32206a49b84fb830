"""Reads the configuration that an agent of another release may have written. What this release does not understand stops no group.

Operator, agent and sidecar may be one minor version apart, in both directions. If you add a field, or a value to a field:

- give it a default that means what the release before does, because that release ignores the field;
- write it only where a user asked for it, because that release leaves a group as it runs when it finds a value that it does not know;
- never give an old name a new meaning, and keep it in ``config_table`` if you rename the field.
"""

__all__ = ["AgentConfigResult", "read_agent_document"]

import re
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import Any

from .config import Exec, GroupConfig, SidecarConfig
from .config_reader import LoadKey, find_clashes, read_group, read_settings
from .config_table import GROUP
from .document import Fields, Problems, is_name
from .errors import Problem

_DISPENSABLE = frozenset(setting.key for setting in GROUP.settings if setting.dispensable)
_NO_EXEC = (
    "runs a program, which this node does not allow, so the group runs without it; "
    "to allow it, set sidecar.allowExecChecks in the values of the chart (carp-sidecar run --allow-exec)"
)


@dataclass(frozen=True, kw_only=True)
class AgentConfigResult:
    """What to run; what of the document does not run, and why; and the groups whose entry in it was refused."""

    config: SidecarConfig
    problems: tuple[Problem, ...] = ()
    refused: tuple[str, ...] = ()


def read_agent_document(
    document: Mapping[str, Any],
    *,
    load_key: LoadKey,
    running: Iterable[GroupConfig] = (),
    allow_exec: bool = False,
) -> AgentConfigResult:
    """Never fails: a group whose entry is refused stays as it is in ``running``, the groups of this process."""
    known = {group.name: group for group in running}
    problems = Problems(ignore_unknown=True)
    top = Fields(document, "", problems)
    newest: dict[str, GroupConfig] = {}  # the groups that run as the document says
    refused: dict[str, GroupConfig | None] = {}  # the others, each with the version that runs on
    order: dict[str, None] = {}
    for index, table in enumerate(top.tables("group")):
        own = Problems(ignore_unknown=True)
        group = _read_entry(table, index, own, load_key, allow_exec=allow_exec)
        before = known.get(group.name)
        order[group.name] = None
        # To start without a dispensable setting is better than not to run. But a group that runs is not changed by half an entry.
        changes_no_running_group = before in (None, group)
        if not own.found or (_is_dispensable(own) and changes_no_running_group):
            newest[group.name] = group
        else:
            refused[group.name] = before
        for problem in own.found:
            consequence = (
                _without_setting(problem) if group.name in newest else _without_newest(before)
            )
            problems.add(problem.place, f"{problem.message}; the group {consequence}")
        problems.ignored += own.ignored
    if not _names_all_groups(document):
        problems.add(
            "group",
            "this release cannot read which groups should run, so the groups that run now keep running",
        )
        order |= dict.fromkeys(known)
        refused |= {name: group for name, group in known.items() if name not in newest}
    _resolve_clashes(newest, refused, known, problems)
    chosen = newest | {name: group for name, group in refused.items() if group}
    config = read_settings(top, tuple(chosen[name] for name in order if name in chosen))
    return AgentConfigResult(
        config=config, problems=(*problems.found, *problems.ignored), refused=tuple(refused)
    )


def _names_all_groups(document: Mapping[str, Any]) -> bool:
    """Whether a group that is not in the document is one that should not run."""
    entries = document.get("group")
    return isinstance(entries, list) and all(
        isinstance(entry, Mapping) and is_name(entry.get("name")) for entry in entries
    )


def _read_entry(
    table: object, index: int, problems: Problems, load_key: LoadKey, *, allow_exec: bool
) -> GroupConfig:
    """One group, without what is dispensable and cannot be read, and without programs that may not run."""
    name = table.get("name") if isinstance(table, Mapping) else None
    place = f"group[{name if is_name(name) else index}]"
    group = read_group(Fields(table, place, problems), load_key)
    # ``read_group`` fills in stand-ins for what it cannot read, such as a test of TCP port 1, and these must not run.
    # The checks are one dispensable setting, so the group does without all of them.
    has_unreadable_check = any(
        _setting_of(problem) == "health_checks" for problem in problems.found
    )
    checks = () if has_unreadable_check else group.health_checks
    if not allow_exec:
        forbidden_checks = [check.name for check in checks if isinstance(check.action, Exec)]
        forbidden_fields = [f"health_checks[{check}]" for check in forbidden_checks]
        forbidden_fields += [field for field in ("hook", "prepare") if getattr(group, field)]
        # A problem in ``found`` could refuse the whole entry, but the group should run without its programs.
        problems.ignored += [Problem(f"{place}.{field}", _NO_EXEC) for field in forbidden_fields]
        checks = tuple(check for check in checks if check.name not in forbidden_checks)
        group = replace(group, hook=(), prepare=())
    return replace(group, health_checks=checks)


def _is_dispensable(problems: Problems) -> bool:
    """Whether the group can run without everything that could not be read."""
    return all(_setting_of(problem) in _DISPENSABLE for problem in problems.found)


def _setting_of(problem: Problem) -> str:
    """The setting of a group in which the problem is."""
    field = problem.place.partition("].")[2]
    return re.split(r"[.[]", field)[0]


def _without_setting(problem: Problem) -> str:
    return (
        "runs without any health check"
        if _setting_of(problem) == "health_checks"
        else "runs without it"
    )


def _without_newest(before: GroupConfig | None) -> str:
    return "runs on as it was" if before else "does not run"


def _resolve_clashes(
    newest: dict[str, GroupConfig],
    refused: dict[str, GroupConfig | None],
    known: Mapping[str, GroupConfig],
    problems: Problems,
) -> None:
    """Two groups want the same address or VHID: what runs has it. What runs never clashes, so every round refuses a newer entry.

    Groups of a sync group may have different priorities while the operator carries on with an old version of one of them.
    """
    while clash := next(
        (
            one
            for one in find_clashes([*filter(None, refused.values()), *newest.values()])
            if one[1] != "priority"
        ),
        None,
    ):
        index, field, message = clash
        name = [*filter(None, refused.values()), *newest.values()][index].name
        del newest[name]
        refused[name] = known.get(name)
        problems.add(
            f"group[{name}].{field}", f"{message}; the group {_without_newest(refused[name])}"
        )
