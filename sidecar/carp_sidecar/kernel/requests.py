"""Requests to the kernel that have to leave within a millisecond, as rtnetlink bytes that are encoded long before. No IO.

pyroute2 needs 0.3 ms to encode an address and the kernel 5 us to add it, and a host may be master of a thousand addresses. So these few
messages are written by hand.
"""

__all__ = [
    "FENCED_LIFETIME_S",
    "LIFETIME_S",
    "PROTOCOL_CARP",
    "Sysctl",
    "effective_errno",
    "encode_address_add",
    "encode_address_del",
    "encode_device_sysctls",
    "encode_link_down",
    "encode_link_mtu",
    "encode_link_up",
    "encode_tentative_add",
    "encode_tentative_del",
    "join_requests",
]

import errno
import socket
import struct
from collections.abc import Mapping, Sequence
from enum import IntEnum
from ipaddress import IPv4Address, IPv6Address, IPv6Interface

from carp_common.kernel import netlink
from carp_common.kernel.netlink import ACK, CREATE, HEADER, REPLACE, attribute, nested

LIFETIME_S = 2
"""Lifetime of an address. The kernel counts whole seconds and takes up to one more to act; 1 would end between two renewals."""
FENCED_LIFETIME_S = 240
"""The lifetime where the fence silences a host that hangs. The kernel reports each renewal to every program that watches addresses."""
PROTOCOL_CARP = 112
"""IFA_PROTO of our addresses. ``ip address show proto 112`` lists them, and the next sidecar recognises them."""

_LINK = struct.Struct("=BxHiII")
_ADDRESS = struct.Struct("=BBBBI")
_FLAGS_AND_SEQUENCE = struct.Struct("=HI")

# linux/rtnetlink.h
_NEWLINK, _NEWADDR, _DELADDR = 16, 20, 21
_NEWROUTE, _DELROUTE, _NEWRULE, _DELRULE = 24, 25, 32, 33
_IFF_UP = 1

# linux/if_addr.h
_IFA_ADDRESS, _IFA_LOCAL, _IFA_CACHEINFO, _IFA_FLAGS = 1, 2, 6, 8
_IFA_PROTO = 11  # ignored by kernels before 5.18
_IFA_F_NODAD, _IFA_F_NOPREFIXROUTE = 0x02, 0x200

# linux/if_link.h, linux/ip.h
_IFLA_MTU, _IFLA_AF_SPEC, _IFLA_INET_CONF = 4, 26, 1

_NO_ROUTE = (errno.ESRCH, errno.ENOENT, errno.ENODEV, errno.EOPNOTSUPP, errno.EAFNOSUPPORT)
"""The last two: a kernel without policy routing or IPv6 has never had it."""
_GONE = {_DELADDR: (errno.EADDRNOTAVAIL, errno.ENODEV), _DELROUTE: _NO_ROUTE, _DELRULE: _NO_ROUTE}


class Sysctl(IntEnum):
    """Per-device IPv4 settings by their number in linux/ip.h; the name is that under /proc/sys/net/ipv4/conf."""

    FORWARDING = 1
    RP_FILTER = 8
    ARP_FILTER = 13
    ARP_ANNOUNCE = 18
    ARP_IGNORE = 19


def _message(kind: int, flags: int, body: bytes) -> bytes:
    return netlink.request(kind, ACK | flags, body)


def _address_body(index: int, address: IPv4Address | IPv6Address, prefix: int) -> bytes:
    family = socket.AF_INET if address.version == 4 else socket.AF_INET6
    header = _ADDRESS.pack(family, prefix, 0, 0, index)
    return header + attribute(_IFA_LOCAL, address.packed) + attribute(_IFA_ADDRESS, address.packed)


