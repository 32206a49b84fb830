"""The MAC of a router: its link-local address has to stay where radvd finds it, and its firewall has to match."""

from ipaddress import ip_address
from types import SimpleNamespace

import pytest

from carp_common.status.notes import has_fault
from carp_sidecar.group import placement
from carp_sidecar.group.mac_choice import LINK_LOCAL, why_not_begin_virtual_mac
from carp_sidecar.virtual_mac.rule_sets import patterns_of
from lab.hosts.sidecar import VIP4, group
from simulation.members import make_config
from virtual.observe import warns

VIRTUAL_MAC = "00:00:5e:00:01:01"


def router(host, *addresses, **fields):
    return group(**{"mac_address": "Auto", "advskew": 10 * host.number, "addresses": [VIP4, *addresses]} | fields)


def macs(hosts):
    return [host.group()["virtual_mac"] for host in hosts]


def test_a_new_group_with_a_link_local_address_keeps_the_mac_of_the_interface(world):
    hosts = world.start_in_order(*(host.configure(router(host, "fe80::10")) for host in world.add_hosts(2)))
    world.run(10)
    assert macs(hosts) == [None, None]
    assert warns(hosts[0], "a daemon for router advertisements would not find the link-local address")


def test_only_a_link_local_address_of_ipv6_rules_the_virtual_mac_out():
    def reason(address):
        return why_not_begin_virtual_mac(make_config(addresses=(ip_address(address),)))

    assert [reason(one) for one in ("fe80::10", "2001:db8::10", "169.254.1.10")] == [LINK_LOCAL, "", ""]


def test_a_pair_that_has_the_virtual_mac_keeps_it_and_so_does_a_new_member(world, monkeypatch):
    a, b, c = world.add_hosts(3)
    world.start_in_order(a.configure(router(a)), b.configure(router(b)))
    world.run(10)
    for host in b, a:
        host.stop()
    world.start_in_order(*(host.configure(router(host, "fe80::10")) for host in (a, b, c)))
    world.run(10)
    assert (macs([a, b, c]), a.group()["warnings"]) == ([VIRTUAL_MAC] * 3, [])
    for host in a, b:
        host.kernel.sysctls["ipv6/conf/eth0/forwarding"] = 1
    world.run(4)
    assert [bool(warns(host, "where no program sends router advertisements")) for host in (a, b)] == [True, False]
    monkeypatch.setattr(placement, "advertising_interfaces", lambda: {link.index for link in a.kernel.links})
    assert a.group()["warnings"] == []


def test_the_groups_of_one_status_share_the_search_for_router_advertisements(world, monkeypatch):
    """The kernel lists all interfaces, so a search for each of many VLANs would take quadratic time."""

    def routers(host, *extra):
        return [
            router(host, name=f"net{n}", vhid=n) | {"addresses": [f"10.77.0.10{n}", *(f"{one}{n}" for one in extra)]}
            for n in (1, 2, 3)
        ]

    hosts = world.add_hosts(2)
    for host in hosts:
        host.kernel.sysctls["ipv6/conf/eth0/forwarding"] = 1
    world.start_in_order(*(host.configure(*routers(host)) for host in hosts))
    world.run(10)
    for host in hosts:
        host.reload(*routers(host, "fe80::1"))
    world.run(4)
    searches = []
    monkeypatch.setattr(placement, "advertising_interfaces", lambda: searches.append(world.now) or set())
    for count in 1, 2:
        warnings = [" ".join(one["warnings"]) for one in hosts[0].status()["groups"]]
        assert ["where no program sends router advertisements" in one for one in warnings] == [True] * 3
        assert len(searches) == count
        world.run(1)


@pytest.mark.sampled(3)
@pytest.mark.parametrize(
    "incoming, strict_versions, warning",
    [
        (patterns_of("eth0"), (), "the table filter names eth0, but the packets of clients use carp1-"),
        (patterns_of("eth0") | patterns_of("carp1-2"), (), None),
        (set(), (4,), "the table filter checks the reverse path"),
    ],
)
def test_a_rule_that_misses_the_chosen_virtual_mac_is_a_warning(world, incoming, strict_versions, warning):
    a, _ = world.start_group(2, mac_address="Virtual")
    rules = SimpleNamespace(
        title="the table filter", versions=(4,), incoming=incoming, outgoing=set(), strict_versions=strict_versions
    )
    a.daemon._services.servers._scanner.rule_sets = [rules]
    assert warns(a, warning) if warning else a.group()["warnings"] == []
    assert not has_fault(a.status())
