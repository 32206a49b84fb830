"""Records keepalived-vrrp.pcap from a real keepalived in a namespace.

As root, in tests: ``python -m vectors.capture_vrrp``.
"""

import struct

from lab.hosts.namespace import wait_until
from lab.hosts.network import Lab
from lab.hosts.peers import Keepalived
from lab.traffic.capture import SNAPLEN, Capture
from vectors.pcap import VECTORS

KINDS = [
    ("version 2", "10.78.{}.{}"),
    ("version 2\nauthentication {\nauth_type PASS\nauth_pass vectors\n}", "10.78.{}.{}"),
    ("version 3", "10.78.{}.{}"),
    ("version 3", "fe80::{}:{}"),
]
ADDRESS_COUNTS = (1, 2, 4)


def instances():
    vrid = 0
    for settings, address in KINDS:
        for count in ADDRESS_COUNTS:
            vrid += 1
            addresses = "\n".join(address.format(vrid, number + 1) for number in range(count))
            head = f"vrrp_instance v{vrid} {{\ninterface eth0\nvirtual_router_id {vrid}\n"
            yield f"{head}{settings}\nvirtual_ipaddress {{\n{addresses}\n}}\n}}\n"


def adverts(wire):
    """One frame for each VRID and priority. A master that stops sends priority 0."""
    found = {}
    for frame in wire.frames():
        if frame.ethertype == 0x0800 and frame.data[23] == 112:
            found[frame.data[35:37]] = frame.data
        elif frame.ethertype == 0x86DD and frame.data[20] == 112:
            found[frame.data[55:57]] = frame.data
    return [found[key] for key in sorted(found)]


def main():
    blocks = list(instances())
    with Lab.simple(2) as lab, Capture(lab["b"].namespace, "eth0") as wire:
        keepalived = Keepalived(lab["a"], lab.directory)
        keepalived.configure("".join(blocks))
        keepalived.start()
        wait_until(lambda: len(adverts(wire)) == len(blocks), 30, "all instances send adverts")
        keepalived.stop()
        wait_until(lambda: len(adverts(wire)) == 2 * len(blocks), 30, "all instances resign")
        records = [struct.pack("<IIII", 0, 0, len(frame), len(frame)) + frame for frame in adverts(wire)]
    header = struct.pack("<IHHiIII", 0xA1B2C3D4, 2, 4, 0, 0, SNAPLEN, 1)
    (VECTORS / "keepalived-vrrp.pcap").write_bytes(header + b"".join(records))


if __name__ == "__main__":
    main()
