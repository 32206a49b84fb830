"""Decides for how long a new master suppresses the TCP resets of connections it does not know.

That period is the *hold*. Normally:

    end of the hold = max(last advert of the former master + reset_after, takeover + 0.1 s) + 0.1 s

A backup cannot tell a dead master from one that has only paused, and it may be the host that is cut
off itself. So it takes the addresses at once, which can be undone. A reset cannot be undone, so it
waits. The clients retransmit their packets in the meantime, and their connections continue if the
former master returns.

The time counts from the last advert, so a successor that has waited for the dead time has little or
nothing left to wait. But silence proves nothing to a host that is cut off. If no host reaches the
successor right after its takeover, the time therefore counts from the first *contact*, the first
sign that other hosts reach it.

A successor that cannot serve keeps holding, because a client that it resets has nowhere to go.
Neither that nor the wait for contact lasts over a minute. If the first contact comes even later,
the hold begins again. It ends early if the former master shows that it has given its connections
up.
"""

import math
from typing import NamedTuple

from carp_protocol.election.facts import HoldFacts

MAX_HOLD_S = 60.0
"""The longest time for which a master suppresses resets if it is cut off or cannot serve."""
CONTACT_S = 0.1
"""The time in which other hosts react to an advert or an announcement.

A successor that is reached this soon after its takeover was not cut off. And a hold lasts this much
longer than ``reset_after``, so that a former master that is back can answer one last advert.
"""


class Reachability(NamedTuple):
    """A new master's evidence on whether it is cut off, from probing clients and other hosts."""

    contact_since: float | None = None
    """Since when the gateway or another member has answered, or None if none has."""
    is_minority: bool = False
    """Whether most of the former master's clients are missing, so that the others do not count."""
    has_given_up: bool = False
    """Whether the former master has said that it is back as a backup."""


class ResetHold:
    """Tracks for how long a new master suppresses TCP resets, in case the former one returns.

    The parameter ``limit_s`` of the methods is the group's ``GroupConfig.hold_s``.
    """

    def __init__(self) -> None:
        self.began_at: float | None = None
        """When the former master was replaced. None if there is no hold."""
        self.silent_since = 0.0
        """Since when this member has listened for the former master in vain."""
        self.lacks_contact = False
        """Whether this master has no evidence yet that it is not the one that is cut off."""
        self.was_in_contact = False
        """Whether other hosts have reached this master right after its takeover."""
        self._contact_at = math.inf
        self.is_possible = True
        """Whether this host can drop resets. The caller keeps it up to date."""

    def begin(self, since: float, silent_since: float | None = None) -> None:
        """Start suppressing resets for a master that was replaced at ``since``.

        ``silent_since`` is when that master was last heard, if that was earlier.
        """
        self.began_at = since
        self.silent_since = since if silent_since is None else silent_since
        self.lacks_contact = True
        self.was_in_contact = False
        self._contact_at = math.inf

    def end(self) -> None:
        """Stop suppressing resets for good."""
        self.began_at = None
        self.lacks_contact = False
        self.was_in_contact = False

    def expire(self) -> None:
        """Stop suppressing resets. If no host has reached this one yet, the first restarts it."""
        self.began_at = None

    def apply(self, facts: HoldFacts) -> None:
        """Apply the caller's information on whether the hold is possible and still needed."""
        self.is_possible = facts.is_possible
        if facts.has_given_up:
            self.end()
        for since in facts.contacts:
            self.note_contact(since)

    def note_contact(self, since: float) -> None:
        """Record that other hosts have reached this one since that time."""
        if self.began_at is not None:
            self.was_in_contact |= since < self.began_at + CONTACT_S
        elif self.lacks_contact:
            self.began_at = since
        self.lacks_contact = False
        self._contact_at = min(self._contact_at, since)

    def ends_at(self, limit_s: float, *, can_serve: bool) -> float | None:
        """Return when the hold ends, or None if there is none."""
        if self.began_at is None or not self.is_possible:
            return None
        if can_serve and not limit_s:
            return self.began_at
        if self.lacks_contact or not can_serve:
            return self.began_at + max(limit_s, MAX_HOLD_S)
        absent_since = self.silent_since if self.was_in_contact else self._contact_at
        return max(absent_since + limit_s, self.began_at + CONTACT_S) + CONTACT_S

    def last_call_at(self, limit_s: float, now: float) -> float:
        """Return when to send an advert that a former master can answer before the hold ends."""
        if self.began_at is None or not self.is_possible:
            return math.inf
        ends_at = self.ends_at(limit_s, can_serve=True) or now
        calls = self.began_at + CONTACT_S, ends_at - CONTACT_S
        return min((at for at in calls if now < at < ends_at), default=math.inf)
