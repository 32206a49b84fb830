"""Lists where clients fare worse than with an earlier release on purpose."""

import math
from typing import NamedTuple

from chaos.connections.plan import SETUPS
from chaos.sweep.cells import SHORT_S
from chaos.sweep.costs import Costs


class Price(NamedTuple):
    """By how much the costs of some faults of the master may be higher. Anything more is still reported."""

    faults: tuple[str, ...]
    allowance: Costs
    needs: tuple[str, ...] = ()
    """The words of ``_properties`` that a cell must have."""


class Difference(NamedTuple):
    """One decision, the releases that did better without it, and what it costs."""

    reason: str
    releases: tuple[str, ...]
    prices: list[Price]


_LOST_CARRIERS = ("link-down", "uplink-down", "interface-down", "blocked-port", "flap", "switch-restart")
_SILENCES = ("pause", "cut", "hang", "reboot", "death", *_LOST_CARRIERS)
_LOST = Costs(lost_older=math.inf, lost_newer=math.inf, silent_hang_s=math.inf)
"""The master's connections end. A sync group wakes no silent client by default, so that wait has no limit."""

INTENDED = (
    Difference(
        "A group with a hook, or an imported one, waits for its dead time as keepalived does, "
        "so that a pause runs no hook and costs no connection.",
        ("0.6.0",),
        [
            Price(_SILENCES, Costs(outage_s=2.7, hang_s=2.7), ("dead-time", "long")),
            Price(_SILENCES, Costs(outage_s=1, hang_s=1), ("dead-time", "brief")),
            # A third member may still hear the master, and says so after the next advert.
            Price(_SILENCES, Costs(silent_hang_s=1), ("dead-time", "three")),
            # No backup misses a master that boots this quickly, so only TCP keep-alive reveals its lost clients.
            Price(("reboot",), Costs(outage_s=2, hang_s=2, silent_hang_s=8), ("dead-time", "brief")),
            # No backup has taken over, so the master continues until its check fails.
            Price(
                ("link-down", "pause"),
                Costs(lost_newer=2, silent_hang_s=5, unfit_s=1),
                ("dead-time", "brief", "broken-service"),
            ),
            # With one advert a second, two masters take turns more slowly, and find each other later.
            Price(("cut-pair",), Costs(lost_newer=2, silent_hang_s=4), ("dead-time", "long")),
            # Preemption waits for the next of those adverts.
            Price(("demotion",), Costs(lost_newer=2, silent_hang_s=1), ("hook", "preemption")),
            # The longer outage makes TCP back off once more.
            Price(("switch-restart",), Costs(hang_s=6), ("hook", "long")),
        ],
    ),
    Difference(
        "A new gateway holds the resets of forwarded connections for reset_after, so that they survive a pause.",
        ("0.6.0",),
        [Price((*_SILENCES, "cut-pair"), Costs(hang_s=3), ("gateway",))],
    ),
    Difference(
        "A master with a hook does not return after a lost carrier or a long silence, so that no service runs twice.",
        ("0.6.0",),
        [
            Price(_LOST_CARRIERS, _LOST._replace(hook_calls=2), ("hook",)),
            Price(("hang",), _LOST._replace(hook_calls=1), ("hook", "long")),
        ],
    ),
    Difference(
        "A master returns at most twice in a minute, because each return costs the connections of its successor.",
        ("0.6.0",),
        [Price(("flap",), _LOST._replace(outage_s=3, hang_s=3))],
    ),
    Difference(
        "A host without its service or its default route does not take the address back, so its connections end.",
        ("0.6.0", "0.7.0"),
        [
            Price(("interface-down",), _LOST._replace(hang_s=2.5), ("brief",)),
            # It preempts when the route is back, by which time its successor has more clients.
            Price(("interface-down",), Costs(lost_newer=8), ("preemption", "sync")),
            Price(("link-down", "pause"), Costs(hang_s=2.5, silent_hang_s=2), ("broken-service", "brief")),
            # Only that host could tell the silent clients of a sync group that its server has stopped.
            Price(("link-down", "pause"), Costs(silent_hang_s=math.inf), ("broken-service", "hook", "sync")),
        ],
    ),
    Difference(
        "A hook gets MASTER only when the host has all addresses of its sync group, so that a server can bind to them.",
        ("0.6.0", "0.7.0"),
        [Price(("uplink-down",), Costs(outage_s=3), ("hook",))],
    ),
    Difference(
        "A gateway that has forwarded for reset_after keeps the address and its new connections, "
        "so those of a master that was cut off for longer end.",
        ("0.6.0", "0.7.0"),
        [Price(("cut", "cut-pair", "uplink-down"), _LOST._replace(lost_newer=0), ("gateway", "interface-mac", "long"))],
    ),
    Difference(
        "A master serves as soon as its carrier is back, so its clients meet each failure of a flapping carrier.",
        ("0.7.0",),
        [
            Price(("flap",), Costs(lost_newer=3)),
            Price(("flap",), Costs(outage_s=2), ("gateway", "hook", "preemption")),
        ],
    ),
    Difference(
        "Forwarded traffic is contact, so a backup gateway counts the returns too, and does not stand in a third time.",
        ("0.7.0",),
        [Price(("flap",), Costs(outage_s=2, lost_newer=8), ("gateway", "interface-mac"))],
    ),
)


def allowances(cell, release):
    """Return by how much the intended differences from a release may raise the costs of a cell."""
    if cell.step.victim != "master":
        return []
    prices = [price for one in INTENDED if release in one.releases for price in one.prices]
    return [one.allowance for one in prices if cell.step.fault in one.faults and _properties(cell) >= set(one.needs)]


def _properties(cell):
    """Return the traits of a cell, and further words that describe it."""
    words = set(cell.traits)
    words.add("brief" if 0 < cell.step.lasts_s <= SHORT_S else "long")
    if cell.traits & {"hook", "imported"}:
        words.add("dead-time")
    if SETUPS[cell.setup].gateway:
        words.add("gateway")
    if cell.step.service:
        words.add("broken-service")
    return words
