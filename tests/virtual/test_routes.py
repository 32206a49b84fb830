"""The routes that a master asks its kernel for: those of the configuration, and its source for its own Services."""

import errno
import struct
from ipaddress import ip_address

import pytest

from carp_common.documents.departure import REPLACED
from carp_common.kernel.netlink import HEADER, attributes
from lab.hosts.sidecar import VIP4, VIP6, group
from virtual.kernel import Kernel
from virtual.observe import logged, use_groups_of_operator, warns

NEWROUTE, DELROUTE = 24, 25
RTA_DST, RTA_OIF, RTA_PREFSRC = 1, 4, 7
FIRST, SECOND = "10.98.0.0/16 via 10.77.0.254", "10.99.0.0/16 via 10.77.0.254"


class Routes(dict):
    """By destination: the name of the device, and the preferred source."""

    error = 0
    additions = 0


def routes(host):
    return vars(getattr(host, "kernel", host)).setdefault("routes", Routes())


@pytest.fixture(autouse=True)
def _kernel_with_routes(monkeypatch):
    exchange = Kernel.exchange

    def carry_out(kernel, request):
        kind = HEADER.unpack_from(request)[1]
        if kind not in (NEWROUTE, DELROUTE):
            return exchange(kernel, [request])[0]
        table = routes(kernel)
        fields = dict(attributes(request[HEADER.size + 12 :]))
        destination = str(ip_address(fields[RTA_DST]))
        device = kernel.links.get(*struct.unpack("=I", fields[RTA_OIF]))
        if kind == DELROUTE:
            if destination in table and device and table[destination][0] == device.name:
                del table[destination]
            return 0
        table.additions += 1
        if not table.error:
            table[destination] = device.name, str(ip_address(fields[RTA_PREFSRC])) if RTA_PREFSRC in fields else None
        return table.error

    monkeypatch.setattr(Kernel, "exchange", lambda kernel, requests: [carry_out(kernel, one) for one in requests])


def test_the_routes_move_with_the_address(world):
    a, b = world.start_group(2, routes=[FIRST])
    assert (routes(a), routes(b)) == ({"10.98.0.0": ("carp1-2", None)}, {})
    a.request("handover")
    world.until(lambda: b.has(VIP4))
    assert list(routes(b)) == ["10.98.0.0"]
    world.run(4)
    assert routes(a) == {}


def test_a_master_adds_its_routes_again_every_three_seconds(world):
    (a,) = world.start_group(1, routes=[FIRST])
    routes(a).clear()
    routes(a).additions = 0
    world.run(7.2)
    assert (list(routes(a)), routes(a).additions, logged(a, "routes and rules")) == (["10.98.0.0"], 2, [])


def test_a_reload_replaces_the_routes_at_once(world):
    (a,) = world.start_group(1, routes=[FIRST])
    a.reload(group(routes=[SECOND]))
    world.run(0.01)
    assert list(routes(a)) == ["10.99.0.0"]


def test_a_route_stays_while_another_group_of_the_host_needs_it(world):
    (a,) = world.add_hosts(1)
    fields = {"routes": [FIRST], "mac_address": "Interface"}
    world.start_in_order(a.configure(group(**fields), group("mail", 2, addresses=["10.77.0.101"], **fields)))
    for name, remaining in (("web", ["10.98.0.0"]), ("mail", [])):
        a.request("resign", group=name)
        world.until(lambda name=name: not a.group(name)["addresses"][0]["held"])
        assert list(routes(a)) == remaining


def test_a_refused_route_is_reported_once_and_causes_no_failover(world):
    a, b = world.start_group(2, routes=[FIRST])
    routes(b).error = errno.ENETUNREACH
    a.request("handover")
    world.run(0.1)
    assert warns(b, "refused the route 10.98.0.0/16")
    assert logged(b, "refused the route 10.98.0.0/16")
    world.run(4)
    routes(b).error = errno.ETIMEDOUT
    world.run(3.6)
    assert (world.masters(), logged(b, "refused the route 10.98.0.0/16")) == ("b", [("warning", "web")])
    routes(b).error = 0
    world.run(3.6)
    assert (b.group()["warnings"], logged(b, "all routes and rules are in place")) == ([], [("info", "web")])


