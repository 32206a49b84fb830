"""What other load balancers have left on a Service acts as it did there, or is reported."""

import pytest

from carp_operator.api.ignored_annotations import CONSEQUENCES
from carp_operator.controller.cache import Kind
from lab.fakes.prebuilt import prebuilt
from lab.fakes.service_world import ServiceWorld

FIRST, SECOND = "10.77.0.101", "10.77.0.102"
UNDER_KUBE_VIP = {
    "annotation": {"annotations": {"kube-vip.io/loadbalancerIPs": FIRST}},
    "field": {"annotations": {"kube-vip.io/vipHost": "a"}, "loadBalancerIP": FIRST},
}


@pytest.fixture
@prebuilt
def cluster():
    made = ServiceWorld()
    made.pool("lan", "10.77.0.101-10.77.0.140")
    return made


@pytest.mark.parametrize("key", ["metallb.io/loadBalancerIPs", "kube-vip.io/loadbalancerIPs", "lbipam.cilium.io/ips"])
def test_a_changed_request_moves_the_service(cluster, key):
    for address in FIRST, SECOND:
        cluster.service("web", annotations={key: address})
        cluster.rest()
        assert cluster.said("web") == ("Assigned", address)


@pytest.mark.parametrize("has", [(FIRST,), ()], ids=["migrated", "installed again"])
@pytest.mark.parametrize("how", UNDER_KUBE_VIP)
def test_services_share_the_address_that_they_shared_under_kube_vip(cluster, how, has):
    for protocol in "TCP", "UDP":
        cluster.service(protocol, *has, ports=[{"port": 53, "protocol": protocol}], **UNDER_KUBE_VIP[how])
    cluster.rest()
    assert cluster.said("TCP") == cluster.said("UDP") == ("Assigned", FIRST)


def test_the_annotation_of_kube_vip_gives_no_access_to_the_address_of_another_service(cluster):
    cluster.service("web", FIRST, annotations={"kubecarp.io/addresses": FIRST})
    cluster.service("guest", ports=[{"port": 22}], **UNDER_KUBE_VIP["annotation"])
    cluster.rest()
    assert (cluster.addresses("guest"), cluster.said("guest")[0]) == ([], "AddressTaken")


@pytest.mark.parametrize(
    "other, cause",
    [
        ({"annotations": {}}, "they do not both have the annotation kubecarp.io/share"),
        ({"annotations": {"kubecarp.io/share": "b"}}, "their values of kubecarp.io/share differ"),
        ({"ports": [{"port": 80}]}, "both have port 80/TCP"),
        ({"externalTrafficPolicy": "Local", "healthCheckNodePort": 30001}, "their externalTrafficPolicy differs"),
    ],
)
def test_a_refusal_to_share_names_the_condition_that_fails(cluster, other, cause):
    share = {"kubecarp.io/share": "a"}
    cluster.service("web", FIRST, annotations=share)
    cluster.service("ssh", **{"annotations": share, "ports": [{"port": 22}], "loadBalancerIP": FIRST} | other)
    cluster.rest()
    assert cluster.said("ssh")[1] == (
        f"Service default/web has {FIRST}, and the two cannot share it, because {cause}; change that, or ask for "
        "another address"
    )


@pytest.mark.parametrize("key", CONSEQUENCES)
def test_an_annotation_that_we_do_not_obey_is_reported(cluster, key):
    cluster.service("web", FIRST, annotations={key: "true"})
    cluster.rest()
    reason, message = cluster.said("web")
    assert (reason, f"kubecarp does not obey {key}, so " in message) == ("RequestIgnored", True)
    assert any(key in note for name, note in cluster.told if name == "web")


@pytest.mark.parametrize(
    "fields",
    [
        {"annotations": {"kube-vip.io/egress": "false"}},
        {"annotations": {"kube-vip.io/egress": "true", "kubecarp.io/egress": "false"}},
        {
            "annotations": {"service.beta.kubernetes.io/load-balancer-source-ranges": "10.0.0.0/8"},
            "loadBalancerSourceRanges": ["10.0.0.0/8"],
        },
    ],
)
def test_an_annotation_that_is_off_or_replaced_is_not_reported(cluster, fields):
    cluster.service("web", FIRST, **fields)
    cluster.rest()
    assert cluster.said("web") == ("Assigned", FIRST)


def test_a_service_that_waits_for_a_deletion_is_told_the_finalizer(cluster):
    cluster.service("old", FIRST)
    cluster.rest()
    old = cluster.objects[Kind.SERVICE]["old"]
    deleted = {"deletionTimestamp": "2026-01-01T00:00:00Z", "finalizers": ["example.com/dns"]}
    cluster.put(Kind.SERVICE, old | {"metadata": old["metadata"] | deleted})
    cluster.service("new", loadBalancerIP=FIRST)
    cluster.rest()
    assert "until its deletion ends, which waits for the finalizer example.com/dns" in cluster.said("new")[1]
