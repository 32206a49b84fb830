"""Decides how soon a node of a large cluster reports a change. It does no IO.

Each report rewrites a whole CarpNode, which costs the API server about 2.4 ms for each kB. Writes
that run together share its processor. So if all nodes report a death at the same moment, all
writes time out, and if all are repeated at once, the server stays jammed for minutes.

A node therefore reports its *own* news at once, and the news that all nodes have in *common* in its
*turn*. The turns of all nodes make up a round, which grows with the number and the size of the
CarpNodes. A node has one turn in each round, so common news never exceed a fixed rate, whatever
happens. The nodes need not agree on anything, because each derives its place in the round from its
name. A report always has the whole status, so own news take the common news along.

Two timeouts in a row show that the server is overloaded, so even own news then wait for the node's
turn. ``News`` has the exception.
"""

import math
import random
from collections.abc import Mapping
from enum import Enum, auto
from typing import Any

from carp_common.large_clusters import LONGEST_TURN_S, SMALL_CLUSTER_NODES
from carp_common.status.fields import PARSE_ERRORS
from carp_common.status.group_report import ClientListState

Status = Mapping[str, Any]

_BUDGET_BYTES_PER_S = 70_000
"""The rate of all common news, which takes about a sixth of a core of the API server."""
_HEAD_START_S = 5.0
"""Common news wait for up to this long before the first turn.

That leaves the API server to the report of a new master, and a short pause needs no report at all.
"""
_CORRECTION_S = 5.0
"""If a reported fault ends within this time, the node says so at once.

Few nodes have had their turn in so short a time. Otherwise they would show a pause of one second
for a whole round.
"""
_HEARTBEAT_BACKOFF = 1.5
"""Each failure delays a heartbeat by this factor, but not beyond the node's turn.

If it waited for its turn, ``kubectl carp status`` would blame a healthy node for minutes after one
failed write.
"""
_CATCH_UP = 0.5
"""When the API server returns, a heartbeat waits for this fraction of the time that it is overdue.

The heartbeats of a cluster fall due evenly, so they then arrive evenly too, at twice their usual
rate. With the backoff alone, most would arrive in the first seconds. One that would wait for more
than a round takes the node's turn.
"""
_TOLERATED_TIMEOUTS = 1
"""One timeout may be a hiccup, and the operator waits for own news for less than a round."""
_COMMON_IN_DETOUR = ("avoidedHosts", "unknownHosts", "translatedServices", "skippedServices")


class News(Enum):
    """The most urgent kind of difference between a status and the stored one."""

    MASTERS = auto()
    """Something from which the operator determines a master. It never waits for a turn."""
    OWN = auto()
    """Anything else that may concern only this node, and dead hosts whose pods the operator marks.

    It waits after a second timeout.
    """
    COMMON = auto()
    """Only what all nodes see, or nothing but the heartbeat."""


