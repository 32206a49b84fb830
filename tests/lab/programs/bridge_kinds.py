"""Runs on Debian's kernel in QEMU: virtual MACs on bridges with VLANs, and on two bridges of one host.

It prints one line of JSON for each check, with the problem that it has found.
"""

import json
import traceback

from lab.hosts import bridges, saved_rules
from lab.hosts.bridges import WAIT_S, add_guest, assert_private, forget_learned_macs
from lab.hosts.network import Lab
from lab.hosts.sidecar import STEADY, VIP4, Sidecar, group, hand_over, wait_master

OTHER_VIP = "10.78.0.100"


def _check_two_networks(lab, interface, guests, other_guests):
    """Two groups have the same VHID. Each network has a client and an observer on a, and the same on b."""
    groups = [
        group("web", interface="vmbr0", **STEADY),
        group("other", interface=interface, addresses=[OTHER_VIP], **STEADY),
    ]
    a, b = (Sidecar(lab, lab[name], groups) for name in "ab")
    a.start()
    for name in "web", "other":
        a.wait_state("MASTER", WAIT_S, name)
    b.start()
    for name in "web", "other":
        b.wait_for(lambda status: status["master"], "hears the master", WAIT_S, name)
        wait_master(a, b, name=name)

    def assert_served_by(web, other):
        for master, by_host, address in (web, guests, VIP4), (other, other_guests, OTHER_VIP):
            forget_learned_macs(lab[master])
            clients = [client for client, _ in by_host.values()]
            assert_private(lab[master], clients, by_host[master][1], [address])

    with bridges.serving(lab["a"], lab["b"]):
        assert_served_by("a", "a")
        hand_over(a, b, "other")
        assert_served_by("a", "b")
        hand_over(a, b, "web")
        hand_over(b, a, "other")
        assert_served_by("b", "a")
    saved_rules.boot_with_rules_of(lab, lab["a"])


def _guests(lab, first, **where):
    numbers = {"a": (first, first + 1), "b": (first + 2, first + 3)}
    return {name: [add_guest(lab, lab[name], number, **where) for number in two] for name, two in numbers.items()}


def vlan_aware_bridge():
    """The second group is on vmbr0.7. The uplink has that VLAN tagged, and the ports of the guests untagged."""
    with Lab.simple(2) as lab:
        lab.switch.ip("link set br-lan type bridge vlan_filtering 1")
        for number, name in enumerate("ab", 1):
            lab.switch.run("bridge", "vlan", "add", "dev", lab[name].port().device, "vid", "7")
            bridges.add_bridge(lab[name], options="vlan_filtering 1")
            bridges.drop_invalid(lab[name])
            lab[name].namespace.run(
                "bridge", "-batch", "-", stdin="vlan add dev eth0 vid 7\nvlan add dev vmbr0 vid 7 self\n"
            )
            lab[name].namespace.ip(
                "link add vmbr0.7 link vmbr0 up type vlan id 7", f"address add 10.78.0.{number}/24 dev vmbr0.7"
            )
        guests, other_guests = _guests(lab, 101), _guests(lab, 111, subnet="10.78.0")
        for name, number in zip("aabb", range(111, 115), strict=True):
            commands = f"vlan del dev tap{number} vid 1\nvlan add dev tap{number} vid 7 pvid untagged\n"
            lab[name].namespace.run("bridge", "-batch", "-", stdin=commands)
        _check_two_networks(lab, "vmbr0.7", guests, other_guests)


def two_bridges():
    with Lab.simple(2) as lab:
        other = lab.segment("other")
        for number, name in enumerate("ab", 1):
            lab.plug_in(lab[name], other, "eth1", f"10.78.0.{number}/24")
            bridges.add_bridge(lab[name])
            bridges.add_bridge(lab[name], "vmbr1", "eth1")
            bridges.drop_invalid(lab[name])
        _check_two_networks(lab, "vmbr1", _guests(lab, 101), _guests(lab, 111, bridge="vmbr1", subnet="10.78.0"))


CHECKS = vlan_aware_bridge, two_bridges


def main():
    with Lab() as lab:  # This rule makes the kernel load br_netfilter.
        lab.host("any").namespace.run("iptables-nft", "-A", "FORWARD", "-m", "physdev", "--physdev-is-bridged")
    for check in CHECKS:
        problem = ""
        try:
            check()
        except Exception:  # noqa: BLE001  the next check should run too
            problem = traceback.format_exc()
        print(json.dumps({"check": check.__name__, "problem": problem}), flush=True)


if __name__ == "__main__":
    main()
