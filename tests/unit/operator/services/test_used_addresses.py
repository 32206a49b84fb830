"""A pool skips an address that another machine has, and no Service ever shows it."""

import pytest

from carp_operator.controller.cache import Kind
from lab.fakes.service_world import ServiceWorld

FIRST, SECOND = "10.77.0.100", "10.77.0.101"
NAS = "02:00:00:00:00:09"


@pytest.fixture
def cluster():
    """The only address of the pool lan is that of a NAS."""
    made = ServiceWorld()
    made.other_machines[FIRST] = NAS
    made.pool("lan", FIRST)
    return made


def ever_shown(cluster, name):
    shown = set()
    for _ in range(8):
        cluster.work()
        shown.update(cluster.addresses(name))
    return shown


def skipped(cluster):
    return cluster.objects[Kind.POOL]["lan"]["status"].get("usedAddresses", [])


def test_a_pool_skips_the_address_for_good(cluster):
    cluster.service("web")
    assert ever_shown(cluster, "web") == set()
    assert skipped(cluster) == [{"address": FIRST, "mac": NAS}]
    reason, message = cluster.said("web")
    assert reason == "PoolExhausted"
    assert f"{FIRST}, which {NAS} had" in message

    cluster.other_machines.clear()  # The NAS reboots, and so does the operator.
    cluster.begin()
    cluster.pool("lan", FIRST, SECOND)
    cluster.service("db")
    assert ever_shown(cluster, "web") | ever_shown(cluster, "db") == {SECOND}
    assert cluster.serving(FIRST) == []


@pytest.mark.parametrize("name", ["a", "b", "c", "d"])
def test_a_service_gets_the_next_address_whichever_it_tries_first(cluster, name):
    cluster.pool("lan", FIRST, SECOND)
    cluster.service(name)
    assert ever_shown(cluster, name) == {SECOND}
    assert cluster.said(name) == ("Assigned", SECOND)


def test_a_service_that_asks_for_the_address_waits_and_is_told(cluster):
    cluster.pool("lan", FIRST, SECOND)
    cluster.service("web", loadBalancerIP=FIRST)
    assert ever_shown(cluster, "web") == set()
    cluster.now += 60
    assert ever_shown(cluster, "web") == set()
    reason, message = cluster.said("web")
    assert reason == "AddressInUse"
    assert message.startswith(f"{FIRST} is in use by {NAS}")
    cluster.other_machines.clear()
    assert ever_shown(cluster, "web") == {FIRST}
    assert skipped(cluster) == []


def test_a_service_keeps_the_address_that_its_former_load_balancer_still_serves(cluster):
    cluster.pool("lan", FIRST, SECOND)
    cluster.service("web", FIRST)
    assert ever_shown(cluster, "web") == {FIRST}
    assert cluster.said("web")[0] == "AddressInUse"
    cluster.other_machines.clear()
    cluster.rest()
    assert cluster.said("web") == ("Assigned", FIRST)


@pytest.mark.parametrize("remedy", ["setting", "status"])
def test_a_user_can_return_the_address_to_the_pool(cluster, remedy):
    cluster.service("web")
    cluster.rest()
    if remedy == "setting":
        cluster.pool("lan", FIRST, group={"takeUsedAddresses": True})
    else:
        cluster.other_machines.clear()
        cluster.write_status(Kind.POOL, "lan", cluster.objects[Kind.POOL]["lan"]["status"] | {"usedAddresses": []})
    assert ever_shown(cluster, "web") == {FIRST}
    assert skipped(cluster) == []


def test_a_service_waits_for_the_probes_but_not_for_dead_agents(cluster):
    cluster.other_machines.clear()
    for agent in cluster.agents.values():
        agent.reporting = False
    cluster.service("web")
    assert ever_shown(cluster, "web") == set()
    cluster.now += cluster.plan_services().again_in_s
    assert ever_shown(cluster, "web") == {FIRST}


def test_a_network_that_answers_for_every_address_fills_the_list_only_once(cluster, monkeypatch):
    monkeypatch.setattr("carp_operator.services.probes.MAX_USED_ADDRESSES", 2)
    cluster.other_machines |= {f"10.77.0.{number}": NAS for number in range(100, 110)}
    cluster.pool("lan", "10.77.0.100-109")
    cluster.service("web")
    cluster.rest()
    assert (cluster.addresses("web"), cluster.said("web")[0]) == ([], "AddressInUse")
    assert len(skipped(cluster)) == 2


def test_a_carp_group_names_the_machine_and_is_not_ready(cluster):
    cluster.apply_group("db", addresses=[SECOND, FIRST])
    cluster.settle()
    for kind, expected in ("Ready", ("False", "AddressNotHeld")), ("Degraded", ("True", "AddressTaken")):
        *state, message = cluster.condition("db", kind)
        assert tuple(state) == expected
        assert message.startswith(f"{FIRST} is in use by {NAS}")
        assert "spec.takeUsedAddresses" in message
