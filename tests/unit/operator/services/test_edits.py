"""Editing Services changes no address by accident, and no request is ignored silently."""

import pytest

from carp_operator.api.names import SERVICES_ANNOTATION
from carp_operator.controller.cache import Kind
from lab.fakes.prebuilt import prebuilt
from lab.fakes.service_world import ServiceWorld

FIRST, SECOND, THIRD = "10.77.0.101", "10.77.0.102", "10.77.0.103"
SHARE = {"kubecarp.io/share": "dns"}


@pytest.fixture
@prebuilt
def cluster():
    made = ServiceWorld()
    made.pool("lan", "10.77.0.101-10.77.0.140")
    return made


def dns(cluster, name, *has, annotations=SHARE, local=False, **spec):
    """Apply the Service ``tcp`` or ``udp``."""
    policy = {"externalTrafficPolicy": "Local", "healthCheckNodePort": 30000 + ord(name[0])} if local else {}
    usual = {"ports": [{"port": 53, "protocol": name.upper()}], "selector": {"app": "dns"}}
    cluster.now += 1
    cluster.service(name, *has, annotations=annotations, **usual | policy | spec)
    cluster.rest()


def as_stored_by_0_2_0(cluster):
    for kind in (Kind.GROUP, Kind.SERVICE):
        for body in cluster.objects[kind].values():
            annotations = body["metadata"]["annotations"]
            for name in (SERVICES_ANNOTATION, "status.kubecarp.io/addresses"):
                annotations.pop(name, None)
    cluster.begin()


# ---- shared addresses -----------------------------------------------------------------------------------------


@pytest.mark.sampled(3)
@pytest.mark.parametrize("request_", [{}, {"loadBalancerIP": FIRST}], ids=["automatic", "requested"])
@pytest.mark.parametrize("order", [("tcp", "udp"), ("udp", "tcp")], ids="-".join)
@pytest.mark.parametrize(
    "before, after, difference",
    [
        ({}, {"local": True}, "externalTrafficPolicy"),
        ({"local": True}, {"local": True, "selector": {"app": "new"}}, "selector"),
        ({}, {"annotations": {"kubecarp.io/share": "new"}}, "kubecarp.io/share"),
    ],
)
def test_services_keep_a_shared_address_while_they_are_edited_in_turn(
    cluster, request_, order, before, after, difference
):
    for name in ("tcp", "udp"):
        dns(cluster, name, **before, **request_)
    (address,) = cluster.addresses("tcp")
    dns(cluster, order[0], **after, **request_)
    cluster.begin()
    cluster.rest()
    for name in order:
        assert cluster.addresses(name) == [address]
        assert cluster.said(name)[0] == "SharingConflict"
        assert difference in cluster.said(name)[1]
        assert (name, cluster.said(name)[1]) in cluster.told
    dns(cluster, order[1], **after, **request_)
    assert cluster.said("tcp") == cluster.said("udp") == ("Assigned", address)


def test_a_shared_address_follows_the_pods_of_the_one_service_with_the_policy_local(cluster):
    dns(cluster, "tcp")
    dns(cluster, "udp")
    dns(cluster, "udp", local=True)
    (group,) = cluster.objects[Kind.GROUP].values()
    assert group["spec"]["healthChecks"][0]["httpGet"]["port"] == 30000 + ord("u")


@pytest.mark.parametrize("leaves, stays", [("tcp", "udp"), ("udp", "tcp")])
@pytest.mark.parametrize("how", ["reassign", "annotation"])
def test_only_the_service_that_a_user_separates_gets_another_address(cluster, leaves, stays, how):
    dns(cluster, "tcp")
    dns(cluster, "udp")
    (address,) = cluster.addresses("tcp")
    if how == "reassign":
        dns(cluster, leaves, annotations={"kubecarp.io/share": "other"})
        assert f"kubectl carp reassign default/{leaves}" in cluster.said(leaves)[1]
        cluster.reassign(leaves)
        cluster.rest()
    else:
        dns(cluster, leaves, annotations={})
    assert cluster.said(stays) == ("Assigned", address)
    assert cluster.said(leaves)[0] == "Assigned"
    assert cluster.addresses(leaves) != [address]


