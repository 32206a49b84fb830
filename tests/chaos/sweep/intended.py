"""Lists where clients fare worse than with an earlier release on purpose."""

import math
from collections.abc import Callable
from typing import NamedTuple

from chaos.connections.plan import SETUPS, Step
from chaos.sweep.cells import SHORT_S, Cell
from chaos.sweep.costs import Costs


class Difference(NamedTuple):
    """One decision, and its price."""

    releases: tuple[str, ...]
    """The releases that did better."""
    applies: Callable[[Cell], bool]
    allowance: Costs
    """By how much each cost may be higher. Anything more is still reported."""
    reason: str


_LOST_CARRIERS = ("link-down", "uplink-down", "interface-down", "blocked-port", "flap", "switch-restart")
_SILENCES = ("pause", "cut", "hang", "reboot", "death", *_LOST_CARRIERS)
_ALL_CONNECTIONS = Costs(lost_older=math.inf, lost_newer=math.inf, silent_hang_s=math.inf)
"""A sync group wakes no silent client by default, so such a client of a lost connection hangs."""


def _hits_master(cell, faults):
    return cell.step.victim == "master" and cell.step.fault in faults


def _waits_for_dead_time(cell):
    return bool(cell.traits & {"hook", "imported"}) and _hits_master(cell, _SILENCES)


def _is_brief(cell):
    return cell.step.lasts_s <= SHORT_S and cell.step.fault not in ("death", "reboot", "interface-down")


INTENDED = (
    Difference(
        ("0.6.0",),
        lambda cell: _waits_for_dead_time(cell) and not _is_brief(cell),
        Costs(outage_s=2.7, hang_s=2.7),
        "A group with a hook, or an imported one, replaces a silent master after its dead time, as keepalived does.",
    ),
    Difference(
        ("0.6.0",),
        lambda cell: _waits_for_dead_time(cell) and _is_brief(cell),
        Costs(outage_s=SHORT_S, hang_s=SHORT_S),
        "Such a group sits out a brief fault, so that a pause runs no hook and costs no connection.",
    ),
    Difference(
        ("0.6.0",),
        lambda cell: _waits_for_dead_time(cell) and "three" in cell.traits,
        Costs(silent_hang_s=1.0),
        "Its successor wakes silent clients one advert later, because a third member may still hear the master.",
    ),
    Difference(
        ("0.6.0",),
        lambda cell: _waits_for_dead_time(cell) and cell.step == Step("reboot", "master", SHORT_S),
        Costs(silent_hang_s=8.0),
        "It does not miss a master that boots within the dead time, so only TCP keep-alive reveals the lost clients.",
    ),
    Difference(
        ("0.6.0",),
        lambda cell: bool(SETUPS[cell.setup].gateway) and _hits_master(cell, _SILENCES),
        Costs(hang_s=3.0),
        "A new gateway holds the resets of forwarded connections for reset_after, so that they survive a pause.",
    ),
    Difference(
        ("0.6.0",),
        lambda cell: "hook" in cell.traits and _hits_master(cell, _LOST_CARRIERS),
        _ALL_CONNECTIONS._replace(hook_calls=2),
        "A master that loses its carrier calls its hook at once and does not return, so that no service runs twice.",
    ),
    Difference(
        ("0.6.0",),
        lambda cell: _hits_master(cell, ["flap"]),
        _ALL_CONNECTIONS._replace(outage_s=3.0, hang_s=3.0),
        "A master returns at most twice in a minute, because each return costs the connections of its successor.",
    ),
    Difference(
        ("0.6.0",),
        lambda cell: bool(cell.step.service) and _is_brief(cell),
        Costs(hang_s=2.0, silent_hang_s=2.0),
        "A master whose health check does not pass does not return, so its clients wait for reset_after.",
    ),
)


def differences(cell, release):
    """Return the intended differences from a release that apply to a cell."""
    return [one for one in INTENDED if release in one.releases and one.applies(cell)]
