"""Tests what the client list contributes to a hold, and the short hold of a gateway that resumes forwarding."""

from ipaddress import ip_address

import pytest

from carp_protocol.election.hold import Reachability
from carp_sidecar.kernel.forwarded_connections import ForwardedConnections
from lab.hosts.sidecar import VIP4, group
from virtual.observe import logged, use_groups_of_operator
from virtual.system import NoClients


def start(world, count=2, **fields):
    """Return a master that a handover has established, and its backups."""
    for host in world.add_hosts(count):
        host.configure(group(advskew=50 * host.number, **fields))
    a, b, *others = world.hosts
    world.start_in_order(b, a, *others)
    b.request("handover")
    world.run(1.5)
    return world.hosts


def resets(host):
    return host.has(VIP4) and host.kernel.nftables.resets(ip_address(VIP4).packed)


def run_without_resets(world, seconds, host):
    assert not world.clock.run(seconds, lambda: resets(host))


@pytest.fixture
def reachability(monkeypatch):
    """The fields that the client list of the group reports."""
    fields = {}
    monkeypatch.setattr(
        NoClients, "reachability", lambda _self, name: Reachability(**fields) if name == "web" else Reachability()
    )
    return fields


def test_the_hold_ends_early_when_the_former_master_has_given_up(world, reachability):
    a, b = start(world, reset_after="1m")
    a.cut_power()
    run_without_resets(world, 2, b)
    assert logged(b, f"because {a.address} may return") == [("info", "web")]
    assert logged(b, "stops waiting") == []
    reachability["has_given_up"] = True
    assert world.until(lambda: resets(b)) < 0.5
    world.run(1)
    assert logged(b, f"stops waiting for {a.address}") == [("info", "web")]


def test_a_successor_without_clients_counts_the_absence_from_the_first_answer_of_another_host(world, reachability):
    a, b = start(world)
    world.client().is_sending = False
    a.cut_power()
    run_without_resets(world, 5, b)
    reachability["contact_since"] = world.now - 1
    assert world.until(lambda: resets(b)) == pytest.approx(2.1, abs=0.01)


@pytest.mark.parametrize("is_minority, master", [(True, "a"), (False, "b")])
def test_a_minority_of_the_clients_does_not_keep_the_address_with_a_successor(world, reachability, is_minority, master):
    a, _ = start(world, advertisement_interval="1s")
    world.run(30)  # Until then, a backup that takes over gives way in any case.
    reachability["is_minority"] = is_minority
    world.partition(a)
    world.run(10)
    world.partition()
    world.run(2)
    assert world.masters() == master


@pytest.fixture
def resumed(monkeypatch):
    """The virtual IPs and the addresses of the host, for each time that a host has adapted conntrack."""
    calls = []
    monkeypatch.setattr(ForwardedConnections, "resume", lambda _self, *addresses: calls.append(addresses))
    return calls


def start_gateways(world, **fields):
    hosts = start(world, **fields)
    for host in hosts:
        host.kernel.sysctls |= {"ipv4/ip_forward": 1, "netfilter/nf_conntrack_count": 1}
    return hosts


@pytest.mark.parametrize("fault", ["carrier", "split"])
def test_a_gateway_that_returns_adapts_conntrack_and_holds_for_a_second(world, resumed, fault):
    a, b = start_gateways(world)
    a.unplug() if fault == "carrier" else a.cut()
    world.run(1)
    ((virtual, own),) = resumed
    assert (virtual, ip_address(b.address).packed in own) == ([ip_address(VIP4).packed], True)
    a.heal()
    world.until(lambda: a.has(VIP4) and len(resumed) > 1)
    assert ip_address(a.address).packed in resumed[-1][1]
    assert world.until(lambda: resets(a)) == pytest.approx(1, abs=0.1)


def test_a_server_that_returns_holds_for_a_second_in_which_the_interim_master_asks_for_its_packets(world):
    a, b = start(world)
    a.unplug()
    world.run(1)
    assert b.has(VIP4)
    a.heal()
    world.until(lambda: a.has(VIP4))
    assert world.until(lambda: resets(a)) == pytest.approx(1, abs=0.1)


def test_a_gateway_does_not_hold_after_a_handover(world, resumed):
    a, b = start_gateways(world)
    a.request("handover")
    world.run(0.1)
    assert (len(resumed), resets(b)) == (1, True)


@pytest.mark.parametrize(
    "pause_s, kind, holds",
    [(0.3, "gateway", True), (0.2, "gateway", False), (0.3, "server", True), (0.3, "node", False), (0.3, "0s", False)],
)
def test_a_gateway_or_a_server_that_has_missed_an_advert_holds_in_case_it_was_replaced(
    world, monkeypatch, resumed, pause_s, kind, holds
):
    if kind == "node":
        use_groups_of_operator(monkeypatch)
    fields = {"reset_after": "0s" if kind == "0s" else "3s", "host_ports": "Closed"}
    a, _ = start(world) if kind == "server" else start_gateways(world, **fields)
    a.wait_for_advert()
    a.freeze(pause_s)
    world.run(pause_s + 0.9)
    assert resets(a) != holds
    world.run(0.11)
    assert (resets(a), resumed) == (True, [])


def test_a_gateway_holds_while_a_backup_reports_a_second_master(world, resumed):
    a, b, _ = start_gateways(world, count=3)
    world.lan.drops = lambda _frame, sender, receiver: {sender, receiver} == {a.port(), b.port()}
    world.until(lambda: not resets(a), 3)
    resumed.clear()
    run_without_resets(world, 2, a)
    assert 2 <= len([own for _, own in resumed if ip_address(a.address).packed in own]) <= 4
