"""When a fault ends, a part of the detour is as it was before, whatever it has cached meanwhile."""

from unittest.mock import Mock

import pytest

from carp_common.documents.detour_view import Host, SkipReason, View
from carp_common.family import Family
from carp_detour import proxy_watch
from carp_detour.avoid.proxy_pods import ProxyReader, Search
from carp_detour.kernel.proxy import ProxyState
from carp_detour.kernel.uplink import Uplink
from carp_detour.liveness.claims import Claims
from carp_detour.liveness.snapshot import HostState, HostStatus
from unit.detour.fake_node import UPLINK, Node
from unit.detour.forward.fake_master import HEALTHY, NODES, UDP, VIP6, Master, frontend

C = NODES["c"][0]


def with_c(state):
    return {"snapshot": HEALTHY._replace(hosts=HEALTHY.hosts | {"c": HostStatus(state)})}


def with_probes(**fields):
    return {"snapshot": HEALTHY._replace(probes=HEALTHY.probes._replace(**fields))}


def hosts(**addresses):
    return tuple(Host(*node) for node in (NODES | addresses).items())


def ports(pods="abc", **fields):
    """Return a TCP and a UDP port, and a port in the other family."""
    return frontend(pods, **fields), frontend(pods, UDP, **fields), frontend(pods, address=VIP6, **fields)


SPREAD_FAULTS = {
    "silent node": (with_c(HostState.SILENT), "ab", "ab", "ab"),
    "node out of reach": (with_c(HostState.OUT_OF_REACH), "ab", "ab", "ab"),
    "node without detour": (with_probes(in_ring=HEALTHY.probes.in_ring - {C}), "ab", "ab", "abc"),
    "filtered path": (with_probes(filtered=frozenset([C])), "ab", "ab", "abc"),
    "untested path": (with_probes(reached=HEALTHY.probes.reached - {C}), "ab", "ab", "abc"),
    "draining node": (with_probes(claims={C: Claims(is_draining=True)}), "ab", "ab", "abc"),
    "draining master": ({"draining_families": (16,)}, "abc", "abc", "bc"),
    "lost pod": ({"ports": ports("bc")}, "bc", "abc", "bc"),
    "lost local pod": ({"ports": ports("bc", policy_local=True)}, "bc", "bc", "bc"),
    "too many pods": ({"ports": ports("", policy_local=True, skip_reason=SkipReason.TOO_LARGE)}, "a", "a", "a"),
    "master without IPv6": ({"hosts": hosts(a=NODES["a"][:1])}, "abc", "abc", "a"),
    "swapped addresses": ({"hosts": hosts(b=NODES["c"], c=NODES["b"]), "ports": ports("b")}, "c", "abc", "c"),
    "smaller MTU": ({"node": {"has_smaller_mtu": True}}, "abc", "a", "abc"),
    "bridge": ({"node": {"uplink": Uplink((UPLINK,), is_bridge=True)}}, "a", "a", "a"),
}
"""What changes, and the nodes that then serve each of the ``ports``."""


def spread_state(master, changes):
    fields = dict(changes)
    vars(master).update({"has_smaller_mtu": False, "uplink": Uplink((UPLINK,))} | fields.pop("node", {}))
    master.show(*fields.pop("ports", ports()), **fields)
    return [master.owners(port) for port in ports()], master.own_pods, master.part.status()


@pytest.mark.parametrize("fault", SPREAD_FAULTS)
def test_every_client_returns_to_its_node_when_a_fault_ends(monkeypatch, fault):
    monkeypatch.setattr(ProxyReader, "poll", lambda _, pods, _now: Search(pods, pods))
    changes, *serving = SPREAD_FAULTS[fault]
    master = Master(monkeypatch)
    before = spread_state(master, {})
    owners, _, _ = spread_state(master, changes)
    assert list(map(set, owners)) == list(map(set, serving))
    assert spread_state(master, {}) == before


ON, MISSING, IPVS = ProxyState(), ProxyState("no rules", (Family.IPV4,)), ProxyState("IPVS")
IS_ON = "the detour is on"


@pytest.mark.parametrize(
    "steps",
    [
        pytest.param(
            [
                (0, ON, ON, True, IS_ON),
                (4.5, MISSING, ON, True, None),
                (0.5, MISSING, MISSING, True, "this node takes no new clients, because no rules"),
                (114, MISSING, MISSING, True, None),
                (1, MISSING, MISSING, False, None),
                (0, ON, ON, True, IS_ON),
                (5, MISSING, MISSING, True, "this node takes no new clients, because no rules"),
            ],
            id="kube-proxy loses its rules twice",
        ),
        pytest.param(
            [
                (0, MISSING, MISSING, False, "the detour only reports dead hosts, because no rules"),
                (0, ON, ON, True, IS_ON),
                (5, IPVS, IPVS, False, "the detour only reports dead hosts, because IPVS"),
                (0, ON, ON, True, IS_ON),
            ],
            id="it starts late and changes its mode",
        ),
    ],
)
def test_the_detour_follows_kube_proxy_both_ways_and_logs_each_change_once(monkeypatch, steps):
    node, log, check = Node(monkeypatch), Mock(), Mock()
    monkeypatch.setattr(proxy_watch, "check_proxy", check)
    watch = proxy_watch.ProxyWatch(node.netfilter, log)
    view = View("a", hosts(a=NODES["a"][:1]), ports(), ("10.0.0.100", VIP6))
    for seconds, check.return_value, known, is_on, message in steps:
        node.run(seconds)
        log.reset_mock()
        watch.refresh(view)
        assert watch.support == (*known, is_on)
        assert [call.args[0] for call in log.info.mock_calls] == ([message] if message else [])
    check.assert_called_with(node.netfilter, view.families(), [4])
