"""Everyday operation of real sidecars: commands, hooks, metrics and invalid files."""

import json
import stat
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from urllib.error import HTTPError, URLError
from urllib.request import urlopen

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.network import Host, Lab
from lab.hosts.sidecar import NO_RETURN, STEADY, VIP4, Sidecar, group, start_cluster, wait_master

pytestmark = [pytest.mark.needs("netns")]

PREEMPT = {"enabled": True}


def last_line(path: Path) -> str:
    """What a hook has told last; empty if it has not told anything yet."""
    return "".join(path.read_text().splitlines()[-1:]) if path.exists() else ""


@pytest.mark.slow
def test_the_hook_of_a_killed_sidecar_does_not_go_on(lab: Lab) -> None:
    """It would end after the call that says BACKUP, and whoever believes the last one would take this host for the
    master.
    """
    told, script = lab.directory / "told", lab.directory / "hook"
    script.write_text(f'#!/bin/sh\necho $5 >> {told}\n[ "$5" = MASTER ] && sleep 60\necho "$5 ends" >> {told}\n')
    script.chmod(script.stat().st_mode | stat.S_IXUSR)
    first = Sidecar(lab, lab["a"], [group(hook=[str(script)], **STEADY)]).start()
    first.wait_state("MASTER")
    second = Sidecar(lab, lab["b"], [group(advskew=50, **STEADY)]).start()
    second.wait_for(lambda one: one["state"] == "BACKUP" and one["master"], "hears the master")
    wait_until(lambda: last_line(told) == "MASTER", 30, "the hook of the master runs")
    assert len(first.companions()) > 1
    first.crash()
    second.wait_state("MASTER")
    first.wait_ready().wait_state("BACKUP")
    wait_until(lambda: first.companions() == [first.guardian], 30, "no hook runs")


@pytest.mark.slow
def test_the_commands_demote_and_undemote_change_the_demotion(lab: Lab) -> None:
    first, second = start_cluster(lab, preemption=PREEMPT, **STEADY)
    assert first.cli("demote", "web").returncode == 0
    wait_master(second, first)
    assert first.group()["demotion"]["total"] == 128
    assert first.cli("undemote", "web").returncode == 0
    wait_master(first, second)


@pytest.mark.slow
def test_the_sidecar_survives_and_reports_a_full_disk(lab: Lab) -> None:
    member = Sidecar(lab, lab["a"], [group()])
    full = (
        f"mkdir -p {member.state_dir} && mount -t tmpfs -o size=4k none {member.state_dir} && "
        f'yes > {member.state_dir}/fill; exec "$@"'
    )
    member.start(under=["unshare", "--mount", "sh", "-c", full, "sh"]).wait_state("MASTER")
    member.wait_logged("was not written: No space left on device")
    assert str(member.state_dir) in member.log()


@pytest.mark.slow
def test_the_command_status_prints_text_and_json(lab: Lab) -> None:
    (first,) = start_cluster(lab, 1, **STEADY)
    table = first.cli("status")
    assert table.returncode == 0
    assert "MASTER" in table.stdout
    assert "web" in table.stdout
    document = json.loads(first.cli("status", "-o", "json").stdout)
    assert document["groups"][0]["state"] == "MASTER"
    nobody = Sidecar(lab, lab["c"], [group()]).cli("status")
    assert nobody.returncode == 1
    assert "control.sock" in nobody.stderr


def fetch(host: Host, path: str) -> str:
    """An HTTP page as seen on the host itself; empty while nobody listens."""

    def get() -> str:
        try:
            with urlopen(f"http://127.0.0.1:10112{path}", timeout=30) as answer:
                text: str = answer.read().decode()
        except URLError as error:
            if isinstance(error.reason, ConnectionRefusedError):
                return ""
            raise
        return text

    return host.namespace.call(get)


