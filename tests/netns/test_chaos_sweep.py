"""``make chaos ARGS=--sweep`` finds the cells in which 0.7.0 is worse than 0.6.0."""

import pytest

from chaos.sweep.cells import named
from chaos.sweep.run import sweep

pytestmark = [pytest.mark.needs("netns", "nft", "ipv6"), pytest.mark.acceptance, pytest.mark.timeout(900)]
VERSION_0_6_0 = "7fb5c9c3"
VERSION_0_7_0 = "b5287486"


@pytest.mark.parametrize(
    "name, cost",
    [
        ("real/masquerade+interface-mac+check/death,master", "hang_s"),
        ("virtual/hosts+preemption+check+imported+three/pause,master,8s,fails", "unfit_s"),
        ("virtual/hosts+check+hook+sync+imported/blocked-port,backup,8s", "lost_older"),
    ],
    ids=["dead gateway", "failing host preempts", "backup restarts the service"],
)
def test_the_sweep_finds_a_regression_of_0_7_0(tmp_path, capsys, name, cost):
    assert sweep(named([name]), VERSION_0_7_0, [VERSION_0_6_0], tmp_path) == 1
    assert cost in capsys.readouterr().out.partition("### Worse")[2]
