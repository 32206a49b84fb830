"""Finds the hooks and health check programs that the daemon could not run as a systemd service.

The service would still start. But a health check that always fails keeps this host from taking over
the virtual IPs. A hook is a program that the daemon runs when its state changes.
"""

import contextlib
import json
import os
import re
import shlex
import shutil
import stat
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from carp_protocol.errors import Problem
from carp_protocol.settings.config import Exec, GroupConfig, SidecarConfig
from carp_sidecar.check.access import access_problem, first_hidden_folder, first_inaccessible
from carp_sidecar.check.keepalived_calls import keepalived_notes
from carp_sidecar.check.mounts import mount_notes
from carp_sidecar.check.script_files import read_scripts
from carp_sidecar.runtime.sandbox import HOMES, Sandbox, cannot_switch_to, folder_around, paths_in

_SUGGESTED_FOLDER = "/usr/local/bin"
_INTERPRETER = re.compile(rb"#![ \t]*([^ \t\n\0]+)")
_SHELL_SYNTAX = re.compile(r"[|&;<>$`*]")
_FIRST_LINE_BYTES = 256
"""How many bytes of a script Linux reads to find its interpreter."""


class _CannotExecute(Exception):
    """The service cannot execute a file. The message is worded to follow "because"."""


class _BadCommand(Exception):
    """A configured command would fail. The message is the note for the user."""


def program_problems(config: SidecarConfig, sandbox: Sandbox) -> Iterator[Problem]:
    """Yield at most one note for each command in the configuration, and one for its user."""
    for index, group in enumerate(config.groups):
        for setting, (program, *arguments), user in commands(group):
            try:
                _check_is_one_word(program, arguments)
                _check_program(program, sandbox_of(user, sandbox))
                _check_arguments(arguments, sandbox_of(user, sandbox))
            except _BadCommand as error:
                yield Problem(f"group[{index}].{setting}", str(error))
            if problem := user_problem(user, sandbox):
                yield Problem(f"group[{index}].{setting}.exec.user", problem)


def script_notes(config: SidecarConfig, sandbox: Sandbox) -> Iterator[Problem]:
    """Yield a note for each line of a script that relies on keepalived, or mounts a disk."""
    seen = set()
    for index, group in enumerate(config.groups):
        thresholds = {
            f"health_checks[{place}]": check.failure_threshold
            for place, check in enumerate(group.health_checks)
        }
        for setting, command, _ in commands(group):
            threshold = thresholds.get(setting, 1)
            if (command, threshold) in seen:
                continue
            seen.add((command, threshold))
            lines = read_scripts(command, sandbox.search_path).lines
            is_check = setting in thresholds
            notes = [*keepalived_notes(lines, is_check=is_check, failure_threshold=threshold)]
            if not sandbox.may_mount:
                notes += mount_notes(lines)
            # The hook of an imported file has the same command for several states.
            yield from (Problem(f"group[{index}].{setting}", note) for note in dict.fromkeys(notes))


def user_problem(user: str, sandbox: Sandbox) -> str:
    """Return why the service cannot run a check as ``user``, with the remedy, or "" if it can."""
    if not user or os.name != "posix":
        return ""
    from carp_sidecar.runtime.users import find_account, unknown_user  # Windows has no pwd.

    account = find_account(user)
    if account is None:
        return unknown_user(user)
    return cannot_switch_to(user) if account.uid and not sandbox.may_switch_user else ""


def sandbox_of(user: str, sandbox: Sandbox) -> Sandbox:
    """Return the restrictions for a command of ``user``, who may open files that root cannot."""
    return sandbox if user in ("", "root") else replace(sandbox, obeys_permissions=False)


def commands(group: GroupConfig) -> Iterator[tuple[str, tuple[str, ...], str]]:
    """Yield the name of the setting, the command line and the user of each command of the group."""
    if group.hook:
        yield "hook", group.hook, ""
    if group.prepare:
        yield "prepare", group.prepare, ""
    for index, check in enumerate(group.health_checks):
        if isinstance(check.action, Exec):
            yield f"health_checks[{index}]", check.action.command, check.action.user


