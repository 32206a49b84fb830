"""Nothing of a master's role stays on a host that has given it up."""

from ipaddress import ip_address

from carp_common.documents.departure import RUNNING
from lab.hosts.sidecar import VIP4, group


def test_undemote_lets_a_member_that_has_resigned_take_over_again(world):
    a, b = world.start_group(2)
    a.request("resign")
    world.run(1)
    a.request("undemote")
    world.run(1)
    b.cut_power()
    assert world.watch(2) == ["", "a"]


def test_only_the_master_warns_of_a_missing_route(world):
    a, b = world.start_group(2, routes=["10.10.0.0/16 dev wg0"])

    def warning_hosts():
        return [host for host in (a, b) if "10.10.0.0/16" in str(host.group()["warnings"])]

    assert warning_hosts() == [a]
    a.request("handover")
    world.run(1)
    assert warning_hosts() == [b]


def test_new_tables_of_a_former_master_do_not_fence_the_address(world):
    """A backup may route packets for the address, and it renews no lease."""
    a, _ = world.start_group(2)
    a.request("handover")
    world.run(1)
    a.kernel.nftables.remove()
    world.until(lambda: a.status()["fence"]["rebuilt"])
    world.run(5)
    assert a.kernel.nftables.passes(ip_address(VIP4).packed)


def test_a_master_parks_nothing_if_its_agent_never_says_that_a_sidecar_will_follow(world):
    (a,) = world.add_hosts(1)
    a.is_pod = True
    a.report_departure(RUNNING)
    world.start_in_order(a.configure(group()))
    a.stop()
    assert not a.has(VIP4)


def test_an_outdated_master_steps_back_unless_all_are_outdated_and_keeps_what_the_user_has_set(world):
    def demotions(host):
        return {reason["name"]: reason["amount"] for reason in host.group()["demotion"]["reasons"]}

    a, b = world.start_group(2)
    name = a.group()["name"]
    for host in (b, a):
        host.request("outdated", groups=[name])
    assert world.watch(2) == ["a"]
    b.request("demote", amount=5)
    b.request("outdated", groups=[])
    world.run(2)
    assert (b.group()["state"], demotions(a), demotions(b)) == ("MASTER", {"outdated": 201}, {"manual": 5})
