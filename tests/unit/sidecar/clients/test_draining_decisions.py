"""When connection draining begins and ends, on a virtual clock. tests/netns/test_draining.py has the packets."""

import asyncio
import io
import math
import threading
from concurrent.futures import Executor, Future
from dataclasses import replace
from functools import partial
from ipaddress import ip_address

import pytest

from carp_common.family import Family
from carp_common.kernel import conntrack
from carp_sidecar.clients.draining import census, prober, rules, shared_scan, stale
from carp_sidecar.clients.draining.census import Connections
from carp_sidecar.clients.draining.drain import Shared
from carp_sidecar.clients.draining.entries import Cleanup
from carp_sidecar.clients.draining.group import GroupDrainer
from carp_sidecar.clients.draining.prober import Probe
from carp_sidecar.clients.draining.rules import MAX_FORMER_MASTERS
from carp_sidecar.clients.draining.state import Passed, Served, Tracked
from carp_sidecar.clients.draining.timing import REPEAT_S
from carp_sidecar.clients.table import CLOSED, client_of, server_of
from carp_sidecar.clients.transport.stream import Kind, Message
from unit.sidecar.clients.fake_members import (
    CONFIG,
    LOCAL6,
    NUMBERS,
    POD,
    V4,
    V6,
    VIP4,
    VIP6,
    connection,
    members,
    on_virtual_clock,
)

DRAINING = replace(CONFIG, drain_for_s=60)


class Kernel:
    """The kernel and the census of one member. A probe returns if the master passes packets, and the path works."""

    problem = ""
    restored_at = -math.inf

    def __init__(self, member, network):
        self.desired = {}
        self.translated = set()
        self.without_socket = {}
        self.conflict = ""
        self.probes = []
        self.is_filtered = self.is_shared = self.refuses = False
        self.commit_s = 0
        self._member = member
        self._network = network

    def of_kind(self, kind):
        return [one for one in self.desired.values() if isinstance(one, kind)]

    def set(self, owner, desired):
        self.desired[owner] = desired

    def is_pending(self, _):
        return False

    def why_cannot_serve(self, _):
        return self.conflict

    async def settle(self, limit_s=30):
        await asyncio.sleep(min(self.commit_s, limit_s))

    async def returns(self, probe):
        self.probes.append(probe)
        await asyncio.sleep(REPEAT_S)
        passed = [one for member in self._network for one in member.kernel.of_kind(Passed)]
        is_passed = any(probe.virtual_ip in one.addresses and one.former_master == probe.own for one in passed)
        return is_passed and probe.master and not self.is_filtered

    async def take(self, addresses, **_):
        await asyncio.sleep(0.4)
        sockets = {key: key for key in self._member.sockets if server_of(key) in addresses}
        translated = {key: entry(key, container=bytes(4)) for key in self.translated if server_of(key) in addresses}
        return None if self.refuses else Connections(sockets, translated, self.is_shared)

    async def delete(self, entries):
        self.translated -= {one.identity for one in entries}

    async def clean_up(self, cleanup, **_):
        await asyncio.sleep(0.4)
        self.without_socket = {
            key: one
            for key, one in self.without_socket.items()
            if server_of(key) not in cleanup.addresses or cleanup.decide(key, one) is stale.Action.KEEP
        }


async def draining_members(count=2, config=DRAINING):
    network = await members(count)
    for number, member in enumerate(network, 1):
        own = ip_address(member.address).packed, ip_address(f"2001:db8::{number}").packed
        member.role = member.role._replace(own_addresses=own)
        member.kernel = Kernel(member, network)
        member.group.configure(config)
        member.group.enable_draining(partial(GroupDrainer, shared=Shared(*[member.kernel] * 3, set())))
        member.living = {V4, V6, POD}
    network[0].kernel.translated = {POD}
    return network


async def hand_over(former, successor, *others, wait_s=5):
    for member in former, *others:
        member.follow(successor, has_handed_over=member is former)
    successor.take_over()
    await asyncio.sleep(wait_s)


def status(member, *fields):
    return tuple(member.group.draining_status()[field] for field in fields)


@on_virtual_clock
async def test_a_master_is_about_to_pass_only_until_a_dead_former_masters_lease_ends():
    a, b = await draining_members()
    b.kernel.is_pending = lambda passed: passed.addresses == (VIP6.packed,)
    assert not b.group.is_about_to_pass()
    await hand_over(a, b, wait_s=1)
    assert b.group.is_about_to_pass()
    a.group._member.lasting_tasks.cancel()
    await asyncio.sleep(2.1)
    assert not b.group.is_about_to_pass()


@on_virtual_clock
async def test_a_former_master_keeps_its_sockets_until_they_end():
    a, b = await draining_members()
    assert (len(a.kernel.of_kind(Tracked)), status(a, "state"), status(b, "state")) == (2, ("Serving",), ("Idle",))
    await hand_over(a, b, wait_s=20)
    assert a.sockets == {V4, V6, LOCAL6}
    assert status(a, "state", "connections", "remaining_s") == ("Draining", 4, 40)
    assert {one.master for one in a.kernel.of_kind(Served)} == set(b.role.own_addresses)
    a.sockets.clear()
    a.kernel.translated.clear()
    await asyncio.sleep(1.5)
    assert status(a, "state", "reset", "reason") == ("Idle", 0, "")
    assert a.kernel.of_kind(Served) == b.kernel.of_kind(Passed) == []


