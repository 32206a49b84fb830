"""Finds settings that work for the user who runs ``check``, but not for the systemd service.

In several places this module uses ``os.path``, because the methods of ``Path`` raise an error if we
lack permission for a directory.
"""

import contextlib
import os
import socket
import stat
from collections.abc import Iterable, Iterator
from itertools import filterfalse
from pathlib import Path

from carp_common.runtime.output import shell_quote
from carp_protocol.errors import Problem
from carp_protocol.settings.config import DEFAULT_CONTROL_SOCKET, DEFAULT_STATE_DIR, SidecarConfig
from carp_sidecar.check.access import access_problem, first_hidden_folder, permission_problem
from carp_sidecar.check.unit import Unit
from carp_sidecar.console.control import SOCKET_PATH_BYTES
from carp_sidecar.runtime.sandbox import HOMES, TEMPORARY, Sandbox, folder_around

_CONFIGURATION_FOLDER = "/etc/kubecarp"
_RUNTIME_FOLDER = Path(DEFAULT_CONTROL_SOCKET).parent
"""The unit's RuntimeDirectory, which systemd creates at each start."""
_REMOVE_SETTING = "remove the setting"
_CONNECT_TIMEOUT_S = 1.0


class _UnusablePath(Exception):
    """The service cannot use a path. The message is worded to follow "because"."""


def start_problems(
    config: SidecarConfig, files: Iterable[str], sandbox: Sandbox
) -> Iterator[Problem]:
    """Yield the problems that would make the service fail at its start.

    ``files`` are the paths of the configuration and of its key files.
    """
    for file in files:
        reason = access_problem(Path(file), os.R_OK, sandbox, better_place=_CONFIGURATION_FOLDER)
        if reason:
            yield Problem(file, f"the service cannot read it, because {reason}")
    for path in sandbox.required:
        # systemd creates its own directories before it looks for the required paths.
        if _is_missing(path) and path not in sandbox.made:
            yield Problem(
                path,
                "the systemd unit names it, but it does not exist; "
                "create it, or remove it from the drop-in",
            )

    state_dir = Path(sandbox.working_folder, config.state_dir)
    try:
        _check_state_dir(state_dir, sandbox)
    except _UnusablePath as error:
        yield Problem("state_dir", f"the service cannot use {config.state_dir}, because {error}")

    if len(os.fsencode(config.control_socket)) > SOCKET_PATH_BYTES:
        yield Problem(
            "control_socket",
            f"is longer than the {SOCKET_PATH_BYTES} bytes that Linux allows; "
            "choose a shorter path",
        )
    control_socket = Path(sandbox.working_folder, config.control_socket)
    try:
        _check_control_socket(control_socket, state_dir, sandbox)
    except _UnusablePath as error:
        message = f"the service cannot make {config.control_socket}, because {error}"
        yield Problem("control_socket", message)


def unit_notes(config: SidecarConfig, unit: Unit) -> Iterator[Problem]:
    """Yield warnings about the installed unit that do not come from an error in the file."""
    state_dir = Path(unit.sandbox.working_folder, config.state_dir)
    if (hidden := first_hidden_folder(state_dir, unit.sandbox)) in TEMPORARY:
        yield Problem(
            "state_dir",
            f"the systemd unit empties {hidden} at each start, "
            f"so the service would lose its state; {_REMOVE_SETTING}",
        )
    control_socket = Path(unit.sandbox.working_folder, config.control_socket)
    if control_socket != Path(DEFAULT_CONTROL_SOCKET) and unit.reloads_at_default_socket:
        yield Problem(
            "control_socket",
            f"`systemctl reload` fails, because the unit expects {DEFAULT_CONTROL_SOCKET}; "
            f"{_REMOVE_SETTING}",
        )
    # This is only a note, because the user may never intend to start the unit.
    if unit.is_stopped and _is_listening(control_socket):
        yield Problem(
            "control_socket",
            "a sidecar runs outside the unit, "
            "and the service cannot start before you stop that one",
        )


