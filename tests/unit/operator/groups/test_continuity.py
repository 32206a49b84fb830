"""A change never takes working addresses offline, and the operator changes only the groups that it generated."""

import pytest

from carp_operator.api.names import EXCLUDE_LABEL, GROUP_LABEL, MANAGED_BY, POOL_LABEL
from carp_operator.controller.cache import Kind
from lab.fakes.prebuilt import prebuilt
from lab.fakes.service_world import ServiceWorld
from lab.fakes.world import Cluster

RANGE = "10.77.0.200-10.77.0.239"
NO_NODE = {"nodeSelector": {"matchLabels": {"role": "lb"}}}
NO_INTERFACE = {"interface": {"name": "etho"}}
LOCAL = {"externalTrafficPolicy": "Local", "healthCheckNodePort": 30001}


@prebuilt
def start(names="s", **options):
    cluster = ServiceWorld(**options)
    cluster.pool("lan", RANGE)
    for name in names:
        cluster.service(name)
    cluster.rest()
    return cluster


def rest_without_loss(cluster, names="s"):
    addresses = [cluster.addresses(name)[0] for name in names]
    for _ in range(4):
        cluster.work()
        assert all(map(cluster.serving, addresses))
    cluster.rest()
    assert [cluster.addresses(name)[0] for name in names] == addresses


def pool_says(cluster, name="lan"):
    ready = next(
        found for found in cluster.objects[Kind.POOL][name]["status"]["conditions"] if found["type"] == "Ready"
    )
    return ready["reason"], ready["message"]


@pytest.mark.parametrize(
    "typo, said", [(NO_NODE, "role=lb matches no node"), (NO_INTERFACE, "3 nodes without an interface etho")]
)
def test_a_typing_error_in_a_pool_takes_no_service_offline(typo, said):
    cluster = start()
    cluster.pool("lan", RANGE, group=typo)
    cluster.service("new")
    rest_without_loss(cluster)
    for reason, message in (pool_says(cluster), cluster.said("new")):
        assert reason == "GroupRefused"
        assert said in message
    cluster.pool("lan", RANGE)
    rest_without_loss(cluster)
    assert (pool_says(cluster)[0], cluster.said("new")[0]) == ("Serving", "Assigned")


@pytest.mark.sampled(1)
@pytest.mark.parametrize(
    "failure", [{"ready": False}, {"cordoned": True}, {"maintenance": True}, {"labels": {EXCLUDE_LABEL: ""}}], ids=str
)
def test_unhealthy_members_keep_no_healthy_node_out(failure):
    cluster = start(nodes="abcdefghij")
    first = set(cluster.entries("lan-1"))
    assert len(first) == 8
    for node in first:
        cluster.add_node(node, **failure)
        cluster.agents[node].up = failure.get("ready", True)
    cluster.rest()
    assert cluster.status("lan-1")["master"]["node"] not in first


def test_a_member_without_a_link_keeps_no_healthy_node_out():
    cluster = start(nodes="abcdefghij")
    cluster.agents[min(cluster.entries("lan-1"))].seen["lan-1"] = {"interfaceState": "Down"}
    cluster.settle()
    assert len(cluster.entries("lan-1")) == 9


def test_restarting_all_nodes_in_turn_adds_one_member_and_changes_no_rank():
    cluster = start(nodes="abcdefghijk")
    before = cluster.entries("lan-1")
    for node in cluster.agents:
        for ready in (False, True):
            cluster.add_node(node, ready=ready)
            cluster.reconcile()
    assert len(cluster.entries("lan-1")) == 9
    assert cluster.entries("lan-1").items() >= before.items()


def test_dead_members_do_not_pile_up():
    cluster = start(nodes=[f"n{number}" for number in range(24)])
    dead = set()
    for _ in range(2):
        dead |= cluster.entries("lan-1").keys()
        for node in dead:
            cluster.add_node(node, ready=False)
        cluster.reconcile()
    members = cluster.entries("lan-1").keys()
    assert (len(members), len(members - dead)) == (16, 8)


def test_a_refused_group_outlives_its_nodes():
    cluster = Cluster("ab")
    cluster.apply_group("web", peers={"mode": "Unicast"})
    cluster.settle()
    cluster.apply_group("web", **NO_INTERFACE)
    cluster.add_node("c", "10.77.0.3")
    cluster.add_node("far", "10.99.0.4")
    cluster.settle()
    assert sorted(cluster.entries("web")) == ["a", "b"]
    cluster.delete(Kind.NODE, "a")
    del cluster.agents["a"]
    cluster.settle()
    assert {node: entry["peers"]["addresses"] for node, entry in cluster.entries("web").items()} == {
        "b": ["10.77.0.3"],
        "c": ["10.77.0.2"],
    }


