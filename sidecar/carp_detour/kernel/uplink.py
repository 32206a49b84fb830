"""Reads the addresses of this node, and the properties of its *uplink* from the kernel.

The uplink is the network device that has the node's InternalIP. The nftables rules of the detour,
which forward the packets of clients between nodes, depend on its properties.
"""

import contextlib
import socket
import struct
import sys
from collections.abc import Iterable, Iterator
from typing import NamedTuple

from carp_common.documents.detour_view import Subnet
from carp_common.family import Family
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.netlink import ACK, CREATE, DUMP, attribute, attributes, request
from carp_common.kernel.routes import next_hop
from carp_common.kernel.rtnetlink import RTM_GETADDR, RTM_GETLINK, RTM_GETNEIGH, RTM_NEWNEIGH
from carp_common.kernel.sysctl import read_sysctl

# linux/rtnetlink.h, linux/if_link.h
_NDA_DST = 1
_NDA_LLADDR = 2
_NTF_USE = 1
_MAC_BYTES = 6
_NUD_RESOLVED = 0x2 | 0x4 | 0x8 | 0x10 | 0x80  # reachable, stale, delay, probe and permanent
_IFA_ADDRESS = 1
_IFLA_NAME = 3
_IFLA_MTU = 4
_IFLA_INFO = 18
_INFO_KIND = 1
_ADDRESS_GROUPS = 0x10 | 0x100  # of IPv4 and IPv6
_ADDRESS = struct.Struct("=xBxxI")  # the prefix length and the device
_LINK = struct.Struct("=4xi8x")
_LINK_STATE = struct.Struct("=4xiI4x")  # the device and its flags
_IFF_UP = 1
_NEIGHBOR = struct.Struct("=4xiH2x")  # the device and the state
_NEW_NEIGHBOR = struct.Struct("=B3xi2xBx")  # the family, the device and the flags
_STRICT_RP_FILTER = 1
_LINK_LOCAL = Subnet(b"\xfe\x80".ljust(16, b"\0"), 10)


class Neighbor(NamedTuple):
    """A host or a pod on a link of this node."""

    device: int
    mac: bytes


class Uplink(NamedTuple):
    """The properties of the uplink on which the detour's rules depend."""

    indexes: tuple[int, ...] = ()
    """The interface indexes.

    There is usually one, but several devices can have the same address.
    """
    is_bridge: bool = False
    is_strict: bool = False
    """Whether ``rp_filter`` drops a packet whose reply would leave through another device."""
    picks_up: bool = False
    """Whether conntrack treats a packet from the middle of an unknown connection as new.

    This is the sysctl ``nf_conntrack_tcp_loose``.
    """


def local_addresses() -> list[tuple[int, bytes]]:
    """Return the interface index and the packed address of each local address. Raises OSError."""
    return [(index, subnet.address) for index, subnet in _addresses()]


def own_subnets(services: frozenset[bytes]) -> tuple[Subnet, ...]:
    """Return the subnets in which this node has an address other than the virtual IPs ``services``.

    Raises OSError.
    """
    subnets = (subnet for _, subnet in _addresses() if subnet.address not in services)
    # Link-local addresses are left out, because each pod adds one. So are /32 and /128 addresses,
    # whose subnets contain no client.
    return tuple(
        subnet
        for subnet in subnets
        if subnet.prefix_length < 8 * len(subnet.address) and not _LINK_LOCAL.has(subnet.address)
    )


def _addresses() -> Iterator[tuple[int, Subnet]]:
    for answer in _query(RTM_GETADDR, DUMP, bytes(_ADDRESS.size)):
        prefix_length, index = _ADDRESS.unpack_from(answer)
        yield index, Subnet(_attribute(answer[_ADDRESS.size :], _IFA_ADDRESS), prefix_length)


def address_changes() -> Iterator[None]:
    """Block, and yield whenever this node has gained or lost an address. Raises OSError."""
    with socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, socket.NETLINK_ROUTE) as notifications:
        notifications.bind((0, _ADDRESS_GROUPS))
        while True:
            # An error means that notifications were lost, which also shows that something has
            # changed.
            with contextlib.suppress(OSError):
                notifications.recv(1)
            yield


