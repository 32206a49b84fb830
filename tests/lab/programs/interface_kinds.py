"""Runs inside ``lab.machines.debian_kernel``: one group on each kind of interface.

The master dies, and every address has to answer from the backup.

Prints a line of JSON for each kind: its name, and what went wrong if anything did.
"""

import base64
import json
from functools import partial
from typing import Any

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from pyroute2 import WireGuard

from lab.hosts.namespace import LabError
from lab.hosts.network import Host, Lab
from lab.hosts.sidecar import CALM, Sidecar, group

KINDS: dict[str, tuple[str, list[str], dict[str, Any]]] = {
    "bond": (
        "bond1",
        [
            "link add bond1 type bond mode active-backup miimon 100",
            "link set {port} down",
            "link set {port} master bond1",
        ],
        {},
    ),
    "vlan": ("vlan2", ["link add link {port} name vlan2 type vlan id 7"], {}),
    "bridge": ("bridge3", ["link add bridge3 type bridge", "link set {port} master bridge3"], {}),
    "vrf": ("eth4", ["link add vrf4 type vrf table 4", "link set vrf4 up", "link set {port} master vrf4"], {}),
    "wireguard": ("wg5", ["link add wg5 type wireguard"], {"mac_address": "Interface"}),
    "late-vrf": ("eth6", ["link add vrf6 type vrf table 6", "link set vrf6 up"], {}),
}
"""The interface of the group, how it is made on the plug ``port``, and further settings of the group."""
LATE = "link set eth6 master vrf6"
"""As on a host whose network is configured after the sidecar has started."""
LIMIT_S = 30.0


def link_wireguard(hosts: list[Host], device: str, number: int) -> None:
    """Each of the two accepts the whole network of the group from the other."""
    keys = [X25519PrivateKey.generate() for _ in hosts]
    for own, (host, key) in enumerate(zip(hosts, keys, strict=True)):
        peer = {
            "public_key": base64.b64encode(keys[1 - own].public_key().public_bytes_raw()).decode(),
            "endpoint_addr": f"10.90.{number}.{2 - own}",
            "endpoint_port": 51820,
            "allowed_ips": [f"10.{number}.0.0/24"],
        }
        host.namespace.call(partial(_configure, device, base64.b64encode(key.private_bytes_raw()).decode(), peer))


def _configure(device: str, key: str, peer: dict[str, Any]) -> None:
    with WireGuard() as wireguard:
        wireguard.set(device, private_key=key, listen_port=51820, peer=peer)


def settle(name: str, first: Sidecar, second: Sidecar) -> str:
    """Wait until the first one is master and the second one its backup. Returns what is wrong."""
    try:
        first.wait_state("MASTER", LIMIT_S, name)
        second.wait_for(lambda one: one["master"] and not one["master"]["local"], "hears the master", LIMIT_S, name)
    except LabError as error:
        return str(error)
    return ""


def check(number: int, name: str, dead: Sidecar, successor: Sidecar) -> str:
    """What is wrong with the group after the death of its master; empty if nothing is."""
    try:
        successor.wait_state("MASTER", LIMIT_S, name)
        source = ["-I", f"vrf{number}"] if "vrf" in name else []
        dead.host.namespace.run("ping", "-c3", "-i0.2", "-W1", *source, f"10.{number}.0.100")
    except LabError as error:
        return str(error)
    return ""


def main() -> None:
    with Lab() as lab:
        hosts = [lab.host("a"), lab.host("b")]
        groups: list[list[dict[str, Any]]] = [[], []]
        for number, (name, (device, lines, settings)) in enumerate(KINDS.items(), 1):
            segment, port = lab.segment(name), f"eth{number}"
            for own, host in enumerate(hosts):
                lab.plug_in(host, segment, port, *([f"10.90.{number}.{own + 1}/24"] if name == "wireguard" else []))
                address = f"addr add 10.{number}.0.{own + 1}/24 dev {device}"
                host.namespace.ip(
                    *(line.format(port=port) for line in lines), f"link set {port} up", f"link set {device} up", address
                )
                peers = {"mode": "Unicast", "addresses": [f"10.{number}.0.{2 - own}"]}
                fields: dict[str, Any] = {
                    "interface": device,
                    "addresses": [f"10.{number}.0.100"],
                    "advskew": 100 * own,
                }
                groups[own].append(
                    group(name, number, **CALM | fields | settings | ({"peers": peers} if name == "wireguard" else {}))
                )
            if name == "wireguard":
                link_wireguard(hosts, device, number)
        first, second = (Sidecar(lab, host, own) for host, own in zip(hosts, groups, strict=True))
        first.start()
        for name in KINDS:
            first.wait_state("MASTER", LIMIT_S, name)
        second.start()
        problems = {name: settle(name, first, second) for name in KINDS}
        for host in hosts:
            host.namespace.ip(LATE)
        problems["late-vrf"] = problems["late-vrf"] or settle("late-vrf", first, second)
        first.kill()
        for number, name in enumerate(KINDS, 1):
            print(
                json.dumps({"kind": name, "problem": problems[name] or check(number, name, first, second)}), flush=True
            )


if __name__ == "__main__":
    main()
