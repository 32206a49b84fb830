"""A pool promises no address that it cannot give."""

import copy

from carp_operator.controller.cache import Kind
from lab.fakes.service_world import ServiceWorld


def status_with(world, *addresses):
    world.pool("lan", *addresses)
    world.rest()
    return world.objects[Kind.POOL]["lan"]["status"]


def test_an_address_that_is_written_twice_counts_once():
    assert status_with(ServiceWorld(), "10.77.0.70-79", "10.77.0.72", "10.77.0.78-81")["total"] == 12


def test_a_stored_range_that_ends_before_it_begins_keeps_its_addresses_and_gets_a_warning():
    status = status_with(ServiceWorld(), "10.77.0.101-10.77.0.14")
    ready = status["conditions"][0]
    assert (status["total"], ready["status"], ready["reason"]) == (88, "True", "Reversed")
    assert "10.77.0.101-10.77.0.14 ends before it begins" in ready["message"]


def test_a_pool_of_the_addresses_of_nodes_is_not_ready():
    world = ServiceWorld()
    world.service("web")
    ready = status_with(world, "10.77.0.1-3")["conditions"][0]
    assert (ready["status"], ready["reason"]) == ("False", "Reserved")
    assert "10.77.0.1 is an address of node" in world.said("web")[1]
    assert status_with(world, "10.77.0.1-4")["conditions"][0]["status"] == "True"
    assert world.addresses("web") == ["10.77.0.4"]


def test_a_pool_says_while_its_preferred_nodes_match_no_node():
    def ready():
        world.rest()
        condition = world.objects[Kind.POOL]["lan"]["status"]["conditions"][0]
        return condition["status"], condition["reason"]

    world = ServiceWorld()
    world.pool("lan", "10.77.0.70-79", group={"preferredNodes": [{"matchLabels": {"uplink": "fast"}}]})
    assert ready() == ("True", "NoPreferredNode")
    node = copy.deepcopy(world.objects[Kind.NODE]["a"])
    node["metadata"]["labels"] = {"uplink": "fast"}
    world.put(Kind.NODE, node)
    assert ready() == ("True", "Serving")