class Pacer:
    """Keeps the turns of one node, and the results of its last writes."""

    def __init__(self) -> None:
        self.marks_pods = False
        """Whether the operator waits for the nodes to report a dead host."""
        self._round_began_at = 0.0
        self._turn_at = 0.0
        """The next turn, or the one that has begun and is still unused."""
        self._is_waiting = False
        self._written_at = -math.inf
        self._failed_at = -math.inf
        self._timeouts = 0
        """How many writes in a row have timed out."""
        self._is_answered = True
        """Whether the API server has answered the last probe."""
        self._returned_at = -math.inf
        """When the API server began to answer again after a failed write."""

    def report_at(
        self,
        latest: Status,
        written: Status,
        now: float,
        *,
        node: str,
        round_s: float,
        heartbeat_at: float,
    ) -> float:
        """Return the earliest time at which to replace the status ``written`` with ``latest``."""
        was_waiting = self._is_waiting
        self._is_waiting = False
        if latest == written and now < heartbeat_at:
            self._timeouts = 0  # Nothing is left to repeat.
            return 0.0
        if not round_s or self._may_skip_turn(latest, written, now):
            return 0.0
        self._is_waiting = True
        if not was_waiting:
            self._turn_at = self._next_turn(now + min(_HEAD_START_S, round_s / 10), node, round_s)
        if self._timeouts:
            return self._turn_at
        if heartbeat_at <= self._failed_at <= self._returned_at:
            wait_s = _CATCH_UP * (self._returned_at - heartbeat_at)
            return self._returned_at + wait_s if wait_s < round_s else self._turn_at
        delay_s = max(0.0, self._failed_at - heartbeat_at)
        return min(self._turn_at, heartbeat_at + _HEARTBEAT_BACKOFF * delay_s)

    def _next_turn(self, earliest: float, node: str, round_s: float) -> float:
        # The place is a fraction of the round, so the turns stay apart when the round grows.
        place_s = random.Random(f"turn {node}").random() * round_s  # noqa: S311 - not a secret
        self._round_began_at = earliest - (earliest - self._round_began_at) % round_s
        turn_at = self._round_began_at + place_s
        return turn_at if turn_at >= earliest else turn_at + round_s

    def _may_skip_turn(self, latest: Status, written: Status, now: float) -> bool:
        try:
            news = self._classify(latest, written, now)
        except PARSE_ERRORS:  # Anyone may have edited the stored status.
            news = News.OWN
        return news is News.MASTERS or (news is News.OWN and self._timeouts <= _TOLERATED_TIMEOUTS)

    def _classify(self, latest: Status, written: Status, now: float) -> News:
        if _about_masters(latest) != _about_masters(written):
            return News.MASTERS
        if self.marks_pods and _dead_hosts(latest) != _dead_hosts(written):
            return News.OWN
        if "outdatedView" in written and "outdatedView" not in latest:
            return News.OWN  # The operator would go on to blame a fault that has ended.
        is_recent = now < self._written_at + _CORRECTION_S
        if _own_part(latest) != _own_part(written) or (is_recent and _has_ended(latest, written)):
            return News.OWN
        return News.COMMON

    def follow_api(self, now: float, *, is_answered: bool) -> None:
        """Record whether the API server answers the probes of this node."""
        has_returned = is_answered and not self._is_answered
        self._is_answered = is_answered
        # Only after a failed write, or flapping probes would postpone a report again and again.
        if has_returned and self._failed_at > self._returned_at:
            self._returned_at = now

    def succeeded(self, now: float) -> None:
        """Record that the API server has accepted a report."""
        self._is_waiting = False
        self._timeouts = 0
        self._written_at = now

    def failed(self, now: float, *, has_timed_out: bool) -> None:
        """Record that a write has failed."""
        self._is_waiting = False
        self._failed_at = now
        self._timeouts = self._timeouts + 1 if has_timed_out else 0


def round_of_turns_s(nodes: int, size_bytes: int) -> float:
    """Return the time in which each node has one turn, or 0 if the cluster needs no turns."""
    if nodes <= SMALL_CLUSTER_NODES:
        return 0.0
    return nodes * min(size_bytes / _BUDGET_BYTES_PER_S, LONGEST_TURN_S)


def _about_masters(status: Status) -> tuple[object, ...]:
    """Return what ``carp_operator.groups.masters`` reads."""
    groups = status.get("groups", ())
    return (
        status.get("sidecar"),
        status.get("rollCall"),
        {group["name"]: group.get("since") for group in groups if group["state"] == "Master"},
        {group["name"]: group["master"] for group in groups if "master" in group},
    )


def _own_part(status: Status) -> Status:
    """Return the status without the fields that one event changes on all nodes."""
    detour = status.get("detour", {})
    own_detour = {key: value for key, value in detour.items() if key not in _COMMON_IN_DETOUR}
    return {
        **status,
        "outdatedView": None,
        "groups": [
            {**group, "clientList": _list_fails(group)} for group in status.get("groups", ())
        ],
        "detour": own_detour | {"spread": _spread_outcomes(detour)},
    }


def _list_fails(group: Status) -> bool:
    """Return whether the client list fails. Its other states and its reason follow the master."""
    return bool(group.get("clientList", {}).get("state") == ClientListState.FAILING)


def _spread_outcomes(detour: Status) -> dict[str, tuple[object, ...]]:
    """Return whether each address is spread. Its shares change with every node that comes or goes.

    These values decide the reason of a Service's condition, which a new master must not delay.
    """
    outcomes: dict[str, tuple[object, ...]] = {}
    for entry in detour.get("spread", ()):
        nodes = entry.get("nodes", ())
        serving = sum(bool(node["slots"]) for node in nodes)
        is_spread = serving > 1 or any(node.get("reason") == "NoPod" for node in nodes)
        outcome = is_spread, entry.get("problem"), entry.get("note")
        outcomes |= dict.fromkeys(entry.get("addresses", ()), outcome)
    return outcomes


def _has_ended(latest: Status, written: Status) -> bool:
    """Return whether a host is no longer avoided."""
    return bool(_avoided(written).keys() - _avoided(latest).keys())


def _dead_hosts(status: Status) -> set[str]:
    return {name for name, state in _avoided(status).items() if state == "Dead"}


def _avoided(status: Status) -> dict[str, str]:
    hosts = status.get("detour", {}).get("avoidedHosts", ())
    return {host["name"]: host.get("state") for host in hosts}