def find_uplink(own: bytes, addresses: Iterable[tuple[int, bytes]]) -> Uplink:
    """Describe the devices that have the address ``own``.

    ``addresses`` is the result of ``local_addresses()``. Raises OSError.
    """
    indexes = tuple(index for index, address in addresses if address == own)
    links = [
        answer[_LINK.size :]
        for index in indexes
        for answer in _query(RTM_GETLINK, ACK, _LINK.pack(index))
    ]
    kinds = {_attribute(_attribute(link, _IFLA_INFO), _INFO_KIND) for link in links}
    names = [
        _attribute(link, _IFLA_NAME).rstrip(b"\0").decode(errors="surrogateescape")
        for link in links
    ]
    is_strict = Family.of(own) is Family.IPV4 and any(
        max(_rp_filter("all"), _rp_filter(name)) == _STRICT_RP_FILTER for name in names
    )
    picks_up = bool(read_sysctl("netfilter/nf_conntrack_tcp_loose"))
    is_bridge = not kinds.isdisjoint([b"bridge\0", b"openvswitch\0"])
    return Uplink(indexes, is_bridge, is_strict, picks_up)


def has_smaller_mtu(uplink: Uplink) -> bool:
    """Return whether a virtual device has a smaller MTU than the uplink. Raises OSError.

    That is the sign of a tunnel between the nodes, whose pods have that smaller MTU too.
    """
    of_uplink = []
    of_virtual = []
    for answer in _query(RTM_GETLINK, DUMP, _LINK.pack(0)):
        index, flags = _LINK_STATE.unpack_from(answer)
        fields = dict(attributes(answer[_LINK.size :]))
        mtu = int.from_bytes(fields[_IFLA_MTU], sys.byteorder)
        if index in uplink.indexes:
            of_uplink.append(mtu)
        elif flags & _IFF_UP and _attribute(fields.get(_IFLA_INFO, b""), _INFO_KIND):
            of_virtual.append(mtu)
    return any(mtu < max(of_uplink, default=0) for mtu in of_virtual)


def known_neighbors() -> Iterator[tuple[int, bytes]]:
    """Yield the device and the address of each neighbor whose MAC is known. Raises OSError."""
    return ((neighbor.device, address) for address, neighbor in _neighbors())


def find_neighbors(addresses: Iterable[bytes]) -> dict[bytes, Neighbor]:
    """Return the device and the MAC of each address that is on a link. Raises OSError.

    The kernel asks for the MACs that it lacks. A local pod answers before that request returns.
    """
    devices = {}
    for address in addresses:
        with contextlib.suppress(OSError):  # It has no route.
            device, hop = next_hop(address)
            if hop == address:
                devices[address] = device

    def known() -> dict[bytes, Neighbor]:
        return {
            address: neighbor
            for address, neighbor in _neighbors()
            if devices.get(address) == neighbor.device and len(neighbor.mac) == _MAC_BYTES
        }

    found = known()
    missing = devices.keys() - found.keys()
    for address in missing:
        af = Family.of(address).af
        body = _NEW_NEIGHBOR.pack(af, devices[address], _NTF_USE) + attribute(_NDA_DST, address)
        with contextlib.suppress(OSError):  # Its device has just gone.
            _query(RTM_NEWNEIGH, ACK | CREATE, body)
    return known() if missing else found


def _neighbors() -> Iterator[tuple[bytes, Neighbor]]:
    for answer in _query(RTM_GETNEIGH, DUMP, bytes(_NEIGHBOR.size)):
        index, state = _NEIGHBOR.unpack_from(answer)
        if state & _NUD_RESOLVED:
            fields = dict(attributes(answer[_NEIGHBOR.size :]))
            yield fields.get(_NDA_DST, b""), Neighbor(index, fields.get(_NDA_LLADDR, b""))


def _query(kind: int, flags: int, body: bytes) -> list[bytes]:
    with contextlib.closing(Netfilter(socket.NETLINK_ROUTE)) as kernel:
        return list(kernel.dump(request(kind, flags, body), skip=0))


def _attribute(data: bytes, wanted_kind: int) -> bytes:
    return next((value for kind, value in attributes(data) if kind == wanted_kind), b"")


def _rp_filter(device: str) -> int:
    return read_sysctl(f"ipv4/conf/{device}/rp_filter") or 0
