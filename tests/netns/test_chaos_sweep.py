"""``make chaos ARGS=--sweep`` finds the cells in which a release is worse than the one before it."""

import pytest

from chaos.sweep.cells import named
from chaos.sweep.run import sweep

pytestmark = [pytest.mark.needs("netns", "nft", "ipv6"), pytest.mark.acceptance, pytest.mark.timeout(900)]
VERSION_0_6_0 = "7fb5c9c3"
VERSION_0_7_0 = "b5287486"
VERSION_0_8_0 = "7470a5b5"


@pytest.mark.parametrize(
    "name, cost",
    [
        ("real/masquerade+interface-mac+check+delay+network-check/death,master", "hang_s"),
        ("virtual/hosts+preemption+check+imported+three+network-check+router/pause,master,8s,fails", "unfit_s"),
        ("virtual/hosts+check+hook+sync+imported+router+ipv6/blocked-port,backup,8s", "lost_older"),
    ],
    ids=["dead gateway", "failing host preempts", "backup restarts the service"],
)
def test_the_sweep_finds_a_regression_of_0_7_0(tmp_path, capsys, name, cost):
    assert sweep(named([name]), VERSION_0_7_0, [VERSION_0_6_0], tmp_path) == 1
    assert cost in capsys.readouterr().out.partition("### Worse")[2]


@pytest.mark.parametrize(
    "name, cost",
    [
        ("virtual/hosts+preemption+hook+imported+quiet+delay+router/ten-flaps,master,1s", "hook_calls"),
        ("virtual/hosts+delay+network-check+router+ipv6/slow-port,master,2s", "lost_older"),
    ],
    ids=["hook ignores the delay", "check fails behind a slow port"],
)
def test_the_sweep_finds_a_regression_of_0_8_0(tmp_path, capsys, name, cost):
    assert sweep(named([name]), VERSION_0_8_0, [VERSION_0_7_0], tmp_path) == 1
    assert cost in capsys.readouterr().out.partition("### Worse")[2]
