"""The nftables rules of the fence, as netlink bytes, and the packets that renew its leases. Pure; ``fence`` sends both.

Theory of operation
===================

The kernel of a master that hangs continues to answer for the addresses. So each group has a *lease*, an element of the set ``lease``
that the kernel removes after 2.5 advertisement intervals. Without its lease, nothing that concerns the group's addresses passes.

A packet renews the lease, because an nftables transaction has to wait until other programs have finished theirs. After each advert the
sidecar sends a packet to its own loopback interface. The packet holds the length of the lease in milliseconds, and its mark is the
number of the group. A rule sees it and updates the element. Only a process with NET_RAW and NET_ADMIN can send such a packet.

A set belongs to one family, so there are two tables of the same name, and each packet passes both:

- ``netdev`` drops IP packets and ARP requests for the addresses. It is hooked to the devices that hold addresses, so the traffic of
  other devices is not slowed down. It also drops router advertisements at a virtual MAC, whose device would get a default route from
  them. The sysctl that prevents this cannot be written in a pod.
- ``inet`` drops what this host sends from the addresses. That includes neighbor advertisements. It also drops all MLD reports with a
  virtual MAC. The kernel sends them whether the sidecar lives or not, and switches would learn from them that the address is here.
  And it refuses packets for addresses with closed host ports, so that they do not reach the programs of this host.
  ``nft_portmap`` keeps those packets from the hostPorts of pods.

A backup has a lease that does not end, so that it can route packets to the addresses as if there were no fence. In a handover, the old
master still answers packets, but not ARP or neighbor discovery. The answers would mislead clients and switches that know the successor.
"""

__all__ = ["HANDOVER", "OPEN", "FencedGroup", "Tables", "errnos"]

import hashlib
import struct
from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from carp_common.kernel.netlink import acknowledgements
from carp_common.kernel.nft_encoding import attribute as _attribute
from carp_common.kernel.nft_encoding import expression as _expression
from carp_common.kernel.nft_encoding import match as _match
from carp_common.kernel.nft_encoding import message as _message
from carp_common.kernel.nft_encoding import meta as _meta
from carp_common.kernel.nft_encoding import nested as _nested
from carp_common.kernel.nft_encoding import number as _number
from carp_common.kernel.nft_encoding import payload as _load
from carp_common.kernel.nft_encoding import text as _text
from carp_common.kernel.nft_encoding import transaction as _transaction
from carp_common.kernel.nft_encoding import verdict as _verdict
from carp_protocol.timing import HANDOVER_LIMIT_S
from carp_sidecar.kernel.macvlan import DEVICE_PREFIX, device_name
from carp_sidecar.kernel.requests import PROTOCOL_CARP

OPEN, HANDOVER = 0, 1
"""Instead of a lease's length: the lease does not end; packets are answered for a moment, but not ARP and neighbor discovery."""
_HANDOVER_MS = round(1250 * HANDOVER_LIMIT_S)  # longer than an old master waits for its successor
_ENDLESS_MS = 10 * 365 * 86_400_000  # an element without a timeout could not get one later
_ELEMENTS_AT_ONCE = 500  # of at most 100 bytes: their list is an attribute, of at most 64 KiB

_RENEWAL = struct.Struct("!BBHHHBBH4s4sI")  # an IPv4 header and the length of the lease

# linux/netlink.h, linux/netfilter/nfnetlink.h
_NLM_F_ACK, _NLM_F_CREATE, _NLM_F_APPEND = 0x4, 0x400, 0x800

