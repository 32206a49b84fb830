"""Reads from systemd how the installed unit ``carp-sidecar.service`` runs the daemon."""

import posixpath
import re
import subprocess
from dataclasses import dataclass

from carp_sidecar.daemon.config_file import DEFAULT_PATH
from carp_sidecar.runtime.sandbox import Sandbox, read_sandbox

_SHOW_UNIT = ("systemctl", "show", "carp-sidecar.service")
_SYSTEMCTL_TIMEOUT_S = 10.0
_CONFIG_ARGUMENT = re.compile(r"carp-sidecar run (?:-c ?|--config[ =])?([^\s;-]\S*) ;")
_RELOAD_WITHOUT_OPTIONS = "carp-sidecar reload ;"


@dataclass(frozen=True, slots=True)
class Unit:
    """The settings of the installed unit, including its drop-ins."""

    sandbox: Sandbox
    """The restrictions under which the unit runs the daemon, such as hidden directories."""
    configuration: str
    """The path of the configuration file that the unit passes to the daemon."""
    is_stopped: bool
    reloads_at_default_socket: bool
    """Whether ``systemctl reload`` expects the control socket at its default path."""


def installed_unit() -> Unit | None:
    """Return the installed unit, or None if it is not installed."""
    properties = _unit_properties()
    if properties.get("LoadState") != "loaded":
        return None
    sandbox = read_sandbox(properties)
    file_argument = _CONFIG_ARGUMENT.search(properties.get("ExecStart", ""))
    return Unit(
        sandbox,
        posixpath.join(sandbox.working_folder, file_argument[1]) if file_argument else DEFAULT_PATH,
        is_stopped=properties.get("ActiveState") in ("inactive", "failed"),
        reloads_at_default_socket=_RELOAD_WITHOUT_OPTIONS in properties.get("ExecReload", ""),
    )


def _unit_properties() -> dict[str, str]:
    """Return the properties of the unit. They are empty if systemctl is missing or hangs."""
    try:
        process = subprocess.run(
            _SHOW_UNIT,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=_SYSTEMCTL_TIMEOUT_S,
            check=False,
        )
    except (OSError, subprocess.TimeoutExpired):
        return {}
    return {
        name: value
        for name, _, value in (line.partition("=") for line in process.stdout.splitlines())
    }
