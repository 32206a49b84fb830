"""Decodes the kernel's rtnetlink messages about links and addresses. It does no I/O.

We decode them by hand for speed. A failover causes one notification for each virtual IP, and a host
may have thousands. pyroute2 decodes every attribute of a message, which takes ten times as long as
reading the few that we need.
"""

import socket
import struct

from carp_common.kernel import netlink
from carp_sidecar.kernel.links import Address, Link
from carp_sidecar.kernel.requests import METRIC_CARP, PROTOCOL_CARP, Sysctl

DECODE_ERRORS = (struct.error, LookupError, ValueError)
"""The exceptions that these functions raise for a truncated or incomplete message."""

_LINK = struct.Struct("=16x4xiI4x")
_ADDRESS = struct.Struct("=16xBBBxI")
_NUMBER = struct.Struct("=i")
# linux/netconf.h
_NETCONF_SIZE = 20
_NETCONFA_IFINDEX = 1

# linux/if_link.h
_IFLA_ADDRESS = 1
_IFLA_IFNAME = 3
_IFLA_MTU = 4
_IFLA_LINK = 5
_IFLA_MASTER = 10
_IFLA_WIRELESS = 11
_IFLA_LINKINFO = 18
_IFLA_IFALIAS = 20
_IFLA_AF_SPEC = 26
_IFLA_INFO_KIND = 1
_IFLA_INFO_DATA = 2
_IFLA_INFO_SLAVE_KIND = 4
_IFLA_VLAN_ID = 1
_IFLA_VLAN_PROTOCOL = 5
_PROTOCOL_8021Q = b"\x81\x00"
_IFLA_INET_CONF = 1
_UPPER_DEVICE_KINDS = ("bridge", "bond", "team")

# linux/if_addr.h
_IFA_ADDRESS = 1
_IFA_LOCAL = 2
_IFA_FLAGS = 8
_IFA_RT_PRIORITY = 9
_IFA_PROTO = 11
_VERSIONS = {socket.AF_INET: 4, socket.AF_INET6: 6}

# linux/if.h
_IFF_UP = 0x1
_IFF_RUNNING = 0x40
_IFF_LOWER_UP = 0x10000
_RUNNING = _IFF_UP | _IFF_RUNNING | _IFF_LOWER_UP


def kind_of(message: bytes) -> int:
    """Return the type of a message, such as ``NEWLINK``, after checking its length."""
    size, kind, *_ = netlink.HEADER.unpack_from(message)
    if size != len(message):
        raise ValueError(f"it has {len(message)} of {size} bytes")
    return int(kind)


def link_of(message: bytes) -> Link | None:
    """Decode a link message. Return None for a wireless event, such as a finished scan.

    A wireless event has the name of the link, but none of its other properties.
    """
    index, flags = _LINK.unpack_from(message)
    fields = _attributes(message, _LINK.size)
    if _IFLA_WIRELESS in fields:
        return None
    link_info = _nested(fields, _IFLA_LINKINFO)
    master = _number(fields, _IFLA_MASTER)
    kind_of_port = _text(link_info.get(_IFLA_INFO_SLAVE_KIND, b""))
    settings = _nested(_nested(fields, _IFLA_AF_SPEC), socket.AF_INET).get(_IFLA_INET_CONF, b"")
    return Link(
        index=index,
        name=_text(fields[_IFLA_IFNAME]),
        mac=fields.get(_IFLA_ADDRESS, b"").hex(":"),
        # Every complete message has the MTU. So a partial message raises KeyError here, and never
        # replaces what we know about the link.
        mtu=_NUMBER.unpack(fields[_IFLA_MTU])[0],
        kind=_text(link_info.get(_IFLA_INFO_KIND, b"")),
        alias=_text(fields.get(_IFLA_IFALIAS, b"")),
        parent=_number(fields, _IFLA_LINK),
        vlan=_vlan_id(link_info),
        port_of=master if kind_of_port in _UPPER_DEVICE_KINDS else None,
        is_switch_port=kind_of_port == "openvswitch",
        vrf=master if kind_of_port == "vrf" else None,
        arp_ignore=_setting(settings, Sysctl.ARP_IGNORE),
        arp_announce=_setting(settings, Sysctl.ARP_ANNOUNCE),
        up=bool(flags & _IFF_UP),
        running=flags & _RUNNING == _RUNNING,
    )


def _vlan_id(link_info: dict[int, bytes]) -> int:
    if _text(link_info.get(_IFLA_INFO_KIND, b"")) != "vlan":
        return 0
    details = _nested(link_info, _IFLA_INFO_DATA)
    is_8021q = details.get(_IFLA_VLAN_PROTOCOL) == _PROTOCOL_8021Q
    return int(struct.unpack("=H", details[_IFLA_VLAN_ID])[0]) if is_8021q else 0


def address_of(message: bytes) -> Address | None:
    """Decode an address message. Return None if the address is neither IPv4 nor IPv6."""
    family, prefix, flags, index = _ADDRESS.unpack_from(message)
    if family not in _VERSIONS:
        return None
    fields = _attributes(message, _ADDRESS.size)
    packed = fields.get(_IFA_LOCAL) or fields[_IFA_ADDRESS]
    if prefix > 8 * len(packed):
        raise ValueError(f"the prefix length is {prefix}")
    return Address(
        index=index,
        address=socket.inet_ntop(family, packed),
        prefix=prefix,
        family=_VERSIONS[family],
        flags=_number(fields, _IFA_FLAGS) or flags,
        protocol=(
            PROTOCOL_CARP
            if _number(fields, _IFA_RT_PRIORITY) == METRIC_CARP
            else fields.get(_IFA_PROTO, b"\0")[0]
        ),
        has_peer=fields.get(_IFA_ADDRESS, packed) != packed,
    )


def settings_index_of(message: bytes) -> int:
    """Return the index of the interface in a netconf message, which reports changed sysctls.

    Negative numbers stand for ``conf/all`` and ``conf/default``.
    """
    return int(_NUMBER.unpack(_attributes(message, _NETCONF_SIZE)[_NETCONFA_IFINDEX])[0])


def _attributes(data: bytes, offset: int) -> dict[int, bytes]:
    return dict(netlink.attributes(data[offset:], strict=True))


def _nested(attributes: dict[int, bytes], kind: int) -> dict[int, bytes]:
    return _attributes(attributes.get(kind, b""), 0)


def _number(attributes: dict[int, bytes], kind: int) -> int | None:
    return _NUMBER.unpack(attributes[kind])[0] if kind in attributes else None


def _setting(settings: bytes, name: Sysctl) -> int:
    return _NUMBER.unpack_from(settings, _NUMBER.size * (name - 1))[0] if settings else 0


def _text(value: bytes) -> str:
    """Decode a name or an alias. The kernel accepts any bytes, but logs and JSON need text."""
    return value.partition(b"\0")[0].decode(errors="backslashreplace")