def test_a_newer_service_that_gets_the_sharing_key_of_an_older_one_joins_it(cluster):
    dns(cluster, "tcp", FIRST, annotations={})
    dns(cluster, "udp", SECOND, annotations={})
    dns(cluster, "tcp")
    cluster.begin()
    dns(cluster, "udp")
    assert cluster.said("tcp") == cluster.said("udp") == ("Assigned", FIRST)
    assert list(cluster.groups().values()) == [[FIRST]]


@pytest.mark.parametrize("moved, address", [("udp", FIRST), ("tcp", SECOND)])
def test_an_older_service_that_gets_the_sharing_key_last_keeps_its_address(cluster, moved, address):
    dns(cluster, "tcp", FIRST, annotations={})
    dns(cluster, "udp", SECOND)
    cluster.told.clear()
    dns(cluster, "tcp")
    assert cluster.said("tcp") == ("Assigned", FIRST)
    assert (cluster.addresses("udp"), cluster.said("udp")[0]) == ([SECOND], "NotShared")
    assert "kubectl carp reassign default/udp" in cluster.said("udp")[1]
    assert [name for name, _ in cluster.told] == ["udp"]
    cluster.reassign(moved)
    cluster.rest()
    assert cluster.said("tcp") == cluster.said("udp") == ("Assigned", address)


@pytest.mark.parametrize("text, local", [("other", False), ("dns", True)])
def test_a_copied_manifest_joins_no_address_that_it_could_not_share(cluster, text, local):
    dns(cluster, "tcp", FIRST)
    dns(cluster, "udp", annotations={"kubecarp.io/share": text, "status.kubecarp.io/addresses": FIRST}, local=local)
    assert cluster.said("tcp") == ("Assigned", FIRST)
    assert cluster.addresses("udp") not in ([], [FIRST])


def test_local_services_without_selectors_get_no_common_address(cluster):
    for name in ("tcp", "udp"):
        dns(cluster, name, local=True, selector={})
    assert cluster.addresses("udp") not in ([], cluster.addresses("tcp"))
    assert "no selector" in cluster.said("udp")[1]


@pytest.mark.parametrize("namespace", ["default", "other"])
def test_local_services_without_selectors_keep_the_address_that_they_share_already(cluster, namespace):
    cluster.put(Kind.NAMESPACE, {"metadata": {"name": namespace}})
    for name, place in (("tcp", "default"), ("udp", namespace)):
        spec = {
            "type": "LoadBalancer",
            "ports": [{"port": ord(name[0])}],
            "externalTrafficPolicy": "Local",
            "healthCheckNodePort": 30000,
        }
        cluster.put(Kind.SERVICE, {"metadata": {"name": name, "namespace": place, "annotations": SHARE}, "spec": spec})
        cluster.write_status(Kind.SERVICE, name, {"loadBalancer": {"ingress": [{"ip": FIRST}]}})
    cluster.rest()
    assert cluster.addresses("tcp") == cluster.addresses("udp") == [FIRST]
    assert cluster.said("udp")[0] == "SharingConflict"


def test_the_annotation_of_metallb_permits_sharing_and_moves_no_service(cluster):
    for annotations in ({}, {"metallb.io/allow-shared-ip": "dns"}):
        for name in ("tcp", "udp"):
            dns(cluster, name, annotations=annotations)
    assert cluster.addresses("tcp") != cluster.addresses("udp")
    assert cluster.said("tcp")[0] == cluster.said("udp")[0] == "Assigned"


def test_services_that_an_earlier_release_has_split_are_joined_only_on_request(cluster):
    dns(cluster, "tcp", FIRST)
    dns(cluster, "udp", SECOND)
    as_stored_by_0_2_0(cluster)
    cluster.rest()
    assert (cluster.addresses("tcp"), cluster.addresses("udp")) == ([FIRST], [SECOND])
    assert cluster.said("udp")[0] == "NotShared"
    assert "kubectl carp reassign default/udp" in cluster.said("udp")[1]
    cluster.reassign("udp")
    cluster.rest()
    assert cluster.said("tcp") == cluster.said("udp") == ("Assigned", FIRST)


