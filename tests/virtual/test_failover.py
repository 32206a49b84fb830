"""A master dies, hangs or leaves, and the best backup takes over."""

import pytest


@pytest.mark.parametrize("phase_ms", range(0, 200, 20))
def test_the_best_backup_takes_over_whenever_the_master_dies(world, phase_ms):
    a, b, c = world.start_group(3)
    world.run(phase_ms / 1000)
    a.cut_power()
    assert world.watch(0.35) == ["", "b"]
    assert (b.takeovers(), c.takeovers()) == (["master-host-dead"], [])