# linux/netfilter.h, linux/netfilter/nf_tables.h
_INET, _ARP_FAMILY, _NETDEV = 1, 3, 5
_INGRESS = {_NETDEV: 0, _INET: 5}  # NF_NETDEV_INGRESS, NF_INET_INGRESS
_LOCAL_IN, _LOCAL_OUT = 1, 3
_AFTER_IPVS = 150
"""IPVS takes its packets at priorities up to 100."""
_NEWTABLE, _GETTABLE, _DELTABLE, _NEWCHAIN, _NEWRULE, _NEWSET, _NEWELEMENT, _GETELEMENT = 0, 1, 2, 3, 6, 9, 12, 13
_MAP, _TIMEOUT, _DYNAMIC = 0x8, 0x10, 0x20  # of a set
_VERDICT, _REGISTER = 0, 1
_META_PROTOCOL, _META_MARK, _META_OIFNAME, _META_NFPROTO, _META_L4PROTO = 1, 3, 7, 15, 16
_NETWORK_HEADER, _TRANSPORT_HEADER = 1, 2
_EQUAL, _AT_LEAST = 0, 5
_INVERTED = 1  # of a lookup
_UPDATE, _DELETE = 1, 2  # of a dynamic set
_DROP, _ACCEPT, _GOTO = 0, 1, -4
_TCP_RESET, _ICMPX_UNREACHABLE = 1, 2  # the types of a refusal
_ICMPX_PORT = 1  # the code of the second one
_DATA_VERDICT = 0xFFFFFF00
_PRE_ROUTING, _AFTER_MANGLE = 0, -140  # a hook and a priority
_CT_DIRECTION, _CT_DESTINATION4, _CT_DESTINATION6 = 1, 20, 22
_ORIGINAL, _REPLY = b"\x00", b"\x01"

# Numbers of nftables for types, which "nft list" needs.
_TYPE_IPV4, _TYPE_IPV6, _TYPE_MARK = 7, 8, 19
_SIZES = {_TYPE_IPV4: 4, _TYPE_IPV6: 16, _TYPE_MARK: 4}

_IPV4, _IPV6, _ARP = b"\x08\x00", b"\x86\xdd", b"\x08\x06"
_NFPROTO = {_IPV4: b"\x02", _IPV6: b"\x0a"}
_HOST_ORDER = struct.pack("=BBI", 0, 4, 1)  # NFTNL_UDATA_SET_KEYBYTEORDER, so that "nft list" shows the keys correctly
_VALUES_IN_HOST_ORDER = struct.pack("=BBI", 1, 4, 1)  # NFTNL_UDATA_SET_DATABYTEORDER
_ICMP, _TCP = b"\x01", b"\x06"
_ICMPV6, _SOLICITATION, _LISTENER_REPORT = b"\x3a", b"\x87", b"\x8f"  # RFC 4861 4.3, RFC 3810 5.2
_ROUTER_ADVERTISEMENT = b"\x86"  # RFC 4861 4.2


class FencedGroup(NamedTuple):
    """What the kernel has to know of a group, long before it becomes master."""

    number: int
    """Unique on this host: 256 times the index of its interface, plus its VHID."""
    device: str
    """The name of the device that holds the addresses."""
    addresses: tuple[bytes, ...]
    """Of both families, as the network writes them."""
    lease_ms: int
    """0: it has no lease, and only a handover concerns it."""
    closed: bool = False
    """Programs of this host cannot be reached at the addresses."""
    reply_mark: int = 0
    """The mark for replies in connections to the addresses, by which ``route_requests`` routes them; 0: none."""

    @property
    def has_own_device(self) -> bool:
        parent, vhid = divmod(self.number, 256)
        return self.device == device_name(vhid, parent)


def errnos(data: bytes) -> Iterator[int]:
    """The errno of every acknowledgement in what the kernel sent; 0 is success."""
    return (number for _, number in acknowledgements(data))


class _Part(NamedTuple):
    """What one table has for one group. ``elements``: by the length of the address."""

    chain: bytes
    elements: dict[int, list[bytes]]


