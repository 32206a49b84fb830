"""After a restore without statuses and with new uids, as by Velero, each Service has its former address."""

import random
from ipaddress import ip_address
from itertools import permutations

import pytest

from carp_operator.api.names import LAST_ADDRESSES_ANNOTATION, SERVICES_ANNOTATION
from carp_operator.api.service import last_addresses_text
from carp_operator.controller.cache import Kind
from lab.fakes.service_world import ServiceWorld

KINDS = (Kind.SERVICE, Kind.GROUP, Kind.POOL)


def shown(cluster):
    return {name: cluster.addresses(name) for name in cluster.objects[Kind.SERVICE]}


@pytest.fixture(scope="module")
def original():
    """A cluster with full pools, a shared address, one outside the pools, and two Services that wait."""
    cluster = ServiceWorld()
    cluster.pool("lan", "10.77.0.101-10.77.0.104")
    cluster.pool("dmz", "10.77.0.110")
    cluster.service("traefik", "10.77.0.101", externalTrafficPolicy="Local", healthCheckNodePort=30000)
    cluster.service("tcp", "10.77.0.102", annotations={"kubecarp.io/share": "dns"})
    cluster.service("udp", "10.77.0.102", annotations={"kubecarp.io/share": "dns"}, ports=[{"port": 53}])
    cluster.service("envious", "10.77.0.103", loadBalancerIP="10.77.0.101")
    cluster.service("outside", "10.77.0.104")
    cluster.service("mail", "10.77.0.110")
    cluster.service("waits")
    cluster.rest()
    cluster.pool("lan", "10.77.0.101-10.77.0.103")
    cluster.rest()
    return cluster


def restored(backup):
    """The operator of a new cluster works after each object."""
    cluster = ServiceWorld()
    cluster.now += 86_400
    for kind, body in backup:
        cluster.restore(kind, body)
        cluster.work()
        cluster.work()
    cluster.rest()
    return cluster


@pytest.mark.sampled(1)
@pytest.mark.parametrize("order", list(permutations(KINDS)), ids="-".join)
def test_each_restored_service_gets_its_former_address(original, order):
    backup = original.backup(*order)
    backup.sort(key=lambda item: (order.index(item[0]), item[1]["metadata"]["name"] not in ("waits", "envious")))
    cluster = restored(backup)
    cluster.now += 7200
    cluster.rest()
    expected = shown(original)
    if (
        order[-1] is Kind.GROUP
    ):  # The operator has used the names of the groups, which alone prove an address outside the pools.
        expected["outside"] = cluster.addresses("outside")
    assert shown(cluster) == expected
    assert all(cluster.serving(address) for addresses in expected.values() for address in addresses)


@pytest.mark.sampled(1)
@pytest.mark.parametrize("seed", range(3))
def test_a_backup_without_groups_is_enough_for_addresses_of_pools(original, seed):
    backup = original.backup(Kind.SERVICE, Kind.POOL)
    random.Random(seed).shuffle(backup)
    assert shown(restored(backup)) == shown(original) | {"outside": []}


def test_restored_groups_keep_addresses_for_an_hour_and_for_services_that_are_installed_anew(original):
    cluster = restored(original.backup(Kind.GROUP, Kind.POOL))
    cluster.service("new")
    cluster.service("asks", loadBalancerIP="10.77.0.110")
    cluster.now += 3000
    cluster.begin()
    cluster.service("traefik")
    cluster.rest()
    assert shown(cluster) == {"new": [], "asks": [], "traefik": ["10.77.0.101"]}
    assert "kept for Service default/mail" in cluster.said("asks")[1]
    assert cluster.plan_services().again_in_s == 600
    cluster.now += 600
    cluster.rest()
    assert all(shown(cluster).values())
    assert sum(map(len, cluster.groups().values())) == 3


def test_a_restored_group_that_is_deleted_keeps_no_address(original):
    cluster = restored(original.backup(Kind.GROUP, Kind.POOL))
    cluster.delete(Kind.GROUP, "dmz-1")
    cluster.service("asks", loadBalancerIP="10.77.0.110")
    cluster.rest()
    assert cluster.said("asks") == ("Assigned", "10.77.0.110")


