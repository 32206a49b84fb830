"""The sidecar reacts to what other programs do to nftables and to the routing, within a fraction of a second."""

import contextlib
import time

import pytest

from carp_detour.kernel.access import LINUX
from lab.hosts.draining import ruleset, wait_in_ruleset
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import STEADY, VIP4, Sidecar, group, start_cluster
from lab.traffic.silent_clients import LIMIT_S, wait_rules

pytestmark = [pytest.mark.needs("netns", "nft"), pytest.mark.slow]

FILLER = "".join(f"ip daddr 10.96.{number >> 8}.{number & 255} tcp dport 80 accept\n" for number in range(10_000))
FIREWALL = f"""table inet wall {{
    set nics {{ type ifname; }}
    chain input {{ iifname @nics drop; }}
    chain other {{ {FILLER} }}
}}
"""
NFTABLES_GROUP = 1 << 6
NEW_RULE = "add rule inet wall input iifname eth0 drop\n"


def our_rules(host):
    return [line for line in ruleset(host).splitlines() if "timeout 3650d" not in line or "@" in line]


@pytest.mark.parametrize(
    "change",
    ["flush ruleset", "flush table inet {fence}", "flush table inet {clients}", "flush ruleset\n{saved}", "{saved}"],
)
def test_our_tables_return_whatever_another_program_does_to_them(lab, goal, change):
    (member,) = start_cluster(lab, 1, **STEADY)
    wait_rules(member)
    wait_in_ruleset(member.host, "chain group-")
    host = member.host.namespace
    before = sorted(our_rules(member.host))
    fence = member.status()["fence"]["table"]
    clients = next(word for word in host.run("nft", "list tables").split() if "clients" in word)
    saved = host.run("nft", "list ruleset")
    time.sleep(0.5)
    host.run("nft", "-f", "-", stdin=change.format(fence=fence, clients=clients, saved=saved))
    began = time.monotonic()
    wait_until(lambda: sorted(our_rules(member.host)) == before, LIMIT_S, "the rules are back", 0.01)
    if "clients" not in change:
        wait_until(lambda: member.status()["fence"]["rebuilt"] == 1, LIMIT_S, "the status counts it", 0.01)
    goal("the rules are back", 1000 * (time.monotonic() - began), limit_ms=500)


def test_no_socket_makes_the_kernel_buffer_the_notifications_of_nftables(lab):
    """They would take 8 KB of memory for each element in the transactions of a firewall."""
    (member,) = start_cluster(lab, 1, **STEADY)
    wait_rules(member)
    with contextlib.closing(LINUX.watch()) as flag_of_detour:
        member.host.namespace.call(flag_of_detour.take)
        sockets = [line.split() for line in member.host.namespace.run("cat", "/proc/net/netlink").splitlines()[1:]]
    groups_of_netfilter = [int(groups, 16) for _, protocol, _, groups, *_ in sockets if protocol == "12"]
    assert groups_of_netfilter
    assert not any(groups & NFTABLES_GROUP for groups in groups_of_netfilter)


def test_the_transactions_of_others_and_our_own_cause_no_write(lab):
    (member,) = start_cluster(lab, 1, **STEADY)
    wait_rules(member)
    member.host.namespace.run("nft", "-f", "-", stdin=FIREWALL)
    member.configure([group(addresses=[VIP4, "10.77.0.101"], **STEADY)])
    member.request("reload")
    wait_in_ruleset(member.host, "10.77.0.101 : goto group-")
    time.sleep(0.5)
    assert member.status()["fence"]["rebuilt"] == 0


@pytest.mark.parametrize(
    "change",
    [
        pytest.param(NEW_RULE, id="a rule"),
        pytest.param("add element inet wall nics { eth0 }", id="an element", marks=pytest.mark.acceptance),
        pytest.param(f"flush ruleset\n{FIREWALL}{NEW_RULE}", id="a reload", marks=pytest.mark.acceptance),
    ],
)
def test_a_group_leaves_the_virtual_mac_for_a_new_rule_beside_many_others(lab, goal, change):
    lab["a"].namespace.run("nft", "-f", "-", stdin=FIREWALL)
    a, _ = (Sidecar(lab, lab[name], [group(mac_address="Auto", **STEADY)]).start() for name in "ab")
    a.wait_for(lambda one: one["virtual_mac"], "has the virtual MAC", LIMIT_S)
    a.host.namespace.run("nft", "-f", "-", stdin=change)
    began = time.monotonic()
    wait_until(lambda: not a.group()["virtual_mac"], LIMIT_S, "it has the MAC of the interface", 0.01)
    goal("the rule applies", 1000 * (time.monotonic() - began), limit_ms=3000)


@pytest.mark.parametrize("removal", ["route del 10.99.0.0/24", "rule del from 10.98.0.0/24"])
def test_the_routes_and_rules_of_a_master_return(lab, goal, removal):
    settings = {"routes": ["10.99.0.0/24 via 10.77.0.200"], "rules": ["from 10.98.0.0/24 table 7"]}
    (member,) = start_cluster(lab, 1, **STEADY | settings)
    host = member.host.namespace

    def has_both():
        return "10.99.0.0/24" in host.run("ip", "route") and "10.98.0.0/24" in host.run("ip", "rule")

    wait_until(has_both, LIMIT_S, "the master has its route and its rule")
    time.sleep(0.5)
    host.ip(removal)
    began = time.monotonic()
    wait_until(has_both, LIMIT_S, "both are back", 0.01)
    goal("both are back", 1000 * (time.monotonic() - began), limit_ms=500)
