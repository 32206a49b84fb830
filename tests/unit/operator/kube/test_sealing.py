"""Keys on their way to the nodes: each node gets those of its groups, and can decrypt no other."""

import base64
import json

import pytest

from carp_agent.apply.key_pair import open_untrusted
from carp_common.documents.sealed_keys import sealing_context
from carp_common.objects.node import NO_KEYS, SealedKeys
from carp_operator.api.names import key_ring_name
from carp_operator.controller.cache import Kind
from carp_operator.groups.plan.keys import NodeKeys
from carp_operator.kube.sealing import seal
from lab.fakes.world import Cluster
from lab.kube.sealing import PRIVATE_KEY, PUBLIC_KEY

KEYS = NodeKeys(
    PUBLIC_KEY, {("uid-web", "key-1"): b"secret", ("uid-web", "key-2"): b"newer", ("uid-mail", "key-1"): b"other"}
)


def sent(cluster: Cluster, node: str) -> tuple[str, int]:
    """For which public key the keys of a node were encrypted, and how many they are."""
    public_key, keys = json.loads(cluster.objects[Kind.CARP_NODE][node]["spec"]["keys"]["sealed"])
    return public_key, len(keys)


def test_a_node_gets_the_keys_of_its_groups_alone() -> None:
    cluster = Cluster()
    cluster.add_node("b", labels={"zone": "west"})
    cluster.apply_group("web", "10.77.0.100")
    cluster.apply_group("mail", "10.77.0.101", nodeSelector={"matchLabels": {"zone": "west"}})
    cluster.settle()
    assert {node: sent(cluster, node)[1] for node in "abc"} == {"a": 1, "b": 2, "c": 1}


def test_a_node_with_another_key_pair_gets_its_keys_again() -> None:
    """Its disk was replaced."""
    cluster = Cluster()
    cluster.apply_group("web")
    cluster.settle()
    cluster.agents["a"].public_key = "another one"
    cluster.settle()
    assert [sent(cluster, node)[0] for node in "ab"] == ["another one", "public key of b"]


def test_the_keys_open_on_their_node_alone() -> None:
    sealed = seal("a", KEYS, NO_KEYS).sealed
    assert open_untrusted(PRIVATE_KEY, sealing_context("a").decode(), sealed) == {
        name: key.decode() for name, key in KEYS.keys.items()
    }
    assert open_untrusted(PRIVATE_KEY, sealing_context("b").decode(), sealed) == {}


def test_keys_that_have_not_changed_are_not_encrypted_again() -> None:
    known = seal("a", KEYS, NO_KEYS)
    assert seal("a", KEYS, known) is known
    fewer = NodeKeys(PUBLIC_KEY, {("uid-web", "key-1"): b"secret"})
    another = NodeKeys(PUBLIC_KEY[::-1], KEYS.keys)
    assert len({known.version, fewer.version, another.version}) == 3


def test_a_key_that_a_person_changed_reaches_all_members_at_once() -> None:
    """Members with different keys would all become master."""
    cluster = Cluster()
    cluster.apply_group("web")
    cluster.settle()
    name = key_ring_name("web")
    ring = cluster.objects[Kind.SECRET][name]
    cluster.put(Kind.SECRET, ring | {"data": ring["data"] | {"key-1": base64.b64encode(b"ab" * 32).decode()}})
    cluster.settle()
    assert {agent.keys["web"][0] for agent in cluster.agents.values()} == {"ab" * 32}


def test_a_key_that_is_no_text_stops_nothing() -> None:
    """A person put random bytes into the Secret. The sidecars refuse them."""
    assert seal("a", NodeKeys(PUBLIC_KEY, {("uid-web", "key-1"): b"\xff"}), NO_KEYS).sealed


@pytest.mark.parametrize("public_key", ["", "nonsense", "AAAA", "A" * 43 + "="])
def test_an_invalid_public_key_gets_nothing(public_key: str) -> None:
    """The last one has 32 bytes, all zero: with it, everybody could decrypt the keys."""
    keys = NodeKeys(public_key, KEYS.keys)
    assert seal("a", keys, NO_KEYS) == SealedKeys(keys.version, "")
