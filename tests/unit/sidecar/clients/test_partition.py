"""Whom a new master tickles and probes while it holds, and what it concludes about its side of the network."""

import asyncio
from dataclasses import replace

import pytest

from carp_protocol.election.hold import Reachability
from carp_sidecar.clients.table import CLOSED
from unit.sidecar.clients.fake_members import CONFIG, NUMBERS, POD, V4, V6, connection, members, on_virtual_clock


def now():
    return asyncio.get_running_loop().time()


def hold(successor, seconds, *, deaf=(V4, V6, POD), **role):
    """Take over with a hold, in which no reply gets a reset."""
    successor.deaf = set(deaf)
    successor.living = {V4, V6, POD}
    successor.role = successor.role._replace(holds_until=now() + seconds, **role)
    successor.take_over()


@on_virtual_clock
async def test_silent_clients_are_tickled_in_rounds_until_two_seconds_before_the_end_of_the_hold():
    a, b = await members()
    a.is_cut_off = True
    hold(b, 3.5, deaf=[V4, V6])
    await asyncio.sleep(3.4)
    assert [(numbers, with_syn) for key, numbers, with_syn in b.tickles if key == V4] == [
        (NUMBERS, False),
        (NUMBERS, True),
        (NUMBERS, False),
    ]
    assert (b.tickled(POD), b.group.reachability().is_minority) == (1, True)


@on_virtual_clock
async def test_a_short_hold_has_one_round_and_it_waits_for_the_addresses():
    a, b = await members()
    a.is_cut_off = True
    hold(b, 1)
    b.role = b.role._replace(has_addresses=False)
    await asyncio.sleep(0.3)
    assert b.tickles == []
    b.role = b.role._replace(has_addresses=True)
    await asyncio.sleep(0.6)
    assert [b.tickled(key) for key in (V4, V6, POD)] == [1, 1, 1]


@pytest.mark.parametrize("connections, is_minority", [(2, False), (3, True)])
@on_virtual_clock
async def test_the_rounds_end_when_half_of_the_connections_belong_to_clients_that_have_replied(
    connections, is_minority
):
    a, b = await members()
    silent = [V4, *(connection("192.0.2.200", port) for port in range(1, connections))]
    a.group.observe([(key, NUMBERS) for key in silent])
    await asyncio.sleep(1)
    a.is_cut_off = True
    hold(b, 5, deaf=silent)
    await asyncio.sleep(1)
    assert b.group.reachability().is_minority == is_minority
    assert [key for key, _, _ in b.tickles if key in silent] == [silent[-1]] * (1 + is_minority)


@on_virtual_clock
async def test_the_sample_has_the_latest_64_clients_that_are_on_neither_master():
    a, b = await members()
    others = [connection(f"198.51.100.{number}") for number in range(70)]
    a.group.observe([(key, NUMBERS) for key in (*others, connection(a.address), connection(b.address))])
    await asyncio.sleep(1)
    a.is_cut_off = True
    hold(b, 3, deaf=others)
    await asyncio.sleep(0.1)
    assert b.woken == set(others[-64:])


@on_virtual_clock
async def test_a_master_without_listed_clients_is_no_minority():
    a, b = await members()
    a.group.observe([(key, CLOSED) for key in (V4, V6, POD)])
    await asyncio.sleep(1)
    b.is_cut_off = True
    hold(b, 3)
    assert b.group.reachability() == Reachability()


@pytest.mark.parametrize("answer, is_minority", [("gateway", False), ("member", True), ("predecessor", True)])
@on_virtual_clock
async def test_contact_counts_from_the_first_question_that_was_answered(answer, is_minority):
    a, b, c = await members(3)
    a.is_cut_off = b.is_cut_off = True
    hold(b, 30)
    await asyncio.sleep(5)
    assert b.group.reachability() == Reachability(None, is_minority=True)
    began = now()
    b.has_gateway = answer == "gateway"
    b.is_cut_off = answer == "gateway"
    a.is_cut_off = answer != "predecessor"
    if answer == "member":
        c.follow(b)
    await asyncio.sleep(3)
    assert b.group.reachability() == Reachability(pytest.approx(began, abs=0.56), is_minority)


@on_virtual_clock
async def test_postponed_clients_are_woken_two_intervals_after_the_contact():
    _, b = await members()
    b.is_cut_off = True
    hold(b, 3)
    await asyncio.sleep(3)
    b.role = b.role._replace(holds_until=None)
    await asyncio.sleep(5)
    b.tickles.clear()
    b.has_gateway = True
    await asyncio.sleep(1.99)
    assert b.tickles == []
    await asyncio.sleep(0.7)
    assert b.woken == {V4, V6, POD}


@pytest.mark.parametrize(
    "has_detour, has_third_member, silent_s, wait_s",
    [(False, False, 1, 2), (True, False, 1, 2.3), (True, False, 0.1, 3), (False, True, 2.5, 1.4), (False, True, 1, 2)],
)
@on_virtual_clock
async def test_the_wait_for_the_predecessor_counts_from_its_last_advert(has_detour, has_third_member, silent_s, wait_s):
    a, b = await members()
    a.is_cut_off = True
    b.has_detour = has_detour
    b.role = b.role._replace(silent_since=now() - silent_s, has_third_member=has_third_member)
    b.take_over()
    await asyncio.sleep(wait_s - 0.01)
    assert b.tickles == []
    await asyncio.sleep(0.02)
    assert b.woken == {V4, V6, POD}


@pytest.mark.parametrize(
    "drain_for_s, silent_since, waits",
    [(60, None, True), (60, 0.0, False), (0, None, False)],
    ids=["draining", "failover", "off"],
)
@on_virtual_clock
async def test_the_probes_of_a_planned_move_wait_until_the_preempted_master_has_stepped_down(
    drain_for_s, silent_since, waits
):
    """It would still get the answers of the IPv6 clients on its own host, and reset them."""
    _, b = await members()
    b.group.configure(replace(CONFIG, drain_for_s=drain_for_s))
    b.role = b.role._replace(holds_until=now() + 1, silent_since=silent_since)
    b.take_over()
    await asyncio.sleep(0.05)
    assert (V6 in b.woken) != waits
    await asyncio.sleep(0.1)
    assert V6 in b.woken
