"""Slows the operator down when another controller keeps undoing its writes.

The operator writes only what differs from its plan. So if it has to repeat its last successful
write, somebody has undone that write. A person may do that once, as with ``kubectl replace``. A
controller does it every time, and each write by either side wakes every watcher in the cluster. So
repeated writes get an exponential backoff.
"""

from collections.abc import Hashable
from dataclasses import dataclass

_FREE_REPEATS = 2
"""How often a write is repeated without a pause."""
_FIRST_PAUSE_S = 10.0
_LONGEST_PAUSE_S = 300.0
_FORGET_S = 2 * _LONGEST_PAUSE_S
"""How long a write is remembered. If it needs no repetition in this time, nobody is undoing it."""


@dataclass(slots=True)
class _LastWrite:
    content: object
    time: float
    repeats: int = 0
    pause_s: float = 0.0


class UndoneWrites:
    """Remembers the last write to each ``place``, which identifies one part of one object."""

    def __init__(self) -> None:
        self._last: dict[Hashable, _LastWrite] = {}
        """The oldest write comes first."""

    def wait_s(
        self, place: Hashable, content: object, now: float, longest_s: float = _LONGEST_PAUSE_S
    ) -> float:
        """Return how long this write has to wait. A write with new content never waits."""
        last = self._last.get(place)
        if last is None or last.content != content:
            return 0.0
        # The clock may have been set back, which must not lengthen the pause.
        return max(0.0, min(last.pause_s, longest_s) - abs(now - last.time))

    def note(self, place: Hashable, content: object, now: float) -> bool:
        """Record a successful write. Return True once for each conflict, when the pauses begin."""
        self._forget(now)
        before = self._last.pop(place, None)
        last = _LastWrite(content, now)
        if before is not None and before.content == content:
            last.repeats = before.repeats + 1
            if last.repeats >= _FREE_REPEATS:
                last.pause_s = min(_LONGEST_PAUSE_S, 2 * before.pause_s or _FIRST_PAUSE_S)
        self._last[place] = last
        return last.repeats == _FREE_REPEATS

    def _forget(self, now: float) -> None:
        while self._last:
            place, oldest = next(iter(self._last.items()))
            if now - oldest.time < _FORGET_S:
                return
            del self._last[place]


def undone_note(what: str) -> str:
    """Build the message of the Event that reports that another program keeps undoing ``what``."""
    return (
        f"another program keeps undoing {what}, so kubecarp repeats its write after pauses of up "
        f"to {_LONGEST_PAUSE_S / 60:g} minutes; let that program ignore what kubecarp writes"
    )
