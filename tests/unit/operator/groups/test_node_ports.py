"""The NodePorts that the nodes are told to close at the addresses of pools and groups."""

import tracemalloc
from ipaddress import IPv4Address

import pytest

from carp_operator.api.service import read_service
from carp_operator.groups.node_ports import NodePortUsage
from carp_protocol.settings.ports import parse_port_range, parse_service_ports
from carp_protocol.settings.table import MAX_NODE_PORT_RANGES, MAX_SERVICE_PORTS
from lab.fakes.prebuilt import prebuilt
from lab.fakes.service_world import ServiceWorld

FIRST, SECOND = "10.77.0.200", "10.77.0.201"
PRIVATE = {"loadBalancerSourceRanges": ["192.0.2.0/24"], "ports": [{"port": 80, "nodePort": 30080}]}


@prebuilt
def with_pool(**group):
    world = ServiceWorld()
    world.pool("lan", f"{FIRST}-{SECOND}", group=group)
    return world


def every_other_port(count):
    return [{"port": 30000 + 2 * number} for number in range(count)]


def entry(world, name="lan-1"):
    world.rest()
    fields = world.entries(name)["a"]
    return {key: fields[key] for key in ("nodePorts", "nodePortRanges", "servicePorts") if key in fields}


def test_a_pool_closes_the_node_ports_unless_it_opens_them():
    world = with_pool()
    world.service("admin", **PRIVATE)
    assert entry(world) == {"nodePorts": "Closed"}
    world.pool("lan", f"{FIRST}-{SECOND}", group={"nodePorts": "Open"})
    assert entry(world) == {}


def test_the_default_of_a_pool_closes_no_port_of_a_service_with_very_many():
    world = with_pool()
    world.service("media", ports=every_other_port(MAX_SERVICE_PORTS + 1))
    world.service("admin", loadBalancerSourceRanges=["192.0.2.0/24"], ports=[{"port": 80, "nodePort": 30081}])
    world.rest()
    (group,) = [name for name, addresses in world.groups().items() if addresses == world.addresses("media")]
    assert entry(world, group) == {"nodePorts": "Closed", "nodePortRanges": ["30081-30081"]}


def test_the_default_of_a_pool_closes_no_open_host_port_in_a_wide_range_of_node_ports():
    world = with_pool(hostPorts="Open")
    world.service("admin", **PRIVATE)
    assert entry(world) == {"nodePorts": "Closed"}
    world.service("other", type="NodePort", ports=[{"port": 1, "nodePort": port} for port in (80, 21734)])
    assert entry(world) == {"nodePorts": "Closed", "nodePortRanges": ["30080-30080"]}


def test_a_new_node_port_in_the_default_range_changes_no_entry():
    world = with_pool(nodePorts="Closed")
    world.service("web")
    assert entry(world) == {"nodePorts": "Closed"}
    before = world.entries("lan-1")
    world.service("other", type="NodePort", ports=[{"port": 80, "nodePort": 31000}])
    world.rest()
    assert world.entries("lan-1") == before


def test_node_ports_outside_the_default_range_are_closed_while_they_exist():
    world = with_pool(nodePorts="Closed")
    world.service("web")
    world.rest()
    world.service("other", type="NodePort", ports=[{"port": 1, "nodePort": port} for port in (443, 8080, 40000)])
    assert entry(world)["nodePortRanges"] == ["30000-32767", "443-8080", "40000-40000"]
    world.service("other", type="ClusterIP")
    assert entry(world) == {"nodePorts": "Closed"}


def test_the_ports_of_a_service_stay_open_at_its_own_address_only():
    world = with_pool(nodePorts="Closed")
    world.service("media", ports=[{"port": 32400}, *({"port": port, "protocol": "UDP"} for port in (31000, 31001))])
    world.rest()
    world.service("web")
    (address,) = world.addresses("media")
    assert entry(world)["servicePorts"] == [f"{address} TCP 32400-32400", f"{address} UDP 31000-31001"]


def test_a_service_with_too_many_ports_does_not_close_the_ports_of_its_neighbor():
    world = ServiceWorld()
    world.apply_group("front", "10.77.0.100", "10.77.0.101", nodePorts="Closed")
    world.service("many", type="ClusterIP", externalIPs=["10.77.0.100"], ports=every_other_port(1300))
    world.service("media", type="ClusterIP", externalIPs=["10.77.0.101"], ports=[{"port": 32400}])
    open_ports = entry(world, "front")["servicePorts"]
    assert len(open_ports) == MAX_SERVICE_PORTS
    assert "10.77.0.101 TCP 32400-32400" in open_ports