def encode_address_add(
    index: int, address: IPv4Address | IPv6Address, lifetime_s: int = LIFETIME_S
) -> bytes:
    """Adds ``address`` to a device as a host address that ends after ``lifetime_s``, or renews it."""
    flags = _IFA_F_NOPREFIXROUTE | (_IFA_F_NODAD if address.version == 6 else 0)
    return _add(_address_body(index, address, address.max_prefixlen), flags, lifetime_s)


def _add(address_body: bytes, flags: int, lifetime_s: int) -> bytes:
    body = (
        address_body
        + attribute(_IFA_FLAGS, struct.pack("=I", flags))
        + attribute(
            _IFA_CACHEINFO, struct.pack("=IIII", 0, lifetime_s, 0, 0)
        )  # preferred 0: never chosen as a source
        + attribute(_IFA_PROTO, struct.pack("=B", PROTOCOL_CARP))
    )
    return _message(_NEWADDR, REPLACE | CREATE, body)


def encode_address_del(index: int, address: IPv4Address | IPv6Address) -> bytes:
    """Removes what ``encode_address_add`` added."""
    return _message(_DELADDR, 0, _address_body(index, address, address.max_prefixlen))


def encode_tentative_add(index: int, address: IPv6Interface, lifetime_s: int) -> bytes:
    """Adds or renews an address that the kernel lists, but does not use while the device is down."""
    return _add(
        _address_body(index, address.ip, address.network.prefixlen),
        _IFA_F_NOPREFIXROUTE,
        lifetime_s,
    )


def encode_tentative_del(index: int, address: IPv6Interface) -> bytes:
    """Removes what ``encode_tentative_add`` added."""
    return _message(_DELADDR, 0, _address_body(index, address.ip, address.network.prefixlen))


def encode_link_up(index: int) -> bytes:
    """Sets a device up."""
    return _message(_NEWLINK, 0, _LINK.pack(0, 0, index, _IFF_UP, _IFF_UP))


def encode_link_down(index: int) -> bytes:
    """Sets a device down, for the guardian. This takes the kernel 15 ms."""
    return _message(_NEWLINK, 0, _LINK.pack(0, 0, index, 0, _IFF_UP))


def encode_link_mtu(index: int, mtu: int) -> bytes:
    """Sets the MTU of a device."""
    return _message(
        _NEWLINK, 0, _LINK.pack(0, 0, index, 0, 0) + attribute(_IFLA_MTU, struct.pack("=I", mtu))
    )


def encode_device_sysctls(index: int, settings: Mapping[Sysctl, int]) -> bytes:
    """Sets IPv4 settings of one device without a writable /proc/sys, which containers lack. pyroute2 can only read them."""
    values = b"".join(attribute(key, struct.pack("=I", value)) for key, value in settings.items())
    family = nested(socket.AF_INET, nested(_IFLA_INET_CONF, values))
    return _message(_NEWLINK, 0, _LINK.pack(0, 0, index, 0, 0) + nested(_IFLA_AF_SPEC, family))


def join_requests(requests: Sequence[bytes]) -> bytearray:
    """Joins requests to one message. Each has its place as sequence number, and only the last one asks for an acknowledgement.

    The kernel carries them out in order and reports each that fails. An acknowledgement for each would cost it a buffer and us a
    system call.
    """
    message = bytearray().join(requests)
    place = 0
    for number, request in enumerate(requests):
        flags = HEADER.unpack_from(request)[2]
        if number < len(requests) - 1:
            flags &= ~ACK
        _FLAGS_AND_SEQUENCE.pack_into(message, place + 6, flags, number)
        place += len(request)
    return message


def effective_errno(request: bytes, error: int) -> int:
    """0 if the error says that there is nothing left to do, because what is asked for exists already or is gone already."""
    kind = HEADER.unpack_from(request)[1]
    added_before = kind in (_NEWADDR, _NEWROUTE, _NEWRULE) and error == errno.EEXIST
    gone_before = error in _GONE.get(kind, ())
    return 0 if added_before or gone_before else error
