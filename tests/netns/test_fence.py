"""The fence silences a hung master before its successor takes over, and never drops unrelated packets.

The fence is a lease in the kernel that the master has to renew.
"""

import contextlib
import errno
import json
import os
import socket
import sys
import time
from functools import partial
from pathlib import Path
from typing import Any

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.network import Host, Lab
from lab.hosts.sidecar import CALM, NO_RETURN, STEADY, VIP4, VIP6, Sidecar, group, hand_over, start_cluster, wait_master
from lab.programs import seccomp
from lab.traffic.clients import wait_answered_by
from lab.traffic.prober import Prober
from lab.traffic.witness import Witness

pytestmark = pytest.mark.needs("netns")

DNAT = f"""
table inet services {{
  chain prerouting {{ type nat hook prerouting priority -100; ip daddr {VIP4} counter dnat ip to %s; }}
  chain output {{ type nat hook output priority -100; ip daddr {VIP4} dnat ip to %s; }}
}}
"""
"""What kube-proxy does on every node for an external address: whoever sends to it reaches an endpoint, here the node
itself.
"""
BUSY = """
table ip busy
delete table ip busy
table ip busy {
%s}
"""
"""A transaction of 20 000 chains, as kube-proxy commits them for some thousand Services.

It takes the kernel half a second.
"""
BUSY_S = 5.0


def tables(host: Host) -> list[str]:
    """The tables of the fence, by family and name."""
    lines = host.namespace.run("nft", "list", "tables").splitlines()
    return sorted(line.removeprefix("table ") for line in lines if "kubecarp" in line and "clients" not in line)


def fenced(*members: Sidecar) -> None:
    for member in members:
        member.wait_for(lambda one: one["fence"] == {"wanted": "Auto", "active": "Nftables", "reason": ""}, "is fenced")


def pings(host: Host, address: str = VIP4) -> bool:
    """Whether one of three probes is answered."""
    return ", 0 received" not in host.namespace.run("ping", "-c3", "-i0.05", "-W0.3", "-n", address, check=False)


@pytest.mark.parametrize(
    "virtual_mac, address, mode",
    [
        (True, VIP4, "Strict"),
        pytest.param(False, VIP6, "Strict", marks=pytest.mark.slow),
        pytest.param(True, VIP6, "Strict", marks=pytest.mark.acceptance),
        pytest.param(False, VIP4, "Strict", marks=pytest.mark.acceptance),
        pytest.param(True, VIP4, "Compatible", marks=pytest.mark.acceptance),
    ],
)
def test_a_stopped_master_is_silent_before_its_successor_answers(
    lab: Lab, virtual_mac: bool, address: str, mode: str
) -> None:
    fields: dict[str, Any] = {"virtual_mac": virtual_mac, "addresses": [address], **NO_RETURN}
    if mode == "Compatible":
        secret = lab.directory / "secret"
        secret.write_text("secret\n")
        secret.chmod(0o600)
        fields |= {"authentication": {"mode": mode, "key_file": str(secret)}}
    first, second = start_cluster(lab, **fields, **STEADY)
    fenced(first)
    with Witness(lab, lab.client, address, [first.host, second.host]) as witness:
        began = time.monotonic()
        witness.wait_answering(first.host)
        first.wait_advert_sent()
        first.freeze()
        second.wait_state("MASTER")
        witness.wait_answering(second.host)
        first.thaw()
        wait_master(second, first)
        assert witness.sighting(began).two_hosts_ms == 0, "neither while it hangs nor when it wakes up"
    assert tables(first.host), "of a backup the tables stay"


@pytest.mark.timing
@pytest.mark.acceptance
def test_a_stopped_master_falls_silent_in_both_families_at_once(lab: Lab, goal) -> None:
    """When the lease ends, and not one family sooner: what the other says then would draw the packets of both to this
    host.
    """
    first, second = start_cluster(lab, addresses=[VIP4, VIP6], advertisement_interval="1s")
    fenced(first)
    hosts = [first.host, second.host]
    with Witness(lab, lab.client, VIP4, hosts) as witness4, Witness(lab, lab.client, VIP6, hosts) as witness6:
        first.wait_advert_sent()
        stopped = time.monotonic()
        first.freeze()
        second.wait_state("MASTER")
        assert sorted(first.host.held_addresses()) == [VIP4, VIP6], "its kernel has both, and says nothing"
        sightings = [witness.sighting(stopped) for witness in (witness4, witness6)]
        first.thaw()
    for sighting in sightings:
        assert sighting.two_hosts_ms == 0
        silent_s = sighting.answering[first.host.name][-1][1] - stopped
        assert silent_s > 1, "it answers beyond the first advert that it misses"
        goal("distance from the end of the lease", abs(silent_s - 2.4) * 1000, limit_ms=200)


