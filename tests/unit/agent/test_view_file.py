"""The view of the detour under faults. ``tests/api/test_detour_view.py`` has a real API server."""

import contextlib
import json
import threading
from unittest.mock import Mock
from urllib.parse import parse_qs, urlsplit

import pytest

from carp_agent.errors import ApiError, ResponseTooLarge
from carp_agent.kube import list_watch, resource_cache
from carp_agent.view import view_file
from carp_agent.view.services import frontends, read_service_untrusted, read_slice_untrusted, without_pods
from carp_common.documents.detour_view import (
    API_SERVICE,
    HEARTBEAT_FILE,
    VIEW_FILE,
    Frontend,
    Host,
    View,
    decode_untrusted,
    encode,
)
from carp_common.runtime.logs import Log
from carp_detour import loop
from lab.fakes.endpoint_slices import endpoint, endpoint_slice, service
from lab.hosts.namespace import wait_until


@pytest.fixture(scope="module")
def log():
    """Its thread begins before the tests, which wait for the end of their own threads."""
    return Log()


class Api:
    """Lists one Service. Each watch expires at once."""

    def __init__(self):
        self.address, self.error, self.failures = "192.0.2.1", None, 0
        self.others, self.slices, self.most = [], [], 100
        self.nodes = []
        self.groups = []
        self.news = []
        self.hints = []

    def request(self, method, url):
        if error := self.error:
            self.failures += 1
            raise error
        objects = {
            "services": [*self.others, service("web", self.address, clusterIPs=["10.96.0.9"], selector={"a": "b"})],
            "endpointslices": self.slices,
        }
        objects["nodes"] = self.nodes
        objects["carpgroups"] = self.groups if "spread" in url else []
        items, query = objects.get(urlsplit(url).path.rpartition("/")[2], []), parse_qs(urlsplit(url).query)
        start = int(query.get("continue", ["0"])[0])
        end = start + int(query["limit"][0])
        if len(items[start:end]) > self.most:
            raise ResponseTooLarge("the answer is too long")
        return json.dumps(
            {
                "items": items[start:end],
                "metadata": {"resourceVersion": "1", "continue": str(end) if items[end:] else ""},
            }
        )

    def stream(self, url, silence_s):
        return [b'{"type": "ERROR", "object": {"code": 410}}']

    def close(self):
        pass


@pytest.fixture
def api(tmp_path, monkeypatch, log):
    for module, name in ((list_watch, "_LONGEST_WAIT_S"), (list_watch, "_UNREACHABLE_WAIT_S"), (view_file, "_PAUSE_S")):
        monkeypatch.setattr(module, name, 0.01)
    monkeypatch.setattr(view_file, "REWRITE_S", 0.05)
    api, others = Api(), set(threading.enumerate())
    writer = view_file.ViewFile(
        str(tmp_path),
        "a",
        lambda: api,
        log,
        cluster_ips=False,
        on_change=api.news.append,
        on_local_pods=api.hints.append,
    )
    api.writer = writer
    writer.follow(frozenset(["lan-1"]))
    writer.start()
    wait_for(tmp_path, api.address)
    yield api
    writer.end()
    # A writer can be starting a watch at this moment, and such a thread cannot be joined yet.
    wait_until(lambda: set(threading.enumerate()) <= others, 10, "the threads of the test have ended")


def wait_for(folder, text):
    wait_until(lambda: text.encode() in (view_file.files.read(folder / VIEW_FILE) or b""), 10, f"the view has {text}")


def test_the_view_outlasts_an_outage_and_catches_up(api, tmp_path):
    api.error = ApiError("no connection", unreachable=True)
    wait_until(lambda: api.failures > 10, 10, "several attempts fail")
    assert "192.0.2.1" in (tmp_path / VIEW_FILE).read_text()
    (tmp_path / VIEW_FILE).unlink()
    wait_for(tmp_path, "192.0.2.1")  # It is written again and again, or the detour would stop trusting it.
    api.address, api.error = "192.0.2.2", None
    wait_for(tmp_path, "192.0.2.2")


