"""A Service shows no address that another machine has, and gets it when that machine releases it."""

import pytest

from carp_operator.controller.cache import Kind
from lab.fakes.service_world import ServiceWorld

FIRST, SECOND, THIRD = "10.77.0.100", "10.77.0.101", "10.77.0.102"
NAS = "02:00:00:00:00:09"
LOCAL = {"externalTrafficPolicy": "Local", "healthCheckNodePort": 30100}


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


def probed(cluster):
    return {address for addresses in cluster.groups().values() for address in addresses}


def served_at_first(cluster, **spec):
    """The Service web gets the address while the NAS is silent."""
    cluster.other_machines.clear()
    cluster.service("web", **spec)
    cluster.rest()
    assert cluster.said("web") == ("Assigned", FIRST)


def test_a_pool_prefers_an_address_that_it_has_never_seen_in_use(cluster):
    cluster.service("web")
    assert ever_shown(cluster, "web") == set()
    assert skipped(cluster) == [{"address": FIRST, "mac": NAS}]
    cluster.delete(Kind.SERVICE, "web")
    cluster.rest()

    cluster.other_machines.clear()  # The NAS reboots, and so does the operator.
    cluster.begin()
    cluster.pool("lan", FIRST, SECOND)
    cluster.service("web")
    assert ever_shown(cluster, "web") == {SECOND}
    assert cluster.serving(FIRST) == []
    assert skipped(cluster) == [{"address": FIRST, "mac": NAS}]


@pytest.mark.parametrize("spec", [{}, LOCAL], ids=["Cluster", "Local"])
@pytest.mark.parametrize("released", [FIRST, SECOND, THIRD])
def test_a_service_of_a_full_pool_gets_whichever_address_is_released(cluster, released, spec):
    cluster.other_machines |= {SECOND: NAS, THIRD: NAS}
    cluster.pool("lan", FIRST, SECOND, THIRD)
    cluster.service("web", **spec)
    assert ever_shown(cluster, "web") == set()
    cluster.rest()
    reason, message = cluster.said("web")
    assert reason == "PoolExhausted"
    assert f"Service waits for {FIRST}, which is in use by {NAS}, or for another one" in message

    waiting = str(cluster.objects)
    cluster.now += 60
    cluster.begin()
    cluster.rest()
    assert str(cluster.objects) == waiting

    del cluster.other_machines[released]
    cluster.settle()
    cluster.work()
    assert cluster.said("web") == ("Assigned", released)
    cluster.rest()
    assert {one["address"] for one in skipped(cluster)} == {FIRST, SECOND, THIRD} - {released}
    assert probed(cluster) == {released}


@pytest.mark.parametrize("served", [0, 3])
def test_a_waiting_service_raises_no_alarm_for_any_group(cluster, served):
    cluster.pool("lan", FIRST, *(f"10.77.0.{110 + number}" for number in range(served)))
    for name in "abcd"[: served + 1]:
        cluster.service(name)
        ever_shown(cluster, name)
    cluster.rest()
    cluster.now += 120
    cluster.settle()
    cluster.rest()
    assert FIRST in probed(cluster)
    for group in cluster.objects[Kind.GROUP].values():
        raised = {one["reason"] for one in group["status"]["conditions"] if one["status"] == "True"}
        assert raised.isdisjoint({"AddressTaken", "NoMaster"})


def test_the_addresses_that_an_earlier_release_has_skipped_become_usable(cluster):
    cluster.other_machines.clear()
    cluster.write_status(Kind.POOL, "lan", {"usedAddresses": [{"address": FIRST, "mac": NAS}]})
    cluster.service("web")
    assert ever_shown(cluster, "web") == {FIRST}
    assert skipped(cluster) == []


def test_a_waiting_service_does_not_make_the_nodes_probe_for_a_reserved_address(cluster):
    cluster.service("web")
    cluster.rest()
    cluster.service("other", FIRST, loadBalancerClass="example.com/other")
    cluster.rest()
    assert probed(cluster) == set()


