"""The agent's main loop on a virtual clock. The test plays its threads, which ``test_agent.py`` runs for real."""

import contextlib
import math
from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import ANY, Mock, call

import pytest

from carp_agent import __version__, agent
from carp_agent.apply.configurator import Outcome
from carp_agent.apply.document import Settings
from carp_agent.errors import ApiError, SidecarGone, SidecarRefused
from carp_agent.view.view_file import ViewStatus
from carp_common.documents.egress_file import EGRESS_FILE
from carp_common.documents.outdated import DEMOTION_NAME
from carp_common.documents.schema import read, write
from carp_common.objects.detour_report import DetourReport
from carp_common.objects.node import NodeSpec, NodeStatus
from carp_common.runtime.inbox import Inbox
from carp_common.runtime.times import write_time
from lab.fakes.watched import watched_node
from unit.fake_daemon import group_status, status_document

PARTS = {
    "Watcher": {"node_count": 3},
    "StatusFollower": {},
    "ViewFile": {"backends": None},
    "DetourStatus": {},
    "KubeProxyDetector": {"needs_ipv6": True},
    "ApiProbe": {"error": "", "cut_off_since": math.inf},
    "ForwardingMonitor": {},
    "LocalPodsMonitor": {"changes": {}},
    "PodHints": {},
    "Departure": {"is_uninstalled.return_value": False},
    "ConntrackTable": {},
    "Configurator": {"key_chain": SimpleNamespace(public_key="public")},
    "ApiConnection": {},
}
"""The classes that do I/O, and the attributes that the loop reads."""
NODE = watched_node("a", "uid", 1, {"groups": [{"name": "intranet"}]}, {})


class TimeIsUp(Exception):
    pass


class Pod(Inbox):
    """An agent, and the inbox in which its time passes. Each of ``PARTS`` is a mock under the name of its class."""

    def __init__(self, monkeypatch, options):
        super().__init__()
        self.now = self._end = 0.0
        self.options = options
        self.log, self.control, self.start_thread = Mock(), Mock(), Mock()
        self.log.warnings.entries.return_value = []
        for name, attributes in PARTS.items():
            setattr(self, name, Mock(return_value=Mock(dir(getattr(agent, name)), **attributes)))
            monkeypatch.setattr(agent, name, getattr(self, name))
        self.apply = self.Configurator.return_value.apply
        self.apply.return_value = Outcome(reloaded=True)
        self.request = self.ApiConnection.return_value.request
        monkeypatch.setattr(agent, "time", SimpleNamespace(monotonic=lambda: self.now, time=lambda: self.now))
        monkeypatch.setattr(agent, "Inbox", lambda: self)
        monkeypatch.setattr(agent, "sidecar", self.control)
        monkeypatch.setattr(agent, "start_thread", self.start_thread)
        monkeypatch.setattr(agent.Worker, "start", lambda _: None)
        monkeypatch.setattr(agent.Worker, "do", lambda worker, kind, job: self._do(worker, kind, job))  # noqa: PLW0108
        monkeypatch.setattr("carp_agent.report.gateways.default_gateways", lambda: ["192.0.2.254"])
        self.agent = agent.Agent(options, self.log)
        self.stats = self.agent.stats

    def _do(self, worker, kind, job):
        assert worker.busy is False
        worker.busy = True
        self.put(kind, job())

    def take(self, timeout_s):
        if messages := super().take(0):
            return messages
        if self.now + timeout_s > self._end:
            self.now = max(self.now, self._end)
            raise TimeIsUp
        self.now += timeout_s
        return {}

    def run(self, seconds=0):
        """Return the exit code, or None if the agent still runs after this time."""
        self._end = self.now + seconds
        with contextlib.suppress(TimeIsUp):
            return self.agent.run()

    def hear(self, part, *news):
        """Call the callback that the agent has given to a part."""
        arguments = getattr(self, part).call_args
        position = {"ForwardingMonitor": 4, "LocalPodsMonitor": 3}.get(part, 1)
        (arguments.kwargs.get("on_change") or arguments.args[position])(*news)
        return self.run()

    def hear_sidecar(self, **fields):
        self.hear("StatusFollower", status_document(group_status(**fields), config={"generation": 1}))

    def find(self, node):
        self.agent.found(node)
        self.run()

    @property
    def status(self):
        return self.request.call_args.args[2][1]["value"]


