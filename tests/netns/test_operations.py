"""Daily business: health checks, hooks, reload, handover and demotion by command, metrics, bad input."""

import json
import stat
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any
from urllib.error import HTTPError, URLError
from urllib.request import urlopen

import pytest

from lab.namespace import wait_until
from lab.network import Host, Lab
from lab.prober import Prober
from lab.sidecar import CALM, ENVIRONMENT, PLANNED, PROGRAM, VIP4, Sidecar, group, start_cluster, stays, wait_master, wait_single_master

pytestmark = [pytest.mark.needs("netns"), pytest.mark.slow]

PREEMPT = {"enabled": True}


def file_check(path: Path, **fields: Any) -> dict[str, Any]:
    """A health check that passes while a file exists."""
    return {"name": "web", "exec": {"command": ["/usr/bin/test", "-e", str(path)]}, "period": "100ms", "failure_threshold": 2} | fields


@pytest.mark.timing
@pytest.mark.parametrize("demotion", [128, "Exclude"])
def test_a_health_check_moves_the_address(lab: Lab, demotion: int | str, goal) -> None:
    web = lab.directory / "web-is-up"
    first = Sidecar(lab, lab["a"], [group(preemption=PREEMPT, health_checks=[file_check(web, demotion=demotion)])]).start()
    second = Sidecar(lab, lab["b"], [group(advskew=50, preemption=PREEMPT)]).start()
    wait_master(second, first)
    shown = first.group()["demotion"]
    assert (shown["total"], shown["excluded"]) == ((128, False) if demotion == 128 else (0, True)), "it starts demoted"
    web.touch()
    wait_master(first, second)
    assert first.group()["health_checks"][0]["passing"] is True
    with Prober(lab.client, VIP4) as prober:
        prober.wait_answering()
        web.unlink()
        second.wait_state("MASTER")
        prober.wait_answering()
        goal("outage", prober.stop().longest_ms, limit_ms=100)
    assert second.group()["reason"] in PLANNED
    wait_master(second, first)


def test_an_excluded_member_never_becomes_master(lab: Lab) -> None:
    member = Sidecar(lab, lab["a"], [group(health_checks=[file_check(lab.directory / "never", demotion="Exclude")])]).start()
    member.wait_state("BACKUP")
    stays([member], ["BACKUP"], 1.5)


def test_the_hook_runs_on_transitions(lab: Lab) -> None:
    told, script = lab.directory / "told", lab.directory / "hook"
    script.write_text(f'#!/bin/sh\necho "$@ $KUBECARP_FROM" >> {told}\n')
    script.chmod(script.stat().st_mode | stat.S_IXUSR)
    first, second = start_cluster(lab, hook=[str(script), "extra"])
    first.stop()
    second.wait_state("MASTER")
    expected = ["extra web 1 eth0 BACKUP MASTER master-bowed-out BACKUP"]

    def lines() -> list[str]:
        return [line for line in told.read_text().splitlines() if "BACKUP MASTER master-bowed-out" in line] if told.exists() else []

    wait_until(lambda: lines() == expected, 5, "the hook was told")


def test_the_hook_runs_at_the_start_of_a_group_that_cannot_begin(lab: Lab) -> None:
    """A script that mirrors the state would keep what it was told before the last crash."""
    told, script = lab.directory / "told", lab.directory / "hook"
    script.write_text(f'#!/bin/sh\necho "$1 $4 $5 $6" >> {told}\n')
    script.chmod(script.stat().st_mode | stat.S_IXUSR)
    lab["a"].namespace.ip("link set eth0 down")
    missing = group("missing", 2, interface="eth9", addresses=["10.77.0.101"], hook=[str(script)])
    Sidecar(lab, lab["a"], [group("down", hook=[str(script)]), missing]).start()
    expected = ["down INIT INIT started", "missing INIT INIT started"]
    wait_until(lambda: told.exists() and sorted(told.read_text().splitlines()) == expected, 5, "the hook of both groups was called once")


def last_line(path: Path) -> str:
    """What a hook has told last; empty if it has not told anything yet."""
    return "".join(path.read_text().splitlines()[-1:]) if path.exists() else ""


