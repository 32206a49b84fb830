"""Converts the commands in keepalived's ``script`` and ``notify`` statements.

``carp-sidecar import`` turns ``script`` into a health check, and ``notify`` into a hook. The
sidecar runs in a systemd sandbox, so this module also warns about commands that would fail there.
"""

import posixpath
import re
import shlex
from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from carp_sidecar.check.script_files import ScriptLine, without_messages
from carp_sidecar.importer.keepalived import patroni, values
from carp_sidecar.importer.keepalived.lookups import lookup
from carp_sidecar.importer.keepalived.report import Report
from carp_sidecar.importer.keepalived.statements import Statement
from carp_sidecar.runtime.sandbox import SHIPPED, folder_around, paths_in

STATES = ("MASTER", "BACKUP", "STOP", "FAULT")
"""The states for which keepalived runs a ``notify`` script."""
_EVENTS = {
    "MASTER_RX_LOWER_PRI": "MASTER-MASTER-split-brain|MASTER-MASTER-race",
    "UNCHANGED": "HANDOVER-MASTER-*|BACKUP-BACKUP-*",
    "MASTER": "*-MASTER-*",
    "BACKUP": "*-BACKUP-*",
    "STOP": "*-INIT-closed",
    "FAULT": "*-INIT-*",
}
"""Maps keepalived's events to shell patterns for the hook's ``OLD_STATE-NEW_STATE-REASON``.

The first pattern that matches wins. ``UNCHANGED`` catches the transitions that keepalived would not
report.
"""

_QUOTED = re.compile(r"""'[^']*'|"[^"]*\"""")
_SHELL_SYNTAX = re.compile(r"[|;<>`]|&&|&$|\$[({A-Za-z]|^\w+=")
_SIGNAL = re.compile(r"(?<![\w-])(?:kill|killall|pkill)(?![\w.-])")
_SWITCHES_USER = re.compile(r"(?<![\w.-])(?:su|sudo|runuser) ")
_CANNOT_SWITCH = "Under systemd, su, sudo and runuser fail. "
_INSTEAD_IN_CHECK = "Run the program directly, and name its user in exec.user of the check"
_INSTEAD_IN_HOOK = "Run the program directly, or start a unit that has User= with systemctl"
_USER_NAME = re.compile(r"\w[\w.@-]{0,30}\$?", re.ASCII)
_SIGNAL_0_BY_NAME = re.compile(r"(killall|pkill) -0 (\w[\w.-]*)")
_SIGNAL_0_BY_PID_FILE = re.compile(
    r"(?<!\S)(?:/usr)?(?:/bin/)?kill +-0 +(`cat [\w./-]+`|\$\(cat [\w./-]+\))"
)
_TCP = re.compile(r"(?:bash -c )?< ?/dev/tcp/([\w.:-]+)/([0-9]{1,5})", re.ASCII)
_PING = re.compile(r"ping(?: -[nq]| -[cwW] ?1)* (\w[\w.:-]*)(?: -[nq]| -[cwW] ?1)*", re.ASCII)
_COMM_LENGTH = 15
"""The length to which the kernel truncates the name of a process."""


def command(statement: Statement, report: Report) -> list[str]:
    """Return the program and the arguments in ``script "..."`` or ``notify "..." USER``.

    keepalived runs them without a shell. Likely problems are added to ``report``. Raises ValueError
    if the statement has no usable command.
    """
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

    def warn(message: str) -> None:
        report.leave(statement.line, statement.keyword, message)

    if rest and statement.keyword == "script":
        warn(
            "keepalived ignores arguments outside the quotes, so they are left out. "
            "To use them, put the whole command in quotes"
        )
    elif set(rest) - {"root"}:
        warn(
            "The words after the command name a user, but the sidecar runs the hook as root. "
            "Arguments belong inside the quotes"
        )
    if "\\" in statement.text:
        warn(
            "Versions of keepalived differ in what a backslash means. "
            "Check the command in the new file"
        )
    has_shell_syntax = _SHELL_SYNTAX.search(_QUOTED.sub("", text))
    # A test of /dev/tcp becomes a tcp_socket check, which needs no shell.
    if has_shell_syntax and not _TCP.fullmatch(text):
        warn(
            "keepalived 2 starts no shell, so characters such as | and > are arguments. "
            "If you need a shell, write /bin/sh -c '...'"
        )
    # ``action`` replaces the usual tests that use signal 0, so only a signal that remains in the
    # check is a problem.
    effective_command = action(words) if statement.keyword == "script" else words
    if statement.keyword != "script" or "exec" in effective_command:
        report.commands.append((statement, words))
    if _SIGNAL.search(str(effective_command)):
        warn(
            "Under systemd, the sidecar cannot signal the processes of other users. "
            "Use pgrep or systemctl"
        )
    is_check = statement.keyword == "script"
    if _SWITCHES_USER.search(" ".join(split_user(words)[1] if is_check else words)):
        warn(_CANNOT_SWITCH + (_INSTEAD_IN_CHECK if is_check else _INSTEAD_IN_HOOK))
    if hidden := _hidden_folder(words):
        warn(
            f"Under systemd, the sidecar does not see {hidden}. "
            "Move what the command needs from there, for example to /usr/local/bin"
        )
    return words


