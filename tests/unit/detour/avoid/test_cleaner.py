"""Which conntrack entries the cleaner deletes for a plan, and that it does so once for each fault."""

from unittest.mock import Mock, call

import pytest

from carp_common.documents.detour_view import Endpoint, Frontend, View, packed
from carp_common.kernel import conntrack
from carp_detour.avoid import translation_rules as rules
from carp_detour.avoid.cleaner import ConnectionCleaner
from carp_detour.avoid.translation import Plan, Target
from unit.detour.fake_node import Node, alive

TCP, UDP = 6, 17
VIP, CLIENT = packed("10.0.0.100"), packed("10.0.0.200")
GONE, LIVING = Endpoint(packed("10.244.1.2"), 8080, "b"), Endpoint(packed("10.244.2.2"), 8080, "c")
DNS = Frontend("default/dns", VIP, UDP, 80, (GONE, LIVING))
VIEW = View("a", frontends=(DNS._replace(endpoints=(LIVING,)),))
TARGETS = frozenset(Target((VIP, protocol, 80), GONE.address, GONE.port) for protocol in (TCP, UDP))


def connection(name, protocol, pod, status=conntrack.TRANSLATED | conntrack.SEEN_REPLY):
    original = conntrack.Direction(protocol, CLIENT, 40000, VIP, 80)
    return conntrack.Connection(
        original, conntrack.Direction(protocol, pod.address, pod.port, CLIENT, 40000), status, 0, name
    )


CONNECTIONS = {
    "open": connection("open", TCP, GONE),
    "unanswered": connection("unanswered", TCP, GONE, conntrack.TRANSLATED),
    "flow": connection("flow", UDP, GONE),
    "untranslated": connection("untranslated", TCP, GONE, 0),
    "to a living pod": connection("living", TCP, LIVING, conntrack.TRANSLATED),
    "flow to a living pod": connection("living flow", UDP, LIVING),
}


class Table(Node):
    def __init__(self, monkeypatch):
        super().__init__(monkeypatch)
        self.part = ConnectionCleaner(lambda: (self.plan, VIEW), self.kernel)

    def _list_connections(self, netfilter, *, status, mask, hints):
        listed = super()._list_connections(netfilter)
        return [one for one in listed if one.status & mask == status and one.reply.source in hints]

    def deleted_for(self, plan):
        """Fill the table again, and return the names of the entries that the cleaner deletes."""
        self.connections = list(CONNECTIONS.values())
        self.plan = plan
        self.part.update(VIEW, alive())
        return [name for name, one in CONNECTIONS.items() if one not in self.connections]


@pytest.mark.parametrize(
    "plan, at_start, at_end",
    [
        pytest.param(Plan(retried=TARGETS), ["unanswered"], [], id="overdue"),
        pytest.param(Plan(reset=TARGETS), ["flow"], [], id="dead"),
        pytest.param(Plan(lost=TARGETS), ["open", "unanswered", "flow"], [], id="rebooted"),
        pytest.param(Plan(translated=(DNS,)), [], ["flow"], id="dropped by Kubernetes"),
    ],
)
def test_entries_are_deleted_once_for_each_fault_and_again_when_it_returns(monkeypatch, plan, at_start, at_end):
    table = Table(monkeypatch)
    for _ in range(2):
        assert [table.deleted_for(one) for one in (plan, plan, Plan(), Plan())] == [at_start, [], at_end, []]
    lost = [CONNECTIONS[name] for name in at_start] if plan.lost else []
    assert (table.part.take_lost(), table.part.take_lost()) == (2 * lost, [])


@pytest.mark.parametrize("error", [None, OSError("the set is full")])
def test_clients_with_affinity_are_moved_once_for_each_fault_and_keep_their_entries(monkeypatch, error):
    table = Table(monkeypatch)
    table.netfilter.commit = Mock(side_effect=error)
    plan = Plan(unbound=frozenset(target for target in TARGETS if target.is_tcp))
    assert [table.deleted_for(one) for one in (plan, plan, Plan(), plan)] == 4 * [[]]
    moved = rules.add_moved([CLIENT + rules.encode_key((VIP, TCP, 80))])
    assert table.netfilter.commit.mock_calls == 2 * [call(moved)]
