"""Fixtures of the layer on the virtual clock."""

import pytest

from virtual.world import World


@pytest.fixture
def seed():
    """A test can replace it with a parameter of this name."""
    return 0


@pytest.fixture
def world(tmp_path, seed):
    with World(tmp_path, seed) as made:
        yield made
