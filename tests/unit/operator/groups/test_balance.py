"""Masters are balanced over the nodes, and no rank changes when other groups or nodes come or go."""

from collections import Counter
from collections.abc import Iterable
from dataclasses import replace
from typing import Any

import pytest
from hypothesis import settings
from hypothesis import strategies as st
from hypothesis.stateful import RuleBasedStateMachine, initialize, rule

from carp_operator.controller.cache import Kind
from carp_operator.groups.plan.entries import refresh_entry
from carp_operator.kube.bodies import carp_node_body
from lab.fakes.service_world import ServiceWorld
from lab.fakes.world import Cluster


def orders(cluster: Cluster) -> dict[str, list[str]]:
    """The members of every group, best first, as the CarpNodes have them."""
    found = {name: cluster.entries(name) for name in cluster.objects[Kind.GROUP]}
    return {name: sorted(entries, key=lambda node: entries[node]["advskew"]) for name, entries in found.items()}


def shares(cluster: Cluster) -> list[int]:
    """Of how many groups each node is the best."""
    firsts = Counter(order[0] for order in orders(cluster).values())
    return sorted(firsts[node] for node in cluster.objects[Kind.NODE])


def create(cluster: Cluster, numbers: Iterable[int], **spec: Any) -> None:
    for number in numbers:
        cluster.apply_group(f"g{number}", f"10.77.0.{number + 50}", **spec)
    cluster.settle()


def test_thirty_groups_are_balanced_over_three_nodes() -> None:
    cluster = Cluster(checked=False)
    create(cluster, range(30))
    assert shares(cluster) == [10, 10, 10]
    pairs = Counter(tuple(order[:2]) for order in orders(cluster).values())
    assert sorted(pairs.values()) == [5] * 6, "the groups of a node that dies go to both of the others"
    before = orders(cluster)
    for number in [number for number in range(30) if before[f"g{number}"][0] == "b"][:4]:
        cluster.delete(Kind.GROUP, f"g{number}")
    cluster.restart()
    create(cluster, range(40, 44))
    assert [order[0] for name, order in orders(cluster).items() if name not in before] == ["b"] * 4, (
        "new groups fill the gap"
    )
    assert shares(cluster) == [10, 10, 10]


@pytest.mark.sampled(1)
@pytest.mark.parametrize("state", [{"cordoned": True}, {"maintenance": True}, {"ready": False}], ids=str)
def test_a_node_that_is_away_for_a_while_keeps_its_share(state: dict[str, Any]) -> None:
    """Ranks are for good. Until the node is back, the second best of its groups serve, and they are spread too."""
    cluster = Cluster(checked=False)
    cluster.settle()
    cluster.add_node("a", **state)
    create(cluster, range(30))
    assert shares(cluster) == [10, 10, 10]


@pytest.mark.slow
def test_groups_created_before_the_agents_report_are_balanced() -> None:
    """Somebody applies the chart and the groups together, and the agents report one after the other."""
    cluster = Cluster(checked=False)
    for agent in cluster.agents.values():
        agent.reporting = False
    create(cluster, range(30))
    for agent in cluster.agents.values():
        agent.reporting = True
        cluster.restart()
        cluster.settle()
    assert shares(cluster) == [10, 10, 10]


def test_nodes_without_an_agent_have_no_share() -> None:
    """The DaemonSet of the chart may run on some nodes only."""
    cluster = Cluster("abcdefgh", checked=False)
    for name in "defgh":
        cluster.agents[name].reporting = False
    create(cluster, range(30))
    assert shares(cluster)[:5] == [0] * 5
    assert shares(cluster)[5] >= 9


@pytest.mark.slow
def test_a_machine_that_replaces_another_takes_its_ranks() -> None:
    """A cluster whose machines are replaced one by one, as at every upgrade with Cluster API, stays balanced."""
    cluster = Cluster(checked=False)
    create(cluster, range(30))
    for number, name in enumerate("abc", 4):
        cluster.delete(Kind.NODE, name)
        del cluster.agents[name]
        cluster.settle()
        cluster.add_node(f"new-{name}", f"10.77.0.{number}")
        cluster.settle()
    assert shares(cluster) == [10, 10, 10]


def test_balancing_counts_groups_with_selectors_and_priorities() -> None:
    cluster = Cluster(checked=False)
    create(cluster, range(4), priorities=[{"node": "a", "priority": 200}])
    cluster.add_node("b", labels={"edge": "yes"})
    create(cluster, range(4, 8), nodeSelector={"matchLabels": {"edge": "yes"}})
    create(cluster, range(8, 12))
    assert shares(cluster) == [4, 4, 4]
    assert {orders(cluster)[f"g{number}"][0] for number in range(8, 12)} == {"c"}