@pytest.mark.timing
@pytest.mark.acceptance
def test_without_the_fence_a_stopped_master_answers_beside_its_successor(lab: Lab) -> None:
    """What the tests above would see if there were none: the lifetime of an address is longer than the dead time."""
    first, second = start_cluster(lab, fence="Lifetime")
    assert first.group()["fence"] == {
        "wanted": "Lifetime",
        "active": "Lifetime",
        "reason": "as configured",
        "code": "Configured",
    }
    with Witness(lab, lab.client, VIP4, [first.host, second.host]) as witness:
        stopped = time.monotonic()
        first.freeze()
        wait_until(lambda: witness.sighting(stopped).two_hosts_ms > 200, 10, "two hosts answer")
        wait_until(lambda: not first.host.held_addresses(), 3, "the lifetime of the address ends")
        first.thaw()


@pytest.mark.timing
@pytest.mark.acceptance
def test_another_program_that_changes_nftables_costs_no_packet(lab: Lab) -> None:
    """The kernel carries out one transaction at a time, and a master must not wait for it."""
    kinds = [(virtual_mac, interval) for virtual_mac in (True, False) for interval in ("200ms", "1s")]
    groups = [
        group(
            f"g{vhid}",
            vhid,
            addresses=[f"10.77.0.{100 + vhid}", f"fd77::{100 + vhid}"],
            virtual_mac=mac,
            advertisement_interval=interval,
        )
        for vhid, (mac, interval) in enumerate(kinds, 1)
    ]
    # The kernel does not interrupt so large a transaction, which would take the master's processor for half a second.
    own_cpu, other_cpu = (["taskset", "--cpu-list", str(pick(os.sched_getaffinity(0)))] for pick in (min, max))
    member = Sidecar(lab, lab["a"], groups).start(under=own_cpu)
    for one in groups:
        member.wait_for(
            lambda shown: shown["state"] == "MASTER" and shown["fence"]["active"] == "Nftables",
            "is master",
            name=one["name"],
        )
    rules = lab.directory / "busy.nft"
    rules.write_text(
        BUSY
        % "".join(
            f"chain c{n} {{ ip daddr 10.{n >> 8}.{n & 255}.1 tcp dport {n + 1} counter; }}\n" for n in range(20_000)
        )
    )
    command = [*other_cpu, "nice", "-n", "19", "sh", "-c", f"while nft -f {rules}; do echo done; done"]
    busy = [member.host.namespace.start(command, lab.directory / "busy.log") for _ in range(3)]
    with contextlib.ExitStack() as stack:
        probers = {
            address: stack.enter_context(Prober(lab.client, address, every_ms=10))
            for one in groups
            for address in one["addresses"]
        }
        for prober in probers.values():
            prober.wait_answering()
        time.sleep(BUSY_S)
        lost = {
            address: f"{result.lost} of {result.sent}"
            for address, prober in probers.items()
            if (result := prober.stop()).lost
        }
    for process in busy:
        process.kill()
    assert "done\ndone" in (lab.directory / "busy.log").read_text()
    assert lost == {}


@pytest.mark.timing
@pytest.mark.acceptance
def test_a_master_with_a_new_interval_answers_before_the_tables_for_it_are_written(lab: Lab) -> None:
    """Another program delays them, and those in place know no lease of the new length."""
    member = Sidecar(lab, lab["a"], [group(advertisement_interval="200ms")]).start()
    fenced(member)
    rules = lab.directory / "busy.nft"
    rules.write_text(
        BUSY
        % "".join(
            f"chain c{n} {{ ip daddr 10.{n >> 8}.{n & 255}.1 tcp dport {n + 1} counter; }}\n" for n in range(20_000)
        )
    )
    busy = [
        lab["a"].namespace.start(["sh", "-c", f"while nft -f {rules}; do :; done"], lab.directory / "busy.log")
        for _ in range(2)
    ]
    with Prober(lab.client, VIP4, every_ms=10) as prober:
        prober.wait_answering()
        time.sleep(1)
        for interval in range(201, 211):
            member.configure([group(advertisement_interval=f"{interval}ms")])
            member.request("reload")
            time.sleep(0.5)
        result = prober.stop()
    for process in busy:
        process.kill()
    assert result.lost == 0


