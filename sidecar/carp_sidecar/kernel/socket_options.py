"""Selects what a socket receives: filters that the kernel runs (classic BPF), and further MACs.

A filter is a list of instructions. ``_when`` puts a condition before some of them, so that no jump has to be counted by hand.
"""

__all__ = [
    "attach",
    "doctor_filter",
    "drop_all",
    "frame_filter",
    "kernel_change_filter",
    "receive_mac",
    "reply_filter",
    "tunnel_filter",
]

import array
import socket
import struct
from collections.abc import Collection, Sequence
from ipaddress import ip_address

# asm-generic/socket.h
_SO_ATTACH_FILTER = 26

# linux/socket.h and linux/if_packet.h
_SOL_PACKET = 263
_PACKET_ADD_MEMBERSHIP = 1
_PACKET_MR_MULTICAST = 0
_PACKET_MR_UNICAST = 3
_MEMBERSHIP = struct.Struct("=iHH8s")

# linux/filter.h and linux/bpf_common.h
_LOAD_NUMBER = 0x00
_LOAD_WORD, _LOAD_HALF, _LOAD_BYTE = 0x20, 0x28, 0x30
_LOAD_WORD_AT_X = 0x40
_X_LOAD_NUMBER, _X_LOAD_MEMORY, _STORE, _A_TO_X = 0x01, 0x61, 0x02, 0x07
_JUMP, _IF_EQUAL, _IF_EQUAL_X, _IF_ANY_BIT, _RETURN = 0x05, 0x15, 0x1D, 0x45, 0x06
_NETLINK_ATTRIBUTE = (
    0xFFFFF000 + 12
)  # SKF_AD_OFF + SKF_AD_NLATTR: A = offset of the attribute of type X at or after A
_VLAN_TAG = 0xFFFFF000 + 44  # SKF_AD_OFF + SKF_AD_VLAN_TAG

_REACH = 255  # instructions that a conditional jump passes at most
_MOST_ADDRESSES = 32
"""Before Linux 6.8, the kernel grants a socket 20 KB for the filter it has and the one that replaces it (net.core.optmem_max)."""

_INSTRUCTION = struct.Struct("=HBBI")
_Program = Sequence[bytes]


def attach(target: socket.socket, program: _Program) -> None:
    """Attach a filter, or replace the one that is there."""
    instructions = array.array("B", b"".join(program))
    address, _ = instructions.buffer_info()
    target.setsockopt(
        socket.SOL_SOCKET, _SO_ATTACH_FILTER, struct.pack("@HP", len(program), address)
    )


def receive_mac(packets: socket.socket, index: int, mac: bytes) -> None:
    """Add ``mac`` to the address filter of an interface until the packet socket is closed.

    A macvlan adds its MAC in the same way, so the socket gets exactly the frames that a macvlan
    would get. A promiscuous NIC could receive more.
    """
    is_multicast = mac[0] & 1
    kind = _PACKET_MR_MULTICAST if is_multicast else _PACKET_MR_UNICAST
    request = _MEMBERSHIP.pack(index, kind, len(mac), mac)
    packets.setsockopt(_SOL_PACKET, _PACKET_ADD_MEMBERSHIP, request)


def _do(code: int, operand: int = 0, if_true: int = 0, if_false: int = 0) -> bytes:
    return _INSTRUCTION.pack(code, if_true, if_false, operand)


def _half(place: int) -> bytes:
    return _do(_LOAD_HALF, place)


def _byte(place: int) -> bytes:
    return _do(_LOAD_BYTE, place)


_KEEP, _DROP = _do(_RETURN, 0xFFFF), _do(_RETURN, 0)


def _when(load: bytes, value: int, then: _Program, test: int = _IF_EQUAL) -> _Program:
    """Carry out ``then`` if what ``load`` brings into the register passes the test. Otherwise go on behind it."""
    if len(then) <= _REACH:
        return [load, _do(test, value, 0, len(then)), *then]
    return [load, _do(test, value, 1, 0), _do(_JUMP, len(then)), *then]


def _when_bytes(place: int, data: bytes, then: _Program) -> _Program:
    """Carry out ``then`` if ``data``, of an even length, is at ``place`` of the packet."""
    if not data:
        return then
    size, code = (4, _LOAD_WORD) if len(data) >= 4 else (2, _LOAD_HALF)
    return _when(
        _do(code, place),
        int.from_bytes(data[:size], "big"),
        _when_bytes(place + size, data[size:], then),
    )


def _any_of(place: int, version: int, addresses: Collection[str]) -> _Program:
    """Keep the packet if the last four bytes of one of the addresses of this family are at their place.

    ``Interface`` compares the rest. The kernel turns a load into a dozen instructions of its own, so there is one for all addresses.
    """
    packed = [
        address.packed for address in map(ip_address, addresses) if address.version == version
    ]
    if not packed:
        return []
    compare = [
        step
        for one in packed
        for step in (_do(_IF_EQUAL, int.from_bytes(one[-4:], "big"), 0, 1), _KEEP)
    ]
    return [_do(_LOAD_WORD, place + len(packed[0]) - 4), *compare]


