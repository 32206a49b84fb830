"""The states of a member, the transitions between them, and which of two masters steps down.

Rule 1: everything that decides about a state transition is here; the engine feeds it and keeps the timers.
Rule 2: nothing here knows bytes, keys, clocks or addresses.

Theory of operation
===================

A member is BACKUP as long as a master advertises. A MASTER has the addresses and sends adverts. Two members never
negotiate. Each compares the rank in an advert with its own by the same rule, so both come to the same conclusion: the worse
master steps down, and the better one goes on. In Strict mode, the comparison is a total order (``fitness``, then demotion, then
advskew, then sender id). carp(4) has no tie-break (CARP.md 3.4).
There, ``should_step_down`` holds for both of two equal masters, and ``tie`` decides.

A Strict master is provisional for five minutes if no other master was there when it started, or if that one
fell silent soon after. It may have booted behind a switch port that did not forward yet, or before the hosts that should
have the addresses. So an established master beats a provisional one of the same demotion, whatever their advskews are.
That would not be a total order if a member of an earlier version took part, because it compares ranks only: two masters
then compare ranks only.

HANDOVER is a master that has bowed out (advbase and advskew 255) and still answers, so that clients lose nothing
while the successor takes over. It ends with the successor's first advert, or with a short limit.

A transition happens for a reason, and a reason leads from a state to exactly one other; TRANSITIONS is the whole of it.
A pair that is not in the table cannot happen: the engine asks ``may`` first where an input can come in any state.
"""

__all__ = [
    "DEMOTED_ADVSKEW",
    "TRANSITIONS",
    "Demotions",
    "Rank",
    "Takeover",
    "is_valid_transition",
    "next_state",
    "own_rank",
    "should_step_down",
    "step_down_reason",
    "takeover_reason",
]

from dataclasses import dataclass
from typing import NamedTuple

from .config import Dialect, GroupConfig, Mode
from .effects import Reason, State
from .fitness import Fitness, is_fitter, worst
from .packet import BOW_OUT
from .sync_group import MAX_ORDINARY_DEMOTION, SHARED_DEMOTION_NAME

DEMOTED_ADVSKEW = 240
"""What FreeBSD, NetBSD and ucarp send when demoted, and never more (CARP.md 3.6)."""
_MAX_DEMOTION = 254
"""It has one byte in the header, and other programs use 255 for "out of the election"."""

TRANSITIONS: dict[State, dict[Reason, State]] = {
    State.INIT: {
        Reason.STARTED: State.BACKUP,
        Reason.LINK_UP: State.BACKUP,
    },
    State.BACKUP: {
        Reason.MASTER_TIMED_OUT: State.MASTER,
        Reason.MASTER_HOST_DEAD: State.MASTER,
        Reason.MASTER_PROCESS_DEAD: State.MASTER,
        Reason.MASTER_BOWED_OUT: State.MASTER,
        Reason.MASTER_DEMOTED: State.MASTER,
        Reason.NOBODY_THERE: State.MASTER,
        Reason.PREEMPTED_WORSE: State.MASTER,
        Reason.LINK_DOWN: State.INIT,
        Reason.CLOSED: State.INIT,
    },
    State.MASTER: {
        Reason.BETTER_MASTER: State.BACKUP,
        Reason.PARKED_ELSEWHERE: State.BACKUP,
        Reason.STALLED: State.BACKUP,
        Reason.ADDRESS_FAILED: State.BACKUP,
        Reason.REQUESTED: State.HANDOVER,
        Reason.EXCLUDED: State.HANDOVER,
        Reason.CLOSED: State.HANDOVER,
        Reason.LINK_DOWN: State.INIT,
    },
    State.HANDOVER: {
        Reason.SUCCESSOR_HEARD: State.BACKUP,
        Reason.STALLED: State.BACKUP,
        Reason.ADDRESS_FAILED: State.BACKUP,
        Reason.EXCLUDED: State.BACKUP,
        Reason.NO_SUCCESSOR: State.MASTER,
        Reason.LINK_DOWN: State.INIT,
        Reason.CLOSED: State.INIT,
    },
}


