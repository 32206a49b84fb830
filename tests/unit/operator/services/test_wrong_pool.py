"""A Service has an address of the pool that it asks for and may use, or none and a message. MetalLB does the same."""

import pytest

from carp_operator.controller.cache import Kind
from lab.fakes.prebuilt import prebuilt
from lab.fakes.service_world import ServiceWorld

PUBLIC, INTERNAL = "10.77.0.200", "10.77.0.100"
OURS = "kubecarp.io/pool"
each_annotation = pytest.mark.parametrize("key", [OURS, "metallb.io/address-pool", "metallb.universe.tf/address-pool"])


@pytest.fixture
@prebuilt
def cluster():
    """The Service db has the only address of the pool public."""
    made = ServiceWorld()
    made.pool("public", PUBLIC)
    made.service("db")
    made.rest()
    return made


def outcome(cluster):
    """The addresses of db, the reason of its condition, and whether any node still has the public address."""
    cluster.rest()
    return cluster.addresses("db"), cluster.said("db")[0], bool(cluster.serving(PUBLIC))


def label(cluster, kind, name, **labels):
    body = cluster.objects[kind][name]
    cluster.put(kind, body | {"metadata": body["metadata"] | {"labels": labels}})


@each_annotation
def test_a_new_service_waits_for_a_pool_that_comes_later(cluster, key):
    cluster.delete(Kind.SERVICE, "db")
    cluster.service("db", annotations={key: "internal"})
    assert outcome(cluster) == ([], "NoPool", False)
    assert cluster.said("db")[1] == f"there is no CarpPool internal; create it, or correct the annotation {key}"
    cluster.pool("internal", INTERNAL, autoAssign=False)
    assert outcome(cluster) == ([INTERNAL], "Assigned", False)


@each_annotation
def test_a_service_moves_when_its_annotation_changes(cluster, key):
    cluster.pool("internal", INTERNAL, autoAssign=False)
    cluster.service("db", annotations={key: "internal"})
    assert outcome(cluster) == ([INTERNAL], "Assigned", False)


@each_annotation
def test_a_misspelt_pool_costs_the_address_until_it_is_corrected(cluster, key):
    cluster.pool("public", "10.77.0.200-239")
    cluster.service("db", annotations={key: "pubic"})
    assert outcome(cluster) == ([], "NoPool", False)
    cluster.begin()
    cluster.service("db", annotations={key: "public"})
    assert outcome(cluster) == ([PUBLIC], "Assigned", True)


def test_a_service_does_not_stay_in_the_wrong_pool_because_the_right_one_is_full(cluster):
    cluster.pool("internal", INTERNAL, autoAssign=False)
    cluster.service("first", annotations={OURS: "internal"})
    cluster.rest()
    cluster.service("db", annotations={OURS: "internal"})
    assert outcome(cluster) == ([], "PoolExhausted", False)


def test_a_service_does_not_stay_in_the_wrong_pool_because_the_right_one_cannot_run(cluster):
    cluster.pool("internal", INTERNAL, group={"interface": {"name": "eht0"}})
    cluster.service("db", annotations={OURS: "internal"})
    assert outcome(cluster) == ([], "GroupRefused", False)


def test_a_typo_in_another_annotation_keeps_no_service_in_the_wrong_pool(cluster):
    cluster.service("db", annotations={OURS: "internal", "kubecarp.io/adresses": INTERNAL})
    assert outcome(cluster) == ([], "InvalidRequest", False)


@each_annotation
def test_a_requested_address_has_to_be_in_the_requested_pool(cluster, key):
    cluster.pool("internal", INTERNAL)
    cluster.service("db", annotations={key: "internal"}, loadBalancerIP=PUBLIC)
    assert outcome(cluster) == ([], "NotAllowed", False)
    assert f"CarpPool public, but {key} asks for internal" in cluster.said("db")[1]


def test_our_annotation_overrides_that_of_metallb(cluster):
    cluster.service("db", annotations={"metallb.io/address-pool": "gone", OURS: "public"})
    assert outcome(cluster) == ([PUBLIC], "Assigned", True)