def test_two_operators_that_act_at_once_agree_on_the_ranks_and_undo_what_people_change() -> None:
    """One that has lost its lease may still write, and has given a new group other ranks."""
    cluster = Cluster(checked=False)
    cluster.settle()
    cluster.apply_group("web")
    first = cluster.reconcile(lambda kind, _: kind is Kind.CARP_NODE).carp_nodes
    ranks = {write.name: write.groups[0]["advskew"] for write in first}
    other = dict(zip(ranks, [*list(ranks.values())[1:], next(iter(ranks.values()))], strict=True))
    for write in first:
        entry = write.groups[0] | {"advskew": other[write.name]}
        stamped = refresh_entry(entry | {"demotion": 1}, 0, entry["authentication"]["owner"], None)
        cluster.put(Kind.CARP_NODE, carp_node_body(replace(write, groups=(stamped,))))
    cluster.settle()
    assert {node: entry["advskew"] for node, entry in cluster.entries("web").items()} == other
    entry = cluster.entries("web")["a"]
    cluster.put(Kind.CARP_NODE, {"metadata": {"name": "a"}, "spec": {"groups": [entry | {"advskew": 7}]}})
    cluster.settle()
    assert cluster.entries("web")["a"] == entry


class Crowd(RuleBasedStateMachine):
    """Groups, nodes and operators come and go."""

    @initialize()
    def begin(self) -> None:
        self.cluster = Cluster("abc", checked=False)
        self.created = 0
        self.joined = 3

    def settle(self) -> None:
        """Who is a member of a group before and after has the same rank in it."""
        before = {name: self.cluster.entries(name) for name in self.cluster.objects[Kind.GROUP]}
        self.cluster.settle()
        for name, entries in before.items():
            after = self.cluster.entries(name)
            ranks = [entry["advskew"] for entry in after.values()]
            assert len(set(ranks)) == len(ranks)
            assert all(after[node]["advskew"] == entry["advskew"] for node, entry in entries.items() if node in after)

    @rule(number=st.integers(1, 4), restart=st.booleans())
    def groups_come(self, number: int, restart: bool) -> None:
        self.settle()
        if restart:
            self.cluster.restart()
        before = Counter(order[0] for order in orders(self.cluster).values())
        for _ in range(number):
            self.created += 1
            self.cluster.apply_group(
                f"g{self.created}",
                f"10.77.{self.created // 200 + 1}.{self.created % 200 + 1}",
                interface={"name": "eth0"},
            )
        self.settle()
        nodes = self.cluster.objects[Kind.NODE]
        for _ in range(number):
            before[min(nodes, key=lambda node: before[node])] += 1
        assert shares(self.cluster) == sorted(before[node] for node in nodes), "each went to the node with the fewest"

    @rule(data=st.data())
    def a_group_goes(self, data: st.DataObject) -> None:
        if names := sorted(self.cluster.objects[Kind.GROUP]):
            self.cluster.delete(Kind.GROUP, data.draw(st.sampled_from(names)))
            self.settle()

    @rule()
    def a_node_comes(self) -> None:
        self.joined += 1
        self.cluster.add_node(f"n{self.joined}", f"10.77.0.{self.joined}")
        self.settle()

    @rule(data=st.data())
    def a_node_goes(self, data: st.DataObject) -> None:
        if len(names := sorted(self.cluster.objects[Kind.NODE])) > 2:
            name = data.draw(st.sampled_from(names))
            self.cluster.delete(Kind.NODE, name)
            del self.cluster.agents[name]
            self.settle()


TestCrowd = pytest.mark.slow(Crowd.TestCase)
TestCrowd.settings = settings(max_examples=settings().max_examples // 8, stateful_step_count=12)


def test_groups_of_a_sync_group_have_the_same_ranks() -> None:
    """Also when the ranks of the oldest change, and when a group joins that had ranks of its own."""
    cluster = Cluster(checked=False)
    create(cluster, range(6))
    for number in (4, 1):
        cluster.apply_group(f"g{number}", f"10.77.0.{number + 50}", syncGroup="gateway")
        cluster.settle()

    def ranks(name: str) -> dict[str, int]:
        return {node: entry["advskew"] for node, entry in cluster.entries(name).items()}

    assert ranks("g1") == ranks("g4")
    best = [{"node": "c", "priority": 255}, {"node": "b", "priority": 20}]
    cluster.apply_group("g1", "10.77.0.51", syncGroup="gateway", priorities=best)
    cluster.settle()
    assert ranks("g1") == ranks("g4")
    assert orders(cluster)["g4"][0] == "c"


def test_groups_with_fewer_members_than_nodes_are_balanced_too(monkeypatch):
    monkeypatch.setattr("carp_operator.groups.plan.continuity._SERVICE_GROUP_MEMBERS", 2)
    cluster = ServiceWorld(nodes="abcdef")
    cluster.pool("lan", "10.77.0.101-10.77.0.200")
    for number in range(6):
        cluster.service(f"web-{number}")
    cluster.rest()
    assert (shares(cluster), set(map(len, orders(cluster).values()))) == (6 * [1], {2})
