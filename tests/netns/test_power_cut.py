"""The power cut of the demo and the laboratory, on which every test of a dead host relies."""

import os
import time

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import STEADY, start_cluster

pytestmark = [pytest.mark.needs("netns"), pytest.mark.slow]


def test_no_process_sees_another_die_however_slow_the_signals_are(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    (master,) = start_cluster(lab, 1, **STEADY)
    kill = os.kill

    def kill_and_lose_the_processor(pid: int, number: int) -> None:
        kill(pid, number)
        time.sleep(0.3)

    with monkeypatch.context() as patched:
        patched.setattr(os, "kill", kill_and_lose_the_processor)
        lab.kill(master.host)
    wait_until(lambda: not master.host.namespace.processes(), 15, "all have ended")
    assert "was killed" not in master.log()
    assert "MASTER ->" not in master.log()
