"""Delays a planned handover until the successor has run its ``prepare`` program.

The user configures the program, for example to start a service. The master keeps serving while it
runs.

Theory of operation
===================

A master that is about to leave first asks all members whether they would take over. It chooses the
best member that answers, and polls it five times a second. The first poll makes the successor start
its program. When the program has exited, the master hands over to this successor as in any other
handover.

None of this affects the election. If the master dies in the meantime, the best backup takes over at
once. A successor that stops answering counts as ready after one second, so that it cannot hold up
the handover.
"""

from dataclasses import dataclass

from carp_protocol.effects import SuccessorReady
from carp_protocol.packets.messages import Kind, Message
from carp_protocol.rank import Rank

PREPARE_LIMIT_S = 30.0
"""How long the master waits at most for the successor."""
_POLL_S = 0.2
_ANSWER_TIMEOUT_S = 1.0
"""After five unanswered polls, the successor is gone."""

_MASTER_AGE_MODULUS_S = 2**22
"""``master_for_s`` wraps around after about 48 days, so that it fits 32 bits of milliseconds."""


class Preparation:
    """The master's side of one preparation.

    ``now`` is a reading of a monotonic clock in seconds.
    """

    def __init__(self, rank: Rank, master_for_s: float, successor_id: int, now: float) -> None:
        """Begin to prepare ``successor_id``, or the best backup if that is 0.

        ``rank`` is the standing in the election that the master will have when it hands over.
        """
        self.rank = rank
        self.master_for_s = round(master_for_s % _MASTER_AGE_MODULUS_S, 3)
        """For how long the master had been master at the start.

        Answers repeat this value, which distinguishes them from the answers in another handover.
        """
        self.successor_id = successor_id
        self._source: str | None = None
        """The address of the successor, once it has answered."""
        self._candidates: dict[int, Rank] = {}
        self._poll_at = now
        self._timeout_at = now + _ANSWER_TIMEOUT_S
        self._ends_at = now + PREPARE_LIMIT_S

    def next_timer(self) -> float:
        """Return when ``handle_timer`` is due."""
        return min(self._poll_at, self._timeout_at, self._ends_at)

    def handle_timer(self, now: float) -> SuccessorReady | None:
        """Return the result after a timeout, or None if the caller should send the next poll."""
        if now >= self._ends_at:
            successor = self._source or ""
            return SuccessorReady(0, f"{successor} was not ready within {PREPARE_LIMIT_S:g} s")
        if now >= self._timeout_at:
            if self._source:
                return SuccessorReady(0, f"{self._source} does not answer any more")
            return SuccessorReady(self.successor_id)
        if self._candidates and not self.successor_id:
            ranks = self._candidates.values()
            self.successor_id = min(ranks, key=_preference).sender_id
            self._timeout_at = now + _ANSWER_TIMEOUT_S
        self._poll_at = now + _POLL_S
        return None

    def receive(self, answer: Message, source: str, now: float) -> SuccessorReady | None:
        """Handle an answer, and return the result if the preparation has ended."""
        if answer.master_for_s != self.master_for_s:
            return None
        if not self.successor_id:
            self._candidates[answer.rank.sender_id] = answer.rank
        if answer.rank.sender_id != self.successor_id:
            return None
        self._source = source
        self._timeout_at = now + _ANSWER_TIMEOUT_S
        if answer.kind is Kind.UNPREPARED:
            return SuccessorReady(0, f"`prepare` failed on {source}; the log there says why")
        return SuccessorReady(self.successor_id) if answer.kind is Kind.PREPARED else None


def _preference(rank: Rank) -> tuple[int, ...]:
    """Return a sort key that orders members as the election does.

    A member that does not report its fitness is treated as able to serve.
    """
    return rank.fitness.level if rank.fitness else 0, rank.demotion, rank.advskew, rank.sender_id


@dataclass(slots=True)
class SuccessorProgress:
    """The successor's side: which handover it prepares for, and how far it has got."""

    master_id: int
    master_for_s: float | None
    answer: Kind

    def is_for(self, request: Message) -> bool:
        """Return whether the master's request belongs to this handover."""
        return (
            self.master_id == request.rank.sender_id and self.master_for_s == request.master_for_s
        )
