"""Starts groups behind a gateway, and counts their ARP frames."""

from ipaddress import ip_address

from lab.hosts.arp_limit import busiest_second
from lab.hosts.sidecar import VIP4, group
from virtual.client import OWN_ADDRESS

ARP = b"\x08\x06"


def addresses(count):
    first = ip_address(VIP4 if count < 100 else "10.77.1.1")
    return [str(first + number) for number in range(count)]


def in_groups(groups, count, mac):
    """Groups whose addresses need no first claim, which has probes of its own."""
    fields = {"mac_address": mac, "take_used_addresses": True}
    return [
        group(name=f"g{number}", vhid=number + 1, addresses=addresses(count)[number::groups], **fields)
        for number in range(groups)
    ]


def start(world, members, groups):
    """Start hosts whose default gateway is the client, and wait until their first bursts are over."""
    hosts = world.add_hosts(members)
    for place, host in enumerate(hosts):
        host.kernel.default_routes.add("eth0")
        host.kernel.gateway = OWN_ADDRESS
        host.configure(*(one | {"advskew": place * 40} for one in groups))
    world.start_in_order(*hosts)
    world.run(5)
    return hosts


def most_frames(world, since):
    return max(
        busiest_second(
            [at for at, port, frame in world.lan.frames if at >= since and port is host.port() and frame[12:14] == ARP]
        )
        for host in world.hosts
    )
