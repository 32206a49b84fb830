"""What `balance` and `describe` do with ``preferredNodes``."""

import json

import pytest

from unit.operator.cli.faults import Scene
from unit.operator.cli.samples import healthy
from unit.operator.fake_cluster import FakeApi, group, members, node, run, service

FAST = {"matchLabels": {"uplink": "fast"}}
FIRST = {"preference": 1}


def preferring(name, master, spec=(), **changes):
    return group(name, *members(master, **changes), spec={"preferredNodes": [FAST], **dict(spec)})


def targets(*groups, only=()):
    rows = run(FakeApi(*groups), "balance", "--dry-run", *only)[1].splitlines()
    assert rows[0].startswith("GROUP"), rows
    return sorted(row.split()[-1] for row in rows[1:])


def test_balance_returns_groups_to_the_preferred_nodes_in_equal_shares():
    groups = [preferring(f"g{number}", "node-a", node_b=FIRST, node_c=FIRST) for number in range(4)]
    assert targets(*groups) == ["node-b", "node-b", "node-c", "node-c"]


def test_balance_returns_a_group_to_a_preferred_node_that_has_more_groups():
    groups = [preferring(f"g{number}", "node-b", node_b=FIRST) for number in range(3)]
    assert run(FakeApi(*groups), "balance")[1] == "the groups are balanced\n"
    assert targets(*groups, preferring("away", "node-a", node_b=FIRST)) == ["node-b"]


@pytest.mark.parametrize("fault", [{"ready": False}, {"demotion": 100}, {"fitness": "Failing"}], ids=str)
def test_balance_takes_the_second_choice_if_the_first_cannot_serve(fault):
    assert targets(preferring("web", "node-a", node_b=FIRST | fault, node_c={"preference": 2})) == ["node-c"]
    out = run(FakeApi(preferring("web", "node-a", node_b=FIRST | fault)), "balance")[1]
    assert out.endswith("web: no preferred member can take it now\n")


def test_balance_distributes_groups_over_the_fallback_while_no_preferred_node_serves():
    groups = [preferring(f"g{number}", "node-a", node_b=FIRST | {"ready": False}) for number in range(2)]
    assert targets(*groups) == ["node-c"]


def test_balance_puts_an_explicit_priority_first():
    spec = {"priorities": [{"node": "node-c", "priority": 223}]}
    assert targets(preferring("web", "node-a", spec, node_b=FIRST)) == ["node-c"]


def test_balance_returns_a_group_whose_preemption_is_suspended_to_the_member_that_would_preempt():
    spec = {"preemption": {"enabled": True}}
    changes = {"node_b": FIRST, "node_c": FIRST}
    groups = [preferring(f"g{number}", "node-a", spec, **changes) for number in range(2)]
    assert targets(*groups) == ["node-b", "node-b"]
    groups = [preferring(f"g{number}", "node-b", spec, **changes) for number in range(2)]
    assert run(FakeApi(*groups), "balance")[1].endswith("preemption would move it back\n")


def test_describe_shows_the_selectors_and_the_preferred_members():
    spec = {"preferredNodes": [FAST, {"matchExpressions": [{"key": "edge", "operator": "Exists"}]}]}
    api = healthy(preferring("web", "node-a", spec, node_a=FIRST, node_b={"preference": 2}))
    lines = [" ".join(line.split()) for line in run(api, "describe", "web")[1].splitlines()]
    assert "Prefers: nodes with uplink=fast, then nodes with edge" in lines
    assert [line.split()[0] for line in lines if "preferred (choice 2)" in line] == ["node-b"]
    document = json.loads(run(api, "describe", "web", "-o", "json")[1])
    assert document["preferredNodes"] == ["uplink=fast", "edge"]
    assert [one.get("preference") for one in document["members"]] == [1, 2, None]
    assert "refer" not in run(api, "describe", "intranet")[1]


def test_describe_shows_the_preference_of_a_pool():
    spec = {"addresses": ["10.0.0.200"], "group": {"preferredNodes": [FAST]}}
    api = healthy({"kind": "CarpPool", "metadata": {"name": "lan"}, "spec": spec})
    assert "nodes with uplink=fast" in run(api, "describe", "lan")[1]
    assert json.loads(run(api, "describe", "lan", "-o", "json")[1])["preferredNodes"] == ["uplink=fast"]


IN_POOL = {"metadata": {"labels": {"kubecarp.io/pool": "lan"}}}


def pool(**settings):
    spec = {"addresses": ["10.0.0.200"], "group": {"preferredNodes": [FAST], **settings}}
    return {"kind": "CarpPool", "metadata": {"name": "lan"}, "spec": spec}


def away_from_its_preferred_node():
    spec = {"preferredNodes": [FAST]}
    return group("lan-1", *members(node_b=FIRST), addresses=("10.0.0.200",), spec=spec, **IN_POOL)


