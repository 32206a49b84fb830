"""Planned handovers to a host where the service has to start first."""

import socket
import stat
import sys
import time
from collections.abc import Callable
from pathlib import Path

import pytest

from lab.namespace import wait_until
from lab.network import Lab
from lab.prober import Prober
from lab.sidecar import VIP4, Sidecar, group, start_cluster, stays

pytestmark = pytest.mark.needs("netns")

PORT = 80
SERVER = f'import signal, socket; keep = socket.create_server(("", {PORT}), backlog=4096); print("listens", flush=True); signal.pause()'


def executable(path: Path, *lines: str) -> str:
    """A shell script."""
    path.write_text("\n".join(["#!/bin/sh", *lines, ""]))
    path.chmod(path.stat().st_mode | stat.S_IXUSR)
    return str(path)


def slow_server(lab: Lab) -> str:
    """A program that starts the server of a host, which takes two seconds. On the first master it runs already."""
    said = f"{lab.directory}/$(hostname)-says"
    start = f"setsid {sys.executable} -c '{SERVER}' > {said} 2>&1 < /dev/null &"
    return executable(lab.directory / "start-server", "sleep 2", start, f"until grep -q listens {said}; do sleep 0.02; done")


WAYS: dict[str, Callable[[Sidecar], object]] = {
    "handover": lambda master: master.cli("handover", "web").check_returncode(),
    "demote": lambda master: master.cli("demote", "web").check_returncode(),
    "stop": lambda master: master.stop(),
}


@pytest.mark.timing
@pytest.mark.parametrize("way", WAYS)
@pytest.mark.slow
def test_no_connection_is_lost_while_the_server_of_the_successor_starts(lab: Lab, way: str) -> None:
    program = slow_server(lab)
    lab["a"].namespace.run(program)
    first, second = start_cluster(lab, prepare=[program])
    with Prober(lab.client, VIP4, every_ms=5, how=["--knock", str(PORT)]) as knocks:
        knocks.wait_answering()
        began = time.monotonic()
        WAYS[way](first)
        second.wait_state("MASTER")
        assert time.monotonic() - began > 2
        time.sleep(0.5)
        result = knocks.stop()
    assert result.lost == 0, result.outages


def test_a_program_that_fails_leaves_the_address_where_it_is(lab: Lab) -> None:
    told = lab.directory / "told"
    hook = executable(lab.directory / "hook", f'[ "$6" = called-off ] && echo "$(hostname) $4 $5" >> {told}')
    first, second = start_cluster(lab, prepare=[executable(lab.directory / "fails", "echo no disk", "exit 1")], hook=[hook])
    for command in ("handover", "demote"):
        refused = first.cli(command, "web")
        assert refused.returncode == 1
        assert "`prepare` failed on 10.77.0.2" in refused.stderr
    second.wait_logged("no disk")
    stays([first, second], ["MASTER", "BACKUP"], 0.5)
    wait_until(lambda: told.exists() and "b BACKUP BACKUP" in told.read_text(), 5, "the hook can undo what was prepared")
    first.stop()
    second.wait_state("MASTER")


def test_a_master_that_dies_meanwhile_is_replaced_at_once(lab: Lab) -> None:
    program = executable(lab.directory / "hangs", "sleep 20")
    first, second = start_cluster(lab, prepare=[program])
    with socket.socket(socket.AF_UNIX) as user:
        user.connect(str(first.socket_path))
        user.sendall(b'{"command":"handover"}\n')
        second.wait_logged("prepares to take over", timeout_s=5)
        began = time.monotonic()
        lab.kill(first.host)
    second.wait_state("MASTER")
    assert time.monotonic() - began < 5


@pytest.mark.parametrize("way", ["handover", "demote", "stop"])
@pytest.mark.slow
def test_the_groups_of_a_sync_group_move_when_all_programs_have_ended(lab: Lab, way: str) -> None:
    """The program of the second group takes longer. The hook of the first must not undo what was prepared."""
    ended, undone = lab.directory / "ended", lab.directory / "undone"
    hook = executable(lab.directory / "hook", f'[ "$6" != called-off ] || touch {undone}')
    slow, fast = (executable(lab.directory / f"sleeps-{s}", f"sleep {s}", f"touch {ended}-{s}") for s in (4, 1))
    groups = [
        group("web", 1, sync_group="pair", prepare=[fast], hook=[hook]),
        group("zoo", 2, sync_group="pair", prepare=[slow], addresses=["10.77.0.101"]),
    ]
    first, second = (Sidecar(lab, lab[name], [one | {"advskew": skew} for one in groups]) for name, skew in (("a", 0), ("b", 50)))
    first.start().wait_state("MASTER", name="zoo")
    second.start()
    for name in ("web", "zoo"):
        second.wait_for(lambda one: one["state"] == "BACKUP" and one["master"], "follows", name=name)
    WAYS[way](first)
    second.wait_state("MASTER", name="web")
    assert Path(f"{ended}-4").exists()
    second.wait_state("MASTER", name="zoo")
    assert not undone.exists()
