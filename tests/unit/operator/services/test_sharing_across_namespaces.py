"""Services of different namespaces share an address if their pool allows it, and none takes it from another."""

import re

import pytest

from carp_operator.api.names import ENDPOINT_CHECK, SERVICES_ANNOTATION
from carp_operator.controller.cache import Kind
from carp_operator.services.records import AddressRecords
from lab.fakes.service_world import ServiceWorld

ADDRESS = "10.77.0.125"
RANGE = "10.77.0.120-10.77.0.129"
KEY = {"metallb.io/allow-shared-ip": "front-door"}
REQUEST = {"metallb.io/loadBalancerIPs": ADDRESS}
PORTS = {"ingress": 443, "git": 22, "mail": 25}


def put(world, name, annotations=KEY | REQUEST, **spec):
    """Each Service is in a namespace of the same name."""
    world.put(Kind.NAMESPACE, {"metadata": {"name": name, "labels": {"team": name}}})
    spec = {"type": "LoadBalancer", "selector": {"app": name}, "ports": [{"port": PORTS[name]}]} | spec
    metadata = {"name": name, "namespace": name, "annotations": dict(annotations)}
    world.put(Kind.SERVICE, {"metadata": metadata, "spec": spec})
    world.now += 1


def users(world):
    for _ in range(2):
        world.rest()
        world.now += 100
    return {name for name in world.objects[Kind.SERVICE] if world.addresses(name) == [ADDRESS]}


def migrated(**pool):
    """Return a cluster in which two Services have got one address from another load balancer."""
    world = ServiceWorld()
    for name in "ingress", "git":
        put(world, name)
        world.write_status(Kind.SERVICE, name, {"loadBalancer": {"ingress": [{"ip": ADDRESS}]}})
    world.pool("lan", RANGE, **pool)
    assert users(world) == {"ingress", "git"}
    return world


@pytest.mark.parametrize("name, annotations", [("ingress", KEY | REQUEST), ("git", KEY)])
def test_a_reinstalled_service_gets_the_address_again(name, annotations):
    world = migrated(shareAcrossNamespaces=True)
    world.delete(Kind.SERVICE, name)
    world.rest()
    put(world, name, annotations)
    assert users(world) == {"ingress", "git"}


def test_services_without_a_key_do_not_share_an_address_that_both_ask_for():
    world = ServiceWorld()
    world.pool("lan", RANGE, shareAcrossNamespaces=True)
    for name in "ingress", "git":
        put(world, name, REQUEST)
    assert users(world) == {"ingress"}


def test_the_refusal_names_the_field_which_then_helps():
    world = migrated()
    put(world, "mail")
    assert "mail" not in users(world)
    assert "shareAcrossNamespaces: true" in world.said("mail")[1]
    for is_allowed in True, False:
        world.pool("lan", RANGE, shareAcrossNamespaces=is_allowed)
        assert users(world) == set(PORTS)


WITHOUT_MAIL = {"matchExpressions": [{"key": "team", "operator": "NotIn", "values": ["mail"]}]}


@pytest.mark.parametrize(
    "pool, service",
    [
        ({}, {"annotations": REQUEST}),
        ({}, {"ports": [{"port": 22}]}),
        ({"namespaceSelector": WITHOUT_MAIL}, {}),
        ({"namespaceSelector": WITHOUT_MAIL}, {"annotations": KEY}),
        ({"autoAssign": False}, {"annotations": KEY}),
        ({"shareAcrossNamespaces": False}, {"annotations": KEY}),
    ],
)
def test_the_other_rules_still_keep_a_third_service_out(pool, service):
    world = migrated(**{"shareAcrossNamespaces": True} | pool)
    put(world, "mail", **service)
    assert users(world) == {"ingress", "git"}


@pytest.mark.parametrize("edited, other, is_allowed", [("ingress", "git", True), ("git", "ingress", False)])
@pytest.mark.parametrize(
    "edit, leaves",
    [
        ({"externalTrafficPolicy": "Local", "healthCheckNodePort": 31000}, False),
        ({"annotations": REQUEST | {"kubecarp.io/share": "new"}}, False),
        ({"ports": [{"port": 8443}]}, False),
        ({"ports": [{"port": 22}, {"port": 443}]}, True),
        ({"annotations": REQUEST}, True),
    ],
)
def test_an_edit_never_takes_the_address_from_the_other_service(edited, other, is_allowed, edit, leaves):
    world = migrated(shareAcrossNamespaces=is_allowed)
    put(world, other, KEY)
    put(world, edited, **edit)
    assert users(world) == ({other} if leaves else {edited, other})
    put(world, edited)
    assert users(world) == ({other} if leaves and not is_allowed else {edited, other})


@pytest.mark.parametrize("edited, other", [("ingress", "git"), ("git", "ingress")])
def test_the_service_that_adds_the_same_port_of_the_other_protocol_leaves(edited, other):
    ports = {"ingress": {"port": 53, "protocol": "TCP"}, "git": {"port": 53, "protocol": "UDP"}}
    world = ServiceWorld()
    world.pool("lan", RANGE, shareAcrossNamespaces=True)
    for name, port in ports.items():
        put(world, name, ports=[port])
    assert users(world) == {edited, other}
    put(world, edited, ports=list(ports.values()))
    assert (users(world), world.addresses(edited)) == ({other}, [])


def local(port):
    return {"externalTrafficPolicy": "Local", "healthCheckNodePort": port, "selector": {"app": "server"}}


def test_local_services_do_not_join_because_the_same_selector_finds_other_pods():
    world = ServiceWorld()
    world.pool("lan", RANGE, shareAcrossNamespaces=True)
    put(world, "ingress", **local(32000))
    put(world, "git", **local(31000))
    assert users(world) == {"ingress"}
    assert "Local and the pods of different namespaces" in world.said("git")[1]