def test_the_hints_about_local_pods_leave_out_what_is_in_doubt(api):
    ending = {"conditions": {"ready": False, "serving": True, "terminating": True}}
    pods = {
        "here": ("192.0.2.2", endpoint("10.0.0.2", "a")),
        "elsewhere": ("192.0.2.3", endpoint("10.0.0.3", "b")),
        "ending": ("192.0.2.4", endpoint("10.0.0.4", "a", **ending)),
        "shared-here": ("192.0.2.5", endpoint("10.0.0.5", "a")),
        "shared-elsewhere": ("192.0.2.5", endpoint("10.0.0.6", "b")),
    }
    local = {"externalTrafficPolicy": "Local", "clusterIPs": ["10.96.0.8"]}
    api.slices = [endpoint_slice(name, pod) for name, (_, pod) in pods.items()]
    api.others = [service(name, address, **local) for name, (address, _) in pods.items()]
    expected = {"192.0.2.2": True, "192.0.2.3": False, "192.0.2.4": False}
    wait_until(lambda: api.hints[-1:] == [expected], 10, "the hints are complete")
    api.writer.follow_api(is_answered=False)
    wait_until(lambda: api.hints[-1] == {}, 10, "the hints end without the API server")


def test_a_hint_does_not_wait_for_the_pause_between_two_files(api, monkeypatch):
    api.others = [service("local", "192.0.2.2", externalTrafficPolicy="Local", clusterIPs=["10.96.0.8"])]
    wait_until(lambda: api.hints[-1:] == [{"192.0.2.2": False}], 10, "the first hint")
    monkeypatch.setattr(view_file, "_PAUSE_S", 3600)
    for node in "aba":
        api.slices = [endpoint_slice("local", endpoint("10.0.0.2", node))]
        wait_until(lambda node=node: api.hints[-1] == {"192.0.2.2": node == "a"}, 10, "the hint follows the pod")


def test_a_spread_address_gets_a_heartbeat_that_outlasts_an_outage(api, tmp_path):
    heartbeat = tmp_path / HEARTBEAT_FILE
    assert not heartbeat.exists()
    api.groups = [{"metadata": {"name": "lan-1"}, "status": {"spread": {"addresses": [api.address], "nodes": ["a"]}}}]
    wait_until(heartbeat.exists, 10, "the heartbeat begins")
    api.error = ApiError("no connection", unreachable=True)
    wait_until(lambda: api.failures > 10, 10, "several attempts fail")
    heartbeat.unlink()
    wait_until(heartbeat.exists, 10, "the heartbeat goes on")


def test_the_heartbeat_returns_after_it_could_not_be_written(api, tmp_path, monkeypatch):
    touch = Mock(side_effect=OSError("disk full"))
    with monkeypatch.context() as full_disk:
        full_disk.setattr(view_file.Path, "touch", touch)
        spread = {"addresses": [api.address], "nodes": ["a"]}
        api.groups = [{"metadata": {"name": "lan-1"}, "status": {"spread": spread}}]
        wait_until(lambda: touch.called, 10, "a heartbeat fails")
    wait_until((tmp_path / HEARTBEAT_FILE).exists, 10, "the heartbeat returns")


def test_the_agent_learns_the_addresses_of_the_api_servers(api, tmp_path, log):
    api.others = [service("kubernetes", clusterIPs=["10.96.0.1"], ports=[{"name": "http", "port": 443}])]
    api.slices = [endpoint_slice("kubernetes", endpoint("10.0.0.2", ""), port=6443)]
    server, folder = Mock(behind_service={}), tmp_path / "direct"
    folder.mkdir()
    writer = view_file.ViewFile(str(folder), "a", lambda: api, log, cluster_ips=False, server=server)
    writer.start()
    try:
        assert wait_until(lambda: server.behind_service, 10, "they are known") == {
            ("10.96.0.1", 443): [("10.0.0.2", 6443)]
        }
    finally:
        writer.end()


def test_on_request_the_nodes_are_probed_although_no_service_has_an_address(api, tmp_path, log):
    api.address, folder = "", tmp_path / "always"
    folder.mkdir()
    api.nodes = [{"metadata": {"name": "b"}, "status": {"addresses": [{"type": "InternalIP", "address": "10.0.0.2"}]}}]
    writer = view_file.ViewFile(str(folder), "a", lambda: api, log, cluster_ips=False, always_probe=True)
    writer.start()
    try:
        wait_for(folder, "10.0.0.2")
    finally:
        writer.end()
    assert (folder / VIEW_FILE).read_bytes() == encode(View("a", (Host("b", ("10.0.0.2",), ready=False),)))


