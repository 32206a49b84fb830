"""A pair whose servers store data has the default settings, and no write goes to the wrong one of them."""

import pytest

from chaos.connections.plan import Step
from chaos.sweep.cells import named
from chaos.sweep.run import sweep
from chaos.writes.play import play
from lab.hosts.pair_programs import KubecarpPair

pytestmark = pytest.mark.needs("netns", "nft")
VERSION_0_12_0 = "bd96ea0d"


def servers(result):
    """Return the hosts that have confirmed writes, in the order in which they began to."""
    return "".join(dict.fromkeys(write.host for write in result.confirmed))


@pytest.mark.slow
@pytest.mark.parametrize("setup", ["pair", "primary"])
def test_a_pause_sends_no_write_to_the_other_host(setup):
    assert servers(play(setup, [Step("pause", "master", 1)], KubecarpPair())) == "a"


@pytest.mark.slow
def test_a_replaced_primary_that_wakes_does_not_take_the_address_back():
    result = play("primary", [Step("pause", "master", 8)], KubecarpPair())
    assert (servers(result), result.strays) == ("ab", [])


@pytest.mark.acceptance
@pytest.mark.needs("keepalived")
@pytest.mark.timeout(600)
def test_the_sweep_finds_the_stray_writes_of_0_12_0(tmp_path, capsys):
    assert sweep(named(["writes/pair/pause,master,1s"]), VERSION_0_12_0, [], tmp_path) == 1
    assert "stray_writes" in capsys.readouterr().out.partition("### Worse")[2]
