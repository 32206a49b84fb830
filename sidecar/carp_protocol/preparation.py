"""A planned handover that waits until the successor has run its program ``prepare``. The master serves meanwhile.

Theory of operation
===================

A master that is about to leave first asks all members who would take over. It chooses the best of those that answer, and asks that one
five times a second whether it is ready. With the first of these questions, the successor starts its program. When the program has ended,
the master bows out to this successor as in any other handover.

Nothing here takes part in an election. If the master dies meanwhile, the best backup takes over at once. A successor of an earlier version
does not know the questions, so a member that has never answered counts as ready after a second.
"""

__all__ = ["PREPARE_LIMIT_S", "Preparation", "SuccessorProgress"]

from dataclasses import dataclass

from .effects import SuccessorReady
from .election import Rank
from .messages import Kind, Message

PREPARE_LIMIT_S = 30.0
"""Seconds after which the master does not wait any longer."""
_ASK_S = 0.2
_SILENCE_S = 1.0
"""The successor is gone, or of an earlier version, if five questions in a row got no answer."""

_COUNTED_S = 2**22
"""48 days. The field in the packet has 32 bits for milliseconds."""


class Preparation:
    """The master's side, from the first question until the result. ``now`` is monotonic and in seconds."""

    def __init__(self, rank: Rank, master_for_s: float, successor_id: int, now: float) -> None:
        """``rank``: the one that the master will have, such as that of a bow-out. ``successor_id``: 0 for the best backup."""
        self.rank = rank
        self.master_for_s = round(master_for_s % _COUNTED_S, 3)
        """How long the master had been master when it began to ask. Answers repeat this number, and a later handover has another one."""
        self.successor_id = successor_id
        self._source = ""
        """The address of the successor, once it has answered."""
        self._candidates: dict[int, Rank] = {}
        self._ask_at, self._silent_at, self._ends_at = now, now + _SILENCE_S, now + PREPARE_LIMIT_S

    def next_timer(self) -> float:
        return min(self._ask_at, self._silent_at, self._ends_at)

    def handle_timer(self, now: float) -> SuccessorReady | None:
        """The result if the time is over. None: ask (again)."""
        if now >= self._ends_at:
            return SuccessorReady(0, f"{self._source} was not ready within {PREPARE_LIMIT_S:g} s")
        if now >= self._silent_at:
            return (
                SuccessorReady(0, f"{self._source} does not answer any more")
                if self._source
                else SuccessorReady(self.successor_id)
            )
        if self._candidates and not self.successor_id:
            ranks = self._candidates.values()
            self.successor_id = min(ranks, key=_preference).sender_id
            self._silent_at = now + _SILENCE_S
        self._ask_at = now + _ASK_S
        return None

    def receive(self, answer: Message, source: str, now: float) -> SuccessorReady | None:
        """The result, if this answer has it."""
        if answer.master_for_s != self.master_for_s:
            return None
        if not self.successor_id:
            self._candidates[answer.rank.sender_id] = answer.rank
        if answer.rank.sender_id != self.successor_id:
            return None
        self._source, self._silent_at = source, now + _SILENCE_S
        if answer.kind is Kind.UNPREPARED:
            return SuccessorReady(0, f"`prepare` failed on {source}; the log there says why")
        return SuccessorReady(self.successor_id) if answer.kind is Kind.PREPARED else None


def _preference(rank: Rank) -> tuple[int, ...]:
    """The order of the election. A member that does not report its fitness has only its demotion against it."""
    return rank.fitness.level if rank.fitness else 0, rank.demotion, rank.advskew, rank.sender_id


@dataclass(slots=True)
class SuccessorProgress:
    """The successor's side: which handover it prepares for, and what it answers."""

    master_id: int
    master_for_s: float | None
    answer: Kind

    def is_for(self, question: Message) -> bool:
        return (self.master_id, self.master_for_s) == (
            question.rank.sender_id,
            question.master_for_s,
        )
