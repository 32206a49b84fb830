"""A partition, a switch that reflects frames, and a bug, with real sidecars."""

import os
import signal
import sys

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import STEADY, VIP4, Sidecar, group, start_cluster, stays, wait_single_master
from lab.traffic.capture import Capture
from lab.traffic.clients import who_answers

pytestmark = pytest.mark.needs("netns")


@pytest.mark.slow
def test_a_split_brain_heals(lab: Lab) -> None:
    first, second = start_cluster(lab, **STEADY)
    lab.cut(first.host)
    second.wait_state("MASTER")
    assert first.host.held_addresses() == second.host.held_addresses() == [VIP4]
    lab.heal(first.host)
    master = wait_single_master([first, second])
    wait_until(lambda: who_answers(lab) == master.host.name, 30, "the winner answers the client")


@pytest.mark.acceptance
def test_a_master_ignores_an_echo_of_its_own_adverts(lab: Lab) -> None:
    first, second = start_cluster(lab, **STEADY)
    before = first.group()["transitions"]
    lab.reflect(first.host)
    with Capture(first.host.namespace, "eth0") as own:
        stays([first, second], ["MASTER", "BACKUP"], 5.0)
        own_address = first.host.address()
        assert [advert for advert in own.adverts() if not advert.frame.outgoing and advert.source == own_address], (
            "no echo, nothing shown"
        )
    assert first.group()["transitions"] == before
    assert first.group()["split_brains"] == 0


_WITH_BUG = """
import signal, sys
from carp_sidecar.guardian.supervisor import supervise
connection = supervise()
from carp_sidecar.daemon import process
from carp_sidecar.console import endpoints
from carp_sidecar.kernel import netlink, requests
def strike(daemon):
    if sys.argv[1] == "loop":
        1 / 0
    netlink._Channel.exchange = lambda channel, requests: 1 / 0
    daemon._netlink.submit([requests.encode_link_up(1)])
start = endpoints.Endpoints.start
def prepare(self):
    start(self)
    self._loop.add_signal_handler(signal.SIGUSR1, strike, self._daemon)
endpoints.Endpoints.start = prepare
sys.exit(process.run(sys.argv[-1], None, connection))
"""


@pytest.mark.slow
@pytest.mark.parametrize("where", ["loop", "netlink thread"])
def test_after_a_bug_another_host_serves_and_the_sidecar_starts_again(
    lab: Lab, monkeypatch: pytest.MonkeyPatch, where: str
) -> None:
    with monkeypatch.context() as patch:
        patch.setattr("lab.hosts.sidecar.PROGRAM", [sys.executable, "-c", _WITH_BUG, where])
        first = Sidecar(lab, lab["a"], [group(**STEADY)]).start()
    first.wait_state("MASTER")
    second = Sidecar(lab, lab["b"], [group(advskew=50, **STEADY)]).start()
    second.wait_for(lambda one: one["master"], "hears the master")
    first.wait_logged("serving /metrics")
    os.kill(first.pid, signal.SIGUSR1)
    second.wait_state("MASTER")
    first.wait_logged("failed with exit code 70")
    assert "ZeroDivisionError" in first.log()
    first.wait_ready().wait_for(lambda one: one["state"] == "BACKUP" and one["master"], "runs again")
    assert first.host.held_addresses() == []
    first.log_path.unlink()  # a bug is the one thing that may be reported with a traceback
