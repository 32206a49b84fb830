"""The kernel reports each change on which a resting poll relies."""

import contextlib

import pytest

from carp_common.kernel.events import NETWORK, ChangeFlag
from lab.hosts.namespace import Namespace

pytestmark = pytest.mark.needs("netns", "ipv6", "nft")

CHANGES = [
    "ip link add one type veth peer name two",
    "ip link set one up",
    "ip address add 192.0.2.1/24 dev one",
    "ip address add 2001:db8::1/64 dev one nodad",
    "ip route add 198.51.100.0/24 via 192.0.2.2",
    "ip route add 2001:db8:1::/64 dev one",
    "ip rule add fwmark 7 table 7",
    "ip -6 rule add fwmark 7 table 7",
    "echo $((1 - $(cat /proc/sys/net/ipv4/ip_forward))) >/proc/sys/net/ipv4/ip_forward",
    "echo $((1 - $(cat /proc/sys/net/ipv4/conf/one/forwarding))) >/proc/sys/net/ipv4/conf/one/forwarding",
    "echo 1 >/proc/sys/net/ipv6/conf/all/forwarding",
    "echo $((($(cat /proc/sys/net/ipv4/conf/one/rp_filter) + 1) % 3)) >/proc/sys/net/ipv4/conf/one/rp_filter",
    "ip route del 198.51.100.0/24",
    "ip link set one mtu 1400",
    "nft add table ip test",
    "nft flush ruleset",
    "for n in $(seq 1 250); do echo route add 10.1.$n.0/24 dev one; done | ip -batch -",
    "ip link set one down",
]


def test_each_change_sets_the_flag_once(monkeypatch):
    monkeypatch.setattr("carp_common.kernel.events._RECHECK_S", 3600)
    with (
        contextlib.closing(Namespace("flag")) as namespace,
        contextlib.closing(ChangeFlag(NETWORK, with_nftables=True)) as flag,
    ):
        assert (namespace.call(flag.take), flag.take()) == (True, False)
        for change in CHANGES:
            namespace.run("sh", "-c", change)
            assert (flag.take(), flag.take()) == (True, False), change