def is_valid_transition(state: State, reason: Reason) -> bool:
    return reason in TRANSITIONS[state]


def next_state(state: State, reason: Reason) -> State:
    """The state that ``reason`` leads to; KeyError for a transition that must not happen."""
    return TRANSITIONS[state][reason]


class Rank(NamedTuple):
    """How good a candidate a member is, as its adverts say."""

    advbase: int
    advskew: int
    demotion: int = 0
    sender_id: int = 0
    provisional_s: int | None = None
    """For how many more seconds a Strict master is provisional; 0: it is established. None: the sender does not say."""
    fitness: Fitness | None = None
    """Whether it can serve. None: the sender does not say."""

    @property
    def is_bow_out(self) -> bool:
        return self.advbase == BOW_OUT and self.advskew == BOW_OUT


class Demotions:
    """Named reasons why a member should not be master. An amount of None takes it out of the election."""

    def __init__(self) -> None:
        self._amounts: dict[str, int | None] = {}
        self._fitness: dict[str, Fitness] = {}
        self.is_in_sync_group = False
        self.total = 0
        """The sum, 0 to 254."""
        self.excluded = False
        """Whether the member is out of the election."""
        self.ranked_fitness = Fitness.ABLE
        """The worst that one of the reasons implies. The election compares this."""

    def set(self, name: str, amount: int | None, fitness: Fitness = Fitness.ABLE) -> bool:
        """Set or change one, or lift it with 0. Returns whether ``total``, ``excluded`` or ``fitness`` changed by it."""
        before = (self.total, self.excluded, self.ranked_fitness)
        if fitness is Fitness.ABLE:
            self._fitness.pop(name, None)
        else:
            self._fitness[name] = fitness
        self.ranked_fitness = worst(self._fitness.values())
        if amount == 0:
            self._amounts.pop(name, None)
        else:
            self._amounts[name] = amount
        own = sum(
            amount or 0 for cause, amount in self._amounts.items() if cause != SHARED_DEMOTION_NAME
        )
        if self.is_in_sync_group:
            own = min(own, MAX_ORDINARY_DEMOTION)
        self.total = min(_MAX_DEMOTION, own + (self._amounts.get(SHARED_DEMOTION_NAME) or 0))
        self.excluded = None in self._amounts.values()
        return (self.total, self.excluded, self.ranked_fitness) != before

    @property
    def fitness(self) -> Fitness:
        """The fitness for the status, whose readers do not know LIMITED."""
        return Fitness.UNREACHABLE if self.ranked_fitness.is_about_host else self.ranked_fitness

    @property
    def own_fitness(self) -> Fitness:
        """The fitness without what the other groups of a sync group share."""
        return worst(
            fitness for cause, fitness in self._fitness.items() if cause != SHARED_DEMOTION_NAME
        )

    def fitness_of(self, name: str) -> Fitness:
        """What the reason of this name implies."""
        return self._fitness.get(name, Fitness.ABLE)

    def items(self) -> list[tuple[str, int | None]]:
        """Every name and amount, in the order they were set."""
        return list(self._amounts.items())


@dataclass(slots=True)
class Takeover:
    """A takeover that waits for better ranks. ``held``: it has also waited for a sender to prove that it is alive."""

    at: float
    reason: Reason
    noticed_at: float
    held: bool = False


