"""Decides for how long a new master *holds*: it resets no connection that it does not know.

A backup cannot tell a dead master from one that has only paused, and it may be the host that is cut
off itself. So it takes the addresses at once, which can be undone. A reset cannot be undone, so it
waits. The clients retransmit their packets in the meantime, and their connections continue if the
former master returns.

The hold lasts for ``reset_after``, counted from when the successor is in contact with its network.
Before that, the silence of the former master proves nothing. A successor that cannot serve keeps
holding, because a client that it resets has nowhere to go. Neither doubt lasts over a minute.

If the first contact comes even later, the hold begins again. It ends early if the former master
shows that it has given its connections up.
"""

import math
from typing import NamedTuple

DOUBT_S = 60.0
"""The longest hold of a master that has no contact or cannot serve."""


class Turnout(NamedTuple):
    """A successor's evidence about its side of the network, besides its count of packets."""

    contact_since: float | None = None
    """Since when the gateway or another member has answered, or None if none has."""
    is_minority: bool = False
    """Whether most of the former master's clients are missing, so that the others do not count."""
    has_given_up: bool = False
    """Whether the former master has said that it is back as a backup."""


class ResetHold:
    """The hold of one member. ``limit_s`` is the group's ``GroupConfig.hold_s``."""

    def __init__(self) -> None:
        self.began_at: float | None = None
        """When the former master was replaced. None if there is no hold."""
        self.lacks_contact = False
        """Whether this master has no evidence yet that it is not the one that is cut off."""
        self._contact_at = math.inf
        self.is_possible = True
        """Whether this host can drop resets. The caller keeps it up to date."""

    def begin(self, since: float) -> None:
        """Hold for a master that was replaced at the time ``since``."""
        self.began_at = since
        self.lacks_contact = True
        self._contact_at = math.inf

    def end(self) -> None:
        """Stop holding, and stop waiting for contact."""
        self.began_at = None
        self.lacks_contact = False

    def note_contact(self, since: float) -> None:
        """Record that other hosts have reached this one since that time."""
        if self.lacks_contact and self.began_at is None:
            self.began_at = since
        self.lacks_contact = False
        self._contact_at = min(self._contact_at, since)

    def ends_at(self, limit_s: float, *, can_serve: bool) -> float | None:
        """Return when the hold ends, or None if there is none."""
        if self.began_at is None or not self.is_possible:
            return None
        doubt_ends_at = self.began_at + DOUBT_S
        if not can_serve:
            return max(self.began_at + limit_s, doubt_ends_at)
        if not limit_s:
            return self.began_at
        return max(self.began_at + limit_s, min(self._contact_at + limit_s, doubt_ends_at))