@pytest.mark.slow
def test_the_sidecar_serves_its_metrics_and_its_health(lab: Lab) -> None:
    first, second = start_cluster(lab, **STEADY)
    page = wait_until(lambda: fetch(first.host, "/metrics"), 30, "the metrics are served")
    for line in (
        'carp_state{group="web",state="MASTER"} 1.0',
        f'carp_address_held{{address="{VIP4}",group="web"}} 1.0',
        'carp_split_brains_total{group="web"} 0.0',
        'carp_address_conflicts_total{group="web"} 0.0',
        'carp_masters_seen{group="web"} 1.0',
    ):
        assert line in page
    assert f'carp_address_held{{address="{VIP4}",group="web"}} 0.0' in wait_until(
        lambda: fetch(second.host, "/metrics"), 30, "here too"
    )
    assert fetch(first.host, "/healthz")
    assert fetch(first.host, "/readyz")


def is_master(host: Host, name: str = "web") -> tuple[int, str]:
    """What the page for load balancers and probes answers on the host itself."""

    def get() -> tuple[int, str]:
        try:
            with urlopen(f"http://127.0.0.1:10112/groups/{name}/master", timeout=10) as answer:
                return answer.status, answer.read().decode()
        except HTTPError as error:
            with error:
                return error.code, error.read().decode()

    return host.namespace.call(get)


@pytest.mark.acceptance
def test_the_master_endpoint_names_the_master_and_is_not_stale_after_a_pause(lab: Lab) -> None:
    first, second = start_cluster(lab, **STEADY, **NO_RETURN)
    wait_until(lambda: fetch(first.host, "/healthz") and fetch(second.host, "/healthz"), 30, "both serve pages")
    assert is_master(first.host) == (200, "MASTER: the master is 10.77.0.1\n")
    assert is_master(second.host) == (503, "BACKUP: the master is 10.77.0.1\n")
    assert is_master(first.host, "other")[0] == 404
    first.freeze()
    second.wait_state("MASTER")
    with ThreadPoolExecutor() as threads:
        asked = threads.submit(is_master, first.host)
        time.sleep(0.3)  # the request waits in the kernel
        first.thaw()
        assert asked.result()[0] == 503
    assert is_master(second.host)[0] == 200


@pytest.mark.slow
def test_run_and_check_explain_an_invalid_configuration_and_exit_with_2(lab: Lab) -> None:
    expected = ["group[0].colour", "group[0].vhid", "10.77.0.300"]
    member = Sidecar(lab, lab["a"], [group(colour="red", vhid=0, addresses=["10.77.0.300"])])
    member.start(wait=False)
    assert member.reap() == 2
    checked = member.cli("check", str(member.config_path))
    assert checked.returncode == 2
    for text in (member.log(), checked.stdout + checked.stderr):
        assert all(word in text for word in expected), text
        assert "Traceback" not in text


@pytest.mark.slow
def test_a_key_that_others_can_read_is_refused(lab: Lab) -> None:
    member = Sidecar(lab, lab["a"], [group()])
    member.key_file.chmod(0o644)
    member.start(wait=False)
    assert member.reap() == 2
    assert str(member.key_file) in member.log()


@pytest.mark.slow
def test_a_corrupt_state_file_is_survived(lab: Lab) -> None:
    member = Sidecar(lab, lab["a"], [group()]).start()
    member.wait_state("MASTER")
    member.stop()
    files = [path for path in member.state_dir.rglob("*") if path.is_file()]
    assert files, "nothing is stored, nothing shown"
    for path in files:
        path.write_bytes(b"\0garbage{")
    member.start().wait_state("MASTER")


@pytest.mark.acceptance
@pytest.mark.timing  # The kernel removes one device after the other, under a lock that all namespaces share.
def test_a_stop_in_the_middle_of_the_start_leaves_nothing(lab: Lab) -> None:
    member = Sidecar(
        lab, lab["a"], [group(f"g{number}", number, addresses=[f"10.77.1.{number}"]) for number in range(1, 101)]
    ).start()
    assert member.stop() == 0
    assert [link["ifname"] for link in lab["a"].namespace.ip_json("link") if link["ifname"].startswith("carp")] == []
