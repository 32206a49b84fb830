"""Routers with an address in each of two networks.

Whatever happens to one network, both addresses are on one router.
"""

import contextlib
import json

import pytest

from carp_protocol.election.sync_group import UNABLE_DEMOTION
from lab.hosts.sidecar import group
from virtual.host import CHECK, Refused

LAN, WAN = "10.77.0.100", "10.78.0.100"


def gateway(priority, inside="lan", lan=None, wan=None):
    common = {"sync_group": "gateway", "priority": priority, "advertisement_interval": "100ms"}
    return [
        group(inside, 1, addresses=[LAN], **common, **lan or {}),
        group("wan", 2, addresses=[WAN], interface="eth1", **common, **wan or {}),
    ]


def add_routers(world, count=2):
    wan = world.add_segment()
    world.client(WAN, wan)
    for host in world.add_hosts(count):
        host.plug_in(wan, "eth1", f"10.78.0.{host.number}/24")
    return world.hosts


def start_routers(world, count=2, **fields):
    return world.start_in_order(
        *(host.configure(*gateway(250 - 50 * host.number, **fields)) for host in add_routers(world, count))
    )


def servers(world, since):
    return [world.client(address).servers(since) for address in (LAN, WAN)]


def owners(world):
    return [world.client(address).server for address in (LAN, WAN)]


@pytest.mark.parametrize("interface", ["eth0", "eth1"])
@pytest.mark.slow
def test_one_dead_link_moves_both_addresses_to_the_best_backup(world, interface):
    a, _, c = start_routers(world, 3)
    a.unplug(interface)
    world.until(lambda: owners(world) == ["b", "b"], 0.3)
    world.run(4)
    began = world.now
    a.heal(interface)
    world.run(5)
    assert (servers(world, began), c.takeovers()) == ([["b"], ["b"]], [])


def test_a_handover_and_a_demotion_move_the_whole_sync_group(world):
    a, b = start_routers(world)
    began = world.now
    a.request("handover", group="wan")
    world.run(2)
    b.request("demote", group="lan", amount=50)
    world.run(2)
    assert servers(world, began) == [["a", "b", "a"]] * 2


@pytest.mark.slow
def test_a_master_that_was_restarted_hands_over_to_a_silent_backup(world):
    """Backups send nothing by themselves, so b has never heard of c."""
    a, b, c = start_routers(world, 3)
    b.stop()
    b.start()
    world.run(1)
    began = world.now
    a.request("handover", group="lan")
    world.run(2)
    b.request("handover", group="lan", to=c.address)
    world.run(2)
    assert servers(world, began) == [["a", "b", "c"]] * 2


WAYS = {
    "handover": lambda host: host.begin_request("handover", group="lan"),
    "demote": lambda host: host.begin_request("demote", group="lan"),
    "stop": lambda host: host.begin_stop(),
}


@pytest.mark.parametrize("way", WAYS)
def test_the_groups_move_together_when_all_their_programs_have_prepared(world, way):
    """The program of the second group takes longer. The hook of the first must not undo what was prepared."""
    a, b = start_routers(world, lan={"prepare": ["/fast"], "hook": ["/hook"]}, wan={"prepare": ["/slow"]})
    b.service("/fast").takes_s = 1
    b.service("/slow").takes_s = 4
    began = world.now
    WAYS[way](a)
    world.run(4)
    assert servers(world, began) == [["a"]] * 2
    world.run(5)
    assert servers(world, began) == [["a", "b"]] * 2
    assert not [call for call in b.calls if "called-off" in call.argv]


@pytest.mark.slow
def test_a_sync_group_stays_when_one_of_its_groups_is_added_or_removed(world):
    """The master gets a group whose health check has no result for a second. Later, this group is removed again."""
    a, b = start_routers(world)
    began = world.now
    new = {
        "name": "dmz",
        "vhid": 3,
        "addresses": ["10.77.0.101"],
        "health_checks": [CHECK | {"period": "500ms", "success_threshold": 3}],
    }
    for host, priority in ((a, 200), (b, 150)):
        host.reload(*gateway(priority), gateway(priority)[0] | new)
        world.run(3)
    assert world.masters("dmz") == "a"
    a.reload(*gateway(200))
    world.run(5)
    assert (b.group("dmz")["state"], servers(world, began)) == ("MASTER", [["a"]] * 2)