def test_an_address_stays_until_its_next_group_has_a_vhid():
    cluster = start("st", last_vhid=1)
    cluster.service("s", **LOCAL)
    rest_without_loss(cluster, "st")
    assert cluster.said("s")[1].startswith(
        f"it keeps {cluster.addresses('s')[0]}: CarpGroup lan-2, which should serve it, cannot run: every"
    )
    cluster.delete(Kind.SERVICE, "t")
    rest_without_loss(cluster)
    assert (cluster.said("s")[0], list(cluster.groups())) == ("Assigned", ["lan-1"])


def test_an_address_stays_until_its_next_pool_can_serve_it():
    cluster = start("st", nodes="a")
    cluster.pool("lan", *cluster.addresses("t"))
    cluster.pool("dmz", *cluster.addresses("s"), group=NO_INTERFACE)
    rest_without_loss(cluster, "st")
    cluster.pool("dmz", *cluster.addresses("s"))
    rest_without_loss(cluster, "st")
    assert cluster.groups() == {"lan-1": cluster.addresses("t"), "dmz-1": cluster.addresses("s")}


def test_only_as_many_groups_are_merged_as_vhids_are_needed():
    cluster = start("stu", last_vhid=3)
    assert len(cluster.groups()) == 3
    cluster.service("new", **LOCAL)
    rest_without_loss(cluster, "stu")
    assert cluster.serving(*cluster.addresses("new"))
    assert sorted(map(len, cluster.groups().values())) == [1, 1, 2]


def test_a_node_with_another_prefix_moves_no_address():
    cluster = start("stuvw", nodes="a")
    before = cluster.groups()
    cluster.add_node("d", "10.77.0.250")
    cluster.agents["d"].interfaces[0]["addresses"] = ["10.77.0.250/27"]
    assert min(before["lan-1"]) < "10.77.0.224" < max(before["lan-1"])
    cluster.rest()
    assert cluster.groups() == before


def test_services_that_are_made_again_get_their_addresses_in_a_larger_pool_and_in_any_order():
    cluster = start("stuv", nodes="a")
    before = {name: cluster.addresses(name) for name in "stuv"}
    cluster.pool("lan", "10.77.0.10-10.77.0.249")
    for name in before:
        cluster.delete(Kind.SERVICE, name)
    cluster.rest()
    for name in reversed(before):
        cluster.service(name)
    cluster.rest()
    assert {name: cluster.addresses(name) for name in before} == before


def test_without_agents_the_pool_is_not_blamed():
    cluster = ServiceWorld(nodes="a")
    cluster.agents["a"].reporting = False
    cluster.write_status(Kind.CARP_NODE, "a", {})
    cluster.pool("lan", RANGE)
    cluster.service("s")
    cluster.rest()
    cluster.now += 20  # The first addresses wait for the reports of the nodes.
    cluster.rest()
    said = "no node has reported its interfaces; does the DaemonSet of kubecarp run there?"
    assert pool_says(cluster) == cluster.said("s") == ("NoNetwork", said)


@pytest.mark.parametrize("how", ["at once", "with a finalizer", "while no operator runs"])
def test_a_group_that_is_deleted_after_its_pool_is_made_again(how):
    cluster = start()
    vhid = cluster.status("lan-1")["vhid"]
    cluster.delete(Kind.POOL, "lan")
    if how == "with a finalizer":
        group = cluster.objects[Kind.GROUP]["lan-1"]
        cluster.put(Kind.GROUP, group | {"metadata": {"name": "lan-1", "deletionTimestamp": cluster.time}})
    else:
        cluster.delete(Kind.GROUP, "lan-1")
    if how == "while no operator runs":
        cluster.begin()
    rest_without_loss(cluster)
    assert how != "at once" or cluster.status("lan-1")["vhid"] == vhid


@pytest.mark.sampled(1)
@pytest.mark.parametrize("name", ["mine", "lan-2"])
@pytest.mark.parametrize("mark", [{GROUP_LABEL: "lan-1"}, {}], ids=["of today", "of 09c477a"])
def test_a_copy_of_a_generated_group_belongs_to_its_author(name, mark):
    cluster = start()
    labels = MANAGED_BY | {POOL_LABEL: "lan"} | mark
    cluster.put(Kind.GROUP, {"metadata": {"name": name, "labels": labels}, "spec": {"addresses": ["10.77.0.100"]}})
    cluster.service("t")
    rest_without_loss(cluster)
    assert cluster.objects[Kind.GROUP][name]["spec"] == {"addresses": ["10.77.0.100"]}
    assert cluster.serving("10.77.0.100")
    assert cluster.serving(*cluster.addresses("t"))