def test_the_ports_of_a_service_are_not_multiplied_by_its_addresses():
    def peak_bytes(count):
        addresses = [str(IPv4Address("10.9.0.1") + number) for number in range(count)]
        spec = {"externalIPs": addresses, "ports": every_other_port(count)}
        service = read_service({"metadata": {"namespace": "default", "name": "many"}, "spec": spec})
        tracemalloc.start()
        try:
            NodePortUsage.of([service])
            return tracemalloc.get_traced_memory()[1]
        finally:
            tracemalloc.stop()

    assert peak_bytes(200) < 20 * peak_bytes(20)


def test_a_users_group_keeps_the_ports_of_a_service_with_external_ips_open():
    world = ServiceWorld()
    world.apply_group("front", "10.77.0.100", nodePorts="Closed")
    world.rest()
    world.service("media", type="ClusterIP", externalIPs=["10.77.0.100"], ports=[{"port": 32400}])
    assert entry(world, "front")["servicePorts"] == ["10.77.0.100 TCP 32400-32400"]


@pytest.mark.parametrize(
    "group, service, is_closed",
    [
        ({}, PRIVATE, True),
        ({}, PRIVATE | {"loadBalancerClass": "example.com/other"}, True),
        ({"nodePorts": "Open"}, PRIVATE, False),
        ({}, PRIVATE | {"ports": [{"port": 80}]}, False),
        ({}, PRIVATE | {"loadBalancerSourceRanges": ["0.0.0.0/0"]}, False),
        ({}, PRIVATE | {"loadBalancerSourceRanges": ["192.0.2.0/24", "0.0.0.0/0"]}, False),
        ({}, PRIVATE | {"loadBalancerSourceRanges": ["192.0.2.0/24", "::/0"]}, True),
    ],
)
def test_a_group_closes_only_the_node_ports_of_services_with_source_ranges(group, service, is_closed):
    world = ServiceWorld()
    world.apply_group("front", "10.77.0.100", **group)
    world.service("ingress", ports=[{"port": 443, "nodePort": 30443}])
    assert entry(world, "front") == {}
    world.service("admin", **service)
    assert entry(world, "front") == ({"nodePorts": "Closed", "nodePortRanges": ["30080-30080"]} if is_closed else {})
    world.service("admin", type="ClusterIP")
    assert entry(world, "front") == {}


@pytest.mark.parametrize("count, listed", [(40, 40), (MAX_NODE_PORT_RANGES + 1, 0)])
def test_a_group_closes_the_whole_range_if_it_cannot_list_the_restricted_ports(count, listed):
    world = ServiceWorld()
    world.apply_group("front", "10.77.0.100")
    ports = [{"port": 1 + number, "nodePort": 30000 + 2 * number} for number in range(count)]
    world.service("admin", **PRIVATE | {"ports": ports})
    fields = entry(world, "front")
    assert (fields["nodePorts"], len(fields.get("nodePortRanges", ()))) == ("Closed", listed)


def test_a_restricted_node_port_stays_open_for_a_service_that_has_it_as_its_port():
    world = ServiceWorld()
    world.apply_group("front", "10.77.0.100")
    world.service("admin", **PRIVATE)
    world.service("media", type="ClusterIP", externalIPs=["10.77.0.100"], ports=[{"port": 30080}, {"port": 32400}])
    assert entry(world, "front")["servicePorts"] == ["10.77.0.100 TCP 30080-30080"]


@pytest.mark.parametrize("text", ["", "0", "65536", "9-8", "1-2-3", "http", "\u0663"])
def test_a_bad_range_of_ports_is_refused_with_an_example(text):
    with pytest.raises(ValueError, match="write it as 30000-32767"):
        parse_port_range(text)
    with pytest.raises(ValueError, match=r"write it as 192\.0\.2\.10 TCP 32400"):
        parse_service_ports(f"{FIRST} TCP {text}")


def test_the_first_version_of_a_group_already_closes_the_node_ports_outside_the_default_range():
    world = with_pool(nodePorts="Closed")
    world.service("other", type="NodePort", ports=[{"port": 80, "nodePort": 8080}])
    world.apply_group("web", nodePorts="Closed")
    world.reconcile()
    assert world.entries("web")["a"]["nodePortRanges"] == ["30000-32767", "8080-8080"]
