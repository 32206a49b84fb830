"""Faults that are everyday work on a host: what administrators, network managers and container runtimes change."""

import socket
import struct
from collections.abc import Callable

from chaos.plan import RESET_SYSCTLS, pick
from lab.hosts.network import Host

Undo = Callable[[], None]
_DESCRIPTIONS = (r"B\374ro", r"kubecarp:/var/lib/kubecarp:0,0:web", r"two\nlines")
_PODS = 20
_RTM_NEWLINK = 16
_RTMGRP_LINK = 1
_IFLA_IFNAME = 3


def _shell(host: Host, script: str) -> None:
    host.namespace.run("sh", "-ec", script)


def _description(host: Host, strength: float) -> Undo:
    _shell(host, f"ip link set eth0 alias \"$(printf '{pick(_DESCRIPTIONS, strength)}')\"")
    return lambda: _shell(host, "ip link set eth0 alias ''")


def _forged_report(host: Host, _: float) -> Undo:
    """Tell the listeners in the host's namespace that its link is down. The sidecar must believe only the kernel."""

    def report() -> None:
        body = struct.pack("=BxHiII", socket.AF_UNSPEC, 1, socket.if_nametoindex("eth0"), 0, 0)
        body += struct.pack("=HH8s", 9, _IFLA_IFNAME, b"eth0")
        with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as netlink:
            netlink.sendto(struct.pack("=IHHII", 16 + len(body), _RTM_NEWLINK, 0, 0, 0) + body, (0, _RTMGRP_LINK))

    host.namespace.call(report)
    return lambda: host.namespace.call(report)


def _pods(host: Host, _: float) -> Undo:
    commands = ["link add cni0 up group 7 type bridge", "addr add 10.244.0.1/24 dev cni0"]
    for number in range(2, 2 + _PODS):
        commands += [
            f"link add veth{number} up group 7 master cni0 type veth peer name inside{number}",
            f"link set inside{number} up",
            f"route add 10.244.1.{number} dev cni0",
        ]
    host.namespace.run("ip", "-batch", "-", stdin="\n".join(commands) + "\n")
    return lambda: _shell(host, "ip link del group 7")


def _sysctls(host: Host, strength: float) -> Undo:
    name, value = pick(RESET_SYSCTLS, strength).split("=")
    _shell(host, f"cd /proc/sys/net/ipv4/conf; for link in eth0 carp*; do echo {value} > $link/{name} || true; done")
    return lambda: _shell(host, "cd /proc/sys/net/ipv4/conf/eth0; echo 0 > forwarding; echo 0 > rp_filter")


def _no_arp(host: Host, _: float) -> Undo:
    host.namespace.sysctl("net.ipv4.conf.all.arp_ignore", 8)
    return lambda: host.namespace.sysctl("net.ipv4.conf.all.arp_ignore", 0)


def _bridge(host: Host, _: float) -> Undo:
    """The kernel refuses this while the interface has a device with a virtual MAC.

    Then only the empty bridge comes and goes.
    """
    own = f"{host.address()}/24"
    _shell(host, f"ip link add br0 address {host.port().mac} up type bridge")
    _shell(host, f"if ip link set eth0 master br0; then ip addr add {own} dev br0; ip addr del {own} dev eth0; fi")
    return lambda: _shell(host, f"ip link del br0; ip addr replace {own} dev eth0")


def _own_address(host: Host, _: float) -> Undo:
    _shell(host, f"ip addr del {host.address()}/24 dev eth0")
    return lambda: _shell(host, f"ip addr add {host.address()}/24 dev eth0")


def _mac(host: Host, _: float) -> Undo:
    _shell(host, f"ip link set eth0 address 06{host.port().mac[2:]}")
    return lambda: _shell(host, f"ip link set eth0 address {host.port().mac}")


def _ruleset(host: Host, _: float) -> Undo:
    _shell(host, "nft flush ruleset")
    return lambda: None


CHANGES: dict[str, Callable[[Host, float], Undo]] = {
    "description": _description,
    "forged-report": _forged_report,
    "pods": _pods,
    "sysctls": _sysctls,
    "no-arp": _no_arp,
    "bridge": _bridge,
    "own-address": _own_address,
    "mac": _mac,
    "ruleset": _ruleset,
}
"""Each gets the host and the strength of the fault."""
