"""Which routes and rules a master adds, and the error message if the kernel refuses one."""

import errno
from ipaddress import ip_interface, ip_network

from carp_protocol.settings.config import GroupConfig
from carp_protocol.settings.routes import parse_route, parse_rule
from carp_sidecar.kernel.links import Link, Links
from carp_sidecar.kernel.route_requests import RoutePlan, plan_routes

ETH1 = Link(index=3, name="eth1", mac="02:00:00:00:00:03", up=True, running=True)
WG0 = Link(index=9, name="wg0", mac="", up=True, running=True)
MACVLAN = 7


def plan(
    *routes: str, subnets: tuple[str, ...] = (), rules: tuple[str, ...] = (), own: tuple[str, ...] = ()
) -> RoutePlan:
    given = tuple(ip_interface(text) for text in subnets or ("198.51.100.10/29",))
    group = GroupConfig(
        name="wan",
        vhid=1,
        addresses=tuple(one.ip for one in given),
        subnets=given if subnets else (),
        routes=tuple(map(parse_route, routes)),
        rules=tuple(map(parse_rule, rules)),
    )
    links = Links()
    links.replace([ETH1, WG0], [])
    return plan_routes(group, MACVLAN, ETH1, links, [ip_network(text) for text in own])


def test_a_virtual_ip_gets_a_route_to_its_subnet_unless_the_host_has_an_address_there() -> None:
    subnets = ("198.51.100.10/29", "198.51.100.11/29", "2001:db8::10/64")
    route4, route6 = (
        "route 198.51.100.8/29 src 198.51.100.10 metric 1024",
        "route 2001:db8::/64 src 2001:db8::10 metric 1024",
    )
    assert {*plan(subnets=subnets, own=("10.0.0.0/24", "fe80::/64")).names} == {route4, route6}
    assert plan(subnets=subnets, own=("198.51.100.0/24",)).names == (
        route6,
    )  # the host's own prefix may be another one


def test_a_route_is_on_the_device_of_the_addresses_unless_it_names_another_interface() -> None:
    assert plan("default via 198.51.100.9 dev eth1").add == plan("default via 198.51.100.9").add
    assert plan("10.9.0.0/16 dev wg0").add != plan("10.9.0.0/16").add
    found = plan("10.9.0.0/16 dev wg1", "10.8.0.0/16")
    assert found.names == ("route 10.8.0.0/16",)
    assert found.problem([0]) == "the route 10.9.0.0/16 dev wg1 is missing, because there is no interface wg1"


def test_a_route_via_an_ipv6_gateway_in_a_subnet_of_the_host_uses_the_lower_interface() -> None:
    """The kernel refuses such a route on the macvlan."""
    for gateway, own, elsewhere in (
        ("2001:db8::1", "2001:db8::/64", True),
        ("2001:db8::1", "2001:db8:1::/64", False),
        ("fe80::1", "fe80::/64", False),
        ("198.51.100.9", "198.51.100.8/29", False),
    ):
        route = f"default via {gateway}"
        assert (plan(route, own=(own,)).add != plan(route).add) is elsewhere


def test_the_error_names_the_route_that_the_kernel_refused() -> None:
    found = plan("default via 198.51.100.9", rules=("from 198.51.100.10 table 100",))
    assert len(found.add) == len(found.drop) == 2
    assert found.problem([0, 0]) == ""
    assert (
        found.problem([0, errno.EPERM])
        == "the kernel refused the rule from 198.51.100.10/32 table 100: Operation not permitted"
    )
    assert found.problem([errno.ENETDOWN, 0]).endswith(
        "default via 198.51.100.9: Network is down; set its interface up"
    )
