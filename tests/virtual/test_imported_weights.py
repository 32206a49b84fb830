"""Elections and maintenance with the checks that ``carp-sidecar import`` makes from keepalived's weights."""

import tomllib

import pytest

from carp_sidecar.importer.keepalived.command import convert
from virtual.host import Refused


def imported(priority, weights, more="", before=""):
    """The group of an instance that tracks the script ``/NAME`` for each of the weights."""
    text = before + "".join(
        f"vrrp_script {name} {{\nscript /{name}\ninterval 1\nweight {weight}\n}}\n" for name, weight in weights.items()
    )
    text += f"vrrp_instance web {{\ninterface eth0\nvirtual_router_id 51\npriority {priority}\n{more}"
    text += "virtual_ipaddress {\n10.77.0.100\n}\ntrack_script {\n" + "\n".join(weights) + "\n}\n}\n"
    toml, _ = convert("keepalived.conf", text, host="a", read_files=lambda _: [])
    (group,) = tomllib.loads(toml)["group"]
    del group["authentication"]
    return group


def start_pair(world, **weights):
    a, b = (host.configure(imported(102 - host.number, weights)) for host in world.add_hosts(2))
    return world.start_in_order(a, b)


def fail(host, *names):
    for name in names:
        host.service(f"/{name}").exit_code = 1


@pytest.mark.parametrize("weight", [-2, 2, -127, -128])
def test_maintenance_does_not_move_the_address_to_a_host_whose_check_fails(world, weight):
    a, b = start_pair(world, api=weight)
    fail(b, "api")
    world.run(3)
    with pytest.raises(Refused, match=f"a health check does not pass on {b.address}"):
        a.request("handover", group="web")
    a.request("demote", group="web")
    assert (world.watch(10), b.takeovers()) == (["a"], [])
    b.service("/api").exit_code = 0
    assert world.watch(5)[-1] == "b"


@pytest.mark.parametrize(
    "on_a, on_b, master",
    [
        (["large"], ["small", "tiny"], "b"),
        (["small", "tiny"], ["large"], "a"),
        (["large", "small"], ["large", "tiny"], "b"),
        (["tiny"], [], "b"),
        (["small"], ["small"], "a"),
    ],
)
def test_the_host_that_loses_the_least_weight_is_master_as_with_keepalived(world, on_a, on_b, master):
    a, b = start_pair(world, large=-40, small=-10, tiny=-2)
    fail(b, *on_b)
    world.run(3)
    fail(a, *on_a)
    world.run(5)
    assert world.watch(5) == [master]


def test_a_critical_check_does_not_count_while_enough_other_checks_pass(world):
    (a,) = world.add_hosts(1)
    world.start_in_order(a.configure(imported(100, {"one": -2, "other": -2}) | {"required_checks": 1}))
    fail(a, "one")
    world.run(3)
    assert a.group()["fitness"] == "able"
    fail(a, "other")
    world.run(3)
    assert (a.group()["fitness"], a.group()["demotion"]["total"]) == ("failing", 4)


@pytest.mark.parametrize("weight", [-60, 0])
def test_a_lighter_weight_stays_a_preference_that_maintenance_outweighs(world, weight):
    a, b = start_pair(world, api=weight, marker=20)
    fail(b, "marker")
    world.run(3)
    a.request("demote", group="web")
    assert world.watch(5)[-1] == "b"


def test_a_tracked_interface_leaves_the_only_script_critical():
    checks = imported(100, {"api": 2}, "track_interface {\neth1\n}\n")["health_checks"]
    assert {check["demotion"]: check.get("critical") for check in checks} == {2: True, "Exclude": None}


@pytest.mark.parametrize("keyword", ["notify", "notify_master"])
@pytest.mark.parametrize("command", ["handover", "demote"])
def test_a_service_that_a_script_starts_on_the_master_can_be_moved(world, keyword, command):
    a, b = (
        host.configure(imported(102 - host.number, {"api": 2}, f"{keyword} /start\n")) for host in world.add_hosts(2)
    )
    fail(b, "api")
    world.start_in_order(a, b)
    world.run(3)
    a.request(command, group="web")
    world.until(lambda: world.masters() == "b", 5)
    fail(a, "api")
    b.service("/api").exit_code = 0
    assert world.watch(10)[-1] == "b"


@pytest.mark.parametrize("script, critical", [("notify_master /start", None), ("notify_fault /mail", True)])
def test_the_script_of_a_sync_group_may_start_the_service_too(script, critical):
    sync_group = f"vrrp_sync_group all {{\ngroup {{\nweb\n}}\nsync_group_tracking_weight\n{script}\n}}\n"
    (check,) = imported(100, {"api": 2}, before=sync_group)["health_checks"]
    assert check.get("critical") is critical
