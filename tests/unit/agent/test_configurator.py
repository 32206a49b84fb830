"""Applying a configuration when decrypting the keys, writing the file or reloading fails."""

import json
import stat
import threading
from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from carp_agent import files
from carp_agent.apply.configurator import Configurator
from carp_agent.apply.document import KeyName, Settings
from carp_agent.carpnode import CarpNode
from carp_agent.sidecar.client import reload
from lab.fakes.watched import watched_node
from lab.kube.sealing import seal_keys, write_private_key
from unit.agent.fake_api import group
from unit.agent.fake_sidecar import FakeSidecar
from unit.agent.tls_server import wait_for

KEYS = {(f"uid-{name}", "key-1"): "11" * 32 for name in ("intranet", "uplink")}


class World:
    def __init__(self, folder: Path, sidecar: FakeSidecar) -> None:
        self.sidecar, self.path = sidecar, folder / "sidecar.json"
        write_private_key(self.path)
        self.configurator = Configurator(
            Settings("a", metrics_address="", probe_port=0), str(self.path), str(sidecar.socket_path)
        )

    @property
    def running(self) -> dict[str, Any]:
        config: dict[str, Any] = self.sidecar.daemon.document["config"]
        return config

    @property
    def document(self) -> dict[str, Any]:
        found: dict[str, Any] = json.loads(self.path.read_bytes())
        return found


@pytest.fixture
def world(tmp_path: Path) -> Iterator[World]:
    with FakeSidecar(tmp_path) as sidecar:
        sidecar.start()
        yield World(tmp_path, sidecar)


def node(*groups: dict[str, Any], generation: int = 1, keys: Mapping[KeyName, str] = KEYS) -> CarpNode:
    return watched_node("a", "uid", generation, {"groups": list(groups), "keys": seal_keys("a", keys)}, {})


def test_an_unchanged_configuration_is_not_applied_again(world: World) -> None:
    first = world.configurator.apply(node(group()), world.running)
    assert (first.problems, first.reloaded) == ((), True)
    again = world.configurator.apply(node(group()), world.running)
    assert (again.problems, again.reloaded) == ((), False)
    assert world.sidecar.daemon.calls == [("reload",)]


def test_a_sidecar_that_missed_a_configuration_is_reloaded(world: World) -> None:
    world.configurator.apply(node(group()), world.running)
    world.running["generation"] = 0
    assert world.configurator.apply(node(group()), world.running).reloaded
    world.running["loaded"] = "2000-01-01T00:00:00Z"
    assert world.configurator.apply(node(group()), world.running).reloaded
    world.running["loaded"] = "nonsense"
    assert world.configurator.apply(node(group()), world.running).reloaded


def test_the_configuration_is_written_once_its_folder_exists(world: World, tmp_path: Path) -> None:
    folder = tmp_path / "agent"
    configurator = Configurator(
        Settings("a", metrics_address="", probe_port=0), str(folder / "sidecar.json"), str(world.sidecar.socket_path)
    )
    outcome = configurator.apply(node(group()), None)
    assert "does not exist; the sidecar makes it when it starts" in outcome.problems[0]
    folder.mkdir()
    outcome = configurator.apply(node(group()), None)
    assert outcome.problems == ("group[intranet]: the operator has not sent the key of the group to this node yet",), (
        "a new key pair"
    )
    public_key = configurator.key_chain.public_key
    keys = seal_keys("a", KEYS, public_key)
    assert configurator.apply(watched_node("a", "uid", 2, {"groups": [group()], "keys": keys}, {}), None).problems == ()
    assert stat.S_IMODE((folder / "private.key").stat().st_mode) == 0o600


def test_a_refused_first_configuration_leaves_no_file(world: World) -> None:
    world.sidecar.daemon.problems = ["no"]
    outcome = world.configurator.apply(node(group()), world.running)
    assert (outcome.problems, outcome.refused) == (("no",), True)
    assert not world.path.exists(), "a sidecar that starts now must not find it"
    world.sidecar.daemon.problems = []
    assert world.configurator.apply(node(group(), keys={("uid-intranet", "key-1"): "22" * 32}), world.running).reloaded
    assert world.document["group"][0]["authentication"]["key"] == "22" * 32, "a refusal may have been for its key"


