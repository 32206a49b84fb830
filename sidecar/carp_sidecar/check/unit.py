"""Asks systemd how the unit on this host runs the sidecar."""

__all__ = ["Unit", "installed_unit"]

import posixpath
import re
import subprocess
from dataclasses import dataclass

from carp_sidecar.daemon.config_file import DEFAULT_PATH
from carp_sidecar.runtime.sandbox import Sandbox, read_sandbox

_SHOW_UNIT = ("systemctl", "show", "carp-sidecar.service")
_SYSTEMCTL_S = 10.0
_NAMED_FILE = re.compile(r"carp-sidecar run (?:-c ?|--config[ =])?([^\s;-]\S*) ;")
_PLAIN_RELOAD = "carp-sidecar reload ;"


@dataclass(frozen=True, slots=True)
class Unit:
    """The installed unit, with its drop-ins."""

    sandbox: Sandbox
    configuration: str
    is_stopped: bool
    reloads_at_default_socket: bool


def installed_unit() -> Unit | None:
    """None if systemd does not know the unit."""
    properties = _show()
    if properties.get("LoadState") != "loaded":
        return None
    sandbox = read_sandbox(properties)
    named = _NAMED_FILE.search(properties.get("ExecStart", ""))
    return Unit(
        sandbox,
        posixpath.join(sandbox.working_folder, named[1]) if named else DEFAULT_PATH,
        is_stopped=properties.get("ActiveState") in ("inactive", "failed"),
        reloads_at_default_socket=_PLAIN_RELOAD in properties.get("ExecReload", ""),
    )


def _show() -> dict[str, str]:
    try:
        done = subprocess.run(
            _SHOW_UNIT,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=_SYSTEMCTL_S,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired):
        return {}
    return {
        name: value for name, _, value in (line.partition("=") for line in done.stdout.splitlines())
    }