@pytest.fixture
def make(monkeypatch, tmp_path):
    def make(**fields):
        settings = Settings("a", metrics_address="", probe_port=0)
        required = {"config": f"{tmp_path}/sidecar.json", "control_socket": "control", "gone_after_s": 30}
        return Pod(monkeypatch, agent.Options("server", settings, **required | fields))

    return make


@pytest.fixture
def pod(make):
    """Its sidecar runs the one group of its CarpNode, and it has reported that."""
    made = make(kube_proxy_port=10256)
    made.hear_sidecar()
    made.find(NODE)
    return made


def test_each_option_reaches_the_parts_that_need_it(make, tmp_path):
    pod = make(
        detour_folder="detour",
        detour_cluster_ips=True,
        detour_always_probe=True,
        detour_watch_pods=True,
        daemon_set="d/s",
        kube_proxy_port=7,
    )
    log, view, connection = pod.log, pod.ViewFile.return_value, pod.ApiConnection.return_value
    connect, folder = pod.ViewFile.call_args.args[2], {"sidecar_folder": str(tmp_path)}
    assert pod.ViewFile.call_args == call(
        "detour",
        "a",
        connect,
        log,
        cluster_ips=True,
        always_probe=True,
        watches_pods=True,
        on_change=ANY,
        on_local_pods=pod.PodHints.return_value.follow,
        server="server",
        **folder,
    )
    assert pod.PodHints.call_args == call("control")
    assert pod.Departure.call_args == call("detour", "d/s", connect, log, **folder)
    assert pod.Configurator.call_args == call(pod.options.settings, pod.options.config, "control")
    assert pod.Watcher.call_args == call(connection, "a", pod.agent, log)
    assert pod.StatusFollower.call_args == call("control", ANY, log.warning)
    assert pod.DetourStatus.call_args == call("detour", ANY, cluster_ips=True)
    assert pod.KubeProxyDetector.call_args == call(7, ANY)
    assert pod.ApiProbe.call_args == call(connection, ANY)
    assert pod.ConntrackTable.call_args == call(log)
    assert pod.LocalPodsMonitor.call_args == call("a", 7, view, ANY)
    assert pod.ForwardingMonitor.call_args == call("a", view, pod.agent._reporter, log, ANY, pod.DetourStatus())


def test_the_watches_of_the_view_do_not_count_towards_the_health_of_the_api_server(pod):
    assert pod.ApiConnection.call_args == call("server", pod.stats.contact, f"carp-agent/{__version__}")
    pod.ViewFile.call_args.args[2]()
    server, health, user_agent = pod.ApiConnection.call_args.args
    assert (server, user_agent) == ("server", f"carp-agent/{__version__}")
    health.note("get", 500)
    assert not pod.log.warning.called
    pod.stats.contact.note("get", 500)
    assert pod.log.warning.called


@pytest.mark.parametrize(
    "options, optional",
    [
        ({}, {}),
        ({"kube_proxy_port": 7}, {"kube-proxy": "KubeProxyDetector"}),
        (
            {"detour_folder": "detour"},
            {"pod hints": "PodHints", "detour": "DetourStatus", "forwarding": "ForwardingMonitor"},
        ),
    ],
)
def test_the_options_decide_which_threads_run_and_a_crash_ends_them_all(make, options, optional):
    pod, endpoints = make(**options), Mock()
    pod.agent.serve(endpoints)
    pod.put("crashed", "watcher")
    assert pod.run() == 1
    always = {"watcher": "Watcher", "follower": "StatusFollower", "probe": "ApiProbe", "local pods": "LocalPodsMonitor"}
    parts = {name: getattr(pod, part).return_value for name, part in (always | optional).items()}
    started = [call(name, part.run, pod, pod.log) for name, part in ({"endpoints": endpoints} | parts).items()]
    assert pod.start_thread.mock_calls == started
    assert all(part.end.called for part in parts.values())
    assert pod.ViewFile().start.called == ("detour_folder" in options)
    assert pod.log.info.mock_calls == [
        call(f"carp-agent {__version__} follows CarpNode a", config=pod.options.config),
        call("stopped; the sidecar is not affected"),
    ]


def test_an_agent_without_a_detour_removes_the_egress_addresses_of_its_predecessor(make, tmp_path):
    (tmp_path / EGRESS_FILE).write_text("192.0.2.1")
    make().run()
    assert not (tmp_path / EGRESS_FILE).exists()


