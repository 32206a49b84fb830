"""Hosts that run a released commit with its own examples are upgraded one by one, and rolled back."""

import contextlib
import os
import signal
import sys
import tomllib
from ipaddress import ip_interface
from pathlib import Path

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import VIP4, Sidecar, wait_single_master
from lab.released import RELEASES, unpack
from lab.traffic.prober import Prober

pytestmark = [pytest.mark.needs("netns", "nft"), pytest.mark.timeout(600)]

TODAY = Path(__file__).resolve().parents[2]
ROLLBACK = {release: release for release in RELEASES} | {"211f64c": "0f87029"}
"""By the release that the hosts ran first: the one that they go back to."""
FILES = {
    "docker": ["sidecar.toml"] * 3,
    "routers": ["router-002.toml", "router-003.toml", "router-003.toml"],
    "gateway": ["gateway-1.toml", "gateway-2.toml", "gateway-2.toml"],
}
"""The configurations of three hosts, by example. The gateways need no hook, because no connection passes them."""
CASES = [*((release, example) for release in RELEASES for example in ("docker", "routers")), ("09c477a", "gateway")]
MOUNTS = """
for folder in /etc /var/lib /run; do
    mount -t tmpfs none $folder; mkdir $folder/kubecarp; mount --bind "$1" $folder/kubecarp
done
shift; exec "$@"
"""
"""In a mount namespace of its own, each sidecar finds its files at the default paths."""
WEB = f"""\
[[group]]
name = "web"
vhid = 1
addresses = ["{VIP4}"]
authentication = {{ mode = "Strict", key_file = "key" }}
"""


class Installation(Sidecar):
    def __init__(self, lab, host, text):
        super().__init__(lab, host, [])
        self.config_path.write_text(text)

    def run(self, tree):
        return self.start(
            under=[
                "unshare",
                "--mount",
                "sh",
                "-ec",
                MOUNTS,
                "sh",
                str(self.directory),
                "env",
                f"PYTHONPATH={tree}/sidecar",
            ]
        )

    def facts(self):
        """What neighbors know of each group."""
        return [
            (group["vhid"], group["virtual_mac"], [ip_interface(entry["address"]).ip for entry in group["addresses"]])
            for group in self.status()["groups"]
        ]


def wait_settled(members):
    """Until each group has had one master for a while, and all members are healthy."""

    def is_ready(group):
        is_healthy = all(check["passing"] for check in group["health_checks"]) and not group["demotion"]["reasons"]
        return is_healthy and group["master"] and group["since_s"] > 2

    wait_until(
        lambda: all(is_ready(group) for member in members for group in member.status()["groups"]),
        60,
        "all groups have settled",
    )
    for group in members[0].status()["groups"]:
        wait_single_master(members, group["name"])


def connect(lab, groups):
    """Give each group a network with a client and three hosts. Returns the virtual addresses by interface."""
    addresses = {group.get("interface", "eth0"): str(ip_interface(group["addresses"][0]).ip) for group in groups}
    hosts = [lab.host(name) for name in ("client", "a", "b", "c")]
    for interface, address in addresses.items():
        segment = lab.segment(interface)
        for host in hosts:
            lab.plug_in(host, segment, interface, f"{address.rpartition('.')[0]}.{host.number + 1}/24")
    return addresses


@pytest.mark.timing
@pytest.mark.parametrize("release, example", CASES)
def test_an_upgrade_and_a_rollback_lose_no_probe(release, example, tmp_path, record_property):
    trees = {commit: unpack(commit, tmp_path) for commit in {release, ROLLBACK[release]}}
    texts = [(trees[release] / "examples" / example / name).read_text() for name in FILES[example]]
    with Lab() as lab:
        addresses = connect(lab, tomllib.loads(texts[0])["group"])
        members = [Installation(lab, host, text) for host, text in zip(lab.members(), texts, strict=True)]
        if example == "gateway":  # Its health check asks this address.
            lab.client.namespace.ip("addr add 203.0.113.1/24 dev eth1")
        for member in members:
            if example == "docker":  # Its health check asks a web server.
                member.host.namespace.start(
                    [sys.executable, "-m", "http.server", "-d", str(tmp_path), "80"], member.directory / "web"
                )
            member.run(trees[release])
        # If the first host stops before it has found the others, the whole group keeps the MACs of the interfaces.
        wait_settled(members)
        members[0].stop()  # With 09c477a, the first host had no other member to test the virtual MAC with.
        members[0].run(trees[release])
        wait_settled(members)
        before = [member.facts() for member in members]
        for step, tree in (("upgrade", TODAY), ("rollback", trees[ROLLBACK[release]])):
            with contextlib.ExitStack() as stack:
                probers = [
                    stack.enter_context(Prober(lab.client, address, interface=name))
                    for name, address in addresses.items()
                ]
                for prober in probers:
                    prober.wait_answering()
                for member in members:
                    assert member.stop() == 0
                    member.run(tree)
                    wait_settled(members)
                results = [prober.stop() for prober in probers]
            record_property(f"{step}_sent", sum(result.sent for result in results))
            assert [member.facts() for member in members] == before
            for result, (_, mac, _) in zip(results, before[0], strict=True):
                assert (result.lost, result.macs) == (0, {mac}), (step, result.outages)
        for member in members:
            assert "Traceback" not in member.log()
            assert "new identity" not in member.log()


