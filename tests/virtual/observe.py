"""Reads what a simulated host has logged and sent, and supplies the groups of an operator and a foreign router."""

import json
from dataclasses import replace

from carp_common.kernel.frames import GROUP_MAC_IPV4, PROTOCOL_CARP, ipv4_frame
from carp_protocol.packets.poll import is_poll_untrusted
from lab.traffic.attacker import sum_of
from virtual import host as host_module


def logged(host, text):
    """The level and the group of each line of the log that contains the text."""
    lines = map(json.loads, host.logs)
    return [(line["level"], line.get("group")) for line in lines if text in line["msg"]]


def warns(host, text, name=None):
    return any(text in warning for warning in host.group(name)["warnings"])


def demotions(host, name=None):
    return {reason["name"]: reason["amount"] for reason in host.group(name)["demotion"]["reasons"]}


def unicast_adverts(host, since):
    """The CARP packets over IPv4 that the host has sent to a single MAC, without polls and their answers."""
    frames = [frame for at, port, frame in host.port().segment.frames if port is host.port() and at >= since]
    return [
        frame
        for frame in frames
        if frame[12:14] == b"\x08\x00"
        and frame[23] == PROTOCOL_CARP
        and not frame[0] & 1
        and not is_poll_untrusted(frame[34:])
    ]


def advertise_vrrp(world):
    """Let the client send the advert of a VRRP router with the ID 1."""
    packet = bytes([0x21, 1, 100, 1, 0, 1, 0, 0, 10, 77, 0, 99]) + bytes(8)
    packet = packet[:6] + sum_of(packet) + packet[8:]
    ends = GROUP_MAC_IPV4, bytes.fromhex("02000000c801")
    world.client().port.send(ipv4_frame(ends, "10.77.0.200", "224.0.0.18", PROTOCOL_CARP, packet))


def use_groups_of_operator(monkeypatch):
    """From now on, sidecars start as if an agent had written their groups."""
    load = host_module.load

    def load_from_operator(path):
        config = load(path)
        return replace(config, groups=tuple(replace(group, is_from_operator=True) for group in config.groups))

    monkeypatch.setattr(host_module, "load", load_from_operator)