def test_a_local_service_learns_why_it_cannot_join():
    world = ServiceWorld()
    world.pool("lan", RANGE, shareAcrossNamespaces=True)
    put(world, "ingress", **local(32000))
    put(world, "git", {"kubecarp.io/share": "front-door"}, **local(31000))
    assert users(world) == {"ingress"}
    assert "Local and the pods of different namespaces" in world.said("git")[1]


def checked_ports(world):
    users(world)
    (group,) = world.objects[Kind.GROUP].values()
    return [
        check["httpGet"]["port"] for check in group["spec"].get("healthChecks", ()) if check["name"] == ENDPOINT_CHECK
    ]


@pytest.mark.parametrize("first, second", [("ingress", "git"), ("git", "ingress")])
def test_the_address_follows_the_pods_of_the_older_service_and_not_those_of_its_guest(first, second):
    ports = {"ingress": 32000, "git": 31000}
    world = migrated()
    put(world, first, **local(ports[first]))
    assert checked_ports(world) == ([32000] if first == "ingress" else [])
    assert world.said("git")[0] == "SharingConflict"
    put(world, second, **local(ports[second]))
    assert (checked_ports(world), users(world)) == ([32000], {first, second})
    assert world.said(second)[0] == "Assigned"


def test_the_address_stays_with_the_pods_of_a_guest_that_it_already_follows():
    world = migrated()
    world.delete(Kind.SERVICE, "ingress")
    put(world, "git", **local(31000))
    assert checked_ports(world) == [31000]
    put(world, "ingress", **local(32000))
    world.objects[Kind.SERVICE]["ingress"]["metadata"]["creationTimestamp"] = "2001-01-01T00:00:00Z"
    world.write_status(Kind.SERVICE, "ingress", {"loadBalancer": {"ingress": [{"ip": ADDRESS}]}})
    assert (checked_ports(world), users(world)) == ([31000], {"ingress", "git"})


def test_a_long_sharing_key_works_and_does_not_fill_the_group():
    world = ServiceWorld()
    world.pool("lan", RANGE)
    key = {"kubecarp.io/share": "\u00e4" * 45_000}
    for name, port in ("https", 443), ("http", 80):
        world.service(name, annotations=key, ports=[{"port": port}])
    world.service("other", annotations={"kubecarp.io/share": "\u00e4" * 45_000 + "x"}, ports=[{"port": 22}])
    world.rest()
    assert world.addresses("http") == world.addresses("https") != world.addresses("other") != []
    assert len(str([group["metadata"] for group in world.objects[Kind.GROUP].values()])) < 3000


def test_a_long_key_in_the_record_of_an_earlier_release_is_no_edit():
    world = ServiceWorld()
    world.pool("lan", RANGE)
    key = "k" * 600
    world.service("web", annotations={"kubecarp.io/share": key})
    world.rest()
    (group,) = world.objects[Kind.GROUP].values()
    annotations = group["metadata"]["annotations"]
    annotations[SERVICES_ANNOTATION], count = re.subn("sha256:[0-9a-f]+", key, annotations[SERVICES_ANNOTATION])
    world.begin()
    records = AddressRecords(world.cache.world.groups.values())
    assert (count, records.has_new_share(world.cache.world.services["default/web"])) == (1, False)


def test_a_full_pool_names_the_service_that_blocks_it_with_external_ips():
    world = ServiceWorld()
    world.pool("lan", ADDRESS)
    put(world, "git", {}, type="ClusterIP", externalIPs=["10.77.0.9", ADDRESS])
    world.service("web")
    world.rest()
    assert world.said("web")[1].endswith(f"Service git/git blocks {ADDRESS} with its externalIPs")


def test_a_service_prefers_a_partner_in_its_own_namespace():
    world = migrated(shareAcrossNamespaces=True)
    for name, port in ("https", 443), ("http", 80):
        world.service(name, annotations=KEY, ports=[{"port": port}])
        assert users(world) == {"ingress", "git"}
    assert world.addresses("http") == world.addresses("https") != []


def ports_checked_at_the_address(world):
    users(world)
    (group,) = (one["spec"] for one in world.objects[Kind.GROUP].values() if ADDRESS in one["spec"]["addresses"])
    return [check["httpGet"]["port"] for check in group.get("healthChecks", ()) if check["name"] == ENDPOINT_CHECK]


def test_an_older_service_that_joins_later_is_a_guest():
    world = ServiceWorld()
    world.pool("lan", RANGE, shareAcrossNamespaces=True)
    put(world, "git", {}, type="ClusterIP")
    put(world, "ingress")
    assert users(world) == {"ingress"}
    put(world, "git")
    assert users(world) == {"ingress", "git"}
    put(world, "git", **local(31000))
    assert ports_checked_at_the_address(world) == []
    put(world, "ingress", **local(32000))
    assert ports_checked_at_the_address(world) == [32000]


def test_a_guest_does_not_steer_the_address_through_the_group_of_its_other_family():
    world = ServiceWorld()
    for number, agent in enumerate(world.agents.values(), 1):
        agent.interfaces[0]["addresses"].append(f"fd77::{number}/64")
    world.settle()
    world.pool("lan", RANGE, "fd77::100-fd77::110", shareAcrossNamespaces=True)
    dual_stack = {"ipFamilies": ["IPv4", "IPv6"], "ipFamilyPolicy": "RequireDualStack"}
    put(world, "ingress")
    users(world)
    put(world, "git", KEY, **dual_stack)
    users(world)
    assert ADDRESS in world.addresses("git")
    put(world, "git", KEY, **dual_stack, **local(31000))
    assert ports_checked_at_the_address(world) == []