def own_rank(
    config: GroupConfig, demotion: int, sender_id: int, fitness: Fitness | None = None
) -> Rank:
    """The rank of a member with this configuration. ``advbase`` of a Strict advert is for tcpdump; the interval is in the extension."""
    advbase = min(BOW_OUT - 1, max(1, round(config.advertisement_interval_s)))
    authentication = config.authentication
    if authentication.mode is Mode.STRICT:
        return Rank(advbase, config.advskew, demotion, sender_id, fitness=fitness)
    # A member that some clients reach stays one step ahead of one that serves no client.
    ahead = int(fitness is Fitness.LIMITED)
    if fitness and fitness.is_unable:
        # carp(4) has no field for fitness. With a smaller demotion, this member could still beat a healthy one of low priority.
        demotion = _MAX_DEMOTION - ahead
    if authentication.dialect is Dialect.OPENBSD:
        return Rank(advbase, config.advskew, demotion, sender_id)
    demoted = min(DEMOTED_ADVSKEW - ahead, config.advskew + demotion) if demotion else 0
    return Rank(advbase, max(config.advskew, demoted))


def should_step_down(mine: Rank, theirs: Rank, mode: Mode, dialect: Dialect) -> bool:
    """Whether a master of rank ``mine`` becomes BACKUP when it receives an advert of rank ``theirs`` (CARP.md 3.3, row MASTER)."""
    if theirs.is_bow_out:  # The sender is leaving, so no master would remain.
        return False
    if is_fitter(mine.fitness, theirs.fitness):
        return False
    if is_fitter(theirs.fitness, mine.fitness):
        return True
    if mode is Mode.STRICT:
        # An earlier version compares ranks only. Then this member has to do the same, so that exactly one of the two steps down.
        both_know = mine.provisional_s is not None and theirs.provisional_s is not None
        only_one_is_provisional = both_know and bool(theirs.provisional_s) != bool(
            mine.provisional_s
        )
        if only_one_is_provisional and theirs.demotion == mine.demotion:
            return bool(mine.provisional_s)
        return (theirs.demotion, theirs.advskew, theirs.sender_id) < (
            mine.demotion,
            mine.advskew,
            mine.sender_id,
        )
    # carp(4) has no tie-break, so this also holds for an equal master.
    not_faster = (mine.advbase, mine.advskew) >= (theirs.advbase, theirs.advskew)
    if not_faster and theirs.demotion <= mine.demotion:
        return True
    # Only OpenBSD lets the demotion count before the speed.
    return dialect is Dialect.OPENBSD and theirs.demotion < mine.demotion


def step_down_reason(mine: Rank, theirs: Rank, mode: Mode, dialect: Dialect) -> Reason | None:
    """What a MASTER does about another master's advert: step down for a reason, or stay (None)."""
    return Reason.BETTER_MASTER if should_step_down(mine, theirs, mode, dialect) else None


def takeover_reason(
    mine: Rank, theirs: Rank, mode: Mode, preempt: bool, tolerated: int = 0
) -> Reason | None:
    """Why a BACKUP takes over from a master of rank ``theirs``; None: it stays BACKUP (CARP.md 3.3, rows BACKUP).

    ``tolerated``: the master was demoted by this much already when this member handed the addresses to it. That counts
    only between members that are equally fit.
    """
    if theirs.is_bow_out:
        return Reason.MASTER_BOWED_OUT
    if is_fitter(theirs.fitness, mine.fitness):
        return None
    # A master that is less fit or more demoted loses the addresses also without preemption, which is only about priorities.
    if is_fitter(mine.fitness, theirs.fitness) or theirs.demotion > max(mine.demotion, tolerated):
        return Reason.MASTER_DEMOTED
    if mode is Mode.STRICT:
        better = (mine.demotion, mine.advskew, mine.sender_id) < (
            theirs.demotion,
            theirs.advskew,
            theirs.sender_id,
        )
        return Reason.PREEMPTED_WORSE if preempt and better else None
    is_faster = (mine.advbase, mine.advskew) < (theirs.advbase, theirs.advskew)
    if preempt and is_faster and theirs.demotion >= mine.demotion:
        return Reason.PREEMPTED_WORSE
    if (3 * mine.advbase, mine.advskew) < (theirs.advbase, theirs.advskew):
        return Reason.MASTER_TIMED_OUT  # it announces an interval that is longer than our dead time
    return None
