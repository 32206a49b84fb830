"""When a master advertises and when it counts as dead, as functions of interval and advskew (CARP.md 3.2). No clock."""

__all__ = [
    "FOLLOW_UP_S",
    "HANDOVER_LIMIT_S",
    "PARKED_S",
    "RACE_S",
    "SOLICIT_COUNT",
    "SOLICIT_SPACING_S",
    "VERIFY_WAIT_S",
    "Timing",
    "timing_of",
    "widest_rank_delay_s",
]

from dataclasses import dataclass
from math import floor

from .config import Dialect, GroupConfig, Mode
from .effects import State
from .election import Rank

HANDOVER_LIMIT_S = 0.4
"""A master that bowed out answers for its successor for at most this long. Two rank delays, an attach and a lost packet fit into it."""
PARKED_S = 60
"""A master whose sidecar is replaced can leave its addresses in the kernel for so long. No advert can announce a longer interval."""
SOLICIT_COUNT = 4
SOLICIT_SPACING_S = 0.0125
"""A starting member asks four times in 50 ms whether there is a master. If no other member answers, it takes over."""
VERIFY_WAIT_S = 0.02
"""A takeover waits once for this long if a sender that it has no counter of may still live. Ten round trips of a busy LAN fit into it."""
FOLLOW_UP_S = 0.01
"""A new Strict master repeats its first advert after this long, so that one lost packet does not cost an interval."""
RACE_S = 0.25
"""Two masters that meet within this time took over at the same moment. After it, they are a split brain."""

_RANK_SPREAD_S = 0.128
"""The member with the worst rank waits this long for better ones. Between the best nodes are 16 steps of advskew, which is 8 ms."""
_TURNS = ((1.0, 0.5), (1.5, 0.25), (1.75, 0.25))
"""By level of fitness: when the turn of demoted members begins and how long it is, in multiples of the widest delay of the others."""
_DEAD_FACTOR = 3
_DEAD_MARGIN = 1 / 8
"""Strict mode adds this share of the interval to the dead time, so that the advert after two lost ones still arrives in time."""
_BEATS = 8
"""The adverts of a host's groups are spread over this many phases of the interval. Each phase wakes the process up once."""
_GOLDEN_RATIO = 0.618034
"""Multiples of it, modulo 1, are spread evenly, whichever virtual host IDs a host is master of."""
_LARGEST_STEP = 1 / 8
"""A new master reaches its phase by adverts that are early by at most this share of the interval."""
_ROUNDING = 1e-6
"""A share of the interval that is larger than the rounding error of two clock readings."""
_STALL_FACTOR = 2.75
"""A master that has not advertised for this many intervals steps down before it sends anything. The best backup takes over after 3."""
_LEASE_FACTOR = 2.5
"""The fence silences a master that has not advertised for this many intervals. The best backup takes over after 3, because the host
of a process that hangs still answers questions. An advert may be one and a half intervals late. To a carp(4) master with the worst
advskew, which advertises in every second interval, this leaves half of one."""
_HANDOVER_LEASE_S = 1.25 * HANDOVER_LIMIT_S
"""A master that bowed out sends no adverts while it answers for its successor, so its lease has to last longer."""


@dataclass(frozen=True, slots=True)
class Timing:
    """The durations of one member. All times in seconds; ``advskew`` in 1/256 of an interval."""

    interval_s: float
    advskew: int
    skew_unit_s: float | None = None
    """How long 256 steps of advskew are. None: one interval. In carp(4) they are always one second."""
    phase: float = 0.0
    """When in the interval a Strict master advertises: 0 to 1."""
    skewed_dead_time: bool = False
    """OpenBSD multiplies the skew too: 3 x (b + s/256) instead of 3b + s/256."""

    def advert_interval_s(self, sent_advskew: int, master_interval_s: float | None = None) -> float:
        """Between two adverts of a master that sends this advskew. ``master_interval_s``: the interval that it announces; None: ours.

        carp(4): b + s/256, so that the better of two is the faster. Strict members compare ranks instead: U whatever the rank. Or
        the dead time of a better backup, 3 U and a little, would forgive a master of low rank one lost advert, not two.
        """
        interval_s = self.interval_s if master_interval_s is None else master_interval_s
        return (
            interval_s
            if self.skew_unit_s is None
            else interval_s + self._skew_s(sent_advskew, interval_s)
        )

    def next_advert_at(self, sent_advskew: int, now: float) -> float:
        """When a master advertises again. A Strict one moves towards the ``phase`` of its group, and is never late.

        If a host with eight groups dies, one of them misses its next advert after an eighth of the interval, not after a whole one.
        The backups then ask that host for all of its groups (``MasterDead``).
        """
        due = now + self.advert_interval_s(sent_advskew)
        if self.skew_unit_s is not None:
            return due
        past = (due / self.interval_s - self.phase) % 1
        return due - min(past, _LARGEST_STEP) * self.interval_s if past < 1 - _ROUNDING else due

    def dead_time_s(self, master_interval_s: float) -> float:
        """Silence after which the master counts as dead: U(3 + 1/8 + s/256), U the interval of the master; carp(4) 3b + s/256."""
        skew_s = self._skew_s(self.advskew, master_interval_s)
        margin_s = _DEAD_MARGIN * master_interval_s if self.skew_unit_s is None else 0.0
        return (
            _DEAD_FACTOR * master_interval_s
            + margin_s
            + skew_s * (_DEAD_FACTOR if self.skewed_dead_time else 1)
        )

    def _skew_s(self, advskew: int, interval_s: float) -> float:
        return advskew / 256 * (interval_s if self.skew_unit_s is None else self.skew_unit_s)

    @property
    def stall_limit_s(self) -> float:
        """After this time without an advert of its own, a master has to assume that a backup has taken over."""
        return _STALL_FACTOR * self.interval_s

    def lease_s(self, state: State = State.MASTER) -> float:
        """After this time without an advert, the fence silences this member."""
        lease_s = _LEASE_FACTOR * self.interval_s
        return max(lease_s, _HANDOVER_LEASE_S) if state is State.HANDOVER else lease_s

    def rank_delay_s(self, mine: Rank) -> float:
        """How long this member waits for better ones before it takes over from a dead master. Demoted members wait longest."""
        step = mine.advskew / 256
        level = mine.fitness.level if mine.fitness else 0
        if mine.demotion or level:
            first, width = _TURNS[level] if mine.fitness else (1.0, 1.0)
            step = first + width * (mine.demotion + step) / 256
        return step * widest_rank_delay_s(self.interval_s)


def timing_of(config: GroupConfig) -> Timing:
    """In Strict mode, all durations follow from the interval. Compatible mode does as carp(4), or as OpenBSD where that differs."""
    if config.authentication.mode is Mode.STRICT:
        phase = floor(config.vhid * _GOLDEN_RATIO % 1 * _BEATS) / _BEATS
        return Timing(config.advertisement_interval_s, config.advskew, phase=phase)
    openbsd = config.authentication.dialect is Dialect.OPENBSD
    return Timing(
        config.advertisement_interval_s, config.advskew, skew_unit_s=1.0, skewed_dead_time=openbsd
    )


def widest_rank_delay_s(interval_s: float) -> float:
    """No member that is not demoted waits longer than this for better ones."""
    return min(interval_s, _RANK_SPREAD_S)
