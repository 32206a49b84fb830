"""Hosts that run the last release with its own examples are upgraded one by one, and rolled back.

Older releases never run beside the checkout. They stop first, and the checkout starts with the files that they leave.
"""

import contextlib
import os
import signal
import subprocess
import sys
import tomllib
from ipaddress import ip_interface
from pathlib import Path

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import PROGRAM, PROGRAM_TIMEOUT_S, VIP4, Sidecar, wait_single_master
from lab.released import LAST_RELEASE, RELEASES, unpack
from lab.traffic.prober import Prober
from lab.upgrades import wait_settled

pytestmark = [pytest.mark.needs("netns", "nft"), pytest.mark.timeout(600)]

TODAY = Path(__file__).resolve().parents[2]
FILES = {
    "docker": ["sidecar.toml"] * 3,
    "routers": ["router-002.toml", "router-003.toml", "router-003.toml"],
    "gateway": ["gateway-1.toml", "gateway-2.toml", "gateway-2.toml"],
}
"""The configurations of three hosts, by example."""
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
KEEPALIVED = f"""\
vrrp_script works {{
  script "/bin/true"
}}
vrrp_instance web {{
  state BACKUP
  interface eth0
  virtual_router_id 7
  priority 150
  use_vmac
  virtual_ipaddress {{
    {VIP4}/24
  }}
  track_script {{
    works
  }}
  notify_master "/bin/touch /run/kubecarp/notified"
}}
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


def connect(lab, groups):
    """Give each group a network with a client and three hosts. Returns the virtual addresses by interface."""
    addresses = {group.get("interface", "eth0"): str(ip_interface(group["addresses"][0]).ip) for group in groups}
    hosts = [lab.host(name) for name in ("client", "a", "b", "c")]
    for interface, address in addresses.items():
        segment = lab.segment(interface)
        for host in hosts:
            lab.plug_in(host, segment, interface, f"{address.rpartition('.')[0]}.{host.number + 1}/24")
    return addresses


def install(lab, tree, example):
    """Give three hosts an example of a release, and what it needs. Returns them and the addresses by interface."""
    texts = [(tree / "examples" / example / name).read_text() for name in FILES[example]]
    addresses = connect(lab, tomllib.loads(texts[0])["group"])
    members = [Installation(lab, host, text) for host, text in zip(lab.members(), texts, strict=True)]
    if example == "gateway":  # Its health checks ping these addresses.
        lab.client.namespace.ip("addr add 10.0.0.50/24 dev eth0", "addr add 192.0.2.80/32 dev eth1")
    for member in members:
        host = member.host.namespace
        if example == "docker":  # Its health check asks a web server.
            host.start([sys.executable, "-m", "http.server", "-d", str(tree), "80"], member.directory / "web")
        if example == "gateway":
            host.ip("route add 192.0.2.80 dev eth1")
            host.sysctl("net.ipv4.ip_forward", 1)
            hook = member.directory / "connections.sh"  # It has nothing to do, because no connection is forwarded.
            hook.write_text("#!/bin/sh\n")
            hook.chmod(0o755)
    return members, addresses


@pytest.mark.timing
@pytest.mark.parametrize("example", FILES)
def test_an_upgrade_and_a_rollback_lose_no_probe(example, tmp_path, record_property):
    released = unpack(LAST_RELEASE, tmp_path)
    with Lab() as lab:
        members, addresses = install(lab, released, example)
        for member in members:
            member.run(released)
        wait_settled(members)
        before = [member.facts() for member in members]
        for step, tree in (("upgrade", TODAY), ("rollback", released)):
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
            for result, interface, (_, virtual_mac, _) in zip(results, addresses, before[0], strict=True):
                assert result.lost == 0, (step, result.outages)
                if virtual_mac:
                    assert result.macs == {virtual_mac}, step
                else:
                    assert result.macs <= {member.host.port(interface).mac for member in members}, step
        for member in members:
            assert "Traceback" not in member.log()
            assert "new identity" not in member.log()


def replace_all(members, tree):
    """Stop all members, and then start them with another version."""
    for member in members:
        assert member.stop() == 0
    for member in members:
        member.run(tree)
    wait_settled(members)


@pytest.mark.parametrize("release", RELEASES)
def test_the_configuration_and_the_state_file_of_a_release_keep_their_effect(release, tmp_path):
    tree = unpack(release, tmp_path)
    with Lab() as lab:
        members, addresses = install(lab, tree, "routers")
        wait_settled([member.run(tree) for member in members])
        members[0].stop()  # With 09c477a, the first host had no other member to test the virtual MAC with.
        members[0].run(tree)
        wait_settled(members)

        def observe():
            masters = [(one["name"], one["master"]["id"]) for one in members[0].status()["groups"]]
            return [member.facts() for member in members], masters[0]  # Two hosts are equally good for the second.

        before = observe()
        replace_all(members, TODAY)
        assert observe() == before
        for address in addresses.values():
            lab.client.namespace.run("ping", "-c1", "-w10", address)
        for member in members:
            assert "Traceback" not in member.log()
            assert "new identity" not in member.log()


@pytest.mark.parametrize("release", RELEASES[1:])  # The first release has no import.
def test_a_file_that_a_release_has_imported_keeps_its_effect(lab, release, tmp_path):
    tree = unpack(release, tmp_path)
    (tmp_path / "keepalived.conf").write_text(KEEPALIVED)
    imported = subprocess.run(
        [*PROGRAM, "import", tmp_path / "keepalived.conf"],
        env=os.environ | {"PYTHONPATH": str(tree / "sidecar")},
        capture_output=True,
        text=True,
        timeout=PROGRAM_TIMEOUT_S,
        check=False,
    )
    assert "[[group]]" in imported.stdout, imported.stderr
    member = Installation(lab, lab["a"], imported.stdout)
    notified = member.directory / "notified"

    def observe():
        wait_until(notified.exists, 30, "notify_master has run")
        group = member.group()
        return member.facts(), group["master"]["id"], [check["name"] for check in group["health_checks"]]

    wait_settled([member.run(tree)])
    before = observe()
    assert member.stop() == 0
    notified.unlink()
    wait_settled([member.run(TODAY)])
    assert observe() == before
    lab.client.namespace.run("ping", "-c1", "-w10", VIP4)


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
    assert (kernel().count("table arp"), kernel().count("table netdev")) == (1, 0), "only today's fence is left"
    lab.client.namespace.run("ping", "-c1", "-w10", VIP4)
    assert member.stop() == 0
    assert kernel() == untouched


def test_the_command_line_works_with_the_running_sidecar_of_the_last_release(lab, tmp_path):
    tree = unpack(LAST_RELEASE, tmp_path)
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
    """0.9.0 gave a unicast group the virtual MAC. A new group would use the MAC of the interface."""
    tree, released = unpack("a372eb57", tmp_path), unpack(LAST_RELEASE, tmp_path)
    a, b, c = members = unicast_members(lab)
    for member in members:
        member.run(tree)
    wait_until(lambda: all(member.group()["virtual_mac"] for member in members), 30, "all have the virtual MAC")
    wait_settled(members)
    before = a.facts()
    virtual_mac = before[0][1]
    replace_all(members, TODAY)
    assert [member.facts() for member in members] == [before] * 3
    replace_all(members, released)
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
        restart(member, released)