class Tables:
    """The two tables of one sidecar. ``owner`` differs between the sidecars of a host, and ``nft list`` shows it as a comment."""

    def __init__(self, owner: str) -> None:
        digest = hashlib.sha256(owner.encode())
        self.name = f"kubecarp-{digest.hexdigest()[:8]}"
        self._loopback = b"\x7f" + digest.digest()[:3]  # where this sidecar sends its renewals
        note = owner.encode() + b"\0"
        self._note = _attribute(6, struct.pack("=BB", 0, len(note)) + note)
        self._parts: dict[FencedGroup, dict[int, _Part]] = {}
        """By group and family. They are kept, because one new address would otherwise encode thousands again."""
        self.remove = _transaction(self._remove())
        """The transaction that removes both tables, whether they exist or not."""
        self.find_old = self._message(_GETTABLE, _ARP_FAMILY, flags=_NLM_F_ACK)
        """A request that fails unless 211f64c has left its tables, ``arp`` and ``inet``. It waits for no transaction."""
        self.remove_old = _transaction(self._remove((_ARP_FAMILY, _INET)))
        """This is a transaction of its own, because a kernel without the family ``arp`` refuses all of it."""

    def build(self, groups: Sequence[FencedGroup], masters: Iterable[int]) -> bytes:
        """The transaction that replaces both tables. ``masters``: the numbers of groups whose addresses this host has."""
        self._parts = {group: self._parts.get(group) or self._encode(group) for group in groups}
        masters = set(masters)
        leases = {group.number: _ENDLESS_MS for group in groups}
        leases |= {group.number: group.lease_ms for group in groups if group.lease_ms and group.number in masters}
        made = [message for family in (_NETDEV, _INET) for message in self._table(family, groups, leases)]
        return _transaction([*self._remove(), *made])

    def _encode(self, group: FencedGroup) -> dict[int, _Part]:
        elements = {size: [_element(ip, chain=_chain(group.number)) for ip in group.addresses if len(ip) == size] for size in (4, 16)}
        return {family: _Part(b"".join(self._check(family, group.number)), elements) for family in (_NETDEV, _INET)}

    def find(self, numbers: Iterable[int]) -> list[bytes]:
        """Requests that fail if one of the tables is gone, or lacks a lease of these numbers. They wait for no transaction."""
        elements = _nested(3, *(_element(struct.pack("=I", number)) for number in numbers))
        return [self._message(_GETELEMENT, family, _text(2, "lease"), elements, flags=_NLM_F_ACK) for family in (_NETDEV, _INET)]

    def find_address(self, address: bytes) -> bytes:
        """A request that fails unless the tables fence this address. It waits for no transaction."""
        name = "groups4" if len(address) == 4 else "groups6"
        return self._message(_GETELEMENT, _INET, _text(2, name), _nested(3, _element(address)), flags=_NLM_F_ACK)

    def renewal(self, length_ms: int) -> bytes:
        """The packet that gives the group whose number is its mark a lease of this length, or ``OPEN`` or ``HANDOVER``.

        Its checksum is wrong. If the tables are gone, the kernel drops it without a word in the log.
        """
        return _RENEWAL.pack(0x45, 0, _RENEWAL.size, 0, 0, 1, PROTOCOL_CARP, 0, b"\x7f\0\0\x01", self._loopback, length_ms)

    def _remove(self, families: Sequence[int] = (_NETDEV, _INET)) -> list[bytes]:
        """A table that does not exist cannot be deleted, but one that exists can be created."""
        return [self._message(kind, family) for family in families for kind in (_NEWTABLE, _DELTABLE)]

    def _message(self, kind: int, family: int, *attributes: bytes, flags: int = 0) -> bytes:
        created = kind in (_NEWTABLE, _NEWCHAIN, _NEWRULE, _NEWSET, _NEWELEMENT)
        return _message(kind, flags | (_NLM_F_CREATE if created else 0), family, _text(1, self.name), *attributes)

    def _table(self, family: int, groups: Sequence[FencedGroup], leases: dict[int, int]) -> Iterator[bytes]:
        yield self._message(_NEWTABLE, family, self._note)
        for number, name in enumerate(("lease", "handover"), 1):
            flags, size = _number(3, _TIMEOUT | _DYNAMIC), _nested(9, _number(1, 0xFFFF))
            yield self._message(_NEWSET, family, _text(2, name), flags, *_key(_TYPE_MARK), size, _number(10, number))
        for number, (name, kind) in enumerate((("groups4", _TYPE_IPV4), ("groups6", _TYPE_IPV6)), 3):
            yield self._message(
                _NEWSET, family, _text(2, name), _number(3, _MAP), *_key(kind), _number(6, _DATA_VERDICT), _number(10, number)
            )
        yield from self._renewals(family, sorted({group.lease_ms for group in groups} - {0}))
        for group in groups:
            yield self._parts[group][family].chain
        if family == _NETDEV:
            yield from self._ingress(groups)
        else:
            yield from self._output()
            if marks := {ip: group.reply_mark for group in groups if group.reply_mark for ip in group.addresses}:
                yield from self._replies(marks)
            if closed := [ip for group in groups if group.closed for ip in group.addresses]:
                yield from self._input(closed)
        yield from self._elements(family, "lease", [_element(struct.pack("=I", number), lasts_ms=ms) for number, ms in leases.items()])
        for name, length in (("groups4", 4), ("groups6", 16)):
            found = [element for group in groups for element in self._parts[group][family].elements[length]]
            yield from self._elements(family, name, found)

    def _elements(self, family: int, name: str, elements: Sequence[bytes]) -> Iterator[bytes]:
        for start in range(0, len(elements), _ELEMENTS_AT_ONCE):
            yield self._message(_NEWELEMENT, family, _text(2, name), _nested(3, *elements[start : start + _ELEMENTS_AT_ONCE]))

    def _renewals(self, family: int, lengths_ms: Sequence[int]) -> Iterator[bytes]:
        """What a packet on the loopback interface changes. The table that sees it last drops it."""
        yield self._message(_NEWCHAIN, family, _text(3, "renewals"))
        answers, silence = _change("handover", _DELETE), _change("handover", _UPDATE, _HANDOVER_MS)
        changes = {OPEN: (_ENDLESS_MS, answers), HANDOVER: (_HANDOVER_MS, silence)} | {one: (one, answers) for one in lengths_ms}
        for length_ms, (lasts_ms, change) in changes.items():
            wanted = _match(_load(_TRANSPORT_HEADER, 0, 4), struct.pack("!I", length_ms))
            yield self._rule(family, "renewals", wanted, _meta(_META_MARK), _change("lease", _UPDATE, lasts_ms), change)
        if family == _INET:
            yield self._rule(family, "renewals", _verdict(_DROP))
        yield self._base(family, "loopback", _INGRESS[family], -500 if family == _NETDEV else -499, "lo")
        ours = _match(_load(_NETWORK_HEADER, 16, 4), self._loopback)
        yield self._rule(family, "loopback", _protocol(family, _IPV4), ours, _verdict(_GOTO, "renewals"))

    def _check(self, family: int, number: int) -> Iterator[bytes]:
        """The chain that decides about everything that concerns one group."""
        chain = _chain(number)
        yield self._message(_NEWCHAIN, family, _text(3, chain))
        yield self._rule(family, chain, _constant(number), _lookup("lease", _number(5, _INVERTED)), _drop())
        asked = _protocol(family, _ARP) if family == _NETDEV else _icmpv6(_SOLICITATION, _AT_LEAST)
        yield self._rule(family, chain, asked, _constant(number), _lookup("handover"), _drop())

    def _ingress(self, groups: Sequence[FencedGroup]) -> Iterator[bytes]:
        yield self._message(_NEWCHAIN, _NETDEV, _text(3, "received"))
        for protocol, offset, size, name in ((_IPV4, 16, 4, "groups4"), (_IPV6, 24, 16, "groups6"), (_ARP, 24, 4, "groups4")):
            yield self._rule(_NETDEV, "received", _protocol(_NETDEV, protocol), _load(_NETWORK_HEADER, offset, size), _by_map(name))
        no_routers = _icmpv6(_ROUTER_ADVERTISEMENT, family=_NETDEV) + _verdict(_DROP)
        received = _verdict(_GOTO, "received")
        for device, is_own in sorted({(group.device, group.has_own_device) for group in groups}):
            yield self._base(_NETDEV, f"from-{device}", _INGRESS[_NETDEV], -500, device)
            if is_own:
                yield self._rule(_NETDEV, f"from-{device}", no_routers)
            yield self._rule(_NETDEV, f"from-{device}", received)

    def _output(self) -> Iterator[bytes]:
        yield self._base(_INET, "sent", _LOCAL_OUT, -300)
        yield self._rule(_INET, "sent", _match(_meta(_META_OIFNAME), _name("lo")), _verdict(_ACCEPT))
        for protocol, offset, size, name in ((_IPV4, 12, 4, "groups4"), (_IPV6, 8, 16, "groups6")):
            yield self._rule(_INET, "sent", _protocol(_INET, protocol), _load(_NETWORK_HEADER, offset, size), _by_map(name))
        yield self._rule(_INET, "sent", _icmpv6(_LISTENER_REPORT), _match(_meta(_META_OIFNAME), DEVICE_PREFIX.encode()), _drop())

    def _input(self, closed: Sequence[bytes]) -> Iterator[bytes]:
        """Refuses what the programs of this host would get at these addresses. What kube-proxy redirects does not come here any more."""
        yield self._base(_INET, "local", _LOCAL_IN, _AFTER_IPVS)
        # If this host connects to a Service at one of its addresses, that address is the source too, and the answers come here.
        yield self._rule(_INET, "local", _is_reply(), _verdict(_ACCEPT))
        for protocol in (_ICMP, _ICMPV6):
            yield self._rule(_INET, "local", _match(_meta(_META_L4PROTO), protocol), _verdict(_ACCEPT))
        for number, (name, kind, protocol, offset) in enumerate(
            (("closed4", _TYPE_IPV4, _IPV4, 16), ("closed6", _TYPE_IPV6, _IPV6, 24)), 5
        ):
            size = _SIZES[kind]
            yield self._message(_NEWSET, _INET, _text(2, name), _number(3, 0), *_key(kind), _number(10, number))
            yield from self._elements(_INET, name, [_element(ip) for ip in closed if len(ip) == size])
            is_closed = _protocol(_INET, protocol) + _load(_NETWORK_HEADER, offset, size) + _lookup(name)
            yield self._rule(_INET, "local", is_closed, _match(_meta(_META_L4PROTO), _TCP), _refuse(_TCP_RESET))
            yield self._rule(_INET, "local", is_closed, _refuse(_ICMPX_UNREACHABLE))

    def _replies(self, marks: dict[bytes, int]) -> Iterator[bytes]:
        """Marks the replies in connections to these addresses, also if kube-proxy has redirected them to a pod or to this host."""
        yield self._base(_INET, "replies-of-pods", _PRE_ROUTING, _AFTER_MANGLE)
        yield self._base(_INET, "replies-of-host", _LOCAL_OUT, _AFTER_MANGLE, kind="route")
        set_mark = _expression("meta", _number(2, _META_MARK), _number(3, _REGISTER))
        to_marks = _number(3, _MAP), _number(6, _TYPE_MARK), _number(7, 4), _attribute(13, _VALUES_IN_HOST_ORDER)
        for name, kind, key in (("marks4", _TYPE_IPV4, _CT_DESTINATION4), ("marks6", _TYPE_IPV6, _CT_DESTINATION6)):
            yield self._message(_NEWSET, _INET, _text(2, name), *to_marks, *_key(kind), _number(10, key))
            yield from self._elements(_INET, name, [_marked(ip, mark) for ip, mark in marks.items() if len(ip) == _SIZES[kind]])
            asked_address = _expression("ct", _number(1, _REGISTER), _number(2, key), _attribute(3, _ORIGINAL))
            for chain in ("replies-of-pods", "replies-of-host"):
                yield self._rule(_INET, chain, _is_reply(), asked_address, _lookup(name, _number(3, _REGISTER)), set_mark)

    def _base(self, family: int, name: str, hook: int, priority: int, device: str = "", *, kind: str = "filter") -> bytes:
        place = [_number(1, hook), _number(2, priority), *([_text(3, device)] if device else [])]
        return self._message(_NEWCHAIN, family, _text(3, name), _nested(4, *place), _text(7, kind))

    def _rule(self, family: int, chain: str, *expressions: bytes) -> bytes:
        return self._message(_NEWRULE, family, _text(2, chain), _nested(4, *expressions), flags=_NLM_F_APPEND)


