"""Reads the addresses of this node, and what the rules have to know of the device that has its InternalIP."""

__all__ = ["Uplink", "find_uplink", "local_addresses"]

import contextlib
import socket
import struct
import sys
from collections.abc import Iterable
from pathlib import Path
from typing import NamedTuple

from carp_sidecar.kernel.netfilter import Netfilter, attributes
from carp_sidecar.kernel.nft_encoding import ACK, DUMP, HEADER, REQUEST

# linux/rtnetlink.h, linux/if_link.h
_GETLINK, _GETADDR, _IFA_ADDRESS = 18, 22, 1
_IFLA_NAME, _IFLA_INFO, _INFO_KIND = 3, 18, 1
_LINK = struct.Struct("=4xi8x")
_STRICT = 1


class Uplink(NamedTuple):
    """Usually one device, but several can have the same address."""

    indexes: tuple[int, ...] = ()
    is_bridge: bool = False
    is_strict: bool = False
    """Its ``rp_filter`` drops a packet whose reply would leave by another device."""


def local_addresses() -> list[tuple[int, bytes]]:
    """Each with the index of its device. Raises OSError."""
    answers = _ask(_GETADDR, DUMP, bytes(8))
    return [(int.from_bytes(answer[:4], sys.byteorder), _attribute(answer[4:], _IFA_ADDRESS)) for answer in answers]


def find_uplink(own: bytes, addresses: Iterable[tuple[int, bytes]]) -> Uplink:
    """``addresses``: those of ``local_addresses``. Raises OSError."""
    indexes = tuple(index for index, address in addresses if address == own)
    links = [answer[_LINK.size - 4 :] for index in indexes for answer in _ask(_GETLINK, ACK, _LINK.pack(index))]
    kinds = {_attribute(_attribute(link, _IFLA_INFO), _INFO_KIND) for link in links}
    names = [_attribute(link, _IFLA_NAME).rstrip(b"\0").decode(errors="surrogateescape") for link in links]
    is_strict = len(own) == 4 and any(max(_rp_filter("all"), _rp_filter(name)) == _STRICT for name in names)
    return Uplink(indexes, not kinds.isdisjoint([b"bridge\0", b"openvswitch\0"]), is_strict)


def _ask(kind: int, flags: int, body: bytes) -> list[bytes]:
    """The answers lack the first four bytes of their header."""
    with contextlib.closing(Netfilter(socket.NETLINK_ROUTE)) as kernel:
        return kernel.ask(HEADER.pack(HEADER.size + len(body), kind, REQUEST | flags, 0, 0) + body)


def _attribute(data: bytes, wanted: int) -> bytes:
    return next((value for kind, value in attributes(data) if kind == wanted), b"")


def _rp_filter(device: str) -> int:
    return int(Path("/proc/sys/net/ipv4/conf", device, "rp_filter").read_bytes())
