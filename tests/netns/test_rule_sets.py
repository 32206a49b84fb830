"""What the sidecar finds in the rules and sockets of a real kernel."""

import socket

import pytest

from carp_sidecar.virtual_mac.bound_sockets import bound_sockets
from carp_sidecar.virtual_mac.rule_sets import Nftables, legacy_iptables, patterns_of, policy_rules

pytestmark = pytest.mark.needs("netns", "ip", "nft", "iptables")


def naming_eth0(host, read):
    """The titles of the rules that match packets from eth0, and of those that match packets to it."""
    patterns = patterns_of("eth0") | {host.call(socket.if_nametoindex, "eth0")}
    found = host.call(read)
    return {one.title for one in found if one.incoming & patterns}, {
        one.title for one in found if one.outgoing & patterns
    }


def test_nftables_rules_that_name_an_interface_are_found(lab):
    matching = [
        "iifname eth0 accept",
        "iif eth0 accept",
        'iifname "eth*" accept',
        "tcp dport 80 iifname != eth0 drop",
        "iifname { lo, eth0 } accept",
        "iif { lo, eth0 } accept",
        'iifname { lo, "et*" } accept',
        "iifname vmap { eth0 : accept, lo : drop }",
        "iifname @nics accept",
        "tcp dport . iifname { 80 . eth0, 22 . lo } accept",
        'iifname . tcp dport { "eth*" . 80, lo . 22 } accept',
    ]
    others = [
        "iifname eth01 accept",
        "iifname { eth, lo } accept",
        'iifname { "cali*", lo } accept',
        "iif lo meta mark 2 accept",
    ]
    rules = {f"inet yes{number}": rule for number, rule in enumerate(matching)} | {
        f"inet no{n}": rule for n, rule in enumerate(others)
    }
    rules |= {"ip out": "oifname eth0 accept", "bridge ports": matching[0], "inet kubecarp-pods": matching[0]}
    nics = "set nics { type ifname; elements = { eth0 }; }"
    host, reader = lab["a"].namespace, Nftables()
    assert host.call(reader.read) == []
    host.run(
        "nft",
        "-f",
        "-",
        stdin="".join(f"table {name} {{ {nics}; chain c {{ {rule}; }}; }}\n" for name, rule in rules.items()),
    )
    expected = {f"the nftables table inet yes{number}" for number in range(len(matching))}
    assert naming_eth0(host, reader.read) == (expected, {"the nftables table ip out"})
    host.run("nft", "delete element inet yes8 nics { eth0 }")
    assert naming_eth0(host, reader.read)[0] == expected - {"the nftables table inet yes8"}


def test_rules_that_check_the_reverse_path_of_all_packets_are_found(lab):
    host = lab["a"].namespace
    cases = [
        ("inet", "meta nfproto ipv6 fib saddr . mark . iif oif missing drop", {6}),  # firewalld
        ("inet", "fib saddr . iif oif exists accept", {4, 6}),
        ("ip", "fib saddr . iif oif 0 drop", {4}),
        ("inet", "meta nfproto ipv6 fib saddr . mark oif missing drop", set()),
        ("inet", 'iifname "cali*" fib saddr . mark . iif oif 0 drop', set()),
        ("inet", "meta mark 2 fib saddr . iif oif 0 drop", set()),
        ("inet", "fib daddr . iif type != local drop", set()),
    ]
    for family, rule, versions in cases:
        host.run("nft", f"flush ruleset; table {family} wall {{ chain c {{ {rule}; }}; }}")
        assert [one.strict_versions for one in host.call(Nftables().read)] == [versions], rule


def test_iptables_legacy_rules_that_name_an_interface_are_found(lab):
    host = lab["a"].namespace
    assert host.call(legacy_iptables) == []
    host.run("iptables-legacy-restore", stdin="*filter\n-A INPUT -i lo -p tcp --dport 22\n-A INPUT -i eth0\nCOMMIT\n")
    host.run("iptables-legacy-restore", stdin="*mangle\n-A INPUT -i eth01\n-A OUTPUT -o eth0\nCOMMIT\n")
    host.run("ip6tables-legacy-restore", stdin="*filter\n-A INPUT -i lo\n-A INPUT ! -i eth+\nCOMMIT\n")
    incoming = {"the table filter of iptables-legacy", "the table filter of ip6tables-legacy"}
    assert naming_eth0(host, legacy_iptables) == (incoming, {"the table mangle of iptables-legacy"})


def test_policy_rules_that_name_an_interface_are_found(lab):
    host = lab["a"].namespace
    host.ip("rule add iif lo table 7", "rule add oif eth0 table 7")
    host.run("ip", "-6", "rule", "add", "iif", "eth0", "table", "7")
    assert naming_eth0(host, policy_rules) == ({"a policy rule for IPv6"}, set())


def test_listening_sockets_that_are_bound_to_an_interface_are_found(lab):
    host = lab["a"].namespace
    with (
        host.socket(socket.AF_INET6, socket.SOCK_STREAM) as server,
        host.socket(socket.AF_INET, socket.SOCK_DGRAM) as datagrams,
        host.socket(socket.AF_INET, socket.SOCK_DGRAM) as client,
        host.socket(socket.AF_INET, socket.SOCK_DGRAM) as unbound,
    ):
        for one in (server, datagrams, client):
            one.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth0")
        server.bind(("::", 80))
        server.listen()
        datagrams.bind(("10.77.0.1", 67))
        client.connect(("10.77.0.2", 53))
        unbound.bind(("", 69))
        found = {(one.interface, one.protocol, str(one.address), one.port) for one in host.call(bound_sockets)}
    index = host.call(socket.if_nametoindex, "eth0")
    assert found == {(index, "TCP", "::", 80), (index, "UDP", "10.77.0.1", 67)}
