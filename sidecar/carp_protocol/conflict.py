"""Finds hosts that claim an address of a master by ARP or neighbor discovery without taking part in the election (RFC 5227, 2.4).

A member that takes over claims the addresses too, a moment before its advert arrives, and of two masters the election leaves one. So a
claim is judged only after the claimant has had time to advertise. If this member is still master then and has met no other one, the
claimant is not a member.
"""

__all__ = ["DEFEND_INTERVAL_S", "ConflictDetector"]

from typing import NamedTuple

from .effects import State
from .engine import Engine

DEFEND_INTERVAL_S = 10.0
"""RFC 5227: a host defends its address at most this often, or two hosts would defend it against each other in a loop."""
_PATIENCE_S, _INTERVALS = 0.5, 2
"""Another master has advertised within two intervals, even if one advert was lost."""


class _Claim(NamedTuple):
    mac: str
    at: float
    patience_s: float


class ConflictDetector:
    """Judges one claim at a time. ``now`` is monotonic and in seconds."""

    def __init__(self, engine: Engine) -> None:
        self._engine = engine
        self._claim: _Claim | None = None
        self._quiet_until = 0.0

    def claimed(self, mac: str, now: float) -> None:
        """Another host with this ``mac`` claims an address while this member is master."""
        if self._claim is None and now >= self._quiet_until:
            self._claim = _Claim(
                mac,
                now,
                max(_PATIENCE_S, _INTERVALS * self._engine.config.advertisement_interval_s),
            )

    def next_timer(self) -> float | None:
        """When ``judge`` is due; None: no address is claimed."""
        return self._claim.at + self._claim.patience_s if self._claim else None

    def judge(self, now: float) -> str:
        """The MAC of a host that is not a member but claims an address; empty if there is none. Call when ``next_timer`` has come."""
        claim, due = self._claim, self.next_timer()
        if claim is None or due is None or now < due:
            return ""
        self._claim = None
        rival = self._engine.rival
        met = rival is not None and rival.seen_at >= claim.at - claim.patience_s
        if self._engine.state is not State.MASTER or self._engine.since > claim.at or met:
            return ""
        self._quiet_until = claim.at + DEFEND_INTERVAL_S
        return claim.mac