def test_the_hook_of_a_killed_sidecar_does_not_go_on(lab: Lab) -> None:
    """It would end after the call that says BACKUP, and whoever believes the last one would take this host for the master."""
    told, script = lab.directory / "told", lab.directory / "hook"
    script.write_text(f'#!/bin/sh\necho $5 >> {told}\n[ "$5" = MASTER ] && sleep 60\necho "$5 ends" >> {told}\n')
    script.chmod(script.stat().st_mode | stat.S_IXUSR)
    first = Sidecar(lab, lab["a"], [group(hook=[str(script)])]).start()
    first.wait_state("MASTER")
    second = Sidecar(lab, lab["b"], [group(advskew=50)]).start()
    second.wait_for(lambda one: one["state"] == "BACKUP" and one["master"], "hears the master")
    wait_until(lambda: last_line(told) == "MASTER", 5, "the hook of the master runs")
    assert len(first.companions()) > 1
    first.crash()
    second.wait_state("MASTER")
    first.wait_ready().wait_state("BACKUP")
    wait_until(lambda: first.companions() == [first.guardian], 5, "no hook runs")


def test_the_last_call_of_the_hook_names_the_master(lab: Lab) -> None:
    """After a partition has healed, and after a reload that brings the hook: a provider's API may believe what it was told last."""
    told, script = lab.directory / "told", lab.directory / "hook"
    script.write_text(f'#!/bin/sh\n[ "$5" = MASTER ] && echo "$(hostname) $4 $5 $6" >> {told}\n')
    script.chmod(script.stat().st_mode | stat.S_IXUSR)
    first, second = start_cluster(lab)
    for rank, member in enumerate((second, first)):
        member.configure([group(advskew=50 - 50 * rank, hook=[str(script)])])
        member.request("reload")

    wait_until(lambda: last_line(told) == "a MASTER MASTER reload", 5, "the new hook of the master was called")
    lab.part(first.host)
    second.wait_state("MASTER")
    wait_until(lambda: last_line(told).startswith("b BACKUP MASTER"), 5, "the hook of the second master was called")
    lab.heal(first.host)
    wait_master(first, second)
    wait_until(lambda: last_line(told).startswith("a MASTER MASTER"), 5, "the last call names the master")


def ten_groups(advskew: int, changed: int | None = None) -> list[dict[str, Any]]:
    """Ten groups; the changed one has another interval and one more address."""
    found = []
    for number in range(1, 11):
        fields: dict[str, Any] = {"addresses": [f"10.77.0.{100 + number}"], "advskew": advskew} | CALM
        if number == changed:
            fields |= {"advertisement_interval": "700ms", "addresses": [f"10.77.0.{100 + number}", "10.77.0.150"]}
        found.append(group(f"g{number}", number, **fields))
    return found


@pytest.mark.timing
def test_reload_touches_only_what_changed(lab: Lab) -> None:
    first, second = (Sidecar(lab, lab[name], ten_groups(skew)).start() for name, skew in (("a", 0), ("b", 50)))
    for number in range(1, 11):
        wait_single_master([first, second], name=f"g{number}")
    before = {one["name"]: one["transitions"] for one in first.status()["groups"]}
    masters = [one["name"] for one in first.status()["groups"] if one["state"] == "MASTER"]
    with Prober(lab.client, "10.77.0.101") as changed, Prober(lab.client, "10.77.0.102") as untouched:
        for prober in (changed, untouched):
            prober.wait_answering()
        for member, skew in ((first, 0), (second, 50)):
            member.configure(ten_groups(skew, changed=1))
            done = member.cli("reload")
            assert done.returncode == 0, done.stderr
        master = wait_single_master([first, second], name="g1")
        wait_until(lambda: "10.77.0.150" in master.host.held_addresses(), 5, "the new address is there")
        for prober in (changed, untouched):
            prober.wait_answering()
        assert (changed.stop().lost, untouched.stop().lost) == (0, 0)
    after = {one["name"]: one["transitions"] for one in first.status()["groups"]}
    assert after == before
    assert [one["name"] for one in first.status()["groups"] if one["state"] == "MASTER"] == masters


def test_reload_adds_and_removes_groups(lab: Lab) -> None:
    member = Sidecar(lab, lab["a"], ten_groups(0)[:2]).start()
    for name in ("g1", "g2"):
        member.wait_state("MASTER", name=name)
    member.configure(ten_groups(0)[1:3])
    assert member.cli("reload").returncode == 0
    member.wait_state("MASTER", name="g3")
    assert [one["name"] for one in member.status()["groups"]] == ["g2", "g3"]
    wait_until(lambda: sorted(lab["a"].held_addresses()) == ["10.77.0.102", "10.77.0.103"], 2, "the addresses follow")
    assert member.group("g2")["transitions_by_reason"].keys() <= {"started", "nobody-there"}


