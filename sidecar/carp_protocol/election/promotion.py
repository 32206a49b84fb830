"""Orders the promotions of primaries, so that the most recent one has the addresses.

Theory of operation
===================

Two members can pass a check of the role ``Primary`` at once. A virtual machine may have been
suspended while its replica was promoted, and its server still accepts writes when it resumes.
Clocks cannot tell which primary is the later one, because those of a suspended machine stand still.
So promotions are counted instead, like the terms of Raft. A member that gains the role takes the
number after the highest that it has heard from another member. Its adverts carry that number, and
the election compares it before anything else.

A check that begins to pass does not prove a promotion. A former primary may have restarted with old
data, and it must not displace its successor. The promotion is *witnessed* only if the server has
answered just before that it was in another role. Without that evidence, the member keeps its new
number only if it hears no master. Otherwise it gets the number 0, and waits for that master to go.

Only the numbers of other members count. A primary that is cut off therefore cannot overtake its
successor, however often its own check fails and passes again.
"""

from carp_protocol.rank import Rank
from carp_protocol.reason import Reason

MAX_PROMOTION = 2**32 - 1


class Promotion:
    """The number of one member's promotion, and the highest number of the other members."""

    def __init__(self) -> None:
        self.number: int | None = None
        """None while this member is not a primary."""
        self.highest_heard = 0
        """The caller stores this value, so that a restarted primary gets its number again."""
        self._is_tentative = False

    def gain_role(self, *, is_witnessed: bool) -> None:
        """Number the promotion of a member whose check has begun to pass."""
        self.number = min(self.highest_heard + 1, MAX_PROMOTION)
        self._is_tentative = not is_witnessed

    def lose_role(self) -> None:
        """Record that this member is no longer a primary."""
        self.number = None
        self._is_tentative = False

    def receive_advert(self, master: Rank) -> None:
        """Record the number of another master, which also refutes an unwitnessed promotion."""
        self.highest_heard = max(self.highest_heard, master.promotion or 0)
        if self._is_tentative and not master.is_bow_out:
            self.number = 0
            self._is_tentative = False

    def take_over(self, reason: Reason) -> None:
        """Confirm the number of a new master. One that was handed the addresses is the latest.

        After a silence the number stays, because this member may be the one that is cut off.
        """
        if self.number is not None and reason is Reason.MASTER_BOWED_OUT:
            self.gain_role(is_witnessed=True)
        self._is_tentative = False
