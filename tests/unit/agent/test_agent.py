"""The whole agent in one process, between a fake API server and a fake sidecar that use the real protocols."""

import copy
import errno
import http.server
import json
import stat
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from carp_agent import files
from carp_agent.agent import Agent, Options
from carp_agent.apply import key_pair
from carp_agent.apply.document import Settings
from carp_agent.endpoints import handle_request
from carp_agent.kube import api_probe
from carp_agent.kube.kubeapi import Server
from carp_agent.node_checks import step_back
from carp_agent.sidecar.client import reload
from carp_common.documents.schema import read, write
from carp_common.objects.detour_report import DetourReport
from carp_common.runtime.logs import Log
from carp_common.runtime.times import write_time
from lab.kube.sealing import PUBLIC_KEY, write_private_key
from unit.agent.fake_api import NODE, TOKEN, FakeApi, group
from unit.agent.fake_sidecar import FakeSidecar
from unit.agent.tls_server import DEADLINE_S, wait_for

KEY = "11" * 32
NOW = 1_800_000_000.0
OUTAGE_S = 1.5
"""Long enough for the agent to notice that no connection is possible."""


class World:
    """An API server, an agent and a sidecar."""

    def __init__(self, folder: Path) -> None:
        self.folder = folder
        self.api = FakeApi()
        self.sidecar = FakeSidecar(folder)
        write_private_key(self.sidecar.config)
        self.log_path = folder / "log"
        self.log_file = self.log_path.open("a")
        self._log = Log(fd=self.log_file.fileno())
        (folder / "token").write_text(TOKEN)
        self.agent: Agent
        self._thread: threading.Thread | None = None
        self.code: int | None = None

    def start_agent(self, gone_after_s: float = 30.0, stop_s: float = 0.3, **more: Any) -> None:
        server = Server(self.api.server.url, token_file=str(self.folder / "token"), ca_file=str(self.api.server.ca))
        options = Options(
            server,
            Settings(NODE, metrics_address="127.0.0.1:10112", probe_port=9112),
            config=str(self.sidecar.config),
            control_socket=str(self.sidecar.socket_path),
            gone_after_s=gone_after_s,
            stop_s=stop_s,
            **more,
        )
        self.agent = Agent(options, self._log)
        self.code = None
        self._thread = threading.Thread(target=self._run, args=(self.agent,), daemon=True)
        self._thread.start()

    def _run(self, agent: Agent) -> None:
        self.code = agent.run()

    def join(self) -> int | None:
        """Wait for the agent to exit, and return its exit code."""
        assert self._thread is not None
        self._thread.join(DEADLINE_S)
        return self.code

    @property
    def document(self) -> dict[str, Any]:
        """The sidecar's configuration file."""
        found: dict[str, Any] = json.loads(self.sidecar.config.read_bytes())
        return found

    @property
    def reloads(self) -> int:
        return self.sidecar.daemon.calls.count(("reload",))

    def wait_running(self, generation: int) -> dict[str, Any]:
        return self.api.wait_report(
            lambda report: report.get("observedGeneration") == generation, f"generation {generation} runs"
        )

    def wait_at_rest(self) -> None:
        """Wait until no request is in flight. The server stores a report before the agent learns of that."""
        agent = self.agent

        def is_at_rest() -> bool:
            has_seen_last_report = write(agent._rollout.node.status) == self.api.reports[-1]
            return has_seen_last_report and agent._reporter.settled and not agent._writer.busy

        wait_for(is_at_rest, "the watch has shown the agent its last report")

    def log(self) -> str:
        self._log.flush()
        return self.log_path.read_text()


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    made = World(tmp_path)
    others = set(threading.enumerate())
    with made.api, made.sidecar:
        made.sidecar.start()
        yield made
        if made.code is None and made._thread:
            made.agent._inbox.put("crashed")
            made.join()
    wait_for(lambda: set(threading.enumerate()) <= others, "every thread ends")
    log = made.log()
    made.log_file.close()
    assert "internal error" not in log
    assert KEY not in log
    assert TOKEN not in log


def entry(report: dict[str, Any], name: str = "intranet") -> dict[str, Any]:
    """One group of a report."""
    return next((one for one in report["groups"] if one["name"] == name), {})


def test_the_first_report_has_the_public_key_although_that_loads_slowly(world: World, monkeypatch) -> None:
    load = key_pair.private_key
    monkeypatch.setattr(key_pair, "private_key", lambda path: time.sleep(0.3) or load(path))
    world.api.set_node()
    world.start_agent()
    world.wait_running(1)
    assert world.api.reports[0]["agent"]["publicKey"] == PUBLIC_KEY


