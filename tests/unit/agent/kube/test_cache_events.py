"""How a cache follows the events and the failures of its watch."""

import json
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from carp_agent.errors import ApiError, ResponseTooLarge
from carp_agent.kube import list_watch, resource_cache


def thing(name, version="5", **fields):
    return {"metadata": {"name": name, "resourceVersion": version}} | fields


def page(*items, version="5"):
    return json.dumps({"metadata": {"resourceVersion": version}, "items": items})


@pytest.fixture
def api(monkeypatch):
    made = Mock(now=100, request=Mock(return_value=page(thing("a", size=1))), stream=Mock(return_value=[]))
    for module in (list_watch, resource_cache):
        monkeypatch.setattr(module, "time", SimpleNamespace(monotonic=lambda: made.now))
    return made


@pytest.fixture
def cache(api):
    made = resource_cache.ResourceCache(api, "/api/v1/things", "ours", lambda body: body["size"], api.changed)
    assert (made.summaries(), made.problem, made.delay) == (None, "", "")
    return made


@pytest.mark.parametrize(
    "kind, body, summaries",
    [
        ("ADDED", thing("b", "6", size=2), {"/a": 1, "/b": 2}),
        ("ADDED", thing("unreadable", "6"), {"/a": 1}),
        ("MODIFIED", thing("a", "6", size=2), {"/a": 2}),
        ("MODIFIED", thing("a", "6", size=1), {"/a": 1}),
        ("MODIFIED", thing("a", "6"), {}),
        ("DELETED", thing("a", "6", size=1), {}),
        ("BOOKMARK", thing("a", "6"), {"/a": 1}),
    ],
)
def test_an_event_updates_the_summaries_and_the_next_watch_resumes_after_it(api, cache, kind, body, summaries):
    events = [{"type": "BOOKMARK", "object": thing("")}, {"type": kind, "object": body}]
    api.stream.return_value = map(json.dumps, events)
    cache.once()
    api.request.assert_called_once_with("GET", "/api/v1/things?limit=50&continue=&labelSelector=ours")
    assert api.changed.call_count == 1 + (summaries != {"/a": 1})
    api.request.return_value = page(version="6")
    cache.once()
    assert cache.summaries() == summaries
    api.request.assert_called_with("GET", "/api/v1/things?limit=1&labelSelector=ours")
    query = "watch=1&resourceVersion=6&allowWatchBookmarks=true&timeoutSeconds=240&labelSelector=ours"
    api.stream.assert_called_with(f"/api/v1/things?{query}", silence_s=255)


@pytest.mark.parametrize(
    "answer, problem",
    [
        *((ApiError("no", status=code), "no; allow the agent to list and watch them") for code in (401, 403, 404)),
        (ResponseTooLarge("too long"), "too long; one of them has several megabytes, so make it smaller"),
        (["["], "the API server sent a malformed response"),
        ([page({})], "the API server sent a malformed response"),
    ],
)
def test_a_list_that_cannot_succeed_is_a_problem_until_it_does(api, cache, answer, problem):
    api.request.side_effect = answer
    assert cache.once() > 0
    assert (cache.problem, api.changed.call_count) == (f"the agent cannot read things: {problem}", 1)
    api.request.side_effect = None
    cache.once()
    assert (cache.problem, cache.summaries()) == ("", {"/a": 1})


def test_the_refusals_of_a_starting_api_server_are_no_problem_and_are_retried_soon(api, cache):
    cache.once()
    for _ in range(2):
        api.request.side_effect = ApiError("refused", unreachable=True)
        for _ in range(20):
            api.now += cache.once()
        api.request.side_effect = ApiError("no role", status=403)
        assert cache.once() <= 6
        assert (cache.problem, cache.summaries()) == ("", {"/a": 1})
    api.now += 10
    cache.once()
    assert "allow the agent" in cache.problem


def test_each_start_of_an_api_server_may_refuse_for_the_whole_time(api, cache):
    for _ in range(2):
        api.request.side_effect = None
        cache.once()
        api.now += 60
        api.request.side_effect = ApiError("no role", status=403)
        cache.once()
        assert cache.problem == ""


def test_a_refused_token_is_a_problem_at_once(api, cache):
    cache.once()
    api.request.side_effect = ApiError("expired", status=401)
    cache.once()
    assert "expired" in cache.problem


def test_each_outage_is_reported_after_thirty_seconds(api, cache):
    delay = "the agent cannot follow things: down; check the API server, and the network path from this node"
    down = ApiError("down", status=500)
    for error, seconds, expected in 2 * [(down, 1, ""), (down, 29, ""), (down, 1, delay), (None, 1, "")]:
        api.request.side_effect = error
        api.now += seconds
        cache.once()
        assert (cache.problem, cache.delay) == ("", expected)


@pytest.mark.parametrize("length_s, pauses", [(4.9, True), (5, False)])
def test_only_a_watch_that_ends_early_is_followed_by_a_pause(api, cache, length_s, pauses):
    def stream(*_, **__):
        api.now += length_s
        return []

    api.stream = stream
    assert (cache.once() > 0) == pauses