def doctor_filter(port: int) -> _Program:
    """Lets ARP, adverts, datagrams to ``port`` and the packets of spanning tree pass."""
    return [
        *_when(_half(12), 0x0806, [_KEEP]),
        *_when(
            _half(12),
            0x0800,
            [
                *_when(_byte(23), 112, [_KEEP]),
                *_when(_byte(23), 17, _when(_half(36), port, [_KEEP])),
                _DROP,
            ],
        ),
        *_when(_half(12), 0x86DD, [*_when(_byte(20), 112, [_KEEP]), _DROP]),
        *_when(_half(14), 0x4242, [_KEEP]),
        _DROP,
    ]


def reply_filter(mac: bytes) -> _Program:
    """Lets ARP replies to ``mac`` pass."""
    return [*_when(_half(12), 0x0806, _when(_half(20), 2, _when_bytes(0, mac, [_KEEP]))), _DROP]


def frame_filter(mac: bytes, addresses: Collection[str]) -> _Program:
    """Lets adverts pass, answers to questions of ``mac``, and claims of ``addresses``. Frames of VLANs are for other sockets.

    A claim is an ARP packet whose sender has the address, or a neighbor advertisement of it. With more than _MOST_ADDRESSES, every
    announcement passes, because the kernel limits the length of a filter.
    """
    few = len(addresses) <= _MOST_ADDRESSES
    ipv4_advert = [
        *_when(_half(20), 0x1FFF, [_DROP], _IF_ANY_BIT),
        _KEEP,
    ]  # a later fragment has no CARP header
    reply = _when(_half(20), 2, _when_bytes(0, mac, [_KEEP]))
    announcement = [
        _do(_LOAD_WORD, 28),
        _do(_A_TO_X),
        _do(_LOAD_WORD, 38),
        _do(_IF_EQUAL_X, 0, 0, 1),
        _KEEP,
    ]  # the sender asks for itself
    neighbor_advert = (
        [*_when_bytes(0, mac, [_KEEP]), *_any_of(62, 6, addresses), _DROP] if few else [_KEEP]
    )
    arp_probe = _when(_half(12), 0x0806, _when_bytes(28, bytes(4), [_KEEP]))
    solicitation = _when(_half(12), 0x86DD, _when(_byte(20), 58, _when(_byte(54), 135, [_KEEP])))
    return [
        *_when(
            _do(_LOAD_WORD, _VLAN_TAG), 0x0FFF, [_DROP], _IF_ANY_BIT
        ),  # VLAN 0 only carries a priority
        *_when_bytes(
            6, mac, [*arp_probe, *solicitation]
        ),  # our own questions, if the switch sends them back
        *_when(_half(12), 0x0800, [*_when(_byte(23), 112, ipv4_advert), _DROP]),
        *_when(
            _half(12),
            0x0806,
            [*reply, *(_any_of(28, 4, addresses) if few else announcement), _DROP],
        ),
        *_when(
            _half(12),
            0x86DD,
            [
                *_when(_byte(20), 112, [_KEEP]),
                *_when(_byte(20), 58, _when(_byte(54), 136, neighbor_advert)),
                _DROP,
            ],
        ),
        _DROP,
    ]


def tunnel_filter() -> _Program:
    """Lets adverts pass that come without an Ethernet header."""
    version_6 = 0x20  # the bit of the first byte that IPv4 has not
    return [
        *_when(_byte(0), version_6, [*_when(_byte(6), 112, [_KEEP]), _DROP], _IF_ANY_BIT),
        *_when(_byte(9), 112, [_KEEP]),
        _DROP,
    ]


def _as_loaded(layout: str, value: int) -> int:
    """The number that a load, which is always big-endian, makes of one in host order."""
    return int.from_bytes(struct.pack(layout, value), "big")


def kernel_change_filter(*lifetimes_s: int) -> _Program:
    """Lets reports of rtnetlink pass, except those about ports of bridges and about renewals of addresses with these lifetimes.

    A renewed address was changed later than it was created. A sidecar renews hundreds of them twice a second.
    """
    created, changed = _do(_LOAD_WORD_AT_X, 12), _do(_LOAD_WORD_AT_X, 16)
    is_new = [
        created,
        _do(_STORE),
        changed,
        _do(_X_LOAD_MEMORY),
        _do(_IF_EQUAL_X, 0, 0, 1),
        _KEEP,
        _DROP,
    ]
    address = [
        _do(_X_LOAD_NUMBER, 6),  # IFA_CACHEINFO: preferred, valid, created, changed
        _do(_LOAD_NUMBER, 24),
        *_when(_do(_LOAD_WORD, _NETLINK_ATTRIBUTE), 0, [_KEEP]),
        _do(_A_TO_X),
        *(
            step
            for one in lifetimes_s
            for step in _when(_do(_LOAD_WORD_AT_X, 8), _as_loaded("=I", one), is_new)
        ),
        _KEEP,
    ]
    link = [
        *_when(_byte(16), socket.AF_UNSPEC, [_KEEP]),
        _DROP,
    ]  # AF_BRIDGE: a port joins or leaves a bridge
    kind = _half(4)
    return [
        *_when(kind, _as_loaded("=H", 20), address),  # RTM_NEWADDR
        *_when(kind, _as_loaded("=H", 21), [_KEEP]),  # RTM_DELADDR
        *_when(kind, _as_loaded("=H", 80), [_KEEP]),  # RTM_NEWNETCONF
        *_when(kind, _as_loaded("=H", 16), link),  # RTM_NEWLINK
        *_when(kind, _as_loaded("=H", 17), link),  # RTM_DELLINK
        _DROP,
    ]


def drop_all() -> _Program:
    """Lets nothing pass, for sockets that only send."""
    return [_DROP]
