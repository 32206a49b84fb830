"""When a master announces its addresses: at once after a takeover, in a burst, and then every minute."""

__all__ = ["Announcer"]

import asyncio
from bisect import bisect
from collections.abc import Callable, Collection, Mapping, Sequence

from carp_sidecar.runtime.timers import Timers, Urgency

_BURST_S = (0.0, 0.001, 0.003, 0.007, 0.015, 0.031, 0.063, 1.0, 2.0, 4.0)
"""After a takeover. The milliseconds correct switches that a late answer of the predecessor misled, the seconds are for lost packets."""
_OVERDUE_S = 0.1
"""Repetitions that are this late are sent as one. With thousands of addresses, they would only flood the other hosts."""
_REFRESH_S = 60.0
"""Below the 300 s after which switches forget a MAC and far below the 20 minutes of a router's ARP cache."""


class Announcer:
    """Sends the announcements of one group while it is master."""

    def __init__(
        self, loop: asyncio.AbstractEventLoop, timers: Timers, send: Callable[[bytes], bool]
    ) -> None:
        self.armed_for: float | None = None
        self._loop = loop
        self._timers = timers
        self._send = send
        self._frames: Mapping[str, Sequence[bytes]] = {}
        self._news: Collection[str] = ()
        """The addresses that are announced in a burst now."""
        self._since = self._refresh_at = 0.0
        self._step = len(_BURST_S)

    def start(self, frames: Mapping[str, Sequence[bytes]], news: Collection[str]) -> None:
        """Announce the addresses in ``news`` in a burst, and all of them every minute until ``stop``.

        ``frames``: the announcements by address, encoded in advance. A burst that has not ended starts again.
        """
        now = self._loop.time()
        if frames.keys() <= set(news):
            self._refresh_at = now + _BURST_S[-1] + _REFRESH_S
        running = self._news if self._step < len(_BURST_S) else ()
        self._news = frames.keys() & {*news, *running}
        self._frames, self._since, self._step = frames, now, 0
        self._announce(now)

    def stop(self) -> None:
        self._timers.set(self, None)

    def on_timer(self, _due: float) -> None:
        """Announce again."""
        self._announce(self._loop.time())

    def _announce(self, now: float) -> None:
        refresh = now >= self._refresh_at
        for address, frames in self._frames.items():
            if refresh or address in self._news:
                for frame in frames:
                    self._send(frame)
        if refresh:
            self._refresh_at = now + _REFRESH_S
        self._step = max(self._step + 1, bisect(_BURST_S, now - self._since - _OVERDUE_S))
        burst = self._step < len(_BURST_S)
        self._timers.set(
            self,
            self._since + _BURST_S[self._step] if burst else self._refresh_at,
            Urgency.REPETITION,
        )
