"""What the agent asks the kernel about routes, and how it reads the answers. ``tests/netns`` has a real kernel."""

import errno
import socket
import struct
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from carp_agent.node_checks import forwarding_kernel
from carp_agent.node_checks.forwarding import Route
from carp_agent.report import gateways
from carp_common.documents.detour_view import packed
from carp_common.kernel.netlink import ACK, DUMP, attribute, request

RTM_GETROUTE, RTM_GETNEXTHOP = 26, 106
RTA_DST, RTA_GATEWAY, RTA_MULTIPATH, RTA_VIA, RTA_NH_ID = 1, 5, 9, 18, 30
NHA_ID, NHA_GROUP, NHA_GATEWAY = 1, 2, 6
RTM_F_FIB_MATCH = 0x2000


@pytest.fixture
def answers(monkeypatch):
    """The messages or the error with which the kernel answers each request."""
    known = {}

    def dump(message, *, skip):
        assert skip == 0
        if isinstance(known[message], OSError):
            raise known[message]
        return known[message]

    monkeypatch.setattr("carp_common.kernel.routes.Netfilter", {socket.NETLINK_ROUTE: Mock(dump=dump)}.get)
    return known


def route(attributes=b"", *, family=0, prefix=0, protocol=0, flags=0):
    return struct.pack("=BB3xB2xI", family, prefix, protocol, flags) + attributes


def via(address):
    return attribute(RTA_GATEWAY, packed(address))


def test_the_gateways_are_those_of_all_default_routes_but_our_own(answers):
    hops = b"".join(struct.pack("=H6x", 16) + via(address) for address in ("10.0.0.2", "10.0.0.3"))
    answers[request(RTM_GETROUTE, DUMP, route())] = [
        route(via("10.9.0.1"), prefix=1),
        route(via("10.9.0.2"), protocol=112),
        route(via("fe80::1")),
        route(),
        route(attribute(RTA_VIA, struct.pack("=H", socket.AF_INET6) + packed("fd00::1"))),
        route(via("10.0.0.1")),
        route(attribute(RTA_MULTIPATH, hops)),
    ]
    assert gateways.default_gateways() == ["10.0.0.1", "10.0.0.2", "10.0.0.3", "fd00::1"]


def test_next_hop_objects_and_their_groups_are_resolved(answers):
    def next_hop(number, kind, content):
        return bytes(8) + attribute(NHA_ID, struct.pack("=I", number)) + attribute(kind, content)

    answers[request(RTM_GETROUTE, DUMP, route())] = [
        route(attribute(RTA_NH_ID, struct.pack("=I", number))) for number in (1, 10, 99)
    ]
    answers[request(RTM_GETNEXTHOP, DUMP, bytes(8))] = [
        next_hop(10, NHA_GROUP, struct.pack("=I4xI4x", 2, 3)),
        next_hop(11, NHA_GROUP, struct.pack("=I4x", 4)),
        *(next_hop(number, NHA_GATEWAY, packed(f"10.0.0.{number}")) for number in (1, 2, 3, 4)),
    ]
    assert gateways.default_gateways() == ["10.0.0.1", "10.0.0.2", "10.0.0.3"]


def test_a_large_table_is_read_rarely_and_an_error_keeps_the_last_gateways(monkeypatch):
    clock = SimpleNamespace(monotonic=Mock(), thread_time=iter(range(2, 99, 2)).__next__)
    monkeypatch.setattr(gateways, "time", clock)
    monkeypatch.setattr(gateways, "default_gateways", Mock(side_effect=[["old"], OSError(), ["new"]]))
    known = gateways.Gateways()
    for now, address, fails in ((0, "old", False), (399, "old", False), (400, "old", True), (800, "new", False)):
        clock.monotonic.return_value = now
        known.refresh()
        assert (known.addresses, known.problem != "") == ([address], fails)


@pytest.mark.parametrize("pod, family, bits", [("10.244.0.1", socket.AF_INET, 32), ("fd00::1", socket.AF_INET6, 128)])
def test_the_route_to_a_pod_is_specific_the_default_or_missing(answers, pod, family, bits):
    lookup = route(attribute(RTA_DST, packed(pod)), family=family, prefix=bits, flags=RTM_F_FIB_MATCH)
    query = request(RTM_GETROUTE, ACK, lookup)
    kinds = {Route.SPECIFIC: [route(prefix=24)], Route.DEFAULT: [route()], Route.NONE: OSError(errno.ENETUNREACH, "")}
    for kind, answer in kinds.items():
        answers[query] = answer
        assert forwarding_kernel.route_to(packed(pod)) is kind
    answers[query] = OSError(errno.EPERM, "")
    with pytest.raises(PermissionError):
        forwarding_kernel.route_to(packed(pod))


@pytest.mark.parametrize(
    "pod, of_host, of_nic",
    [
        ("10.244.0.1", "net.ipv4.ip_forward", "net.ipv4.conf.eth0.forwarding"),
        ("fd00::1", "net.ipv6.conf.all.forwarding", "net.ipv6.conf.eth0.force_forwarding"),
    ],
)
def test_forwarding_is_off_only_if_neither_host_nor_nic_has_it(monkeypatch, pod, of_host, of_nic):
    sysctls = {}
    monkeypatch.setattr(forwarding_kernel, "read_sysctl", lambda path: sysctls.get(f"net.{path.replace('/', '.')}"))
    for name, value, blamed in ((of_nic, 0, ""), (of_host, 1, ""), (of_host, 0, of_host), (of_nic, 1, "")):
        sysctls[name] = value
        assert forwarding_kernel.disabled_forwarding(packed(pod), "eth0") == blamed
