"""For which generation a group or a pool is Ready, and what keeps the newest one from running."""

import pytest

from carp_operator.controller.cache import Kind
from lab.fakes.manifests import condition
from lab.fakes.prebuilt import prebuilt
from lab.fakes.service_world import ServiceWorld
from lab.fakes.world import Cluster


def rollout_state(cluster, name="web", kind=Kind.GROUP):
    """The generation that is Ready, then each Stalled or Reconciling condition."""
    body = cluster.objects[kind][name]
    ready = condition(body, "Ready")
    rollout_conditions = [
        "{type} {reason}".format(**found)
        for found in body["status"]["conditions"]
        if found["type"] in ("Reconciling", "Stalled")
    ]
    return [ready["observedGeneration"] if ready["status"] == "True" else None, *rollout_conditions]


@pytest.fixture
@prebuilt
def cluster():
    made = Cluster()
    made.apply_group("web", "10.77.0.100")
    made.settle()
    return made


def test_ready_stays_at_the_generation_that_runs(cluster):
    cluster.apply_group("web", "10.77.0.100", "10.77.0.1")
    cluster.settle()
    assert rollout_state(cluster) == [1, "Stalled NodeAddress"]
    cluster.apply_group("web", "10.77.0.100", "10.77.0.101")
    cluster.restart()
    cluster.reconcile()
    assert rollout_state(cluster) == [1, "Reconciling Pending"]
    cluster.settle()
    assert rollout_state(cluster) == [3]


def test_a_change_waits_for_a_slow_backup_but_not_for_a_dead_one(cluster):
    backup = cluster.status("web")["successor"]
    cluster.agents[backup].reporting = False
    cluster.apply_group("web", "10.77.0.101")
    cluster.settle()
    assert rollout_state(cluster) == [1, "Reconciling Pending"]
    cluster.add_node(backup, ready=False)
    cluster.settle()
    assert rollout_state(cluster) == [2]


def test_a_change_waits_for_a_node_that_has_to_leave(cluster):
    leaving = cluster.status("web")["successor"]
    for name in cluster.agents.keys() - {leaving}:
        cluster.add_node(name, labels={"role": "edge"})
    cluster.agents[leaving].reporting = False
    cluster.apply_group("web", nodeSelector={"matchLabels": {"role": "edge"}})
    cluster.settle()
    assert rollout_state(cluster) == [1, "Reconciling Pending"]
    cluster.agents[leaving].reporting = True
    cluster.settle()
    assert rollout_state(cluster) == [2]


def test_a_cordon_begins_no_rollout(cluster):
    cluster.add_node("a", cordoned=True)
    cluster.reconcile()
    assert cluster.condition("web", "Programmed")[1] == "Pending"
    assert rollout_state(cluster) == [1]


def test_a_group_that_comes_before_the_agents_and_its_secret_is_not_stalled():
    cluster = Cluster()
    cluster.apply_group("web", authentication={"secretRef": {"name": "later"}})
    cluster.reconcile()
    assert rollout_state(cluster) == [None, "Reconciling NoEligibleNode"]
    cluster.settle()
    assert rollout_state(cluster) == [None, "Reconciling SecretNotFound"]


@pytest.mark.parametrize("typo", [{"interface": {"name": "eht0"}}, {"nodeSelector": {"matchLabels": {"role": "egde"}}}])
def test_a_pool_follows_its_groups(typo):
    world = ServiceWorld()
    world.pool("lan", "10.77.0.200")
    world.service("web")
    world.rest()
    world.begin()
    world.work()
    assert rollout_state(world, "lan", Kind.POOL) == [1]
    world.pool("lan", "10.77.0.200", group=typo)
    world.work()
    assert rollout_state(world, "lan", Kind.POOL)[0] != 2
    world.rest()
    assert rollout_state(world, "lan", Kind.POOL)[1:] == ["Stalled GroupRefused"]
    world.pool("lan", "10.77.0.200", group={"advertisementInterval": "300ms"})
    world.work()
    assert rollout_state(world, "lan", Kind.POOL)[1:] == ["Reconciling Pending"]
    world.rest()
    assert rollout_state(world, "lan", Kind.POOL) == [3]


@pytest.mark.parametrize("typo", [{"interface": {"name": "eht0"}}, {"nodeSelector": {"matchLabels": {"role": "egde"}}}])
def test_a_pool_shows_a_typing_error_before_its_first_service(typo):
    world = ServiceWorld()
    world.pool("lan", "10.77.0.200", group=typo)
    world.rest()
    assert rollout_state(world, "lan", Kind.POOL) == [None, "Stalled GroupRefused"]
    world.pool("lan", "10.77.0.254-255", "10.77.0.200", group={"network": {"routes": ["default via 10.77.0.254"]}})
    world.rest()
    assert rollout_state(world, "lan", Kind.POOL) == [2]


@pytest.mark.parametrize("status", [{}, None], ids=["installation", "upgrade"])
def test_a_pool_is_not_stalled_while_its_sidecars_start(status):
    world = ServiceWorld(nodes="a")
    agent = world.agents["a"]
    agent.up = False
    if status is not None:
        agent.reporting = False
        world.write_status(Kind.CARP_NODE, "a", status)
    world.pool("lan", "10.77.0.200", group={"interface": {"name": "eth0"}})
    world.service("web")
    world.rest()
    world.now += 20  # The first addresses wait for the reports of the nodes.
    world.rest()
    assert rollout_state(world, "lan", Kind.POOL) == [None, "Reconciling GroupRefused"]
    agent.up = agent.reporting = True
    world.rest()
    assert rollout_state(world, "lan", Kind.POOL) == [1]