@on_virtual_clock
async def test_the_master_learns_of_an_end_that_fell_between_two_connections():
    a, b = await draining_members(config=replace(DRAINING, reset_after_s=120))
    await hand_over(a, b)
    a.subscription.channel = None
    a.sockets.clear()
    a.kernel.translated.clear()
    await asyncio.sleep(1.5)
    assert (status(a, "state"), len(b.kernel.of_kind(Passed))) == (("Idle",), 2)
    a.group.review()
    await asyncio.sleep(0.1)
    assert b.kernel.of_kind(Passed) == []


@on_virtual_clock
async def test_a_new_connection_does_not_renew_a_draining_that_is_resetting_its_rest():
    a, b = await draining_members(config=replace(DRAINING, reset_after_s=120))
    await hand_over(a, b)
    a.role = a.role._replace(must_not_drain="it has resigned")
    a.group.review()
    await asyncio.sleep(0.1)
    assert (status(a, "state"), b.kernel.of_kind(Passed)) == (("Draining",), [])
    a.subscription.channel = None
    a.group.review()
    await asyncio.sleep(0.1)
    assert b.kernel.of_kind(Passed) == []


@on_virtual_clock
async def test_a_draining_that_has_ended_does_not_answer_each_question_of_a_new_master():
    a, b = await draining_members()
    a.sockets.clear()
    a.kernel.translated.clear()
    await hand_over(a, b)
    sent = []
    a.subscription.channel.send = sent.append
    a.group._member.drainer.receive(Message(Kind.ASK), sent.append)
    assert (status(a, "state"), sent) == (("Idle",), [])


@on_virtual_clock
async def test_the_first_status_after_a_move_shows_no_false_zero_and_the_master_is_asked_at_once():
    a, b = await draining_members()
    await hand_over(a, b, wait_s=0.01)
    assert status(a, "state", "connections") == ("Draining", 3)
    assert len(b.kernel.of_kind(Passed)) == 2


@on_virtual_clock
async def test_a_handshake_that_was_under_way_completes():
    a, b = await draining_members()
    a.sockets.clear()
    a.kernel.translated.clear()
    await hand_over(a, b, wait_s=0.9)
    a.sockets.add(V4)
    await asyncio.sleep(5)
    assert status(a, "state", "connections") == ("Draining", 1)


@on_virtual_clock
async def test_probes_have_the_addresses_of_the_clients_in_turn():
    a, b = await draining_members()
    await hand_over(a, b, wait_s=1)
    a.kernel.probes.clear()
    await asyncio.sleep(2)
    assert {probe.client for probe in a.kernel.probes} == set(map(client_of, (V4, V6, POD, LOCAL6)))


@pytest.mark.parametrize("reset_after_s", [2, 3, 30])
@pytest.mark.parametrize("fault", ["filter", "cut"])
@on_virtual_clock
async def test_the_clients_are_woken_within_reset_after_of_a_fault(fault, reset_after_s):
    a, b = await draining_members(config=replace(DRAINING, reset_after_s=reset_after_s, drain_for_s=600))
    await hand_over(a, b, wait_s=60)
    a.kernel.is_filtered = fault == "filter"
    a.is_cut_off = fault == "cut"
    b.tickles.clear()
    await asyncio.sleep(reset_after_s / 4)
    assert b.woken == set()
    await asyncio.sleep(3 * reset_after_s / 4)
    assert (b.woken, b.kernel.of_kind(Passed)) == ({V4, V6, POD}, [])
    await asyncio.sleep(reset_after_s)
    assert (a.sockets, a.kernel.translated, status(a, "state", "reset")) == (set(), set(), ("Idle", 4))
    assert ("a switch or a firewall" if fault == "filter" else "no master agreed") in status(a, "reason")[0]


@on_virtual_clock
async def test_the_master_wakes_no_client_while_its_kernel_still_passes_the_reply():
    a, b = await draining_members()
    await hand_over(a, b)
    b.kernel.commit_s = 5
    b.tickles.clear()
    a.role = a.role._replace(must_not_drain="of a test")
    await asyncio.sleep(4)
    assert (b.woken, status(a, "reason")) == (set(), ("of a test",))
    await asyncio.sleep(2)
    assert b.woken == {V4, V6, POD}


@on_virtual_clock
async def test_a_master_that_has_lost_its_rules_wakes_the_clients_only_once():
    a, b = await draining_members()
    await hand_over(a, b)
    b.tickles.clear()
    b.kernel.restored_at = asyncio.get_running_loop().time()
    await asyncio.sleep(5)
    assert b.woken == {V4, V6, POD}
    b.tickles.clear()
    await asyncio.sleep(5)
    assert (b.woken, status(a, "state")) == (set(), ("Draining",))


@on_virtual_clock
async def test_no_client_is_woken_while_the_rules_are_missing_or_a_firewall_keeps_flushing_them():
    a, b = await draining_members()
    await hand_over(a, b)
    b.tickles.clear()
    for _ in range(10):
        b.kernel.restored_at = math.inf
        await asyncio.sleep(1)
        b.kernel.restored_at = asyncio.get_running_loop().time()
        await asyncio.sleep(0.45)
    assert b.woken == set()
    await asyncio.sleep(0.5)
    assert (b.woken, status(a, "reset")) == ({V4, V6, POD}, (0,))


