"""Schedules the announcements with which a CARP master tells its neighbors where its addresses are.

An announcement is a gratuitous ARP or an unsolicited neighbor advertisement. After a takeover, the
master sends a burst of them, and from then on it repeats them every minute.
"""

import asyncio
from bisect import bisect
from collections.abc import Callable, Collection, Mapping, Sequence

from carp_sidecar.runtime.rush import Rush
from carp_sidecar.runtime.timers import Timers, Urgency

_BURST_S = (0.0, 0.001, 0.003, 0.007, 0.015, 0.031, 0.063, 1.0, 2.0, 4.0)
"""When to announce, in seconds after a takeover.

The early repetitions correct switches that a late packet of the previous master has misled. The
later ones make up for lost packets.
"""
_OVERDUE_S = 0.1
"""The delay beyond which overdue repetitions are merged into one.

With thousands of addresses, sending every overdue repetition would only flood the other hosts.
"""
_REFRESH_S = 60.0
"""The interval between announcements after the burst.

It is shorter than the 300 s after which switches forget a MAC, and than the 20 min for which a
router caches an ARP entry.
"""
_LEAD_S = 0.05
"""How long ``before_repetition`` precedes a repetition. Another host can answer in this time."""


class Announcer:
    """Sends the announcements of one group while this host is its master.

    It calls ``before_repetition`` shortly before each announcement that follows a pause.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        timers: Timers,
        send: Callable[[bytes], bool],
        before_repetition: Callable[[], object] | None = None,
    ) -> None:
        self.armed_for: float | None = None
        """The deadline of this object's timer, which ``Timers`` maintains."""
        self._loop = loop
        self._timers = timers
        self._send = send
        self._before_repetition = before_repetition
        self._is_timer_early = False
        self._frames: Mapping[str, Sequence[bytes]] = {}
        self._burst_addresses: Collection[str] = ()
        """The addresses that the current burst announces."""
        self._burst_start = self._refresh_at = 0.0
        self._step = len(_BURST_S)
        self._rush: Rush | None = None
        self._waits_since: float | None = None
        """Since when the next repetition has been waiting for the end of the rush."""

    def start(
        self, frames: Mapping[str, Sequence[bytes]], news: Collection[str], rush: Rush | None = None
    ) -> None:
        """Announce the addresses in ``news`` in a burst, and all addresses every minute.

        ``news`` contains the addresses that this host has just acquired. ``frames`` maps each
        address to its pre-encoded announcements. If a burst is still running, its addresses join
        the new burst.

        The first announcement always leaves at once. The second waits for the end of ``rush``.
        """
        self._rush = rush
        self._waits_since = None
        now = self._loop.time()
        if frames.keys() <= set(news):
            self._refresh_at = now + _BURST_S[-1] + _REFRESH_S
        unfinished = self._burst_addresses if self._step < len(_BURST_S) else ()
        self._burst_addresses = frames.keys() & {*news, *unfinished}
        self._frames = frames
        self._burst_start = now
        self._step = 0
        self._announce(now)

    def stop(self) -> None:
        """Stop announcing."""
        self._waits_since = None
        self._timers.set(self, None)

    def on_timer(self, _due: float) -> None:
        """Send the next repetition, or give notice of it."""
        now = self._loop.time()
        rush = self._rush
        self._rush = None
        if rush and rush.is_on:
            self._waits_since = now
            rush.afterwards(self._resume)
        elif self._before_repetition and self._is_timer_early:
            self._is_timer_early = False
            self._timers.set(self, now + _LEAD_S, Urgency.REPETITION)
            self._before_repetition()
        else:
            self._announce(now)

    def _resume(self) -> None:
        if self._waits_since is not None:
            now = self._loop.time()
            self._is_timer_early = now - self._waits_since > _LEAD_S
            self._waits_since = None
            self.on_timer(now)

    def _announce(self, now: float) -> None:
        refresh = now >= self._refresh_at
        for address, frames in self._frames.items():
            if refresh or address in self._burst_addresses:
                for frame in frames:
                    self._send(frame)
        if refresh:
            self._refresh_at = now + _REFRESH_S
        self._step = max(self._step + 1, bisect(_BURST_S, now - self._burst_start - _OVERDUE_S))
        in_burst = self._step < len(_BURST_S)
        due = self._burst_start + _BURST_S[self._step] if in_burst else self._refresh_at
        self._is_timer_early = self._before_repetition is not None and due - now > _LEAD_S
        if self._is_timer_early:
            due -= _LEAD_S
        self._timers.set(self, due, Urgency.REPETITION)
