"""The command ``carp-sidecar check``, which prints the problems and notes about a configuration.

A note (``notices`` in the configuration object and in JSON) does not fail the command. ``SHIPPED``
is the sandbox of the unit file that comes with kubecarp. A "side effect" is a change that the
daemon would make to the host, such as a sysctl.
"""

import json
import os
import shutil
import socket
import sys
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from carp_common.runtime.output import printable
from carp_protocol.errors import ConfigError, Problem
from carp_protocol.settings.config import SidecarConfig
from carp_protocol.settings.notes import setting_notes
from carp_sidecar.check.addresses import address_notes, read_links
from carp_sidecar.check.draining import draining_notes
from carp_sidecar.check.imported_weights import imported_weight_notes
from carp_sidecar.check.programs import program_problems, script_notes
from carp_sidecar.check.service import start_problems, unit_notes
from carp_sidecar.check.unit import installed_unit
from carp_sidecar.console.side_effects import side_effects_in_brief
from carp_sidecar.console.views import check_table, expected_side_effects, never_by_default
from carp_sidecar.daemon.config_file import DEFAULT_PATH, load
from carp_sidecar.runtime.sandbox import SHIPPED, Sandbox, folder_around

_EXIT_UNUSABLE = 2


def check(path: str, *, as_json: bool, tries: bool = False) -> int:
    """Print the groups that would run, or else all problems. Return the exit code.

    With ``tries``, this also runs the health checks.
    """
    try:
        config = _load_and_check(path)
    except ConfigError as error:
        _show_problems(path, error.problems, as_json=as_json)
        return _EXIT_UNUSABLE
    if tries:
        return _try_and_show(config, as_json=as_json)
    if as_json:
        _show_json(config)
    else:
        _show_table(config)
    return 0


def _try_and_show(config: SidecarConfig, *, as_json: bool) -> int:
    from carp_sidecar.check.tries import describe, try_checks  # Only these need Linux.

    if not as_json:
        _show_table(config)
    unit = installed_unit()
    tried = try_checks(config.groups, unit)
    if as_json:
        _show_json(config, tried=[one._asdict() for one in tried])
    else:
        _print(["", *describe(tried, unit)])
    return int(any(one.needs_attention for one in tried))


def _load_and_check(path: str) -> SidecarConfig:
    """Load the configuration, and add notes about this host to its ``notices``.

    Raises ConfigError if there are problems.
    """
    unit = installed_unit()
    file_of_unit = unit.configuration if unit else DEFAULT_PATH
    if _is_same_file(path, file_of_unit):
        # The user may have passed a symlink. Continue with ``file_of_unit``, because the service
        # uses that path to open the configuration and to find its key files.
        path = file_of_unit
        sandbox = unit.sandbox if unit else SHIPPED
    else:
        sandbox = _sandbox_for_other_file(path)
        if unit:  # Do not ask for a drop-in that is installed already.
            sandbox = replace(
                sandbox,
                may_switch_user=unit.sandbox.may_switch_user,
                may_mount=unit.sandbox.may_mount,
            )
        unit = None
    key_files: list[str] = []
    texts: list[str] = []
    config = load(path, on_key_file=key_files.append, on_text=texts.append)
    problems_at_start = list(start_problems(config, dict.fromkeys([path, *key_files]), sandbox))
    # These problems are errors only for the file that the installed unit reads. Any other file may
    # be meant for a container, or for `carp-sidecar run` in a terminal.
    if unit and problems_at_start:
        raise ConfigError(problems_at_start)
    notes = [
        *config.notices,
        *setting_notes(config),
        *imported_weight_notes(texts[0]),
        *problems_at_start,
        *program_problems(config, sandbox),
        *script_notes(config, sandbox),
    ]
    if unit:
        notes += unit_notes(config, unit)
    if (links := read_links()) is not None:
        notes += address_notes(config.groups, links)
        notes += draining_notes(config.groups)
    return replace(config, notices=tuple(notes))


def _is_same_file(first: str, other: str) -> bool:
    try:
        return Path(first).samefile(other)
    except (OSError, ValueError):  # Loading the file will report the error.
        return False


def _sandbox_for_other_file(path: str) -> Sandbox:
    """Return the sandbox against which to check a file that is not the unit's configuration.

    To use the file with the service, the user has to move the file anyway. So we do not report that
    the sandbox hides the file's present directory.
    """
    containing_folder = folder_around(str(Path(path).absolute()), SHIPPED.hidden)
    hidden = tuple(folder for folder in SHIPPED.hidden if folder != containing_folder)
    # The service runs as root, but cannot override file permissions (``obeys_permissions``). We
    # check those only if root runs this command, because an ordinary user's files would belong to
    # that user for now.
    is_root = os.name == "posix" and os.geteuid() == 0
    return replace(SHIPPED, hidden=hidden, obeys_permissions=is_root)


def _show_problems(path: str, problems: Sequence[Problem], *, as_json: bool) -> None:
    if as_json:
        _print_json({"problems": _problems_as_json(problems)})
        return
    count = "1 problem" if len(problems) == 1 else f"{len(problems)} problems"
    _print([*problems, f"{count} in {path}"])


def _show_json(config: SidecarConfig, **more: object) -> None:
    names = [group.name for group in config.groups]
    side_effects = expected_side_effects(config.groups)
    _print_json(
        {
            "problems": [],
            "groups": names,
            "notices": _problems_as_json(config.notices),
            "side_effects": side_effects,
            **more,
        }
    )


def _show_table(config: SidecarConfig) -> None:
    interfaces = {name for _, name in socket.if_nameindex()}
    # ``hook`` runs at each change of state, and ``prepare`` before a planned handover.
    programs = [
        command[0] for group in config.groups for command in (group.hook, group.prepare) if command
    ]
    missing = [program for program in programs if not shutil.which(program)]
    _print(check_table(config.groups, interfaces, missing))
    _print(side_effects_in_brief(config.groups))
    _print(never_by_default([group.name for group in config.groups if group.is_never_by_default]))
    sys.stdout.flush()  # The notes must come last, even if both streams go to one pipe.
    sys.stderr.write(
        "".join(f"carp-sidecar: note: {printable(notice)}\n" for notice in config.notices)
    )


def _problems_as_json(problems: Iterable[Problem]) -> list[dict[str, str]]:
    return [{"place": problem.place, "message": problem.message} for problem in problems]


def _print(lines: Iterable[object]) -> None:
    sys.stdout.write("".join(f"{printable(line)}\n" for line in lines))


def _print_json(document: dict[str, object]) -> None:
    sys.stdout.write(json.dumps(document, indent=2) + "\n")
