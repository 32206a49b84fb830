"""When clients are woken and sockets are closed. The members are in memory, and the clock jumps to the next timer."""

import asyncio
from dataclasses import replace

import pytest

from carp_protocol.election.hold import Reachability
from carp_protocol.settings.config import Authentication
from carp_sidecar.clients.group import NO_PASSWORD
from carp_sidecar.clients.phases.new_master import NewMaster
from carp_sidecar.clients.phases.partition import PartitionDetector
from carp_sidecar.clients.phases.waker import Waker
from carp_sidecar.clients.table import CLOSED, OUTGOING, UNKNOWN, home_at
from carp_sidecar.clients.transport.stream import Kind, Message
from carp_sidecar.clients.upstream import Upstream
from unit.sidecar.clients.fake_members import (
    CONFIG,
    LOCAL6,
    NUMBERS,
    POD,
    V4,
    V6,
    VIP4,
    Member,
    Pipe,
    connection,
    members,
    on_virtual_clock,
)


@on_virtual_clock
async def test_the_clients_of_a_dead_master_are_woken_after_three_seconds_the_latest_first():
    a, b = await members()
    a.is_cut_off = True
    b.take_over()
    await asyncio.sleep(2.99)
    assert b.tickles == []
    await asyncio.sleep(0.02)
    assert b.tickles == [(key, NUMBERS, False) for key in (POD, V6, V4)]


@on_virtual_clock
async def test_a_client_that_never_replies_is_tickled_for_half_a_minute_and_is_forgotten():
    a, b, c = await members(3)
    a.is_cut_off = True
    b.deaf = {V4}
    b.take_over()
    c.follow(b)
    await asyncio.sleep(60)
    assert [with_syn for key, _, with_syn in b.tickles if key == V4] == [False, True] * 3 + [False]
    assert b.group.status()["connections"] == c.group.status()["connections"] == 0
    assert (b.group.status()["woken"], b.group.status()["unanswered"]) == (2, 1)


@on_virtual_clock
async def test_a_master_that_returns_in_time_loses_nothing():
    a, b = await members()
    a.is_cut_off = True
    b.take_over()
    await asyncio.sleep(2.9)
    a.is_cut_off = False
    b.follow(a, has_handed_over=True)
    await asyncio.sleep(60)
    assert a.tickles == b.tickles == []
    assert a.sockets == {V4, V6, LOCAL6}
    assert (b.state, b.group.status()["connections"]) == ("Copied", 3)


@on_virtual_clock
async def test_a_split_brain_wakes_no_client_until_the_former_master_falls_silent():
    a, b = await members()
    b.take_over()
    await asyncio.sleep(60)
    assert b.tickles == []
    a.is_cut_off = True
    await asyncio.sleep(3.1)
    assert b.woken == {V4, V6, POD}


@on_virtual_clock
async def test_a_backup_that_has_long_lacked_the_list_wakes_no_client_in_a_split_brain():
    a, b = await members()
    a.is_cut_off = True  # Only the stream. The adverts still arrive.
    b.subscription.problem = "the port is closed"
    for _ in range(5):
        await asyncio.sleep(3)
        b.group.review()
    b.take_over()
    await asyncio.sleep(60)
    assert b.tickles == []


@on_virtual_clock
async def test_a_handover_wakes_all_clients_and_closes_all_sockets():
    a, b = await members()
    b.take_over()
    a.follow(b, has_handed_over=True)
    await asyncio.sleep(0.1)
    assert (b.woken, a.sockets) == ({V4, V6, LOCAL6, POD}, set())


@pytest.mark.parametrize("reported_after_s", [0.02, 0.045])
@on_virtual_clock
async def test_a_client_that_a_former_master_accepts_while_it_yields_is_woken_too(reported_after_s):
    a, b = await members()
    late = connection("192.0.2.202")
    b.take_over()
    a.role = a.role._replace(is_master=False, master=b.address, has_handed_over=True)
    a.group.review()
    asyncio.get_running_loop().call_later(reported_after_s, a.group.observe, [(late, NUMBERS)])
    await asyncio.sleep(0.039)
    a.role = a.role._replace(has_addresses=False)
    await asyncio.sleep(5)
    assert late in b.woken


