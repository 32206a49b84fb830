"""Reads the addresses of this node, and what the rules have to know of the device that has its
InternalIP.
"""

__all__ = ["Uplink", "address_changes", "find_uplink", "local_addresses", "own_subnets"]

import contextlib
import socket
import struct
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import NamedTuple

from carp_common.detour_view import Subnet
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import ACK, DUMP, attributes, request

# linux/rtnetlink.h, linux/if_link.h
_GETLINK = 18
_GETADDR = 22
_IFA_ADDRESS = 1
_IFLA_NAME = 3
_IFLA_INFO = 18
_INFO_KIND = 1
_ADDRESS_GROUPS = 0x10 | 0x100  # of IPv4 and IPv6
_ADDRESS = struct.Struct("=xBxxI")  # the prefix length and the device
_LINK = struct.Struct("=4xi8x")
_STRICT = 1
_LINK_LOCAL = Subnet(b"\xfe\x80".ljust(16, b"\0"), 10)
_PICKS_UP = Path("/proc/sys/net/netfilter/nf_conntrack_tcp_loose")


class Uplink(NamedTuple):
    """Usually one device, but several can have the same address."""

    indexes: tuple[int, ...] = ()
    is_bridge: bool = False
    is_strict: bool = False
    """Its ``rp_filter`` drops a packet whose reply would leave by another device."""
    picks_up: bool = False
    """Conntrack takes a packet from the middle of an unknown connection for a new one."""


def local_addresses() -> list[tuple[int, bytes]]:
    """Each with the index of its device. Raises OSError."""
    return [(index, subnet.address) for index, subnet in _addresses()]


def own_subnets(services: frozenset[bytes]) -> tuple[Subnet, ...]:
    """The addresses of this node that are not those of ``services``. Raises OSError."""
    subnets = (subnet for _, subnet in _addresses() if subnet.address not in services)
    # Each pod brings a link-local address, and no client is in the subnet of a single address.
    return tuple(
        one
        for one in subnets
        if one.prefix_length < 8 * len(one.address) and not _LINK_LOCAL.has(one.address)
    )


def _addresses() -> Iterator[tuple[int, Subnet]]:
    for answer in _ask(_GETADDR, DUMP, bytes(_ADDRESS.size)):
        prefix_length, index = _ADDRESS.unpack_from(answer)
        yield index, Subnet(_attribute(answer[_ADDRESS.size :], _IFA_ADDRESS), prefix_length)


def address_changes() -> Iterator[None]:
    """Waits, and yields whenever this node has got or lost an address. Raises OSError."""
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as reports:
        reports.bind((0, _ADDRESS_GROUPS))
        while True:
            # Reports were lost, which also means that something has changed.
            with contextlib.suppress(OSError):
                reports.recv(1)
            yield


def find_uplink(own: bytes, addresses: Iterable[tuple[int, bytes]]) -> Uplink:
    """``addresses``: those of ``local_addresses``. Raises OSError."""
    indexes = tuple(index for index, address in addresses if address == own)
    links = [
        answer[_LINK.size :]
        for index in indexes
        for answer in _ask(_GETLINK, ACK, _LINK.pack(index))
    ]
    kinds = {_attribute(_attribute(link, _IFLA_INFO), _INFO_KIND) for link in links}
    names = [
        _attribute(link, _IFLA_NAME).rstrip(b"\0").decode(errors="surrogateescape")
        for link in links
    ]
    is_strict = len(own) == 4 and any(
        max(_rp_filter("all"), _rp_filter(name)) == _STRICT for name in names
    )
    picks_up = _PICKS_UP.exists() and bool(int(_PICKS_UP.read_bytes()))
    return Uplink(
        indexes, not kinds.isdisjoint([b"bridge\0", b"openvswitch\0"]), is_strict, picks_up
    )


def _ask(kind: int, flags: int, body: bytes) -> list[bytes]:
    with contextlib.closing(Netfilter(socket.NETLINK_ROUTE)) as kernel:
        return list(kernel.dump(request(kind, flags, body), skip=0))


def _attribute(data: bytes, wanted: int) -> bytes:
    return next((value for kind, value in attributes(data) if kind == wanted), b"")


def _rp_filter(device: str) -> int:
    return int(Path("/proc/sys/net/ipv4/conf", device, "rp_filter").read_bytes())