def test_a_rejected_group_keeps_its_previous_entry_in_the_file(world: World) -> None:
    world.configurator.apply(node(group(), group("uplink", vhid=2)), world.running)
    world.sidecar.daemon.document["config"] |= {"refused": ["uplink"], "problems": ["group[uplink].vhid: is 300"]}
    outcome = world.configurator.apply(node(group(vhid=3), group("uplink", vhid=300), generation=2), world.running)
    assert (outcome.problems, outcome.reloaded, outcome.refused) == (("group[uplink].vhid: is 300",), True, True)
    assert {one["name"]: one["vhid"] for one in world.document["group"]} == {"intranet": 3, "uplink": 2}
    assert world.document["generation"] == 2


def test_a_refusal_is_reported_even_if_the_file_cannot_be_restored(
    world: World, monkeypatch: pytest.MonkeyPatch
) -> None:
    world.sidecar.daemon.problems = ["no"]

    def broken(_path: str) -> None:
        raise OSError(5, "Input/output error")

    monkeypatch.setattr(files, "remove", lambda path: broken(path) if path == str(world.path) else None)
    assert world.configurator.apply(node(group()), world.running).refused


def test_a_reload_that_times_out_is_reported_as_a_problem(world: World, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("carp_agent.sidecar.client.reload", partial(reload, timeout_s=0.0))
    may_answer = threading.Event()
    world.sidecar.do(lambda: may_answer.wait(30))
    outcome = world.configurator.apply(node(group()), world.running)
    may_answer.set()
    assert outcome.problems == ("the sidecar did not answer within 0 s",)
    wait_for(lambda: world.sidecar.daemon.calls, "the sidecar has heard it all the same")
    world.sidecar.stop()
    assert world.configurator.apply(node(group(advskew=1), generation=2), None).problems == ()


def test_a_group_that_was_deleted_and_created_again_has_new_keys_with_the_old_names(world: World) -> None:
    """``kubectl replace --force`` does both within a moment, and an agent may see only the result."""
    world.configurator.apply(node(group()), world.running)
    again = group(authentication=group()["authentication"] | {"owner": "second"})
    world.configurator.apply(node(again, generation=2, keys={("second", "key-1"): "22" * 32}), world.running)
    assert world.document["group"][0]["authentication"]["key"] == "22" * 32


def test_keys_for_another_node_cannot_be_decrypted(world: World) -> None:
    """An attacker who controls a node could copy the keys of other CarpNodes."""
    spec = {"groups": [group()], "keys": seal_keys("b", KEYS)}
    assert world.configurator.apply(watched_node("a", "uid", 1, spec, {}), world.running).problems
    assert not world.document["group"]


def test_keys_that_the_operator_does_not_send_any_more_are_forgotten(world: World) -> None:
    world.configurator.apply(node(group()), world.running)
    assert world.configurator.key_chain.open_untrusted(node(keys={})) == {}
    world.configurator.apply(None, world.running)
    assert world.document["generation"] == 0


@pytest.mark.parametrize(
    "keys, without_keys",
    [
        pytest.param(seal_keys("a", KEYS), set(), id="all keys"),
        pytest.param(seal_keys("a", {("uid-uplink", "key-1"): "11" * 32}), {"intranet"}, id="one Secret is missing"),
        pytest.param(None, {"intranet", "uplink"}, id="all Secrets are missing"),
        pytest.param(seal_keys("b", KEYS), set(), id="decryption fails"),
        pytest.param({"version": "1", "sealed": ""}, set(), id="the operator cannot use the public key"),
        pytest.param(seal_keys("a", dict.fromkeys(KEYS, "short")), set(), id="the keys are invalid"),
    ],
)
def test_a_key_that_was_not_sent_is_told_from_one_that_cannot_be_used(
    world: World, keys: object, without_keys: set[str]
) -> None:
    spec = {"groups": [group(), group("uplink")], "keys": keys}
    assert world.configurator.apply(watched_node("a", "uid", 1, spec, {}), world.running).without_keys == without_keys