@on_virtual_clock
async def test_the_clients_that_continue_after_a_handover_are_woken_again_when_that_host_dies():
    a, b = await members()
    await move(a, b)
    await asyncio.sleep(60)
    a.is_cut_off = True
    await asyncio.sleep(2)
    a.is_cut_off = False
    await asyncio.sleep(60)
    assert b.tickled(POD) == 1
    a.is_cut_off = True
    await asyncio.sleep(3.6)
    assert b.tickled(POD) == 2


@on_virtual_clock
async def test_many_groups_wake_their_clients_in_different_turns_of_the_loop():
    pairs = await asyncio.gather(*(members() for _ in range(20)))
    for a, b in pairs:
        a.is_cut_off = True
        b.take_over()
    await asyncio.sleep(2.999)
    asyncio.get_running_loop().now += 0.1  # All timers are due at once.
    counts = [0]
    while counts[-1] < len(pairs):
        await asyncio.sleep(0)
        counts.append(sum(bool(b.tickles) for _, b in pairs))
    assert set(counts) == set(range(len(pairs) + 1))


@on_virtual_clock
async def test_a_master_that_has_lost_its_carrier_keeps_its_sockets_for_three_seconds():
    a, b = await members()
    b.take_over()
    a.follow(b)
    await asyncio.sleep(2.9)
    assert (a.sockets, b.tickles) == ({V4, V6, LOCAL6}, [])
    await asyncio.sleep(0.5)
    assert a.sockets == set()
    assert b.woken >= {V4, V6, POD}


@on_virtual_clock
async def test_sockets_stay_if_the_successor_has_no_client_list():
    a, _ = await members()
    a.follow(Member(9, {}), has_handed_over=True)
    await asyncio.sleep(60)
    assert a.sockets == {V4, V6, LOCAL6}


@on_virtual_clock
async def test_a_master_that_returns_too_late_closes_the_sockets_of_the_reset_clients():
    a, b = await members()
    a.is_cut_off = True
    b.take_over()
    await asyncio.sleep(10)
    a.is_cut_off = False
    a.group.observe([(V6, bytes(reversed(NUMBERS)))])  # This client has connected again from the same port.
    b.follow(a, has_handed_over=True)
    await asyncio.sleep(1)
    assert a.sockets == {V6, LOCAL6}


@on_virtual_clock
async def test_the_loser_of_a_split_brain_has_its_own_clients_woken():
    a, b = await members()
    b.take_over()
    b.sockets = {late := connection("192.0.2.202")}
    await asyncio.sleep(10)
    b.follow(a, has_handed_over=True)
    await asyncio.sleep(3.5)
    assert (b.sockets, a.tickles) == (set(), [(late, UNKNOWN, False)])


@pytest.mark.parametrize("second_end", ["death", "handover"])
@on_virtual_clock
async def test_clients_are_woken_although_the_successor_goes_at_once(second_end):
    a, b, c = await members(3)
    a.is_cut_off = True
    b.take_over()
    c.follow(b)
    await asyncio.sleep(0.5)
    c.take_over()
    b.is_cut_off = second_end == "death"
    b.follow(c, has_handed_over=True)
    await asyncio.sleep(3.1)
    assert c.woken == {V4, V6, POD}


@on_virtual_clock
async def test_the_two_best_backups_have_the_list_and_a_named_successor_gets_it():
    a, b, c, d = await members(4)
    assert [one.state for one in (a, b, c, d)] == ["Shared", "Copied", "Copied", "Standby"]
    b.role = b.role._replace(rank=b"\xff" * 11)
    b.group.review()
    await asyncio.sleep(0.1)
    assert [one.group.status()["connections"] for one in (b, c, d)] == [0, 3, 3]

    b.take_over()
    a.follow(b, has_handed_over=True)
    await asyncio.sleep(10)
    assert (V4, NUMBERS, False) in b.tickles
    assert a.sockets == set()


@on_virtual_clock
async def test_a_backup_on_standby_gets_the_list_as_soon_as_a_better_one_stops():
    a, b, c, d = await members(4)
    await b.group.close()
    await asyncio.sleep(0.01)
    assert a.group.status()["backups"] == [c.address, d.address]