@pytest.mark.parametrize("address", ["", "192.0.2.2"])
def test_the_service_kubernetes_is_listed_once_there_are_several_api_servers(api, tmp_path, address):
    servers = [{"addresses": [f"10.0.0.{number}"]} for number in (1, 2)]
    api.nodes = [{"metadata": {"name": "b"}, "status": {"addresses": [{"type": "InternalIP", "address": "10.0.0.2"}]}}]

    def hosts_of_servers():
        frontends = decode_untrusted((tmp_path / VIEW_FILE).read_bytes()).frontends
        return [pod.host for frontend in frontends if frontend.service == API_SERVICE for pod in frontend.endpoints]

    api.slices = [endpoint_slice("kubernetes", servers[0])]
    api.others = [service("kubernetes", clusterIPs=["10.96.0.1"])]
    api.address = address
    wait_until(lambda: "192.0.2.1" not in (tmp_path / VIEW_FILE).read_text(), 10, "the view has the new Services")
    assert API_SERVICE not in (tmp_path / VIEW_FILE).read_text()
    api.slices = [endpoint_slice("kubernetes", *servers)]
    wait_until(lambda: hosts_of_servers() == ["", "b"], 10, "both servers are listed")
    assert "10.96.0.9" not in (tmp_path / VIEW_FILE).read_text()
    api.slices = [endpoint_slice("kubernetes", servers[1])]
    wait_until(lambda: hosts_of_servers() == ["b"], 10, "the last server stays listed")


def test_large_unrelated_objects_do_not_make_the_view_stale(api, tmp_path):
    api.others, api.most = [service(f"other-{number}", type="ClusterIP") for number in range(40)], 1
    api.address = "192.0.2.2"
    wait_for(tmp_path, "192.0.2.2")


def test_an_object_that_cannot_be_read_at_all_empties_the_view(api, tmp_path):
    api.most = 0
    wait_for(tmp_path, "too long")
    wait_until(lambda: api.news and "too long" in api.news[-1].outdated, 10, "the agent learns of it")


def test_a_line_of_a_watch_that_is_too_long_is_not_asked_for_again(api, tmp_path):
    def refuse(url, silence_s):
        api.address = "192.0.2.2" if "/services?" in url else api.address
        raise ResponseTooLarge("a line of the watch is too long")

    api.stream = refuse
    wait_for(tmp_path, "192.0.2.2")


def test_a_view_that_stays_behind_is_reported_until_it_has_caught_up(api, tmp_path, monkeypatch):
    monkeypatch.setattr(resource_cache, "_STALE_AFTER_S", 0.05)
    api.error = ApiError("HTTP status 500", status=500)
    wait_until(lambda: api.news and "HTTP status 500" in api.news[-1].outdated, 10, "the view is reported as old")
    assert "192.0.2.1" in (tmp_path / VIEW_FILE).read_text()
    api.error = None
    wait_until(lambda: not api.news[-1].outdated, 10, "the report ends")


@pytest.mark.parametrize(
    "useless",
    [
        endpoint_slice("web", endpoint("10.244.0.5", "b", conditions={"ready": False, "serving": False})),
        endpoint_slice("web", endpoint("10.244.0.5", "b"), port_name="other"),
        endpoint_slice("web", endpoint("fd00::5", "b")),
    ],
)
def test_a_service_without_a_pod_that_would_answer_is_reported(api, useless):
    api.slices = [endpoint_slice("web", endpoint("10.244.0.5", "b"))]
    wait_until(lambda: api.news and not api.news[-1].without_pods, 10, "the Service has a pod")
    api.slices = [useless]
    wait_until(lambda: api.news[-1].without_pods == (("default/web", "192.0.2.1"),), 10, "the Service is reported")


def test_a_refused_token_empties_the_view(api, tmp_path):
    api.error = ApiError("unauthorized", status=401)
    wait_for(tmp_path, "unauthorized")
    assert "192.0.2.1" not in (tmp_path / VIEW_FILE).read_text()


