"""``carp-sidecar timeline``: reads the logs of the members, and shows what happened in the last failover."""

__all__ = ["timeline"]

import socket
import subprocess
import sys
from argparse import Namespace
from itertools import chain
from pathlib import Path

from carp_common.output import write_document
from carp_common.timeline import Failover, groups_in, last_failover
from carp_common.timeline_page import timeline_page
from carp_common.user_files import MB, BadFile, read_text
from carp_sidecar.console.client import CommandFailed
from carp_sidecar.console.tables import clean, format_table

_JOURNAL = ("journalctl", "--unit=carp-sidecar", "--output=cat", "--no-pager", "--lines=100000")
_JOURNAL_S = 60.0
_MAX_LOG_BYTES = 128 * MB


def timeline(arguments: Namespace) -> int:
    """Show the last failover of a group. Returns the exit code. Raises CommandFailed."""
    names = [Path(name).name.removesuffix(".log") for name in arguments.logs]
    if len(set(names)) < len(names):
        names = arguments.logs
    logs = dict(zip(names, map(_read, arguments.logs), strict=True)) or {
        socket.gethostname(): _journal()
    }
    failover = last_failover(arguments.group, logs)
    if failover is None:
        where = ", ".join(arguments.logs) or "the journal"
        raise CommandFailed(
            _why_none(arguments.group, where, groups_in(chain.from_iterable(logs.values())))
        )
    if arguments.output == "html":
        write_document(timeline_page(failover))
    else:
        sys.stdout.write("\n".join([*_lines(failover), ""]))
    return 0


def _why_none(group: str, where: str, known: set[str]) -> str:
    """``known``: the groups of which the logs have lines."""
    if not known:
        return f'no failover of group {group} in {where}; with log_format = "text", the log cannot be read'
    if group not in known:
        return (
            f"there is no group {group} in {where}; the groups there are {', '.join(sorted(known))}"
        )
    return f"no failover of group {group} in {where}"


def _lines(failover: Failover) -> list[str]:
    rows = [
        (f"{moment.after_s * 1000:+.0f} ms".rjust(9), moment.member, moment.text)
        for moment in failover.moments
    ]
    began = (
        f"{failover.began.astimezone():%Y-%m-%d %H:%M:%S}.{failover.began.microsecond // 1000:03}"
    )
    title = f"{clean(failover.master)} took over {clean(failover.group)} at {began}"
    return [title, "", *format_table(("     TIME", "MEMBER", "EVENT"), rows)]


def _read(name: str) -> list[str]:
    try:
        return read_text(name, _MAX_LOG_BYTES, stdin=True, damaged=True).split("\n")
    except BadFile as error:
        raise CommandFailed(f"{name} {error.sentence}") from error


def _journal() -> list[str]:
    try:
        done = subprocess.run(
            _JOURNAL,
            capture_output=True,
            text=True,
            errors="replace",
            timeout=_JOURNAL_S,
            check=False,
        )
    except FileNotFoundError:
        raise CommandFailed("there is no journal here; name the log files of the members") from None
    except subprocess.TimeoutExpired:
        raise CommandFailed(
            f"journalctl did not answer within {_JOURNAL_S:g} s; name the log files of the members"
        ) from None
    if done.returncode:
        raise CommandFailed(f"journalctl failed: {done.stderr.strip()}")
    return done.stdout.splitlines()