@on_virtual_clock
async def test_a_closed_group_has_no_backups_takes_no_share_of_the_quota_and_follows_no_master():
    a, b = await members()
    await a.group.close()
    assert (a.group.status()["backups"], len(a.quota.tables)) == ([], 0)
    b.take_over()
    a.follow(b)
    await asyncio.sleep(1)
    assert b.group.status()["backups"] == []


@on_virtual_clock
async def test_a_backup_says_that_the_kernel_of_its_master_reports_nothing():
    a, b = await members()
    a.kernel_problem = "the kernel cannot report connections"
    a.group.review()
    await asyncio.sleep(0.1)
    assert (a.state, b.state) == ("Unshared", "Missing")
    assert b.group.status()["reason"] == "on 192.0.2.1, the kernel cannot report connections"


@on_virtual_clock
async def test_an_unexpected_error_is_reported_and_not_raised():
    a, _ = await members()
    a.role = None
    a.group.review()
    assert "internal error" in a.group.status()["reason"]


async def move(master, successor, *others):
    """Hand over. The successor passes the packets for the pod on, as the detour does."""
    successor.living.add(POD)
    successor.take_over()
    master.follow(successor, has_handed_over=True)
    for other in others:
        other.follow(successor)
    await asyncio.sleep(0.5)


@pytest.mark.parametrize("second_move", ["handover", "death"])
@on_virtual_clock
async def test_clients_depend_on_their_first_master_through_later_moves(second_move):
    a, b, c = await members(3)
    await move(a, b, c)
    b.group.observe([(POD, NUMBERS)])  # The client has talked to its pod through b.
    await asyncio.sleep(5)
    b.is_cut_off = second_move == "death"
    await move(b, c, a)
    b.is_cut_off = True
    await asyncio.sleep(60)
    assert (c.woken, c.tickled(POD)) == ({POD}, 1)
    a.is_cut_off = True
    await asyncio.sleep(3.6)
    assert c.tickled(POD) == 2


@on_virtual_clock
async def test_a_former_master_that_restarts_unnoticed_has_the_clients_woken_that_it_has_lost():
    a, b = await members()
    await move(a, b)
    await a.group.close()
    again = Member(1, a._others)
    again.held = set()
    again.follow(b)
    await asyncio.sleep(1)
    assert b.tickled(POD) == 2


@on_virtual_clock
async def test_the_pods_of_a_master_that_returns_as_a_backup_keep_depending_on_it():
    a, b = await members()
    a.held = {V4, V6, POD}
    b.living = {POD}
    b.take_over()
    a.follow(b)
    await asyncio.sleep(60)
    assert (b.woken, b.tickled(POD), a.sockets) == ({V4, V6, LOCAL6, POD}, 1, set())
    a.is_cut_off = True
    await asyncio.sleep(3.6)
    assert b.tickled(POD) == 2


@pytest.mark.parametrize("then", ["returns", "stays a backup", "has exited"])
@on_virtual_clock
async def test_a_master_that_would_preempt_gets_the_grace_of_a_crash(then):
    a, b = await members()
    a.role = a.role._replace(reclaims_above=a.role.rank)
    await move(a, b)
    if then == "has exited":
        await a.group.close()
    await asyncio.sleep(2.9)
    assert (b.tickles, a.sockets) == ([], {V4, V6, LOCAL6})
    if then == "returns":
        a.living = {V4, V6, POD, LOCAL6}
        await move(b, a)
    await asyncio.sleep(10)
    assert b.woken == (set() if then == "returns" else {V4, V6, LOCAL6, POD})
    assert a.sockets == (set() if then == "stays a backup" else {V4, V6, LOCAL6})


@on_virtual_clock
async def test_a_master_that_cannot_preempt_its_successor_gets_no_grace():
    a, b = await members()
    a.role = a.role._replace(reclaims_above=b.role.rank)
    await move(a, b)
    assert b.woken == {V4, V6, LOCAL6, POD}


@pytest.mark.parametrize("witness", ["none", "client", "gateway", "backup"])
@on_virtual_clock
async def test_a_new_master_spares_its_own_clients_for_a_minute_unless_another_host_answers(witness):
    a, b, c = await members(3)
    a.group.observe([(local := connection(b.address), NUMBERS)])
    await asyncio.sleep(1)
    a.is_cut_off = True
    b.deaf = set() if witness == "client" else {V4, V6, POD}
    b.has_gateway = witness == "gateway"
    b.take_over()
    if witness == "backup":
        c.follow(b)
    await asyncio.sleep(62 if witness == "none" else 4)
    assert (local in b.woken) == (witness != "none")
    await asyncio.sleep(4)
    assert local in b.woken