@on_virtual_clock
async def test_a_reset_by_a_client_counts_from_the_loss_of_the_rules_until_all_have_replied():
    a, b = await draining_members()
    await hand_over(a, b)
    b.kernel.restored_at = math.inf
    b.group.observe([(V4, CLOSED)])
    await asyncio.sleep(1)
    assert status(a, "reset") == (1,)
    b.kernel.restored_at = asyncio.get_running_loop().time()
    await asyncio.sleep(5)
    b.group.observe([(V6, CLOSED)])
    await asyncio.sleep(1)
    assert status(a, "reset") == (1,)


@on_virtual_clock
async def test_the_connections_simply_continue_when_the_addresses_return():
    a, b = await draining_members()
    await hand_over(a, b)
    await hand_over(b, a, wait_s=100)
    assert (a.sockets, a.kernel.of_kind(Served)) == ({V4, V6, LOCAL6}, [])
    assert status(a, "state", "reset") == ("Serving", 0)


@on_virtual_clock
async def test_the_next_master_is_asked_as_soon_as_it_answers():
    a, b, c = await draining_members(3)
    await hand_over(a, b, c, wait_s=5.1)
    await hand_over(b, c, a, wait_s=0.01)
    assert {one.former_master for one in c.kernel.of_kind(Passed)} == {*a.role.own_addresses, *b.role.own_addresses}
    await asyncio.sleep(1)
    assert b.kernel.of_kind(Passed) == []


@on_virtual_clock
async def test_a_connection_that_the_master_has_reset_is_closed():
    a, b = await draining_members()
    await hand_over(a, b)
    b.group.note_aborted([V4, POD])
    await asyncio.sleep(1)
    assert (a.sockets, a.kernel.translated, status(a, "state", "reset")) == ({V6, LOCAL6}, set(), ("Draining", 2))


@on_virtual_clock
async def test_connections_that_cannot_be_counted_at_the_end_count_as_reset():
    a, b = await draining_members()
    await hand_over(a, b)
    a.kernel.refuses = True
    await asyncio.sleep(60)
    assert status(a, "state", "reset", "reason") == ("Idle", 4, "the limit of 1m was over")


@on_virtual_clock
async def test_the_connections_of_services_are_left_to_the_detour():
    a, b = await draining_members()
    a.kernel.is_shared = True
    await hand_over(a, b)
    assert (a.sockets, a.kernel.translated, status(a, "state", "reset")) == (set(), {POD}, ("Idle", 3))


@on_virtual_clock
async def test_a_family_without_an_own_address_is_reset_and_reported():
    a, b = await draining_members()
    a.role = a.role._replace(own_addresses=a.role.own_addresses[:1])
    await hand_over(a, b)
    assert (a.sockets, status(a, "state", "reset")) == ({V4}, ("Draining", 1))
    assert "no address of its own" in status(a, "reason")[0]


@on_virtual_clock
async def test_a_master_that_was_interrupted_does_not_drain():
    a, b = await draining_members()
    a.follow(b)
    b.take_over()
    await asyncio.sleep(10)
    assert (a.sockets, status(a, "state", "reset")) == (set(), ("Idle", 3))


@on_virtual_clock
async def test_a_master_agrees_only_as_long_as_it_has_a_ttl_for_another_former_master():
    a, b = await draining_members()
    replies = []
    for member in a, b:
        for host in range(MAX_FORMER_MASTERS + 1):
            member.group._member.drainer.receive(Message(Kind.DRAIN, home=bytes([10, 0, 0, host])), replies.append)
    assert replies == [Message(Kind.PASSING, home=a.role.own_addresses[0])] * MAX_FORMER_MASTERS


@pytest.mark.parametrize("change", [{"drain_for_s": 0}, {"addresses": (VIP4,)}], ids=["setting", "address"])
@on_virtual_clock
async def test_a_reload_that_removes_the_setting_or_an_address_ends_its_draining(change):
    a, b = await draining_members()
    await hand_over(a, b)
    a.group.configure(replace(DRAINING, **change))
    await asyncio.sleep(2)
    remaining = {V4} if "addresses" in change else set()
    assert (a.sockets, status(a, "reason")) == (remaining, ("the configuration of the group changed",))
    assert len(a.kernel.of_kind(Tracked)) == len(remaining)


@on_virtual_clock
async def test_a_reload_of_the_master_stops_the_passing_only_in_the_family_whose_addresses_change():
    a, b = await draining_members()
    await hand_over(a, b)
    a.is_cut_off = True  # A repeated request would begin the passing again.
    b.group.configure(replace(DRAINING, addresses=(VIP4,)))
    await asyncio.sleep(0.01)
    assert b.kernel.of_kind(Passed) == [Passed((VIP4.packed,), a.role.own_addresses[0])]


@on_virtual_clock
async def test_a_master_without_the_setting_passes_no_packets():
    a, b = await draining_members()
    b.group.configure(CONFIG)
    await hand_over(a, b, wait_s=1)
    assert b.kernel.of_kind(Passed) == []
    await asyncio.sleep(3)
    assert (a.sockets, status(a, "state", "reset")) == (set(), ("Idle", 4))
    assert status(a, "reason")[0].startswith("no master agreed")


@pytest.mark.parametrize("obstacle", ["must_not_drain", "must_not_begin_draining"])
@on_virtual_clock
async def test_a_master_that_must_not_drain_reports_its_resets_until_it_is_master_again(obstacle):
    a, b = await draining_members()
    a.role = a.role._replace(**{obstacle: "of a test"})
    await hand_over(a, b)
    assert (a.kernel.probes, status(a, "state", "reset", "reason")) == ([], ("Idle", 3, "of a test"))
    a.role = a.role._replace(**{obstacle: ""})
    await hand_over(b, a)
    assert status(a, "state", "connections", "remaining_s", "reset", "reason") == ("Serving", 0, 0, 0, "")