def _chain(number: int) -> str:
    return f"group-{number}"


def _name(device: str) -> bytes:
    return device.encode().ljust(16, b"\0")


def _key(kind: int) -> tuple[bytes, ...]:
    order = (_attribute(13, _HOST_ORDER),) if kind == _TYPE_MARK else ()
    return _number(4, kind), _number(5, _SIZES[kind]), *order


def _element(key: bytes, *, lasts_ms: int = 0, chain: str = "") -> bytes:
    lasts = _attribute(4, struct.pack("!Q", lasts_ms)) if lasts_ms else b""
    verdict = _nested(2, _nested(2, _number(1, _GOTO), _text(2, chain))) if chain else b""
    return _nested(1, _nested(1, _attribute(1, key)), verdict, lasts)


def _marked(address: bytes, mark: int) -> bytes:
    return _nested(1, _nested(1, _attribute(1, address)), _nested(2, _attribute(1, struct.pack("=I", mark))))


def _protocol(family: int, ethertype: bytes) -> bytes:
    return _match(_meta(_META_NFPROTO), _NFPROTO[ethertype]) if family == _INET else _match(_meta(_META_PROTOCOL), ethertype)


def _icmpv6(kind: bytes, comparison: int = _EQUAL, family: int = _INET) -> bytes:
    """Go on only with ICMPv6 messages of this type, or from this type on."""
    return _protocol(family, _IPV6) + _match(_meta(_META_L4PROTO), _ICMPV6) + _match(_load(_TRANSPORT_HEADER, 0, 1), kind, comparison)