def test_the_spec_reaches_the_sidecar_and_its_status_comes_back(world: World) -> None:
    world.api.set_node(group())
    world.start_agent()
    report = world.wait_running(1)
    assert stat.S_IMODE(world.sidecar.config.stat().st_mode) == 0o640
    assert world.document["group"][0]["authentication"] == {"mode": "Strict", "key": KEY}
    assert (entry(report)["state"], entry(report)["version"], report["sidecar"]["running"]) == ("Backup", "v1", True)
    assert "problems" not in report
    assert report["agent"]["publicKey"] == PUBLIC_KEY
    world.sidecar.become(state="MASTER", since="2026-03-01T12:05:00Z", reason="nobody-there")
    report = world.api.wait_report(lambda one: entry(one).get("state") == "Master")
    assert entry(report)["since"] == "2026-03-01T12:05:00Z"
    assert world.reloads == 1


def test_a_change_of_the_spec_reaches_the_sidecar(world: World) -> None:
    world.api.set_node(group())
    world.start_agent()
    world.wait_running(1)
    world.api.set_node(group(advskew=0, version="v2"))
    report = world.wait_running(2)
    assert entry(report)["version"] == "v2"
    assert world.document["group"][0]["advskew"] == 0
    world.api.keys["uid-intranet", "key-2"] = "22" * 32
    world.api.set_node(
        group(authentication={"mode": "Strict", "owner": "uid-intranet", "sign": "key-1", "accept": ["key-2"]})
    )
    world.wait_running(3)
    assert world.document["group"][0]["authentication"]["accept_keys"] == ["22" * 32]


@pytest.mark.slow
def test_a_status_restored_from_an_etcd_backup_is_corrected(world: World) -> None:
    """Kubernetes issue 107457."""
    world.api.set_node(group())
    world.start_agent()
    backup = copy.deepcopy(world.wait_running(1))
    world.sidecar.become(state="MASTER", since="2026-03-01T12:05:00Z", reason="nobody-there")
    world.api.wait_report(lambda one: entry(one).get("state") == "Master")
    world.api.stop()
    world.api.reports.clear()
    assert world.api.node
    world.api.node["status"] = backup
    time.sleep(OUTAGE_S)
    world.api.start()
    assert entry(world.api.wait_report(lambda one: one))["state"] == "Master"


@pytest.mark.slow
def test_a_generation_that_repeats_after_an_etcd_restore_is_applied(world: World) -> None:
    """The next change reuses the generation of one that was lost."""
    world.api.set_node(group(version="v1"))
    world.start_agent()
    world.wait_running(1)
    world.api.set_node(group(version="v2", addresses=["172.27.27.13"]))
    world.wait_running(2)
    world.api.stop()
    assert world.api.node
    world.api.node["metadata"]["generation"] = 1
    world.api.set_node(group(version="v3", addresses=["172.27.27.14"]))
    time.sleep(OUTAGE_S)
    world.api.start()
    world.api.wait_report(lambda one: entry(one)["version"] == "v3")
    assert world.document["group"][0]["addresses"] == ["172.27.27.14"]


def test_a_field_that_an_old_definition_dropped_is_reported_again(world: World) -> None:
    """The agent is newer than the CustomResourceDefinitions, which are brought up to date later."""
    world.api.set_node(group())
    world.start_agent()
    reported = world.wait_running(1)
    assert world.api.node
    world.api.reports.clear()
    world.api.set_node(group(), status={"agent": {"version": reported["agent"]["version"]}})
    assert world.api.wait_report(lambda one: one)["agent"]["publicKey"] == PUBLIC_KEY


def test_the_agent_needs_the_api_server_to_become_ready_but_not_to_stay_so(world, monkeypatch):
    monkeypatch.setattr(step_back, "MASTER_SILENCE_S", 0.1)
    monkeypatch.setattr(api_probe, "PERIOD_S", 0.1)
    monkeypatch.setattr("carp_agent.agent._START_S", 0)
    world.api.set_node(group())
    world.api.token = "another"
    world.start_agent()
    stats = world.agent.stats
    wait_for(lambda: stats.connected and "not ready, because the API server has not answered" in world.log())
    assert handle_request("/readyz", stats, 0) == (503, "the API server has not answered yet\n")
    world.api.token = TOKEN
    wait_for(lambda: handle_request("/readyz", stats, 0)[0] == 200 and not stats.lacks_api)
    world.api.token = "another"
    wait_for(lambda: stats.lacks_api)
    assert handle_request("/readyz", stats, 0)[0] == 200


