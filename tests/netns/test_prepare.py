"""Planned handovers to a host where the service has to start first."""

import stat
import sys
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import STEADY, VIP4, Sidecar, start_cluster
from lab.traffic.prober import Prober

pytestmark = pytest.mark.needs("netns")

PORT = 80
SERVER = (
    f'import signal, socket; keep = socket.create_server(("", {PORT}), backlog=4096); '
    'print("listens", flush=True); signal.pause()'
)


def executable(path: Path, *lines: str) -> str:
    """A shell script."""
    path.write_text("\n".join(["#!/bin/sh", *lines, ""]))
    path.chmod(path.stat().st_mode | stat.S_IXUSR)
    return str(path)


def slow_server(lab: Lab) -> str:
    """A program that starts the server of a host, which takes two seconds. On the first master it runs already."""
    said = f"{lab.directory}/$(hostname)-says"
    start = f"setsid {sys.executable} -c '{SERVER}' > {said} 2>&1 < /dev/null &"
    return executable(
        lab.directory / "start-server", "sleep 2", start, f"until grep -q listens {said}; do sleep 0.02; done"
    )


WAYS: dict[str, Callable[[Sidecar], object]] = {
    "handover": lambda master: master.cli("handover", "web").check_returncode(),
    "demote": lambda master: master.cli("demote", "web").check_returncode(),
    "stop": lambda master: master.stop(),
}


@pytest.mark.acceptance
@pytest.mark.timing
@pytest.mark.parametrize("way", WAYS)
def test_no_connection_is_lost_while_the_server_of_the_successor_starts(lab: Lab, way: str) -> None:
    program = slow_server(lab)
    lab["a"].namespace.run(program)
    first, second = start_cluster(lab, prepare=[program], **STEADY)
    with Prober(lab.client, VIP4, every_ms=5, how=["--knock", str(PORT)]) as knocks:
        knocks.wait_answering()
        began = time.monotonic()
        WAYS[way](first)
        second.wait_state("MASTER")
        assert time.monotonic() - began > 2
        time.sleep(0.5)
        result = knocks.stop()
    assert result.lost == 0, result.outages


@pytest.mark.slow
def test_a_program_that_fails_leaves_the_address_where_it_is(lab: Lab) -> None:
    first, second = start_cluster(
        lab, prepare=[executable(lab.directory / "fails", "echo no disk", "exit 1")], **STEADY
    )
    # On a busy machine, the master may give up before its successor has answered at all.
    wait_until(
        lambda: "`prepare` failed on 10.77.0.2" in first.cli("handover", "web").stderr, 30, "the handover is refused"
    )
    second.wait_logged("no disk")
    assert (first.state, second.state) == ("MASTER", "BACKUP")
