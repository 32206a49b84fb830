"""Reconstructs the last failover of a CARP group from the logs of its members.

In a failover, a backup takes over the virtual addresses because the periodic packets (*adverts*) of
the master have stopped, or the master leaves. ``log_lines.py`` finds the records in the lines of
each member. Only the records about the group are used. The rest is skipped, because other programs
may write to the same log. Each timestamp comes from the clock of the member that logged it. The
text format names no time zone, so we assume that of this host.
"""

import contextlib
import math
from bisect import bisect_left, bisect_right
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from datetime import UTC, datetime
from operator import attrgetter
from typing import Any, NamedTuple

from carp_common.timeline.log_lines import record_in, source_of

# A failover's timeline starts _BEFORE_S before the last advert of the old master, and ends _AFTER_S
# after the takeover.
_BEFORE_S = 2.0
_AFTER_S = 5.0
_RACE_S = 1.0
"""A member that steps down this soon after its takeover has lost a race with another backup, if
one took over at about the same time. Otherwise it has bridged a pause of the master.
"""
_WITHOUT_ADDRESSES = ("BACKUP", "INIT")
_TRANSITION_FIELDS = ("from", "to", "reason", "master", "predecessor", "silent_s", "asked_s")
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
    """Something that a member observed or did during a failover."""

    after_s: float
    """The seconds since the takeover, which are negative for an earlier event."""
    member: str
    text: str
    state: str = ""
    """The state that the member entered, or an empty string if its state did not change."""


@dataclass(frozen=True, slots=True)
class Failover:
    """The timeline of one failover."""

    group: str
    began: datetime
    """When the new master decided to take over, in UTC."""
    master: str
    """The member that took over."""
    reason: str
    moments: tuple[TimelineEvent, ...]
    """The events in chronological order."""
    states: Mapping[str, str]
    """The state of each member before the first event. It is empty if the log does not show it."""
    former_master: str = ""
    """The member that stepped down, if the logs lack the takeover. ``master`` may then be empty."""

    @property
    def headline(self) -> str:
        """What has happened, such as "b took over web"."""
        if not self.former_master:
            return f"{self.master} took over {self.group}"
        successor = f" to {self.master}" if self.master else ""
        return f"{self.former_master} gave up {self.group}{successor}"


class _Record(NamedTuple):
    """One parsed line of a member's log."""

    time: float
    """In seconds since the epoch."""
    member: str
    fields: dict[str, Any]


def last_failover(group: str, logs: Mapping[str, Iterable[str]]) -> Failover | None:
    """Return the last failover of ``group``, or None if the logs contain none.

    ``logs`` maps the name of each member to the lines of its log.
    """
    history = History(group)
    for member, lines in logs.items():
        history.read(member, lines)
    return history.last_failover()


class History:
    """Collects the events of one group from logs. It keeps no lines, so a log may have any size."""

    def __init__(self, group: str) -> None:
        self.groups: set[str] = set()
        """The names of all groups that have events in the logs."""
        self._group = group
        self._records: dict[str, list[_Record]] = {}
        """The records of each member."""
        self._shared_fields: dict[str, dict[str, Any]] = {}
        """Equal events share their fields, because a flapping check can fill a whole log."""

    def read(self, name: str, lines: Iterable[str]) -> bool:
        """Add the log of the member ``name``, and return whether kubecarp has written any of it.

        If the lines name several hosts or pods as their source, each of those is a member.
        """
        is_understood = False
        by_source: dict[str, list[tuple[float, dict[str, Any]]]] = {}
        for line in lines:
            if (is_understood and "event" not in line) or not (fields := record_in(line)):
                continue
            is_understood = True
            if "event" in fields and "group" in fields:
                self.groups.add(str(fields["group"]))
            with contextlib.suppress(KeyError, TypeError, ValueError):
                # An event "host" reports a node as dead or back, and concerns all groups.
                event = fields["event"]
                if event == "host" or (fields["group"] == self._group and event in _EVENTS):
                    time = datetime.fromisoformat(fields["time"]).timestamp()
                    by_source.setdefault(source_of(line), []).append((time, self._needed(fields)))
        if len(by_source.keys() - {""}) < 2:
            self._records.setdefault(name, [])
        for source, events in by_source.items():
            member = source if source and len(by_source.keys() - {""}) > 1 else name
            records = self._records.setdefault(member, [])
            records += (_Record(time, member, fields) for time, fields in events)
        return is_understood

    def _needed(self, fields: dict[str, Any]) -> dict[str, Any]:
        names = ("event", "msg", *(_TRANSITION_FIELDS if fields["event"] == "transition" else ()))
        needed = {name: fields[name] for name in names if name in fields}
        return self._shared_fields.setdefault(repr(needed), needed)

    def last_failover(self) -> Failover | None:
        """Return the last failover in the logs that were read, or None if they contain none."""
        records = [record for of_member in self._records.values() for record in of_member]
        records.sort(key=lambda record: record.time)
        return _last_failover(self._group, list(self._records), records)