@pytest.mark.parametrize("machines, expected", [({}, FIRST), ({FIRST: NAS}, SECOND)])
def test_a_service_that_is_created_again_tries_the_address_that_it_had(cluster, machines, expected):
    served_at_first(cluster)
    cluster.delete(Kind.SERVICE, "web")
    cluster.pool("lan", FIRST, SECOND)
    cluster.rest()
    cluster.write_status(Kind.POOL, "lan", {"usedAddresses": [{"address": FIRST, "mac": NAS}]})
    cluster.other_machines |= machines
    cluster.service("web")
    assert ever_shown(cluster, "web") == {expected}


def test_a_service_leaves_an_address_that_the_nodes_have_given_back(cluster):
    served_at_first(cluster)
    cluster.pool("lan", FIRST, SECOND)
    cluster.other_machines[FIRST] = NAS
    cluster.settle()
    cluster.begin()
    cluster.work()
    reason, message = cluster.said("web")
    assert (cluster.addresses("web"), reason) == ([], "AddressInUse")
    assert message.startswith(f"it loses {FIRST}, which is in use by {NAS}")
    assert ("web", message) in cluster.told
    assert ever_shown(cluster, "web") == {SECOND}
    assert skipped(cluster) == [{"address": FIRST, "mac": NAS}]
    assert probed(cluster) == {SECOND}


@pytest.mark.parametrize("pool, spec", [([FIRST], {}), ([FIRST, SECOND], {"loadBalancerIP": FIRST})])
def test_a_service_without_a_choice_waits_for_the_address_that_was_given_back(cluster, pool, spec):
    cluster.pool("lan", *pool)
    served_at_first(cluster, **spec)
    cluster.other_machines[FIRST] = NAS
    cluster.settle()
    assert ever_shown(cluster, "web") == set()
    assert f"in use by {NAS}" in cluster.said("web")[1]
    cluster.other_machines.clear()
    assert ever_shown(cluster, "web") == {FIRST}


@pytest.mark.parametrize("is_master_behind", [False, True])
def test_a_backup_alone_takes_no_address_from_a_service(cluster, is_master_behind):
    served_at_first(cluster)
    cluster.pool("lan", FIRST, SECOND)
    for agent in cluster.agents.values():
        if agent.states["lan-1"]["state"] == "Backup":
            agent.seen["lan-1"] = {"unclaimedAddresses": [{"address": FIRST, "mac": NAS}]}
        elif is_master_behind:
            agent.seen["lan-1"] = {"version": "older"}
    cluster.settle()
    cluster.begin()
    cluster.rest()
    assert cluster.said("web") == ("Assigned", FIRST)


@pytest.mark.parametrize("mac, odd_backups", [(NAS, 1), ("00:00:5e:00:01:01", 2)])
def test_a_backup_that_hears_no_member_takes_no_address_while_the_master_has_no_report(cluster, mac, odd_backups):
    served_at_first(cluster)
    cluster.pool("lan", FIRST, SECOND)
    cluster.rest()
    *backups, master = sorted(cluster.agents.values(), key=lambda agent: agent.states["lan-1"]["state"])
    for agent in backups[:odd_backups]:
        agent.seen["lan-1"] = {"unclaimedAddresses": [{"address": FIRST, "mac": mac}]}
    cluster.settle()
    master.seen["lan-1"] = {"state": "Init"}
    master.report()
    for write in cluster.service_writes():
        write()
    assert list(cluster.addresses("web")) == [FIRST]


def test_the_nodes_probe_for_few_used_addresses_at_a_time_and_find_any_that_is_released(cluster):
    addresses = [f"10.77.0.{number}" for number in range(100, 120)]
    cluster.other_machines |= dict.fromkeys(addresses, NAS)
    cluster.pool("lan", "10.77.0.100-10.77.0.119")
    cluster.service("web")
    for _ in range(70):
        cluster.work()
    assert 0 < len(probed(cluster)) <= 8
    released = max(set(addresses) - probed(cluster))
    del cluster.other_machines[released]
    for _ in range(3):
        cluster.now += 30
        ever_shown(cluster, "web")
    assert cluster.said("web") == ("Assigned", released)