@on_virtual_clock
async def test_a_check_with_a_small_demotion_is_a_warning_on_the_master_but_ends_no_draining():
    a, b = hosts = await draining_members()
    await hand_over(a, b)
    for host in hosts:
        host.role = host.role._replace(must_not_begin_draining="of a check")
    await asyncio.sleep(5)
    assert [status(host, "state", "reason") for host in hosts] == [("Draining", ""), ("Serving", "of a check")]


@on_virtual_clock
async def test_the_end_of_a_draining_with_resets_is_logged_with_the_error_of_the_kernel(caplog):
    caplog.set_level("INFO", "carp_sidecar.clients")
    a, b = await draining_members()
    a.kernel.is_filtered = True
    a.kernel.problem = "of the kernel"
    await hand_over(a, b)
    ends = [one for one in caplog.messages if one.startswith("draining has ended")]
    assert ends == ["draining has ended, and 2 of its connections were reset, because of the kernel"] * 2
    await hand_over(b, a)
    assert status(a, "state", "reset") == ("Serving", 0)


@on_virtual_clock
async def test_a_nat_entry_that_an_earlier_failover_has_left_is_not_waited_for():
    a, b = await draining_members()
    a.sockets.clear()
    a.kernel.translated = {connection("192.0.2.202")}
    await hand_over(a, b)
    assert status(a, "state", "reset") == ("Idle", 0)


@on_virtual_clock
async def test_a_group_that_closes_resets_its_connections_and_leaves_nothing_in_the_kernel():
    a, b = await draining_members()
    await hand_over(a, b)
    a.role = a.role._replace(must_not_drain="the sidecar stopped")
    await a.group.close()
    assert (a.sockets, a.kernel.translated, set(a.kernel.desired.values())) == (set(), set(), {None})


@on_virtual_clock
async def test_a_link_local_address_is_not_drained():
    a, b = await draining_members(config=replace(DRAINING, addresses=(VIP4, VIP6, ip_address("fe80::10"))))
    await hand_over(a, b)
    assert {one.addresses for one in a.kernel.of_kind(Served)} == {(VIP4.packed,), (VIP6.packed,)}


@on_virtual_clock
async def test_a_master_that_steps_down_passes_packets_for_another_half_second():
    a, b, c = await draining_members(3)
    await hand_over(a, b, c)
    await hand_over(b, c, a, wait_s=0.45)
    assert len(b.kernel.of_kind(Passed)) == 2
    await asyncio.sleep(0.1)
    assert b.kernel.of_kind(Passed) == []


@on_virtual_clock
async def test_the_only_former_master_asks_without_waiting_for_its_rules():
    a, b, c = await draining_members(3)
    a.kernel.commit_s = 5
    await hand_over(a, b, c, wait_s=0.01)
    assert len(b.kernel.of_kind(Passed)) == 2
    a.group._member.lasting_tasks.cancel()
    await asyncio.sleep(5)  # Its lease runs out.
    b.kernel.commit_s = 5
    await hand_over(b, c, a, wait_s=0.01)
    assert len(c.kernel.of_kind(Passed)) == 2


@on_virtual_clock
async def test_a_second_former_master_asks_only_when_it_can_send_a_packet_back_or_has_waited_long_enough():
    a, b, c = await draining_members(3)
    await hand_over(a, b, c)
    b.kernel.commit_s = 5
    await hand_over(b, c, a, wait_s=0.15)
    assert {one.former_master for one in c.kernel.of_kind(Passed)} == set(a.role.own_addresses)
    await asyncio.sleep(0.1)
    assert len(c.kernel.of_kind(Passed)) == 4


@on_virtual_clock
async def test_a_master_waits_no_longer_than_three_seconds_for_its_busy_predecessor():
    a, b = await draining_members()
    a.group._member.drainer.wait_ready = partial(asyncio.sleep, 10)
    await hand_over(a, b, wait_s=2.9)
    assert b.group.is_about_to_pass()
    await asyncio.sleep(0.2)
    assert not b.group.is_about_to_pass()


@on_virtual_clock
async def test_a_master_does_not_wait_for_a_busy_predecessor_that_has_nothing_to_drain():
    a, b = await draining_members()
    a.kernel.commit_s = 10
    a.role = a.role._replace(own_addresses=())
    await hand_over(a, b, wait_s=0.5)
    assert not b.group.is_about_to_pass()


@on_virtual_clock
async def test_an_interim_master_does_not_wait_for_its_busy_kernel_before_it_leaves():
    a, _ = await draining_members(config=CONFIG)
    a.kernel.commit_s = 10
    drainer = a.group._member.drainer
    drainer.step_down(a.role, is_planned=False, is_interim=True)
    assert drainer.keeps(VIP4.packed)
    await asyncio.wait_for(drainer.wait_ready(), 0.01)


@on_virtual_clock
async def test_a_master_neither_awaits_nor_serves_an_earlier_master_that_has_stopped_draining():
    a, b, c = await draining_members(3)
    await hand_over(a, b, c)
    a.group._member.lasting_tasks.cancel()
    await hand_over(b, c, wait_s=0.9)
    assert {one.former_master for one in c.kernel.of_kind(Passed)} == set(b.role.own_addresses)
    c.role = c.role._replace(has_third_member=True)
    assert not c.group.is_about_to_pass()


