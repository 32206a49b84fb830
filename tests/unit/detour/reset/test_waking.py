"""When node a, the master, wakes all clients of an address."""

import math

import pytest

from carp_common.documents.detour_view import Host, View, packed
from carp_detour.forward.ring import Ring
from carp_detour.liveness.snapshot import HostSnapshot, HostState, HostStatus, Silence
from carp_detour.reset.waking import WakePlanner

WEB = "10.0.0.100"
HELD = frozenset([packed(WEB)])
VIEW = View("a", tuple(Host(name, (f"10.0.0.{number}",)) for number, name in enumerate("abc", 1)), addresses=(WEB,))
DEAD = HostStatus(HostState.DEAD, Silence.EXPIRED)
REBOOTED = HostStatus(HostState.RETURNING, has_rebooted=True)
WHOLE = Ring(packed("10.0.0.1"), HELD)
WITHOUT_C = WHOLE._replace(lost=frozenset([(packed(WEB), packed("10.0.0.3"))]))


def rounds(hosts, view=VIEW, ring=WHOLE, ring_until=20, master_from=0):
    """The whole seconds at which the clients are woken."""
    planner = WakePlanner(3)
    snapshot = HostSnapshot(hosts)
    return [
        now
        for now in range(20)
        if planner.step(
            view, snapshot, [ring if now < ring_until else WHOLE], HELD if now >= master_from else frozenset(), now
        )
    ]


@pytest.mark.parametrize(
    "host, limit_s, is_woken",
    [
        (HostStatus(HostState.SILENT, Silence.OVERDUE), None, False),
        (HostStatus(HostState.ALIVE), 0, False),
        (DEAD, None, True),
        (DEAD, 30, False),
        (DEAD._replace(gone_for_s=30), 30, True),
        (REBOOTED, 30, True),
        (REBOOTED, math.inf, False),
    ],
)
def test_clients_are_woken_twice_when_a_host_is_gone_for_their_reset_after(host, limit_s, is_woken):
    view = VIEW._replace(reset_after=() if limit_s is None else ((WEB, limit_s),))
    assert rounds({"b": host}, view) == ([1, 4] if is_woken else [])


def test_a_living_node_that_the_ring_cannot_reach_is_lost_after_reset_after():
    assert rounds({}, ring=WITHOUT_C) == [4, 7]
    assert rounds({}, ring=WITHOUT_C, ring_until=3) == []
    assert rounds({}, VIEW._replace(reset_after=((WEB, 0),)), ring=WITHOUT_C) == [1, 4]


def test_clients_are_woken_again_when_their_service_has_another_pod():
    stranded = WHOLE._replace(stranded=frozenset([(packed(WEB), 6, 80)]))
    assert rounds({"b": DEAD}, ring=stranded, ring_until=10) == [1, 4, 11, 14]


@pytest.mark.parametrize("ring", [WITHOUT_C, WHOLE._replace(awaited=HELD)])
def test_no_client_is_woken_while_another_node_with_connections_may_return(ring):
    assert rounds({"b": DEAD}, ring=ring, ring_until=2) == [2, 5]


def test_a_node_that_becomes_master_sends_the_remaining_round_of_tickles():
    assert rounds({"b": DEAD}, master_from=2) == [4]
