"""Runs a command in a temporary copy of the installed systemd unit.

systemd itself reads the copied settings, so the user's drop-ins count exactly as for the service.
``systemd-run`` would need each setting as a property, and a D-Bus daemon to return the result.
"""

import os
import re
import shlex
import signal
import subprocess
import sys
import tempfile
from collections.abc import Sequence
from pathlib import Path

from carp_protocol.errors import CarpError
from carp_sidecar.runtime.subprocesses import Outcome, last_line_of
from carp_sidecar.runtime.users import Account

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
_SWITCH_USER = """\
import os, sys
uid, gid, *groups = map(int, sys.argv[1].split())
os.setgroups(groups)
os.setregid(gid, gid)
os.setreuid(uid, uid)
os.execv("/usr/bin/env", ["env", *sys.argv[2:]])
"""
"""Changes the user with the same system calls as the daemon, so that it needs the same rights.

With ``User=`` in the copy, systemd would give the daemon's state directory to that user.
"""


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


def as_user(account: Account, command: Sequence[str]) -> list[str]:
    """Return a command line with which root runs ``command`` as another user."""
    variables = [f"{name}={value}" for name, value in account.environment.items()]
    if not account.uid:
        return ["env", *variables, *command]
    numbers = " ".join(map(str, [account.uid, account.gid, *account.groups]))
    return [sys.executable, "-I", "-c", _SWITCH_USER, numbers, *variables, *command]


def run_in_unit(settings: Sequence[str], command: Sequence[str], timeout_s: float) -> Outcome:
    """Run a command in a unit with these settings, which is removed again. Raises CannotTry."""
    try:
        with (
            tempfile.NamedTemporaryFile(dir="/run") as script,
            tempfile.TemporaryDirectory(dir="/run") as folder,
            tempfile.NamedTemporaryFile(dir=folder) as output,
            tempfile.NamedTemporaryFile(
                dir=_RUNTIME_UNITS, prefix="kubecarp-try-", suffix=".service"
            ) as unit,
        ):
            # The command is not in the unit, whose ExecStart every user can read. Nor is it an
            # argument of `timeout`, where a check such as `pgrep -f` would find its own pattern.
            Path(script.name).write_bytes(os.fsencode(f"exec {shlex.join(command)} </dev/null\n"))
            # A command of another user may open /dev/stderr. Nobody else can reach the folder.
            os.fchmod(output.fileno(), 0o622)
            unit_text = _unit_text(settings, script.name, output.name, timeout_s)
            Path(unit.name).write_bytes(os.fsencode(unit_text))
            exit_code, problem = _start(Path(unit.name).name, timeout_s)
            size = output.seek(0, os.SEEK_END)
            output.seek(max(0, size - _TAIL_BYTES))
            return Outcome(exit_code, last_line_of(output.read(_TAIL_BYTES)), problem)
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


def _start(name: str, timeout_s: float) -> tuple[int | None, str]:
    """Run a unit to its end. Return the exit code of its command, and why that has failed."""
    try:
        started = _systemctl("start", name, timeout_s=timeout_s + _SYSTEMCTL_S)
        if not started.returncode:
            return 0, ""
        shown = _systemctl("show", "--property=Result,ExecMainStatus", name).stdout
    finally:
        _systemctl("stop", name)
        _systemctl("reset-failed", name)
    properties = dict(re.findall(r"(\w+)=(.*)", shown))
    status = int(properties.get("ExecMainStatus", 0))
    if not status:
        raise CannotTry(f"systemd does not start a copy of the unit: {started.stderr.strip()}")
    if properties.get("Result") == "exit-code":
        return status, f"exit code {status}"
    if status == signal.SIGKILL:
        return None, f"killed after its `timeout` of {timeout_s:g} s"
    return -status, f"ended by signal {status}"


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