@pytest.mark.parametrize("release", RELEASES)
def test_the_leftovers_of_a_killed_master_are_adopted_and_finally_removed(lab, release, tmp_path):
    host = lab["a"].namespace

    def kernel():
        return host.run(
            "sh", "-c", "nft list ruleset; ip -br address; ip route; ip rule; grep . /proc/sys/net/ipv4/conf/*/arp_*"
        )

    untouched = kernel()
    Sidecar(lab, lab["b"], []).start()  # 09c477a tests the virtual MAC with it.
    member = Installation(lab, lab["a"], WEB).run(unpack(release, tmp_path))
    wait_settled([member])
    before, identity = member.facts(), member.group()["master"]["id"]
    for number in (signal.SIGSTOP, signal.SIGKILL):
        for pid in host.processes():
            os.kill(pid, number)
    member.reap()
    wait_until(lambda: not host.processes(), 10, "all processes have ended")
    assert kernel() != untouched
    wait_settled([member.run(TODAY)])
    assert (member.facts(), member.group()["master"]["id"]) == (before, identity)
    assert "table arp" not in kernel()
    lab.client.namespace.run("ping", "-c1", "-w10", VIP4)
    assert member.stop() == 0
    assert kernel() == untouched


@pytest.mark.parametrize("release", RELEASES)
def test_the_command_line_works_with_the_running_sidecar_of_a_release(lab, release, tmp_path):
    tree = unpack(release, tmp_path)
    members = [Installation(lab, lab[name], WEB).run(tree) for name in "ab"]
    wait_settled(members)
    master = wait_single_master(members)
    for line in (
        "status",
        "status web",
        "status -o wide",
        "status -o json",
        "reload",
        "handover web",
        "demote web",
        "resign web",
        "undemote web",
    ):
        done = master.cli(*line.split())
        assert (done.returncode, done.stderr) == (0, ""), line


def unicast_members(lab):
    """Three hosts with the settings of a static pod that uses unicast. Host a is the best."""
    members = []
    for host in lab.members():
        peers = [f"10.77.0.{other.number}" for other in lab.members() if other is not host]
        settings = f'advskew = {16 * host.number}\npeers = {{ mode = "Unicast", addresses = {peers} }}\n'
        members.append(Installation(lab, host, WEB + settings))
    return members


def test_a_unicast_group_of_0_9_0_keeps_its_mac_and_its_master(lab, tmp_path):
    tree = unpack("a372eb57", tmp_path)
    a, b, c = members = unicast_members(lab)
    for member in members:
        member.run(tree)
    wait_until(lambda: all(member.group()["virtual_mac"] for member in members), 30, "all have the virtual MAC")
    wait_settled(members)
    before = a.facts()
    virtual_mac = before[0][1]
    master = wait_single_master(members)
    backups = [member for member in members if member is not master]

    def restart(member, version):
        assert member.stop() == 0
        member.run(version)
        wait_settled(members)
        assert [one.facts() for one in members] == [before] * 3

    with Prober(lab.client, VIP4) as prober:
        prober.wait_answering()
        for backup in backups:
            restart(backup, TODAY)
        assert wait_single_master(members) is master
        restart(master, TODAY)
        c.stop()
        (c.directory / "state.json").unlink()  # It joins as a new member.
        wait_settled([a, b, c.run(TODAY)])
        assert c.facts() == before
        assert prober.stop().macs == {virtual_mac}

    for member in members:
        member.stop()
    wait_settled([c.run(TODAY)])  # As after a power cut, it has nobody to ask.
    assert c.facts() == before
    wait_settled([a.run(TODAY), b.run(TODAY), c])
    for member in members:
        restart(member, tree)
