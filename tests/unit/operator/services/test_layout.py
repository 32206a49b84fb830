"""Into which generated groups the addresses of Services go."""

from ipaddress import ip_address

import pytest

from carp_operator.api.names import POOL_LABEL
from carp_operator.controller.cache import Kind
from lab.fakes.prebuilt import prebuilt
from lab.fakes.service_world import ServiceWorld

DUAL_STACK = {"ipFamilies": ["IPv4", "IPv6"], "ipFamilyPolicy": "RequireDualStack"}


def groups(cluster):
    """The addresses of each generated group."""
    stored = cluster.objects[Kind.GROUP].items()
    return {
        name: body["spec"]["addresses"] for name, body in stored if POOL_LABEL in body["metadata"].get("labels", {})
    }


def sizes(cluster):
    return {name: len(addresses) for name, addresses in groups(cluster).items()}


def local(port):
    return {"externalTrafficPolicy": "Local", "healthCheckNodePort": port}


def add_network(cluster, pattern):
    for number, agent in enumerate(cluster.agents.values(), 1):
        agent.interfaces = [*agent.interfaces, {"name": "eth1", "state": "Up", "addresses": [pattern.format(number)]}]
    cluster.rest()


@prebuilt
def cluster_with(*names, pool=None, **options):
    cluster = ServiceWorld(**options)
    cluster.pool("lan", "10.77.0.101-10.77.0.200", **pool or {})
    for name in names:
        cluster.service(name)
    cluster.rest()
    return cluster


def test_each_node_gets_a_group_and_a_new_address_goes_to_the_smallest():
    cluster = cluster_with(*"abcd")
    first, second, third, fourth = sorted((cluster.addresses(name)[0] for name in "abcd"), key=ip_address)
    assert groups(cluster) == {"lan-1": [first, fourth], "lan-2": [second], "lan-3": [third]}
    cluster.service("e")
    cluster.rest()
    assert sizes(cluster) == {"lan-1": 2, "lan-2": 2, "lan-3": 1}


@pytest.mark.parametrize("last_vhid, count", [(11, 2), (12, 3)])
def test_groups_for_balance_use_no_more_than_the_range_of_vhids(last_vhid, count):
    assert len(groups(cluster_with(*"abcd", first_vhid=10, last_vhid=last_vhid))) == count


def test_a_full_group_takes_no_further_address():
    cluster = cluster_with(*map(str, range(33)), nodes=["a"])
    assert sizes(cluster) == {"lan-1": 32, "lan-2": 1}


def test_a_new_group_has_the_settings_of_its_pool_from_the_start_and_follows_them():
    cluster = cluster_with(pool={"group": {"advertisementInterval": "2s"}})
    cluster.service("web")
    while not groups(cluster):
        cluster.work()
    assert cluster.objects[Kind.GROUP]["lan-1"]["spec"]["advertisementInterval"] == "2s"
    cluster.pool("lan", "10.77.0.101-10.77.0.200", group={"advertisementInterval": "3s"})
    cluster.rest()
    assert cluster.objects[Kind.GROUP]["lan-1"]["spec"]["advertisementInterval"] == "3s"


def test_a_new_group_of_a_deleted_pool_has_the_settings_of_its_siblings():
    cluster = cluster_with("a", "b", nodes=["a"], pool={"group": {"advertisementInterval": "2s"}})
    cluster.delete(Kind.POOL, "lan")
    cluster.service("b", **local(31000))
    cluster.rest()
    assert [body["spec"]["advertisementInterval"] for body in cluster.objects[Kind.GROUP].values()] == ["2s", "2s"]


def test_a_group_keeps_working_settings_if_those_of_its_pool_would_take_it_offline():
    cluster = cluster_with("web")
    before = cluster.objects[Kind.GROUP]["lan-1"]["spec"]
    cluster.pool("lan", "10.77.0.101-10.77.0.200", group={"interface": {"name": "eht0"}})
    cluster.service("new")
    cluster.rest()
    assert (cluster.objects[Kind.GROUP]["lan-1"]["spec"], cluster.addresses("new")) == (before, [])


def test_one_running_group_is_dissolved_for_a_group_that_waits_for_a_vhid_in_its_network():
    cluster = cluster_with(*"abcd", first_vhid=1, last_vhid=3)
    before = {name: cluster.addresses(name) for name in "abcd"}
    cluster.apply_group("own", "10.77.0.50")
    cluster.rest()
    assert (sizes(cluster), cluster.condition("own", "Accepted")[0]) == ({"lan-1": 2, "lan-3": 2}, "True")
    assert {name: cluster.addresses(name) for name in "abcd"} == before