def test_a_bad_configuration_keeps_the_old_one(lab: Lab) -> None:
    member = Sidecar(lab, lab["a"], [group()]).start()
    member.wait_state("MASTER")
    member.configure([group(vhid=300, colour="red")])
    done = member.cli("reload")
    assert done.returncode == 2
    assert "group[0].vhid" in done.stdout + done.stderr
    assert "colour" in done.stdout + done.stderr
    status = member.status()
    assert status["config"]["problems"]
    assert status["groups"][0]["state"] == "MASTER"
    member.configure([group()])
    assert member.cli("reload").returncode == 0
    assert member.status()["config"]["problems"] == []


@pytest.mark.timing
def test_handover_by_command(lab: Lab) -> None:
    first, second = start_cluster(lab)
    with Prober(lab.client, VIP4) as prober:
        prober.wait_answering()
        done = first.cli("handover", "web")
        assert done.returncode == 0, done.stderr
        wait_master(second, first)
        prober.wait_answering()
        result = prober.stop()
    assert result.lost <= 1, result.outages
    refused = first.cli("handover", "web")
    assert refused.returncode == 1, "a backup has nothing to hand over"
    assert refused.stderr.strip()


def test_demote_and_undemote_by_command(lab: Lab) -> None:
    first, second = start_cluster(lab, preemption=PREEMPT)
    assert first.cli("demote", "web").returncode == 0
    wait_master(second, first)
    assert first.group()["demotion"]["total"] == 128
    assert first.cli("undemote", "web").returncode == 0
    wait_master(first, second)
    assert first.cli("demote", "web", "--exclude").returncode == 0
    wait_master(second, first)
    assert first.group()["demotion"]["excluded"] is True


def test_watch_tells_every_change(lab: Lab) -> None:
    first, second = start_cluster(lab)
    argv = [*PROGRAM, "watch", "--socket", str(second.socket_path), "-o", "json"]
    watching = second.host.namespace.start(argv, lab.directory / "watch-errors", ENVIRONMENT, pipe=True)
    assert watching.stdout is not None
    with watching.stdout as lines:
        assert json.loads(lines.readline())["groups"][0]["state"] == "BACKUP", "it begins with the status"
        first.request("handover", group="web")
        event = next(one for one in map(json.loads, lines) if one["event"] == "transition")
    expected = {"group": "web", "vhid": 1, "interface": "eth0", "from": "BACKUP", "to": "MASTER", "reason": "master-bowed-out"}
    assert expected.items() <= event.items()


def test_a_full_disk_is_survived_and_said(lab: Lab) -> None:
    member = Sidecar(lab, lab["a"], [group()])
    full = f'mkdir -p {member.state_dir} && mount -t tmpfs -o size=4k none {member.state_dir} && yes > {member.state_dir}/fill; exec "$@"'
    member.start(under=["unshare", "--mount", "sh", "-c", full, "sh"]).wait_state("MASTER")
    member.wait_logged("was not written: No space left on device")
    assert str(member.state_dir) in member.log()


def test_status_for_people_and_programs(lab: Lab) -> None:
    first, _ = start_cluster(lab)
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
            with urlopen(f"http://127.0.0.1:10112{path}", timeout=5) as answer:
                text: str = answer.read().decode()
        except URLError as error:
            if isinstance(error.reason, ConnectionRefusedError):
                return ""
            raise
        return text

    return host.namespace.call(get)


def test_metrics_and_health(lab: Lab) -> None:
    first, second = start_cluster(lab)
    page = wait_until(lambda: fetch(first.host, "/metrics"), 10, "the metrics are served")
    for line in (
        'carp_state{group="web",state="MASTER"} 1.0',
        f'carp_address_held{{address="{VIP4}",group="web"}} 1.0',
        'carp_split_brains_total{group="web"} 0.0',
        'carp_address_conflicts_total{group="web"} 0.0',
        'carp_masters_seen{group="web"} 1.0',
    ):
        assert line in page
    assert f'carp_address_held{{address="{VIP4}",group="web"}} 0.0' in wait_until(lambda: fetch(second.host, "/metrics"), 10, "here too")
    assert fetch(first.host, "/healthz")
    assert fetch(first.host, "/readyz")


def is_master(host: Host, name: str = "web") -> tuple[int, str]:
    """What the page for load balancers and probes answers on the host itself."""

    def get() -> tuple[int, str]:
        try:
            with urlopen(f"http://127.0.0.1:10112/groups/{name}/master", timeout=10) as answer:
                return answer.status, answer.read().decode()
        except HTTPError as error:
            return error.code, error.read().decode()

    return host.namespace.call(get)