def _is_reply() -> bytes:
    return _match(_expression("ct", _number(1, _REGISTER), _number(2, _CT_DIRECTION)), _REPLY)


def _constant(number: int) -> bytes:
    """Bring a number into the register in a way that ``nft`` can write: mark & number | number."""
    mask, flip = bytes(4), struct.pack("=I", number)
    size = _number(3, 4)
    mixed = _expression(
        "bitwise", _number(1, _REGISTER), _number(2, _REGISTER), size, _nested(4, _attribute(1, mask)), _nested(5, _attribute(1, flip))
    )
    return _meta(_META_MARK) + mixed


def _lookup(name: str, *more: bytes) -> bytes:
    return _expression("lookup", _text(1, name), _number(2, _REGISTER), *more)


def _by_map(name: str) -> bytes:
    return _lookup(name, _number(3, _VERDICT))


def _change(name: str, operation: int, lasts_ms: int = 0) -> bytes:
    lasts = _attribute(6, struct.pack("!Q", lasts_ms)) if lasts_ms else b""
    return _expression("dynset", _text(1, name), _number(3, operation), _number(4, _REGISTER), lasts)


def _drop() -> bytes:
    return _expression("counter") + _verdict(_DROP)


def _refuse(kind: int) -> bytes:
    """The client gets "connection refused" at once. The kernel limits how many ICMP errors it sends, so TCP clients get a reset instead."""
    return _expression("counter") + _expression("reject", _number(1, kind), _attribute(2, bytes([_ICMPX_PORT])))