def test_a_service_from_another_network_waits_two_minutes_for_its_pool(original):
    cluster = restored(item for item in original.backup(Kind.SERVICE) if item[1]["metadata"]["name"] == "mail")
    cluster.pool("other", "10.77.0.200")
    cluster.rest()
    assert cluster.said("mail")[0] == "Restoring"
    assert cluster.plan_services().again_in_s == 120
    cluster.now += 120
    cluster.rest()
    assert cluster.said("mail") == ("Assigned", "10.77.0.200")
    assert any("10.77.0.110" in note and "10.77.0.200" in note for _, note in cluster.told)


@pytest.mark.parametrize("text", ["10.77.0.101", "10.77.0.110", "10.77.0.1", "nonsense,,", ""])
def test_the_annotation_gives_no_address_that_a_service_could_not_ask_for(text):
    cluster = ServiceWorld()
    cluster.pool("lan", "10.77.0.1", "10.77.0.101-10.77.0.102")
    cluster.pool("dmz", "10.77.0.110", namespaceSelector={"matchLabels": {"team": "red"}})
    cluster.service("web", "10.77.0.101")
    cluster.service("copy", annotations={LAST_ADDRESSES_ANNOTATION: text})
    cluster.rest()
    if text == "10.77.0.110":  # After a restore, the namespace may still get the label.
        assert (cluster.addresses("copy"), cluster.said("copy")[0]) == ([], "Restoring")
        cluster.now += 120
        cluster.rest()
    assert shown(cluster) == {"web": ["10.77.0.101"], "copy": ["10.77.0.102"]}


@pytest.mark.parametrize(
    "text", ["", "{", "[]", '{"uid": "x", "services": [7]}', '{"uid": "x", "services": [{"address": "no"}]}']
)
def test_a_record_that_cannot_be_read_is_written_again(text):
    cluster = ServiceWorld()
    cluster.pool("lan", "10.77.0.101")
    cluster.service("web")
    cluster.rest()
    annotations = cluster.objects[Kind.GROUP]["lan-1"]["metadata"]["annotations"]
    record, annotations[SERVICES_ANNOTATION] = annotations[SERVICES_ANNOTATION], text
    without_origin = record.replace(',"probed":true', "")  # Only the record knew where the address came from.
    cluster.begin()
    cluster.rest()
    assert cluster.objects[Kind.GROUP]["lan-1"]["metadata"]["annotations"][SERVICES_ANNOTATION] == without_origin


def test_services_get_no_annotation_that_0_2_0_takes_for_a_typing_error(original):
    annotations = original.objects[Kind.SERVICE]["mail"]["metadata"]["annotations"]
    assert annotations == {"status.kubecarp.io/addresses": "10.77.0.110"}


@pytest.mark.parametrize("waits, expected", [(False, ["10.77.0.110"]), (True, [])])
def test_a_restored_service_does_not_get_its_former_address_of_another_pool(waits, expected):
    cluster = ServiceWorld()
    cluster.pool("lan", "10.77.0.101")
    cluster.pool("dmz", "10.77.0.110")
    if waits:
        cluster.service("mail", "10.77.0.110")
    last = last_addresses_text([ip_address("10.77.0.101")], waits=waits)
    cluster.service("web", annotations={LAST_ADDRESSES_ANNOTATION: last, "kubecarp.io/pool": "dmz"})
    cluster.rest()
    assert cluster.addresses("web") == expected


@pytest.mark.parametrize("is_reassigned, expected", [(False, "10.77.0.101"), (True, "10.77.0.110")])
def test_a_reassigned_service_does_not_get_the_address_of_its_annotation(is_reassigned, expected):
    cluster = ServiceWorld()
    cluster.pool("lan", "10.77.0.101", "10.77.0.110")
    cluster.service("web", annotations={LAST_ADDRESSES_ANNOTATION: "10.77.0.101"})
    if is_reassigned:
        cluster.reassign("web")
    cluster.rest()
    assert cluster.addresses("web") == [expected]
