"""When a Service without a status gets the address of its annotation back."""

import pytest

from carp_operator.api.names import LAST_ADDRESSES_ANNOTATION
from carp_operator.controller.cache import Kind
from lab.fakes.prebuilt import prebuilt
from lab.fakes.service_world import ServiceWorld

FIRST, SECOND = "10.77.0.101", "10.77.0.102"
SHARE = {"kubecarp.io/share": "dns"}


@pytest.fixture
@prebuilt
def cluster():
    made = ServiceWorld()
    made.pool("lan", FIRST, SECOND)
    return made


@pytest.mark.parametrize("last, other", [(FIRST, SECOND), (SECOND, FIRST)])
def test_a_request_for_another_address_overrides_the_annotation_also_while_that_one_is_taken(cluster, last, other):
    cluster.service("owner", loadBalancerIP=other)
    cluster.rest()
    cluster.service("web", annotations={LAST_ADDRESSES_ANNOTATION: last}, loadBalancerIP=other)
    cluster.rest()
    assert cluster.addresses("web") == []


@pytest.mark.parametrize("last", [FIRST, SECOND])
def test_a_service_gets_the_address_of_its_annotation(cluster, last):
    cluster.service("web", annotations={LAST_ADDRESSES_ANNOTATION: last})
    cluster.rest()
    assert cluster.addresses("web") == [last]


def test_a_restored_service_names_the_address_whose_pool_it_waits_for(cluster):
    cluster.service("web", loadBalancerIP=FIRST)
    cluster.rest()
    restored = ServiceWorld()
    restored.pool("other", "10.77.0.150")
    for kind, body in cluster.backup(Kind.SERVICE):
        body["spec"].pop("loadBalancerIP")
        restored.restore(kind, body)
    restored.rest()
    assert f"for a CarpPool that selects it and has its former address {FIRST}; " in restored.said("web")[1]


@pytest.mark.parametrize("leaves", ["tcp", "udp"])
def test_a_shared_address_stays_with_the_service_that_keeps_its_sharing_key(cluster, leaves):
    ports = {name: [{"port": 53, "protocol": name.upper()}] for name in ("tcp", "udp")}
    for name, own in ports.items():
        cluster.service(name, annotations=SHARE, ports=own)
    cluster.rest()
    shared = cluster.addresses("tcp")
    cluster.service(leaves, ports=ports[leaves])
    cluster.rest()
    assert {name: cluster.addresses(name) == shared for name in ports} == {name: name != leaves for name in ports}


def test_a_service_that_prefers_dual_stack_is_told_that_its_requested_second_address_is_missing(cluster):
    families = {"ipFamilies": ["IPv4", "IPv6"], "ipFamilyPolicy": "PreferDualStack"}
    cluster.service("web", annotations={"kubecarp.io/addresses": f"{FIRST},fd77::101"}, **families)
    cluster.rest()
    assert (cluster.addresses("web"), "fd77::101" in cluster.said("web")[1]) == ([FIRST], True)


def test_reassign_does_not_separate_two_services_that_share_an_address_to_join_a_third(cluster):
    for name, port, address in (("old", 1, FIRST), ("tcp", 2, SECOND), ("udp", 3, SECOND)):
        cluster.now += 1
        cluster.service(name, address, annotations=SHARE, ports=[{"port": port}])
    cluster.rest()
    cluster.reassign("udp")
    cluster.rest()
    assert cluster.addresses("udp") == [SECOND]