@pytest.mark.slow
def test_a_master_that_hangs_is_silent_on_an_interface_that_was_renamed(lab: Lab) -> None:
    member = Sidecar(lab, lab["a"], [group(virtual_mac=False, **STEADY)]).start()
    member.wait_state("MASTER")
    fenced(member)
    lab["a"].namespace.ip("link set eth0 name lan0")
    member.wait_for(lambda one: one["interface"] == "lan0", "knows the new name")
    member.wait_long_lifetimes(VIP4)
    with Witness(lab, lab.client, VIP4, [member.host]) as witness:
        witness.wait_answering(member.host)
        member.freeze()
        witness.wait_answering()
    assert member.host.held_addresses() == [VIP4]


@pytest.mark.acceptance
def test_rules_that_somebody_flushes_while_they_are_written_cost_a_master_that_requires_them_nothing(lab: Lab) -> None:
    """Firewalls flush and load several times when they start."""
    member = Sidecar(lab, lab["a"], [group(fence="Required", **STEADY)]).start()
    member.wait_state("MASTER")
    for number in range(1, 21):
        member.configure([group(fence="Required", addresses=[VIP4, f"10.77.0.{number + 100}"], **STEADY)])
        member.request("reload")
        lab["a"].namespace.run("nft", "flush", "ruleset")
    time.sleep(0.5)
    assert member.group()["transitions_by_reason"] == {"started": 1, "nobody-there": 1}


@pytest.mark.slow
def test_a_service_of_kube_proxy_is_fenced_too_and_only_while_the_master_hangs(lab: Lab) -> None:
    first, second = start_cluster(lab, virtual_mac=False, **STEADY, **NO_RETURN)
    fenced(first, second)
    for member in (first, second):
        member.host.namespace.run("nft", "-f", "-", stdin=DNAT % (member.host.address(), member.host.address()))

    def asks(member: Sidecar) -> bool:
        """Whether the client, whose ARP cache says that this host has the address, is answered."""
        lab.client.namespace.ip(f"neigh replace {VIP4} lladdr {member.host.port().mac} dev eth0 nud permanent")
        return pings(lab.client)

    assert asks(first)
    assert asks(second), "a backup translates what comes to it, as ever"
    assert pings(second.host), "and what its own processes send"
    first.wait_advert_sent()
    first.freeze()
    second.wait_state("MASTER")
    wait_until(lambda: not asks(first), 15, "what comes in for the address is dropped before it is translated")
    assert asks(second)
    assert pings(first.host), "its own processes still reach the service"
    first.thaw()
    first.wait_state("BACKUP")
    wait_until(lambda: asks(first), 15, "a backup translates again")
    saved = second.host.namespace.run("nft", "list", "ruleset")
    hand_over(second, first)
    second.host.namespace.run("nft", "-f", "-", stdin=f"flush ruleset\n{saved}")
    wait_until(lambda: second.status()["fence"]["rebuilt"], 15, "it notices the rules that it had as a master")
    wait_until(lambda: asks(second), 15, "they are replaced")


@pytest.mark.slow
def test_the_fence_lets_a_backup_route_to_the_virtual_ip_and_reach_it(lab: Lab) -> None:
    first, second = start_cluster(lab, **STEADY)
    fenced(first, second)
    wait_until(lambda: pings(second.host), 15, "a process of a backup reaches the address")
    second.host.namespace.sysctl("net/ipv4/ip_forward", "1")
    second.host.namespace.sysctl("net/ipv4/conf/all/send_redirects", "0")
    lab.client.namespace.ip(f"route add {VIP4}/32 via {second.host.address()}")
    wait_until(lambda: pings(lab.client), 15, "so does what it routes there")


