"""What becomes of Services whose pools, policies and groups change: they keep an address that works."""

from typing import Any

import pytest

from carp_operator.api.names import EXCLUDE_LABEL, POOL_LABEL
from carp_operator.controller.cache import Kind
from lab.fakes.prebuilt import prebuilt
from lab.fakes.service_world import ServiceWorld


@pytest.fixture
@prebuilt
def cluster() -> ServiceWorld:
    """Three nodes and a pool."""
    made = ServiceWorld()
    made.pool("lan", "10.77.0.200-10.77.0.210")
    return made


def checks(cluster: ServiceWorld) -> dict[str, list[int]]:
    """By address: the ports at which its group asks whether a pod is there."""
    groups = [group["spec"] for group in cluster.objects[Kind.GROUP].values()]
    return {
        address: [check["httpGet"]["port"] for check in group.get("healthChecks", ())]
        for group in groups
        for address in group["addresses"]
    }


def test_the_group_follows_the_policy_of_a_service(cluster: ServiceWorld) -> None:
    for name in "abcd":
        cluster.service(name)
    cluster.rest()
    (address,) = cluster.addresses("a")
    local: dict[str, Any] = {"externalTrafficPolicy": "Local", "healthCheckNodePort": 31000}
    for spec, ports in ((local, [31000]), (local | {"healthCheckNodePort": 32000}, [32000]), ({}, [])):
        cluster.service("a", **spec)
        cluster.rest()
        assert cluster.addresses("a") == [address]
        assert checks(cluster)[address] == ports
        assert sum(map(bool, checks(cluster).values())) == bool(ports), "the others share a group without a check"


def test_a_service_says_once_which_node_serves_it(cluster: ServiceWorld) -> None:
    def serving() -> str:
        return next(name for name, agent in cluster.agents.items() if agent.states["lan-1"]["state"] == "Master")

    cluster.service("web")
    cluster.rest()
    (address,) = cluster.addresses("web")
    first = serving()
    assert cluster.told == [("web", f"node {first} serves {address}")]
    cluster.begin()
    cluster.rest()
    assert len(cluster.told) == 1, "another operator repeats nothing"
    cluster.agents[first].up = False
    cluster.settle()
    cluster.rest()
    assert cluster.told[1:] == [("web", f"node {serving()} serves {address}, after {first}")]
    assert serving() != first


def test_a_reassigned_service_keeps_its_address_while_the_new_one_does_not_run(cluster: ServiceWorld) -> None:
    cluster.service("web")
    cluster.rest()
    before = cluster.addresses("web")
    cluster.delete(Kind.POOL, "lan")
    cluster.pool("wrong", "10.77.0.220", group={"interface": {"name": "eht0"}})
    cluster.reassign("web")
    cluster.rest()
    assert cluster.addresses("web") == before
    assert "3 nodes without an interface eht0" in cluster.said("web")[1]
    assert before[0] in checks(cluster)


def test_a_service_names_the_group_that_has_its_address_and_not_one_that_was_refused(cluster: ServiceWorld) -> None:
    for name in ("taken", "refused"):
        cluster.apply_group(name, "10.77.0.205")
        cluster.rest()
    cluster.service("web", annotations={"kubecarp.io/addresses": "10.77.0.205"})
    cluster.rest()
    assert "an address of CarpGroup taken" in cluster.said("web")[1]


def test_an_address_is_given_away_when_no_status_names_it_any_more(cluster: ServiceWorld) -> None:
    cluster.pool("lan", "10.77.0.200")
    cluster.service("first")
    cluster.rest()
    cluster.service("waits")
    cluster.pool("more", "10.77.0.210", autoAssign=False)
    cluster.service("first", annotations={"kubecarp.io/addresses": "10.77.0.210"})
    for _ in range(5):
        cluster.work()
        assert cluster.addresses("first") != cluster.addresses("waits")
    assert (cluster.addresses("first"), cluster.addresses("waits")) == (["10.77.0.210"], ["10.77.0.200"])