def test_only_a_heartbeat_is_written_when_nothing_changes(world: World) -> None:
    world.api.set_node(group())
    world.start_agent()
    world.wait_running(1)
    world.agent.stop()
    assert world.join() == 0
    count = len(world.api.reports)
    world.start_agent()
    world.api.wait_watching()
    wait_for(lambda: world.agent.stats.applies["ok"] and world.agent.stats.reports["ok"])
    world.sidecar.become("intranet", "demotion", transitions=0, since_s=999.0)
    world.agent.stop()
    assert world.join() == 0
    before, heartbeat = (report | {"heartbeat": None} for report in world.api.reports[count - 1 :])
    assert heartbeat == before
    assert world.reloads == 1


def test_a_group_whose_key_is_missing_waits_alone(world: World) -> None:
    world.api.set_node(group())
    world.start_agent()
    world.wait_running(1)
    world.api.set_node(group(version="v2"), group("uplink", vhid=2))
    report = world.api.wait_report(lambda one: "problems" in one and one["observedGeneration"] == 2)
    assert entry(report)["version"] == "v2", "the other group is changed"
    assert "the operator has not sent the key of the group to this node yet" in report["problems"][0]
    assert [one["name"] for one in world.document["group"]] == ["intranet"]
    world.api.keys["uid-uplink", "key-1"] = "33" * 32
    world.api.set_node(group(version="v2"), group("uplink", vhid=2))
    world.api.wait_report(
        lambda one: "problems" not in one and [group["name"] for group in one["groups"]] == ["intranet", "uplink"]
    )


def test_a_refused_configuration_keeps_the_old_one_in_the_file_too(world: World) -> None:
    world.api.set_node(group())
    world.start_agent()
    world.wait_running(1)
    before = world.sidecar.config.read_bytes()
    world.sidecar.daemon.problems = ["group[0].vhid: is 300; give a whole number from 1 to 255"]
    world.api.set_node(group(vhid=300))
    report = world.api.wait_report(lambda one: "problems" in one)
    assert report["problems"] == world.sidecar.daemon.problems
    assert report["observedGeneration"] == 1
    assert world.sidecar.config.read_bytes() == before
    world.sidecar.daemon.problems = []
    world.api.set_node(group(vhid=3))
    assert "problems" not in world.wait_running(3)


def test_a_sidecar_that_starts_late_or_restarts_needs_no_reload(world: World) -> None:
    world.sidecar.stop()
    world.api.set_node(group())
    world.start_agent()
    wait_for(lambda: world.agent.stats.applies["ok"], "the agent has written the file, and found no sidecar")
    world.sidecar.start()
    world.wait_running(1)
    assert world.reloads == 0
    world.sidecar.stop()
    report = world.api.wait_report(lambda one: not one["sidecar"]["running"])
    assert (entry(report)["state"], entry(report)["reason"]) == ("Init", "sidecar-gone")
    assert "master" not in entry(report)
    world.sidecar.start()
    world.wait_running(1)
    assert world.reloads == 0


def test_a_sidecar_that_missed_the_file_is_reloaded(world: World) -> None:
    world.api.set_node(group())
    world.start_agent()
    world.wait_running(1)
    world.sidecar.stop()
    world.api.set_node(group(advskew=7))
    wait_for(lambda: world.document["generation"] == 2)
    written = world.sidecar.config.read_bytes()
    world.sidecar.config.unlink()
    world.sidecar.start()
    world.sidecar.config.write_bytes(written)
    world.wait_running(2)


def test_an_outage_of_the_api_changes_nothing_and_is_caught_up(world: World) -> None:
    world.api.set_node(group())
    world.start_agent()
    world.wait_running(1)
    world.wait_at_rest()
    world.api.stop()
    world.sidecar.become(state="MASTER", since="2026-03-01T12:05:00Z")
    wait_for(lambda: "cannot be used" in world.log())
    assert world.agent.stats.connected
    world.api.start()
    report = world.api.wait_report(lambda one: entry(one).get("state") == "Master")
    assert entry(report)["since"] == "2026-03-01T12:05:00Z"
    wait_for(lambda: "answers again" in world.log())
    assert (world.log().count("cannot be used"), world.log().count("answers again")) == (1, 1)