def test_a_service_keeps_an_address_for_which_a_node_with_ipvs_may_answer(cluster):
    served_at_first(cluster)
    cluster.pool("lan", FIRST, SECOND)
    for agent in cluster.agents.values():
        agent.detour = {"active": False, "reasonCode": "Ipvs"}
        agent.report()
    cluster.other_machines[FIRST] = NAS
    cluster.settle()
    cluster.begin()
    assert ever_shown(cluster, "web") == {FIRST}


def test_a_service_keeps_a_moving_address_for_which_its_former_group_still_answers(cluster):
    cluster.other_machines.clear()
    cluster.pool("lan", "10.77.0.100-103")
    for name in "abcd":
        cluster.service(name)
    cluster.rest()
    address = next(addresses[0] for addresses in cluster.groups().values() if addresses[1:])
    name = next(name for name in "abcd" if cluster.addresses(name) == [address])
    cluster.service(name, **LOCAL)
    cluster.work()
    cluster.work()
    for agent in cluster.agents.values():
        agent.seen["lan-4"] = {"unclaimedAddresses": [{"address": address, "mac": "00:00:5e:00:01:01"}]}
    cluster.settle()
    for _ in range(4):
        cluster.work()
        assert cluster.addresses(name) == [address]
    assert cluster.groups()["lan-4"] == [address]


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
    cluster.other_machines[FIRST] = NAS  # It has only restarted.
    cluster.settle()
    assert ever_shown(cluster, "web") == {FIRST}
    assert (cluster.addresses("web"), cluster.said("web")[0]) == ([FIRST], "AddressInUse")


def test_a_user_can_let_the_pool_take_the_address(cluster):
    cluster.service("web")
    cluster.rest()
    cluster.pool("lan", FIRST, group={"takeUsedAddresses": True})
    assert ever_shown(cluster, "web") == {FIRST}
    assert skipped(cluster) == []


def test_a_service_shows_no_address_without_a_result_of_the_probes_and_is_told(cluster):
    cluster.other_machines.clear()
    for agent in cluster.agents.values():
        agent.reporting = False
    cluster.service("web")
    assert ever_shown(cluster, "web") == set()
    assert cluster.said("web") == ("", "")
    cluster.now += cluster.plan_services().again_in_s
    assert ever_shown(cluster, "web") == set()
    reason, message = cluster.said("web")
    assert reason == "Probing"
    assert "CarpGroup lan-1" in message
    for agent in cluster.agents.values():
        agent.reporting = True
    assert ever_shown(cluster, "web") == {FIRST}
    assert cluster.said("web") == ("Assigned", FIRST)


@pytest.mark.parametrize(
    "reports, expected",
    [
        ([{}, {}], []),
        ([{"probed": True}, {}], [FIRST]),
        ([{"probed": True}, {"unclaimedAddresses": [{"address": FIRST, "mac": NAS}]}], []),
    ],
)
def test_a_service_does_not_wait_for_the_first_election_of_its_group(reports, expected):
    cluster = ServiceWorld(nodes="ab")
    cluster.pool("lan", FIRST)
    for agent, report in zip(cluster.agents.values(), reports, strict=True):
        agent.seen["lan-1"] = {"state": "Init"} | report
    cluster.service("web")
    assert sorted(ever_shown(cluster, "web")) == expected


def test_a_stream_of_new_services_does_not_delay_the_earlier_ones():
    cluster = ServiceWorld(nodes=["node-1"])
    cluster.pool("lan", "10.77.0.100-109")
    for number in range(6):
        # The node always reports the version before the one that its CarpNode has.
        cluster.service(f"web-{number}")
        for agent in cluster.agents.values():
            agent.follow()
            cluster.elect()
            agent.report()
        for write in cluster.service_writes():
            write()
        cluster.reconcile()
        cluster.agents["node-1"].report()
        cluster.deliver()
        cluster.plan_services()
    cluster.service("web-6")
    for write in cluster.service_writes():
        write()
    assert all(cluster.addresses(f"web-{number}") for number in range(2, 5))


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