def test_a_page_says_who_is_master_and_does_not_lie_after_a_pause(lab: Lab) -> None:
    first, second = start_cluster(lab)
    wait_until(lambda: fetch(first.host, "/healthz") and fetch(second.host, "/healthz"), 10, "both serve pages")
    assert is_master(first.host) == (200, "MASTER: the master is 10.77.0.1\n")
    assert is_master(second.host) == (503, "BACKUP: the master is 10.77.0.1\n")
    assert is_master(first.host, "other")[0] == 404
    first.freeze()
    second.wait_state("MASTER")
    with ThreadPoolExecutor() as threads:
        asked = threads.submit(is_master, first.host)
        time.sleep(0.3)  # the question waits in the kernel
        first.thaw()
        assert asked.result()[0] == 503
    assert is_master(second.host)[0] == 200


BAD: dict[str, tuple[dict[str, Any], list[str]]] = {
    "unknown key": ({"colour": "red"}, ["group[0].colour"]),
    "bad address": ({"addresses": ["10.77.0.300"]}, ["group[0].addresses[0]", "10.77.0.300"]),
    "no key file": (
        {"authentication": {"mode": "Strict", "key_file": "/nowhere/key"}},
        ["group[0].authentication.key_file", "/nowhere/key"],
    ),
    "two at once": ({"vhid": 0, "advskew": 999}, ["group[0].vhid", "group[0].advskew"]),
}


@pytest.mark.parametrize("what", BAD)
def test_a_configuration_that_cannot_run(lab: Lab, what: str) -> None:
    fields, expected = BAD[what]
    member = Sidecar(lab, lab["a"], [group(**fields)])
    member.start(wait=False)
    assert member.reap() == 2
    checked = member.cli("check", str(member.config_path))
    assert checked.returncode == 2
    for text in (member.log(), checked.stdout + checked.stderr):
        assert all(word in text for word in expected), text
        assert "Traceback" not in text


def test_a_key_that_others_can_read_is_refused(lab: Lab) -> None:
    member = Sidecar(lab, lab["a"], [group()])
    member.key_file.chmod(0o644)
    member.start(wait=False)
    assert member.reap() == 2
    assert str(member.key_file) in member.log()


def test_two_groups_with_one_vhid_are_refused(lab: Lab) -> None:
    member = Sidecar(lab, lab["a"], [group("one"), group("two", addresses=["10.77.0.101"])])
    member.start(wait=False)
    assert member.reap() == 2
    assert "group[1].vhid" in member.log()


def test_a_corrupt_state_file_is_survived(lab: Lab) -> None:
    member = Sidecar(lab, lab["a"], [group()]).start()
    member.wait_state("MASTER")
    member.stop()
    files = [path for path in member.state_dir.rglob("*") if path.is_file()]
    assert files, "nothing is stored, nothing shown"
    for path in files:
        path.write_bytes(b"\0garbage{")
    member.start().wait_state("MASTER")


def test_two_groups_that_meet_on_one_interface_do_not_share_a_vhid(lab: Lab) -> None:
    by_subnet = group("by-subnet", 1, addresses=["10.77.0.101"])
    del by_subnet["interface"]
    member = Sidecar(lab, lab["a"], [group("named", 1), by_subnet]).start()
    member.wait_state("MASTER", name="named")
    waiting = member.wait_for(lambda one: one["warnings"], "says why it waits", name="by-subnet")
    assert waiting["state"] == "INIT"
    assert "VHID 1 is taken by another group on eth0" in waiting["warnings"][0]
    member.configure([by_subnet])
    assert member.cli("reload").returncode == 0
    member.wait_state("MASTER", name="by-subnet")


@pytest.mark.timing  # The kernel removes one device after the other, under a lock that all namespaces share.
def test_a_stop_in_the_middle_of_the_start_leaves_nothing(lab: Lab) -> None:
    member = Sidecar(lab, lab["a"], [group(f"g{number}", number, addresses=[f"10.77.1.{number}"]) for number in range(1, 101)]).start()
    assert member.stop() == 0
    assert [link["ifname"] for link in lab["a"].namespace.ip_json("link") if link["ifname"].startswith("carp")] == []


def test_a_demotion_ends_with_its_group(lab: Lab) -> None:
    member = Sidecar(lab, lab["a"], [group()]).start()
    assert member.cli("demote", "web", "--exclude").returncode == 0
    for groups in ([], [group()]):
        member.configure(groups)
        member.request("reload")
    member.wait_state("MASTER")