def test_a_configuration_is_applied_counted_and_reported(pod):
    pod.apply.assert_called_once_with(NODE, {"generation": 1})
    pod.log.info.assert_any_call("the sidecar answers")
    pod.log.info.assert_any_call("the sidecar runs the configuration with 1 group", generation=1)
    pod.ViewFile().follow.assert_called_with({"intranet"})
    pod.LocalPodsMonitor().follow.assert_called_with(NODE)
    pod.request.assert_called_once_with(
        "PATCH",
        "/apis/kubecarp.io/v1alpha1/carpnodes/a/status?fieldManager=carp-agent",
        [{"op": "test", "path": "/metadata/uid", "value": "uid"}, {"op": "add", "path": "/status", "value": ANY}],
        media_type="application/json-patch+json",
        accept="application/json;as=PartialObjectMetadata;g=meta.k8s.io;v=v1,application/json",
    )
    assert pod.status["agent"] == {"version": __version__, "publicKey": "public"}
    assert (pod.status["gateways"], pod.status["rollCall"]) == (["192.0.2.254"], 0)
    assert (pod.stats.applies, pod.stats.reports) == ({"ok": 1, "failed": 0, "refused": 0}, {"ok": 1, "failed": 0})
    pod.run(45)
    assert pod.status["heartbeat"] == {"time": write_time(40), "periodSeconds": 20}
    assert (pod.stats.reports["ok"], pod.stats.beat) == (3, 40)
    assert not pod.log.warning.called


@pytest.mark.parametrize("result, seconds", [("failed", 2), ("refused", 100)])
def test_a_configuration_that_does_not_run_is_retried_and_logged_once(pod, result, seconds):
    pod.apply.return_value = Outcome(("one", "two"), refused=result == "refused")
    pod.find(replace(NODE, generation=2))
    pod.run(seconds)
    assert 2 < pod.stats.applies[result] == pod.apply.call_count - 1 < 8
    assert pod.status["problems"] == ["one", "two"]
    message = "the newest configuration does not run: one; two"
    pod.log.warning.assert_called_once_with(message, generation=2, in_status=True)


def test_a_problem_is_neither_logged_nor_counted_while_the_sidecar_may_still_start(make):
    pod = make()
    pod.apply.return_value = Outcome(("no folder",))
    pod.find(NODE)
    pod.apply.assert_called_once_with(NODE, None)
    assert not pod.log.warning.called
    assert not any(pod.stats.applies.values())
    pod.hear("StatusFollower", None)
    pod.run(1)
    assert pod.log.warning.call_count == 1
    assert pod.stats.applies["failed"]


def test_the_groups_stop_when_the_carp_node_has_been_gone_for_long_enough(pod):
    pod.agent.missing()
    pod.run(29.9)
    pod.hear("LocalPodsMonitor")
    message = "the CarpNode is gone; unless it comes back, all groups stop after 30 s"
    pod.log.warning.assert_called_once_with(message, node="a")
    assert pod.apply.call_count == 1
    pod.run(0.2)
    pod.apply.assert_called_with(None, {"generation": 1})
    pod.log.info.assert_called_with("the sidecar runs the configuration with 0 groups", generation=None)


def test_a_slow_start_logs_each_thing_that_the_pod_waits_for(make):
    pod = make(detour_folder="detour")
    assert pod.stats.waits_for == "the API server has not answered yet"
    pod.run(14)
    assert not pod.log.warning.called
    pod.run(30)
    pod.find(NODE)
    pod.hear_sidecar()
    causes = ("the API server has not answered yet", "the sidecar does not answer", "the detour has not started")
    assert pod.log.warning.mock_calls == [
        call(f"this pod is not ready, because {cause}", event="not-ready") for cause in causes
    ]
    pod.hear("DetourStatus", DetourReport(active=True))
    pod.log.info.assert_called_with("this pod is ready")
    assert (pod.stats.waits_for, write(pod.stats.detour), pod.status["detour"]) == (
        "",
        {"active": True},
        {"active": True},
    )


