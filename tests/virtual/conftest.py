"""Fixtures of the layer on the virtual clock."""

import pytest

from virtual.world import World


@pytest.fixture
def world(tmp_path):
    with World(tmp_path) as made:
        yield made