def test_no_group_is_dissolved_for_a_shortage_in_another_network():
    cluster = cluster_with(*"ab", first_vhid=1, last_vhid=2)
    add_network(cluster, "10.78.0.{}/24")
    for number in range(3):
        cluster.apply_group(f"own-{number}", f"10.78.0.5{number}")
    cluster.rest()
    assert (sizes(cluster), cluster.condition("own-2", "Accepted")[0]) == ({"lan-1": 1, "lan-2": 1}, "False")
    assert cluster.condition("own-1", "Accepted")[0] == "True"


@pytest.mark.parametrize("interface, count", [({}, 2), ({"interface": {"name": "eth0"}}, 1)])
def test_addresses_of_two_networks_share_a_group_only_if_the_pool_names_the_interface(interface, count):
    cluster = ServiceWorld(nodes=["a"])
    add_network(cluster, "10.78.0.{}/24")
    cluster.pool("lan", "10.77.0.101", "10.78.0.101", group=interface)
    for name in "ab":
        cluster.service(name)
        cluster.rest()
    assert len(groups(cluster)) == count


def test_a_service_gets_an_address_of_each_family_in_one_plan():
    cluster = ServiceWorld(nodes=["a"])
    add_network(cluster, "fd77::{}/64")
    cluster.pool("lan", "10.77.0.101", "fd77::101")
    cluster.service("web", **DUAL_STACK)
    cluster.rest()
    assert sorted(address for addresses in groups(cluster).values() for address in addresses) == cluster.addresses(
        "web"
    )
    assert cluster.addresses("web") == ["10.77.0.101", "fd77::101"]


def test_a_moving_address_is_always_in_a_group_and_ends_in_one():
    cluster = cluster_with("a", "b", nodes=["a"])
    (address,) = cluster.addresses("b")
    cluster.service("b", **local(31000))
    listed = []
    for _ in range(6):
        cluster.work()
        listed.append([name for name, addresses in groups(cluster).items() if address in addresses])
    assert (listed[0], listed[-1], all(listed)) == (["lan-1", "lan-2"], ["lan-2"], True)


def test_a_full_pool_names_the_address_that_is_kept_for_a_service_of_a_backup():
    original = ServiceWorld()
    original.pool("lan", "10.77.0.101")
    original.service("old")
    original.rest()
    cluster = ServiceWorld()
    for kind, body in original.backup(Kind.GROUP, Kind.POOL):
        cluster.restore(kind, body)
    cluster.rest()
    cluster.service("new")
    cluster.rest()
    message = cluster.said("new")[1]
    assert "CarpPool lan is full: none of its 1 IPv4 addresses" in message
    assert ". 10.77.0.101 is kept for Service default/old of a backup until 20" in message


def test_a_service_that_requests_an_address_chooses_before_an_older_one_that_takes_any():
    cluster = ServiceWorld()
    cluster.service("any")
    cluster.now += 1
    cluster.service("choosy", loadBalancerIP="10.77.0.101")
    cluster.pool("lan", "10.77.0.101")
    cluster.rest()
    assert (cluster.addresses("any"), cluster.addresses("choosy")) == ([], ["10.77.0.101"])


def test_a_service_that_is_made_again_gets_its_former_address_before_an_older_one_that_waits():
    cluster = ServiceWorld()
    cluster.pool("lan", "10.77.0.101")
    cluster.service("web")
    cluster.rest()
    cluster.service("waits")
    cluster.rest()
    cluster.delete(Kind.SERVICE, "web")
    cluster.now += 1
    cluster.service("web")
    cluster.rest()
    assert (cluster.addresses("waits"), cluster.addresses("web")) == ([], ["10.77.0.101"])


def test_a_service_that_becomes_dual_stack_keeps_its_address_and_gets_the_second():
    cluster = ServiceWorld(nodes=["a"])
    add_network(cluster, "fd77::{}/64")
    cluster.pool("lan", "10.77.0.101", "fd77::101")
    for spec in ({}, DUAL_STACK):
        cluster.service("web", **spec)
        cluster.rest()
    assert cluster.addresses("web") == ["10.77.0.101", "fd77::101"]
