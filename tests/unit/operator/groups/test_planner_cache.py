"""The planner's cache only saves time: a planner with the same history and no cache makes the same plan.

``SEEDS=1000`` tries more sequences of changes.
"""

import copy
import dataclasses
import os
import random

import pytest

from carp_operator.api.group import format_time
from carp_operator.controller.cache import Kind
from carp_operator.groups.history import GroupHistory
from carp_operator.groups.planner import Planner
from carp_operator.groups.world import Changes
from lab.fakes.world import Cluster

SEEDS = range(int(os.environ.get("SEEDS", "12")))
STEPS = 60
NODES = "abcd"
ADDRESSES = {"web": "10.77.0.100", "db": "10.77.0.101"}
SPECS = [
    {},
    {"vhid": 1},
    {"syncGroup": "both"},
    {"peers": {"mode": "Unicast"}},
    {"interface": {"name": "eth7"}},
    {"nodeSelector": {"matchLabels": {"edge": "yes"}}},
    {"priorities": [{"node": "a", "priority": 200}, {"node": "b", "priority": 0}, {"node": "d", "priority": 9}]},
]


class ComparingPlanner(Planner):
    """Compares each plan with that of a new planner, which gets a copy of the history except for ``lost_field``."""

    def __init__(self, lost_field):
        super().__init__(self.make_key)
        self.lost_field = lost_field
        self.plans = 0

    def make_key(self, mode):
        return f"{self.plans:064x}".encode()

    def plan(self, world, changes, now):
        self.plans += 1
        history = copy.deepcopy(self.history)
        if self.lost_field:
            for group in history.groups.values():
                setattr(group, self.lost_field, getattr(GroupHistory(), self.lost_field))
        everything = Changes(groups=set(world.groups), nodes=set(world.nodes))
        uncached = Planner(self.make_key, history=history).plan(world, everything, now)
        plan = super().plan(world, changes, now)
        assert plan == uncached, "the cache has changed the plan"
        return plan


class Scenario:
    """Users and nodes act at random, watches lag, and some writes of the operator are lost."""

    def __init__(self, seed, lost_field=None):
        self.dice = random.Random(seed)
        self.cluster = Cluster(checked=False)
        self.cluster.planner = ComparingPlanner(lost_field)

    def run(self):
        cluster, dice = self.cluster, self.dice
        for group, address in ADDRESSES.items():
            cluster.apply_group(group, address)
        cluster.settle()
        actions = [self.edit_group, self.delete_object, self.edit_node, self.change_host, self.rotate_key]
        actions += 2 * [self.request_handover, self.take_over, self.report_problem, self.follow]
        for _ in range(STEPS):
            dice.choice(actions)(dice.choice(list(ADDRESSES)), dice.choice(list(cluster.agents.values())))
            cluster.now += dice.choice([0, 0, 1, 3, 20])
            cluster.lagging = dice.random() < 0.1
            cluster.reconcile(lambda _kind, _name: dice.random() < 0.1)

    def edit_group(self, group, agent):
        address = self.dice.choice([ADDRESSES[group], "10.77.0.102"])
        self.cluster.apply_group(group, address, **self.dice.choice(SPECS))

    def delete_object(self, group, agent):
        kind, name = self.dice.choice(
            [
                (Kind.GROUP, group),
                (Kind.SECRET, f"kubecarp-key-{group}"),
                (Kind.CARP_NODE, agent.name),
                (Kind.NODE, agent.name),
            ]
        )
        if name in self.cluster.objects[kind]:
            self.cluster.delete(kind, name)

    def edit_node(self, group, agent):
        name = self.dice.choice(NODES)
        state = self.dice.choice([{}, {"ready": False}, {"maintenance": True}, {"labels": {"edge": "yes"}}])
        self.cluster.add_node(name, f"10.77.0.{NODES.index(name) + 1}", **state)

    def change_host(self, group, agent):
        fault = self.dice.choice(["", "", "sidecar", "link"])
        agent.up = fault != "sidecar"
        agent.interfaces = [agent.interfaces[0] | {"state": "Down" if fault == "link" else "Up"}]
        agent.report()

    def annotate(self, group, annotations):
        if body := self.cluster.objects[Kind.GROUP].get(group):
            self.cluster.put(Kind.GROUP, body | {"metadata": {"name": group, "annotations": annotations}})

    def rotate_key(self, group, agent):
        self.annotate(group, {"kubecarp.io/rotate-key": self.cluster.time})

    def request_handover(self, group, agent):
        requested_at = format_time(self.cluster.now - self.dice.choice([0, 10]))
        successor = self.dice.choice(["", agent.name])
        self.annotate(group, {"kubecarp.io/handover": requested_at, "kubecarp.io/handover-to": successor})

    def take_over(self, group, agent):
        if group in agent.running:
            agent.set_state(group, self.dice.choice(["Master", "Master", "Backup"]))
            agent.report()

    def report_problem(self, group, agent):
        problems = [{}, {"authenticationFailed": True}, {"fitness": "Failing"}, {"interfaceState": "Down"}]
        if request := agent.running.get(group, {}).get("handover"):
            problems = [{"handover": {"id": request["id"], "result": "Refused", "message": "no backup"}}]
        agent.seen[group] = self.dice.choice(problems)
        agent.report()

    def follow(self, group, agent):
        self.cluster.elect()
        for member in self.cluster.agents.values():
            member.follow()
            member.report()


def check_plans(seeds, lost_field=None):
    for seed in seeds:
        Scenario(seed, lost_field).run()


@pytest.mark.sampled(3)
@pytest.mark.parametrize("seed", SEEDS)
def test_dropping_the_cache_changes_no_plan(seed):
    check_plans([seed])


@pytest.mark.slow
@pytest.mark.parametrize("field", [field.name for field in dataclasses.fields(GroupHistory)])
def test_dropping_a_field_of_the_history_with_the_cache_changes_a_plan(field):
    """So each field belongs into the history, and the test above would notice it in the cache."""
    with pytest.raises(AssertionError, match="the cache has changed the plan"):
        check_plans(SEEDS, field)