def test_groups_generated_by_09c477a_still_belong_to_the_operator():
    """One is from a backup. The Service of the other one is deleted during the upgrade."""
    cluster = start("st")
    for group in cluster.objects[Kind.GROUP].values():
        del group["metadata"]["labels"][GROUP_LABEL]
        if group["spec"]["addresses"] == cluster.addresses("t"):
            fields = {"f:metadata": {"f:labels": {f"f:{POOL_LABEL}": {}}}}
            group["metadata"]["managedFields"] = [{"manager": "OpenAPI-Generator", "fieldsV1": fields}]
    cluster.delete(Kind.SERVICE, "t")
    cluster.begin()
    rest_without_loss(cluster)
    ((name, group),) = cluster.objects[Kind.GROUP].items()
    assert group["metadata"]["labels"][GROUP_LABEL] == name


def test_no_service_gets_an_address_with_which_a_refused_group_runs_on():
    cluster = start("")
    cluster.apply_group("web", "10.77.0.200")
    cluster.rest()
    cluster.apply_group("web", "10.99.0.200")
    cluster.service("s", loadBalancerIP="10.77.0.200")
    cluster.rest()
    assert cluster.said("s") == ("AddressTaken", "10.77.0.200 is an address of CarpGroup web; ask for another address")


def set_eth1(cluster, state, nodes="abc"):
    for node in nodes:
        agent = cluster.agents[node]
        agent.interfaces = [
            agent.interfaces[0],
            {"name": "eth1", "state": state, "addresses": [f"10.88.0.{ord(node)}/24"]},
        ]
    cluster.settle()


def test_no_address_moves_to_an_interface_until_it_is_up():
    cluster = start()
    cluster.apply_group("web")
    set_eth1(cluster, "Down")
    cluster.apply_group("web", interface={"name": "eth1"})
    cluster.pool("lan", RANGE, group={"interface": {"name": "eth1"}})
    cluster.rest()
    assert [cluster.entries(name)["a"].get("interface") for name in ("web", "lan-1")] == [None, None]
    assert "has no link" in cluster.condition("web", "Accepted")[2]
    set_eth1(cluster, "Up", "a")
    cluster.rest()
    assert [cluster.entries(name)["a"].get("interface") for name in ("web", "lan-1")] == ["eth1", "eth1"]


@pytest.mark.parametrize("state", ["Down", "Missing"])
def test_a_group_does_not_shrink_to_a_member_without_a_link(state):
    cluster = Cluster()
    cluster.add_node("a", labels={"role": "lb"})
    cluster.apply_group("web", interface={"name": "eth1"})
    set_eth1(cluster, "Up")
    set_eth1(cluster, "Down", "a")
    cluster.agents["a"].seen["web"] = {"interfaceState": state}
    if state == "Missing":
        cluster.agents["a"].interfaces = cluster.agents["a"].interfaces[:1]
    cluster.settle()
    cluster.apply_group("web", interface={"name": "eth1"}, **NO_NODE)
    cluster.settle()
    assert sorted(cluster.entries("web")) == ["a", "b", "c"]


@pytest.mark.parametrize("typo", ["127.77.0.200", "224.77.0.200"])
def test_an_impossible_address_blocks_no_other_pool_with_the_same_settings(typo):
    cluster = ServiceWorld()
    for name, address in (("bad", typo), ("good", "10.77.0.200")):
        cluster.pool(name, address, group={"interface": {"name": "eth0"}})
        cluster.service(name, loadBalancerIP=address)
        cluster.rest()
    assert (pool_says(cluster, "bad")[0], pool_says(cluster, "good")[0]) == ("GroupRefused", "Serving")
    assert cluster.addresses("good") == ["10.77.0.200"]


def test_the_master_stays_a_member_when_cordoned_members_are_removed():
    cluster = start(nodes=[f"n{number:02}" for number in range(24)])
    master = min(cluster.entries("lan-1"))
    for node in cluster.entries("lan-1"):
        cluster.agents[node].set_state("lan-1", "Master" if node == master else "Backup")
        cluster.agents[node].report()
    cluster.reconcile()
    assert cluster.status("lan-1")["master"]["node"] == master
    first = set(cluster.entries("lan-1"))
    for node in first:
        cluster.add_node(node, cordoned=True)
    cluster.reconcile()
    for node in cluster.entries("lan-1").keys() - first:
        cluster.add_node(node, cordoned=True)
    cluster.reconcile()
    members = cluster.entries("lan-1")
    assert (len(members), master in members) == (16, True)


def test_a_new_address_does_not_join_a_group_that_runs_although_it_is_refused():
    cluster = start(nodes="a")
    status = cluster.status("lan-1")
    refusal = {"status": "False", "reason": "VhidConflict", "message": "VHID 1 belongs to CarpGroup web"}
    conditions = [one | refusal if one["type"] == "Accepted" else one for one in status["conditions"]]
    cluster.write_status(Kind.GROUP, "lan-1", status | {"conditions": conditions})
    cluster.service("new")
    for write in list(cluster.service_writes()):
        write()
    assert {name: len(addresses) for name, addresses in cluster.groups().items()} == {"lan-1": 1, "lan-2": 1}
