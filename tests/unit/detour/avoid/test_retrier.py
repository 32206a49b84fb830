"""Which conntrack entries the retrier deletes after a pod has left, and how often it scans for them."""

import time
from itertools import pairwise

import pytest

from carp_common.documents.detour_view import Endpoint, Frontend, Rank, SkipReason, View, packed
from carp_common.kernel import conntrack
from carp_detour.avoid.retrier import Retrier
from unit.detour.fake_node import Node, alive

TCP, UDP, SYN_SENT = 6, 17, 1
VIP, CLIENT = packed("10.0.0.100"), packed("10.0.0.200")
OLD, NEW = Endpoint(packed("10.244.1.2"), 2049, "b"), Endpoint(packed("10.244.2.2"), 2049, "c")
ENDING = OLD._replace(rank=Rank.TERMINATING)


def entry(state, pod=OLD, address=VIP):
    original = conntrack.Direction(TCP, CLIENT, 700, address, 2049)
    status = conntrack.TRANSLATED | (0 if state == SYN_SENT else conntrack.SEEN_REPLY)
    return conntrack.Connection(original, conntrack.Direction(TCP, *pod[:2], CLIENT, 700), status, state, b"")


class Table(Node):
    def __init__(self, monkeypatch):
        super().__init__(monkeypatch)
        self.scans, self.processor_s, self.full_scan_s, self.error = [], 0.0, 0.0, None
        monkeypatch.setattr(time, "thread_time", lambda: self.processor_s)
        monkeypatch.setattr(conntrack, "dead_connections", self._scan)
        monkeypatch.setattr(conntrack, "read_again", self._read_again)
        self.part = Retrier(self.kernel)

    def _scan(self, _netfilter, *, status, mask, hints):
        is_full = not mask & conntrack.SEEN_REPLY
        self.scans.append((self.now, is_full))
        self.processor_s += self.full_scan_s * is_full
        if self.error:
            raise self.error
        found = [one for one in self.connections if one.status & mask == status]
        found = [one for one in found if not hints or one.reply.source in hints]
        return [one for one in found if one.is_dead], bool(found)

    def _read_again(self, _netfilter, connection):
        return next((one for one in self.connections if one.original == connection.original), None)

    def show(self, *pods, for_s=0.0, protocol=TCP, **fields):
        self.part.update(View("a", frontends=(Frontend("default/nfs", VIP, protocol, 2049, pods, **fields),)), alive())
        self.run(for_s)

    def rest_with(self, *pods, **fields):
        self.show(*pods, for_s=100, **fields)
        self.scans.clear()


@pytest.fixture
def table(monkeypatch):
    made = Table(monkeypatch)
    made.rest_with(OLD)
    return made


@pytest.mark.parametrize("pods", [(), (NEW,), (ENDING, NEW)])
@pytest.mark.parametrize("state", [SYN_SENT, conntrack.CLOSE])
def test_a_dead_connection_to_a_former_pod_is_deleted(table, pods, state):
    table.connections = [entry(state)]
    table.show(*pods, for_s=0.7)
    assert table.connections == []


@pytest.mark.parametrize(
    "kept",
    [
        *map(entry, (2, conntrack.ESTABLISHED, conntrack.FIN_WAIT, conntrack.CLOSE_WAIT, conntrack.TIME_WAIT)),
        entry(SYN_SENT, NEW),
        entry(SYN_SENT, address=packed("10.0.0.101")),
    ],
)
def test_open_connections_and_those_of_other_pods_and_addresses_stay(table, kept):
    table.connections = [kept]
    table.show(NEW, for_s=100)
    assert table.scans
    assert table.connections == [kept]


@pytest.mark.parametrize("pods, fields", [((ENDING,), {}), ((), {"skip_reason": SkipReason.TOO_LARGE})])
def test_an_attempt_stays_while_its_pod_may_get_new_connections(table, pods, fields):
    table.rest_with(OLD, NEW)
    table.connections = [entry(SYN_SENT)]
    table.show(*pods, for_s=100, **fields)
    assert table.scans
    assert table.connections == [entry(SYN_SENT)]


