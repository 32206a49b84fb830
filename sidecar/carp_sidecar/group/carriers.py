"""Decides what the carriers of a group's interfaces mean for its election.

A group has its virtual IPs on one interface, and sends adverts on the same one or on another.

- If the advert interface has no carrier, this member (this host) would not notice another master.
  So it drops the addresses and waits, unless the members can reach each other by unicast on the
  address interface (``direct_path.py``). It then acts as with ``ignore_carrier``.
- If only the address interface (that of the virtual IPs) has no carrier, the member cannot serve.
  It leaves the election, and a last advert (the bow-out) lets another member take over at once.

With ``ignore_carrier``, a missing carrier has neither effect. But if only the advert interface has
lost its carrier, a backup sends ARP or neighbor discovery probes on the address interface, and
takes over only if no host answers for the address.

The network of the address interface may have been interrupted too, so masters keep probing. If
another host then answers, the master that took over without adverts steps down, and the other
master announces the addresses again. If another member keeps answering, that member still has its
advert interface, so the master without one steps down. That master does not step down for a host
that is no member, because it may be a router with proxy ARP.
"""

import asyncio
from collections.abc import Callable
from typing import NamedTuple

from carp_protocol.settings.config import GroupConfig
from carp_sidecar.kernel.links import Link

CARRIER = "carrier"
"""The name of the demotion (election penalty) for a member that hears adverts but cannot serve."""
_BOOT_GRACE_S = 5.0
"""How long ``ignore_carrier`` does not apply to an interface that has never had a carrier.

While a host boots, its NICs need some seconds to get one.
"""
_PROBE_INTERVAL_S = 0.25
_PROBE_TIMEOUT_S = 1.0
"""After this time without a reply, no other host has the address.

Such a host would have answered one of the four probes that we send in this time.
"""
_MAX_GAP_S = 0.6
"""Probe replies with shorter gaps than this form a series, which indicates a second master.

Some switches reflect our own announcements back to us, but reflections never form a series that
lasts this long.
"""
_STEP_DOWN_AFTER_S = 1.2
"""A master that took over without adverts steps down if its probes are answered for this long.

By that time, the other master has noticed the conflict too.
"""
_GIVE_WAY_AFTER_S = 2 * _STEP_DOWN_AFTER_S
"""A master that has lost its advert interface steps down if its probes are answered this long.

The other master would have stepped down by then, if it were going to.
"""


class LinkStatus(NamedTuple):
    """Whether the member may be master, and whether it can receive adverts at all."""

    may_serve: bool
    is_connected: bool


class CarrierMonitor:
    """Tracks the carriers of one group's interfaces, and decides whether it may be master.

    ``reevaluate`` is called when ``evaluate`` may have another result.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, reevaluate: Callable[[], None]) -> None:
        self._loop = loop
        self._reevaluate = reevaluate
        self._grace_ends_at = loop.time() + _BOOT_GRACE_S
        self._had_carrier = set[int]()
        """The indices of the interfaces that have had a carrier at some time."""
        # The times of the first and the last reply in the latest series.
        self._first_reply_at = 0.0
        self._last_reply_at = 0.0
        self._was_backup = False
        """Whether this member has been a backup since the advert interface lost its carrier."""
        self._member_replied_at = 0.0
        self._is_master = False
        self._may_take_over = False
        self._is_cut_off = False
        """Whether only the advert interface lacks its carrier, and the group ignores that."""
        self._timer: asyncio.TimerHandle | None = None

    def evaluate(
        self,
        config: GroupConfig,
        link: Link,
        advert_link: Link,
        *,
        is_master: bool,
        ask: Callable[[], None],
    ) -> LinkStatus:
        """Evaluate both interfaces. Call this whenever one of them has changed.

        While a missing carrier is being ignored, ``reevaluate`` is called four times a second.
        ``ask`` sends a probe for the virtual IP on ``link``.
        """
        self.stop()
        may_serve = self._is_usable(config, link)
        is_connected = self._is_usable(config, advert_link)
        if config.ignore_carrier and not (link.running and advert_link.running):
            self._timer = self._loop.call_later(_PROBE_INTERVAL_S, self._reevaluate)
        if advert_link.index == link.index:
            return LinkStatus(True, is_connected)
        was_cut_off = self._is_cut_off
        self._is_cut_off = is_connected and not advert_link.running
        if not was_cut_off:
            self._first_reply_at = self._last_reply_at = self._loop.time()
            self._was_backup = False
        self._is_master = is_master
        self._was_backup |= not is_master
        if self._is_cut_off and may_serve:
            may_serve = self._is_unopposed()
            ask()
        self._may_take_over = may_serve and not is_master
        return LinkStatus(may_serve, is_connected)

    def _is_unopposed(self) -> bool:
        """Return whether this member may be master, given who answers probes for the virtual IP."""
        # A backup gives way to any host, because it would otherwise become a second master.
        opposed_at = self._last_reply_at if self._was_backup else self._member_replied_at
        if self._loop.time() - opposed_at > _PROBE_TIMEOUT_S:
            return True
        limit_s = _STEP_DOWN_AFTER_S if self._was_backup else _GIVE_WAY_AFTER_S
        return self._is_master and self._last_reply_at - self._first_reply_at < limit_s

    def has_rival_left(self) -> bool:
        """Return True once after a second master has stopped answering.

        Clients may still have that host's MAC, so the caller should announce the addresses.
        """
        series_s = self._last_reply_at - self._first_reply_at
        had_rival = self._is_cut_off and self._is_master and series_s > _MAX_GAP_S
        if not had_rival or self._loop.time() - self._last_reply_at < _MAX_GAP_S:
            return False
        self._first_reply_at = self._last_reply_at
        return True

    def _is_usable(self, config: GroupConfig, link: Link) -> bool:
        if link.running:
            self._had_carrier.add(link.index)
            return True
        is_past_boot = link.index in self._had_carrier or self._loop.time() >= self._grace_ends_at
        return link.up and config.ignore_carrier and is_past_boot

    def claimed(self, *, is_member: bool = True) -> bool:
        """Record that another host has answered an ARP or neighbor discovery probe for the address.

        Return whether the caller must call ``evaluate`` at once, because this member is about to
        take over.
        """
        now = self._loop.time()
        if now - self._last_reply_at > _MAX_GAP_S:
            self._first_reply_at = now
        self._last_reply_at = now
        if is_member:
            self._member_replied_at = now
        return self._is_cut_off and self._may_take_over

    def stop(self) -> None:
        """Cancel the timer for the next evaluation."""
        if self._timer:
            self._timer.cancel()
            self._timer = None
