"""A virtual IP that is the regular address of a member stays with that member."""

import pytest

from lab.hosts.sidecar import VIP4, group
from virtual.observe import warns

TAKEN = "10.77.0.1"


def configure(world, *addresses):
    """Return the host whose own address is the first virtual IP, and another member."""
    return [host.configure(group(addresses=[TAKEN, *addresses], advskew=host.number)) for host in world.add_hosts(2)]


def test_a_member_that_starts_later_never_takes_the_address(world):
    a, b = configure(world, VIP4)
    a.start()
    world.run(1)
    b.start()
    world.until(lambda: b.has(VIP4))
    assert (b.has(TAKEN), warns(b, f"{TAKEN} is the own address of another member")) == (False, True)
    assert a.state == "INIT"


def test_a_master_gives_the_address_up_as_soon_as_its_owner_starts(world):
    a, b = configure(world, VIP4)
    world.start_in_order(b)
    a.start()
    assert world.until(lambda: not b.has(TAKEN)) < 0.1
    assert world.watch(1) == ["b"]


def test_a_group_with_no_other_address_has_no_master_for_as_long_as_the_owner_objects(world):
    a, b = configure(world)
    a.start()
    b.start()
    world.run(35)
    assert b.takeovers() == []
    a.stop()
    assert world.until(lambda: b.has(TAKEN), 40) == pytest.approx(30.5, abs=3.5)


def test_the_address_is_free_at_once_when_its_owner_has_another_one(world):
    a, b = configure(world, VIP4)
    world.start_in_order(b, a)
    a.kernel.add_address("eth0", "10.77.0.11/24")
    a.kernel.remove_address(TAKEN)
    assert world.until(lambda: b.has(TAKEN)) < 0.5