@pytest.mark.parametrize("has_other_pool", [True, False])
@pytest.mark.parametrize(
    "selector, kind, name", [("serviceSelector", Kind.SERVICE, "db"), ("namespaceSelector", Kind.NAMESPACE, "default")]
)
def test_a_service_leaves_a_pool_that_no_longer_selects_it(cluster, selector, kind, name, has_other_pool):
    label(cluster, kind, name, expose="internet")
    cluster.pool("public", PUBLIC, **{selector: {"matchLabels": {"expose": "internet"}}})
    if has_other_pool:
        cluster.pool("internal", INTERNAL)
    assert outcome(cluster) == ([PUBLIC], "Assigned", True)
    label(cluster, kind, name)
    assert outcome(cluster) == (([INTERNAL], "Assigned", False) if has_other_pool else ([], "NoPool", False))
    moves = [note for _, note in cluster.told if f"it moves from {PUBLIC} to {INTERNAL}" in note]
    assert [selector in note for note in moves] == [True] * has_other_pool


def test_a_request_does_not_keep_an_address_of_a_pool_for_others(cluster):
    cluster.service("db", loadBalancerIP=PUBLIC)
    cluster.pool("public", PUBLIC, serviceSelector={"matchLabels": {"expose": "internet"}})
    assert outcome(cluster) == ([], "NotAllowed", False)


def test_an_unknown_namespace_costs_no_address(cluster):
    label(cluster, Kind.NAMESPACE, "default", zone="dmz")
    cluster.pool("public", PUBLIC, namespaceSelector={"matchLabels": {"zone": "dmz"}})
    cluster.rest()
    cluster.delete(Kind.NAMESPACE, "default")
    assert outcome(cluster) == ([PUBLIC], "Assigned", True)


@pytest.mark.parametrize("change", ["renumbered", "deleted"])
def test_a_service_keeps_an_address_that_its_own_pool_has_lost(cluster, change):
    cluster.service("db", annotations={OURS: "public"})
    cluster.rest()
    if change == "deleted":
        cluster.delete(Kind.POOL, "public")
    else:
        cluster.pool("public", "10.77.0.210")
    assert outcome(cluster) == ([PUBLIC], "Assigned", True)
    cluster.pool("internal", INTERNAL)
    cluster.service("db", annotations={OURS: "internal"})
    assert outcome(cluster) == ([INTERNAL], "Assigned", False)


def test_two_statuses_never_list_an_address_that_a_service_has_to_leave(cluster):
    cluster.service("web")
    cluster.rest()
    cluster.service("db", annotations={OURS: "internal"})
    for _ in range(4):
        for write in cluster.service_writes():
            write()
            assert (cluster.addresses("db") + cluster.addresses("web")).count(PUBLIC) <= 1
        cluster.settle()
    assert cluster.addresses("web") == [PUBLIC]


@pytest.mark.parametrize("priority, expected", [(0, INTERNAL), (1, "10.77.0.150")])
def test_a_pool_with_a_selector_wins_a_tie(cluster, priority, expected):
    label(cluster, Kind.NAMESPACE, "default", zone="shop")
    cluster.pool("general", "10.77.0.150", priority=priority)
    cluster.pool("shop", INTERNAL, namespaceSelector={"matchLabels": {"zone": "shop"}})
    cluster.service("till")
    assert outcome(cluster) == ([PUBLIC], "Assigned", True), "a Service that has an address stays"
    assert cluster.addresses("till") == [expected]


def test_a_service_keeps_the_address_of_its_pool_when_an_older_pool_grows_over_it(cluster):
    cluster.now += 5
    cluster.pool("internal", INTERNAL, autoAssign=False)
    cluster.service("db", annotations={OURS: "internal"})
    cluster.rest()
    cluster.pool("public", f"{INTERNAL}-{PUBLIC}")
    assert outcome(cluster) == ([INTERNAL], "Assigned", False)