def test_an_agent_that_starts_without_an_api_server_keeps_the_configuration(world: World) -> None:
    world.api.set_node(group())
    world.start_agent()
    world.wait_running(1)
    world.agent.stop()
    world.join()
    world.api.stop()
    before = world.sidecar.config.read_bytes()
    world.start_agent()
    wait_for(lambda: world.agent.stats.connected)
    world.sidecar.become(state="MASTER")
    assert world.sidecar.config.read_bytes() == before
    world.api.start()
    world.api.wait_report(lambda one: entry(one).get("state") == "Master")


def test_a_new_token_is_used_for_the_next_request(world: World) -> None:
    world.api.set_node(group())
    world.start_agent()
    world.wait_running(1)
    world.wait_at_rest()
    world.api.token = "token-2"
    (world.folder / "token").write_text("token-2")
    world.sidecar.become(state="MASTER")
    world.api.wait_report(lambda one: entry(one).get("state") == "Master")
    assert "cannot be used" not in world.log()


@pytest.mark.slow
def test_a_deleted_object_stops_the_groups_only_after_a_while(world: World) -> None:
    world.api.set_node(group())
    world.start_agent(gone_after_s=0.5)
    world.wait_running(1)
    world.api.wait_watching()
    world.api.delete_node()
    world.api.set_node(group(), uid="uid-2")
    report = world.wait_running(1)
    assert [file["generation"] for file in world.sidecar.daemon.files] in ([1], [1, 1])
    assert entry(report)["state"] == "Backup"
    world.api.delete_node()
    wait_for(lambda: world.document["group"] == [])
    wait_for(lambda: world.sidecar.daemon.document["groups"] == [])
    assert "all groups stop after 0.5 s" in world.log()


def test_an_outage_is_never_taken_for_a_deletion(world: World) -> None:
    world.api.set_node(group())
    world.start_agent(gone_after_s=0.0)
    world.wait_running(1)
    world.api.wait_watching()
    world.api.failures["GET "] = (404, b'{"message":"no such resource"}')
    world.api.end_watches()
    wait_for(lambda: "cannot be read" in world.log())
    world.api.stop()
    wait_for(lambda: "cannot be used" in world.log())
    assert len(world.document["group"]) == 1
    world.api.failures.clear()
    world.api.start()
    world.api.wait_watching()
    assert len(world.document["group"]) == 1


def test_a_node_without_an_object_stops_what_an_earlier_installation_left_at_once(world: World) -> None:
    world.sidecar.config.write_text(
        json.dumps({"generation": 4, "group": [{"name": "old", "version": "v0", "vhid": 9}]})
    )
    world.sidecar.stop()
    world.sidecar.start()
    world.start_agent(gone_after_s=3600)
    wait_for(lambda: world.document["group"] == [])
    wait_for(lambda: world.sidecar.daemon.document["groups"] == [])
    assert not world.api.reports


@pytest.mark.parametrize(
    "daemon_set, carp_nodes, readyz, is_erased",
    [
        pytest.param(404, None, 200, True, id="the DaemonSet is gone"),
        pytest.param(403, 403, 200, True, id="the role is gone"),
        pytest.param(401, 401, 401, True, id="the account is gone"),
        pytest.param(200, None, 200, False, id="an upgrade or a reboot"),
        pytest.param(403, None, 200, False, id="a rollback"),
        pytest.param(403, 403, 403, False, id="the API server has not loaded the roles"),
        pytest.param(403, 403, 500, False, id="the API server is not ready"),
        pytest.param(503, 503, 503, False, id="the API server is down"),
    ],
)
@pytest.mark.sampled(2)
def test_only_an_uninstallation_deletes_the_keys(world, daemon_set, carp_nodes, readyz, is_erased):
    world.api.set_node(group())
    world.start_agent(daemon_set="system/agent")
    world.wait_running(1)
    (world.folder / ".sidecar.json.new").write_text("a draft that a crash has left")
    answers = {"GET /apis/apps": daemon_set, "GET /apis/kubecarp.io": carp_nodes, "GET /readyz": readyz}
    world.api.failures |= {start: (status, b"{}") for start, status in answers.items() if status}
    world.agent.stop()
    assert world.join() == 0
    names = "sidecar.json", ".sidecar.json.new", "private.key"
    assert [(world.folder / name).exists() for name in names] == [not is_erased] * len(names)


def test_a_file_that_cannot_be_deleted_is_named(world):
    world.api.set_node(group())
    world.start_agent(daemon_set="system/agent")
    world.wait_running(1)
    (world.folder / ".private.key.new").mkdir()
    world.agent.stop()
    assert world.join() == 0
    assert ".private.key.new cannot be deleted: Is a directory; delete it on the node" in world.log()


