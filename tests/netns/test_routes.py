"""Routes and rules follow the addresses.

The network has two gateways with one public address, their provider's router, and a host beyond it.
"""

import socket
from collections.abc import Callable
from typing import Any

import pytest

from lab.hosts.namespace import wait_until
from lab.hosts.network import Host, Lab
from lab.hosts.sidecar import NO_RETURN, STEADY, Sidecar, group, hand_over, wait_master

pytestmark = [pytest.mark.needs("netns"), pytest.mark.slow]

PUBLIC, SUBNET, PROVIDER = "198.51.100.10", "198.51.100.8/29", "198.51.100.9"
FAR = "203.0.113.5"
WAN: dict[str, Any] = {"name": "wan", "interface": "eth1", "addresses": [f"{PUBLIC}/29"]}
RESTORED_S = 15.0


def routing(host: Host) -> str:
    """Everything that decides about packets which the host sends, except the table of its own addresses."""
    tables = [
        ["route", "show", "table", "main"],
        ["route", "show", "table", "100"],
        ["-6", "route"],
        ["rule"],
        ["-6", "rule"],
    ]
    return "\n".join(host.namespace.run("ip", *words, check=False) for words in tables).replace(" linkdown", "")


def internet(lab: Lab) -> Host:
    """Connect a and b to the provider c, without an address there.

    Each of them is the other's way out while it is a backup.
    """
    wan, beyond = lab.segment("wan"), lab.segment("beyond")
    far = lab.host("far")
    lab.plug_in(lab["c"], wan, "eth1", f"{PROVIDER}/29")
    lab.plug_in(lab["c"], beyond, "eth2", "203.0.113.1/24")
    lab.plug_in(far, beyond, "eth0", f"{FAR}/24")
    far.namespace.ip("route add default via 203.0.113.1")
    lab["c"].namespace.sysctl("net.ipv4.ip_forward", 1)
    for name, other in (("a", "b"), ("b", "a")):
        host = lab[name]
        lab.plug_in(host, wan, "eth1")
        host.namespace.sysctl("net.ipv4.ip_forward", 1)
        host.namespace.ip(f"route add default via {lab[other].address()}")
        chain = 'type nat hook postrouting priority 100; oifname != "eth0" masquerade;'
        host.namespace.run("nft", f"table ip nat {{ chain out {{ {chain} }}; }}")
    return far


def source_at(far: Host, host: Host) -> str:
    """The address from which ``far`` sees a connection of ``host``, whose program has not chosen one."""
    with (
        far.namespace.socket(socket.AF_INET, socket.SOCK_STREAM) as server,
        host.namespace.socket(socket.AF_INET, socket.SOCK_STREAM) as one,
    ):
        server.bind((FAR, 0))
        server.listen()
        server.settimeout(5)
        one.settimeout(5)
        one.connect(server.getsockname())
        accepted, (source, _) = server.accept()
        accepted.close()
        return str(source)


def test_routes_of_a_killed_master_are_removed_although_the_configuration_has_changed(lab):
    """keepalived 2.0 gives its routes and rules the same protocol number, and they have to stay."""
    host = lab["a"]
    host.namespace.ip(
        "route add 198.18.0.0/24 via 10.77.0.3 table 100 proto 112", "rule add to 198.18.0.0/24 lookup 100 protocol 112"
    )
    before = routing(host)
    routes = ["203.0.113.0/24 via 10.77.0.2 table 100", "2001:db8::/64"]
    member = Sidecar(
        lab, host, [group(virtual_mac=False, routes=routes, rules=["to 203.0.113.0/24 lookup 100"], **STEADY)]
    ).start()
    member.wait_state("MASTER")
    assert routing(host).count("198.18.0.0/24") == 2
    wait_until(lambda: routing(host).count("proto 112") == 5, 15, "the master has its routes and its rule")
    Sidecar(lab, host, [], name="other", probe_port=9113, metrics_address="").start().stop()
    assert routing(host).count("proto 112") == 5, "another sidecar leaves them alone"
    wait_until((member.state_dir / "routes").exists, 15, "a thread has recorded the routes")
    member.kill_all()
    member.configure([])
    member.start()
    wait_until(lambda: routing(host) == before, 15, "only those of the host are left")


def leaves_nothing(member: Sidecar, before: str) -> Callable[[], bool]:
    return lambda: routing(member.host) == before


@pytest.mark.parametrize("virtual_mac", [True, False], ids=["virtual-mac", "interface-mac"])
@pytest.mark.acceptance
def test_two_gateways_share_one_public_address(lab: Lab, virtual_mac: bool) -> None:
    """Whoever is master reaches the internet by the address.

    The other one goes out through the master, by its own unchanged routes.
    """
    far = internet(lab)
    routes = [f"default via {PROVIDER} src {PUBLIC}", f"10.9.0.0/16 via {PROVIDER} table 100"]
    fields = WAN | NO_RETURN | {"routes": routes, "rules": [f"from {PUBLIC} table 100"], "virtual_mac": virtual_mac}
    if virtual_mac:  # the provider accepts no other MAC for the address
        strange = f"ether saddr != 00:00:5e:00:01:01 ip saddr {PUBLIC} drop"
        lab["c"].namespace.run(
            "nft", f"table ip one {{ chain mac {{ type filter hook prerouting priority 0; {strange}; }}; }}"
        )
    own = {name: routing(lab[name]) for name in "ab"}
    a, b = (Sidecar(lab, lab[name], [group(**fields, advskew=skew, **STEADY)]) for name, skew in (("a", 0), ("b", 50)))

    def serves(master: Sidecar, backup: Sidecar) -> None:
        wait_master(master, backup)
        wait_until(
            leaves_nothing(backup, own[backup.host.name]), 15, f"{backup.host.name} has its own routes and rules again"
        )
        assert source_at(far, master.host) == source_at(far, backup.host) == PUBLIC
        assert f"from {PUBLIC} lookup 100" in routing(master.host)
        far.namespace.run("ping", "-c1", "-w15", PUBLIC)

    a.start().wait_state("MASTER")
    b.start()
    serves(a, b)
    hand_over(a, b)
    serves(b, a)
    b.crash()
    serves(a, b.wait_ready())
    lab.unplug(a.host, "eth1")
    b.wait_state("MASTER")
    wait_until(leaves_nothing(a, own["a"]), 15, "a has its own routes and rules again")
    lab.plug(a.host, "eth1")
    serves(b, a)
    b.kill_all()
    a.wait_state("MASTER")
    serves(a, b.start())
    assert a.stop() == 0
    assert routing(a.host) == own["a"]