@on_virtual_clock
async def test_a_handover_closes_neither_a_login_nor_an_outgoing_connection():
    a, b = await members()
    login, outgoing = V4[:-2] + (22).to_bytes(2), connection("192.0.2.202")
    a.sockets = {login, outgoing}
    a.group.observe([(login, NUMBERS), (outgoing, OUTGOING)])
    await move(a, b)
    await asyncio.sleep(60)
    assert (b.woken, a.sockets) == ({login, V4, V6, POD}, {login, outgoing})


@on_virtual_clock
async def test_the_loser_of_a_split_brain_has_the_clients_of_its_containers_woken():
    a, b = await members()
    b.take_over()
    b.group.observe([(late := connection("192.0.2.202"), NUMBERS)])
    b.follow(a)
    await asyncio.sleep(3.5)
    assert a.tickles == [(late, NUMBERS, False)]


@on_virtual_clock
async def test_the_clients_of_the_loser_of_a_split_brain_are_woken_although_it_dies_soon_afterwards():
    a, b = await members()
    b.take_over()
    b.group.observe([(late := connection("192.0.2.202"), NUMBERS)])
    b.follow(a)
    await asyncio.sleep(1)
    b.is_cut_off = True
    assert a.tickles == []
    await asyncio.sleep(4)
    assert a.woken == {late}


@on_virtual_clock
async def test_each_request_to_wake_tickles_all_clients_of_the_address_and_forgets_none():
    a, _ = await members()
    a.living, a.deaf = {V4}, {POD}
    for _ in range(2):
        a.group.wake({VIP4.packed})
        await asyncio.sleep(0.1)
    await asyncio.sleep(60)
    tickled = [key for key, _, _ in a.tickles]
    assert [tickled.count(key) for key in (V4, POD, V6)] == [2, 1 + 7, 0]
    assert a.group.status()["connections"] == 3


@on_virtual_clock
async def test_an_unreachable_master_is_not_gone_while_a_backup_hears_it():
    a, b, c = await members(3)
    b.subscription.channel.send = lambda _: None
    b.take_over()
    c.role = c.role._replace(rivals=frozenset({a.address, b.address}))
    c.follow(b)
    await asyncio.sleep(60)
    assert b.tickles == []
    c.role = c.role._replace(rivals=frozenset())
    await asyncio.sleep(3.1)
    assert b.woken == {V4, V6, POD}
    assert (a.state, b.state, c.state) == ("Shared", "Shared", "Copied")
    assert c.address not in a.group.status()["backups"]


@pytest.mark.parametrize("knows_predecessor, limit_s", [(True, 0.2), (False, 3.2)])
@on_virtual_clock
async def test_the_clients_of_a_rebooted_master_are_woken_although_it_preempts_at_its_start(knows_predecessor, limit_s):
    a, b = await members()
    a.is_cut_off = True
    b.take_over()
    await asyncio.sleep(2)
    again = Member(1, a._others)
    again.role = again.role._replace(predecessor=b.address if knows_predecessor else "")
    b.follow(again, has_handed_over=True)
    await asyncio.sleep(0.1)
    again.take_over()
    await asyncio.sleep(limit_s)
    assert again.woken == {V4, V6, POD}


@on_virtual_clock
async def test_a_request_to_wake_spares_the_clients_of_another_master_until_that_one_has_left():
    a, b = await members()
    b.take_over()
    b.group.observe([(own := connection("192.0.2.202"), NUMBERS)])
    b.group.wake({VIP4.packed})
    await asyncio.sleep(10)
    assert b.woken == {own}
    a.follow(b, has_handed_over=True)
    await asyncio.sleep(0.5)
    assert b.woken == {own, V4, V6, LOCAL6, POD}


@on_virtual_clock
async def test_a_request_to_wake_waits_while_a_backup_hears_two_masters():
    a, b, c = await members(3)
    b.take_over()
    c.role = c.role._replace(rivals=frozenset({a.address, b.address}))
    c.follow(a)
    await asyncio.sleep(1)
    a.group.wake({VIP4.packed})
    await asyncio.sleep(10)
    assert a.tickles == []
    c.role = c.role._replace(rivals=frozenset())
    await asyncio.sleep(2.1)
    assert a.woken == {V4, POD}


