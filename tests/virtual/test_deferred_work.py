"""After the death of a host, the takeovers of all groups go before the work that follows each of them."""

import errno

import pytest

from carp_protocol.election.failure_detector import FailureDetector
from carp_sidecar.clients.phases.master import Master
from carp_sidecar.runtime.deferred_work import MAX_DEFERRAL_S, DeferredWork
from lab.hosts.sidecar import VIP4, group
from lab.sampling import in_ci
from virtual.kernel import Mood
from virtual.tcp import ClientConnection
from virtual.world import World

EARLY, LATE = 1, 2
"""The VHIDs of two groups. The turn of the second comes about 40 ms later."""


def address_of(vhid):
    return f"10.77.0.{100 + vhid}"


def groups(advskews, **fields):
    return [
        group(f"g{vhid}", vhid, addresses=[address_of(vhid)], advskew=advskew, **fields)
        for vhid, advskew in enumerate(advskews, 1)
    ]


def start(world, advskews=(16, 96), **fields):
    a, b = world.add_hosts(2)
    a.configure(*groups([0] * len(advskews), **fields))
    b.configure(*groups(advskews, **fields))
    world.start_in_order(a, b)
    world.run(2)
    world.lan.frames.clear()
    return a, b


def announcements(world, host, vhid):
    address = bytes([10, 77, 0, 100 + vhid])
    frames = ((at, frame) for at, port, frame in world.lan.frames if port is host.port())
    arp = ((at, frame) for at, frame in frames if frame[12:14] == b"\x08\x06")
    return [at for at, frame in arp if frame[28:32] == frame[38:42] == address]


def adverts(world, host, vhid):
    frames = ((at, frame) for at, port, frame in world.lan.frames if port is host.port())
    carp = ((at, frame) for at, frame in frames if frame[12:14] == b"\x08\x00" and frame[23] == 112)
    return [at for at, frame in carp if (frame[35], frame[71]) == (vhid, 1)]


def logged_at(host, vhid):
    return [one["at"] for one in host.events if one.get("group") == f"g{vhid}" and one.get("to") == "MASTER"][-1]


@pytest.mark.parametrize("mac_address", ["Virtual", "Interface"])
def test_repetitions_and_events_wait_for_the_first_announcement_of_the_last_group(world, mac_address):
    a, b = start(world, mac_address=mac_address)
    a.cut_power()
    world.run(0.6)
    first, second, *_ = announcements(world, b, EARLY)
    first_advert, second_advert, *_ = adverts(world, b, EARLY)
    done_at = announcements(world, b, LATE)[0]
    assert max(first, first_advert) < done_at - 0.02
    for at in (second, second_advert, logged_at(b, EARLY)):
        assert done_at <= at < done_at + 0.005


def test_a_single_group_repeats_its_packets_on_time(world):
    a, b = start(world, [16])
    a.cut_power()
    world.run(0.6)
    first, *others = announcements(world, b, EARLY)
    assert [round(1000 * (at - first)) for at in others] == [7, 31]
    first, second, *_ = adverts(world, b, EARLY)
    assert second - first == pytest.approx(0.01, abs=0.001)


def test_only_the_first_repetition_of_an_announcement_waits_for_a_rush(world):
    a, b = start(world, [16])
    a.cut_power()
    world.until(lambda: announcements(world, b, EARLY)[1:])
    b.loop.call(b.daemon._services.deferred_work.join, "another group")
    world.run(0.2)
    first, *others = announcements(world, b, EARLY)
    assert [round(1000 * (at - first)) for at in others] == [7, 31]


def test_a_hook_does_not_wait(world):
    a, b = start(world, hook=["/hook"], detection="Probe")
    since = world.now
    a.cut_power()
    world.run(0.6)
    assert min(call.began for call in b.calls if call.began > since) < announcements(world, b, LATE)[0] - 0.02


def test_a_handover_does_not_wait(world):
    a, b = start(world)
    a.stop()
    world.run(0.3)
    first, second, *_ = announcements(world, b, EARLY)
    assert second - first == pytest.approx(0.007)


def refuse(host):
    add = host.kernel._new_address
    host.kernel._new_address = lambda body: errno.ENOMEM if bytes([10, 77, 0, 100 + LATE]) in body else add(body)


def break_down(host):
    engine = host.daemon._runners[f"g{LATE}"].engine

    def fail_once(_now):
        del engine.handle_timer
        raise RuntimeError("a bug")

    engine.handle_timer = fail_once


def remove(host):
    host.configure(*groups([16]))
    host.begin_request("reload")


@pytest.mark.parametrize("fault", [refuse, break_down, remove])
def test_a_group_that_fails_or_is_removed_holds_the_others_up_for_a_moment_at_most(world, fault):
    a, b = start(world)
    a.cut_power()
    world.until(lambda: announcements(world, b, EARLY))
    fault(b)
    world.clock.run(0.2)
    assert len(world.errors) == (fault is break_down)
    world.errors.clear()
    first, second, *_ = announcements(world, b, EARLY)
    assert not announcements(world, b, LATE)
    assert max(second, logged_at(b, EARLY)) < first + 0.16


def test_a_rush_that_keeps_making_progress_ends_after_half_a_second(world):
    a, _ = start(world)
    began, ended = world.now, []
    deferred_work = DeferredWork(a.loop, lambda function: function())
    deferred_work.join("first")
    deferred_work.afterwards(lambda: ended.append(world.now))
    while not ended:
        deferred_work.join(world.now)
        world.run(0.01)
    assert ended == [pytest.approx(began + MAX_DEFERRAL_S)]