@on_virtual_clock
async def test_a_master_expects_a_request_while_its_predecessor_still_passes_packets_on():
    a, b, c = await draining_members(3)
    await hand_over(a, b, c)
    await hand_over(b, c, a, wait_s=0.4)
    assert b.kernel.of_kind(Passed)
    assert c.group.is_about_to_pass()
    await asyncio.sleep(0.3)
    assert not b.kernel.of_kind(Passed)
    assert not c.group.is_about_to_pass()


@on_virtual_clock
async def test_a_master_expects_a_request_if_its_predecessor_has_left_in_the_middle_of_a_takeover():
    a, b, c = await draining_members(3)
    a.kernel.commit_s = 5
    await hand_over(a, b, c, wait_s=0.1)
    await hand_over(b, c, wait_s=1.5)
    c.role = c.role._replace(has_third_member=True)
    assert c.group.is_about_to_pass()
    await asyncio.sleep(5)
    assert not c.group.is_about_to_pass()


@on_virtual_clock
async def test_a_master_that_was_draining_passes_no_packets_to_itself():
    a, b = await draining_members()
    await hand_over(a, b)
    await hand_over(b, a, wait_s=0.5)
    assert {one.former_master for one in a.kernel.of_kind(Passed)} == set(b.role.own_addresses)


@on_virtual_clock
async def test_a_reload_of_the_master_that_adds_an_address_wakes_no_client():
    a, b = await draining_members()
    await hand_over(a, b, wait_s=10)
    b.tickles.clear()
    added = ip_address("192.0.2.11")
    b.group.configure(replace(DRAINING, addresses=(VIP4, VIP6, added)))
    assert Passed((VIP4.packed, added.packed), a.role.own_addresses[0]) in b.kernel.of_kind(Passed)
    await asyncio.sleep(5)
    assert (b.woken, status(a, "state", "reset")) == (set(), ("Draining", 0))


@pytest.mark.parametrize("pause_s, reason", [(1.5, ""), (2.5, "this host stood still for 2.5 s")])
@on_virtual_clock
async def test_a_pause_of_the_former_master_ends_the_draining_only_if_the_master_has_given_up(pause_s, reason):
    a, b = await draining_members()
    await hand_over(a, b)
    returns = a.kernel.returns

    async def stand_still(probe):
        await asyncio.sleep(REPEAT_S + pause_s)
        a.kernel.returns = returns

    a.kernel.returns = stand_still
    await asyncio.sleep(10)
    assert (bool(a.sockets), status(a, "reason")[0].partition(",")[0]) == (not reason, reason)


@pytest.mark.parametrize("is_known_before", [True, False])
@on_virtual_clock
async def test_a_host_whose_policy_rule_cannot_come_first_resets_its_clients(is_known_before):
    a, b = await draining_members()
    a.kernel.conflict = "of a rule" * is_known_before
    assert status(a, "reason") == (a.kernel.conflict,)
    await hand_over(a, b)
    a.kernel.conflict = "of a rule"
    await asyncio.sleep(1)
    assert (a.sockets, bool(a.kernel.probes), status(a, "reason")) == (set(), not is_known_before, ("of a rule",))


@on_virtual_clock
async def test_a_resignation_ends_a_draining_even_if_it_is_undone_at_once():
    a, b = await draining_members()
    await hand_over(a, b, wait_s=5.1)
    for reason in "this host resigned", "":
        a.role = a.role._replace(must_not_drain=reason)
        a.group.review()
        await asyncio.sleep(0.01)
    await asyncio.sleep(1)
    assert status(a, "state", "reason") == ("Idle", "this host resigned")


def entry(key, state=conntrack.ESTABLISHED, *, is_liberal=False, container=b""):
    original = census._direction(key)
    reply = conntrack.Direction(6, container or original.destination, 80, original.source, original.source_port)
    return conntrack.Connection(original, reply, 0, state, key, is_liberal)


@on_virtual_clock
async def test_a_former_master_forgets_each_connection_that_has_ended_and_at_last_all_others():
    a, b = await draining_members()
    await hand_over(a, b)
    ended, deferred, translated = (connection("192.0.2.200", port) for port in (1, 2, 3))
    a.kernel.without_socket = {
        ended: entry(ended, conntrack.TIME_WAIT),
        deferred: entry(deferred),
        translated: entry(translated, conntrack.CLOSE, is_liberal=True, container=bytes(4)),
    }
    await asyncio.sleep(0.4)  # One census.
    assert set(a.kernel.without_socket) == {deferred, translated}
    await asyncio.sleep(5)
    assert set(a.kernel.without_socket) == {deferred}
    a.sockets.clear()
    a.kernel.translated.clear()
    await asyncio.sleep(2)
    assert a.kernel.without_socket == {}


@pytest.mark.parametrize("config, remaining", [(DRAINING, 0), (CONFIG, 1)], ids=["on", "off"])
@on_virtual_clock
async def test_a_master_that_was_replaced_forgets_its_connections_after_reset_after(config, remaining):
    a, b = await draining_members(config=config)
    a.kernel.without_socket = {POD: entry(POD, container=bytes(4))}
    a.follow(b)
    b.take_over()
    await asyncio.sleep(2)
    assert len(a.kernel.without_socket) == 1
    await asyncio.sleep(5)
    assert len(a.kernel.without_socket) == remaining


