"""Groups whose interface has no carrier or is a tunnel, or whose adverts go over another one."""

import fcntl
import os
import select
import struct
import threading
from collections.abc import Iterator
from typing import Any

import pytest

from lab.capture import Capture
from lab.namespace import wait_until
from lab.network import Lab
from lab.sidecar import CALM, VIP4, Sidecar, group, stays, wait_master

pytestmark = [pytest.mark.needs("netns", "ip", "ping"), pytest.mark.slow]

CABLE = "eth9"
TUNSETIFF, IFF_TUN, IFF_NO_PI = 0x400454CA, 0x0001, 0x1000  # linux/if_tun.h


@pytest.fixture
def lab() -> Iterator[Lab]:
    """Hosts a and b, which also have a cable between them. When it breaks, or one of them dies, the other one has no carrier."""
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


@pytest.mark.parametrize("virtual_mac", [True, False])
@pytest.mark.parametrize("survivor", ["master", "backup"])
def test_the_survivor_at_a_direct_cable_serves_without_a_carrier(lab: Lab, virtual_mac: bool, survivor: str) -> None:
    address = "10.99.0.100"
    master, backup = members(lab, virtual_mac=virtual_mac, interface=CABLE, addresses=[address], ignore_carrier=True)
    stays_up, dies = (master, backup) if survivor == "master" else (backup, master)
    lab.kill(dies.host)
    lab.unplug(stays_up.host, CABLE)
    stays_up.wait_state("MASTER")
    stays([stays_up], ["MASTER"], 3)
    assert stays_up.group()["warnings"] == [f"{CABLE} has no carrier, which the group ignores"]
    stays_up.host.namespace.run("ping", "-c1", "-W1", address)


def test_without_the_option_a_direct_cable_takes_the_address_with_it(lab: Lab) -> None:
    master, backup = members(lab, interface=CABLE, addresses=["10.99.0.100"])
    lab.kill(backup.host)
    lab.unplug(master.host, CABLE)
    master.wait_state("INIT")
    assert not master.host.held_addresses("10.99.0.100")


@pytest.mark.parametrize("virtual_mac", [True, False])
def test_adverts_have_an_interface_of_their_own(lab: Lab, virtual_mac: bool) -> None:
    """Into the network of the address go only announcements of it, and one that loses its link there hands over at once."""
    with Capture(lab.client.namespace) as capture:
        master, backup = members(lab, virtual_mac=virtual_mac, advert_interface=CABLE)
        assert [one["source"] for one in backup.group()["peers"]] == ["10.99.0.1"]
        lab.unplug(master.host, "eth0")
        backup.wait_state("MASTER")
        assert backup.group()["reason"] == "master-bowed-out"
        master.wait_for(lambda one: one["demotion"]["excluded"] and one["state"] == "BACKUP", "does not take part without a link")
        lab.plug(master.host, "eth0")
        master.wait_for(lambda one: not one["demotion"]["excluded"], "takes part again")
        lab.kill(backup.host)
        wait_master(master)
        lab.client.namespace.run("ping", "-c1", "-W1", VIP4)
        assert capture.adverts() == []


def test_a_master_whose_interface_is_removed_tells_the_others(lab: Lab) -> None:
    master, backup = members(lab, advert_interface=CABLE, **CALM)
    master.wait_advert_sent()
    master.freeze()  # The kernel removes an interface in steps. A master that looks in between gives way for the first of them.
    master.host.namespace.ip("link del eth0")
    master.thaw()
    assert backup.wait_state("MASTER")["reason"] == "master-bowed-out"
    assert master.wait_state("INIT")["warnings"][0].startswith("interface eth0 does not exist yet")


def test_a_master_without_a_link_for_its_adverts_leaves(lab: Lab) -> None:
    master, backup = members(lab, advert_interface=CABLE)
    lab.unplug(master.host, CABLE)
    wait_master(backup)
    assert master.wait_state("INIT")["warnings"] == [f"{CABLE} has no carrier, so this member cannot be master"]
    assert not master.host.held_addresses(VIP4)


@pytest.mark.parametrize("virtual_mac", [True, False])
def test_a_dead_cable_for_adverts_makes_no_second_master(lab: Lab, virtual_mac: bool) -> None:
    """With ignore_carrier, the backup asks on the other interface whether a host has the address."""
    master, backup = members(lab, virtual_mac=virtual_mac, advert_interface=CABLE, ignore_carrier=True, **CALM)
    for one in (master, backup):
        lab.unplug(one.host, CABLE)
    stays([master, backup], ["MASTER", "BACKUP"], 4)
    assert backup.group()["demotion"]["excluded"]
    lab.cut(master.host, "eth0")
    backup.wait_state("MASTER")
    lab.client.namespace.run("ping", "-c1", "-W5", VIP4)
    lab.heal(master.host, "eth0")
    wait_master(master, backup)
    mac = master.group()["virtual_mac"] or master.host.port("eth0").mac
    wait_until(lambda: mac in lab.client.namespace.run("ip", "neigh", "show", VIP4), 10, "the client has the MAC of the master")


def test_a_survivor_does_not_take_its_own_reflected_answers_for_a_second_master(lab):
    fields = {"advert_interface": CABLE, "ignore_carrier": True, **CALM}
    lab.plug_in(lab["a"], lab.segment("second"), "eth1", "fd78::1/64")
    groups = [group(**fields), group("six", 2, interface="eth1", addresses=["fd78::100"], **fields)]
    for interface in ("eth0", "eth1"):
        lab.reflect(lab["a"], interface)
    survivor = Sidecar(lab, lab["a"], groups).start()
    survivor.request("resign")
    for name in ("web", "six"):
        survivor.wait_state("BACKUP", name=name)
    lab.unplug(survivor.host, CABLE)
    survivor.wait_for(lambda status: "no carrier" in " ".join(status["warnings"]), "is cut off")
    survivor.request("undemote")
    before = [survivor.wait_state("MASTER", name=name)["transitions"] for name in ("web", "six")]
    stays([survivor], ["MASTER"], 3)
    assert [status["transitions"] for status in survivor.status()["groups"]] == before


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


def test_a_group_runs_on_a_tunnel_with_unicast_adverts(lab: Lab, tunnel: str) -> None:
    fields: dict[str, Any] = {"interface": tunnel, "addresses": ["10.88.0.100"], "mac_address": "Auto"}
    sidecars = []
    for number, name in enumerate("ab"):
        peers = {"mode": "Unicast", "addresses": [f"10.88.0.{2 - number}"]}
        sidecars.append(Sidecar(lab, lab[name], [group(advskew=100 * number, peers=peers, **fields)]).start())
    master, backup = sidecars
    wait_master(master, backup)
    backup.host.namespace.run("ping", "-c1", "-W1", "10.88.0.100")
    assert master.group()["warnings"] == []
    master.kill()
    wait_master(backup)
    master.host.namespace.run("ping", "-c1", "-W1", "10.88.0.100")


def test_a_tunnel_needs_unicast_adverts_and_no_virtual_mac(lab: Lab, tunnel: str) -> None:
    member = Sidecar(lab, lab["a"], [group(interface=tunnel, addresses=["10.88.0.100"])]).start()
    changes = 'list the other members in `peers` with mode = "Unicast" and set mac_address = "Interface"'
    assert member.group()["warnings"] == [f"vpn0 is a tunnel and has no MAC address: {changes}, or name another interface"]