def words(api, *argv):
    return " ".join(run(api, *argv)[1].split())


def test_an_address_away_from_its_preferred_node_gets_a_note():
    api = healthy(away_from_its_preferred_node())
    assert run(api, "status", "--check")[0] == 0
    api.put(pool())
    for command in ["status"], ["describe", "lan-1"], ["describe", "lan"]:
        assert words(api, *command).count("`kubectl carp balance carppool/lan` moves it") == 1


@pytest.mark.parametrize(
    "spec, changes, command",
    [
        ({}, {"node_b": FIRST}, "balance web"),
        ({"authentication": {"mode": "Compatible"}}, {"node_b": FIRST}, "handover web"),
        ({"authentication": {"mode": "Compatible"}}, {"node_c": FIRST}, ""),
        ({"preemption": {"enabled": True}}, {"node_b": FIRST}, "balance web"),
        ({}, {"node_a": FIRST, "node_b": FIRST}, ""),
        ({}, {"node_b": FIRST | {"fitness": "Failing"}}, ""),
        ({}, {}, ""),
    ],
)
def test_the_note_appears_only_if_a_command_would_help(spec, changes, command):
    text = words(healthy(preferring("web", "node-a", spec, **changes)), "status")
    assert ("NotPreferred" in text, f"`kubectl carp {command}`" in text) == (bool(command), bool(command))


@pytest.mark.parametrize(
    "spec, changes, moves",
    [
        ({}, {}, True),
        ({}, {"node_b": {"fitness": "Failing"}}, False),
        ({"preferredNodes": [FAST]}, {"node_a": FIRST}, False),
        ({"preemption": {"enabled": True}}, {}, False),
        ({"authentication": {"mode": "Compatible"}}, {}, False),
    ],
)
def test_the_note_agrees_with_balance_in_a_sync_group(spec, changes, moves):
    together = {"syncGroup": "edge"}
    other = group("mail", *members(**changes), spec=together | spec)
    api = healthy(preferring("web", "node-a", together, node_b=FIRST), other)
    assert ("node-b" in words(api, "balance", "--dry-run", "web")) == moves
    assert ("NotPreferred" in words(api, "status", "web")) == moves


def test_describe_says_which_nodes_match_the_preference_of_a_pool():
    api = healthy(pool())
    assert "Matching: no node; correct `preferredNodes`, or label a node" in words(api, "describe", "lan")
    for name, labels in ("node-a", {"edge": "yes"}), ("node-b", {"uplink": "fast"}), ("node-c", {"uplink": "fast"}):
        body = node(name)
        body["metadata"]["labels"] = labels
        api.put(body)
    assert "Matching: node-b and node-c" in words(api, "describe", "lan")
    edge = {"matchLabels": {"edge": "yes"}}
    api.put(pool(preferredNodes=[edge, FAST, {}]))
    assert "Matching: node-a, then node-b and node-c, then no node" in words(api, "describe", "lan")
    api.put(pool(nodeSelector=edge))
    assert "Matching: no node that `nodeSelector` allows;" in words(api, "describe", "lan")
    api.forbidden.add("/api/v1/nodes")
    assert "Matching" not in words(api, "describe", "lan")


@pytest.mark.parametrize("word", ["lan", "carppool/lan", "lan-1", "default/web", "10.0.0.200"])
def test_balance_moves_only_what_is_named(word):
    others = group("api", *members()), group("intranet", *members())
    bodies = pool(), away_from_its_preferred_node(), service("web", "10.0.0.200"), *others
    assert targets(*bodies) == ["node-b", "node-c"]
    assert targets(*bodies, only=[word]) == ["node-b"]


def test_balance_explains_only_what_is_named():
    api = FakeApi(pool(), preferring("web", "node-a", node_a=FIRST), group("x", *members()), group("y", *members()))
    assert run(api, "balance", "web") == (0, "the groups are balanced\n", "")
    assert run(api, "balance", "lan") == (0, "no group has a master, so nothing can move\n", "")
    assert run(api, "balance", "wbe") == (1, "", "kubectl carp: there is no CarpGroup wbe; did you mean web?\n")
    assert not api.written


def test_a_preference_that_no_node_matches_is_a_note():
    api = healthy(preferring("web", "node-a"))
    assert run(api, "status", "--check")[0] == 0
    assert "`preferredNodes` matches no node" in words(api, "status")
    assert "matches no node" not in words(healthy(preferring("web", "node-a", node_a=FIRST)), "status")

    scene = Scene()
    scene.pool("lan", "10.77.0.200", group={"preferredNodes": [FAST]})
    scene.wait()
    assert run(scene.api(), "status", "--check")[0] == 0
    text = words(scene.api(), "status")
    assert ("pool lan needs attention" in text, text.count("preferredNodes` matches no node")) == (True, 1)