@on_virtual_clock
async def test_a_returning_master_forgets_the_entries_of_its_predecessor_but_not_its_own():
    a, b = await draining_members()
    await hand_over(a, b)
    listed, picked_up, deferred, accepted, in_container = (connection("192.0.2.200", port) for port in range(1, 6))
    b.group.observe([(key, NUMBERS) for key in (listed, accepted, in_container)])
    a.living = b.living = {POD, listed, accepted, in_container}
    await asyncio.sleep(1)
    a.kernel.without_socket = {
        listed: entry(listed),
        picked_up: entry(picked_up, is_liberal=True),
        in_container: entry(in_container, is_liberal=True, container=bytes(4)),
        deferred: entry(deferred),
        accepted: entry(accepted, container=bytes(4)),
        POD: entry(POD, is_liberal=True, container=bytes(4)),
    }
    await hand_over(b, a, wait_s=1)
    assert set(a.kernel.without_socket) == {deferred, accepted, POD}


@on_virtual_clock
async def test_the_entry_of_a_container_stays_until_a_census_has_missed_its_connection():
    """A takeover would keep a new entry with these ports, because the last census still has the connection."""
    a, b = await draining_members()
    await hand_over(a, b)
    a.kernel.refuses = True
    a.kernel.translated.clear()
    a.kernel.without_socket = {POD: entry(POD, conntrack.TIME_WAIT, is_liberal=True, container=bytes(4))}
    await asyncio.sleep(3)
    assert set(a.kernel.without_socket) == {POD}
    a.kernel.refuses = False
    await asyncio.sleep(1.5)
    assert a.kernel.without_socket == {}


@on_virtual_clock
async def test_a_master_that_has_just_started_keeps_the_entries_of_its_containers():
    a, b = await draining_members()
    a.kernel.translated.clear()
    b.kernel.without_socket = {POD: entry(POD, is_liberal=True, container=bytes(4))}
    await hand_over(a, b, wait_s=3)
    assert set(b.kernel.without_socket) == {POD}


@on_virtual_clock
async def test_a_master_that_has_just_started_deletes_the_entries_that_its_predecessor_claims():
    a, b = await draining_members()
    b.kernel.without_socket = {POD: entry(POD, is_liberal=True, container=bytes(4))}
    await hand_over(a, b, wait_s=1)
    assert (b.kernel.without_socket, status(a, "connections", "reset")) == ({}, (4, 0))


@on_virtual_clock
async def test_a_former_master_claims_its_connections_only_once_the_master_has_accepted_it():
    a, b = await draining_members()
    b.kernel.without_socket = {POD: entry(POD, is_liberal=True, container=bytes(4))}
    from_backup, receive = b.group.from_backup, b.group._member.drainer.receive
    # The request can come on the connection that the master had opened as a backup, but claims cannot.
    b.group.from_backup = lambda channel, message: message.kind is Kind.DRAIN and receive(message, channel.send)
    b.group.subscribed = partial(asyncio.get_running_loop().call_later, 0.7, b.group.subscribed)
    await hand_over(a, b, wait_s=0.7)
    b.group.from_backup = from_backup
    await asyncio.sleep(5)
    assert b.kernel.without_socket == {}


@on_virtual_clock
async def test_a_returning_master_closes_a_socket_whose_port_was_reused_and_resets_nothing_of_its_predecessor():
    a, b = await draining_members()
    await hand_over(a, b)
    b.sockets = {V4}
    await hand_over(b, a, wait_s=0.1)
    a.group.observe([(V4, NUMBERS)])
    await asyncio.sleep(0.5)
    assert a.sockets == {V6, LOCAL6}
    a.group.note_aborted([V4])
    await asyncio.sleep(2)
    assert (b.sockets, status(b, "state", "reset")) == ({V4}, ("Draining", 0))


@on_virtual_clock
async def test_of_two_former_masters_with_one_connection_the_later_keeps_it():
    a, b, c = await draining_members(3)
    await hand_over(a, b, c)
    b.sockets = {V4}
    b.kernel.translated = {POD}
    await hand_over(b, c, a)
    assert (a.sockets, a.kernel.translated, b.sockets, b.kernel.translated) == ({V6, LOCAL6}, set(), {V4}, {POD})
    assert "has used their port again" in status(a, "reason")[0]


@pytest.mark.parametrize("stay_s", [0.1, 0.7, 1, 5])
@on_virtual_clock
async def test_a_returning_master_keeps_a_connection_that_an_earlier_master_claims(stay_s):
    a, b, c = await draining_members(3)
    await hand_over(a, b, c)
    b.sockets = {V4}
    b.kernel.translated = {POD}
    await hand_over(b, c, a, wait_s=stay_s)
    b.kernel.without_socket = {POD: entry(POD, is_liberal=True, container=bytes(4))}
    await hand_over(c, b, a)
    assert (b.sockets, set(b.kernel.without_socket)) == ({V4}, {POD})


@on_virtual_clock
async def test_a_former_master_does_not_claim_an_outgoing_connection():
    a, b, c = await draining_members(3)
    await hand_over(a, b, c)
    outgoing = V4[:-2] + (50000).to_bytes(2)
    a.sockets.add(outgoing)
    b.sockets = {outgoing}
    await hand_over(b, c, a)
    assert outgoing in a.sockets & b.sockets


@on_virtual_clock
async def test_each_master_gets_the_claims_once():
    a, b, c = await draining_members(3)
    claims = []
    for member in b, c:

        def record(channel, message, member=member, receive=member.group.from_backup):
            if message.kind is Kind.CLAIM and message.home == a.role.own_addresses[0]:
                claims.append((member, {key for key, _ in message.records}, round(message.age_ms / 1000)))
            receive(channel, message)

        member.group.from_backup = record
    await hand_over(a, b, c)
    await hand_over(b, c, a)
    assert claims == [(b, {V4, POD}, 0), (c, {V4, POD}, 5)]


