"""What the links of a group mean for its election. One interface has the addresses, and the same one or another carries the adverts.

A member whose adverts have no link would not notice another master, so it drops the addresses and waits. If only the addresses have no
link, it cannot serve: it leaves the election, and its bow-out lets another member take over at once.

With ``ignore_carrier``, a missing carrier changes neither. But if only the adverts have lost theirs, a backup asks on the other interface
whether a host has the address, and takes over only if none answers. That network may have been interrupted, so masters go on
asking. If another host answers again, the master that took over without adverts steps down, and the other one announces the addresses.
"""

__all__ = ["CARRIER", "CarrierMonitor", "LinkStatus"]

import asyncio
from collections.abc import Callable
from typing import NamedTuple

from carp_protocol.config import GroupConfig
from carp_sidecar.kernel.links import Link

CARRIER = "carrier"
"""The demotion of a member that receives adverts, but cannot serve."""
_BOOT_S = 5.0
"""While a host boots, its network cards need some seconds until they have a carrier. One that is missing is ignored only after that."""
_ASK_S = 0.25
_UNANSWERED_S = 1.0
"""A host that has the address would have answered one of four questions."""
_GAP_S = 0.6
"""Answers with shorter gaps than this are a series. Our own announcements, which some switches send back, make none that is this long."""
_RIVAL_S = 1.2
"""After a series of this length, a master steps down. By then the other one has had a series too."""


class LinkStatus(NamedTuple):
    """Whether the member may be master, and whether it takes part in the election at all."""

    may_serve: bool
    is_connected: bool


class CarrierMonitor:
    """The carriers of one group, from the time when it finds its interfaces."""

    def __init__(self, loop: asyncio.AbstractEventLoop, judge_again: Callable[[], None]) -> None:
        self._loop = loop
        self._judge_again = judge_again
        self._booted_at = loop.time() + _BOOT_S
        self._ready = set[int]()
        """Indices of the interfaces that have had a carrier."""
        self._claimed_since = self._claimed_at = 0.0
        """The first and the last answer of the latest series."""
        self._was_backup = False
        """Whether this member has been a backup since the adverts lost their carrier."""
        self._is_master = self._may_take_over = False
        self._is_cut_off = False
        """Whether only the adverts have no carrier."""
        self._timer: asyncio.TimerHandle | None = None

    def judge(
        self,
        config: GroupConfig,
        link: Link,
        advert_link: Link,
        *,
        is_master: bool,
        ask: Callable[[], None],
    ) -> LinkStatus:
        """Call this whenever a link has changed. While a carrier is ignored, ``judge_again`` is called four times a second.

        ``ask`` sends a question for the address on ``link``.
        """
        self.stop()
        may_serve, is_connected = (
            self._is_usable(config, link),
            self._is_usable(config, advert_link),
        )
        if config.ignore_carrier and not (link.running and advert_link.running):
            self._timer = self._loop.call_later(_ASK_S, self._judge_again)
        if advert_link.index == link.index:
            return LinkStatus(True, is_connected)
        was_cut_off, self._is_cut_off = self._is_cut_off, is_connected and not advert_link.running
        if not was_cut_off:
            self._claimed_since = self._claimed_at = self._loop.time()
            self._was_backup = False
        self._is_master = is_master
        self._was_backup |= not is_master
        if self._is_cut_off and may_serve:
            may_serve = self._is_unopposed()
            ask()
        self._may_take_over = may_serve and not is_master
        return LinkStatus(may_serve, is_connected)

    def _is_unopposed(self) -> bool:
        if self._loop.time() - self._claimed_at > _UNANSWERED_S:
            return True
        has_rival = self._claimed_at - self._claimed_since >= _RIVAL_S
        return self._is_master and not (has_rival and self._was_backup)

    def has_rival_left(self) -> bool:
        """True once after a second master has stopped answering. Clients may still have its MAC."""
        had_rival = (
            self._is_cut_off and self._is_master and self._claimed_at - self._claimed_since > _GAP_S
        )
        if not had_rival or self._loop.time() - self._claimed_at < _GAP_S:
            return False
        self._claimed_since = self._claimed_at
        return True

    def _is_usable(self, config: GroupConfig, link: Link) -> bool:
        if link.running:
            self._ready.add(link.index)
        return link.running or (
            link.up
            and config.ignore_carrier
            and (link.index in self._ready or self._loop.time() >= self._booted_at)
        )

    def claimed(self) -> bool:
        """Another host has the address. Returns whether to judge again at once, because this member is about to take over."""
        now = self._loop.time()
        if now - self._claimed_at > _GAP_S:
            self._claimed_since = now
        self._claimed_at = now
        return self._is_cut_off and self._may_take_over

    def stop(self) -> None:
        if self._timer:
            self._timer.cancel()
            self._timer = None
