"""The objects that a user has written name each usual mistake once, with its remedy."""

import pytest

from carp_operator.api.group_schema import group_crd
from carp_operator.api.pool_schema import pool_crd
from carp_operator.controller.cache import Kind
from lab.fakes.service_world import ServiceWorld
from lab.fakes.world import NODES
from unit.operator.groups.served_cluster import ADDRESS, serving

MAC = "02:00:00:00:00:50"
CONFLICT = {"addressConflict": {"mac": MAC}}


def with_pod_networks():
    world = ServiceWorld()
    for number, name in enumerate(NODES):
        world.agents[name].interfaces.insert(0, {"name": "cni0", "addresses": [f"10.244.{number}.1/24"]})
    world.rest()
    for number, name in enumerate(NODES):
        world.put(Kind.NODE, world.objects[Kind.NODE][name] | {"spec": {"podCIDRs": [f"10.244.{number}.0/24"]}})
    return world


def with_group(*addresses, world=None, **spec):
    world = world or ServiceWorld()
    world.apply_group("web", *addresses, **spec)
    world.rest()
    return world


def reported(world, group="web", nodes=NODES, **seen):
    for name in nodes:
        world.agents[name].seen[group] = seen
    world.rest()
    return world


def column(world, group="web"):
    return world.status(group)["summary"].get("message")


def pool_ready(world):
    ready = world.objects[Kind.POOL]["lan"]["status"]["conditions"][0]
    return ready["status"], ready["reason"], ready["message"]


def test_a_group_outside_the_subnet_names_the_subnets_of_the_nodes():
    world = with_group("192.0.2.10", world=with_pod_networks())
    assert column(world) == (
        "no node can be a member: 3 nodes without an interface in the subnet of 192.0.2.10, but only in 10.77.0.0/24; "
        "correct the address, or set interface and network if it belongs to another network"
    )
    assert world.condition("web", "Accepted") == ("False", "InterfaceNotFound", column(world))


def test_the_subnets_in_a_refusal_follow_the_nodes():
    world = with_group("192.0.2.10")
    more = {"name": "eth1", "addresses": ["172.16.0.2/16", "172.17.0.2/32"]}
    world.agents["b"].interfaces = [*world.agents["b"].interfaces, more]
    world.rest()
    assert "but only in 10.77.0.0/24, 172.16.0.0/16; correct" in column(world)


def test_a_pool_outside_the_subnet_names_no_subnet_of_pods():
    world = with_pod_networks()
    world.pool("lan", "192.0.2.200-192.0.2.209")
    world.service("web")
    world.rest()
    assert "but only in 10.77.0.0/24; correct them" in pool_ready(world)[2]
    assert "but only in 10.77.0.0/24; correct its addresses" in world.said("web")[1]


@pytest.mark.parametrize(
    "selector, text",
    [
        ({"matchLabels": {"role": "edge", "zone": "x"}}, "role=edge,zone=x"),
        ({"matchExpressions": [{"key": "zone", "operator": "In", "values": ["y", "x"]}]}, "zone in (x,y)"),
        (
            {
                "matchExpressions": [
                    {"key": "edge", "operator": "Exists"},
                    {"key": "gpu", "operator": "DoesNotExist"},
                    {"key": "zone", "operator": "NotIn", "values": ["x"]},
                ]
            },
            "edge,!gpu,zone notin (x)",
        ),
    ],
)
def test_a_selector_without_a_match_is_printed(selector, text):
    assert column(with_group(nodeSelector=selector)) == (
        f"no node can be a member: the nodeSelector {text} matches no node; "
        "correct it, or label a node (`kubectl get nodes --show-labels`)"
    )


def test_a_refused_group_is_not_called_healthy():
    assert with_group("192.0.2.10").condition("web", "Degraded") == ("False", "NotAccepted", "nothing runs")


def test_an_address_in_use_is_named_once_with_both_remedies():
    world = reported(with_group("10.77.0.50"), **CONFLICT)
    assert column(world) == (
        f"another host, with the MAC {MAC}, answers for 10.77.0.50; "
        "choose a free address for this group, or remove the address from that host"
    )
    assert world.condition("web", "Degraded") == ("True", "AddressTaken", column(world))


def test_an_address_of_a_service_that_is_in_use_leads_to_reassign():
    assert column(reported(serving(), "lan-1", "a", **CONFLICT), "lan-1") == (
        f"another host, with the MAC {MAC}, answers for {ADDRESS}; remove the address from that host, "
        "or remove it from CarpPool lan and run `kubectl carp reassign default/web`"
    )


@pytest.mark.parametrize(
    "seen, message",
    [
        (
            {"healthChecks": [{"name": "db", "passing": False, "message": "refused"}]},
            "health check db fails on a, b and c: refused",
        ),
        ({"forwardingFault": "IP forwarding is off"}, "a, b and c cannot reach the pods: IP forwarding is off"),
    ],
)
def test_a_warning_of_all_members_is_named_once(seen, message):
    assert reported(with_group(), **seen).condition("web", "Degraded")[2].partition("; ")[0] == message


def test_a_message_about_many_members_has_no_count_that_could_change():
    world = ServiceWorld()
    for number in range(5):
        world.add_node(f"n{number}", f"10.77.0.{10 + number}")
    failing = {"healthChecks": [{"name": "db", "passing": False}]}
    world = reported(with_group(world=world), nodes=world.agents, **failing)
    assert column(world) == "health check db fails on a, b, c, n0, n1 and more nodes"


def test_the_message_column_is_last_and_empty_while_all_is_well():
    assert column(with_group()) is None
    for crd in (group_crd(), pool_crd()):
        last = crd["spec"]["versions"][0]["additionalPrinterColumns"][-1]
        assert (last["name"], last.get("priority")) == ("Message", None)


def test_a_full_pool_says_so_and_keeps_its_reason():
    world = ServiceWorld()
    world.pool("lan", "10.77.0.3-10.77.0.5")  # The first address is that of a node.
    world.service("one")
    world.rest()
    assert pool_ready(world) == ("True", "Serving", "Services can have its addresses")
    world.service("two")
    world.rest()
    full = "it is full: no IPv4 address is free for a new Service; add addresses to it, or delete a Service"
    assert pool_ready(world) == ("True", "Serving", full)


def test_the_event_of_a_service_says_why_its_address_has_moved():
    world = serving()
    world.now += 60
    world.agents["a"].set_state("lan-1", "Init")
    world.agents["a"].up = False
    world.agents["b"].set_state("lan-1", "Master", "master-host-dead")
    world.rest()
    assert [note for _, note in world.told] == [
        f"node a serves {ADDRESS}",
        f"node b serves {ADDRESS}, after a: the host of the master does not answer",
    ]