@pytest.mark.slow
def test_rules_that_somebody_flushes_are_made_anew_and_nothing_is_lost(lab: Lab) -> None:
    (first,) = start_cluster(lab, 1, **STEADY)
    fenced(first)
    before = tables(first.host)
    assert len(before) == 2
    with Prober(lab.client, VIP4) as prober:
        prober.wait_answering()
        for _ in range(2):
            first.host.namespace.run("nft", "flush", "ruleset")
            wait_until(lambda: tables(first.host) == before, 15, "the tables are there again")
        first.host.namespace.run("nft", "delete", "table", "inet", first.status()["fence"]["table"])
        wait_until(lambda: tables(first.host) == before, 15, "both tables are there again")
        prober.wait_answering()
        result = prober.stop()
    assert (result.ttls, result.unanswered) == ([first.host.ttl], 0), "the fence fails open"
    wait_until(lambda: first.status()["fence"]["rebuilt"] >= 3, 15, "it has counted each removal")
    first.wait_logged("another program removed or replaced the nftables tables")


WITHOUT_ARP = """
import runpy, sys
from carp_common.kernel import nft_encoding
nft_encoding.ARP = 4
sys.argv = sys.argv[3:]
runpy.run_module("carp_sidecar", run_name="__main__")
"""
"""The sidecar, with a number for the family ``arp`` that the kernel does not support."""


@pytest.mark.slow
@pytest.mark.parametrize("under, family", [([], "arp"), ([sys.executable, "-c", WITHOUT_ARP], "netdev")])
def test_a_master_that_hangs_answers_no_arp(lab: Lab, under: list[str], family: str) -> None:
    member = Sidecar(lab, lab["a"], [group(**CALM)]).start(under=under)
    member.wait_state("MASTER")
    fenced(member)
    assert {table.split()[0] for table in tables(member.host)} == {family, "inet"}

    def resolves() -> bool:
        lab.client.namespace.ip("neigh flush all")
        pings(lab.client)
        return "lladdr" in lab.client.namespace.run("ip", "neigh", "show", VIP4)

    wait_until(resolves, 15, "the master answers")
    member.wait_advert_sent()
    member.freeze()
    wait_until(lambda: not resolves(), 15, "the master is silent")
    assert member.host.held_addresses() == [VIP4]
    member.thaw()
    wait_until(resolves, 15, "the master answers again")


FLUSHED_AT_ONCE = """
import runpy, subprocess, sys
from carp_sidecar.fencing.fence import Fence
sound = Fence._is_installed
def in_place(self):
    Fence._is_installed = sound
    subprocess.run(["nft", "flush", "ruleset"], check=True)
    return sound(self)
Fence._is_installed = in_place
sys.argv = sys.argv[3:]
runpy.run_module("carp_sidecar", run_name="__main__")
"""
"""The sidecar, with a flush between its first write and its look at the result.

From outside, only chance hits the moment.
"""


@pytest.mark.slow
def test_a_flush_right_after_a_write_is_counted_too(lab: Lab) -> None:
    member = Sidecar(lab, lab["a"], [group(**STEADY)]).start(under=[sys.executable, "-c", FLUSHED_AT_ONCE])
    fenced(member)
    time.sleep(0.5)  # The kernel's notification of the same flush must not count again.
    assert member.status()["fence"]["rebuilt"] == 1


SLOW_WRITE = """
import runpy, sys, time
from carp_sidecar.fencing.rules import Tables
sound = Tables.build
def build(self, groups, masters):
    time.sleep(1 if groups else 0)
    return sound(self, groups, masters)
Tables.build = build
sys.argv = sys.argv[3:]
runpy.run_module("carp_sidecar", run_name="__main__")
"""
"""The sidecar, with a write of the tables that takes longer than its first election."""


@pytest.mark.slow
def test_a_master_that_took_over_while_the_tables_were_written_has_a_lease_that_ends(lab: Lab) -> None:
    """It must not have the endless lease of a backup until its next advert, because it may hang before that."""
    member = Sidecar(lab, lab["a"], [group(advertisement_interval="60s")]).start(
        under=[sys.executable, "-c", SLOW_WRITE]
    )
    member.wait_state("MASTER")
    listing = partial(member.host.namespace.run, "nft", "list", "ruleset")
    wait_until(lambda: "expires 2m" in listing(), 15, "its lease ends within 150 s", every_s=0.1)


