"""The *rank* of a member: what its adverts carry, and what the election compares."""

import math
from typing import NamedTuple

from carp_protocol.fitness import Fitness
from carp_protocol.packets.header import BOW_OUT

MAX_DEMOTION = 254
"""The largest demotion.

The demotion has one byte in the header, and other programs use 255 for "out of the election".
"""


class Claim(NamedTuple):
    """What a master advertises about its clients (``election/claim.py``)."""

    term: int = 0
    is_busy: bool = False

    @property
    def strength(self) -> float:
        """The value by which claims are compared. The higher one wins."""
        return math.inf if self.is_busy else self.term


class Rank(NamedTuple):
    """The fields of an advert that say how good a candidate its sender is. Lower values win."""

    advbase: int
    """The advertisement interval in whole seconds."""
    advskew: int
    """255 minus the priority."""
    demotion: int = 0
    sender_id: int = 0
    provisional_s: int | None = None
    """For how many more seconds a Strict master is provisional.

    It is 0 for an established master, and None if the sender does not report it.
    """
    fitness: Fitness | None = None
    """Whether the sender can serve, or None if it does not report that."""
    claim: Claim | None = None
    """What a Strict master without preemption reports about its clients."""
    is_holding: bool | None = None
    """Whether a Strict master still suppresses TCP resets (``election/hold.py``).

    It is None if the sender does not report it.
    """
    full_demotion: int | None = None
    """The demotion of a sync group without the limit of one byte (``election/sync_group.py``).

    It is None if the byte has room, and if the sender does not report it.
    """
    promotion: int | None = None
    """The number of the promotion that made the sender a primary (``election/promotion.py``).

    It is None if the sender is no primary, and if it does not report it.
    """

    @property
    def is_bow_out(self) -> bool:
        """Whether the sender announces that it is leaving."""
        return self.advbase == BOW_OUT and self.advskew == BOW_OUT


def is_promoted_later(one: Rank, other: Rank) -> bool:
    """Return whether both members are primaries, and ``one`` is the more recent."""
    if one.promotion is None or other.promotion is None:
        return False
    return one.promotion > other.promotion


def with_full_demotions(one: Rank, other: Rank) -> tuple[Rank, Rank]:
    """Return two ranks for a comparison, with their full demotions if both report one.

    Without one, as in Compatible mode, a member is known only by the byte in its header. Both sides
    then compare the bytes, so that they come to the same result.
    """
    if one.full_demotion is None or other.full_demotion is None:
        return one, other
    return one._replace(demotion=one.full_demotion), other._replace(demotion=other.full_demotion)
