"""A death or a new pod costs the master work only for the Services that it concerns."""

from ipaddress import ip_address
from unittest.mock import Mock

import pytest

from carp_common.documents.detour_view import SLOTS, Endpoint, Frontend, Host, Spread, View
from carp_detour.forward import routes, slots
from carp_detour.forward.spreader import Spreader
from carp_detour.liveness.snapshot import HostState, HostStatus
from unit.detour.fake_node import Node, alive


def web(number, *hosts):
    pods = tuple(Endpoint(bytes([10, 244, number, host]), 80, f"n{host}") for host in hosts)
    return Frontend(f"default/web-{number}", bytes([10, 0, 1, number]), 6, 80, pods)


class Cluster(Node):
    """The master n0 has no pod, and only the first Service has one on n1."""

    def __init__(self, monkeypatch, nodes, services):
        super().__init__(monkeypatch, "10.0.0.1")
        hosts = tuple(Host(f"n{number}", (f"10.0.0.{number + 1}",)) for number in range(nodes))
        others = (web(number, 2 + number % (nodes - 3), nodes - 1) for number in range(1, services))
        frontends = (web(0, 1, 2), *others)
        addresses = tuple(str(ip_address(one.address)) for one in frontends)
        spread = Spread(addresses, tuple(host.name for host in hosts))
        self.view = View("n0", hosts, frontends, addresses, spread=(spread,))
        self.snapshot = alive(**{host.name: host.addresses for host in hosts[1:]})
        self._part = Spreader(self.kernel)
        self._part.update(self.view, self.snapshot)
        self._spies = {}
        for module, name in ((slots, "weighted_owners"), (slots, "_count_pods"), (routes, "choose_nodes")):
            self._spies[name] = Mock(wraps=getattr(module, name))
            monkeypatch.setattr(module, name, self._spies[name])

    def work_of(self, view, snapshot):
        self.netfilter.written_elements = 0
        self._part.update(view, snapshot)
        return {"elements": self.netfilter.written_elements} | {
            name: spy.call_count for name, spy in self._spies.items()
        }


@pytest.fixture(params=[(5, 3), (40, 100)], ids=["small", "large"])
def cluster(request, monkeypatch):
    return Cluster(monkeypatch, *request.param)


def test_a_death_rewrites_only_the_slots_of_the_services_with_a_pod_there(cluster):
    silent = cluster.snapshot._replace(hosts=cluster.snapshot.hosts | {"n1": HostStatus(HostState.SILENT)})
    work = cluster.work_of(cluster.view, silent)
    assert work == {"elements": SLOTS + 1, "weighted_owners": 1, "_count_pods": 0, "choose_nodes": 1}


def test_a_new_pod_rewrites_only_the_slots_of_its_service(cluster):
    view = cluster.view._replace(frontends=(web(0, 1, 2, 3), *cluster.view.frontends[1:]))
    work = cluster.work_of(view, cluster.snapshot)
    assert work == {"elements": SLOTS + 1, "weighted_owners": 1, "_count_pods": 1, "choose_nodes": 1}


def test_nodes_without_pods_do_not_change_the_owners():
    """The owners that are computed from all nodes equal those that are computed from the nodes with pods."""
    nodes = tuple(f"node-{number}" for number in range(20))
    assignment = slots.SlotAssignment(nodes, weights=tuple(number % 4 % 3 for number in range(20)))
    owners = [[one.nodes[owner] for owner in one.tcp_owners] for one in (assignment, assignment.for_tcp)]
    assert owners[0] == owners[1]