@pytest.mark.acceptance
def test_the_fence_opens_when_no_packet_can_renew_a_lease(lab: Lab) -> None:
    member = Sidecar(lab, lab["a"], [group(advertisement_interval="1s")]).start()
    member.wait_state("MASTER")
    fenced(member)
    with Prober(lab.client, VIP4) as prober:
        prober.wait_answering()
        lab["a"].namespace.ip("link set lo down")
        shown = member.wait_for(lambda one: one["fence"]["active"] == "Lifetime", "has no fence")
        time.sleep(2.6)  # longer than a lease
        assert prober.stop().unanswered == 0, "it opens before the last lease ends"
    assert shown["fence"]["reason"] == "packets on the loopback interface do not reach nftables rules"
    assert tables(lab["a"]) == []


@pytest.mark.acceptance
def test_a_stopped_or_killed_sidecar_leaves_only_the_tables_of_other_sidecars(lab: Lab) -> None:
    """After a clean stop, and after a death; with another sidecar on the host, whose fence is its own."""
    host = lab["a"]
    host.namespace.run("nft", "add table inet others")
    quiet = {"metrics_address": "", "probe_port": 0}
    one, two = (
        Sidecar(lab, host, [group(name, vhid, addresses=[f"10.77.0.{100 + vhid}"], **STEADY)], name=name, **quiet)
        for vhid, name in ((1, "one"), (2, "two"))
    )
    for member in (one, two):
        member.start().wait_state("MASTER")
        fenced(member)
    assert len(tables(host)) == 4
    of_two = [table for table in tables(host) if two.status()["fence"]["table"] in table]
    assert one.stop() == 0
    assert tables(host) == of_two
    assert host.held_addresses() == ["10.77.0.102"]
    one.start().wait_state("MASTER")
    one.kill()
    wait_until(lambda: tables(host) == of_two, 15, "the guardian removes the tables")
    two.kill_all()
    assert tables(host) == of_two, "nobody is left to remove it"
    two.start().wait_state("MASTER")
    fenced(two)
    wait_until(lambda: tables(host) == of_two, 15, "the next run takes its place")
    assert two.stop() == 0
    assert host.namespace.run("nft", "list tables") == "table inet others\n"


@pytest.mark.needs("netns", "libseccomp")
@pytest.mark.slow
def test_without_nftables_addresses_expire_and_a_member_that_requires_the_fence_is_excluded(
    lab: Lab, tmp_path: Path
) -> None:
    profile = json.loads(seccomp.PROFILE.read_text())
    for rule in profile["syscalls"]:
        if rule.get("comment") == "AF_NETLINK":
            # NETLINK_ROUTE; a kernel without NETLINK_NETFILTER
            rule["args"].append({"index": 2, "value": 0, "op": "SCMP_CMP_EQ"})
    path = tmp_path / "profile.json"
    path.write_text(json.dumps(profile))
    groups = [group("auto", 1, **STEADY), group("required", 2, addresses=["10.77.0.102"], fence="Required", **STEADY)]
    member = Sidecar(lab, lab["a"], groups).start(
        under=[sys.executable, "-IS", seccomp.__file__, "--profile", str(path), "--"]
    )
    wait_until(lambda: "not answered yet" not in member.status()["fence"]["problem"], 15, "it has tried nftables")
    shown = member.wait_state("MASTER", name="auto")
    assert shown["fence"]["active"] == "Lifetime"
    assert "nftables" in shown["fence"]["reason"]
    abstains = member.wait_for(lambda one: one["warnings"], "says why", name="required")
    assert "its fence is Required, and the kernel refuses nftables rules" in abstains["warnings"][0]
    assert abstains["state"] == "BACKUP"
    assert abstains["demotion"]["excluded"]
    assert lab["a"].held_addresses() == [VIP4]
    assert member.stop() == 0


def test_a_member_that_requires_a_fence_and_has_it_takes_part(lab: Lab) -> None:
    member = Sidecar(lab, lab["a"], [group(fence="Required", **STEADY)]).start()
    assert member.wait_state("MASTER")["fence"] == {"wanted": "Required", "active": "Nftables", "reason": ""}


