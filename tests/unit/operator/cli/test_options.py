"""What `-n` selects, and how suggested commands keep the user's options."""

import json

import pytest

from carp_operator.cli.access.session import Session
from carp_operator.cli.suggestions import with_options
from unit.operator.cli.samples import healthy
from unit.operator.fake_cluster import group, members, run, service


@pytest.fixture
def api():
    shop = service("web", "10.0.0.201")
    shop["metadata"]["namespace"] = "shop"
    groups = [group(f"lan-{number}", *members(), addresses=(f"10.0.0.20{number}",)) for number in (0, 1)]
    return healthy(*groups, group("web", *members()), service("web", "10.0.0.200"), shop)


@pytest.mark.parametrize(
    "words",
    ["describe -n shop web", "-n shop describe service/web", "describe shop/web --namespace=shop"],
)
def test_the_namespace_selects_a_service(api, words):
    assert json.loads(run(api, *words.split(), "-o", "json")[1])["name"] == "lan-1"


def test_a_command_that_writes_obeys_the_namespace(api):
    assert run(api, "handover", "-n", "other", "web", "--no-wait")[0] == 1
    assert run(api, "handover", "-n", "shop", "web", "--no-wait")[0] == 0
    assert [path.rpartition("/")[2] for path, _ in api.written] == ["lan-1"]


@pytest.mark.parametrize(
    "words",
    ["status", "balance", "reassign --all", "maintenance node-a on", "handover default/web", "handover 10.0.0.200"],
)
def test_a_namespace_that_would_limit_nothing_is_refused(api, words):
    code, _, err = run(api, *words.split(), "-n", "shop")
    assert (code, api.written, "leave -n out" in err) == (2, [], True)


@pytest.mark.parametrize(
    "text, expected",
    [
        ("`kubectl carp balance`", "`kubectl carp --context=a --server=b --operator-namespace=lb balance`"),
        ("`kubectl -n lb logs pod`", "`kubectl --context=a --server=b -n lb logs pod`"),
        ("`kubectl --server c apply -f FILE`", "`kubectl --context=a --server c apply -f FILE`"),
        ("`kubectl exec` failed", "`kubectl exec` failed"),
        ("`kubectl carp static-pod` writes it", "`kubectl carp static-pod` writes it"),
    ],
)
def test_a_suggested_command_gets_the_options_that_apply_to_it(text, expected):
    assert with_options(text, Session({"context": ("a",), "server": ("b",)}, namespace="lb")) == expected


@pytest.mark.parametrize("words", ["status", "status -o json", "describe web", "describe web -o yaml"])
def test_a_command_in_a_message_of_the_operator_gets_the_options(words):
    body = group("web", *members(), conditions={"Degraded": ("True", "NoBackup", "run `kubectl get nodes`")})
    out = " ".join(run(healthy(body), *words.split(), "--context", "staging")[1].split())
    assert "`kubectl --context=staging get nodes`" in out
    assert "`kubectl get nodes`" not in out