@pytest.mark.parametrize("surveyor", ["master", "former master"])
@on_virtual_clock
async def test_a_listed_client_stays_a_client_when_its_server_has_stopped_listening(surveyor):
    """Passive FTP does that. To the survey, such a socket looks like an outgoing one."""
    a, b = await members()
    outgoing = connection("192.0.2.202")

    async def survey(_addresses):
        await asyncio.sleep(0.2)
        a.group.observe([(outgoing, NUMBERS)])
        return [(V4, OUTGOING), (outgoing, OUTGOING)]

    a.survey = survey
    a.sockets = {V4, outgoing}
    if surveyor == "master":
        a.group.catch_up()
        await asyncio.sleep(1)
    b.take_over()
    a.follow(b)
    await asyncio.sleep(10)
    assert (b.woken, a.sockets) == ({V4, V6, POD}, {outgoing})


@pytest.mark.parametrize("outage_s, tickles", [(2, 1), (4, 2)])
@on_virtual_clock
async def test_a_former_master_without_carrier_is_gone_although_its_advert_link_works(outage_s, tickles):
    a, b = await members()
    a.role = a.role._replace(has_only_advert_link=True)
    await move(a, b)
    await asyncio.sleep(outage_s)
    a.role = a.role._replace(has_only_advert_link=False)
    await asyncio.sleep(10)
    assert b.tickled(POD) == tickles


@on_virtual_clock
async def test_a_backup_follows_an_address_that_has_come_back_so_soon_that_it_seems_to_have_two_masters():
    a, b, c = await members(3)
    await move(a, b, c)
    c.role = c.role._replace(rivals=frozenset({a.address, b.address}))
    await move(b, a, c)
    a.group.observe([(late := connection("192.0.2.202"), NUMBERS)])
    await asyncio.sleep(0.1)
    assert late in c.group.connections()


@pytest.mark.parametrize("event", ["handover", "cut"])
@on_virtual_clock
async def test_the_ipv6_clients_on_a_new_master_are_rerouted_only_when_they_are_woken(event):
    _, b = await members()
    rerouted = []

    async def reroute(_addresses, _link):
        rerouted.append(V6 in b.woken)

    b.reroute = reroute
    b.own_addresses = {V6[:16]}.intersection
    b.deaf = {V4, POD}
    b.is_cut_off = event == "cut"
    b.take_over()
    if event == "handover":
        b.group.from_master(Message(Kind.DEAD, [(V6, NUMBERS)]))
    await asyncio.sleep(10)
    assert rerouted == ([False] if event == "handover" else [])


@on_virtual_clock
async def test_a_former_master_that_ignores_probes_is_not_gone_while_a_backup_hears_two_masters():
    a, b, c = await members(3)
    await move(a, b, c)

    async def unanswered(_endpoint):
        await asyncio.sleep(0.5)

    b.probe = unanswered
    a.take_over()
    c.role = c.role._replace(rivals=frozenset({a.address, b.address}))
    c.follow(b)
    await asyncio.sleep(10)
    assert b.tickled(POD) == 1
    c.role = c.role._replace(rivals=frozenset())
    await asyncio.sleep(3)
    assert b.tickled(POD) == 2


@on_virtual_clock
async def test_a_postponed_request_to_wake_passes_to_the_next_master():
    """At a spread address, a connection can depend on another node than the one that was its master."""
    a, b, c = await members(3)
    await move(a, b, c)
    b.is_cut_off = True
    c.take_over()
    c.group.wake({VIP4.packed})
    await asyncio.sleep(1)
    again = Member(2, b._others)
    again.follow(c)
    await asyncio.sleep(0.2)
    await move(c, again)
    assert POD in again.woken - c.woken
    assert V6 not in again.woken