def test_no_group_is_made_only_to_spread_addresses_when_virtual_host_ids_are_rare() -> None:
    cluster = ServiceWorld(first_vhid=1, last_vhid=2)
    cluster.pool("lan", "10.77.0.200-10.77.0.210")
    for name in "abcdef":
        cluster.service(name)
        cluster.rest()
    assert all(map(cluster.addresses, "abcdef"))


def test_no_service_gets_the_address_of_a_node_without_an_agent(cluster: ServiceWorld) -> None:
    node = {
        "metadata": {"name": "windows"},
        "status": {"addresses": [{"type": "InternalIP", "address": "10.77.0.201"}]},
    }
    cluster.put(Kind.NODE, node)
    cluster.put(Kind.NODE, node, status=True)
    cluster.pool("lan", "10.77.0.201-10.77.0.202")
    cluster.service("a")
    cluster.service("b")
    cluster.rest()
    assert sorted([*cluster.addresses("a"), *cluster.addresses("b")]) == ["10.77.0.202"]


def test_services_keep_an_address_that_they_shared_with_metallb(cluster: ServiceWorld) -> None:
    shared = {"annotations": {"metallb.io/allow-shared-ip": "dns", "metallb.io/loadBalancerIPs": "10.77.0.205"}}
    cluster.service("tcp", "10.77.0.205", ports=[{"port": 53}], **shared)
    cluster.service("udp", "10.77.0.205", ports=[{"port": 53, "protocol": "UDP"}], **shared)
    cluster.rest()
    assert cluster.addresses("tcp") == cluster.addresses("udp") == ["10.77.0.205"]


def test_services_of_different_namespaces_keep_an_address_that_they_shared_with_metallb(cluster: ServiceWorld) -> None:
    cluster.put(Kind.NAMESPACE, {"metadata": {"name": "other"}})
    shared = {"annotations": {"metallb.io/allow-shared-ip": "dns"}}
    cluster.service("one", "10.77.0.205", **shared)
    cluster.service("two", "10.77.0.205", ports=[{"port": 81}], **shared)
    cluster.objects[Kind.SERVICE]["two"]["metadata"]["namespace"] = "other"
    cluster.begin()
    cluster.rest()
    assert cluster.addresses("one") == cluster.addresses("two") == ["10.77.0.205"]


def test_no_service_gets_the_address_of_an_api_server(cluster: ServiceWorld) -> None:
    cluster.cache.world.api_servers = ("10.77.0.203",)
    cluster.service("web", annotations={"kubecarp.io/addresses": "10.77.0.203"})
    cluster.rest()
    assert cluster.said("web") == (
        "AddressTaken",
        "10.77.0.203 is the address of an API server; ask for another address",
    )


def test_reassign_is_answered_once(cluster: ServiceWorld) -> None:
    """A Service does not get another address later, when no user expects it."""
    cluster.service("web")
    cluster.rest()
    before = cluster.addresses("web")
    cluster.delete(Kind.POOL, "lan")
    cluster.reassign("web")
    cluster.rest()
    assert cluster.said("web")[0] == "Kept"
    cluster.pool("new", "10.77.0.220")
    cluster.rest()
    assert cluster.addresses("web") == before
    cluster.reassign("web")
    cluster.rest()
    assert (cluster.addresses("web"), cluster.said("web")) == (["10.77.0.220"], ("Assigned", "10.77.0.220"))


def test_a_service_that_has_an_address_keeps_it_when_those_without_a_class_get_none_any_more(
    cluster: ServiceWorld,
) -> None:
    cluster.service("old")
    cluster.rest()
    before = cluster.addresses("old")
    cluster.begin(classless=False)
    cluster.service("new")
    cluster.rest()
    assert (cluster.addresses("old"), cluster.addresses("new")) == (before, [])
    assert before[0] in checks(cluster)


