"""The log says what is wrong with an answer of the API server or of the sidecar."""

import json
from unittest.mock import MagicMock, Mock

import pytest

from carp_agent.apply.document import Settings, render_untrusted
from carp_agent.errors import ApiError, SidecarRefused
from carp_agent.kube.watcher import Watcher
from carp_agent.sidecar import client as sidecar
from lab.fakes.watched import watched_node

METADATA = {"name": "a", "uid": "uid", "generation": 1, "resourceVersion": "5"}
EMPTY = {"metadata": METADATA, "items": []}


def added(**fields):
    return {"type": "ADDED", "object": {"metadata": METADATA} | fields}


@pytest.mark.parametrize(
    "listed, event, fault",
    [
        ([], None, "the answer is malformed: Expected `object`, got `array`"),
        ({}, None, "a list of one object has no items"),
        ({"items": [1, 2]}, None, "a list of one object has 2 items"),
        ({"items": []}, None, "an object has no resourceVersion"),
        (EMPTY, None, "the answer is not JSON"),
        (EMPTY, {"type": "ADDED"}, "the answer is malformed: Object missing required field `object`"),
        (EMPTY, {"type": "ERROR", "object": {"code": 500}}, "the watch ended with code 500"),
        (EMPTY, added(metadata=METADATA | {"name": "b"}), "the object is not the CarpNode a"),
        (EMPTY, added(metadata=METADATA | {"generation": 0}), "the CarpNode has no uid or no generation"),
        (EMPTY, added(spec=[]), "the answer is malformed: Expected `object`, got `array` - at `$.spec`"),
    ],
)
def test_a_malformed_carp_node_is_named(listed, event, fault):
    api, log = Mock(), Mock()
    api.request.return_value, api.stream.return_value = json.dumps(listed), [json.dumps(event) if event else "{"]
    Watcher(api, "a", Mock(), log).once()
    log.warning.assert_called_once_with(f"the API server sent something that cannot be read: {fault}")


@pytest.mark.parametrize("status", [403, 404])
def test_a_refused_list_is_logged_once(status):
    log = Mock()
    watcher = Watcher(Mock(request=Mock(side_effect=ApiError("no", status=status))), "a", Mock(), log)
    watcher.once()
    watcher.once()
    log.warning.assert_called_once_with("the CarpNode cannot be read: no")


@pytest.fixture
def ask(monkeypatch):
    control = MagicMock()
    monkeypatch.setattr(sidecar, "SidecarConnection", {"socket": control}.get)
    return control.__enter__.return_value.ask


@pytest.mark.parametrize(
    "answer, problems",
    [
        ({"problems": ["a", 1], "error": "b"}, ["a", "1"]),
        ({"problems": [], "error": "b"}, ["b"]),
        ({}, ["the sidecar refused"]),
    ],
)
def test_a_refusal_of_the_sidecar_has_its_most_detailed_reason(ask, answer, problems):
    ask.return_value = answer
    with pytest.raises(SidecarRefused) as refused:
        sidecar.handover("socket", "web", "10.0.0.2", force=True)
    assert (refused.value.problems, str(refused.value)) == (problems, "; ".join(problems))
    ask.assert_called_once_with(5, command="handover", group="web", to="10.0.0.2", force=True)


def test_a_reload_returns_the_groups_that_were_refused(ask):
    ask.return_value = {"ok": True, "result": {"refused": ["web"], "problems": ["why"]}}
    assert sidecar.reload("socket") == (["web"], ["why"])
    ask.assert_called_once_with(35, command="reload")


def render(**entry):
    node = watched_node("a", "uid", 1, {"groups": [{"name": "web"} | entry]}, {})
    return render_untrusted(node, {}, Settings("a", metrics_address="", probe_port=0))


def test_an_entry_without_its_keys_is_refused_with_the_reason():
    assert render()[1] == {"web": "the entry has no authentication"}
    assert render(authentication={"owner": "uid"})[1] == {"web": "the entry does not name its keys"}
