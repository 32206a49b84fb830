"""Writes the results of ``carp-sidecar import``.

These are the new configuration, the password files, and a report on standard error that lists the
statements which were not translated exactly.
"""

import itertools
import sys
from collections.abc import Collection, Iterable
from pathlib import Path

from carp_common.runtime.atomic_files import replace_file
from carp_common.runtime.output import printable, write_document
from carp_protocol.errors import ConfigError, Problem
from carp_sidecar.importer.lines import Line
from carp_sidecar.runtime.sandbox import LIFT_SANDBOX

SANDBOX_NOTE = (
    "A hook is killed after 30 s, so let it start longer work in the background.",
    "Scripts run in a sandbox of systemd. They cannot use sudo, inspect or signal the processes of",
    "other users, mount a disk, bind a port below 1024, see /home, /root and /tmp, or write to",
    "/etc and /usr.",
    "`carp-sidecar check --try` tests the health checks there, but no hook.",
    "To give scripts the rights that they had before, run:",
    *LIFT_SANDBOX,
)
"""The lines for the report of a file that names scripts."""
_EXIT_INCOMPLETE = 1


def write_configuration(text: str, output: str) -> None:
    """Write ``text`` to the file ``output``, or print it if ``output`` is empty.

    Raises ConfigError.
    """
    if not output:
        write_document(text)
        return
    try:
        _back_up(Path(output), text.encode())
        Path(output).write_text(text, encoding="utf-8")
    except OSError as error:
        raise ConfigError([Problem(output, f"cannot be written: {error.strerror}")]) from error


def write_secret(path: Path, content: bytes) -> None:
    """Write a file with mode 600.

    Raises ConfigError.

    An existing file is replaced and not overwritten, because another process may have it open, or
    it may be a link to a file that others can read.
    """
    try:
        path.parent.mkdir(exist_ok=True)
        _back_up(path, content)
        replace_file(path, content)
    except OSError as error:
        raise ConfigError([Problem(str(path), f"cannot be written: {error.strerror}")]) from error


def tie_warning(name: str, setting: str, default: int) -> str:
    """Return the warning for a group with the default priority, which other hosts may share."""
    return (
        f"{name} has the default {setting} {default}. "
        "If another member has the same, they still elect one master, "
        f"but maybe another one than before. To choose it, give each host its own {setting}"
    )


def write_report(left: Collection[tuple[Line, str, str]], notes: Iterable[str]) -> int:
    """Print the report, and return the exit code.

    ``left`` contains the warnings: the line, keyword and explanation of each statement that was not
    translated exactly. ``notes`` are general notes, which are printed after the warnings and do
    not affect the exit code.
    """
    count = len({(line, keyword) for line, keyword, _ in left})
    entries = [f"{line.place}: {keyword}: {message}" for line, keyword, message in sorted(left)]
    summaries = {0: "Everything was translated", 1: "1 statement was not translated exactly"}
    summary = summaries.get(count, f"{count} statements were not translated exactly")
    sys.stderr.write("".join(f"{printable(text)}\n" for text in (*entries, *notes, summary)))
    return _EXIT_INCOMPLETE if left else 0


def _back_up(path: Path, new_content: bytes) -> None:
    """Copy a file before its content changes. The copy has mode 600, because it may hold keys."""
    if not path.is_file():
        return
    content = path.read_bytes()
    if content in (b"", new_content):
        return
    candidates = (path.with_name(f"{path.name}.{number}.bak") for number in itertools.count(1))
    backup = next(candidate for candidate in candidates if not candidate.exists())
    backup.touch(mode=0o600, exist_ok=False)
    backup.write_bytes(content)
    sys.stderr.write(printable(f"The previous {path} is now {backup}") + "\n")
