"""Commands of keepalived's scripts as health checks and hooks. No IO."""

__all__ = ["STATES", "action", "check_user", "command", "hook", "process_runs"]

import posixpath
import re
import shlex
from collections.abc import Mapping, Sequence
from typing import Any

from carp_sidecar.keepalived import values
from carp_sidecar.keepalived.report import Report
from carp_sidecar.keepalived.statements import Statement
from carp_sidecar.runtime.sandbox import SHIPPED, folder_around, paths_in

STATES = ("MASTER", "BACKUP", "STOP", "FAULT")
_EVENTS = {
    "MASTER_RX_LOWER_PRI": "MASTER-MASTER-split-brain|MASTER-MASTER-race",
    "UNCHANGED": "HANDOVER-MASTER-*|BACKUP-BACKUP-*",
    "MASTER": "*-MASTER-*",
    "BACKUP": "*-BACKUP-*",
    "STOP": "*-INIT-closed",
    "FAULT": "*-INIT-*",
}
"""Keepalived's events, and the old state, new state and reason of kubecarp as a pattern of the shell. The first that matches counts."""

_QUOTED = re.compile(r"""'[^']*'|"[^"]*\"""")
_SHELL = re.compile(r"[|;<>`]|&&|&$|\$[({A-Za-z]|^\w+=")
_SIGNAL = re.compile(r"(?<![\w-])(?:kill|killall|pkill)(?![\w.-])")
_PROCESS = re.compile(r"(killall|pkill) -0 (\w[\w.-]*)")
_PROCESS_ID = re.compile(r"(?<!\S)(?:/usr)?(?:/bin/)?kill +-0 +(`cat [\w./-]+`|\$\(cat [\w./-]+\))")
_TCP = re.compile(r"(?:bash -c )?< ?/dev/tcp/([\w.:-]+)/([0-9]{1,5})", re.ASCII)
_PING = re.compile(r"ping(?: -[nq]| -[cwW] ?1)* (\w[\w.:-]*)(?: -[nq]| -[cwW] ?1)*", re.ASCII)
_COMM_LENGTH = 15
"""The kernel knows no more of the name of a program."""


def command(statement: Statement, report: Report) -> list[str]:
    """Program and arguments in ``script "..."`` or ``notify "..." USER``. keepalived starts them without a shell. Raises ValueError."""
    try:
        # The whole command is one word of the statement, so it is split a second time.
        text, *rest = statement.shell_words()[1:] or [""]
        words = shlex.split(text)
    except ValueError:
        raise ValueError(
            "A quote is not closed, or a backslash is at the end, so keepalived ignores the command"
        ) from None
    if not words or not words[0] or words[0].startswith("-"):
        raise ValueError("names no program")

    def leave(why: str) -> None:
        report.leave(statement.line, statement.keyword, why)

    if rest and statement.keyword == "script":
        leave(
            "keepalived ignores arguments outside the quotes, so they are left out. To use them, put the whole command in quotes"
        )
    elif set(rest) - {"root"}:
        leave(
            "The words after the command name a user, but the sidecar runs scripts as root. Arguments belong inside the quotes"
        )
    if "\\" in statement.text:
        leave(
            "Versions of keepalived differ in what a backslash means. Check the command in the new file"
        )
    has_shell_syntax = _SHELL.search(_QUOTED.sub("", text))
    if has_shell_syntax and not _TCP.fullmatch(
        text
    ):  # A test of /dev/tcp becomes a check with tcp_socket, which needs no shell.
        leave(
            "keepalived 2 starts no shell, so characters such as | and > are arguments. If you need a shell, write /bin/sh -c '...'"
        )
    # ``action`` replaces the usual tests with signal 0, so only a signal that remains in the check is a problem.
    runs = action(words) if statement.keyword == "script" else words
    if _SIGNAL.search(str(runs)):
        leave(
            "Under systemd, the sidecar cannot signal the processes of other users. Use pgrep or systemctl"
        )
    if hidden := _hidden_folder(words):
        leave(
            f"Under systemd, the sidecar does not see {hidden}. Move what the command needs from there, for example to /usr/local/bin"
        )
    return words


def _hidden_folder(words: Sequence[str]) -> str:
    """The first folder in a command that the systemd unit hides; empty if it names none."""
    return next(filter(None, (folder_around(path, SHIPPED.hidden) for path in paths_in(words))), "")


def check_user(name: str) -> None:
    """Raises ValueError if a script runs as another user than root."""
    if name != "root":
        raise ValueError(
            f"The sidecar runs scripts as root with few capabilities, not as {name}. Let only root change them"
        )


def action(words: list[str]) -> dict[str, Any]:
    """The action of a health check that passes if the command ends with exit code 0. Raises ValueError."""
    program = words[0] if words[0].startswith("<") else posixpath.basename(words[0])
    text = " ".join([program, *words[1:]])
    if found := _TCP.fullmatch(text):
        return {"tcp_socket": {"host": found[1], "port": values.integer(found[2], 1, 65_535)}}
    if found := _PING.fullmatch(text):
        return {"ping": {"host": found[1]}}
    # The sidecar has no right to signal the processes of other users, not even with signal 0. But it sees them.
    if found := _PROCESS.fullmatch(text):
        if found[1] == "killall":
            return process_runs(found[2])
        words = ["pgrep", found[2]]
    elif text.startswith(("sh -c ", "bash -c ")):
        # Without "task", the test would find /proc itself if the file with the number is missing.
        words = [_PROCESS_ID.sub(r"test -d /proc/\1/task", word) for word in words]
    return {"exec": {"command": words}}


def process_runs(name: str) -> dict[str, Any]:
    """The action of a health check that passes while a program with this name runs."""
    return {"exec": {"command": ["pgrep", "-x", re.escape(name[:_COMM_LENGTH])]}}


def hook(commands: Mapping[str, Sequence[list[str]]]) -> list[str]:
    """A hook that runs the commands of each of keepalived's events."""
    scripts = {
        pattern: "\n    ".join(map(_shell_line, commands.get(event, ()))) or ":"
        for event, pattern in _EVENTS.items()
    }
    cases = "".join(f"  {pattern}) {script} ;;\n" for pattern, script in scripts.items())
    return ["/bin/sh", "-c", f"case $4-$5-$6 in\n{cases}esac", "hook"]


def _shell_line(words: list[str]) -> str:
    """With ``exec``, a name such as ``exit`` or ``done`` is a program and not a word of the shell."""
    if words[0].startswith("/"):
        return shlex.join(words)
    return f"(exec {shlex.join(words)})"
