"""The command ``carp-sidecar timeline``, which shows the last failover from the members' logs."""

import socket
import subprocess
import sys
from argparse import Namespace
from itertools import chain
from pathlib import Path

from carp_common.output import printable, write_document
from carp_common.timeline import Failover, groups_in, last_failover
from carp_common.timeline_page import timeline_page
from carp_common.user_files import MB, BadFile, read_text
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
_MAX_LOG_BYTES = 128 * MB


def timeline(arguments: Namespace) -> int:
    """Print the last failover of a group, and return the exit code. Raises CommandFailed."""
    # Each member is named after its log file, or after the whole path if that is ambiguous.
    names = [Path(name).name.removesuffix(".log") for name in arguments.logs]
    if len(set(names)) < len(names):
        names = arguments.logs
    if arguments.logs:
        logs = dict(zip(names, map(_read, arguments.logs), strict=True))
    else:
        logs = {socket.gethostname(): _read_journal()}
    failover = last_failover(arguments.group, logs)
    if failover is None:
        where = ", ".join(arguments.logs) or "the journal"
        raise CommandFailed(
            _explain_no_failover(
                arguments.group, where, groups_in(chain.from_iterable(logs.values()))
            )
        )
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


def _read(name: str) -> list[str]:
    try:
        return read_text(name, _MAX_LOG_BYTES, stdin=True, damaged=True).split("\n")
    except BadFile as error:
        raise CommandFailed(f"{name} {error.sentence}") from error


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
    if not process.stdout.strip():
        raise CommandFailed(
            "the journal has no lines of carp-sidecar that this user may read; "
            "run the command as root, or name the log files of the members"
        )
    return process.stdout.splitlines()
