"""A member whose kernel is slow, silent or refuses the addresses keeps no healthy member from serving them."""

import pytest

from carp_protocol.effects import State
from carp_sidecar.demo.simulated.host import KernelBehaviour
from simulation.members import make_config
from simulation.world import KERNEL_S, World

INTERVAL_S = 0.2
LIMIT_S = 0.5
"""How long a kernel may need."""


def serving(world: World) -> list[int]:
    """The hosts that answer for the addresses."""
    return [number for number, host in world.hosts.items() if host.holds]


@pytest.fixture(params=range(4))
def world(request: pytest.FixtureRequest) -> World:
    """Three members; the first is master."""
    made = World(
        [make_config(advskew=16 * number, advertisement_interval_s=INTERVAL_S) for number in range(3)], request.param
    )
    made.boot()
    made.run(2)
    assert serving(made) == [1]
    return made


@pytest.mark.parametrize("kernel", [KernelBehaviour.SILENT, KernelBehaviour.REFUSING])
def test_another_member_serves_if_the_successor_cannot(world: World, kernel: KernelBehaviour) -> None:
    world.hosts[2].kernel = kernel
    world.crash(1)
    took_s = world.run_until(lambda: serving(world) == [3], 5)
    assert took_s < INTERVAL_S * 2 + LIMIT_S + 0.2
    world.run(5)
    assert serving(world) == [3]


def test_a_slow_kernel_is_waited_for(world: World) -> None:
    world.hosts[2].kernel = KernelBehaviour.SLOW
    world.crash(1)
    assert world.run_until(lambda: serving(world) == [2], 5) < INTERVAL_S * 2 + KERNEL_S
    assert world.masters() == [2]


def test_a_member_that_is_alone_asks_its_kernel_again(world: World) -> None:
    world.crash(2)
    world.crash(3)
    world.hosts[1].kernel = KernelBehaviour.SILENT
    ownership = world.hosts[1].ownership
    assert ownership is not None
    world.do(1, lambda _, now: ownership.lost("the address was removed", now))
    world.run(20)
    assert serving(world) == []
    world.hosts[1].kernel = KernelBehaviour.PROMPT
    world.run_until(lambda: serving(world) == [1], 61)
    assert world.hosts[1].state is State.MASTER