def test_the_news_of_the_threads_reach_the_report(pod):
    pod.log.warnings.entries.return_value = [{"message": "careful", "time": write_time(0)}]
    pod.hear_sidecar(state="MASTER")
    assert pod.status.keys().isdisjoint({"kubeProxyPort", "kubeProxyNeedsIpv6", "detour"})
    pod.hear("KubeProxyDetector")
    pod.hear("ViewFile", ViewStatus("it lags", (("default/web", "172.27.27.13"),), frozenset(["172.27.27.13"])))
    (group,), (warning,) = pod.status["groups"], pod.status["loggedWarnings"]
    assert (pod.status["kubeProxyPort"], pod.status["kubeProxyNeedsIpv6"]) == (10256, True)
    assert (pod.status["outdatedView"], pod.stats.view_is_outdated) == ("it lags", True)
    assert (group["servicesWithoutPods"], group["terminatingPodsServe"]) == (["default/web"], True)
    assert (warning["program"], warning["message"]) == ("agent", "careful")


def test_a_forwarding_fault_demotes_its_group_until_it_ends(make):
    pod = make(detour_folder="detour")
    pod.hear_sidecar()
    pod.find(NODE)
    for _ in range(2):
        pod.hear("ForwardingMonitor", {"intranet": "no route"})
    message = "this node cannot reach the pods: no route"
    pod.log.warning.assert_called_once_with(message, group="intranet", in_status=True)
    assert pod.apply.call_args.args[0].groups[0]["demotion"] > 0
    assert pod.status["groups"][0]["forwardingFault"] == "no route"
    pod.hear("ForwardingMonitor", {})
    pod.log.info.assert_any_call("this node is no longer demoted for unreachable pods", group="intranet")
    assert pod.apply.call_args.args[0] == NODE


def test_nothing_is_applied_before_the_local_pods_are_known(make):
    pod = make()
    pod.LocalPodsMonitor.return_value.changes = None
    pod.find(NODE)
    assert not pod.apply.called
    pod.LocalPodsMonitor.return_value.changes = {}
    pod.hear("LocalPodsMonitor")
    assert pod.apply.called


@pytest.mark.parametrize(
    "error, refusal", [(None, ""), (SidecarRefused(["a", "b"]), "a; b"), (SidecarGone(""), "the sidecar does not run")]
)
def test_the_result_of_a_handover_is_logged_and_reported(pod, error, refusal):
    pod.control.handover.side_effect = error
    request = {"id": "7", "to": "192.0.2.2", "force": True, "requestedAt": write_time(1)}
    pod.find(replace(NODE, spec=read(NodeSpec, {"groups": [{"name": "intranet", "handover": request}]})))
    pod.control.handover.assert_called_once_with("control", "intranet", "192.0.2.2", force=True)
    outcome = f"was refused: {refusal}" if error else "has begun"
    pod.log.info.assert_called_with(f"the requested handover {outcome}", group="intranet", id="7", to="192.0.2.2")
    assert pod.status["groups"][0]["handover"].get("message", "") == refusal
    pod.find(NODE)
    assert pod.apply.call_args.args[0] == NODE


@pytest.mark.parametrize("error", [None, SidecarGone("it hangs")])
def test_a_node_that_is_cut_off_steps_back_and_says_so_when_it_stops(pod, error):
    pod.control.set_outdated.side_effect = error
    pod.ViewFile().backends = {"172.27.27.13": frozenset()}
    pod.ViewFile().follow_api.assert_called_with(is_answered=True)
    pod.ApiProbe.return_value.configure_mock(error="no route", cut_off_since=-60)
    pod.hear("ApiProbe")
    pod.run(2)
    assert pod.control.set_outdated.mock_calls == 5 * [call("control", {"intranet"})]
    pod.ViewFile().follow_api.assert_called_with(is_answered=False)
    warning = call("this node is out of date, but cannot step back: it hangs")
    assert pod.log.warning.mock_calls == ([warning] if error else [])
    pod.agent.stop()
    pod.Departure().report.assert_called_once_with(was_cut_off=True)


def test_a_stopping_agent_applies_nothing_and_waits_five_seconds_for_the_sidecar(pod):
    pod.agent.stop()
    pod.run(3)
    pod.find(replace(NODE, generation=2))
    pod.agent.stop()
    assert (pod.run(60), pod.now, pod.stats.is_stopping, pod.apply.call_count) == (0, 5, True, 1)


def test_a_stopping_agent_ends_as_soon_as_it_has_reported_the_end_of_the_sidecar(pod):
    pod.agent.stop()
    assert pod.hear("StatusFollower", None) == 0
    assert (pod.status["sidecar"], pod.stats.reports["ok"]) == ({"running": False}, 2)
    pod.log.info.assert_any_call("the sidecar does not run")


