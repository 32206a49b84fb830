"""The manual's commands for firewalld and ufw, pasted on hosts with the real programs."""

import socket

import pytest

from lab.documentation import code_blocks
from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.sidecar import CALM, VIP4, VIP6, start_cluster
from lab.machines.firewalls import Firewalld, Ufw
from lab.machines.machine import Machine
from lab.traffic import losses
from lab.traffic.answering import serve
from lab.traffic.mixed_clients import LOW_RATES, MixedClients

pytestmark = [pytest.mark.needs("machines"), pytest.mark.timeout(900)]

PAGE = "docs/how-to/firewalls.md"
(FIREWALLD,) = code_blocks(PAGE, "firewalld")
UFW, UFW_OUTGOING = code_blocks(PAGE, "ufw")
FOR_EACH_ADDRESS = "".join(UFW_OUTGOING.replace("192.0.2.10", address) for address in (VIP4, VIP6))
SETUPS = {
    "firewalld": (Firewalld, FIREWALLD),
    "ufw": (Ufw, UFW),
    "ufw that denies outgoing": (Ufw, f"ufw default deny outgoing\n{UFW}{FOR_EACH_ADDRESS}"),
}
CARP = 112


@pytest.fixture
def lab():
    with Lab() as lab:
        lan = lab.segment("lan")
        members = [lab.host(name, lambda name: Machine(name, lab.directory / name)) for name in "ab"]
        for host in (*members, lab.host("client")):
            lab.plug_in(host, lan, "eth0", f"10.77.0.{host.number}/24", f"fd77::{host.number}/64")
        serve(lab, *members)
        yield lab


def admits(lab, kind, protocol, port):
    """Whether a datagram from b reaches a program on a."""
    with (
        lab["a"].namespace.call(socket.socket, socket.AF_INET, kind, protocol) as receiver,
        lab["b"].namespace.call(socket.socket, socket.AF_INET, kind, protocol) as sender,
    ):
        receiver.bind(("", port))
        receiver.settimeout(2)
        sender.sendto(b"hello", (lab["a"].address(), port))
        try:
            return receiver.recv(99).endswith(b"hello")
        except TimeoutError:
            return False


def admitted(lab):
    return admits(lab, socket.SOCK_DGRAM, 0, 9112), admits(lab, socket.SOCK_RAW, CARP, 0)


def lost_in_a_reload(lab, firewall, addresses):
    """Return how many connections that were open before are lost."""
    with MixedClients(lab.client.namespace, addresses, LOW_RATES) as clients:
        counts = losses.interrupt(clients, lambda: firewall.paste(firewall.RELOAD))
    return sum(count["lost"] for count in counts.values())


@pytest.mark.parametrize("program, commands", SETUPS.values(), ids=SETUPS)
def test_the_commands_open_the_ports_and_a_reload_costs_no_more_than_without_kubecarp(lab, program, commands):
    firewalls = [program(lab[name].namespace) for name in "ab"]
    assert admitted(lab) == (False, False)
    for pasted in {commands.replace("192.0.2.0/24", subnet) for subnet in ("10.77.0.0/24", "fe80::/10", "fd77::/64")}:
        for firewall in firewalls:
            firewall.paste(pasted)
    assert admitted(lab) == (True, True)
    without_kubecarp = lost_in_a_reload(lab, firewalls[0], [lab["a"].address(4), lab["a"].address(6)])

    master, backup = start_cluster(lab, addresses=[VIP4, VIP6], mac_address="Auto", **CALM)
    backup.wait_for(lambda group: group["client_list"]["state"] == "Copied", "has the client list")
    transitions = backup.group()["transitions"]
    assert lost_in_a_reload(lab, firewalls[0], [VIP4, VIP6]) <= without_kubecarp
    assert lost_in_a_reload(lab, firewalls[1], [VIP4, VIP6]) == 0
    assert backup.group()["transitions"] == transitions

    with lab.client.namespace.call(socket.create_connection, (VIP4, 80), 20) as waiting:
        wait_until(lambda: backup.group()["client_list"]["connections"] == 1, 20, "the backup knows the client")
        lab.cut(master.host)
        with pytest.raises(ConnectionResetError):
            waiting.recv(1)
    with MixedClients(lab.client.namespace, [VIP4, VIP6], LOW_RATES) as clients:
        assert {connection.server for connection in clients.finish(5)} == {"b"}
