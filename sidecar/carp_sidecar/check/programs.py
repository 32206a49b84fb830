"""Finds hooks and checks that the service could not run. It would start, but a check that fails keeps the addresses away."""

__all__ = ["program_problems"]

import os
import re
import shutil
import stat
from collections.abc import Iterator, Sequence
from pathlib import Path

from carp_protocol.config import Exec, GroupConfig, SidecarConfig
from carp_protocol.errors import Problem
from carp_sidecar.check.access import access_problem, first_hidden_folder, first_inaccessible
from carp_sidecar.runtime.sandbox import HOMES, Sandbox, folder_around, paths_in

_BETTER_PLACE = "/usr/local/bin"
_INTERPRETER = re.compile(rb"#![ \t]*([^ \t\n\0]+)")
_FIRST_LINE_BYTES = 256
"""Linux reads no more of a script to find its interpreter."""


def program_problems(config: SidecarConfig, sandbox: Sandbox) -> Iterator[Problem]:
    """At most one note for each command."""
    for index, group in enumerate(config.groups):
        for setting, (program, *arguments) in _commands(group):
            if sentence := _about_program(program, sandbox) or _about_arguments(arguments, sandbox):
                yield Problem(f"group[{index}].{setting}", sentence)


def _commands(group: GroupConfig) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Each command of the group, with its setting."""
    if group.hook:
        yield "hook", group.hook
    if group.prepare:
        yield "prepare", group.prepare
    for index, check in enumerate(group.health_checks):
        if isinstance(check.action, Exec):
            yield f"health_checks[{index}]", check.action.command


def _about_program(program: str, sandbox: Sandbox) -> str:
    """The sidecar starts programs in the root folder and with its own PATH, so those of the user do not count."""
    found = program if "/" in program else shutil.which(program, path=sandbox.search_path)
    if not found:
        return f"the service cannot run {program}, because it is not in the PATH of the service; install it, or give its whole path"
    path = Path("/", found)
    reason = _why_not_executable(path, sandbox) or _why_no_interpreter(path, sandbox)
    return f"the service cannot run {path}, because {reason}" if reason else ""


def _why_not_executable(path: Path, sandbox: Sandbox) -> str:
    if reason := access_problem(path, os.X_OK, sandbox, better_place=_BETTER_PLACE):
        return reason
    try:
        return (
            ""
            if stat.S_ISREG(path.stat().st_mode)
            else "it is not a file; give the path of a program"
        )
    except PermissionError:
        return ""  # This user may not look.
    except (OSError, ValueError):
        return "it does not exist; install it, or correct the path"


def _why_no_interpreter(script: Path, sandbox: Sandbox) -> str:
    try:
        with script.open("rb") as file:
            named = _INTERPRETER.match(file.read(_FIRST_LINE_BYTES))
    except OSError:
        return ""  # This user may not read it.
    if not named:
        return ""
    if named[1].endswith(b"\r"):
        return "it has the line endings of Windows; save it with those of Unix"
    interpreter = Path("/", os.fsdecode(named[1]))
    reason = _why_not_executable(interpreter, sandbox)
    return f"it needs {interpreter}, and {reason}" if reason else ""


def _about_arguments(arguments: Sequence[str], sandbox: Sandbox) -> str:
    """The script may be an argument, as in `sh /root/check.sh`."""
    for path in paths_in(arguments):
        # What does not exist may be no file at all, or one that the command makes, which works in a private /tmp too.
        is_needed = os.path.exists(path) or folder_around(path, HOMES)  # noqa: PTH110 - Path.exists raises in a closed folder
        if not is_needed:
            continue
        if hidden := first_hidden_folder(Path(path), sandbox):
            return f"names {path}, but the systemd unit hides {hidden}; move the file to {_BETTER_PLACE}"
        access = os.R_OK if os.path.isfile(path) else os.F_OK  # noqa: PTH113 - as above
        if closed := first_inaccessible(
            Path(path), access, sandbox
        ):  # It may be the file of a server, which has to stay its owner.
            return f"names {path}, but {closed} is closed to root under the systemd unit; open it to the group root, or do without it"
    return ""