def test_migrated_services_get_their_addresses_back_when_the_pool_gets_the_right_name():
    cluster = ServiceWorld()
    before = {"one": "10.77.0.202", "two": "10.77.0.201"}
    for name, address in before.items():
        cluster.service(name, address, annotations={"metallb.io/address-pool": "first"})
    cluster.pool("default", "10.77.0.200-203")
    cluster.rest()
    assert cluster.addresses("one") == cluster.addresses("two") == []
    cluster.delete(Kind.POOL, "default")
    cluster.rest()
    cluster.begin()
    cluster.pool("first", "10.77.0.200-203")
    cluster.rest()
    assert {name: "".join(cluster.addresses(name)) for name in before} == before


def test_a_service_keeps_the_address_that_it_asks_for_while_its_pool_does_not_exist(cluster):
    pinned = {"metallb.io/address-pool": "first", "metallb.io/loadBalancerIPs": PUBLIC}
    cluster.service("db", annotations=pinned)
    assert outcome(cluster) == ([PUBLIC], "RequestIgnored", True)
    cluster.pool("first", INTERNAL)
    assert outcome(cluster) == ([], "NotAllowed", False)
    cluster.delete(Kind.POOL, "first")
    cluster.delete(Kind.SERVICE, "db")
    cluster.service("db", annotations=pinned)
    assert outcome(cluster) == ([], "NotAllowed", False), "a new Service waits"


@pytest.mark.parametrize(
    "kinds", [(Kind.GROUP, Kind.POOL, Kind.SERVICE), (Kind.POOL, Kind.SERVICE)], ids=["all", "no group"]
)
def test_a_restored_service_waits_for_the_label_of_its_namespace(cluster, kinds):
    label(cluster, Kind.NAMESPACE, "default", zone="inside")
    cluster.pool("internal", INTERNAL, namespaceSelector={"matchLabels": {"zone": "inside"}})
    cluster.delete(Kind.SERVICE, "db")
    cluster.rest()
    cluster.service("db")
    assert outcome(cluster) == ([INTERNAL], "Assigned", False)
    restored = ServiceWorld()
    for kind, body in cluster.backup(*kinds):
        restored.restore(kind, body)
    assert outcome(restored) == ([], "Restoring", False)
    label(restored, Kind.NAMESPACE, "default", zone="inside")
    assert outcome(restored) == ([INTERNAL], "Assigned", False)


def test_a_refused_address_does_not_come_back_when_the_requested_pool_goes(cluster):
    cluster.pool("internal", INTERNAL)
    cluster.service("db", annotations={OURS: "internal"}, loadBalancerIP=PUBLIC)
    assert outcome(cluster) == ([], "NotAllowed", False)
    cluster.delete(Kind.POOL, "internal")
    assert outcome(cluster) == ([], "NotAllowed", False)


def test_a_younger_pool_does_not_open_an_address_that_the_older_one_restricts(cluster):
    share = {"kubecarp.io/share": "k"}
    cluster.service("db", annotations=share | {OURS: "general"})
    label(cluster, Kind.SERVICE, "db", expose="internet")
    cluster.pool("public", PUBLIC, serviceSelector={"matchLabels": {"expose": "internet"}})
    cluster.now += 5
    cluster.pool("general", "10.77.0.190-210")
    cluster.service("guest", annotations=share | {OURS: "general"}, ports=[{"port": 22}])
    assert outcome(cluster)[0] == [PUBLIC] != cluster.addresses("guest")
    label(cluster, Kind.SERVICE, "db")
    assert outcome(cluster)[2] is False


def test_a_copy_that_asks_for_another_address_does_not_wait_for_a_restore(cluster):
    cluster.pool("internal", INTERNAL, namespaceSelector={"matchLabels": {"zone": "inside"}})
    cluster.pool("staging", "10.77.0.150")
    cluster.service("copy", annotations={"status.kubecarp.io/addresses": INTERNAL}, loadBalancerIP="10.77.0.150")
    cluster.rest()
    assert cluster.said("copy") == ("Assigned", "10.77.0.150")
