"""Fixtures of the layer on the virtual clock."""

import pytest

from virtual.world import World


@pytest.fixture
def seed():
    """A test can replace it with a parameter of this name."""
    return 0


@pytest.fixture
def has_client_list():
    """A module can replace it. The list takes time, and matters only to tests with connections."""
    return False


@pytest.fixture
def world(tmp_path, seed, has_client_list):
    with World(tmp_path, seed, has_client_list=has_client_list) as made:
        yield made