def test_a_service_of_an_extra_class_keeps_its_address_and_is_left_again_with_the_class(cluster):
    cluster.service("moved", "10.77.0.205", loadBalancerClass="metallb")
    cluster.service("new", loadBalancerClass="metallb")
    cluster.service("other", loadBalancerClass="cloud")
    cluster.rest()
    assert not checks(cluster)
    cluster.begin(extra_classes=["metallb"])
    cluster.rest()
    assert (cluster.addresses("moved"), cluster.addresses("other")) == (["10.77.0.205"], [])
    assert set(checks(cluster)) == {"10.77.0.205", *cluster.addresses("new")} != {"10.77.0.205"}
    cluster.begin()
    cluster.rest()
    assert not checks(cluster)
    assert {name for name, text in cluster.told if "no longer serves" in text} == {"moved", "new"}


def test_addresses_of_a_pool_that_is_split_go_to_groups_of_their_pools(cluster: ServiceWorld) -> None:
    """The pools may want other nodes."""
    for name in "abcdefgh":
        cluster.service(name)
    cluster.rest()
    before = {name: cluster.addresses(name) for name in "abcdefgh"}
    cluster.pool("lan", "10.77.0.200-10.77.0.204")
    cluster.pool("rest", "10.77.0.205-10.77.0.210")
    cluster.rest()
    assert {name: cluster.addresses(name) for name in "abcdefgh"} == before
    for group in cluster.objects[Kind.GROUP].values():
        pools = {"lan" if int(address.rpartition(".")[2]) < 205 else "rest" for address in group["spec"]["addresses"]}
        assert pools == {group["metadata"]["labels"][POOL_LABEL]}


def test_a_service_waits_until_its_namespace_is_known(cluster: ServiceWorld) -> None:
    cluster.pool("production", "10.77.0.220", priority=1, namespaceSelector={"matchLabels": {"env": "production"}})
    cluster.service("web")
    del cluster.objects[Kind.NAMESPACE]["default"]
    cluster.begin()
    cluster.rest()
    assert (cluster.addresses("web"), cluster.said("web")) == ([], ("", ""))
    cluster.put(Kind.NAMESPACE, {"metadata": {"name": "default", "labels": {"env": "production"}}})
    cluster.rest()
    assert cluster.addresses("web") == ["10.77.0.220"]


def test_a_group_that_a_user_wrote_is_never_taken_for_one_of_a_pool(cluster: ServiceWorld) -> None:
    cluster.apply_group("mine", "10.77.0.100")
    cluster.objects[Kind.GROUP]["mine"]["metadata"]["labels"] = {POOL_LABEL: "lan"}
    cluster.begin()
    cluster.rest()
    assert cluster.groups() == {"mine": ["10.77.0.100"]}


def test_a_cluster_whose_only_node_is_excluded_from_load_balancers_serves() -> None:
    """As kubeadm labels it."""
    cluster = ServiceWorld(nodes=["a"])
    cluster.add_node("a", labels={EXCLUDE_LABEL: ""})
    cluster.pool("lan", "10.77.0.200")
    cluster.service("web")
    cluster.rest()
    assert cluster.addresses("web") == ["10.77.0.200"]


@pytest.mark.parametrize("reports", [True, False], ids=["a slow node", "a node without the pod"])
def test_the_first_address_of_an_installation_waits_briefly_for_all_nodes(reports):
    cluster = ServiceWorld()
    cluster.add_node("d", "10.77.0.4")
    cluster.agents["d"].reporting = False
    cluster.pool("lan", "10.77.0.200")
    cluster.service("web")
    cluster.rest()
    assert (cluster.groups(), cluster.told, cluster.plan_services().again_in_s) == ({}, [], 20)
    cluster.agents["d"].reporting = reports
    cluster.now += 1 if reports else 20
    cluster.rest()
    assert cluster.addresses("web") == ["10.77.0.200"]