@pytest.mark.parametrize("command, fields", [("handover", {"group": "lan"}), ("demote", {"amount": 200})])
def test_both_groups_stay_if_the_other_host_lacks_a_link(world, command, fields):
    a, b = start_routers(world)
    b.unplug("eth1")
    world.run(1)
    assert b.group("lan")["demotion"]["total"] == UNABLE_DEMOTION
    began = world.now
    with contextlib.suppress(Refused):
        a.request(command, **fields)
    world.run(5)
    assert servers(world, began) == [["a"]] * 2


def test_both_groups_move_to_a_demoted_host_that_can_serve(world):
    a, b = start_routers(world, lan={"health_checks": [CHECK]})
    b.request("demote", amount=200)
    began = world.now
    a.service().exit_code = 1
    world.run(3)
    assert servers(world, began) == [["a", "b"]] * 2


@pytest.mark.parametrize("interface", ["eth0", "eth1"])
def test_a_split_in_one_network_ends_with_the_router_that_has_kept_all_groups(world, interface):
    a, b = add_routers(world)
    world.start_in_order(a.configure(*gateway(100)), b.configure(*gateway(200)))
    a.cut(interface)
    world.run(5)
    a.heal(interface)
    world.until(lambda: owners(world) == ["a", "a"] and not (b.has(LAN) or b.has(WAN)), 0.2)


def test_all_groups_stay_with_the_successor_if_clients_have_reached_one_of_them(world):
    a, _ = start_routers(world)
    world.client(LAN).is_sending = False
    for interface in ("eth0", "eth1"):
        a.cut(interface)
        world.clock.after(5, a.heal, interface)
    world.run(5.2)
    assert [world.masters("lan"), world.masters("wan")] == ["b", "b"]


def test_a_sync_group_that_came_apart_returns_to_one_host(world):
    """The first group is removed from its master for a moment. The hosts have different names for that group."""
    a, b = add_routers(world)
    world.start_in_order(a.configure(*gateway(100)), b.configure(*gateway(200, "zone")))
    a.reload(gateway(100)[1])
    world.run(0.5)
    a.reload(*gateway(100))
    assert owners(world) == ["b", "a"]
    world.run(5)
    assert owners(world) == ["b", "b"]


@pytest.mark.parametrize("successor", [1, 2])
def test_all_groups_go_to_the_named_member_among_equals_after_a_reload_has_tied_them(world, successor):
    untied = [{name: value for name, value in one.items() if name != "sync_group"} for one in gateway(100)]
    hosts = world.start_in_order(*(host.configure(*untied) for host in add_routers(world, 3)))
    began = world.now
    for host in hosts:
        host.reload(*gateway(100))
    world.run(1)
    hosts[0].request("handover", group="lan", to=hosts[successor].address)
    world.run(1)
    assert servers(world, began) == [["a", hosts[successor].name]] * 2


@pytest.mark.slow
def test_an_address_does_not_move_between_hosts_without_the_first_group(world):
    """The third host has only one of the groups, so nobody can have both."""
    a, b, c = add_routers(world, 3)
    world.start_in_order(c.configure(gateway(50)[0]), a.configure(*gateway(200)), b.configure(*gateway(100)))
    world.run(3)
    began = world.now
    world.run(10)
    assert servers(world, began) == [["c"], ["a"]]


def test_a_handover_to_a_cloned_host_moves_the_whole_sync_group(world):
    a, _, c = hosts = add_routers(world, 3)
    for host in hosts:
        host.configure(*gateway(250 - 50 * host.number))
    for twin in a, c:
        (twin.directory / "state").mkdir(exist_ok=True)
        (twin.directory / "state/state.json").write_text(json.dumps({"sender_id": 7 << 40, "epoch": 1000}))
    world.start_in_order(*hosts)
    world.run(5)
    before = owners(world)
    a.request("handover", group="lan", to=c.address)
    world.run(0.5)
    assert owners(world) != before
    assert [c.group(name)["state"] for name in ("lan", "wan")] == ["MASTER", "MASTER"]