def test_a_new_service_that_cannot_share_says_why(cluster):
    dns(cluster, "tcp")
    dns(cluster, "udp", ports=[{"port": 53}])
    assert cluster.addresses("udp") not in ([], cluster.addresses("tcp"))
    assert cluster.said("udp")[0] == "NotShared"
    assert "both have port 53/TCP" in cluster.said("udp")[1]


# ---- exchanges ------------------------------------------------------------------------------------------------


def ask(cluster, **requests):
    for name, address in requests.items():
        cluster.service(name, loadBalancerIP=address)


@pytest.mark.parametrize(
    "after",
    [{"blue": SECOND, "green": FIRST, "red": THIRD}, {"blue": SECOND, "green": THIRD, "red": FIRST}],
    ids=["two", "three"],
)
def test_services_exchange_their_addresses(cluster, after):
    ask(cluster, blue=FIRST, green=SECOND, red=THIRD)
    cluster.rest()
    for name, address in after.items():
        ask(cluster, **{name: address})
        cluster.rest()
    assert {name: cluster.said(name) for name in after} == {
        name: ("Assigned", address) for name, address in after.items()
    }


@pytest.mark.sampled(2)
@pytest.mark.parametrize("writes", range(5))
def test_no_third_service_gets_an_address_if_the_operator_dies_in_an_exchange(cluster, writes):
    ask(cluster, older=THIRD, blue=FIRST, green=SECOND)
    cluster.rest()
    ask(cluster, older=FIRST, blue=SECOND, green=FIRST)
    for write in list(cluster.service_writes())[:writes]:
        write()
    cluster.begin()
    cluster.rest()
    assert [cluster.addresses(name) for name in ("blue", "green", "older")] == [[SECOND], [FIRST], [THIRD]]


def test_no_exchange_takes_an_address_from_a_service_that_shares_it(cluster):
    dns(cluster, "tcp", loadBalancerIP=FIRST)
    dns(cluster, "udp", loadBalancerIP=FIRST)
    ask(cluster, web=SECOND)
    cluster.rest()
    ask(cluster, web=FIRST)
    dns(cluster, "tcp", loadBalancerIP=SECOND)
    assert [cluster.addresses(name) for name in ("tcp", "udp", "web")] == [[FIRST], [FIRST], [SECOND]]
    dns(cluster, "udp", loadBalancerIP=SECOND)
    assert [cluster.addresses(name) for name in ("tcp", "udp", "web")] == [[SECOND], [SECOND], [FIRST]]


# ---- addresses that others use --------------------------------------------------------------------------------


@pytest.mark.parametrize("spec", [{"loadBalancerIP": SECOND}, {"type": "ClusterIP"}], ids=str)
def test_no_service_gets_an_external_ip_of_another(cluster, spec):
    cluster.pool("lan", FIRST, spec.get("loadBalancerIP", FIRST))
    cluster.service("gateway", externalIPs=[FIRST], **spec)
    cluster.service("other")
    ask(cluster, asks=FIRST)
    cluster.rest()
    assert cluster.addresses("other") == cluster.addresses("asks") == []
    assert "externalIPs of Service default/gateway" in cluster.said("asks")[1]
    cluster.service("asks", loadBalancerIP=FIRST, ports=[{"port": 81}])
    cluster.rest()
    assert cluster.said("asks") == ("Assigned", FIRST)


def test_a_new_service_gets_its_own_external_ip(cluster):
    cluster.service("gateway", externalIPs=[THIRD])
    cluster.rest()
    assert cluster.said("gateway") == ("Assigned", THIRD)
    cluster.service("gateway", externalIPs=[FIRST])
    cluster.rest()
    assert (cluster.addresses("gateway"), cluster.said("gateway")[0]) == ([THIRD], "RequestIgnored")


def test_external_ips_take_no_address_away(cluster):
    cluster.service("web", FIRST)
    cluster.service("gateway", type="ClusterIP", externalIPs=[FIRST])
    cluster.rest()
    assert (cluster.addresses("web"), cluster.said("web")[0]) == ([FIRST], "SharingConflict")
    assert cluster.said("gateway") == ("", "")


