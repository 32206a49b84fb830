"""What the agent tells the detour about egress, and its metric."""

import pytest

from carp_agent.endpoints import Stats, handle_request
from carp_agent.kube.kubeapi import ApiHealth
from carp_agent.view.egress import egress_entries, node_networks_untrusted
from carp_agent.view.egress_addresses import store_egress_addresses
from carp_agent.view.services import frontends, read_service_untrusted, read_slice_untrusted, without_pods
from carp_common.documents import egress_file
from carp_common.documents.egress import GRANT_CONDITION, Block, Grant
from carp_common.documents.schema import read
from carp_common.objects import k8s
from carp_common.objects.detour_report import DetourReport
from carp_common.runtime.logs import Log
from lab.fakes.endpoint_slices import endpoint, endpoint_slice, selected_slice, service


def granted(*addresses, message=None, created="2026-01-02T00:00:00Z", **spec):
    body = service("web", *addresses, clusterIPs=["10.96.0.9", "fd96::9"], **spec)
    body["metadata"]["creationTimestamp"] = created
    body["status"]["conditions"].append({"type": GRANT_CONDITION, "message": message or Grant().encode()})
    return read_service_untrusted(body)


def test_only_pods_that_kubernetes_has_selected_get_the_address_ready_or_not():
    starting = {"ready": False, "serving": False}
    bodies = [
        selected_slice("web", endpoint("10.244.0.2", "a", conditions=starting), endpoint("10.244.1.2", "b")),
        selected_slice("web", endpoint("fd44::2", "a")),
        selected_slice("web", endpoint("10.244.0.3", "a", targetRef={"kind": "Pod", "namespace": "other"})),
        endpoint_slice("web", endpoint("10.244.0.4", "a", targetRef={"kind": "Pod", "namespace": "default"})),
    ]
    services = {"default/web": granted("10.77.0.100", "fd77::100", message=Grant(("10.1.0.0/16",)).encode())}
    entries = egress_entries(services, [read_slice_untrusted("a", body) for body in bodies])
    assert [(one.pods, one.nodes, one.destinations) for one in entries] == [
        (("10.244.0.2",), ("a", "b"), ("10.1.0.0/16",)),
        (("fd44::2",), ("a", "b"), ()),
    ]


@pytest.mark.parametrize(
    "addresses, destinations, expected",
    [
        ((), (), [("0.0.0.0", ("10.244.0.2",)), ("::", ())]),
        (("10.77.0.100",), (), [("10.77.0.100", ("10.244.0.2",)), ("::", ())]),
        (("10.77.0.100",), ("0.0.0.0/0",), [("10.77.0.100", ("10.244.0.2",))]),
    ],
)
def test_a_family_without_an_address_has_an_entry_if_it_has_destinations(addresses, destinations, expected):
    services = {"default/web": granted(*addresses, message=Grant(destinations).encode())}
    slices = [read_slice_untrusted("a", selected_slice("web", endpoint("10.244.0.2", "a")))]
    assert [(one.address, one.pods) for one in egress_entries(services, slices)] == expected


def test_an_address_in_a_former_prefix_is_no_source():
    entries = egress_entries({"default/web": granted("10.77.0.100", "2001:db8:b::53", "2001:db8:a::53")}, [])
    assert [one.address for one in entries] == ["10.77.0.100", "2001:db8:b::53"]


def test_the_oldest_service_comes_first_and_each_knows_all_ports_at_its_address():
    older = granted("10.77.0.100", created="2026-01-01T00:00:00Z", ports=[{"port": 40000}])
    entries = egress_entries({"default/a": granted("10.77.0.100"), "default/b": older}, [])
    assert [(one.service, one.service_ports) for one in entries] == [
        ("default/b", (80, 40000)),
        ("default/a", (80, 40000)),
    ]


@pytest.mark.parametrize(
    "message", ["{", "[]", '{"destinations": ["x"], "ports": {}}', '{"destinations": [], "ports": {"a": "9-1"}}']
)
def test_a_service_with_a_malformed_grant_is_served_without_egress(message):
    read = granted("10.77.0.100", message=message)
    assert (read.grant, len(read.assigned)) == (None, 1)


@pytest.mark.parametrize("port, unserved", [(9, ()), (80, ("10.77.0.100",))])
def test_a_service_that_exists_only_for_egress_may_lack_pods(port, unserved):
    read = granted("10.77.0.100", ports=[{"port": port}], selector={"app": "web"})
    assert without_pods(read, [], list(frontends("default/web", read, [], "a", ""))) == unserved


def test_the_networks_of_a_node_are_those_of_its_pods_and_all_its_addresses():
    addresses = [{"type": "Hostname", "address": "a"}, {"type": "ExternalIP", "address": "192.0.2.1"}]
    body = {"spec": {"podCIDRs": ["10.244.0.0/24"]}, "status": {"addresses": addresses}}
    assert node_networks_untrusted(read(k8s.Node, body)) == ("10.244.0.0/24", "192.0.2.1")


def test_the_metric_shows_how_full_a_block_is():
    stats = Stats(ApiHealth(Log("error")))
    stats.detour = read(
        DetourReport,
        {
            "egress": [
                {"service": "default/web", "address": "10.77.0.100", "reason": "Translated", "portsUsedPercent": 70}
            ]
        },
    )
    assert 'carp_agent_egress_port_usage_ratio{address="10.77.0.100"} 0.7' in handle_request("/metrics", stats, 0)[1]


def test_the_sidecar_finds_the_addresses_that_have_blocks_in_a_file(tmp_path):
    def store(grant):
        entries = egress_entries({"default/web": granted("10.77.0.100", message=grant.encode())}, [])
        store_egress_addresses(str(tmp_path), entries)
        return [egress_file.decode_untrusted(path.read_bytes()) for path in tmp_path.iterdir()]

    assert store(Grant(blocks=(Block("a", 2000, 2009),))) == [{bytes([10, 77, 0, 100])}]
    assert store(Grant()) == []
    assert not any(map(egress_file.decode_untrusted, [b"", b"[]", b"\xff", b'{"addresses": ["x"]}']))
