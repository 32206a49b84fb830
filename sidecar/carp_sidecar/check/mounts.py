"""Finds the lines of a user's scripts that mount a disk, which the sandbox forbids.

This module does no IO.
"""

import re
from collections.abc import Iterator, Sequence

from carp_sidecar.check.script_files import ScriptLine, without_messages

_CHANGES_DISK = re.compile(
    r"""
    (?<![\w.$-]) (?:
        # Without a path or -a, `mount` only lists what is mounted.
        (?P<mount> u?mount(?:\.\w+)? ) (?= ["',]* \s (?: [^;&|<>`)]* \s )? ["']? (?: [/$] | -a\b ) )
        | (?P<drbd> drbdadm|drbdsetup ) (?= [^;&|]* \b (?:primary|secondary|up|down) \b )
    )
    """,
    re.VERBOSE,
)
_FOR_MOUNT = (
    "give the disk a mount unit, and run `systemctl start` or `stop` on it, "
    "or install /usr/share/kubecarp/unrestricted.conf"
)
_FOR_DRBD = (
    "move that into a unit which the script starts with `systemctl`, "
    "or install /usr/share/kubecarp/unrestricted.conf"
)


def mount_notes(lines: Sequence[ScriptLine]) -> Iterator[str]:
    """Yield a message for each line that mounts a disk or changes its role in DRBD."""
    for place, text in lines:
        if match := _CHANGES_DISK.search(without_messages(text)):
            remedy = _FOR_MOUNT if match["mount"] else _FOR_DRBD
            yield f"{place} runs {match[0]}, which the systemd unit forbids; {remedy}"
