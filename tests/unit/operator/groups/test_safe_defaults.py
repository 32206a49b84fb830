"""A group that sets nothing but its addresses disturbs no router, loses no key and resets no connection."""

import base64
from unittest.mock import Mock

import pytest

from carp_operator.controller.cache import Kind
from carp_operator.controller.watch import refresh_api_servers
from lab.fakes.prebuilt import prebuilt
from lab.fakes.service_world import ServiceWorld
from unit.operator.cli.protected_cluster import CILIUM, ON

GATEWAY = "10.77.0.254"
SHARED_KEY = {"authentication": {"secretRef": {"name": "router"}}}
WAITS, QUICK = ("DeadTime", 1.0), ("Probe", 0.2)


@pytest.fixture
@prebuilt
def cluster():
    return ServiceWorld()


def report(cluster, field, *values):
    for agent, value in zip(cluster.agents.values(), values, strict=True):
        setattr(agent, field, value)
        agent.report()


def timing(cluster, name):
    cluster.rest()
    (config,) = (config for config in cluster.agents["a"].configs if config.name == name)
    return config.detection.value, config.advertisement_interval_s


@pytest.mark.parametrize(
    "spec, runs", [({}, False), ({"vhid": 7}, False), (SHARED_KEY, False), (SHARED_KEY | {"vhid": 7}, True)]
)
def test_a_group_gets_the_gateway_only_with_the_vhid_and_the_key_of_a_carp_router(cluster, spec, runs):
    report(cluster, "gateways", [], [GATEWAY], [GATEWAY])
    cluster.put(Kind.SECRET, {"metadata": {"name": "router"}, "data": {"key": base64.b64encode(b"9f" * 32).decode()}})
    cluster.apply_group("typo", GATEWAY, **spec)
    cluster.rest()
    assert bool(cluster.serving(GATEWAY)) == runs
    assert (f"{GATEWAY} is the default gateway of node b" in cluster.condition("typo", "Accepted")[2]) != runs


def test_a_group_that_exists_before_the_first_report_does_not_get_the_gateway():
    cluster = ServiceWorld(nodes=[])
    cluster.apply_group("typo", GATEWAY)
    cluster.add_node("a", "10.77.0.1")
    cluster.agents["a"].reporting = False
    cluster.settle()
    cluster.agents["a"].reporting = True
    report(cluster, "gateways", [GATEWAY])
    cluster.settle()
    assert (cluster.serving(GATEWAY), cluster.condition("typo", "Accepted")[1]) == ([], "NodeAddress")


def test_a_running_group_keeps_a_gateway_and_gets_no_new_one(cluster):
    cluster.apply_group("router", GATEWAY)
    cluster.apply_group("web", "10.77.0.100")
    cluster.rest()
    report(cluster, "gateways", *[[GATEWAY, "10.77.0.253"]] * 3)
    cluster.apply_group("web", "10.77.0.100", "10.77.0.253")
    cluster.begin()
    cluster.rest()
    assert [len(cluster.serving(address)) for address in (GATEWAY, "10.77.0.100", "10.77.0.253")] == [3, 3, 0]
    assert cluster.condition("router", "Accepted")[0] == "True"


@pytest.mark.parametrize(
    "has_owner, spec, keeps",
    [(False, {}, True), (True, {}, False), (False, {"authentication": {"mode": "Compatible"}}, False)],
    ids=["restored", "left by a deleted group", "of another mode"],
)
def test_a_restored_group_keeps_its_restored_key(cluster, has_owner, spec, keeps):
    cluster.apply_group("web")
    cluster.rest()
    secret, key = cluster.objects[Kind.SECRET]["kubecarp-key-web"], cluster.agents["a"].keys["web"]
    restored = ServiceWorld()
    restored.make_key = lambda _mode: b"password" if spec else b"ab" * 32
    restored.begin()
    metadata = {name: secret["metadata"][name] for name in ("name", "labels")}
    if has_owner:
        metadata["ownerReferences"] = [{"uid": "deleted"}]
    restored.put(Kind.SECRET, secret | {"metadata": metadata})
    restored.apply_group("web", **spec)
    restored.rest()
    assert (restored.agents["a"].keys["web"] == key) == keeps
    (owner,) = restored.objects[Kind.SECRET]["kubecarp-key-web"]["metadata"]["ownerReferences"]
    assert owner["uid"] == restored.objects[Kind.GROUP]["web"]["metadata"]["uid"]


def test_a_group_that_has_lost_its_subnet_keeps_its_vhid_to_itself(cluster):
    def use_prefix(prefix):
        interfaces = [
            [{"name": "eth0", "state": "Up", "addresses": [f"10.77.0.{number}/24", f"{prefix}::{number}/64"]}]
            for number in (1, 2, 3)
        ]
        report(cluster, "interfaces", *interfaces)
        cluster.rest()

    cluster.apply_group("six", "2001:db8:1::1000")
    use_prefix("2001:db8:1")
    for agent in cluster.agents.values():
        agent.seen["six"] = {"interface": "eth0"}
    use_prefix("2001:db8:2")
    cluster.apply_group("four", "10.77.0.100")
    cluster.rest()
    assert cluster.entries("six")
    assert cluster.status("four")["vhid"] != cluster.status("six")["vhid"]


@pytest.mark.parametrize(
    "detours, expected",
    [([CILIUM] * 3, WAITS), ([CILIUM, {}, {}], WAITS), ([CILIUM, ON, ON], QUICK), ([ON] * 3, QUICK), ([{}] * 3, QUICK)],
)
def test_groups_wait_if_most_nodes_have_cilium_alone(cluster, detours, expected):
    cluster.pool("lan", "10.77.0.200")
    cluster.service("shop")
    cluster.apply_group("web")
    cluster.rest()
    report(cluster, "detour", *detours)
    assert timing(cluster, "lan-1") == timing(cluster, "web") == expected


def test_the_address_of_the_api_waits_with_its_sync_group(cluster):
    report(cluster, "detour", *[CILIUM] * 3)
    cluster.apply_group("api", annotations={"kubecarp.io/api-address-checked": "true"}, syncGroup="front")
    assert timing(cluster, "api") == WAITS


async def test_a_group_stops_waiting_when_its_address_is_found_in_the_certificate_of_the_api(cluster):
    report(cluster, "detour", *[CILIUM] * 3)
    cluster.apply_group("api", "10.77.0.200")
    assert timing(cluster, "api") == WAITS
    await refresh_api_servers(Mock(get=lambda _: {}, certified_hosts=("10.77.0.200",)), cluster.cache)
    assert timing(cluster, "api") == QUICK


def test_groups_keep_waiting_while_no_detour_runs(cluster):
    cluster.apply_group("web")
    report(cluster, "detour", *[CILIUM] * 3)
    assert timing(cluster, "web") == WAITS
    assert cluster.status("web")["advertisementInterval"] == "1s"
    report(cluster, "detour", {}, {}, {})
    assert timing(cluster, "web") == WAITS
    report(cluster, "detour", ON, ON, ON)
    assert timing(cluster, "web") == QUICK


@pytest.mark.parametrize(
    "fields",
    [
        {"detection": "Probe"},
        {"suspicion": True},
        {"advertisementInterval": "200ms"},
        {"annotations": {"kubecarp.io/api-address-checked": "true"}},
    ],
    ids=str,
)
def test_a_group_with_its_own_timing_or_the_address_of_the_api_does_not_wait(cluster, fields):
    report(cluster, "detour", *[CILIUM] * 3)
    cluster.apply_group("web", **fields)
    assert timing(cluster, "web") == QUICK
