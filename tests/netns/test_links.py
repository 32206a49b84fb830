"""Groups whose interface has no carrier or is a tunnel, or whose adverts go over another one."""

import fcntl
import os
import select
import struct
import threading
from collections.abc import Iterator
from typing import Any

import pytest

from lab.hosts.network import Lab
from lab.hosts.sidecar import PLANNED, STEADY, Sidecar, group, stays, wait_master

pytestmark = [pytest.mark.needs("netns", "ip", "ping")]

CABLE = "eth9"
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000  # linux/if_tun.h


@pytest.fixture
def lab() -> Iterator[Lab]:
    """Hosts a and b, which also have a cable between them.

    When it breaks, or one of them dies, the other one has no carrier.
    """
    with Lab.simple(2) as network:
        cable = network.segment("cable")
        for number, name in enumerate("ab", 1):
            network.plug_in(network[name], cable, CABLE, f"10.99.0.{number}/24")
        yield network


def members(lab: Lab, **fields: Any) -> tuple[Sidecar, Sidecar]:
    """The master on a and the backup on b."""
    master, backup = (Sidecar(lab, lab[name], [group(advskew=rank, **fields)]) for name, rank in (("a", 0), ("b", 100)))
    master.start().wait_state("MASTER")
    backup.start().wait_for(lambda one: one["master"], "hears the master")
    return master, backup


@pytest.mark.acceptance
@pytest.mark.parametrize("virtual_mac", [True, False])
@pytest.mark.parametrize("survivor", ["master", "backup"])
def test_the_survivor_at_a_direct_cable_serves_without_a_carrier(lab: Lab, virtual_mac: bool, survivor: str) -> None:
    address = "10.99.0.100"
    master, backup = members(
        lab, virtual_mac=virtual_mac, interface=CABLE, addresses=[address], ignore_carrier=True, **STEADY
    )
    stays_up, dies = (master, backup) if survivor == "master" else (backup, master)
    lab.kill(dies.host)
    lab.unplug(stays_up.host, CABLE)
    stays_up.wait_state("MASTER")
    stays([stays_up], ["MASTER"], 3)
    assert stays_up.group()["warnings"] == [f"{CABLE} has no carrier, which the group ignores"]
    stays_up.host.namespace.run("ping", "-c1", "-W10", address)


@pytest.mark.slow
def test_a_master_whose_interface_is_removed_tells_the_others(lab: Lab) -> None:
    master, backup = members(lab, advert_interface=CABLE, **STEADY)
    master.host.namespace.ip("link del eth0")
    assert backup.wait_state("MASTER")["reason"] in PLANNED
    master.wait_for(
        lambda one: one["state"] == "INIT" and "interface eth0 does not exist yet" in str(one["warnings"]), "waits"
    )


def open_tunnel(name: str) -> int:
    end = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(end, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TUN | IFF_NO_PI))
    return end


@pytest.fixture
def tunnel(lab: Lab) -> Iterator[str]:
    """The name of a tunnel between a and b, with the addresses 10.88.0.1 and 10.88.0.2."""
    ends = [lab[name].namespace.call(open_tunnel, "vpn0") for name in "ab"]
    stop, stopped = os.pipe()

    def relay() -> None:
        while stop not in (ready := select.select([stop, *ends], [], [])[0]):
            for end in ready:
                os.write(ends[1 - ends.index(end)], os.read(end, 2048))

    thread = threading.Thread(target=relay)
    for number, name in enumerate("ab", 1):
        lab[name].namespace.ip("link set vpn0 up", f"addr add 10.88.0.{number}/24 dev vpn0")
    thread.start()
    yield "vpn0"
    os.close(stopped)
    thread.join()
    for end in (stop, *ends):
        os.close(end)


@pytest.mark.slow
def test_a_group_runs_on_a_tunnel_with_unicast_adverts(lab: Lab, tunnel: str) -> None:
    fields: dict[str, Any] = {"interface": tunnel, "addresses": ["10.88.0.100"], "mac_address": "Auto", **STEADY}
    sidecars = []
    for number, name in enumerate("ab"):
        peers = {"mode": "Unicast", "addresses": [f"10.88.0.{2 - number}"]}
        sidecars.append(Sidecar(lab, lab[name], [group(advskew=100 * number, peers=peers, **fields)]).start())
        sidecars[-1].wait_for(lambda one: one["master"], "knows the master")
    master, backup = sidecars
    wait_master(master, backup)
    backup.host.namespace.run("ping", "-c1", "-W10", "10.88.0.100")
    assert master.group()["warnings"] == []
    master.kill()
    wait_master(backup)
    master.host.namespace.run("ping", "-c1", "-W10", "10.88.0.100")


@pytest.mark.acceptance
def test_a_tunnel_needs_unicast_adverts_and_no_virtual_mac(lab: Lab, tunnel: str) -> None:
    member = Sidecar(lab, lab["a"], [group(interface=tunnel, addresses=["10.88.0.100"])]).start()
    changes = 'list the other members in `peers` with mode = "Unicast" and set mac_address = "Interface"'
    assert member.group()["warnings"] == [
        f"vpn0 is a tunnel and has no MAC address: {changes}, or name another interface"
    ]


@pytest.mark.acceptance
@pytest.mark.needs("nft")
@pytest.mark.parametrize("virtual_mac", [True, False])
def test_a_master_without_its_advert_link_gives_way_if_protocol_112_is_filtered(lab, virtual_mac):
    master, backup = members(lab, virtual_mac=virtual_mac, advert_interface=CABLE, **STEADY)
    for host in master.host, backup.host:
        chain = "type filter hook egress device eth0 priority 0; ip protocol 112 drop;"
        host.namespace.run("nft", f"table netdev firewall {{ chain sent {{ {chain} }}; }}")
    lab.unplug(master.host, CABLE)
    backup.wait_state("MASTER")
    master.wait_state("BACKUP")
    stays([master, backup], ["BACKUP", "MASTER"], 3)
    lab.client.namespace.run("ping", "-c1", "-W10", group()["addresses"][0])
