"""Shows whether a condition has lasted long enough to act on it. It reads no clock."""

from collections.abc import Hashable, Mapping


class Debouncer:
    """Times the conditions that its owner finds in successive rounds.

    In each round, ask about every condition that holds. A condition that one round omits has ended,
    so its wait begins again if it returns::

        debouncer = debouncer.next_round()
        lasting = [fault for fault in faults if debouncer.has_lasted(fault, 30.0, now)]
    """

    def __init__(self, earlier: Mapping[Hashable, float] | None = None) -> None:
        self._earlier = earlier or {}
        self.deadlines: dict[Hashable, float] = {}
        """When each condition of this round will have lasted long enough."""

    def next_round(self) -> "Debouncer":
        """Return the debouncer for the next round. This one stays as it is."""
        return Debouncer(self.deadlines)

    def has_lasted(self, condition: Hashable, wait_s: float, now: float) -> bool:
        """Record that the condition holds, and return whether it has held for ``wait_s``."""
        self.deadlines[condition] = self._earlier.get(condition, now + wait_s)
        return now >= self.deadlines[condition]

    def forget(self, condition: Hashable) -> None:
        """Let the wait of a condition begin again in the next round."""
        self.deadlines.pop(condition, None)

    def next_at(self, now: float) -> float | None:
        """Return when the next wait ends, or None if no condition is still waiting."""
        return min((at for at in self.deadlines.values() if at > now), default=None)