def test_a_service_is_warned_when_a_node_gets_its_address(cluster):
    cluster.service("web", FIRST)
    cluster.rest()
    cluster.agents["b"].interfaces = [{"name": "eth0", "state": "Up", "addresses": [f"{FIRST}/24"]}]
    cluster.add_node("b", FIRST)
    cluster.settle()
    cluster.rest()
    reason, message = cluster.said("web")
    assert (cluster.addresses("web"), reason) == ([FIRST], "AddressInUse")
    assert "an address of node b" in message
    assert "kubectl carp reassign default/web" in message
    (group,) = cluster.objects[Kind.GROUP].values()
    assert "kubelet" not in str(group["status"]["conditions"])
    assert f"b has {FIRST} as an address of its own" in str(group["status"]["conditions"])
    cluster.reassign("web")
    cluster.rest()
    assert cluster.said("web")[0] == "Assigned"
    assert not cluster.serving(FIRST)


def test_an_address_that_only_the_node_object_lists_is_not_in_use(cluster):
    """A cloud controller lists the virtual addresses of a master."""
    cluster.service("web", FIRST)
    cluster.rest()
    cluster.add_node("b", "10.77.0.2", FIRST)
    cluster.rest()
    assert cluster.said("web") == ("Assigned", FIRST)


# ---- what other programs have left ----------------------------------------------------------------------------


def test_a_status_of_servicelb_gets_an_event_that_names_the_command(cluster):
    cluster.service("traefik", "10.77.0.1", "10.77.0.2", annotations={"kubecarp.io/addresses": FIRST})
    cluster.rest()
    ((name, note),) = cluster.told
    assert name == "traefik"
    assert "10.77.0.1 and 10.77.0.2" in note
    assert "kubectl carp reassign default/traefik" in note
    cluster.now += 3000
    cluster.rest()
    assert len(cluster.told) == 2, "the Event is written again before it expires"
    cluster.reassign("traefik")
    cluster.rest()
    assert cluster.said("traefik") == ("Assigned", FIRST)


def test_beside_another_load_balancer_only_a_service_that_asks_kubecarp_gets_an_event(cluster):
    cluster.begin(classless=False)
    cluster.service("theirs", "198.51.100.1")
    cluster.service("asks", annotations={"kubecarp.io/pool": "lan"})
    cluster.rest()
    assert [name for name, _ in cluster.told] == ["asks"]


@pytest.mark.parametrize("annotation", ["lbipam.cilium.io/ips", "io.cilium/lb-ipam-ips"])
def test_the_annotation_of_cilium_chooses_the_address(cluster, annotation):
    cluster.service("web", annotations={annotation: THIRD})
    cluster.service("far", annotations={annotation: "192.0.2.1"})
    cluster.rest()
    assert cluster.said("web") == ("Assigned", THIRD)
    assert cluster.said("far")[0] == "NotInPool"


@pytest.mark.parametrize("request_", [{}, {"loadBalancerIP": "192.0.2.1"}], ids=["assigned", "waiting"])
def test_an_address_outlasts_its_pool_and_its_group_whatever_the_condition_says(cluster, request_):
    cluster.service("web", FIRST, **request_)
    cluster.rest()
    status = cluster.objects[Kind.SERVICE]["web"]["status"]
    cluster.write_status(
        Kind.SERVICE, "web", status | {"conditions": [one | {"message": "other words"} for one in status["conditions"]]}
    )
    cluster.delete(Kind.POOL, "lan")
    cluster.delete(Kind.GROUP, "lan-1")
    cluster.begin()
    cluster.rest()
    assert cluster.serving(FIRST)


@pytest.mark.parametrize("has_condition", [True, False])
def test_a_new_installation_without_a_pool_revives_no_address(cluster, has_condition):
    """The Service has gone back to another load balancer, and still has what kubecarp once wrote."""
    cluster.service("web", FIRST)
    cluster.rest()
    left = cluster.objects[Kind.SERVICE]["web"]
    fresh = ServiceWorld()
    fresh.put(Kind.SERVICE, left)
    fresh.write_status(Kind.SERVICE, "web", left["status"] | ({} if has_condition else {"conditions": []}))
    fresh.rest()
    assert (fresh.groups(), fresh.addresses("web"), fresh.said("web")) == ({}, [FIRST], ("", ""))