def test_a_rush_without_progress_ends_after_a_moment(world):
    (a,) = world.start_group(1)
    began, ended = world.now, []
    deferred_work = DeferredWork(a.loop, lambda function: function())
    deferred_work.join("stuck")
    deferred_work.afterwards(lambda: ended.append(world.now))
    world.run(MAX_DEFERRAL_S)
    assert ended == [pytest.approx(began + 0.05)]


def test_a_group_that_takes_over_in_a_handover_holds_up_no_other_work(world):
    a, b = start(world, [16])
    b.kernel.mood = Mood.SILENT
    a.request("handover")
    world.until(lambda: b.daemon._runners["g1"].engine.state.holds_addresses)
    assert not b.daemon._services.deferred_work.is_on
    b.kernel.mood = Mood.PROMPT


def test_a_repetition_that_has_waited_long_first_looks_for_the_former_master(world):
    """An announcement would draw the clients away from a master that is back."""
    a, b = start(world, (16, 64, 112, 160, 208))
    a.cut_power()
    world.run(0.7)
    assert announcements(world, b, EARLY)[1] == pytest.approx(announcements(world, b, 5)[0] + 0.05, abs=0.005)


def test_the_bids_that_will_win_leave_first(world):
    hosts = world.add_hosts(3)
    for host, advskews in zip(hosts, ([0] * 4, [32, 32, 32, 16], [16, 16, 16, 32]), strict=True):
        host.configure(*groups(advskews))
    a, b, _ = world.start_in_order(*hosts)
    world.run(2)
    order = []
    for name, runner in b.daemon._runners.items():
        runner.learn_of_death = lambda _dead, name=name: order.append(name)
    a.cut_power()
    world.until(lambda: order)
    assert order[0] == "g4"


def pause(folder, pause_s, phase_s):
    """Return the number of takeovers, and whether each older connection still works."""
    folder.mkdir()
    with World(folder, 1, has_client_list=True) as world:
        hosts = world.add_hosts(3)
        for place, host in enumerate(hosts):
            host.configure(*groups([16 * place, 48 * place, 16 * place, 32 * place]))
        a, b, c = world.start_in_order(*hosts)
        client = world.client(address_of(EARLY))
        world.run(2)
        connections = [ClientConnection(world.clock, client, is_busy=is_busy) for is_busy in (False, True)]
        world.run(0.4 + phase_s)
        a.cut()
        a.freeze(pause_s)
        world.run(pause_s - 1e-6)
        a.heal()
        world.run(4)
        return len(b.takeovers() + c.takeovers()), all(one.works for one in connections)


@pytest.mark.parametrize("pause_s", [0.15, *(pytest.param(one, marks=pytest.mark.slow) for one in (0.06, 0.1, 1))])
@pytest.mark.parametrize("phase_s", in_ci([0.03, 0.1, 0.17], 0.03, 0.17))
def test_a_pause_moves_no_more_groups_than_without_the_rush_and_loses_no_connection(
    tmp_path, monkeypatch, pause_s, phase_s
):
    moved, have_survived = pause(tmp_path / "on", pause_s, phase_s)
    monkeypatch.setattr(DeferredWork, "join", lambda *_: None)
    monkeypatch.setattr(FailureDetector, "stop_probing", lambda _: None)
    assert moved <= pause(tmp_path / "off", pause_s, phase_s)[0]
    assert have_survived


LONG_DEFERRAL = (16, 64, 112, 160, 200, 238)
"""With these advskews, the deferral lasts for longer than a new master waits for its first clients."""


def test_a_backup_that_is_cut_off_with_a_neighbor_loses_no_connection_in_a_long_rush(tmp_path):
    with World(tmp_path, 1, has_client_list=True) as world:
        a, b = world.add_hosts(2)
        for host, advskews in ((a, [0] * len(LONG_DEFERRAL)), (b, LONG_DEFERRAL)):
            host.configure(group("g1", 1, addresses=[VIP4], advskew=advskews[0]), *groups(advskews)[1:])
        world.start_in_order(a, b)
        client = world.client()
        world.run(2)
        connection = ClientConnection(world.clock, client, is_busy=False)
        world.add_client_beside(b)
        client.is_sending = False
        world.run(4.03)
        world.partition(b)
        world.run(6)
        world.partition()
        world.run(6)
        assert world.masters("g1") == "a"
        assert connection.works


def test_the_client_lists_follow_a_takeover_during_the_rush(tmp_path):
    with World(tmp_path, 1, has_client_list=True) as world:
        hosts = world.add_hosts(3)
        for host, advskews in zip(hosts, ([0, 0], [16, 96], [32, 112]), strict=True):
            host.configure(*groups(advskews))
        a, b, c = world.start_in_order(*hosts)
        world.run(2)
        a.cut_power()
        world.until(lambda: b.daemon._runners["g1"].engine.state.holds_addresses)
        world.run(0.01)
        assert b.daemon._services.deferred_work.is_on
        assert c.daemon._services.deferred_work.is_on
        assert isinstance(b.daemon._clients._groups["g1"]._phase, Master)
        assert c.daemon._clients._groups["g1"]._upstream.master == c.daemon._runners["g1"].engine.master.source
