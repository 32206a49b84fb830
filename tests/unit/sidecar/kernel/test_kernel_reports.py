"""Notifications of the kernel: unusual and malformed messages, and which groups a change concerns."""

import asyncio
import random
import socket
import struct
from dataclasses import replace
from ipaddress import ip_address, ip_network

import pytest

from carp_protocol.settings.config import Authentication, GroupConfig, HealthCheck, LinkUp
from carp_protocol.settings.routes import Route
from carp_sidecar.daemon.group_index import GroupIndex
from carp_sidecar.kernel.links import Address, ChangeKind, Link, Links
from carp_sidecar.kernel.netlink import Netlink
from carp_sidecar.packets import sockets


def message(kind, fixed, attributes):
    body = fixed + b"".join(
        struct.pack("=HH", 4 + len(data), key) + data + bytes(-len(data) % 4) for key, data in attributes.items()
    )
    return struct.pack("=IHHII", 16 + len(body), kind, 0, 0, 0) + body


def about_link(attributes):
    return message(16, struct.pack("=BxHiII", 0, 1, 2, 0x11043, 0), {3: b"eth0\0"} | attributes)


LINK = about_link({1: bytes.fromhex("020000000001"), 4: struct.pack("=I", 9000)})
ADDRESS = message(20, struct.pack("=BBBBI", socket.AF_INET, 24, 0x80, 0, 2), {2: bytes([10, 0, 0, 1])})
ETH0 = Link(index=2, name="eth0", mac="02:00:00:00:00:01", mtu=9000, up=True, running=True)


def learn(*datagrams):
    changes = []
    netlink = Netlink(asyncio.get_running_loop(), changes.append)
    for datagram in datagrams:
        netlink._apply_notification(datagram)
    return netlink, [change.kind for change in changes]


async def test_a_wifi_scan_does_not_change_the_snapshot():
    netlink, changes = learn(LINK, about_link({11: struct.pack("=HH12x", 16, 0x8B19)}))
    assert (netlink.snapshot.get(2), changes, netlink.unreadable) == (ETH0, [ChangeKind.LINK_NEW], 0)


async def test_unreadable_messages_are_counted_and_the_next_one_is_read(caplog):
    netlink, changes = learn(LINK, LINK[:-3], b"\1", about_link({}) + message(20, b"", {}) + ADDRESS)
    assert (netlink.snapshot.get(2), netlink.unreadable) == (ETH0, 4)
    assert changes == [ChangeKind.LINK_NEW, ChangeKind.ADDRESS_ADDED]
    assert len(caplog.records) == 1


async def test_a_complete_dump_repairs_the_snapshot_after_damaged_messages():
    chance, damaged = random.Random(1), []
    for _ in range(2000):
        data = bytearray(chance.choice((LINK, ADDRESS)))
        data[chance.randrange(len(data))] = chance.randrange(256)
        damaged.append(bytes(data))
    netlink, _ = learn(*damaged)
    assert netlink.unreadable > 100
    netlink.snapshot.replace([ETH0], [])
    assert list(netlink.snapshot) == [ETH0]
    assert netlink.snapshot.links_with_subnet_of([ip_address("10.0.0.9")]) == []


def test_a_kernel_without_ipv6_is_not_asked_for_an_ipv6_socket(monkeypatch, tmp_path):
    monkeypatch.setattr(sockets, "Path", lambda path: tmp_path / path.lstrip("/"))  # /proc is empty.
    assert sockets.join_solicited_nodes("eth0", 2, ["10.0.0.9", "fd00::9"]) is None


def group(name, address, **settings):
    return GroupConfig(
        name=name, vhid=1, addresses=(ip_address(address),), authentication=Authentication(key=bytes(32)), **settings
    )


GROUPS = [
    group("named", "10.1.0.9", interface="lan", advert_interface="sync"),
    group("by-subnet", "10.2.0.255"),
    group("by-pattern", "10.2.1.0", interface_pattern="^vlan"),
    group("routed", "fd00::9", routes=(Route(to=ip_network("10.9.0.0/16"), interface="wan"),)),
    group("checked", "10.4.0.9", health_checks=(HealthCheck(name="uplink", action=LinkUp(interface="wan")),)),
]
POD = replace(ETH0, index=7, name="cali1", kind="veth")


def concerned(change, links):
    return set(GroupIndex(GROUPS).of(change, links))


@pytest.mark.parametrize(
    "fields, names",
    [
        ({"running": False}, set()),
        ({"name": "lan"}, {"named"}),
        ({"name": "sync"}, {"named"}),
        ({"name": "vlan7"}, {"by-pattern"}),
        ({"name": "wan"}, {"routed", "checked"}),
        ({"kind": "macvlan", "alias": "kubecarp:/state:0,0:routed"}, {"routed"}),
        ({"kind": ""}, {config.name for config in GROUPS}),
    ],
)
def test_a_link_change_concerns_groups_by_its_old_and_new_properties(fields, names):
    links = Links()
    assert concerned(links.put_link(replace(POD, **fields)), links) == names
    assert concerned(links.put_link(POD), links) == names


@pytest.mark.parametrize(
    "text, prefix, names", [("fe80::1", 64, set()), ("10.2.0.1", 24, {"by-subnet"}), ("fd00::1", 64, {"routed"})]
)
def test_a_subnet_concerns_the_groups_in_it(text, prefix, names):
    links, address = Links(), Address(index=POD.index, address=text, prefix=prefix, family=ip_address(text).version)
    links.put_link(POD)
    assert concerned(links.put_address(address), links) == names
    assert concerned(links.put_link(replace(POD, running=False)), links) == names
    assert concerned(links.drop_address(address), links) == names
