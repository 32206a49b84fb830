"""Finds what works for the user who runs ``check``, but not for the service, because the systemd unit allows less."""

__all__ = ["start_problems", "unit_notes"]

import contextlib
import os
import socket
import stat
from collections.abc import Iterable, Iterator
from itertools import filterfalse
from pathlib import Path

from carp_common.output import shell_quote
from carp_protocol.config import DEFAULT_CONTROL_SOCKET, DEFAULT_STATE_DIR, SidecarConfig
from carp_protocol.errors import Problem
from carp_sidecar.check.access import access_problem, first_hidden_folder, permission_problem
from carp_sidecar.check.unit import Unit
from carp_sidecar.console.control import SOCKET_PATH_BYTES
from carp_sidecar.runtime.sandbox import HOMES, TEMPORARY, Sandbox, folder_around

_CONFIGURATION_FOLDER = "/etc/kubecarp"
_RUNTIME_FOLDER = Path(DEFAULT_CONTROL_SOCKET).parent
"""The unit's RuntimeDirectory, which systemd makes at each start."""
_REMOVE = "remove the setting"
_CONNECT_S = 1.0


def start_problems(
    config: SidecarConfig, files: Iterable[str], sandbox: Sandbox
) -> Iterator[Problem]:
    """What would end the service at its start. ``files``: the configuration and its keys."""
    for file in files:
        if sentence := access_problem(
            Path(file), os.R_OK, sandbox, better_place=_CONFIGURATION_FOLDER
        ):
            yield Problem(file, f"the service cannot read it, because {sentence}")
    for path in sandbox.required:
        if (
            _is_missing(path) and path not in sandbox.made
        ):  # systemd makes its own folders before it looks for these.
            yield Problem(
                path,
                "the systemd unit names it, but it does not exist; create it, or remove it from the drop-in",
            )
    state_dir = Path(sandbox.working_folder, config.state_dir)
    if not _is_prepared_by_systemd(state_dir) and (sentence := _why_no_state(state_dir, sandbox)):
        yield Problem("state_dir", f"the service cannot use {config.state_dir}, because {sentence}")
    if len(os.fsencode(config.control_socket)) > SOCKET_PATH_BYTES:
        yield Problem(
            "control_socket",
            f"is longer than the {SOCKET_PATH_BYTES} bytes that Linux allows; choose a shorter path",
        )
    control_socket = Path(sandbox.working_folder, config.control_socket)
    if control_socket.parent != _RUNTIME_FOLDER and (
        sentence := _why_no_socket(control_socket, state_dir, sandbox)
    ):
        yield Problem(
            "control_socket", f"the service cannot make {config.control_socket}, because {sentence}"
        )


def unit_notes(config: SidecarConfig, unit: Unit) -> Iterator[Problem]:
    """What else the user of the installed unit has to know."""
    state_dir = Path(unit.sandbox.working_folder, config.state_dir)
    if (hidden := first_hidden_folder(state_dir, unit.sandbox)) in TEMPORARY:
        yield Problem(
            "state_dir",
            f"the systemd unit empties {hidden} at each start, so the service would lose its state; {_REMOVE}",
        )
    control_socket = Path(unit.sandbox.working_folder, config.control_socket)
    if control_socket != Path(DEFAULT_CONTROL_SOCKET) and unit.reloads_at_default_socket:
        yield Problem(
            "control_socket",
            f"`systemctl reload` fails, because the unit expects {DEFAULT_CONTROL_SOCKET}; {_REMOVE}",
        )
    # This is no problem of the file, because the user may never mean to start the unit.
    if unit.is_stopped and _is_listening(control_socket):
        yield Problem(
            "control_socket",
            "a sidecar runs outside the unit, and the service cannot start before you stop that one",
        )


def _is_listening(path: Path) -> bool:
    with socket.socket(socket.AF_UNIX) as probe:
        probe.settimeout(_CONNECT_S)
        try:
            probe.connect(str(path))
        except OSError:
            return False
    return True


def _is_missing(path: str) -> bool:
    """False if this user may not look."""
    try:
        Path(path).stat()
    except OSError as error:
        return isinstance(error, FileNotFoundError)
    return False


def _is_prepared_by_systemd(folder: Path) -> bool:
    """systemd makes the default folder. It gives the files in there to root only if the folder itself belongs to another user."""
    if folder != Path(DEFAULT_STATE_DIR):
        return False
    try:
        found = folder.stat()
    except OSError:
        return True
    return stat.S_ISDIR(found.st_mode) and found.st_uid != 0


def _why_no_state(folder: Path, sandbox: Sandbox) -> str:
    """The sidecar has to open its lock for writing. Only on a read-only disk does it run without that, and without writing its state."""
    lock = folder / "lock"
    has_lock = os.path.exists(lock)  # noqa: PTH110 - Path.exists raises in a closed folder
    stays_as_it_is = has_lock or (os.path.isdir(folder) and _read_only_around(folder, sandbox))  # noqa: PTH112 - as above
    if sentence := _why_no_folder(folder, os.R_OK if stays_as_it_is else os.W_OK, sandbox):
        return sentence
    return (
        permission_problem(lock, os.R_OK | os.W_OK, sandbox)
        if has_lock and not first_hidden_folder(lock, sandbox)
        else ""
    )


def _why_no_socket(path: Path, state_dir: Path, sandbox: Sandbox) -> str:
    """The sidecar replaces only a socket."""
    with contextlib.suppress(OSError):  # It is missing, or this user may not look.
        if not stat.S_ISSOCK(path.lstat().st_mode) and not folder_around(str(path), sandbox.hidden):
            return f"{path} exists and is not a socket; {_REMOVE}"
    if path == _RUNTIME_FOLDER or state_dir.is_relative_to(path):
        return f"the start makes a folder there, which is not a socket; {_REMOVE}"
    return _why_no_folder(path.parent, os.W_OK, sandbox)


def _why_no_folder(folder: Path, access: int, sandbox: Sandbox) -> str:
    """Why the service cannot use a folder, or make it if it is missing, and what to do; empty if it can."""
    # A private /tmp is no obstacle here, because the service can make its folder in there.
    if hidden := first_hidden_folder(folder, sandbox):
        return f"the systemd unit hides {hidden}; {_REMOVE}" if hidden in HOMES else ""
    if access == os.W_OK and (read_only := _read_only_around(folder, sandbox)):
        return f"the systemd unit makes {read_only} read-only; {_REMOVE}"
    # A link to nothing counts as well, because no folder can be made in its place.
    nearest = next(place for place in (folder, *folder.parents) if os.path.lexists(place))
    if not os.path.isdir(nearest):  # noqa: PTH112 - as above
        return f"{nearest} is not a folder; choose another path"
    sentence = permission_problem(nearest, access | os.X_OK, sandbox)
    if (
        sentence and nearest != folder
    ):  # That folder has other uses, so its owner and mode should stay.
        return f"it may not make a folder in {nearest}; run: install -d -m 700 {shell_quote(str(folder))}"
    return sentence


def _read_only_around(path: Path, sandbox: Sandbox) -> str:
    """The folder that the unit makes read-only and that has the path in it; empty if there is none."""
    target = os.path.realpath(path)
    exceptions = [*sandbox.made, *filterfalse(_is_missing, sandbox.writable)]
    read_only = folder_around(target, map(os.path.realpath, sandbox.read_only))
    writable = folder_around(target, map(os.path.realpath, exceptions))
    # systemd obeys the innermost folder. If it has both settings, it is read-only.
    return "" if len(writable) > len(read_only) else read_only
