"""Finds what works for the user who runs ``check``, but not for the service, because the systemd unit allows less."""

__all__ = ["installed_sandbox", "program_obstacles", "start_obstacles"]

import contextlib
import os
import shutil
import stat
import subprocess
from collections.abc import Iterable, Iterator
from pathlib import Path

from carp_common.output import shell_word
from carp_protocol.config import DEFAULT_CONTROL_SOCKET, DEFAULT_STATE_DIR, Exec, GroupConfig, SidecarConfig
from carp_protocol.errors import Problem
from carp_sidecar.console.control import SOCKET_PATH_BYTES
from carp_sidecar.runtime.sandbox import HOMES, Sandbox, folder_around, read_sandbox

_SHOW_UNIT = ("systemctl", "show", "carp-sidecar.service")
_SYSTEMCTL_S = 10.0
_CONFIGURATION_FOLDER = "/etc/kubecarp"
"""The unit's ConfigurationDirectory, which stays writable."""
_ROOT = 0


def installed_sandbox() -> Sandbox | None:
    """The limits of the unit on this host, with its drop-ins. None if systemd does not know the unit."""
    try:
        done = subprocess.run(_SHOW_UNIT, capture_output=True, text=True, errors="replace", timeout=_SYSTEMCTL_S, check=False)
    except (OSError, subprocess.TimeoutExpired):
        return None
    properties = {name: value for name, _, value in (line.partition("=") for line in done.stdout.splitlines())}
    return read_sandbox(properties) if properties.get("LoadState") == "loaded" else None


def start_obstacles(config: SidecarConfig, files: Iterable[str], sandbox: Sandbox) -> Iterator[Problem]:
    """What would end the service at its start. ``files``: the configuration and its keys."""
    for file in files:
        if sentence := _why_unusable(file, os.R_OK, sandbox, better_place=_CONFIGURATION_FOLDER):
            yield Problem(file, f"the service cannot read it, because {sentence}")
    # systemd makes the default folders, and gives them to root.
    state_dir = Path(sandbox.working_folder, config.state_dir)
    if state_dir != Path(DEFAULT_STATE_DIR) and (sentence := _why_no_state(state_dir, sandbox)):
        yield Problem("state_dir", f"the service cannot use {config.state_dir}, because {sentence}; remove the setting")
    if len(os.fsencode(config.control_socket)) > SOCKET_PATH_BYTES:
        yield Problem("control_socket", f"is longer than the {SOCKET_PATH_BYTES} bytes that Linux allows; choose a shorter path")
    control_socket = Path(sandbox.working_folder, config.control_socket)
    if control_socket.parent != Path(DEFAULT_CONTROL_SOCKET).parent and (sentence := _why_no_socket(control_socket, sandbox)):
        yield Problem("control_socket", f"the service cannot make {config.control_socket}, because {sentence}; remove the setting")


def program_obstacles(config: SidecarConfig, sandbox: Sandbox) -> Iterator[Problem]:
    """Hooks and checks that the service could not run. It would start, but a check that fails keeps the addresses away."""
    for index, group in enumerate(config.groups):
        for setting, (program, *arguments) in _commands(group):
            path = shutil.which(program) or program
            sentence = _why_unusable(path, os.X_OK, sandbox, better_place="/usr/local/bin") if path.startswith("/") else ""
            if sentence:
                yield Problem(f"group[{index}].{setting}", f"the service cannot run {path}, because {sentence}")
            # The script may be an argument, as in `sh /root/check.sh`.
            elif home := next(filter(None, (folder_around(word, set(HOMES) & set(sandbox.hidden)) for word in arguments)), ""):
                yield Problem(f"group[{index}].{setting}", f"names a file in {home}, which the systemd unit hides; move the file")


def _commands(group: GroupConfig) -> Iterator[tuple[str, tuple[str, ...]]]:
    """Each command of the group, with its setting."""
    if group.hook:
        yield "hook", group.hook
    if group.prepare:
        yield "prepare", group.prepare
    for index, check in enumerate(group.health_checks):
        if isinstance(check.action, Exec):
            yield f"health_checks[{index}]", check.action.command


