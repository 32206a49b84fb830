"""Orders the promotions of primaries, so that the most recent one has the addresses.

Theory of operation
===================

Two members can pass a check of the role ``Primary`` at once. A virtual machine may have been
suspended while its replica was promoted, and its server still accepts writes when it resumes.
Clocks cannot tell which primary is the later one, because those of a suspended machine stand still.
So promotions are counted instead, like the terms of Raft. A promoted member takes the number after
the highest that it has heard from another member. Its adverts carry that number, and the election
compares it before anything else.

A check that begins to pass does not prove a promotion. A former primary may have restarted with old
data, and it must not displace its successor. The promotion is *witnessed* only if the server has
answered just before that it was in another role. Without that evidence, the member is
*unconfirmed*. It keeps the number of its last promotion until it becomes master:

- If it has heard a master that has left since, it counts as that master's successor.
- If it has heard none since it started, its switch port may be blocked. It then claims no more than
  a tie with the latest primary, and the ordinary rules let an established master win that tie.
- A former primary that has stood beside its successor for longer than a switchover takes has only
  restarted. It keeps its old number, so the successor gets the addresses back after a stall.

A master needs several failed checks to lose its role. But from the first answer of its server that
it is no primary, it advertises the number 0, so that the new primary of a switchover need not wait.
A backup accepts that number only if its own server has just changed from such an answer to the
role. Otherwise it may have old data, and the master's server may only have had a brief fault.

Only the numbers of other members raise a member's own. A primary that is cut off therefore cannot
overtake its successor, however often its own check fails and passes again.
"""

import math
from typing import NamedTuple

from carp_protocol.packets.messages import MasterSeen
from carp_protocol.rank import Rank
from carp_protocol.settings.config import GroupConfig

MAX_PROMOTION = 2**32 - 1
_DENIED = 0
"""The number of a member whose server has answered that it is no primary."""
_NEVER_PROMOTED = 1
_FIRST = 2
"""The number of a group's first promotion."""


class Promotions(NamedTuple):
    """The numbers that a member has to remember through a restart. 0 stands for none."""

    own: int = 0
    highest_heard: int = 0


class Promotion:
    """Whether one member is a primary, and since which promotion."""

    def __init__(self) -> None:
        self.known = Promotions()
        self.is_unconfirmed = False
        self.is_denied = False
        """Whether the server has just answered that it is no primary."""
        self._is_primary = False
        self._switchover_ends_at = -math.inf
        self._has_heard_master = False
        self._second_since = math.inf
        """When this member first heard a master while it was an unconfirmed primary."""

    @property
    def number(self) -> int | None:
        """The number for the member's adverts, or None while it is not a primary."""
        if not self._is_primary:
            return None
        return _DENIED if self.is_denied else self.known.own or _NEVER_PROMOTED

    def rank_of(self, master: Rank, now: float) -> Rank:
        """Return the rank with which a backup compares its own.

        A denial counts only during a switchover. Otherwise the master keeps its last number.
        """
        if master.promotion != _DENIED or now <= self._switchover_ends_at:
            return master
        return master._replace(promotion=self.known.highest_heard or _NEVER_PROMOTED)

    def gain_role(self, now: float, config: GroupConfig, *, is_witnessed: bool) -> None:
        """Record that the member's check has begun to pass. Call this before the denial ends."""
        self._is_primary = True
        if self.is_denied:
            self._switchover_ends_at = now + _longest_switchover_s(config)
        self.is_unconfirmed = True
        self._second_since = math.inf
        if is_witnessed:
            self._confirm(self.known.highest_heard + 1)

    def lose_role(self) -> None:
        """Record that this member is no longer a primary."""
        self._is_primary = False
        self.is_unconfirmed = False

    def receive_advert(self, master: Rank, now: float) -> None:
        """Record the number of another master."""
        self._has_heard_master = True
        if self.is_unconfirmed and self.known.own:
            self._second_since = min(self._second_since, now)
        if master.promotion and master.promotion > self.known.highest_heard:
            self.known = self.known._replace(highest_heard=master.promotion)

    def take_over(self, predecessor: MasterSeen | None, config: GroupConfig) -> None:
        """Give a new master its number, unless it has a confirmed one or has only restarted."""
        beside_s = predecessor.seen_at - self._second_since if predecessor else 0.0
        if self.is_unconfirmed and beside_s <= _longest_switchover_s(config):
            self._confirm(self.known.highest_heard + self._has_heard_master)

    def abdicate(self) -> None:
        """Let any other primary count as the later one, because the user has chosen it."""
        self.known = self.known._replace(own=0)
        self.is_unconfirmed = self._is_primary
        self._second_since = math.inf

    def _confirm(self, number: int) -> None:
        own = min(max(number, self.known.own, _FIRST), MAX_PROMOTION)
        self.known = self.known._replace(own=own)
        self.is_unconfirmed = False


def _longest_switchover_s(config: GroupConfig) -> float:
    """Return for how long a master may go on advertising after its server has lost the role.

    A check that has its role from its name may lack the exit code for a witness. Such a pair cannot
    distinguish a restart from a promotion that is long ahead of the demotion.
    """
    checks = [one for one in config.health_checks if one.role]
    if not all(one.names_role for one in checks):
        return math.inf
    return max((one.failure_threshold + 1) * max(one.period_s, one.timeout_s) for one in checks)
