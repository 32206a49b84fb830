"""Reconstructs the last failover of a CARP group from the logs of its members.

In a failover, a backup takes over the virtual addresses because the periodic packets (*adverts*) of
the master have stopped, or the master leaves. The daemon on each member logs one JSON object per
line. Only the records about the group are used. Lines that are not JSON are skipped, because other
programs may write to the same log. Each timestamp comes from the clock of the member that logged
it.
"""

import contextlib
import json
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from datetime import UTC, datetime
from typing import Any, NamedTuple

# A failover's timeline starts _BEFORE_S before the last advert of the old master, and ends _AFTER_S
# after the takeover.
_BEFORE_S = 2.0
_AFTER_S = 5.0
_RACE_S = 1.0
"""A member that steps down this soon after its takeover has lost a race with another backup."""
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
    records = [record for member, lines in logs.items() for record in _parse(group, member, lines)]
    takeovers = [
        record for record in records if _is_takeover(record) and not _lost_race(record, records)
    ]
    if not takeovers:
        return None
    takeover = max(takeovers, key=lambda record: record.time)
    events = list(_detection_events(takeover))
    earliest_s = min((event.after_s for event in events), default=0.0) - _BEFORE_S
    # The records around the takeover become events. Earlier records only show in which state each
    # member was when the timeline begins.
    states = dict.fromkeys(logs, "")
    for time, member, fields in records:
        state = str(fields.get("to", "")) if fields["event"] == "transition" else ""
        after_s = time - takeover.time
        if after_s < earliest_s:
            states[member] = state or states[member]
        elif after_s <= _AFTER_S:
            text = str(fields.get("msg", fields["event"]))
            events.append(TimelineEvent(after_s, member, text, state))
    events.sort(key=lambda event: event.after_s)
    # The message has the form "BACKUP -> MASTER: reason". The reason is used only for display.
    reason = str(takeover.fields.get("msg", "")).partition(": ")[2]
    began = datetime.fromtimestamp(takeover.time, UTC)
    return Failover(group, began, takeover.member, reason, tuple(events), states)


def groups_in(lines: Iterable[str]) -> set[str]:
    """Return the names of the groups that appear in a log."""
    groups = set()
    for line in lines:
        _, brace, rest = line.partition("{")
        with contextlib.suppress(KeyError, ValueError, RecursionError):
            groups.add(str(json.loads(brace + rest)["group"]))
    return groups


def _parse(group: str, member: str, lines: Iterable[str]) -> Iterator[_Record]:
    """Yield the records about the group, and those that report a host as dead or back."""
    for line in lines:
        _, brace, rest = line.partition("{")  # A container runtime may have prefixed a timestamp.
        try:
            fields = json.loads(brace + rest)
            event = fields["event"]
            if event == "host" or (fields["group"] == group and event in _EVENTS):
                yield _Record(datetime.fromisoformat(fields["time"]).timestamp(), member, fields)
        except (KeyError, TypeError, ValueError, RecursionError):
            continue


def _is_takeover(record: _Record) -> bool:
    transition = (record.fields.get("from"), record.fields.get("to"))
    return record.fields["event"] == "transition" and transition == ("BACKUP", "MASTER")


def _lost_race(takeover: _Record, records: Iterable[_Record]) -> bool:
    """Return whether the member stepped down at once, because a better one took over as well."""
    return any(
        record.member == takeover.member
        and 0 <= record.time - takeover.time <= _RACE_S
        and record.fields.get("reason") == "better-master"
        for record in records
    )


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
