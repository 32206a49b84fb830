"""When a missing carrier keeps a member from serving, without any network."""

from asyncio import AbstractEventLoop
from dataclasses import replace
from ipaddress import ip_address
from types import SimpleNamespace
from typing import cast

from carp_protocol.settings.config import GroupConfig
from carp_sidecar.group.carriers import CarrierMonitor, LinkStatus
from carp_sidecar.kernel.links import Link

GROUP = GroupConfig(name="web", vhid=1, addresses=(ip_address("10.0.0.9"),), ignore_carrier=True)
LAN = Link(index=2, name="eth0", mac="02:00:00:00:00:01", up=True, running=True)
CABLE = Link(index=3, name="eth9", mac="02:00:00:00:00:02", up=True, running=True)


class Clock:
    now = 0.0
    asked = 0

    def __init__(self) -> None:
        timer = SimpleNamespace(cancel=lambda: None)
        loop = SimpleNamespace(time=lambda: self.now, call_later=lambda *_: timer)
        self.carriers = CarrierMonitor(cast(AbstractEventLoop, loop), lambda: None)

    def evaluate(
        self, now: float, link: Link, adverts: Link, *, group: GroupConfig = GROUP, is_master: bool = False
    ) -> LinkStatus:
        self.now = now
        return self.carriers.evaluate(group, link, adverts, is_master=is_master, ask=self.ask)

    def ask(self) -> None:
        self.asked += 1


def without_carrier(link: Link) -> Link:
    return replace(link, running=False)


def test_at_the_start_a_carrier_may_come_late() -> None:
    clock, dark = Clock(), without_carrier(CABLE)
    assert not clock.evaluate(0, dark, dark).is_connected
    assert not clock.evaluate(4.9, dark, dark).is_connected
    assert clock.evaluate(5, dark, dark).is_connected
    assert not clock.evaluate(6, replace(dark, up=False), replace(dark, up=False)).is_connected


def test_a_carrier_that_was_there_is_ignored_at_once_if_the_user_wants_that() -> None:
    clock, dark = Clock(), without_carrier(CABLE)
    assert clock.evaluate(1, CABLE, CABLE).is_connected
    assert clock.evaluate(2, dark, dark).is_connected
    assert not clock.evaluate(3, dark, dark, group=replace(GROUP, ignore_carrier=False)).is_connected


def test_a_backup_without_adverts_takes_over_only_if_no_host_has_the_address() -> None:
    clock, dark = Clock(), without_carrier(CABLE)
    assert clock.evaluate(10, LAN, CABLE) == (True, True)
    assert clock.evaluate(20, LAN, dark) == (False, True)
    clock.carriers.claimed()
    assert clock.evaluate(21, LAN, dark) == (False, True)
    assert clock.evaluate(21.1, LAN, dark) == (True, True)
    assert clock.asked == 3
    clock.carriers.claimed()
    assert clock.evaluate(21.2, LAN, dark) == (False, True)
    assert clock.evaluate(21.3, LAN, dark, is_master=True) == (True, True)


def test_without_the_option_a_member_that_cannot_serve_still_receives_adverts() -> None:
    group = replace(GROUP, ignore_carrier=False)
    assert Clock().evaluate(10, without_carrier(LAN), CABLE, group=group) == (False, True)
    assert Clock().evaluate(10, LAN, without_carrier(CABLE), group=group) == (True, False)
