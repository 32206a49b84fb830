"""Runs a command in a temporary copy of the installed systemd unit.

systemd itself reads the copied settings, so the user's drop-ins count exactly as for the service.
``systemd-run`` would need each setting as a property, and a D-Bus daemon to return the result.
"""

import os
import re
import shlex
import signal
import subprocess
import tempfile
from collections.abc import Sequence
from pathlib import Path

from carp_protocol.errors import CarpError
from carp_sidecar.runtime.subprocesses import Outcome, last_line_of

_RUNTIME_UNITS = Path("/run/systemd/system")
_SYSTEMCTL_S = 30.0
_TAIL_BYTES = 4096
_LIFE_CYCLE = re.compile(
    r"Exec(Condition|Start|Reload|Stop)|Restart|Runtime|Standard|Timeout|Watchdog|Success|Failure"
    r"|StartLimit|Type|ExitType|RemainAfterExit|PIDFile|BusName|Sockets|Kill"
)
"""The settings that a copy must not have.

With RuntimeDirectory, for example, its end would remove the control socket of the running daemon.
"""
_ENVIRONMENT_SETTINGS = (
    "Environment",
    "PassEnvironment",
    "UnsetEnvironment",
    "NetworkNamespacePath",
)
"""The settings that matter to a command, but are no restrictions."""


class CannotTry(CarpError):
    """systemd does not run the copy. The message says why."""


def installed_settings() -> list[str]:
    """Return the settings that a command inherits from the installed unit. Raises CannotTry."""
    if os.geteuid():
        raise CannotTry("--try starts a copy of the systemd unit; run this command as root")
    shown = _systemctl("cat", "carp-sidecar.service")
    if shown.returncode:
        raise CannotTry(f"the systemd unit cannot be read: {shown.stderr.strip()}")
    return inherited_settings(shown.stdout)


def inherited_settings(unit_text: str) -> list[str]:
    """Return the lines of all sections ``[Service]``, except for those about its life cycle."""
    lines = [line.strip() for line in unit_text.split("\n")]
    text = "\n".join(line for line in lines if not line.startswith(("#", ";")))
    settings = []
    section = ""
    for line in text.replace("\\\n", " ").split("\n"):
        if line.startswith("["):
            section = line
        elif line and section == "[Service]" and not _LIFE_CYCLE.match(line):
            settings.append(line)
    return settings


def without_restrictions(settings: Sequence[str]) -> list[str]:
    """Return the settings with which a command has the same environment, but all rights."""
    return [line for line in settings if line.startswith(_ENVIRONMENT_SETTINGS)]


def run_in_unit(settings: Sequence[str], command: Sequence[str], timeout_s: float) -> Outcome:
    """Run a command in a unit with these settings, which is removed again. Raises CannotTry."""
    try:
        with (
            tempfile.NamedTemporaryFile(dir="/run") as script,
            tempfile.NamedTemporaryFile(dir="/run") as output,
            tempfile.NamedTemporaryFile(
                dir=_RUNTIME_UNITS, prefix="kubecarp-try-", suffix=".service"
            ) as unit,
        ):
            # The command is not in the unit, whose ExecStart every user can read. Nor is it an
            # argument of `timeout`, where a check such as `pgrep -f` would find its own pattern.
            Path(script.name).write_bytes(os.fsencode(f"exec {shlex.join(command)} </dev/null\n"))
            unit_text = _unit_text(settings, script.name, output.name, timeout_s)
            Path(unit.name).write_bytes(os.fsencode(unit_text))
            problem = _start(Path(unit.name).name, timeout_s)
            size = output.seek(0, os.SEEK_END)
            output.seek(max(0, size - _TAIL_BYTES))
            return Outcome(None, last_line_of(output.read(_TAIL_BYTES)), problem)
    except OSError as error:
        raise CannotTry(f"--try cannot write a unit to /run: {error.strerror}") from error


def _unit_text(settings: Sequence[str], script: str, output: str, timeout_s: float) -> str:
    lines = [
        "[Service]",
        *settings,
        "Type=oneshot",
        "WorkingDirectory=/",
        f"ExecStart=/usr/bin/env timeout --signal=KILL {timeout_s:f} /bin/sh",
        f"StandardInput=file:{script}",
        f"StandardOutput=file:{output}",
        "StandardError=inherit",
        "KillMode=process",  # The command may have restarted the user's server.
    ]
    return "\n".join(lines) + "\n"


def _start(name: str, timeout_s: float) -> str:
    """Run a unit to its end. Return why its command has failed, or ""."""
    try:
        started = _systemctl("start", name, timeout_s=timeout_s + _SYSTEMCTL_S)
        if not started.returncode:
            return ""
        shown = _systemctl("show", "--property=Result,ExecMainStatus", name).stdout
    finally:
        _systemctl("stop", name)
        _systemctl("reset-failed", name)
    properties = dict(re.findall(r"(\w+)=(.*)", shown))
    status = int(properties.get("ExecMainStatus", 0))
    if not status:
        raise CannotTry(f"systemd does not start a copy of the unit: {started.stderr.strip()}")
    if properties.get("Result") == "exit-code":
        return f"exit code {status}"
    if status == signal.SIGKILL:
        return f"killed after its `timeout` of {timeout_s:g} s"
    return f"ended by signal {status}"


def _systemctl(*words: str, timeout_s: float = _SYSTEMCTL_S) -> subprocess.CompletedProcess[str]:
    command = ["systemctl", *words]
    try:
        return subprocess.run(
            command,
            capture_output=True,
            errors="surrogateescape",
            timeout=timeout_s,
            check=False,
        )
    except subprocess.TimeoutExpired as error:
        raise CannotTry(f"`{shlex.join(command)}` took more than {timeout_s:g} s") from error
