"""The command ``carp-sidecar timeline``, which shows the last failover from the members' logs."""

import re
import socket
import subprocess
import sys
from argparse import Namespace
from collections.abc import Sequence
from pathlib import Path

from carp_common.runtime.output import printable, write_document
from carp_common.runtime.user_files import BadFile, read_log
from carp_common.timeline.events import Failover, History
from carp_common.timeline.page import timeline_page
from carp_sidecar.console.client import CommandFailed
from carp_sidecar.console.tables import format_table

_JOURNAL_COMMAND = (
    "journalctl",
    "--unit=carp-sidecar",
    "--output=cat",
    "--no-pager",
    "--lines=100000",
)
_JOURNAL_TIMEOUT_S = 60.0
_LOG_SUFFIX = re.compile(r"((\.log|(?<=syslog)|(?<=messages))([.-][\d-]+)?)?(\.gz)?$")
"""The end of the name of a log, with the number or the date that logrotate adds."""
_NOT_UNDERSTOOD = (
    "has no line that kubecarp has written; save the log with "
    "`journalctl -u carp-sidecar -o cat` or `kubectl logs`, as plain text or with gzip"
)
_EMPTY_JOURNAL = (
    "the journal has no lines of carp-sidecar that this user may read; "
    "run the command as root, or name the log files of the members"
)


def timeline(arguments: Namespace) -> int:
    """Print the last failover of a group, and return the exit code. Raises CommandFailed."""
    history = History(arguments.group)
    if arguments.logs:
        _read_logs(history, arguments.logs)
    elif not history.read(socket.gethostname(), _read_journal()):
        raise CommandFailed(_EMPTY_JOURNAL)
    failover = history.last_failover()
    if failover is None:
        where = ", ".join(arguments.logs) or "the journal"
        raise CommandFailed(_explain_no_failover(arguments.group, where, history.groups))
    if arguments.output == "html":
        write_document(timeline_page(failover))
    else:
        sys.stdout.write("\n".join([*_lines(failover), ""]))
    return 0


def _explain_no_failover(group: str, where: str, logged_groups: set[str]) -> str:
    """Return the error message for logs that contain no failover of the group."""
    if logged_groups and group not in logged_groups:
        return (
            f"there is no group {group} in {where}; "
            f"the groups there are {', '.join(sorted(logged_groups))}"
        )
    return f"no failover of group {group} in {where}"


def _lines(failover: Failover) -> list[str]:
    rows = [
        (f"{event.after_s * 1000:+.0f} ms".rjust(9), event.member, event.text)
        for event in failover.moments
    ]
    began = (
        f"{failover.began.astimezone():%Y-%m-%d %H:%M:%S}.{failover.began.microsecond // 1000:03}"
    )
    title = f"{printable(failover.headline)} at {began}"
    return [title, "", *format_table(("     TIME", "MEMBER", "EVENT"), rows)]


def _read_logs(history: History, paths: Sequence[str]) -> None:
    """Read the files, and name those in which no line was understood. Raises CommandFailed."""
    # Each member is named after its log files, or after their whole path if that is ambiguous.
    stems = {path: _LOG_SUFFIX.sub("", path, count=1) for path in paths}
    names = {stem: Path(stem).name or stem for stem in stems.values()}
    is_ambiguous = len(set(names.values())) < len(names)
    problems = []
    for path, stem in stems.items():
        try:
            if not history.read(stem if is_ambiguous else names[stem], read_log(path)):
                problems.append(f"{'standard input' if path == '-' else path} {_NOT_UNDERSTOOD}")
        except BadFile as error:
            raise CommandFailed(f"{path} {error.message}") from error
    has_failed = len(problems) == len(stems)
    for problem in problems[:-1] if has_failed else problems:
        sys.stderr.write(f"carp-sidecar: {printable(problem)}\n")
    if has_failed:
        raise CommandFailed(problems[-1])


def _read_journal() -> list[str]:
    try:
        process = subprocess.run(
            _JOURNAL_COMMAND,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=_JOURNAL_TIMEOUT_S,
            check=False,
        )
    except FileNotFoundError:
        raise CommandFailed("there is no journal here; name the log files of the members") from None
    except subprocess.TimeoutExpired:
        raise CommandFailed(
            f"journalctl did not answer within {_JOURNAL_TIMEOUT_S:g} s; "
            "name the log files of the members"
        ) from None
    if process.returncode:
        raise CommandFailed(f"journalctl failed: {process.stderr.strip()}")
    return process.stdout.splitlines()
