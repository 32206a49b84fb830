"""Only a route with ``via`` switches the waking of clients off by default, and the status says so."""

import tomllib

import pytest

from carp_sidecar.console.views import missing_client_lists
from lab.documentation import code_blocks
from virtual.interruptions import connect, start


@pytest.fixture
def has_client_list():
    return True


def test_the_recipe_with_a_route_keeps_waking_clients(world):
    blocks = code_blocks("docs/reference/mac.md", "Containers with a macvlan")
    (recipe,) = (block for block in blocks if block.startswith("routes"))
    a, _ = start(world, **tomllib.loads(recipe))
    _, silent = connect(world)
    a.cut_power()
    world.run(4)
    assert silent.reset_at < world.now


@pytest.mark.parametrize("fields, count", [({}, 1), ({"reset_after": "Never"}, 0), ({"reset_after": "3s"}, 0)])
def test_the_status_says_if_a_default_leaves_waiting_clients_alone(world, fields, count):
    a, _ = start(world, routes=["192.0.2.48/29 via 10.77.0.254"], **fields)
    assert ["of web are not woken" in line for line in missing_client_lists(a.status())] == [True] * count
