"""``carp-sidecar import``: reads a configuration of keepalived, and writes one for kubecarp."""

__all__ = ["NO_INSTANCE", "NoInstance", "convert", "import_keepalived", "import_text"]

import glob
import os
import socket
from argparse import Namespace
from collections.abc import Iterator
from pathlib import Path

from carp_common.output import printable
from carp_common.user_files import read_text
from carp_protocol.user_text import odd_characters
from carp_sidecar.importer.output import tie_warning, write_configuration, write_report
from carp_sidecar.importer.toml import write_groups
from carp_sidecar.keepalived.expansion import MAX_CHARACTERS, Line, NotKeepalived, ReadFiles, expand
from carp_sidecar.keepalived.groups import KEY_FILE
from carp_sidecar.keepalived.report import Report
from carp_sidecar.keepalived.statements import parse
from carp_sidecar.keepalived.translation import translate

NO_INSTANCE = "has no vrrp_instance, so there is nothing to translate"

_HEAD = f"""\
# Made from {{file}} by carp-sidecar import.
# All hosts need the same key. Make it on one of them, and copy it to the others:
#   (umask 077; carp-sidecar key > {KEY_FILE})

"""


class NoInstance(NotKeepalived):
    """Nothing is wrong with the text, but it has no ``vrrp_instance``. It may be the file of another program."""

    def __init__(self, file: str) -> None:
        super().__init__(file, NO_INSTANCE)


def convert(file: str, text: str, *, host: str, read_files: ReadFiles) -> tuple[str, Report]:
    """The new configuration, and what it leaves out. No IO. Raises NotKeepalived."""
    report = Report()
    unread: list[tuple[Line, str]] = []
    lines = list(
        expand(file, text, host=host, read_files=read_files, unread=unread)
    )  # This checks all limits before the slower steps.
    if not any("vrrp_instance" in line.text for line in lines):
        raise _why_no_instance(
            file, unread
        )  # The instances may be in a folder that could not be read.
    for line, why in unread:
        report.leave(line, "include", why)
    statements, unmatched = parse(lines)
    not_ascii = [line for line in lines if not line.text.isascii()]
    odd = [(line, why) for line in not_ascii for _, why in odd_characters(line.text)]
    for line, why in odd:
        report.leave(line, "statement", why)
    for line in unmatched:
        report.leave(
            line, "brace", "It has no partner, so keepalived may read this file in another way"
        )
    groups = translate(statements, report)
    if not groups:
        raise _why_no_instance(
            file, odd
        )  # An invisible character may have made another word of the keyword.
    return _HEAD.format(file=printable(file)) + write_groups(groups), report


def _why_no_instance(file: str, causes: list[tuple[Line, str]]) -> NotKeepalived:
    """The first of the possible ``causes`` helps the user more than the bare fact."""
    if not causes:
        return NoInstance(file)
    line, why = causes[0]
    return NotKeepalived(line.place, why)


def import_keepalived(arguments: Namespace) -> int:
    """Write the new configuration, and list what it leaves out. Returns 1 if there is anything, else 0. Raises ConfigError."""
    return import_text(read_text(arguments.file, MAX_CHARACTERS), arguments)


def import_text(text: str, arguments: Namespace) -> int:
    """The same for a file that was read already. A pipe can be read only once."""
    host = arguments.config_id or socket.gethostname().partition(".")[0]
    toml, report = convert(arguments.file, text, host=host, read_files=_read_files)
    write_configuration(toml, arguments.output)
    remarks = [f"kubecarp does not need: {', '.join(report.unneeded)}"] if report.unneeded else []
    remarks += [
        tie_warning(name, "priority", priority)
        for name, priority in report.default_priorities.items()
    ]
    return write_report(report.left, remarks)


def _read_files(pattern: str) -> Iterator[tuple[str, str]]:
    paths = [path for path in sorted(glob.glob(pattern)) if Path(path).is_file()]  # noqa: PTH207  the pattern may be absolute
    if not paths:  # To glob, a folder that is missing or forbidden looks like an empty one.
        folder = next(
            (parent for parent in Path(pattern).parents if not glob.has_magic(str(parent))), Path()
        )
        os.scandir(folder).close()
    return ((path, read_text(path, MAX_CHARACTERS)) for path in paths)