def handover(id_: str, to: str = "172.27.27.2", age_s: float = 0.0) -> dict[str, Any]:
    import time

    return {"id": id_, "to": to, "requestedAt": write_time(time.time() - age_s)}


def test_a_handover_is_carried_out_once(world: World) -> None:
    world.api.set_node(group(handover=handover("a1")))
    world.start_agent()
    report = world.api.wait_report(lambda one: "handover" in entry(one))
    assert entry(report)["handover"] == {"id": "a1", "result": "Started"}
    world.sidecar.daemon.refusal = "group intranet is BACKUP on router-003: only the master can hand over; ask there"
    world.api.set_node(group(handover=handover("b2", "")))
    report = world.api.wait_report(lambda one: entry(one).get("handover", {}).get("id") == "b2")
    assert entry(report)["handover"] == {"id": "b2", "result": "Refused", "message": world.sidecar.daemon.refusal}
    world.agent.stop()
    world.join()
    world.start_agent()
    wait_for(lambda: world.agent.stats.applies["ok"])
    world.api.set_node(group(handover=handover("c3", age_s=130.0)))
    report = world.api.wait_report(lambda one: entry(one).get("handover", {}).get("id") == "c3")
    assert entry(report)["handover"]["message"].startswith("the request is 13")
    assert [call for call in world.sidecar.daemon.calls if call[0] == "handover"] == [
        ("handover", "intranet", "172.27.27.2"),
        ("handover", "intranet", None),
    ]


def test_sigterm_of_the_whole_pod_reports_the_exit_of_the_sidecar(world: World) -> None:
    world.api.set_node(group())
    world.start_agent(stop_s=DEADLINE_S)
    world.wait_running(1)
    world.agent.stop()
    world.sidecar.become(state="HANDOVER")
    world.api.wait_report(lambda one: entry(one).get("state") == "Handover")
    world.sidecar.stop()
    assert world.join() == 0
    assert world.api.reports[-1]["sidecar"] == {"running": False}


def test_sigterm_of_the_agent_alone_reports_nothing(world: World) -> None:
    world.api.set_node(group())
    world.start_agent()
    world.wait_running(1)
    world.agent.stop()
    assert world.join() == 0
    assert world.api.reports[-1]["sidecar"]["running"]


def test_a_rejected_report_is_retried_and_logged_once(world: World) -> None:
    world.api.failures["PATCH "] = (403, b'{"message":"forbidden"}')
    world.api.set_node(group())
    world.start_agent()
    wait_for(lambda: world.agent.stats.reports["failed"] >= 3)
    assert world.log().count("the status cannot be written: HTTP status 403: forbidden") == 1
    world.api.failures.clear()
    world.wait_running(1)


def test_a_status_that_cannot_be_read_keeps_what_was_known(world: World) -> None:
    world.api.set_node(group())
    world.start_agent()
    world.wait_running(1)
    world.sidecar.become(state="CONFUSED")
    wait_for(lambda: "the status of the sidecar cannot be read" in world.log())
    world.sidecar.become(adverts=None, state="MASTER")
    world.sidecar.become(adverts={"rejected": {}})
    world.api.wait_report(lambda one: entry(one).get("state") == "Master")
    assert world.log().count("cannot be read") == 1


