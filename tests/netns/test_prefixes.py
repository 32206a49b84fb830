"""A virtual IP keeps its written prefix length where the host has no address of its own in that subnet."""

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import STEADY, VIP4, Sidecar, group, hand_over, wait_master
from lab.released import LAST_RELEASE, unpack

pytestmark = pytest.mark.needs("netns", "nft", "ipv6")
WRITTEN = ["10.0.20.53/24", "fd20::53/64"]
SINGLE = ["10.0.20.53/32", "fd20::53/128"]
both_macs = pytest.mark.parametrize("virtual_mac", [False, pytest.param(True, marks=pytest.mark.slow)])


@pytest.fixture
def lab():
    """The hosts have no address on eth1, where the client has one."""
    with Lab.simple(2) as built:
        guests = built.segment("guests")
        built.plug_in(built.client, guests, "eth1", "10.0.20.200/24", "fd20::200/64")
        for name in "ab":
            built.plug_in(built[name], guests, "eth1")
        yield built


def guests(vhid=1, addresses=WRITTEN, **fields):
    return group(
        f"guests{vhid}", vhid, addresses=addresses, interface="eth1", advert_interface="eth0", **STEADY | fields
    )


def wait_addresses(member, *expected):
    def has_them():
        entries = [entry for link in member.host.namespace.ip_json("addr") for entry in link["addr_info"]]
        found = {f"{one['local']}/{one['prefixlen']}" for one in entries if one["scope"] == "global"}
        return found - set(member.host.port("eth0").addresses) == set(expected)

    wait_until(has_them, 20, f"{member.host.name} has {expected}")


@both_macs
@pytest.mark.slow
def test_the_prefix_length_moves_with_the_address(lab, virtual_mac):
    a, b = (Sidecar(lab, lab[name], [guests(virtual_mac=virtual_mac)]) for name in "ab")
    a.start().wait_state("MASTER", 30)
    wait_master(a, b.start())
    wait_addresses(a, *WRITTEN)
    hand_over(a, b)
    wait_addresses(a)
    wait_addresses(b, *WRITTEN)
    for address in "10.0.20.53", "fd20::53":
        lab.client.namespace.run("ping", "-c1", "-w15", address)
    a.stop()
    b.host.namespace.ip(f"address del {WRITTEN[0]} dev {'carp1-3' if virtual_mac else 'eth1'}")
    wait_addresses(b, *WRITTEN)
    b.stop()
    wait_addresses(b)


@pytest.mark.slow
def test_an_address_in_the_subnet_of_the_host_stays_single(lab):
    member = Sidecar(lab, lab["a"], [group(addresses=[f"{VIP4}/24"], virtual_mac=False, **STEADY)]).start()
    wait_addresses(member, f"{VIP4}/32")


@pytest.mark.slow
@both_macs
def test_an_own_address_that_comes_later_is_not_removed_with_the_virtual_ip(lab, virtual_mac):
    host = lab["a"].namespace
    for device in "all", "eth1":
        host.sysctl(f"net.ipv4.conf.{device}.promote_secondaries", 0)
    member = Sidecar(lab, lab["a"], [guests(virtual_mac=virtual_mac)]).start()
    wait_addresses(member, *WRITTEN)
    own = ["10.0.20.2/24", "fd20::2/64"]
    host.ip(*(f"address add {address} dev eth1" for address in own))
    wait_addresses(member, *own, *SINGLE)
    lab.client.namespace.run("ping", "-c1", "-w15", "10.0.20.53")
    member.stop()
    wait_addresses(member, *own)
    lab.client.namespace.run("ping", "-c1", "-w15", "10.0.20.2")


@pytest.mark.slow
def test_a_group_that_leaves_does_not_take_the_address_of_another_one_in_its_subnet_along(lab):
    for device in "all", "eth1":
        lab["a"].namespace.sysctl(f"net.ipv4.conf.{device}.promote_secondaries", 0)
    first, second = (guests(vhid, [f"10.0.20.{vhid}/24"], virtual_mac=False) for vhid in (1, 2))
    member = Sidecar(lab, lab["a"], [first]).start()
    for groups, expected in ([first], "1"), ([first, second], "12"), ([second], "2"):
        member.configure(groups)
        member.request("reload")
        wait_addresses(member, *(f"10.0.20.{last}/24" for last in expected))
    lab.client.namespace.run("ping", "-c1", "-w15", "10.0.20.2")
    assert "10.0.20.2 was removed" not in member.log()


@pytest.mark.slow
@both_macs
def test_nothing_is_left_after_a_kill(lab, virtual_mac):
    member = Sidecar(lab, lab["a"], [guests(virtual_mac=virtual_mac)]).start()
    wait_addresses(member, *WRITTEN)
    member.configure([guests(virtual_mac=virtual_mac, priority=0)])
    member.crash()
    wait_addresses(member)
    member.wait_ready().configure([guests(virtual_mac=virtual_mac)])
    member.request("reload")
    wait_addresses(member, *WRITTEN)
    member.kill_all()
    member.configure([guests(virtual_mac=virtual_mac, priority=0)])
    wait_addresses(member.start())


@pytest.mark.acceptance
@both_macs
def test_an_upgrade_and_a_rollback_leave_no_address_behind(lab, tmp_path, virtual_mac):
    released = ["env", f"PYTHONPATH={unpack(LAST_RELEASE, tmp_path)}/sidecar"]
    member = Sidecar(lab, lab["a"], [guests(virtual_mac=virtual_mac)]).start(under=released)
    wait_addresses(member, *SINGLE)
    member.kill_all()
    wait_addresses(member.start(), *WRITTEN)
    member.stop()
    wait_addresses(member.start(under=released), *SINGLE)
    member.stop()
    wait_addresses(member)
