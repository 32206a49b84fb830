"""Which answers of the API server count as an outage, and how the agent connects and names a failure."""

import errno
import http.client
import math
import socket
from types import SimpleNamespace
from unittest.mock import ANY, MagicMock, Mock, call

import pytest

from carp_agent.errors import ApiError
from carp_agent.kube import api_probe, kubeapi


@pytest.fixture(autouse=True)
def clock(monkeypatch):
    monotonic = Mock(return_value=100)
    for module in (kubeapi, api_probe):
        monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=monotonic))
    return monotonic


@pytest.mark.parametrize("status, warnings", [(0, [1, 1, 1]), (401, [1, 1, 1]), (500, [1, 1, 1]), (429, [0, 0, 1])])
def test_an_outage_is_logged_with_its_cause_and_its_length(clock, status, warnings):
    log = Mock()
    health = kubeapi.ApiHealth(log)
    for now, count in zip((100, 104.9, 105), warnings, strict=True):
        clock.return_value = now
        health.note("get", status, "why")
        assert (log.warning.call_count, health.last) == (count, None)
    clock.return_value = 107.26
    health.note("get", 499)
    health.note("get", 499)
    assert log.mock_calls == [
        call.warning("the API server cannot be used: why; what runs goes on without it", event="api-outage"),
        call.info("the API server answers again, after 7.3 s", outage_s=7.3),
    ]
    assert health.counts() == {("get", status): 3, ("get", 499): 2}


@pytest.mark.parametrize(
    "error, pause_s, state",
    [
        (None, 5, ("", math.inf)),
        (ApiError("no", status=404), 5, ("", math.inf)),
        (ApiError("no", status=429, retry_after_s=60), 7, ("", math.inf)),
        (ApiError("no", status=500, retry_after_s=3), 3, ("no", math.inf)),
        (ApiError("no", status=401), 1, ("no", 100)),
    ],
)
def test_the_probe_reports_each_state_once(clock, error, pause_s, state):
    connection, changed = Mock(request=Mock(side_effect=error)), Mock()
    probe = api_probe.ApiProbe(connection, changed)
    assert probe.error == "the API server has not answered yet"
    for now in (100, 110):
        clock.return_value = now
        assert (probe.once(), (probe.error, probe.cut_off_since), changed.call_count) == (pause_s, state, 1)
    url = "/apis/kubecarp.io/v1alpha1/carpnodes?fieldSelector=metadata.name%3Dkubecarp-probe"
    connection.request.assert_called_with("GET", url)


@pytest.fixture
def wire(monkeypatch):
    """A connection, and mocks for everything below it."""
    made = MagicMock()
    made.server = kubeapi.Server("https://api.test/prefix/", token_file="", ca_file="")
    made.server.token, made.server.context = lambda: "secret", lambda: made.tls
    made.connect.return_value.__exit__.return_value = False
    made.response = Mock(status=200, length=0, headers={}, read1=Mock(return_value=b""), will_close=False)
    made.http.getresponse.return_value = made.response
    monkeypatch.setattr(socket, "create_connection", made.connect)
    monkeypatch.setattr(kubeapi, "HTTPSConnection", lambda host, port, **_: {("api.test", 443): made.http}[host, port])
    made.connection = kubeapi.ApiConnection(made.server, made.health, "agent/1")
    return made


def test_requests_share_a_connection_with_keepalive_until_it_has_been_idle_for_a_minute(wire, clock):
    headers = {"Authorization": "Bearer secret", "Accept": "application/json", "User-Agent": "agent/1"}
    wire.connection.request("PUT", "/x", {"a": [1, 2]}, media_type="type")
    clock.return_value += 59
    assert list(wire.connection.stream("/y", silence_s=33)) == []
    assert wire.http.request.mock_calls == [
        call("PUT", "/prefix/x", body=b'{"a":[1,2]}', headers=headers | {"Content-Type": "type"}),
        call("GET", "/prefix/y", body=None, headers=headers),
    ]
    assert wire.health.note.mock_calls == [call("put", 200, ""), call("watch", 200, "")]
    wire.tls.wrap_socket.assert_called_once_with(ANY, server_hostname="api.test")
    wire.connect.return_value.setsockopt.assert_called_once_with(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    assert wire.http.sock.settimeout.mock_calls == [call(10), call(10), call(33)]
    assert wire.http.sock.setsockopt.mock_calls == [
        call(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
        call(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 15),
        call(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 5),
        call(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 2000),
    ]
    clock.return_value += 60
    wire.connection.request("GET", "/x")
    assert wire.connect.call_count == 2


def test_the_cluster_ip_gets_two_of_the_five_seconds_to_connect(wire, clock):
    def time_out(_address, timeout_s):
        clock.return_value += timeout_s
        raise TimeoutError

    wire.server.behind_service = {("api.test", 443): [("own.test", 6443)]}
    wire.connect.side_effect = time_out
    with pytest.raises(ApiError, match=r"^no connection to api\.test:443: no answer in time$"):
        wire.connection.request("GET", "/x")
    addresses, timeouts = zip(*(one.args for one in wire.connect.call_args_list), strict=True)
    assert list(addresses) == 6 * [("api.test", 443)] + 6 * [("own.test", 6443)]
    assert (sum(timeouts[:6]), sum(timeouts)) == pytest.approx((2, 5), abs=0.01)


def test_the_handshake_with_the_cluster_ip_gets_all_five_seconds(wire):
    wire.server.behind_service = {("api.test", 443): [("own.test", 6443)]}
    wire.connection.request("GET", "/x")
    wire.connect.return_value.settimeout.assert_called_with(5)


@pytest.mark.parametrize(
    "error, text",
    [
        (http.client.IncompleteRead(b""), "the connection was closed in the middle of an answer"),
        (http.client.BadStatusLine("x"), "the answer is not HTTP"),
        (OSError(errno.EPIPE, "details"), "Broken pipe"),
        (socket.gaierror(-2, "unknown name"), "unknown name"),
        (OSError(400 * "x"), 300 * "x"),
        (OSError(), "OSError"),
    ],
    ids=["cut off", "not HTTP", "errno", "resolver", "long", "empty"],
)
def test_a_failure_is_named_briefly_in_a_request_and_in_a_watch(wire, error, text):
    wire.response.read1.side_effect = error
    with pytest.raises(ApiError, match=f"^api.test:443: {text}$"):
        wire.connection.request("GET", "/x")
    wire.health.note.assert_called_once_with("get", 0, f"api.test:443: {text}")
    with pytest.raises(ApiError, match=f"^api.test:443: {text}$"):
        list(wire.connection.stream("/x", silence_s=1))


@pytest.mark.parametrize("body, detail", [(b'{"message": "a\\nb\\n"}', ": a b"), (b'{"message": 7}', ""), (b"<", "")])
def test_only_printable_text_of_a_refusal_is_shown(wire, body, detail):
    wire.response.status, wire.response.read1.side_effect = 300, [body, b""]
    with pytest.raises(ApiError, match=f"^HTTP status 300{detail}$") as raised:
        wire.connection.request("GET", "/x")
    assert raised.value.retry_after_s == 0