def test_an_internal_error_ends_the_process(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    def broken(*_: object) -> None:
        raise RuntimeError("boom")

    monkeypatch.setattr(Agent, "found", broken)
    world.api.set_node(group())
    world.start_agent()
    assert world.join() == 1
    assert "watcher failed because of an internal error" in world.log()
    world.log_path.write_text("")


def avoid(world, **states):
    """Returns the new status of the detour."""
    avoided = [{"name": host, "state": state, "since": "2026-03-01T12:05:00Z"} for host, state in states.items()]
    status = {"active": True, "avoidedHosts": avoided}
    world.agent._inbox.put("detour", read(DetourReport, status))
    return status


def test_an_unresponsive_host_is_reported_at_once_after_a_slow_report(world):
    """A late report delays marking the pods of a dead host, or marks those of a host that is back."""
    world.api.set_node(group())
    world.start_agent(report_pause_factor=1e6)
    world.api.wait_report(lambda _report: True)
    for states in ({"b": "Silent"}, {"b": "Dead"}, {"b": "Dead", "c": "Silent"}, {"b": "Dead", "c": "Returning"}):
        status = avoid(world, **states)
        world.api.wait_report(lambda report, status=status: report.get("detour") == status)
    world.wait_at_rest()
    last_began = world.agent._report_began
    for others in ({}, {"d": "Returning"}):  # When the loop takes the second, it has decided about the first.
        status = avoid(world, b="Dead", **others)
        wait_for(lambda status=status: write(world.agent.stats.detour) == status, "the loop has the news")
    assert world.agent._report_began == last_began, "other news waits for the end of the pause"


def test_a_report_that_fails_slowly_is_repeated_after_the_backoff_alone(world):
    """An API server that is starting holds a request for seconds before it refuses it."""
    world.api.failures["PATCH"] = (503, b"not ready")
    world.api.set_node(group())
    world.start_agent(report_pause_factor=1e6)
    wait_for(lambda: world.agent.stats.reports["failed"], "a report is refused")
    world.api.failures.clear()
    world.api.wait_report(lambda _report: True)


def test_a_report_waits_as_long_as_an_overloaded_server_asks(world):
    world.api.failures["PATCH"], world.api.failure_headers = (429, b"later"), {"Retry_After": "2"}
    world.api.set_node(group())
    began = time.monotonic()
    world.start_agent()
    wait_for(lambda: world.agent.stats.reports["failed"], "a report is refused")
    world.api.failures.clear()
    avoid(world, b="Silent")
    world.wait_running(1)
    assert time.monotonic() - began >= 2


def test_the_first_report_of_a_node_has_the_vhids_of_foreign_routers(world):
    world.sidecar.daemon.document["listening_s"] = 0.1
    world.api.set_node()
    world.start_agent()
    wait_for(lambda: world.reloads, "the agent knows its CarpNode and the sidecar")
    world.sidecar.daemon.document |= {"vhids_in_use": {"vmx0": [{"vhid": 7}]}, "listening_s": 0.0}
    world.api.wait_report(lambda report: report["interfaces"])
    assert world.api.reports[0]["interfaces"][0]["vhidsInUse"] == [7]


class HealthyKubeProxy(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response_only(200 if self.path == "/healthz" else 404)
        self.end_headers()


def test_kube_proxy_is_reported_once_it_has_answered(world):
    world.api.set_node(group())
    with http.server.HTTPServer(("127.0.0.1", 0), HealthyKubeProxy) as kube_proxy:
        kube_proxy.timeout = DEADLINE_S
        world.start_agent(kube_proxy_port=kube_proxy.server_port)
        kube_proxy.handle_request()
    report = world.api.wait_report(lambda report: "kubeProxyPort" in report)
    assert (report["kubeProxyPort"], report["rollCall"]) == (kube_proxy.server_port, 0)


def test_a_roll_call_is_not_answered_for_a_sidecar_that_hangs(world, monkeypatch):
    """Its last status may say Master, and the operator would take that for a split brain."""
    world.api.set_node(group())
    world.start_agent()
    world.wait_running(1)
    is_asked = threading.Event()
    may_respond = threading.Event()

    def slow_reload(path):
        is_asked.set()
        may_respond.wait(DEADLINE_S)
        return reload(path)

    monkeypatch.setattr("carp_agent.sidecar.client.reload", slow_reload)
    world.api.set_node(group(), rollCall=7)
    assert is_asked.wait(DEADLINE_S)
    world.sidecar.become(state="MASTER", since="2026-03-01T12:05:00Z", reason="nobody-there")
    meanwhile = world.api.wait_report(lambda report: entry(report).get("state") == "Master")
    may_respond.set()
    assert (meanwhile["rollCall"], world.wait_running(2)["rollCall"]) == (0, 7)


def test_a_roll_call_is_answered_if_the_configuration_cannot_run(world):
    world.api.keys.clear()
    world.api.set_node(group(), rollCall=7)
    world.start_agent()
    assert world.api.wait_report(lambda report: report["rollCall"] == 7 and "problems" in report)


def test_a_failed_write_demotes_the_changed_group_through_the_control_socket(world, monkeypatch):
    world.api.set_node(group())
    world.start_agent()
    world.wait_running(1)
    outdated = []
    world.sidecar.daemon.set_outdated = outdated.append

    def fail(*_):
        raise OSError(errno.ENOSPC, "No space left on device")

    monkeypatch.setattr(files, "replace", fail)
    world.api.set_node(group() | {"demotion": 100})
    wait_for(lambda: outdated, "the sidecar is told")
    assert outdated[0] == {"intranet"}
