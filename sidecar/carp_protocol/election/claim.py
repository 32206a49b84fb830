"""Decides which of two equally fit masters has the clients, and so keeps the addresses.

Theory of operation
===================

A backup that no longer hears the master cannot tell which of the two is cut off, and takes over in
both cases. The clients can tell: their packets reach only a host that is still connected. So each
master advertises a *claim*. Claims have a total order, and two masters that compare the same two
claims come to the same result, however wrong either is about what has happened.

The main part of a claim is its *term*:

- A member that takes over from a silent master gets a negative term, below that master's. It
  therefore gives way when that master is heard again.
- When clients have reached it and its hold has ended (``hold.py``), their connections to the former
  master are lost. It then gets a positive term, above all that it has heard.
- A member that takes over from a master that it can hear continues the claim of that master.
- A master that returns from an interruption continues its own claim.

A master with a positive term is *busy* while client packets keep arriving. That beats any term. Two
busy masters are equal, because either would lose clients, and so the priority decides.

A later term assumes that the former master has lost its clients. If clients have kept reaching that
master, it *matches* the later claim as soon as it hears it, and again the priority decides.

A successor does not notice the clients whose packets an XDP program handles.
"""

import math
from collections import deque

from carp_protocol.election.hold import ResetHold
from carp_protocol.rank import Claim
from carp_protocol.settings.config import GroupConfig

_MAX_TERM = 2**31 - 1
_BUSY_S = 2.0
"""A master is busy for this long after a client packet.

That is less than the default of ``reset_after``, so a master that is cut off stops being busy about
when its successor gets a positive term.
"""
_UNDISPUTED_INTERVALS = 3
"""How many advertisement intervals must pass until a client packet counts for the claim.

When a partition heals, clients may reach a master shortly before the other master's adverts do.
"""
_REPORT_DELAY_S = 1.0
"""The maximum delay between the arrival of a client packet and the call of ``client_seen``."""
_IN_FLIGHT_INTERVALS = 1.5
"""The maximum transit time, in intervals, of an advert for which a master still steps down."""


class ClaimTracker:
    """Tracks the *claim*, by which the one of two masters that has the clients wins.

    A backup copies the claim of its master, and a master computes its own.
    """

    def __init__(self, config: GroupConfig) -> None:
        self.config = config
        self.hold = ResetHold()
        self._term = 0
        self._highest_term = 0
        self._master_since = 0.0
        self._promotion_at = math.inf
        """When this master gets a positive term."""
        self._busy_from = 0.0
        self._busy_until = -math.inf
        self._was_busy_at = -math.inf
        self._clients_seen_at = deque([-math.inf], maxlen=2)
        """The times of two recent client packets, at least ``_undisputed_s`` apart."""

    @property
    def _undisputed_s(self) -> float:
        return _UNDISPUTED_INTERVALS * self.config.advertisement_interval_s

    @property
    def is_tentative(self) -> bool:
        """Whether this claim stems from replacing a silent master that may still have the clients.

        Such a claim has a negative term, and loses to that master if it is heard again.
        """
        return self._term < 0

    def follow(self, claim: Claim, now: float) -> None:
        """Record the claim of the master that this backup follows."""
        self._term = claim.term
        self._highest_term = max(self._highest_term, claim.term)
        self._busy_from = now
        self._busy_until = now + _BUSY_S if claim.is_busy else -math.inf

    def take_over(self, now: float, *, after_silence: bool) -> None:
        """Start the claim of a new master.

        ``after_silence`` says that the previous master fell silent, and so may still be running.
        """
        self._master_since = now
        self._promotion_at = math.inf
        self._was_busy_at = -math.inf
        if after_silence:
            self._term = max(min(self._term, 0) - 1, -_MAX_TERM)
            self._busy_until = -math.inf

    def resume(self, term: int) -> None:
        """Restore the claim's ``term``, its main rank, from before this master's interruption."""
        self._term = term

    def client_seen(self, now: float) -> None:
        """Record that a client's packet has reached this master."""
        counts_at = now + self._undisputed_s
        if now - self._clients_seen_at[-1] >= self._undisputed_s:
            self._clients_seen_at.append(now)
        if now >= self._busy_until:
            self._busy_from = counts_at
        self._busy_until = now + _BUSY_S
        if self.hold.was_in_contact:
            self._promotion_at = min(self._promotion_at, now)  # Only the hold delays it.
        elif math.isinf(self._promotion_at):
            self._promotion_at = max(counts_at, self._master_since + self.config.hold_s)

    def match(self, rival: Claim, rival_since: float, now: float) -> None:
        """Copy the stronger claim of a second master, if this master has kept its clients.

        That is so if client packets have arrived here since the other master took over at
        ``rival_since``. The claims are then equal, and the priority decides.
        """
        self.update(now)
        own = self.current(now)
        has_kept_clients = any(
            rival_since + _REPORT_DELAY_S < seen_at <= now - self._undisputed_s
            for seen_at in self._clients_seen_at
        )
        if has_kept_clients and 0 < own.term < rival.term and own.strength < rival.strength:
            self.follow(rival, now)

    def update(self, now: float) -> None:
        """Raise the claim's term above all known ones once clients arrive and the hold is over.

        Also record whether client packets are arriving now, for ``defended``.
        """
        if self._term <= 0 and now >= self._promotion_at and self.hold.began_at is None:
            self._highest_term = min(self._highest_term + 1, _MAX_TERM)
            self._term = self._highest_term
        if self.current(now).is_busy:
            self._was_busy_at = now

    def current(self, now: float) -> Claim:
        """Return this master's claim: its term, and whether client packets keep arriving.

        The term changes only in ``update``, and not with ``now``.
        """
        return Claim(self._term, self._term > 0 and self._busy_from <= now < self._busy_until)

    def defended(self, claim: Claim, now: float) -> Claim:
        """Return ``claim`` as a second master may have received it, for comparing the two claims.

        The result reports client traffic (``is_busy``) if an advert that may still be in flight
        did. The other master may be about to step down for that advert. If this master compared its
        current, weaker claim, both could step down.
        """
        in_flight_s = _IN_FLIGHT_INTERVALS * self.config.advertisement_interval_s
        return claim._replace(is_busy=now - self._was_busy_at <= in_flight_s)