def _last_failover(
    group: str, members: Sequence[str], records: Sequence[_Record]
) -> Failover | None:
    move = _last_move(records, is_one_log=len(members) == 1)
    if move is None:
        return None
    events = list(_detection_events(move))
    earliest_s = min((event.after_s for event in events), default=0.0) - _BEFORE_S
    # The records around the takeover become events. Earlier records only show in which state each
    # member was when the timeline begins.
    states = dict.fromkeys(members, "")
    for time, member, fields in records:
        state = str(fields.get("to", "")) if fields["event"] == "transition" else ""
        after_s = time - move.time
        if after_s < earliest_s:
            states[member] = state or states[member]
        elif after_s <= _AFTER_S:
            text = str(fields.get("msg", fields["event"]))
            events.append(TimelineEvent(after_s, member, text, state))
    events.sort(key=lambda event: event.after_s)
    # The message has the form "BACKUP -> MASTER: reason". The reason is used only for display.
    reason = str(move.fields.get("msg", "")).partition(": ")[2]
    began = datetime.fromtimestamp(move.time, UTC)
    if _is_takeover(move):
        return Failover(group, began, move.member, reason, tuple(events), states)
    successor = str(move.fields.get("master") or "")
    return Failover(group, began, successor, reason, tuple(events), states, move.member)


def _last_move(records: Sequence[_Record], *, is_one_log: bool) -> _Record | None:
    """Return the log record of the last takeover, or of the last time that a master stepped down.

    The log of a single member lacks the successor's takeover, so the member's own step down is used
    instead. After a power cut, that record is the member's next start. ``records`` are in
    chronological order.
    """
    next_as_backup: dict[str, _Record] = {}
    outranked_at: dict[str, float] = {}
    takeovers = list(filter(_is_takeover, records))
    for record in reversed(records):
        is_brief = outranked_at.get(record.member, math.inf) - record.time <= _RACE_S
        if _is_takeover(record) and not (
            is_brief and (is_one_log or _has_rival(record, takeovers))
        ):
            step_down = next_as_backup.get(record.member)
            return step_down if step_down and is_one_log else record
        if record.fields.get("to") in _WITHOUT_ADDRESSES:
            next_as_backup[record.member] = record
        if record.fields.get("reason") == "better-master":
            outranked_at[record.member] = record.time
    return next((record for record in reversed(records) if _is_step_down(record)), None)


def _has_rival(takeover: _Record, takeovers: Sequence[_Record]) -> bool:
    """Return whether another member took over at about the same time."""
    first = bisect_left(takeovers, takeover.time - _RACE_S, key=attrgetter("time"))
    last = bisect_right(takeovers, takeover.time + _RACE_S, key=attrgetter("time"))
    return any(other.member != takeover.member for other in takeovers[first:last])


def _is_step_down(record: _Record) -> bool:
    was_master = record.fields.get("from") in ("MASTER", "HANDOVER")
    return was_master and record.fields.get("to") in _WITHOUT_ADDRESSES


def _is_takeover(record: _Record) -> bool:
    transition = (record.fields.get("from"), record.fields.get("to"))
    return record.fields["event"] == "transition" and transition == ("BACKUP", "MASTER")


def _detection_events(takeover: _Record) -> Iterator[TimelineEvent]:
    """Yield events for the last advert of the old master and for the first probe of it.

    Neither has a log line of its own. The record of the takeover says how long ago they were.
    """
    master = takeover.member
    source = takeover.fields.get("predecessor")
    silent_s = takeover.fields.get("silent_s")
    probed_s = takeover.fields.get("asked_s")
    if source and isinstance(silent_s, float):
        yield TimelineEvent(-silent_s, master, f"the last advert of {source} before the takeover")
    if source and isinstance(probed_s, float):
        text = f"an advert is late: asks {source} whether it is alive"
        yield TimelineEvent(-probed_s, master, text)