@pytest.mark.timing
@pytest.mark.parametrize("address", [VIP4, VIP6])
@pytest.mark.parametrize("virtual_mac, fence", [(True, "Auto"), (False, "Auto"), (True, "Lifetime")])
@pytest.mark.acceptance
def test_a_master_in_a_handover_answers_packets_and_leaves_neighbor_lookups_to_its_successor(
    lab: Lab, virtual_mac: bool, fence: str, address: str, goal
) -> None:
    """An answer after the successor's would take switches and clients back to a host that is about to let go.

    Here nobody succeeds.

    Nor does a member answer that has no lease.
    """
    only = Sidecar(lab, lab["a"], [group(virtual_mac=virtual_mac, addresses=[address], fence=fence)]).start()
    only.wait_for(
        lambda one: (
            one["state"] == "MASTER" and one["fence"]["active"] == ("Nftables" if fence == "Auto" else "Lifetime")
        ),
        "is master",
    )
    wait_until(lambda: "kubecarp" in lab["a"].namespace.run("nft", "list", "tables"), 5, "the tables are there")
    with Witness(lab, lab.client, address, [only.host]) as witness, Prober(lab.client, address) as prober:
        prober.wait_answering()
        asked = time.monotonic()
        only.request("handover")
        only.wait_for(lambda one: one["reason"] == "no-successor", "is master again")
        time.sleep(0.5)
        sighting = witness.sighting(asked)
        assert sighting.nobody_ms > 250
        goal("no answer to ARP or neighbor discovery", sighting.nobody_ms, limit_ms=1000)
        assert sighting.at_the_end == [only.host.name]
        assert prober.stop().lost == 0


@pytest.mark.slow
def test_a_master_that_hangs_in_a_handover_answers_packets_but_no_arp(lab: Lab) -> None:
    """A handover lasts 400 ms. Freezing the sidecar keeps its kernel in that state until the lease ends."""
    (only,) = start_cluster(lab, 1, advertisement_interval="60s")
    fenced(only)
    wait_answered_by(lab, only.host, VIP4)
    lab.client.namespace.ip(f"neigh replace {VIP4} lladdr {only.group()['virtual_mac']} dev eth0 nud permanent")
    with Witness(lab, lab.client, VIP4, [only.host]) as witness:

        def hangs_in_a_handover() -> bool:
            only.thaw()
            only.wait_state("MASTER")
            only.wait_long_lifetimes(VIP4)
            witness.wait_answering(only.host)
            only.request("handover")
            only.freeze()
            frozen = time.monotonic()
            return pings(lab.client) and not witness.sighting(frozen).at_the_end

        wait_until(hangs_in_a_handover, 30, "it answers pings, and no ARP")


@pytest.mark.slow
def test_the_address_of_a_killed_master_stays_silent_when_its_group_is_gone(lab: Lab) -> None:
    """The operator gave the group to other hosts meanwhile, or the agent has not written it yet.

    The addresses would live for minutes.
    """
    (member,) = start_cluster(lab, 1, virtual_mac=False, addresses=[VIP4, VIP6], **STEADY)
    member.wait_long_lifetimes(VIP4, VIP6)
    member.kill_all()
    member.configure([])
    member.start()
    wait_until(lambda: not member.host.held_addresses(), 15, "it removes them")


def test_programs_of_the_host_are_not_reached_at_an_address_with_closed_ports(lab: Lab) -> None:
    member = Sidecar(
        lab,
        lab["a"],
        [
            group(addresses=[VIP4, VIP6], host_ports="Closed", **STEADY),
            group("open", 2, addresses=["10.77.0.101"], **STEADY),
        ],
    )
    member.start().wait_state("MASTER", name="web")
    member.wait_state("MASTER", name="open")
    fenced(member)
    wait_answered_by(lab, member.host, VIP4, VIP6, "10.77.0.101", member.host.address())
    with contextlib.closing(lab["a"].namespace.socket(socket.AF_INET6, socket.SOCK_STREAM)) as server:
        server.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 0)
        server.bind(("::", 22))
        server.listen()

        def connect(address: str) -> int:
            family = socket.AF_INET6 if ":" in address else socket.AF_INET
            with contextlib.closing(lab.client.namespace.socket(family, socket.SOCK_STREAM)) as client:
                client.settimeout(0.9)  # The kernel answers at once, and a second SYN would follow after 1 s.
                return client.connect_ex((address, 22))

        assert [connect(one) for one in (lab["a"].address(), "10.77.0.101")] == [0, 0]
        refusals = [connect(one) for one in (VIP4, VIP6) for _ in range(10)]
        assert refusals == [errno.ECONNREFUSED] * 20, "more than the ICMP errors that the kernel sends to one client"
