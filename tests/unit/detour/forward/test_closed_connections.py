"""Which conntrack entries the class ``ClosedConnections`` of 0.8.0 deletes. No program uses it."""

import pytest
from carp_detour.forward.closed_connections import ClosedConnections, Share

from carp_common.detour_view import packed
from carp_common.kernel import conntrack
from carp_common.slots import slot_of
from unit.detour.fake_node import Node

CLIENT, SERVER = "10.0.0.200", ("10.0.0.100", 80)
KEY = packed(SERVER[0]), 6, 80
KEPT, LOST = 1000, 1001
SYN_SENT = 1


class Owner(Node):
    def __init__(self, monkeypatch):
        super().__init__(monkeypatch)
        self.part = ClosedConnections(self.kernel)
        self.own(KEPT, LOST)
        self.run(10)

    def own(self, *ports, out_of_touch=""):
        slots = frozenset(slot_of(packed(CLIENT), port) for port in ports)
        self.part.follow({KEY: Share(slots, out_of_touch=frozenset(out_of_touch))})
        self.run()

    def add(self, state=conntrack.TIME_WAIT):
        self.connections.clear()
        for port in (KEPT, LOST):
            self.connect((CLIENT, port), SERVER, state=state)

    @property
    def ports(self):
        return [connection.original.source_port for connection in self.connections]


@pytest.fixture
def node(monkeypatch):
    return Owner(monkeypatch)


@pytest.mark.parametrize("state", [conntrack.TIME_WAIT, conntrack.CLOSE])
def test_only_the_entries_in_a_lost_slot_go_also_those_that_a_late_master_has_caused(node, state):
    node.add(state)
    node.own(KEPT)
    assert node.ports == [KEPT]
    node.add(state)
    node.run(10)
    assert node.ports == [KEPT]
    node.add(state)  # These can only be clients inside the cluster.
    node.run(10)
    assert node.ports == [KEPT, LOST]


@pytest.mark.parametrize("returns", [False, True])
def test_an_open_connection_stays_until_it_has_closed(node, returns):
    node.add(conntrack.ESTABLISHED)
    node.own(KEPT)
    node.run(600)
    assert node.ports == [KEPT, LOST]
    node.add()
    node.own(KEPT, LOST) if returns else node.run(2)
    assert node.ports == [KEPT]


def test_a_handshake_gets_time_to_complete(node):
    node.add(SYN_SENT)
    node.own(KEPT)
    assert node.ports == [KEPT, LOST]
    node.run(2)
    assert node.ports == [KEPT]


def test_a_node_that_was_cut_off_or_paused_may_have_lost_any_slot(node):
    node.add()
    node.own(KEPT, LOST, out_of_touch="b")
    assert node.ports == [KEPT, LOST]
    node.own(KEPT, LOST)
    assert node.ports == []
    node.run(10)
    node.add()
    node.part.doubt_all_slots()
    node.run()
    assert node.ports == []