@pytest.mark.parametrize("split_at_s, tickles_before", [(2.95, 0), (3.1, 1)])
@on_virtual_clock
async def test_all_tickles_pause_as_soon_as_a_backup_hears_one_advert_of_a_second_master(split_at_s, tickles_before):
    a, b, c, d = await members(4)
    a.is_cut_off = True
    b.deaf = {POD}
    b.take_over()
    c.follow(b)
    await asyncio.sleep(split_at_s)
    d.take_over()
    c.follow(d)
    await asyncio.sleep(1.5)  # The second advert, which lets c hear both, may take this long.
    c.role = c.role._replace(rivals=frozenset({b.address, d.address}))
    c.follow(b)
    await asyncio.sleep(10)
    assert [key for key, _, _ in b.tickles].count(POD) == tickles_before
    c.role = c.role._replace(rivals=frozenset())
    await asyncio.sleep(60)
    assert [key for key, _, _ in b.tickles].count(POD) == 7


@on_virtual_clock
async def test_a_packet_from_the_network_with_the_virtual_ip_as_its_source_is_no_client():
    a, _ = await members()
    a.group.observe([(LOCAL6, NUMBERS)])
    assert LOCAL6 not in a.group.connections()


def with_keys(key, *accepted):
    return replace(CONFIG, authentication=Authentication(key=key, accept=accepted))


@on_virtual_clock
async def test_the_empty_password_opens_no_channel_although_adverts_may_still_use_it():
    a, _ = await members()
    a.group.configure(with_keys(b"new", NO_PASSWORD))
    assert a.group.keys == (b"new",)


@pytest.mark.parametrize("accepted, backups", [((Pipe.key,), 1), ((), 0)], ids=["kept", "removed"])
@on_virtual_clock
async def test_a_channel_lasts_only_as_long_as_its_key(accepted, backups):
    a, _ = await members()
    config = with_keys(b"new", *accepted)
    a.group.configure(config)
    assert a.group.config is config
    assert len(a.group.status()["backups"]) == backups


# ---- a new master that holds its resets ----

NEIGHBOR = connection("192.0.2.202")


async def take_over_with_hold(successor, hold_s=3.0):
    """Take over, and return the clients that have been tickled after the hold. No reply gets a reset before."""
    everybody = {V4, V6, POD, NEIGHBOR}
    successor.living = everybody
    successor.role = successor.role._replace(holds_until=asyncio.get_running_loop().time() + hold_s)
    successor.take_over()
    await asyncio.sleep(hold_s)
    successor.role = successor.role._replace(holds_until=None)
    successor.living = set()
    successor.tickles.clear()
    await asyncio.sleep(0.1)
    return successor.woken


@pytest.mark.parametrize("hold_s", [3, 40])
@on_virtual_clock
async def test_all_clients_are_woken_as_soon_as_the_hold_ends(hold_s):
    a, b = await members()
    a.is_cut_off = True
    assert await take_over_with_hold(b, hold_s) == {V4, V6, POD}
    assert not b.group.reachability().is_minority


@on_virtual_clock
async def test_a_master_that_wins_again_closes_the_socket_of_a_client_that_was_held_and_then_reset():
    a, b = await members()
    a.is_cut_off = True
    await take_over_with_hold(b)
    a.is_cut_off = False
    b.follow(a, has_handed_over=True)
    await asyncio.sleep(1)
    assert a.sockets == {LOCAL6}


@on_virtual_clock
async def test_a_backup_that_is_cut_off_alone_tickles_no_client_after_its_hold():
    _, b = await members()
    b.is_cut_off = True
    b.deaf = {V4, V6, POD}
    await take_over_with_hold(b, 60)
    await asyncio.sleep(200)
    assert (b.tickles, b.group.reachability()) == ([], Reachability(None, is_minority=True))


@pytest.mark.parametrize("has_gateway", [False, True])
@on_virtual_clock
async def test_a_neighbor_does_not_speak_for_the_missing_clients_but_the_gateway_does(has_gateway):
    a, b = await members()
    a.group.observe([(NEIGHBOR, NUMBERS)])
    await asyncio.sleep(1)
    b.is_cut_off = True
    b.has_gateway = has_gateway
    b.deaf = {V4, V6, POD}
    assert await take_over_with_hold(b) == ({V4, V6, POD, NEIGHBOR} if has_gateway else {NEIGHBOR})
    assert b.group.reachability().is_minority != has_gateway
    await asyncio.sleep(61)
    assert b.woken == {V4, V6, POD, NEIGHBOR}, "the others may have vanished long ago"