@pytest.mark.parametrize("later", [entry(conntrack.ESTABLISHED), entry(SYN_SENT, NEW)])
def test_an_attempt_that_succeeds_just_after_the_scan_stays(table, later):
    table.connections = [entry(SYN_SENT)]
    table.show(NEW, for_s=0.55)
    assert table.scans
    table.connections = [later]
    table.run(100)
    assert table.connections == [later]


@pytest.mark.parametrize("lag_s, limit_s", [(0.75, 1), (3.75, 1), (50, 13)])
def test_an_entry_that_a_late_kube_proxy_has_made_is_deleted_too(table, lag_s, limit_s):
    table.show(NEW, for_s=lag_s)
    table.connections = [entry(SYN_SENT)]
    table.run(limit_s)
    assert table.connections == []


def test_a_new_detour_deletes_what_was_left_while_none_ran(monkeypatch):
    table = Table(monkeypatch)
    table.connections = [entry(SYN_SENT)]
    table.show(NEW, for_s=0.7)
    assert table.connections == []


def test_nothing_is_scanned_unless_a_tcp_port_loses_a_pod(table):
    table.show(OLD, NEW, for_s=100)
    table.part.update(View("a", problem="the agent has no permission"), alive())
    table.run(100)
    table.show(OLD, NEW, for_s=100)
    assert table.scans == []
    table.rest_with(OLD, protocol=UDP)
    table.show(NEW, protocol=UDP, for_s=100)
    assert table.scans == []


@pytest.mark.parametrize("full_scan_s", [0.0, 0.3])
def test_removing_100_pods_costs_at_most_one_scan_each_second_and_then_none(table, full_scan_s):
    pods = [Endpoint(packed(f"10.244.3.{number}"), 2049, "b") for number in range(100)]
    table.rest_with(*pods)
    table.full_scan_s = full_scan_s
    while pods:
        pods.pop()
        table.show(*pods, for_s=0.125)
    assert len(table.scans) == 13
    table.run(1000)
    assert min(later - earlier for (earlier, _), (later, _) in pairwise(table.scans)) >= 1
    assert table.scans[-1][0] < table.now - 900
    full = [at for at, is_full in table.scans if is_full]
    assert min(later - earlier for earlier, later in pairwise(full)) == pytest.approx(20 * full_scan_s or 1, abs=1)


def test_a_failed_scan_is_reported_and_repeated(table):
    table.connections = [entry(SYN_SENT)]
    table.error = OSError("no buffer space")
    table.show(NEW, for_s=0.75)
    assert "may not reach a new pod: no buffer space" in table.part.status().problems[0]
    table.error = None
    table.run(1)
    assert (table.connections, table.part.status().problems) == ([], ())


@pytest.mark.parametrize("pod, is_followed", [(NEW, False), (OLD, True)])
def test_full_scans_go_on_only_while_the_former_pod_has_a_connection(table, pod, is_followed):
    table.connections = [entry(conntrack.ESTABLISHED, pod)]
    left_at = table.now
    table.show(NEW, for_s=100)
    assert any(is_full and at > left_at + 15 for at, is_full in table.scans) == is_followed


def test_a_pod_that_a_slow_proxy_still_uses_is_not_forgotten_when_another_one_leaves(table):
    third = Endpoint(packed("10.244.3.2"), 2049, "d")
    table.show(NEW, third, for_s=20)
    table.connections = [
        entry(conntrack.ESTABLISHED, third)._replace(original=conntrack.Direction(TCP, CLIENT, 701, VIP, 2049))
    ]
    table.show(NEW, for_s=2)
    table.connections.append(entry(SYN_SENT))
    table.run(5)
    assert [one.reply.source for one in table.connections] == [third.address]
