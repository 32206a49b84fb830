"""On a host with many groups, adverts have priority, and a change costs work only for the groups that it affects.

These tests count work. ``make bench-hosts`` times it.
"""

import os
import sys

import pytest

from lab.hosts import sidecar
from lab.hosts.namespace import wait_until
from lab.hosts.sidecar import CALM, STEADY, Sidecar, group

pytestmark = [pytest.mark.needs("netns"), pytest.mark.slow]

COUNTING = """
import os, pkgutil, sys, time
from carp_sidecar.guardian.supervisor import supervise
guardian = supervise()
from carp_sidecar.cli import main

def count(path):
    owner, _, name = ("carp_sidecar." + path).rpartition(".")
    method = getattr(pkgutil.resolve_name(owner), name)
    def counted(*arguments):
        os.write(2, ("called " + name + "\\n").encode())
        time.sleep({takes_s})
        return method(*arguments)
    setattr(pkgutil.resolve_name(owner), name, counted)

for path in {methods}:
    count(path)
sys.exit(main(guardian=guardian))
"""


@pytest.fixture
def count(monkeypatch):
    """Sidecars log each call of these methods. With ``takes_s``, a few groups are as much work as hundreds."""

    def patch(*methods, takes_s=0):
        monkeypatch.setattr(
            sidecar, "PROGRAM", [sys.executable, "-c", COUNTING.format(methods=methods, takes_s=takes_s)]
        )

    return patch


def calls(member, name):
    member.status()  # It answers when the groups have seen what the kernel has reported.
    return member.log().count(f"called {name}\n")


def many(number, **fields):
    return [
        group(f"g{vhid}", vhid, addresses=[f"10.77.0.{100 + vhid}"], virtual_mac=False, **STEADY | fields)
        for vhid in range(1, number + 1)
    ]


def of_all(member, field):
    return [entry[field] for entry in member.status()["groups"]]


def start_master(lab, groups):
    member = Sidecar(lab, lab["a"], groups).start()
    wait_until(lambda: set(of_all(member, "state")) == {"MASTER"}, 30, "it is master of all groups", every_s=0.1)
    return member


def add_interfaces(host, *names):
    steps = (
        "link add {0} type veth peer name {0}p",
        "link set {0} addrgenmode none",
        "link set {0} up",
        "link set {0}p up",
    )
    host.namespace.ip(*(step.format(name) for name in names for step in steps))


@pytest.mark.timing
@pytest.mark.acceptance
def test_a_reload_and_a_burst_of_reports_that_outlast_the_dead_time_move_no_group(lab, count):
    count("group.runner.GroupRunner.reconfigure", "group.runner.GroupRunner.host_changed", takes_s=0.05)
    member = start_master(lab, many(36, **CALM))
    before = of_all(member, "transitions")
    member.configure(many(36, priority=200, **CALM))
    member.request("reload")
    assert calls(member, "reconfigure") == 36
    lab["a"].namespace.ip(*(f"addr add 10.78.{number}.1/24 dev eth0" for number in range(30)))
    wait_until(lambda: calls(member, "host_changed") >= 36, 30, "all groups have looked")
    assert calls(member, "host_changed") <= 4 * 36, "a group looks once at all changes that came before its turn"
    assert of_all(member, "transitions") == before


def test_a_change_reaches_only_the_groups_that_it_concerns(lab, count):
    count("group.runner.GroupRunner.host_changed", "group.runner.GroupRunner.address_removed")
    add_interfaces(lab["a"], "other")
    lab["a"].namespace.ip("addr add 10.78.0.2/24 dev other")
    member = start_master(
        lab, [*many(5), group(interface="other", addresses=["10.78.0.9"], virtual_mac=False, **STEADY)]
    )
    before = calls(member, "host_changed")
    add_interfaces(lab["a"], "pod1", "pod2")
    lab["a"].namespace.ip("addr add 10.244.0.1/24 dev pod1", "link del pod2")
    assert calls(member, "host_changed") == before
    member.wait_state("MASTER")
    lab["a"].namespace.ip("addr add 10.78.0.1/24 dev other", "addr del 10.77.0.101/32 dev eth0")
    wait_until(lambda: calls(member, "address_removed"), 15, "it has seen the last change")
    assert (calls(member, "host_changed"), calls(member, "address_removed")) == (before + 1, 1)


@pytest.mark.acceptance
def test_adverts_cost_a_sync_group_nothing_and_answers_reach_only_groups_that_asked(lab, count):
    count(
        "daemon.sync_groups.SyncGroups.update",
        "daemon.sync_groups.SyncGroups._update",
        "group.sender.Sender.ask_host",
        "group.runner.GroupRunner.receive_probe_answer",
    )
    master = start_master(lab, many(16, sync_group="gateway", **CALM))
    backup = Sidecar(lab, lab["b"], many(16, sync_group="gateway", priority=100, **CALM)).start()
    wait_until(lambda: all(of_all(backup, "master")), 30, "it follows", every_s=0.1)
    before, sent = calls(master, "_update") - calls(master, "update"), master.group()["adverts"]["sent"]
    master.wait_for(lambda entry: entry["adverts"]["sent"] >= sent + 4, "advertises")
    assert calls(master, "_update") - calls(master, "update") <= before + 3
    assert 0 < calls(backup, "receive_probe_answer") <= 2 * calls(backup, "ask_host")


def test_interfaces_that_do_not_fit_are_refused_and_the_others_run(lab):
    names = [f"v{number}" for number in range(13)]
    add_interfaces(lab["a"], *names)
    groups = [entry | {"interface": name} for entry, name in zip(many(13), names, strict=True)]
    member = Sidecar(lab, lab["a"], groups).start(under=["prlimit", "--nofile=128:256"])
    wait_until(lambda: of_all(member, "state") == ["MASTER"] * 12 + ["INIT"], 30, "twelve run", every_s=0.1)
    assert (
        "v12 does not fit, because 256 open files are enough for 12 interfaces: raise"
        in member.group("g13")["warnings"][0]
    )
    limit = 30 + 4 * 12  # Three for adverts, and one for clients.
    wait_until(lambda: len(os.listdir(f"/proc/{member.pid}/fd")) < limit, 5, "it has closed our last connection")


def test_names_and_descriptions_that_are_not_utf_8_disturb_nothing(lab):
    host, odd = lab["a"].namespace, os.fsdecode(b"B\xfcro")
    host.run("ip", "link", "set", "eth0", "alias", odd)
    member = start_master(lab, [group(**STEADY)])
    host.run("ip", "link", "add", odd, "link", "eth0", "type", "macvlan")
    host.run("ip", "link", "set", odd, "alias", odd, "up")
    host.run("ip", "addr", "add", "10.77.0.50/24", "dev", odd)
    status = member.status()
    assert "B\\xfcro" in [entry["name"] for entry in status["interfaces"]]
    assert (status["unreadable_kernel_messages"], status["groups"][0]["state"]) == (0, "MASTER")
    assert member.stop() == 0
