"""Reconstructs the last failover of a group from the logs of its members.

The log of each sidecar has one JSON object per line. Only lines about the group count. Lines that are no JSON are skipped, because other
programs may write to the same log. The times are those of each member's own clock.
"""

__all__ = ["Failover", "TimelineEvent", "groups_in", "last_failover"]

import contextlib
import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any

_BEFORE_S, _AFTER_S = 2.0, 5.0
"""What happened this long before the last advert of the old master, and this long after the takeover, belongs to the failover."""
_RACE_S = 1.0
"""A member that steps down this soon after it took over has lost a race."""
_EVENTS = frozenset(
    {
        "address-conflict",
        "demotion",
        "health",
        "link",
        "master",
        "race",
        "serving",
        "split-brain",
        "transition",
    }
)


@dataclass(frozen=True, slots=True)
class TimelineEvent:
    """Something that a member saw or did. ``after_s``: seconds since the takeover, negative before it."""

    after_s: float
    member: str
    text: str
    state: str = ""
    """The state of the member from this moment on; empty if it did not change."""


@dataclass(frozen=True, slots=True)
class Failover:
    """``began``: when the new master decided to take over, in UTC. ``moments`` are in the order of their times.

    ``states``: of each member before the first moment; empty if its log does not show it.
    """

    group: str
    began: datetime
    master: str
    reason: str
    moments: tuple[TimelineEvent, ...]
    states: Mapping[str, str]


def last_failover(group: str, logs: Mapping[str, Iterable[str]]) -> Failover | None:
    """The last failover of ``group`` in the ``logs`` of its members; None if they have none."""
    changes = [
        (at, member, change)
        for member, lines in logs.items()
        for at, change in _changes(group, lines)
    ]
    takeovers = [
        (at, member, change)
        for at, member, change in changes
        if _is_takeover(change) and not _was_race(at, member, change, changes)
    ]
    if not takeovers:
        return None
    began, master, takeover = max(takeovers, key=lambda one: one[0])
    moments = list(_silence(master, takeover))
    earliest_s = min((moment.after_s for moment in moments), default=0.0) - _BEFORE_S
    # Changes around the takeover are the moments. Earlier ones only show in which state each member was when these begin.
    states = dict.fromkeys(logs, "")
    for at, member, change in changes:
        state = str(change.get("to", "")) if change["event"] == "transition" else ""
        after_s = at - began
        if after_s < earliest_s:
            states[member] = state or states[member]
        elif after_s <= _AFTER_S:
            moments.append(
                TimelineEvent(after_s, member, str(change.get("msg", change["event"])), state)
            )
    moments.sort(key=lambda moment: moment.after_s)
    # The sentence is "BACKUP -> MASTER: why". We only show its end, and decide nothing by it.
    reason = str(takeover.get("msg", "")).partition(": ")[2]
    return Failover(
        group, datetime.fromtimestamp(began, UTC), master, reason, tuple(moments), states
    )


def groups_in(lines: Iterable[str]) -> set[str]:
    """The groups of which a log has events."""
    groups = set()
    for line in lines:
        _, brace, rest = line.partition("{")
        with contextlib.suppress(KeyError, ValueError, RecursionError):
            groups.add(str(json.loads(brace + rest)["group"]))
    return groups


def _changes(group: str, lines: Iterable[str]) -> Iterator[tuple[float, dict[str, Any]]]:
    """The lines about the group and about avoided hosts, each with its time in seconds since the epoch."""
    for line in lines:
        _, brace, rest = line.partition("{")  # a container runtime may have put the time in front
        try:
            change = json.loads(brace + rest)
            if change["event"] == "host" or (
                change["group"] == group and change["event"] in _EVENTS
            ):
                yield datetime.fromisoformat(change["time"]).timestamp(), change
        except (KeyError, TypeError, ValueError, RecursionError):
            continue


def _is_takeover(change: Mapping[str, Any]) -> bool:
    return change["event"] == "transition" and (change.get("from"), change.get("to")) == (
        "BACKUP",
        "MASTER",
    )


def _was_race(
    at: float,
    member: str,
    _: Mapping[str, Any],
    changes: Iterable[tuple[float, str, Mapping[str, Any]]],
) -> bool:
    """Whether the member stepped down a moment later, because a better one took over at the same time."""
    return any(
        one == member and 0 <= when - at <= _RACE_S and change.get("reason") == "better-master"
        for when, one, change in changes
    )


def _silence(master: str, takeover: Mapping[str, Any]) -> Iterator[TimelineEvent]:
    """The last advert of the old master and the first question to it, from the fields of the transition."""
    source, silent_s, asked_s = (
        takeover.get(name) for name in ("predecessor", "silent_s", "asked_s")
    )
    if source and isinstance(silent_s, float):
        yield TimelineEvent(-silent_s, master, f"the last advert of {source} before the takeover")
    if source and isinstance(asked_s, float):
        yield TimelineEvent(
            -asked_s, master, f"an advert is late: asks {source} whether it is alive"
        )
