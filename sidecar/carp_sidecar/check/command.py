"""Collects the problems and notes about a configuration, and prints them."""

__all__ = ["check"]

import json
import os
import shutil
import socket
import sys
from collections.abc import Iterable, Sequence
from dataclasses import replace
from pathlib import Path

from carp_common.output import printable
from carp_protocol.config import SidecarConfig
from carp_protocol.errors import ConfigError, Problem
from carp_sidecar.check.addresses import address_notes, read_links
from carp_sidecar.check.programs import program_problems
from carp_sidecar.check.service import start_problems, unit_notes
from carp_sidecar.check.unit import installed_unit
from carp_sidecar.console.views import check_table, expected_side_effects
from carp_sidecar.daemon.config_file import DEFAULT_PATH, load
from carp_sidecar.runtime.sandbox import SHIPPED, Sandbox, folder_around

_UNUSABLE = 2


def check(path: str, *, as_json: bool) -> int:
    """Print what would run, or every problem. Returns the exit code."""
    try:
        config = _examine(path)
    except ConfigError as error:
        _show_problems(path, error.problems, as_json=as_json)
        return _UNUSABLE
    if as_json:
        _show_document(config)
    else:
        _show_table(config)
    return 0


def _examine(path: str) -> SidecarConfig:
    """The configuration, with the notes about this host among its ``notices``. Raises ConfigError."""
    unit = installed_unit()
    file_of_unit = unit.configuration if unit else DEFAULT_PATH
    if _is_same_file(path, file_of_unit):
        path = file_of_unit  # The service finds the file and its keys by this name, whichever link the user has named.
        sandbox = unit.sandbox if unit else SHIPPED
    else:
        unit = None
        sandbox = _sandbox_of_a_draft(path)
    key_files: list[str] = []
    config = load(path, on_key_file=key_files.append)
    obstacles = list(start_problems(config, dict.fromkeys([path, *key_files]), sandbox))
    # Only the installed unit is sure to fail. Any other file may be meant for a container, or for `run` in a terminal.
    if unit and obstacles:
        raise ConfigError(obstacles)
    notes = [*config.notices, *obstacles, *program_problems(config, sandbox)]
    if unit:
        notes += unit_notes(config, unit)
    if (links := read_links()) is not None:
        notes += address_notes(config.groups, links)
    return replace(config, notices=tuple(notes))


def _is_same_file(one: str, other: str) -> bool:
    try:
        return Path(one).samefile(other)
    except (OSError, ValueError):  # Reading the file reports why.
        return False


def _sandbox_of_a_draft(path: str) -> Sandbox:
    """The limits that are worth a note for a file that the unit does not read where it is now.

    Its user will move it anyway, so it does not matter that its own folder is hidden, or that it belongs to that user.
    """
    own_folder = folder_around(str(Path(path).absolute()), SHIPPED.hidden)
    hidden = tuple(folder for folder in SHIPPED.hidden if folder != own_folder)
    is_root = os.name == "posix" and os.geteuid() == 0
    return replace(SHIPPED, hidden=hidden, obeys_permissions=is_root)


def _show_problems(path: str, problems: Sequence[Problem], *, as_json: bool) -> None:
    if as_json:
        _print_json({"problems": _documents(problems)})
        return
    count = "1 problem" if len(problems) == 1 else f"{len(problems)} problems"
    _print([*problems, f"{count} in {path}"])


def _show_document(config: SidecarConfig) -> None:
    names = [group.name for group in config.groups]
    side_effects = expected_side_effects(config.groups)
    _print_json(
        {
            "problems": [],
            "groups": names,
            "notices": _documents(config.notices),
            "side_effects": side_effects,
        }
    )


def _show_table(config: SidecarConfig) -> None:
    interfaces = {name for _, name in socket.if_nameindex()}
    programs = [
        command[0] for group in config.groups for command in (group.hook, group.prepare) if command
    ]
    missing = [program for program in programs if not shutil.which(program)]
    _print(check_table(config.groups, interfaces, missing))
    _print(f"Side effect: {sentence}" for sentence in expected_side_effects(config.groups))
    sys.stdout.flush()  # The notes come last, also where both streams go to one pipe.
    sys.stderr.write(
        "".join(f"carp-sidecar: note: {printable(notice)}\n" for notice in config.notices)
    )


def _documents(problems: Iterable[Problem]) -> list[dict[str, str]]:
    return [{"place": problem.place, "message": problem.message} for problem in problems]


def _print(lines: Iterable[object]) -> None:
    sys.stdout.write("".join(f"{printable(line)}\n" for line in lines))


def _print_json(document: dict[str, object]) -> None:
    sys.stdout.write(json.dumps(document, indent=2) + "\n")