@on_virtual_clock
async def test_the_cleanup_of_a_backup_spares_the_entries_of_an_address_that_it_drains():
    a, b = await draining_members()
    a.kernel.without_socket = {POD: entry(POD, is_liberal=True, container=bytes(4))}
    await hand_over(a, b, wait_s=10)
    assert set(a.kernel.without_socket) == {POD}


@on_virtual_clock
async def test_only_the_ended_entry_of_a_container_that_was_drained_waits_for_a_second_scan():
    a, b = await draining_members()
    await hand_over(a, b)
    foreign = connection("192.0.2.200", 1)
    a.kernel.without_socket = {
        V4: entry(V4, conntrack.TIME_WAIT, is_liberal=True),
        foreign: entry(foreign, conntrack.TIME_WAIT, container=bytes(4)),
    }
    await asyncio.sleep(0.4)  # One census.
    assert a.kernel.without_socket == {}


@on_virtual_clock
async def test_the_connection_of_a_container_still_counts_when_the_list_of_the_master_has_lost_it():
    a, b = await draining_members()
    await hand_over(a, b)
    b.group.observe([(POD, CLOSED)])
    await asyncio.sleep(3)
    assert POD not in a.group._member.table
    assert status(a, "state", "connections") == ("Draining", 4)


@pytest.mark.parametrize("away_s, remaining", [(1, {POD}), (10, set())])
@on_virtual_clock
async def test_a_master_that_was_replaced_keeps_its_containers_only_if_it_returns_soon(away_s, remaining):
    a, b = await draining_members()
    a.follow(b)
    b.take_over()
    newer = connection("192.0.2.200", 1)
    a.living = b.living = {POD, newer}
    await asyncio.sleep(0.1)
    b.group.observe([(newer, NUMBERS)])
    await asyncio.sleep(away_s)
    a.kernel.without_socket = {key: entry(key, is_liberal=True, container=bytes(4)) for key in (POD, newer)}
    await hand_over(b, a, wait_s=1)
    assert set(a.kernel.without_socket) == remaining


@on_virtual_clock
async def test_the_cleanup_of_a_master_names_its_interface_because_the_virtual_ips_are_local():
    a, b = await draining_members()
    b.role = b.role._replace(link=7)
    links = []

    async def clean_up(cleanup, **_):
        links.append(cleanup.link)

    b.kernel.clean_up = clean_up
    await hand_over(a, b, wait_s=1)
    assert set(links) == {7}


@pytest.mark.parametrize("age_s, keeps", [(60, True), (1, False)])
@on_virtual_clock
async def test_a_master_gives_up_a_socket_only_to_a_host_that_stepped_down_after_it(age_s, keeps):
    a, b = await draining_members()
    await hand_over(a, b)
    await hand_over(b, a, wait_s=1)
    third = bytes([192, 0, 2, 3])
    claim = Message(Kind.CLAIM, [(V4, CLOSED)], home=third, age_ms=1000 * age_s)
    for message in Message(Kind.DRAIN, home=third), claim:
        a.group._member.drainer.receive(message, lambda _: None)
    await asyncio.sleep(1)
    assert (V4 in a.sockets) == keeps


async def test_each_group_gets_the_connections_at_all_its_addresses_from_one_search(monkeypatch):
    found = {
        b"1111": Connections({V4: b"first"}, {POD: "entry"}, has_services=True),
        b"2222": Connections({V6: b"second"}),
        b"3333": Connections({LOCAL6: b"third"}),
    }
    searched = []
    monkeypatch.setattr(census, "_search", lambda addresses, _: searched.append(addresses) or found)
    searches = census.Census()
    results = await asyncio.gather(searches.take([b"1111", b"2222"]), searches.take([b"3333"]))
    searches.close()
    assert results == [Connections({V4: b"first", V6: b"second"}, {POD: "entry"}, has_services=True), found[b"3333"]]
    assert searched == [set(found)]


@on_virtual_clock
async def test_a_master_passes_packets_again_when_a_former_master_asks_after_a_silence():
    a, b = await draining_members()
    request = Message(Kind.DRAIN, home=b.role.own_addresses[0])
    for _ in range(2):
        a.group._member.drainer.receive(request, lambda _: None)
        await asyncio.sleep(0.1)
        assert len(a.kernel.of_kind(Passed)) == 1
        await asyncio.sleep(3)
        assert a.kernel.of_kind(Passed) == []


@on_virtual_clock
async def test_a_master_ignores_the_end_of_a_draining_that_it_does_not_know():
    a, b = await draining_members()
    await hand_over(a, b)
    b.group._member.drainer.receive(Message(Kind.DRAINED, home=bytes([192, 0, 2, 9])), lambda _: None)
    await asyncio.sleep(0.01)
    assert len(b.kernel.of_kind(Passed)) == 2


@on_virtual_clock
async def test_a_probe_without_a_connection_goes_from_the_virtual_ip_to_the_master():
    a, b = await draining_members()
    a.sockets.clear()
    a.kernel.translated.clear()
    await hand_over(a, b)
    own, master = a.role.own_addresses[0], b.role.own_addresses[0]
    assert Probe(VIP4.packed, master, own, master) in a.kernel.probes


