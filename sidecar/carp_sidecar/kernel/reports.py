"""Reads what the kernel reports about links and addresses (rtnetlink). No IO.

A takeover causes a report for each address, and a host may have thousands. pyroute2 decodes every attribute of a message, and takes ten
times as long as reading the few that matter here.
"""

__all__ = [
    "DECODE_ERRORS",
    "DELADDR",
    "DELLINK",
    "NEWADDR",
    "NEWLINK",
    "address_of",
    "destination_of",
    "kind_of",
    "link_of",
    "settings_index_of",
]

import socket
import struct
from ipaddress import IPv4Network, IPv6Network, ip_network

from carp_common.kernel import netlink
from carp_sidecar.kernel.links import Address, Link
from carp_sidecar.kernel.requests import PROTOCOL_CARP, Sysctl

DECODE_ERRORS = (struct.error, LookupError, ValueError)
"""What these functions raise for a message that is too short, or lacks something."""

NEWLINK, DELLINK, NEWADDR, DELADDR = 16, 17, 20, 21  # linux/rtnetlink.h

_LINK = struct.Struct("=16x4xiI4x")
_ADDRESS = struct.Struct("=16xBBBxI")
_ROUTE = struct.Struct("=16xBB3xBxB4x")
_RTA_DST, _RTN_UNICAST = 1, 1  # linux/rtnetlink.h
_NUMBER = struct.Struct("=i")
_NETCONF_SIZE, _NETCONFA_IFINDEX = 20, 1  # linux/netconf.h

# linux/if_link.h
_IFLA_ADDRESS, _IFLA_IFNAME, _IFLA_MTU, _IFLA_LINK, _IFLA_MASTER, _IFLA_WIRELESS = (
    1,
    3,
    4,
    5,
    10,
    11,
)
_IFLA_LINKINFO, _IFLA_IFALIAS, _IFLA_AF_SPEC = 18, 20, 26
_IFLA_INFO_KIND, _IFLA_INFO_SLAVE_KIND, _IFLA_INET_CONF = 1, 4, 1
_PORTS = ("bridge", "bond", "team")

_IFA_ADDRESS, _IFA_LOCAL, _IFA_FLAGS, _IFA_PROTO = 1, 2, 8, 11  # linux/if_addr.h
_VERSIONS = {socket.AF_INET: 4, socket.AF_INET6: 6}

_IFF_UP, _IFF_RUNNING, _IFF_LOWER_UP = 0x1, 0x40, 0x10000  # linux/if.h
_RUNNING = _IFF_UP | _IFF_RUNNING | _IFF_LOWER_UP


def kind_of(message: bytes) -> int:
    """NEWLINK, DELADDR and so on."""
    size, kind, *_ = netlink.HEADER.unpack_from(message)
    if size != len(message):
        raise ValueError(f"it has {len(message)} of {size} bytes")
    return int(kind)


def link_of(message: bytes) -> Link | None:
    """None for an event of a radio, such as a finished scan. That has the name of the link, and nothing else of it."""
    index, flags = _LINK.unpack_from(message)
    found = _attributes(message, _LINK.size)
    if _IFLA_WIRELESS in found:
        return None
    kinds = _nested(found, _IFLA_LINKINFO)
    master, kind_of_port = (
        _number(found, _IFLA_MASTER),
        _text(kinds.get(_IFLA_INFO_SLAVE_KIND, b"")),
    )
    settings = _nested(_nested(found, _IFLA_AF_SPEC), socket.AF_INET).get(_IFLA_INET_CONF, b"")
    return Link(
        index=index,
        name=_text(found[_IFLA_IFNAME]),
        mac=found.get(_IFLA_ADDRESS, b"").hex(":"),
        mtu=_NUMBER.unpack(found[_IFLA_MTU])[
            0
        ],  # Every whole description has it, so a partial one never replaces what we know.
        kind=_text(kinds.get(_IFLA_INFO_KIND, b"")),
        alias=_text(found.get(_IFLA_IFALIAS, b"")),
        parent=_number(found, _IFLA_LINK),
        port_of=master if kind_of_port in _PORTS else None,
        is_switch_port=kind_of_port == "openvswitch",
        vrf=master if kind_of_port == "vrf" else None,
        arp_ignore=_setting(settings, Sysctl.ARP_IGNORE),
        arp_announce=_setting(settings, Sysctl.ARP_ANNOUNCE),
        up=bool(flags & _IFF_UP),
        running=flags & _RUNNING == _RUNNING,
    )


def address_of(message: bytes) -> Address | None:
    """None for an address that is neither IPv4 nor IPv6."""
    family, prefix, flags, index = _ADDRESS.unpack_from(message)
    if family not in _VERSIONS:
        return None
    found = _attributes(message, _ADDRESS.size)
    packed = found.get(_IFA_LOCAL) or found[_IFA_ADDRESS]
    if prefix > 8 * len(packed):
        raise ValueError(f"the prefix length is {prefix}")
    return Address(
        index=index,
        address=socket.inet_ntop(family, packed),
        prefix=prefix,
        family=_VERSIONS[family],
        flags=_number(found, _IFA_FLAGS) or flags,
        protocol=found.get(_IFA_PROTO, b"\0")[0],
        has_peer=found.get(_IFA_ADDRESS, packed) != packed,
    )


def destination_of(message: bytes) -> IPv4Network | IPv6Network | None:
    """Where a route leads. None for a route of a sidecar, and for one that leads to no other host."""
    family, prefix, protocol, kind = _ROUTE.unpack_from(message)
    if kind != _RTN_UNICAST or protocol == PROTOCOL_CARP:
        return None
    anywhere = bytes(4 if family == socket.AF_INET else 16)
    return ip_network(
        (_attributes(message, _ROUTE.size).get(_RTA_DST, anywhere), prefix), strict=False
    )


def settings_index_of(message: bytes) -> int:
    """The interface whose settings have changed. Negative numbers stand for "all" and "default"."""
    return int(_NUMBER.unpack(_attributes(message, _NETCONF_SIZE)[_NETCONFA_IFINDEX])[0])


def _attributes(data: bytes, place: int) -> dict[int, bytes]:
    return dict(netlink.attributes(data[place:], strict=True))


def _nested(attributes: dict[int, bytes], kind: int) -> dict[int, bytes]:
    return _attributes(attributes.get(kind, b""), 0)


def _number(attributes: dict[int, bytes], kind: int) -> int | None:
    return _NUMBER.unpack(attributes[kind])[0] if kind in attributes else None


def _setting(settings: bytes, name: Sysctl) -> int:
    return _NUMBER.unpack_from(settings, _NUMBER.size * (name - 1))[0] if settings else 0


def _text(value: bytes) -> str:
    """The kernel accepts any bytes in names and descriptions. Logs, JSON and metrics need text."""
    return value.partition(b"\0")[0].decode(errors="backslashreplace")