def _hidden_folder(words: Sequence[str]) -> str | None:
    """Return the first directory in the command that the systemd sandbox hides, or None."""
    folders = (folder_around(path, SHIPPED.hidden) for path in paths_in(words))
    return next(filter(None, folders), None)


def switching_notes(lines: Sequence[ScriptLine], *, is_check: bool) -> Iterator[str]:
    """Yield a message for each of these lines that changes the user."""
    remedy = _INSTEAD_IN_CHECK if is_check else _INSTEAD_IN_HOOK
    for place, text in lines:
        if _SWITCHES_USER.search(without_messages(text)):
            yield f"{place} changes the user. {_CANNOT_SWITCH}{remedy}"


def split_user(words: list[str]) -> tuple[str, list[str]]:
    """Split ``sudo -u USER COMMAND`` into the user and the command. Other commands have no user."""
    match [posixpath.basename(words[0]), *words[1:]]:
        case (
            ["sudo", "-u", user, program, *arguments]
            | ["sudo", "-n", "-u", user, program, *arguments]
            | ["runuser", "-u", user, "--", program, *arguments]
        ) if _USER_NAME.fullmatch(user) and re.fullmatch(r"[\w/][^=]*", program):
            return user, [program, *arguments]
    return "", words


def user_name(statement: Statement) -> str:
    """Return the user in ``user NAME [GROUP]`` or ``script_user``. Raises ValueError."""
    if not _USER_NAME.fullmatch(statement.value):
        raise ValueError("It names no valid user, so scripts run as root")
    return statement.value


def action(words: list[str]) -> dict[str, Any]:
    """Return a health check that is equivalent to running the command.

    Raises ValueError.

    Common tests of a TCP port, a DNS server, Patroni or with ping become built-in checks, which
    start no process.
    """
    if translated := lookup(words):
        return {"dns": translated.dns}
    if request := patroni.request(words):
        return {"http_get": request.http_get}
    program = words[0] if words[0].startswith("<") else posixpath.basename(words[0])
    text = " ".join([program, *words[1:]])
    if match := _TCP.fullmatch(text):
        return {"tcp_socket": {"host": match[1], "port": values.integer(match[2], 1, 65_535)}}
    if match := _PING.fullmatch(text):
        return {"ping": {"host": match[1]}}
    # The sidecar may not signal the processes of other users, not even with signal 0. It can still
    # see them in /proc.
    if match := _SIGNAL_0_BY_NAME.fullmatch(text):
        if match[1] == "killall":
            return process_runs(match[2])
        words = ["pgrep", match[2]]
    elif text.startswith(("sh -c ", "bash -c ")):
        # We test ``/proc/PID/task``. If the PID file is missing, the PID is empty, and a test of
        # ``/proc/PID`` would wrongly pass.
        words = [_SIGNAL_0_BY_PID_FILE.sub(r"test -d /proc/\1/task", word) for word in words]
    return {"exec": {"command": words}}


def process_runs(name: str) -> dict[str, Any]:
    """Return a health check that passes while a process with this name is running."""
    return {"exec": {"command": ["pgrep", "-x", re.escape(name[:_COMM_LENGTH])]}}


def hook(commands: Mapping[str, Sequence[list[str]]]) -> list[str]:
    """Return a hook that runs the ``commands`` for each of keepalived's events.

    kubecarp passes the old state, the new state and the reason as ``$4``, ``$5`` and ``$6``.
    """
    scripts = {pattern: _shell_lines(commands.get(event, ())) for event, pattern in _EVENTS.items()}
    cases = "".join(f"  {pattern}) {script} ;;\n" for pattern, script in scripts.items())
    return ["/bin/sh", "-c", f"case $4-$5-$6 in\n{cases}esac", "hook"]


def _shell_lines(commands: Sequence[list[str]]) -> str:
    """Return the code that runs all commands, and fails if one of them has failed."""
    lines = [_shell_line(words) for words in commands]
    if len(lines) > 1:
        lines = ["code=0", *(f"{line} || code=$?" for line in lines), "exit $code"]
    return "\n    ".join(lines) or ":"


def _shell_line(words: list[str]) -> str:
    """Quote a command. ``exec`` makes a name such as ``exit`` mean a program, not a builtin."""
    if words[0].startswith("/"):
        return shlex.join(words)
    return f"(exec {shlex.join(words)})"