def test_a_slow_report_delays_the_next_by_five_times_its_latency(pod):
    pod.run(1)
    pod.request.side_effect = lambda *_, **__: setattr(pod, "now", pod.now + 2)
    pod.hear_sidecar(advskew=1)
    pod.hear_sidecar(advskew=2)
    pod.run(9.9)
    assert pod.status["groups"][0]["advskew"] == 1
    pod.run(0.2)
    assert pod.status["groups"][0]["advskew"] == 2


@pytest.mark.parametrize("asked_s, pause_s", [(7, 7), (900, 60)])
def test_a_refused_report_waits_as_the_server_asks_but_at_most_a_minute(pod, asked_s, pause_s):
    pod.request.side_effect = ApiError("busy", status=429, retry_after_s=asked_s)
    pod.hear_sidecar(advskew=1)
    pod.hear("DetourStatus", read(DetourReport, {"avoidedHosts": [{"name": "b", "state": "Dead"}]}))
    pod.run(pause_s - 0.1)
    assert pod.stats.reports["failed"] == 1
    pod.run(0.2)
    assert pod.stats.reports["failed"] == 2
    pod.log.warning.assert_called_once_with("the status cannot be written: busy", event="report-failed", refusal="busy")


def test_a_report_is_repeated_at_once_when_the_watch_reaches_the_server_again(pod):
    pod.request.side_effect = ApiError("no connection", unreachable=True)
    pod.hear_sidecar(advskew=1)
    pod.run(100)
    assert pod.stats.reports["failed"] > 20, "the pauses stay under five seconds"
    pod.request.side_effect = None
    pod.agent.reached()
    pod.run()
    assert pod.stats.reports["ok"] == 2
    assert not pod.log.warning.called


@pytest.mark.parametrize("document", [{"groups": [{}]}, {"groups": [{"name": "intranet"}]}])
def test_an_unreadable_status_is_logged_once_and_not_reported(pod, document):
    for _ in range(2):
        pod.hear("StatusFollower", document)
    pod.log.warning.assert_called_once_with("the status of the sidecar cannot be read (KeyError)")
    assert pod.request.call_count == 1


def test_unreadable_routes_are_logged_once(make, monkeypatch):
    pod = make()
    monkeypatch.setattr("carp_agent.report.gateways.default_gateways", Mock(side_effect=OSError("denied")))
    pod.hear_sidecar()
    pod.hear_sidecar()
    message = "netlink does not show the routes of this node (denied); keep its gateways out of your pools"
    pod.log.warning.assert_called_once_with(message)


def test_a_master_whose_carp_node_is_deleted_steps_back_before_its_groups_stop(pod):
    pod.ViewFile().backends = {"172.27.27.13": frozenset()}
    pod.hear_sidecar(state="MASTER")
    pod.agent.missing()
    pod.run(29)
    pod.control.set_outdated.assert_called_with("control", {"intranet"})


def sidecar_says(*groups, **fields):
    return "StatusFollower", status_document(*groups or [group_status()], **{"config": {"generation": 1}} | fields)


HEALTHY = dict(
    [
        sidecar_says(),
        ("ViewFile", ViewStatus()),
        ("DetourStatus", read(DetourReport, {"active": True})),
        ("ForwardingMonitor", {}),
    ]
)
ADDRESS = "172.27.27.13"
FAULTS = {
    "sidecar gone": ("StatusFollower", None, "sidecar-gone"),
    "bad configuration": (*sidecar_says(config={"generation": 1, "problems": ["no key"]}), "no key"),
    "logged warning": (*sidecar_says(logged_warnings=[{"message": "starved", "time": write_time(0)}]), "starved"),
    "link down": (*sidecar_says(group_status(interface_state="down")), "Down"),
    "unfit": (*sidecar_says(group_status(fitness="unreachable")), "Unreachable"),
    "parked": (*sidecar_says(group_status(parked=True)), "parked"),
    "wrong key": (*sidecar_says(group_status(wrong_key={"host": "192.0.2.9"})), "authenticationFailed"),
    "conflict": (*sidecar_says(group_status(other_owner={"host": "02:01", "since": write_time(0)})), "02:01"),
    "failing check": (
        *sidecar_says(group_status(health_checks=[{"name": "http", "passing": False}])),
        "http",
    ),
    "outdated view": ("ViewFile", ViewStatus("it lags"), "it lags"),
    "dead host": (
        "DetourStatus",
        read(DetourReport, {"active": True, "avoidedHosts": [{"name": "b", "state": "Dead"}]}),
        "Dead",
    ),
    "no way to the pods": ("ForwardingMonitor", {"intranet": "no route"}, "no route"),
}
"""The thread that finds each fault, its news, and a text that the report then has."""