def _is_listening(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as client:
        client.settimeout(_CONNECT_TIMEOUT_S)
        try:
            client.connect(str(path))
        except OSError:
            return False
    return True


def _is_missing(path: str) -> bool:
    """Return whether the path does not exist. If we lack permission to tell, return False."""
    try:
        Path(path).stat()
    except OSError as error:
        return isinstance(error, FileNotFoundError)
    return False


def _is_prepared_by_systemd(folder: Path) -> bool:
    """Return whether systemd will create the state directory, or fix its ownership.

    systemd manages only the default directory. It changes the owner of the files there to root only
    if the directory itself belongs to another user.
    """
    if folder != Path(DEFAULT_STATE_DIR):
        return False
    try:
        status = folder.stat()
    except OSError:
        return True
    return stat.S_ISDIR(status.st_mode) and status.st_uid != 0


def _check_state_dir(folder: Path, sandbox: Sandbox) -> None:
    """Raise _UnusablePath if the daemon could not use its state directory.

    The daemon has to open the lock file in it for writing. Only on a read-only file system does it
    run without the lock, and without saving its state.
    """
    if _is_prepared_by_systemd(folder):
        return
    lock = folder / "lock"
    has_lock = os.path.exists(lock)  # noqa: PTH110
    is_read_only = os.path.isdir(folder) and _read_only_ancestor(folder, sandbox)  # noqa: PTH112
    _check_folder(folder, os.R_OK if has_lock or is_read_only else os.W_OK, sandbox)
    if not has_lock or first_hidden_folder(lock, sandbox):
        return
    if reason := permission_problem(lock, os.R_OK | os.W_OK, sandbox):
        raise _UnusablePath(reason)


def _check_control_socket(path: Path, state_dir: Path, sandbox: Sandbox) -> None:
    """Raise _UnusablePath if the daemon could not create its control socket.

    The daemon replaces an old socket, but no other kind of file.
    """
    if path.parent == _RUNTIME_FOLDER:
        return
    with contextlib.suppress(OSError):  # The path is missing, or we lack permission.
        if not stat.S_ISSOCK(path.lstat().st_mode) and not folder_around(str(path), sandbox.hidden):
            raise _UnusablePath(f"{path} exists and is not a socket; {_REMOVE_SETTING}")
    if path == _RUNTIME_FOLDER or state_dir.is_relative_to(path):
        raise _UnusablePath(
            f"the start makes a folder there, which is not a socket; {_REMOVE_SETTING}"
        )
    _check_folder(path.parent, os.W_OK, sandbox)


def _check_folder(folder: Path, access: int, sandbox: Sandbox) -> None:
    """Raise _UnusablePath if the service can neither use nor create the directory."""
    if hidden := first_hidden_folder(folder, sandbox):
        if hidden in HOMES:
            raise _UnusablePath(f"the systemd unit hides {hidden}; {_REMOVE_SETTING}")
        return  # The service has a private /tmp, in which it can create the directory.
    if access == os.W_OK and (read_only := _read_only_ancestor(folder, sandbox)):
        raise _UnusablePath(f"the systemd unit makes {read_only} read-only; {_REMOVE_SETTING}")
    # A dangling symlink counts as existing, because no directory can be created in its place.
    nearest = next(path for path in (folder, *folder.parents) if os.path.lexists(path))
    if not os.path.isdir(nearest):  # noqa: PTH112
        raise _UnusablePath(f"{nearest} is not a folder; choose another path")
    reason = permission_problem(nearest, access | os.X_OK, sandbox)
    if reason and nearest != folder:
        # The parent directory has other uses, so its owner and mode should stay.
        command = f"install -d -m 700 {shell_quote(str(folder))}"
        raise _UnusablePath(f"it may not make a folder in {nearest}; run: {command}")
    if reason:
        raise _UnusablePath(reason)


def _read_only_ancestor(path: Path, sandbox: Sandbox) -> str | None:
    """Return the directory containing ``path`` that the unit makes read-only, if there is one."""
    target = os.path.realpath(path)
    exceptions = [*sandbox.made, *filterfalse(_is_missing, sandbox.writable)]
    read_only = folder_around(target, map(os.path.realpath, sandbox.read_only))
    writable = folder_around(target, map(os.path.realpath, exceptions))
    # The setting of the innermost directory wins. A directory with both settings is read-only.
    return read_only if read_only and len(read_only) >= len(writable) else None