@pytest.mark.parametrize("virtual_mac", [True, False], ids=["virtual-mac", "interface-mac"])
@pytest.mark.acceptance
def test_the_routes_stay_when_a_reload_brings_another_address(lab: Lab, virtual_mac: bool) -> None:
    """The kernel removes them together with the only address of the interface, and reports nothing."""
    far, a = internet(lab), lab["a"]

    def groups(address: str) -> list[dict[str, Any]]:
        route = f"default via {PROVIDER} src {address}"
        return [group(**WAN | {"addresses": [f"{address}/29"], "routes": [route]}, virtual_mac=virtual_mac)]

    member = Sidecar(lab, a, groups(PUBLIC)).start()
    member.wait_state("MASTER")
    for address in ("198.51.100.11", "198.51.100.12"):
        member.configure(groups(address))
        member.request("reload")
        wait_until(lambda address=address: f"src {address}" in routing(a), 10, "the probes have ended")
        assert member.group()["transitions"] == 2
        assert source_at(far, a) == address
        assert routing(a).count(f"default via {PROVIDER}") == 1


def test_routes_come_and_go_without_the_addresses(lab: Lab) -> None:
    """After a reload, when another program removes one, and when the kernel refuses one."""
    a = lab["a"]
    fields: dict[str, Any] = {
        "addresses": ["10.77.0.100/24", "fd77::64/64"],
        "routes": ["10.8.0.0/16 via 10.77.0.3", "fd08::/64 via fe80::3", "fd09::/64 via fd77::3 src fd77::64"],
        "rules": ["from 10.77.0.100 table 100"],
    }
    own = routing(a).splitlines()[0]
    member = Sidecar(lab, a, [group(**fields, **STEADY)]).start()
    member.wait_state("MASTER")
    assert own in routing(a)
    assert "10.77.0.0/24 dev carp" not in routing(a)  # the host has an address of its own in the subnet
    assert "fd08::/64 via fe80::3 dev carp" in routing(a)
    assert "fd09::/64 via fd77::3 dev eth0 proto 112 src fd77::64" in routing(a)  # the kernel refuses it on the macvlan

    before = routing(a)
    a.namespace.run("ip", "route", "flush", "proto", "112")
    a.namespace.run("ip", "rule", "del", "from", "10.77.0.100")
    wait_until(lambda: routing(a) == before, RESTORED_S, "everything is back that systemd-networkd may remove")

    transitions = member.group()["transitions"]
    changes = lab.directory / "changes"
    a.namespace.start(["ip", "monitor", "address"], changes)
    refused, missing = "10.9.0.0/16 via 10.99.0.1 dev eth1", "10.10.0.0/16 dev wg0"
    lab.plug_in(a, lab.segment("other"), "eth1", "10.66.0.1/24")
    member.configure([group(**fields | {"routes": ["10.8.0.0/16 via 10.77.0.2", refused, missing]}, **STEADY)])
    member.request("reload")
    status = member.wait_for(
        lambda one: any(refused in warning for warning in one["warnings"]), "names the refused route"
    )
    assert (status["state"], status["transitions"]) == ("MASTER", transitions)
    assert "Deleted" not in changes.read_text()
    assert "10.8.0.0/16 via 10.77.0.2" in routing(a)
    assert "via 10.77.0.3" not in routing(a)
    assert "fd08::" not in routing(a)
    member.wait_logged(refused)
    assert member.log().count(refused) == 1

    a.namespace.ip("addr add 10.99.0.2/24 dev eth1", "link add wg0 type veth peer name wg1", "link set wg0 up")
    member.wait_for(lambda one: not one["warnings"], "has all routes", RESTORED_S)
    assert "10.10.0.0/16 dev wg0" in routing(a)
    assert member.stop() == 0
    assert "proto 112" not in routing(a)


def test_a_rule_of_two_groups_stays_until_both_have_left(lab: Lab) -> None:
    common: dict[str, Any] = {"rules": ["from 10.9.0.0/16 table 100"]}
    groups = [group("one", 1, **common, **STEADY), group("two", 2, addresses=["10.77.0.101"], **common, **STEADY)]
    a, b = (Sidecar(lab, lab[name], groups) for name in "ab")
    for member, state in ((a, "MASTER"), (b, "BACKUP")):
        member.start()
        for one in groups:
            member.wait_state(state, name=one["name"])
    hand_over(a, b, "one")
    assert "from 10.9.0.0/16 lookup 100" in routing(a.host)
    hand_over(a, b, "two")
    wait_until(lambda: "from 10.9.0.0/16" not in routing(a.host), 15, "the rule is gone")
