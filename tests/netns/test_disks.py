"""Disks that hang: no election waits for one, on no host."""

import os
import re
import select
import signal
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import STEADY, Sidecar, group, start_cluster, wait_master
from lab.machines.disks import Disk, disk, hung_folder

pytestmark = pytest.mark.needs("netns")


@contextmanager
def file_server_that_is_gone(path: Path) -> Iterator[None]:
    try:
        with hung_folder(path):
            yield
    except OSError as error:
        pytest.skip(f"needs FUSE: {error}")


@pytest.fixture
def state_disk(lab: Lab) -> Iterator[Disk]:
    try:
        with disk(lab.directory / "disk") as made:
            yield made
    except OSError as error:
        pytest.skip(f"needs a loop device: {error}")


@pytest.mark.acceptance
def test_a_check_on_a_file_server_that_is_gone_fails_and_holds_no_election_up(lab: Lab) -> None:
    """Every host that has the check would fall silent at once: where the program cannot even be started, nobody else
    may wait for it.
    """
    path = lab.directory / "share"
    check = {
        "name": "share",
        "exec": {"command": [str(path / "check")]},
        "period": "1s",
        "timeout": "500ms",
        "demotion": 64,
    }
    with file_server_that_is_gone(path):
        first = Sidecar(lab, lab["a"], [group(health_checks=[check], **STEADY)]).start()
        second = Sidecar(lab, lab["b"], [group(advskew=50, **STEADY)]).start()
        wait_master(second, first)
        first.wait_for(lambda one: one["health_checks"][0]["message"] == "killed after 0.5 s", "gives up on the check")
        second.stop()
        first.wait_state("MASTER")  # the worst of members, but the only one
        first.wait_advert_sent()
        assert "stalled" not in first.group()["transitions_by_reason"]


@pytest.mark.slow
def test_a_disk_that_hangs_holds_no_election_up(lab: Lab, state_disk: Disk) -> None:
    first = Sidecar(lab, lab["a"], [group(**STEADY)], state_dir=str(state_disk.path / "state")).start()
    first.wait_state("MASTER")
    second = Sidecar(lab, lab["b"], [group(advskew=50, **STEADY)]).start()
    second.wait_state("BACKUP")
    state_disk.hang()
    refused = first.cli("demote", "web")
    assert refused.returncode == 1
    assert re.search(
        r"in force, but a restart may forget it: .* was not written within .* check whether its disk hangs",
        refused.stderr,
    )
    wait_master(second, first)
    second.stop()
    first.wait_state("MASTER")
    first.wait_advert_sent()
    assert "stalled" not in first.group()["transitions_by_reason"]
    state_disk.come_back()
    first.request("undemote", group="web")
    assert first.stop() == 0


@pytest.mark.slow
def test_a_stopped_sidecar_hands_over_and_ends_although_a_reload_hangs(lab: Lab) -> None:
    first, second = start_cluster(lab, **STEADY)
    first.key_file.unlink()
    os.mkfifo(first.key_file, 0o600)
    with open(
        first.key_file, "r+b", buffering=0
    ) as pipe:  # The rest of the key never comes, as from a file server that is gone.
        pipe.write(b"9f")
        first.signal(signal.SIGHUP)
        wait_until(lambda: not select.select([pipe], [], [], 0)[0], 20, "the reload hangs")
        first.signal(signal.SIGTERM)
        assert first.reap() == 0
    second.wait_state("MASTER")
    assert first.host.held_addresses() == []