@pytest.mark.parametrize("new_connections, is_minority", [(0, True), (100, False)])
@on_virtual_clock
async def test_a_client_that_dies_with_the_master_neither_hides_the_others_nor_outweighs_new_ones(
    new_connections, is_minority
):
    a, b = await members()
    b.deaf = {connection("192.0.2.203", port) for port in range(100)}
    a.group.observe([(key, NUMBERS) for key in b.deaf])
    await asyncio.sleep(1)
    a.is_cut_off = True
    assert await take_over_with_hold(b) == {V4, V6, POD}
    b.group.observe([(connection("192.0.2.204", port), NUMBERS) for port in range(new_connections)])
    assert b.group.reachability().is_minority == is_minority


@on_virtual_clock
async def test_a_predecessor_that_is_back_as_a_backup_ends_the_hold():
    a, b = await members()
    a.is_cut_off = True
    b.role = b.role._replace(holds_until=600)
    b.take_over()
    await asyncio.sleep(10)
    assert not b.group.reachability().has_given_up
    again = Member(1, a._others)
    again.held = set()
    again.follow(b)
    await asyncio.sleep(1)
    assert b.group.reachability().has_given_up


@pytest.mark.parametrize("hangs, sockets", [(False, set()), (True, {V4, V6, LOCAL6})], ids=["finishes", "hangs"])
@on_virtual_clock
async def test_a_stop_waits_for_the_handover_but_for_two_seconds_at_most(hangs, sockets):
    a, b = await members()
    if hangs:
        a.close_sockets = lambda _: asyncio.sleep(60)
    a.role = a.role._replace(is_master=False, has_addresses=False, has_handed_over=True)
    asyncio.get_running_loop().call_later(1, b.take_over)
    async with asyncio.timeout(2.1):
        await a.group.close()
    assert a.sockets == sockets


@on_virtual_clock
async def test_a_stop_does_not_wait_for_a_backup_that_is_out_of_the_election():
    a, b = await members()
    b.role = b.role._replace(rank=b"\xff" * 11)
    b.group.review()
    await asyncio.sleep(0.1)
    a.role = a.role._replace(is_master=False, has_addresses=False, has_handed_over=True)
    async with asyncio.timeout(0.01):
        await a.group.close()
    assert a.sockets == {V4, V6, LOCAL6}


@on_virtual_clock
async def test_a_former_master_keeps_its_sockets_for_as_long_as_it_may_return():
    a, b = await members()
    a.role = a.role._replace(may_return=True)
    b.take_over()
    a.follow(b)
    await asyncio.sleep(30)
    assert a.sockets == {V4, V6, LOCAL6}
    a.role = a.role._replace(may_return=False)
    await asyncio.sleep(0.1)
    assert a.sockets == set()


@pytest.mark.parametrize("interval_s", [0.2, 4])
@on_virtual_clock
async def test_a_host_that_was_cut_off_waits_for_the_next_advert_after_its_first_contact(interval_s):
    master, host = await members()
    master.is_cut_off = True
    member = host.group._member
    member.config = replace(member.config, advertisement_interval_s=interval_s)
    waiting = asyncio.create_task(
        PartitionDetector(member, home_at(master.address)).wait_for_contact(home_at(master.address))
    )
    await asyncio.sleep(10)
    host.has_gateway = True
    contact_at = member.now()
    await waiting
    assert 1.5 * interval_s <= member.now() - contact_at < 1.5 * interval_s + 3


@on_virtual_clock
async def test_a_connection_that_closes_while_the_new_master_is_in_the_minority_is_not_given_up():
    master, host = await members()
    master.is_cut_off = True
    member = host.group._member
    host.role = host.role._replace(has_addresses=True, holds_until=member.now() + 1)
    upstream = Upstream(member, lambda _: None)
    upstream.master = master.address
    waker, has_majority = Waker(member), asyncio.Event()
    partition = PartitionDetector(member, home_at(master.address))
    host.role = host.role._replace(holds_until=None)
    partition.wait_for_majority = has_majority.wait
    given_up = []
    waker.give_up = given_up.extend
    await NewMaster(member, upstream, waker, partition).run()
    await asyncio.sleep(1)
    member.table.inherit([(V4, CLOSED)])
    has_majority.set()
    await asyncio.sleep(5)
    assert (V4 in given_up, V6 in given_up) == (False, True)