def test_the_detour_forgets_the_pods_while_no_agent_writes_the_view(tmp_path, monkeypatch):
    monkeypatch.setattr(loop, "_STALE_S", -1)
    detour = loop.DetourLoop(tmp_path, [], Log())
    view = View("a", frontends=(Frontend("default/web", bytes([192, 0, 2, 1]), 6, 80, ()),), addresses=("192.0.2.1",))
    for _ in range(2):
        view_file.files.replace(tmp_path / VIEW_FILE, encode(view))
        detour._read_view()
        assert detour._view == view
        detour._read_view()
        assert (detour._view.frontends, detour._view.addresses) == ((), view.addresses)


def test_the_detour_keeps_the_ring_while_the_agent_is_refused(tmp_path):
    detour = loop.DetourLoop(tmp_path, [], Log())
    view = View(
        "a", (Host("b", ("10.0.0.2",)),), (Frontend("default/web", bytes([192, 0, 2, 1]), 6, 80, ()),), ("192.0.2.1",)
    )
    for written in (view, View("a", problem="forbidden")):
        view_file.files.replace(tmp_path / VIEW_FILE, encode(written))
        detour._read_view()
    assert detour._view == view._replace(frontends=(), problem="forbidden")
    (tmp_path / VIEW_FILE).unlink()
    detour._read_view()
    assert (detour._view.hosts, detour._view.addresses) == (view.hosts, view.addresses)


def test_an_internal_error_of_a_watch_empties_the_view_and_never_removes_it(api, tmp_path, monkeypatch):
    remove = Mock(wraps=view_file.files.remove)
    monkeypatch.setattr(view_file.files, "remove", remove)
    api.error = ZeroDivisionError()
    wait_for(tmp_path, "internal error")
    assert "192.0.2.1" not in (tmp_path / VIEW_FILE).read_text()
    remove.assert_not_called()


def test_an_internal_error_of_the_writer_removes_the_view(api, tmp_path, monkeypatch):
    monkeypatch.setattr(view_file.files, "replace", Mock(side_effect=ZeroDivisionError))
    wait_until(lambda: not (tmp_path / VIEW_FILE).exists(), 10, "the old view is gone")


def test_a_view_that_cannot_be_replaced_is_removed_and_written_later(api, tmp_path):
    blocking_directory = tmp_path / f".{VIEW_FILE}.new"

    def is_in_the_way():
        with contextlib.suppress(FileExistsError):  # The agent is writing its draft right now.
            blocking_directory.mkdir()
        return blocking_directory.is_dir()

    wait_until(is_in_the_way, 10, "a folder has the name of the draft")
    api.address = "192.0.2.2"
    wait_until(lambda: not (tmp_path / VIEW_FILE).exists(), 10, "the old view is gone")
    blocking_directory.rmdir()
    wait_for(tmp_path, "192.0.2.2")


@pytest.mark.parametrize("version, listed", [("99", "restored"), ("100", "later"), ("101", "later")])
def test_a_watch_is_not_resumed_from_a_version_that_a_restore_has_taken_back(version, listed):
    def page(name, version):
        return json.dumps({"items": [{"metadata": {"name": name}}], "metadata": {"resourceVersion": version}})

    connection = Mock(**{"request.return_value": page("later", "100"), "stream.return_value": []})
    objects = resource_cache.ResourceCache(connection, "/api/v1/nodes", "", lambda _: True, lambda: None)
    objects.once()
    connection.request.return_value = page("restored", version)
    objects.once()
    assert objects.summaries() == {f"/{listed}": True}


@pytest.mark.parametrize("spec, reported", [({"selector": {"app": "web"}}, ("192.0.2.1",)), ({}, ())])
def test_a_placeholder_is_enough_for_a_service_without_a_selector(spec, reported):
    """The Service of a Cilium Gateway has none, and its slice has a placeholder at a port without a name."""
    summary = read_service_untrusted(service("web", "192.0.2.1", clusterIPs=["10.96.0.9"], **spec))
    placeholder = read_slice_untrusted("a", endpoint_slice("web", endpoint("192.0.2.192", ""), port_name=""))
    found = list(frontends("default/web", summary, [placeholder], "a", ""))
    assert without_pods(summary, [placeholder], found) == reported
