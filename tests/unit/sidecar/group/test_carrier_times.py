"""How long a member without the link of its adverts waits for the replies to its probes."""

import asyncio
from dataclasses import replace
from ipaddress import ip_address

import pytest

from carp_protocol.settings.config import GroupConfig
from carp_sidecar.group.carriers import CarrierMonitor
from carp_sidecar.kernel.links import Link

GROUP = GroupConfig(name="web", vhid=1, addresses=(ip_address("10.0.0.9"),), ignore_carrier=True)
LAN = Link(index=2, name="eth0", mac="02:00:00:00:00:01", up=True, running=True)
CABLE = Link(index=3, name="eth9", mac="02:00:00:00:00:02", up=True, running=True)
UNPLUGGED = replace(CABLE, running=False)


class Member:
    def __init__(self, *, is_master):
        self.is_master = is_master
        self.probes = 0
        self.monitor = CarrierMonitor(asyncio.get_running_loop(), lambda: self.evaluate(self._cable))
        self.evaluate(CABLE)

    def evaluate(self, cable):
        self._cable = cable
        self.status = self.monitor.evaluate(GROUP, LAN, cable, is_master=self.is_master, ask=self._ask)

    def _ask(self):
        self.probes += 1

    async def hear_replies(self, count, **options):
        """Receive a reply every quarter of a second, and return whether the member may still serve."""
        for _ in range(count):
            await asyncio.sleep(0.25)
            self.monitor.claimed(**options)
        self.evaluate(self._cable)
        return self.status.may_serve


@pytest.fixture(autouse=True)
def _clock(virtual_time):
    pass


async def test_a_backup_probes_four_times_a_second_and_may_take_over_after_a_second_of_silence():
    member = Member(is_master=False)
    await asyncio.sleep(10)
    assert (member.probes, member.monitor.claimed()) == (0, False)
    await asyncio.sleep(10)
    member.evaluate(UNPLUGGED)
    await asyncio.sleep(0.9)
    assert (member.status, member.probes) == ((False, True), 4)
    await asyncio.sleep(0.4)
    assert (member.status, member.monitor.claimed(is_member=False)) == ((True, True), True)
    member.evaluate(UNPLUGGED)
    assert not member.status.may_serve
    member.evaluate(CABLE)
    member.probes = 0
    await asyncio.sleep(2)
    assert (member.status, member.probes) == ((True, True), 0)


@pytest.mark.parametrize("was_backup, replies", [(True, 5), (False, 10)])
async def test_a_master_that_took_over_without_adverts_is_the_first_to_give_way(was_backup, replies):
    member = Member(is_master=not was_backup)
    member.evaluate(UNPLUGGED)
    await asyncio.sleep(2)
    member.is_master = True
    assert [await member.hear_replies(count) for count in (replies, 1)] == [True, False]


async def test_the_old_master_gives_way_only_to_a_member_also_after_it_has_been_a_backup_with_adverts():
    member = Member(is_master=False)
    await asyncio.sleep(5)
    member.is_master = True
    member.evaluate(UNPLUGGED)
    assert await member.hear_replies(20, is_member=False)


@pytest.mark.parametrize(
    "cable, is_master, replies, announces",
    [(UNPLUGGED, True, 4, True), (UNPLUGGED, True, 3, False), (UNPLUGGED, False, 4, False), (CABLE, True, 4, False)],
)
async def test_a_master_announces_once_when_a_series_of_replies_has_ended(cable, is_master, replies, announces):
    member = Member(is_master=is_master)
    member.evaluate(cable)
    await asyncio.sleep(2)
    await member.hear_replies(replies)
    left = []
    for seconds in (0.5, 0.2, 0.2):
        await asyncio.sleep(seconds)
        left.append(member.monitor.has_rival_left())
    assert left == [False, announces, False]


async def test_a_master_with_one_interface_takes_no_reply_for_a_rival():
    monitor = CarrierMonitor(asyncio.get_running_loop(), lambda: None)
    for _ in range(5):
        monitor.evaluate(GROUP, LAN, LAN, is_master=True, ask=pytest.fail)
        assert not monitor.claimed()
        await asyncio.sleep(0.25)
    await asyncio.sleep(1)
    assert not monitor.has_rival_left()