def _why_unusable(file: str, access: int, sandbox: Sandbox, *, better_place: str) -> str:
    """Why the service cannot read or run a file, and what to do; empty if it can."""
    target = Path(os.path.realpath(file))
    if hidden := folder_around(os.path.abspath(file), sandbox.hidden) or folder_around(str(target), sandbox.hidden):  # noqa: PTH100
        return f"the systemd unit hides {hidden}; move the file to {better_place}"
    if sandbox.obeys_permissions and (closed := _first_closed(target, access)):
        owner = closed.stat().st_uid
        remedy = "chmod u+rX" if owner == _ROOT else "chown root"
        return f"{closed} belongs to user {owner} and is closed to root under the systemd unit; run: {remedy} {shell_word(str(closed))}"
    return ""


def _why_no_state(folder: Path, sandbox: Sandbox) -> str:
    """The sidecar has to open its lock for writing. Only on a read-only disk does it run without that, and without writing its state."""
    lock = folder / "lock"
    has_lock = os.path.exists(lock)  # noqa: PTH110 - Path.exists raises in a closed folder
    stays_as_it_is = has_lock or (os.path.isdir(folder) and _read_only_around(folder, sandbox))  # noqa: PTH112 - as above
    if sentence := _why_no_folder(folder, os.R_OK if stays_as_it_is else os.W_OK, sandbox):
        return sentence
    return _why_closed(lock, os.R_OK | os.W_OK, sandbox) if has_lock and not folder_around(str(lock), sandbox.hidden) else ""


def _why_no_socket(path: Path, sandbox: Sandbox) -> str:
    """The sidecar replaces only a socket."""
    with contextlib.suppress(OSError):  # It is missing, or this user may not look.
        if not stat.S_ISSOCK(path.lstat().st_mode) and not folder_around(str(path), sandbox.hidden):
            return f"{path} exists and is not a socket"
    return _why_no_folder(path.parent, os.W_OK, sandbox)


def _why_no_folder(folder: Path, access: int, sandbox: Sandbox) -> str:
    """Why the service cannot use a folder, or make it if it is missing; empty if it can."""
    target = Path(os.path.realpath(folder))
    # A private /tmp is no obstacle here, because the service can make its folder in there.
    if hidden := folder_around(str(target), sandbox.hidden):
        return f"the systemd unit hides {hidden}" if hidden in HOMES else ""
    if access == os.W_OK and (read_only := _read_only_around(target, sandbox)):
        return f"the systemd unit makes {read_only} read-only"
    nearest = next(place for place in (target, *target.parents) if os.path.exists(place))  # noqa: PTH110 - as above
    if not nearest.is_dir():
        return f"{nearest} is not a folder"
    return _why_closed(nearest, access | os.X_OK, sandbox)


def _read_only_around(path: Path, sandbox: Sandbox) -> str:
    """The folder that the unit makes read-only and that has the path in it; empty if there is none."""
    target = Path(os.path.realpath(path))
    return "" if target.is_relative_to(_CONFIGURATION_FOLDER) else folder_around(str(target), sandbox.read_only)


def _why_closed(path: Path, access: int, sandbox: Sandbox) -> str:
    if sandbox.obeys_permissions and (closed := _first_closed(path, access)):
        return f"{closed} belongs to user {closed.stat().st_uid} and is closed to root under the systemd unit"
    return ""


def _first_closed(path: Path, access: int) -> Path | None:
    """The folder on the way to ``path``, or ``path`` itself, whose permissions stop a root without special rights."""
    steps = [*((folder, os.X_OK) for folder in reversed(path.parents)), (path, access)]
    for place, needed in steps:
        try:
            found = place.stat()
        except OSError:
            return None  # It is missing, which is reported elsewhere, or this user may not look.
        if _permissions_of_root(found) & needed != needed:
            return place
    return None


def _permissions_of_root(found: os.stat_result) -> int:
    """Three bits, as in R_OK, W_OK and X_OK."""
    if found.st_uid == _ROOT:
        return (found.st_mode & stat.S_IRWXU) >> 6
    if found.st_gid == _ROOT:
        return (found.st_mode & stat.S_IRWXG) >> 3
    return found.st_mode & stat.S_IRWXO