def test_the_warning_about_a_route_ends_with_the_role(world):
    a, b = world.start_group(2, routes=[FIRST])
    routes(a).error = errno.ENETUNREACH
    world.until(lambda: warns(a, "refused the route"))
    a.request("handover")
    world.run(1)
    assert (world.masters(), a.group()["warnings"]) == (b.name, [])


def test_a_link_local_address_gets_a_route_on_its_device(world):
    (a,) = world.start_group(1, addresses=[VIP4, "fe80::1:1"])
    assert routes(a) == {"fe80::": ("carp1-2", None)}


def test_the_next_sidecar_removes_the_routes_of_one_that_was_killed(world):
    (a,) = world.start_group(1, routes=[FIRST])
    a.end_process()
    a.configure(group(priority=0)).start()
    world.run(0.1)
    assert routes(a) == {}


# ---- the source of a node's connections to its own Services --------------------------------------


@pytest.fixture
def start_nodes(world, monkeypatch):
    def start(count=1, **fields):
        for host in world.add_hosts(count):
            host.configure(
                group(**{"advskew": host.number, "addresses": [VIP4, VIP6], "host_ports": "Closed"} | fields)
            )
        return world.start_in_order(*world.hosts)

    use_groups_of_operator(monkeypatch)
    return start


def sources(host):
    return {address: source for address, (_, source) in routes(host).items()}


def test_only_the_master_connects_to_its_services_from_its_own_addresses(world, start_nodes):
    a, b = start_nodes(2)
    assert (routes(a), routes(b)) == ({VIP4: ("carp1-2", a.address), VIP6: ("carp1-2", "fd77::1")}, {})
    a.request("handover")
    world.until(lambda: b.has(VIP4))
    assert sources(b) == {VIP4: b.address, VIP6: "fd77::2"}
    world.run(1)
    a.kernel.add_address("eth0", "10.77.0.11/24")
    world.run(0.1)
    assert routes(a) == {}


def test_the_source_follows_the_addresses_of_the_node(world, start_nodes):
    (a,) = start_nodes()
    a.kernel.add_address("eth0", "10.77.0.11/24")
    a.kernel.remove_address(a.address)
    a.kernel.remove_address("fd77::1")
    world.run(0.1)
    assert sources(a) == {VIP4: "10.77.0.11"}
    a.plug_in(world.add_segment(), "eth1", "fd78::1/64")
    world.run(3.1)
    assert sources(a)[VIP6] == "fd78::1"
    routes(a).additions = 0
    world.run(3.1)
    assert routes(a).additions == 0


@pytest.mark.parametrize("mac, remaining", [("Interface", [VIP6]), ("Virtual", [VIP4, VIP6])])
def test_an_ipv4_route_on_the_nic_exists_only_while_the_fence_could_silence_it(world, start_nodes, mac, remaining):
    (a,) = start_nodes(mac_address=mac)
    assert sorted(routes(a)) == [VIP4, VIP6]
    a.kernel.nftables.is_supported = False
    a.kernel.nftables.remove()
    world.until(lambda: logged(a, "refuses nftables rules"))
    world.run(0.01)
    assert sorted(routes(a)) == remaining


def test_a_refused_source_route_is_logged_once(world, start_nodes):
    (a,) = start_nodes()
    assert logged(a, "refused a local route") == []
    routes(a).error = errno.EINVAL
    for number in (11, 12):
        a.kernel.add_address("eth0", f"10.77.0.{number}/24")
        world.run(0.1)
    assert logged(a, "refused a local route (Invalid argument)") == [("info", "web")]


def test_parked_addresses_keep_their_routes_but_not_their_source(world, monkeypatch):
    use_groups_of_operator(monkeypatch)
    (a,) = world.add_hosts(1)
    a.is_pod = True
    a.report_departure(REPLACED)
    world.start_in_order(a.configure(group(host_ports="Closed", routes=[FIRST])))
    a.stop()
    assert (a.has(VIP4), list(routes(a))) == (True, ["10.98.0.0"])
    a.start()
    world.run(0.01)
    assert "10.98.0.0" in routes(a)