def _check_is_one_word(program: str, arguments: Sequence[str]) -> None:
    """Raise _BadCommand if ``program`` is a whole command line, as keepalived would take it."""
    # A path may contain spaces. Unlike ``Path``, ``os.path`` raises no error for a closed folder.
    if len(program.split()) < 2 or os.path.exists(Path("/", program)):  # noqa: PTH110
        return
    words = ["sh", "-c", program]
    if not _SHELL_SYNTAX.search(program):
        with contextlib.suppress(ValueError):
            words = shlex.split(program)
    command = json.dumps([*words, *arguments], ensure_ascii=False)
    raise _BadCommand(
        f"no program is called {program!r}; if that includes its arguments, write {command}"
    )


def _check_program(program: str, sandbox: Sandbox) -> None:
    """Raise _BadCommand if the service cannot find or execute the program.

    The daemon starts programs in the root directory and with its own PATH, so the user's working
    directory and PATH are irrelevant.
    """
    location = program if "/" in program else shutil.which(program, path=sandbox.search_path)
    if not location:
        raise _BadCommand(
            f"the service cannot run {program}, because it is not in the PATH of the service; "
            "install it, or give its whole path"
        )
    path = Path("/", location)
    try:
        _check_executable(path, sandbox)
        _check_interpreter(path, sandbox)
    except _CannotExecute as error:
        raise _BadCommand(f"the service cannot run {path}, because {error}") from error


def _check_executable(path: Path, sandbox: Sandbox) -> None:
    if reason := access_problem(path, os.X_OK, sandbox, better_place=_SUGGESTED_FOLDER):
        raise _CannotExecute(reason)
    try:
        mode = path.stat().st_mode
    except PermissionError:
        return  # The user who runs the check lacks permission to examine it.
    except (OSError, ValueError) as error:
        raise _CannotExecute("it does not exist; install it, or correct the path") from error
    if not stat.S_ISREG(mode):
        raise _CannotExecute("it is not a file; give the path of a program")


def _check_interpreter(script: Path, sandbox: Sandbox) -> None:
    """If the file is a script, raise _CannotExecute unless its interpreter can run."""
    try:
        with script.open("rb") as file:
            shebang = _INTERPRETER.match(file.read(_FIRST_LINE_BYTES))
    except OSError:
        return  # The user who runs the check lacks permission to read it.
    if not shebang:
        return
    if shebang[1].endswith(b"\r"):
        raise _CannotExecute("it has the line endings of Windows; save it with those of Unix")
    interpreter = Path("/", os.fsdecode(shebang[1]))
    try:
        _check_executable(interpreter, sandbox)
    except _CannotExecute as error:
        raise _CannotExecute(f"it needs {interpreter}, and {error}") from error


def _check_arguments(arguments: Sequence[str], sandbox: Sandbox) -> None:
    """Raise _BadCommand if an argument names a file that the service cannot access.

    The script itself may be an argument, as in ``sh /root/check.sh``. We use ``os.path`` here,
    because the methods of ``Path`` raise an error if we lack permission for a directory.
    """
    for path in paths_in(arguments):
        # We skip a path that does not exist, unless it is in a home directory. The argument might
        # not be a file at all, or the command might create the file, which also works in the unit's
        # private /tmp.
        is_needed = os.path.exists(path) or folder_around(path, HOMES)  # noqa: PTH110
        if not is_needed:
            continue
        if hidden := first_hidden_folder(Path(path), sandbox):
            raise _BadCommand(
                f"names {path}, but the systemd unit hides {hidden}; "
                f"move the file to {_SUGGESTED_FOLDER}"
            )
        access = os.R_OK if os.path.isfile(path) else os.F_OK  # noqa: PTH113
        if blocker := first_inaccessible(Path(path), access, sandbox):
            # We do not suggest chown, because the file may have to belong to another server.
            raise _BadCommand(
                f"names {path}, but {blocker} is closed to root under the systemd unit; "
                "open it to the group root, or do without it"
            )
