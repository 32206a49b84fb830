"""A failover with real sidecars and a real client. Which member wins is proved in tests/virtual."""

import json
import re
import subprocess

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import (
    ENVIRONMENT,
    PROGRAM,
    STEADY,
    VIP4,
    Sidecar,
    group,
    hand_over,
    start_cluster,
    wait_single_master,
)
from lab.traffic.clients import who_answers

pytestmark = pytest.mark.needs("netns", "ip", "ping")


def wait_served_by(lab, member):
    wait_until(lambda: who_answers(lab) == member.host.name, 30, f"{member.host.name} answers the client")


def test_three_members_that_start_together_elect_one_master(lab):
    members = [Sidecar(lab, host, [group(**STEADY)]).start(wait=False) for host in lab.members()]
    for member in members:
        member.wait_ready().wait_for(lambda one: one["master"], "there is a master")
    wait_until(
        lambda: wait_single_master(members).host.name == who_answers(lab), 30, "the only master answers the client"
    )


def test_the_backup_takes_over_from_a_dead_host_and_the_logs_tell_how(lab):
    first, second = start_cluster(lab, **STEADY)
    wait_served_by(lab, first)
    first.wait_logged("BACKUP -> MASTER")
    lab.kill(first.host)
    wait_served_by(lab, second)
    assert second.host.held_addresses() == [VIP4]
    second.wait_logged("the kernel has the addresses")

    logs = [lab.directory / "a.log", lab.directory / "b.log"]
    for path, member in zip(logs, (first, second), strict=True):
        path.write_text(member.log())
    command = [*PROGRAM, "timeline", "web", *map(str, logs)]
    text = subprocess.run(command, env=ENVIRONMENT, capture_output=True, text=True, timeout=60, check=True).stdout
    assert text.startswith("b took over web at ")
    assert re.search(
        r"the last advert of 10\.77\.0\.1.*BACKUP -> MASTER.*the kernel has the addresses", text, re.DOTALL
    ), text


@pytest.mark.slow
def test_watch_shows_a_handover(lab):
    first, second = start_cluster(lab, **STEADY)
    argv = [*PROGRAM, "watch", "--socket", str(second.socket_path), "-o", "json"]
    watching = second.host.namespace.start(argv, lab.directory / "watch-errors", ENVIRONMENT, pipe=True)
    with watching.stdout as lines:
        assert json.loads(lines.readline())["groups"][0]["state"] == "BACKUP", "it begins with the status"
        hand_over(first, second)
        event = next(one for one in map(json.loads, lines) if one["event"] == "transition")
    assert {"group": "web", "vhid": 1, "interface": "eth0", "from": "BACKUP", "to": "MASTER"}.items() <= event.items()
    wait_served_by(lab, second)
    refused = first.cli("handover", "web")
    assert (refused.returncode, "only the master can hand over" in refused.stderr) == (1, True)