class NoThread(Executor):
    """Runs each function at once, because the virtual clock would not wait for a thread."""

    def __init__(self, *_):
        pass

    def submit(self, function, *arguments):
        future = Future()
        future.set_result(function(*arguments))
        return future


@on_virtual_clock
async def test_only_the_first_and_the_last_search_of_a_draining_skip_the_rest(monkeypatch):
    now, began = asyncio.get_running_loop().time, []
    monkeypatch.setattr(shared_scan, "ThreadPoolExecutor", NoThread)
    monkeypatch.setattr(census, "_search", lambda *_: began.append(now()) or {b"1234": Connections()})
    searches = census.Census()
    for options in ({}, {}, {"is_first": True}, {}, {"is_last": True}):
        await asyncio.wait_for(searches.take([b"1234"], **options), 1)
    assert began == pytest.approx([0, 0.4, 0.4, 0.8, 0.8], abs=0.01)


@on_virtual_clock
async def test_one_round_sends_the_probes_that_have_a_master_and_tells_each_whether_it_has_returned(monkeypatch):
    unanswered, remote, local, lost = (bytes([192, 0, 2, number]) for number in range(10, 14))
    own, master, client, container = (bytes([192, 0, 2, number]) for number in (1, 2, 200, 201))
    sent = []
    monkeypatch.setattr(prober, "ThreadPoolExecutor", NoThread)
    monkeypatch.setattr(prober, "Netfilter", io.BytesIO)
    monkeypatch.setattr(prober, "next_hop", lambda address: (7 if address == container else 2, address))
    monkeypatch.setattr(prober, "read_elements", lambda *_: [remote, local])
    monkeypatch.setattr(prober.segments, "send", lambda size, segments, via: sent.append((size, *segments, via)))
    probes = [
        Probe(unanswered, client, own, b""),
        Probe(remote, client, own, master),
        Probe(local, container, own, master),
        Probe(lost, lost, own, master),
    ]
    rounds = prober.Prober({Family.IPV4: "table"})
    assert await asyncio.gather(*map(rounds.returns, probes)) == [False, True, True, False]
    rounds.close()
    assert asyncio.get_running_loop().time() == pytest.approx(REPEAT_S, abs=0.01)
    # A client on this host is replaced by the master, or a reverse path filter would drop the probe.
    ends = (remote, client), (local, master), (lost, master)
    assert sent == [(4, rules.probe(*pair, own), master) for pair in ends]


@on_virtual_clock
async def test_closing_the_prober_cancels_a_round_that_waits_for_its_probes(monkeypatch):
    monkeypatch.setattr(prober, "ThreadPoolExecutor", NoThread)
    monkeypatch.setattr(prober, "Netfilter", io.BytesIO)
    rounds = prober.Prober({})
    waiting = asyncio.create_task(rounds.returns(Probe(VIP4.packed, b"", b"", b"")))
    await asyncio.sleep(REPEAT_S / 2)
    rounds.close()
    await asyncio.wait([waiting])
    assert waiting.cancelled()


async def test_the_connections_are_prepared_again_after_a_search_has_failed(monkeypatch):
    prepared = []

    def search(addresses, fresh):
        prepared.append(set(fresh))
        if len(prepared) == 1:
            raise OSError
        return {address: census.Connections() for address in addresses}

    monkeypatch.setattr(census, "_search", search)
    searches = census.Census()
    assert await searches.take([b"1234"], is_first=True) is None
    for _ in range(2):
        assert await searches.take([b"1234"], is_last=True) is not None
    searches.close()
    assert prepared == [{b"1234"}, {b"1234"}, set()]


async def test_the_search_of_another_group_does_not_use_up_a_preparation_that_has_failed(monkeypatch):
    prepared = []

    def search(addresses, fresh):
        prepared.append(set(fresh) & set(addresses))
        if len(prepared) == 1:
            raise OSError
        return {address: census.Connections() for address in addresses}

    monkeypatch.setattr(census, "_search", search)
    searches = census.Census()
    await searches.take([b"1234"], is_first=True)
    await searches.take([b"5678"], is_first=True)
    searches.close()
    assert prepared == [{b"1234"}, {b"1234", b"5678"}]


async def test_a_census_does_not_wait_for_a_cleanup_and_a_cancelled_cleanup_tells_its_thread(monkeypatch):
    may_end = threading.Event()
    monkeypatch.setattr(census, "delete_stale", lambda _: may_end.wait(60))
    monkeypatch.setattr(census, "_search", lambda *_: {b"1234": Connections({V4: b"handle"})})
    searches, cleanup = census.Census(), Cleanup([b"1234"], lambda *_: stale.Action.DELETE)
    cleaning = asyncio.create_task(searches.clean_up(cleanup))
    await asyncio.sleep(0)
    assert (await searches.take([b"1234"], is_last=True)).sockets == {V4: b"handle"}
    assert (cleaning.done(), cleanup.is_cancelled) == (False, False)
    cleaning.cancel()
    await asyncio.wait([cleaning])
    assert cleanup.is_cancelled
    may_end.set()
    searches.close()


async def test_the_daemon_does_not_wait_for_a_scan_when_it_stops():
    has_begun, may_end, has_ended = (threading.Event() for _ in range(3))

    def scan(_):
        has_begun.set()
        may_end.wait(10)
        has_ended.set()

    scans = shared_scan.SharedScan("test", scan)
    joining = asyncio.create_task(scans.join("request", is_urgent=True))
    await asyncio.to_thread(has_begun.wait, 60)
    scans.close()
    assert not has_ended.is_set()
    may_end.set()
    await joining
