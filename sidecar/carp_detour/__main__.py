"""The command line of ``carp-detour`` and ``python -m carp_detour``.

The agent (``carp-agent``), another container of the same pod, describes the cluster to it through
files in a shared folder.
"""

import argparse
import gc
import os
import signal
import sys
from pathlib import Path

from carp_common.runtime.logs import LEVELS, Log
from carp_common.runtime.output import printable
from carp_detour import __version__
from carp_detour.avoid.proxy_lag import ProxyLag
from carp_detour.avoid.retrier import Retrier
from carp_detour.avoid.translator import Translator
from carp_detour.background import BackgroundParts
from carp_detour.egress.part import EgressPart
from carp_detour.forward.drainer import Drainer
from carp_detour.forward.spreader import Spreader
from carp_detour.liveness.hosts import RESET_AFTER_S
from carp_detour.loop import DetourLoop
from carp_detour.part import Part
from carp_detour.reset.resetter import Resetter
from carp_detour.reset.waker import Waker
from carp_protocol.settings.durations import parse_limit_s

_DESCRIPTION = (
    "Routes new connections of Services around dead hosts, keeps open ones alive when an address "
    "moves, and spreads them over the nodes. It runs beside carp-agent on each node, and needs "
    "the capabilities NET_ADMIN and NET_RAW."
)
_THREAD_SWITCH_S = 0.0005
"""How long the prober thread waits for the interpreter lock while the main thread computes.

The prober thread pings the other nodes. It waits once per packet, so Python's default of 5 ms is
too long.
"""


def _parts(folder: Path, control_socket: str, reset_after_s: float) -> list[Part]:
    """Create the objects that each implement one feature, the most urgent one first."""
    translator = Translator(cleans=False)
    drainer = Drainer(folder)
    waker = Waker(drainer, control_socket, reset_after_s)
    connections = BackgroundParts("connections", [translator.cleaner, Resetter(translator)])
    urgent: list[Part] = [translator, Spreader(), drainer, waker, EgressPart(folder)]
    return [*urgent, ProxyLag(), connections, Retrier()]


def build_parser() -> argparse.ArgumentParser:
    """Return the parser of the command line."""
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
    run.add_argument(
        "--control-socket",
        metavar="PATH",
        default="",
        help="the control socket of the sidecar, which knows all clients of its addresses; "
        "without it, clients that have sent nothing for ten minutes may miss a node's death",
    )
    reset_after_help = (
        "reset the connections that depend on a host which has been silent for so long, or Never; "
        f"the resetAfter of a group overrides it (default: {RESET_AFTER_S:g}s)"
    )
    run.add_argument(
        "--reset-after",
        metavar="DURATION",
        type=_reset_after_s,
        default=RESET_AFTER_S,
        help=reset_after_help,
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
    try:
        return parse_limit_s(text)
    except ValueError:
        raise argparse.ArgumentTypeError(
            f"{printable(text)} is no duration; write a number with its unit, such as 3s or 1m, "
            "or Never"
        ) from None


def main() -> int:
    """Run the command, and return the exit code."""
    arguments = build_parser().parse_args()
    log = Log(arguments.log_level, name="carp_detour")
    parts = _parts(arguments.folder, arguments.control_socket, arguments.reset_after)
    loop = DetourLoop(arguments.folder, parts, log, arguments.reset_after)
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        signal.signal(signal_number, lambda *_: loop.stop())
    os.umask(0o022)  # The agent reads the status as another user.
    sys.setswitchinterval(_THREAD_SWITCH_S)
    gc.freeze()
    return loop.run()


if __name__ == "__main__":
    sys.exit(main())
