"""Which MAC a group answers from if its ``mac_address`` is Auto: the virtual one, if the network carries it and no stranger has it.

A group listens for strangers before it sends anything, because its adverts can silence them (see ``vhid_users``). But if its address is
served already, as in a restart of one host after the other, it starts at once and does what the master does.

Anybody can forge the advert of a stranger. That is why a group that has given way does not return when the adverts end, so its MAC cannot
flap. This also keeps the MAC free for a router that reboots.
"""

__all__ = ["UNVERIFIED", "MacChoice"]

import asyncio
from collections.abc import Callable
from dataclasses import replace

from carp_protocol.config import GroupConfig, MacAddress
from carp_sidecar.host.interface import Interface
from carp_sidecar.host.vhid_users import LISTEN_S, VhidUser, VhidUsers
from carp_sidecar.kernel.address_plan import advert_source
from carp_sidecar.kernel.links import Link, Links
from carp_sidecar.packets.mac_test import NO_OTHER_MEMBER

UNVERIFIED = "the group was running before this host could listen for routers with its number; if there is none, choose the MAC Virtual"
_ADDRESS_S = 5.0
"""While a host boots, its IPv4 address may come later than the carrier of the interface. A network without IPv4 has none."""
_SHARE_A_CARD = ("macvlan", "macvtap", "ipvlan")
"""These get only the frames to their own MAC, so they miss the answers of the test. And the card below may answer ARP with its MAC."""
_MARGIN_S = 0.01
"""A timer may run a little early."""


class MacChoice:
    """The choice of one group on one interface. It calls ``changed`` when ``judge`` may have another result."""

    def __init__(self, loop: asyncio.AbstractEventLoop, changed: Callable[[], None]) -> None:
        self.obstacle: str | None = None
        """Why the group does not use the virtual MAC, a phrase; empty: it does; None: not known yet."""
        self._loop, self._changed = loop, changed
        self._test_result: str | None = None
        """The same, as far as the network and the kernel are concerned."""
        self._tested_with: set[str] = set()
        self._began = False
        self._patience: asyncio.TimerHandle | None = None
        self._stranger: VhidUser | None = None
        self._has_returned = False
        self._asked_for: float | None = None
        """``listens_until`` at the last question. A new carrier needs a new one."""
        self._waits_until = 0.0
        self._is_served = False
        self._is_free = False
        """Whether this host has listened, or has seen the master use the virtual MAC."""

    def apply(self, config: GroupConfig) -> GroupConfig:
        """``config`` with the chosen MAC, if it leaves the choice to the sidecar and the choice is made."""
        if config.mac_address is not MacAddress.AUTO or self.obstacle is None:
            return config
        return replace(
            config, mac_address=MacAddress.INTERFACE if self.obstacle else MacAddress.VIRTUAL
        )

    def judge(self, config: GroupConfig, users: VhidUsers, now: float) -> str | None:
        """What ``obstacle`` should be now: a phrase against the virtual MAC, empty if it may be used, or None to wait."""
        vhid = config.vhid
        if self._stranger and users.is_member(self._stranger) and not self._has_returned:
            # It was a member with a wrong key. This counts only once, because a recorded packet makes any sender look like a member.
            self._stranger = None
            self._has_returned = True
        self._stranger = self._stranger or users.user_of_mac(vhid, now)
        if stranger := self._stranger:
            remedy = "give the group another vhid"
            if stranger.protocol == "CARP":
                remedy = f"if that host is a member, give both the same key, and otherwise {remedy}"
            return f"{stranger.source} has advertised the number {vhid} with {stranger.protocol}; {remedy}"

        # No stranger is known. That matters only if the test has passed, or may pass when another member appears.
        self._is_free = self._is_free or users.has_listened(vhid, now)
        test_may_allow_it = self._test_result in ("", NO_OTHER_MEMBER)
        if self._is_free or not test_may_allow_it:
            return self._test_result

        # A stranger may still appear. Only a group that has not started waits for that, and only if no host serves its address.
        if users.listens_until is None:  # Listening begins with the carrier.
            may_wait = not config.ignore_carrier
        else:
            may_wait = now < max(users.listens_until, self._waits_until)
        has_chosen = self.obstacle is not None
        if may_wait and not has_chosen and not self._is_served:
            return None
        return self._test_result or UNVERIFIED

    # ---- whether the MAC is free ------------------------------------------------------------------------------

    def listen(self, config: GroupConfig, interface: Interface) -> None:
        """Wait until the interface has listened, or until the first address answers."""
        users = interface.vhid_users
        if users.listens_until != self._asked_for:
            self._asked_for = users.listens_until
            interface.prober.ask_address(str(config.addresses[0]))
            self._waits_until = min(users.listened_at(config.vhid), self._loop.time() + LISTEN_S)
            self._loop.call_at(self._waits_until + _MARGIN_S, self._changed)

    def address_answered(self, *, from_virtual_mac: bool) -> None:
        """Another host has an address of the group."""
        self._is_served = True
        self._is_free |= from_virtual_mac
        self._changed()

    # ---- whether the network carries virtual MACs -------------------------------------------------------------

    def test(
        self,
        config: GroupConfig,
        interface: Interface,
        link: Link,
        links: Links,
        *,
        has_worked: bool,
    ) -> None:
        """Call this again whenever the interface has changed, because the test needs a carrier and an IPv4 address.

        ``has_worked``: an earlier run has used the virtual MAC, and after a power cut no member is there to test with.
        """
        if self._began or self._test_result is not None:
            return
        own = advert_source(links, link.index, 4, {str(address) for address in config.addresses})
        if (
            link.is_tunnel
        ):  # It carries IP packets without an Ethernet header, so it has no MAC at all.
            self.tested("it is a tunnel")
        elif link.kind in _SHARE_A_CARD:
            self.tested(
                f"{link.name} is of the kind {link.kind}, which receives no frames for another MAC"
            )
        elif has_worked:
            self.tested("")
        elif not (link.running or config.ignore_carrier):
            return  # The group cannot start without a carrier anyway, so this wait needs no limit.
        elif config.advert_interface is not None:
            # The test looks for members by broadcast on ``link``. But this setting is there to keep their traffic out of that network.
            self.tested("virtual MACs are not tested if the adverts have an interface of their own")
        elif own is None or not link.running:
            # What the test lacks may never come. So after a while, the group starts with the MAC of the interface.
            lacking = "IPv4 address" if link.running else "carrier"
            why = (
                f"{link.name} had no {lacking} for the test of virtual MACs when the group started"
            )
            if not self._patience:
                self._patience = self._loop.call_later(_ADDRESS_S, self.tested, why)
        else:
            self._began = True
            if self._patience:
                self._patience.cancel()
            interface.test_virtual_mac(own, self.tested)

    def tested(self, obstacle: str) -> None:
        """Virtual MACs work here, unless there is an ``obstacle``."""
        self._test_result = obstacle
        self._changed()

    @property
    def is_provisional(self) -> bool:
        """Whether the test has failed only because this member was alone."""
        return self._test_result == NO_OTHER_MEMBER

    def test_again(
        self, config: GroupConfig, interface: Interface, links: Links, members: set[str]
    ) -> None:
        """Test once for each new member. Other CARP programs never answer, and should not get broadcasts without end."""
        if members <= self._tested_with:
            return
        if own := advert_source(
            links, interface.index, 4, {str(address) for address in config.addresses}
        ):
            self._tested_with = members
            interface.test_virtual_mac(own, self.tested)