@pytest.mark.parametrize("part, news, text", FAULTS.values(), ids=FAULTS)
def test_a_fault_leaves_no_trace_and_is_reported_again_when_it_returns(make, part, news, text):
    def state():
        stats = pod.stats
        return pod.status | {"heartbeat": None}, pod.apply.call_args.args[0], stats.connected, stats.view_is_outdated

    pod = make(detour_folder="detour")
    for healthy in HEALTHY.items():
        pod.hear(*healthy)
    pod.find(NODE)
    before = state()
    assert repr(text) not in repr(pod.status)
    for _ in range(2):
        pod.hear(part, news)
        assert repr(text) in repr(pod.status)
        pod.hear(part, HEALTHY[part])
        assert state() == before


def test_an_agent_that_starts_without_a_sidecar_withdraws_the_stored_master_until_the_sidecar_is_back(make):
    pod = make()
    pod.hear("StatusFollower", None)
    pod.find(replace(NODE, status=read(NodeStatus, {"groups": [{"name": "intranet", "state": "Master"}]})))
    assert [(group["state"], "parked" in group) for group in pod.status["groups"]] == [("Init", False)]
    pod.hear_sidecar(state="MASTER")
    assert [group["state"] for group in pod.status["groups"]] == ["Master"]


@pytest.mark.parametrize("cause", ["reports are refused", "the configuration fails", "the routes are unreadable"])
def test_a_warning_is_logged_again_when_its_fault_returns(make, monkeypatch, cause):
    pod, gateways = make(), Mock(return_value=[])
    monkeypatch.setattr("carp_agent.report.gateways.default_gateways", gateways)
    monkeypatch.setattr("carp_agent.report.gateways._PAUSE_FACTOR", 0)
    failing, effect = {
        "reports are refused": (pod.request, ApiError("forbidden", status=403)),
        "the configuration fails": (pod.apply, lambda *_: Outcome(("disk full",))),
        "the routes are unreadable": (gateways, OSError("denied")),
    }[cause]
    warnings = []
    for generation, failing.side_effect in enumerate([None, effect, effect, None, effect], 1):
        pod.hear_sidecar(advskew=generation)
        pod.find(replace(NODE, generation=generation))
        pod.run(2 if failing.side_effect else 10)  # The recovery has to outlast the random backoff.
        warnings.append(pod.log.warning.call_count)
    assert warnings == [0, 1, 1, 1, 2]


@pytest.mark.parametrize("cause", ["API server", "disk", "CarpNode"])
def test_a_node_that_has_stepped_back_steps_forward_when_the_cause_ends(pod, cause):
    def show_demotion(_socket, groups):
        reasons = [{"name": DEMOTION_NAME, "amount": 1} for _ in groups]
        pod.put(
            "sidecar",
            sidecar_says(group_status(demotion={"total": len(groups), "excluded": False, "reasons": reasons}))[1],
        )

    pod.control.set_outdated.side_effect = show_demotion
    pod.ViewFile().backends = {ADDRESS: frozenset()}
    probe = pod.ApiProbe.return_value
    for generation in (2, 3):
        node = replace(NODE, generation=generation)
        if cause == "API server":
            probe.configure_mock(error="no route", cut_off_since=pod.now)
        if cause == "disk":
            pod.apply.return_value = Outcome(("disk full",), unwritten=frozenset(["intranet"]))
        pod.find(node)
        if cause == "CarpNode":
            pod.agent.missing()
        pod.run(16)
        assert bool(pod.stats.lacks_api) == (cause == "API server")
        probe.configure_mock(**PARTS["ApiProbe"])
        pod.apply.return_value = Outcome(reloaded=True)
        pod.agent.reached()
        pod.find(node)
        pod.run(19)
        pod.control.set_outdated.assert_called_once_with("control", {"intranet"})
        pod.run(2)
        assert pod.control.set_outdated.mock_calls[1:] == [call("control", set())]
        assert (pod.stats.lacks_api, pod.status.get("problems"), pod.apply.call_args.args[0]) == ("", None, node)
        pod.control.reset_mock()
