"""Entry point of ``carp-detour`` and ``python -m carp_detour``."""

__all__ = ["build_parser", "main"]

import argparse
import contextlib
import gc
import os
import signal
import sys
from pathlib import Path

from carp_common.logs import LEVELS, Log
from carp_common.output import printable
from carp_detour import __version__
from carp_detour.drainer import Drainer
from carp_detour.loop import DetourLoop
from carp_detour.part import Part
from carp_detour.plan.hosts import RESET_AFTER_S
from carp_detour.resetter import Resetter
from carp_detour.spreader import Spreader
from carp_detour.translator import Translator
from carp_protocol.durations import parse_duration_s

_DESCRIPTION = """Leads new connections of Services around dead hosts, keeps open ones alive when an address moves, and spreads
them over the nodes. It runs beside carp-agent on each node, and needs the capabilities NET_ADMIN and NET_RAW."""
_SHORTEST_RESET_S = 1.0
"""An idle client could not be told from a waiting one any sooner."""
_SWITCH_S = 0.0005
"""While the loop computes, the prober waits this long after each packet.

Python's default is 5 ms.
"""


def _parts(folder: Path) -> list[Part]:
    """The most urgent one comes first."""
    translator = Translator()
    return [translator, Spreader(), Drainer(folder), Resetter(translator)]


def build_parser() -> argparse.ArgumentParser:
    """The parser."""
    parser = argparse.ArgumentParser("carp-detour", description=_DESCRIPTION)
    parser.add_argument("--version", action="version", version=f"carp-detour {__version__}")
    commands = parser.add_subparsers(
        dest="command", metavar="COMMAND", required=True, title="commands"
    )
    run = commands.add_parser("run", help="run in the foreground until SIGTERM or SIGINT")
    run.add_argument(
        "--folder",
        required=True,
        type=_folder,
        help="the folder that `carp-agent run --detour-folder` names",
    )
    text = (
        "reset the clients that wait for a host which has been silent for so long (default: "
        f"{RESET_AFTER_S:g}s)"
    )
    run.add_argument(
        "--reset-after", metavar="DURATION", type=_reset_after_s, default=RESET_AFTER_S, help=text
    )
    run.add_argument("--log-level", choices=tuple(LEVELS), default="info", help="(default: info)")
    return parser


def _folder(text: str) -> Path:
    if not (os.access(text, os.W_OK | os.X_OK) and Path(text).is_dir()):
        raise argparse.ArgumentTypeError(
            f"{printable(text)} is no folder that this user can write to; create it, or give "
            "another one"
        )
    return Path(text)


def _reset_after_s(text: str) -> float:
    with contextlib.suppress(ValueError):
        if (seconds := parse_duration_s(text)) >= _SHORTEST_RESET_S:
            return seconds
    raise argparse.ArgumentTypeError(
        f"{printable(text)} is no duration of 1s or more; write a number with its unit, such as "
        "3s or 1m"
    )


def main() -> int:
    """Run one command; the exit code."""
    arguments = build_parser().parse_args()
    log = Log(arguments.log_level, name="carp_detour")
    loop = DetourLoop(arguments.folder, _parts(arguments.folder), log, arguments.reset_after)
    for number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(number, lambda *_: loop.stop())
    os.umask(0o022)  # The agent reads the status as another user.
    sys.setswitchinterval(_SWITCH_S)
    gc.freeze()
    return loop.run()


if __name__ == "__main__":
    sys.exit(main())
