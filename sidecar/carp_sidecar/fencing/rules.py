"""Encodes the nftables rules of the fence, and the packets that renew its leases.

The fence silences a CARP master whose daemon (the sidecar) hangs or has died. This module only
builds bytes, and ``carp_sidecar.fencing.fence`` sends them.

Theory of operation
===================

The kernel of a master whose daemon hangs would go on answering for the virtual IPs. So each group
(a set of virtual IPs that fail over together) has a *lease*, which is an element of the set
``lease`` that expires after 2.5 advertisement intervals. Without its lease, no packet to or from
the group's addresses passes.

A packet renews the lease, because an nftables transaction would have to wait until other programs
have finished theirs. After each CARP advertisement, the daemon sends a packet to its own loopback
interface. The payload is the length of the lease in milliseconds, and the firewall mark is the
number of the group. A rule sees the packet and updates the element. Only a process with NET_RAW and
NET_ADMIN can send such a packet.

A set belongs to one family, so there are two tables of the same name, and each renewal passes both:

- ``netdev`` drops IP packets and ARP requests for the addresses. It is hooked only to the devices
  that hold addresses, so the traffic of other devices is not slowed down. It also drops router
  advertisements on the macvlan of a virtual MAC, which would otherwise get a default route from
  them. The sysctl that prevents this cannot be written in a pod.
- ``inet`` drops what this host sends from the addresses, including neighbor advertisements. It also
  drops all MLD reports from a virtual MAC. The kernel sends them whether the daemon is alive or
  not, and switches would learn from them that the MAC is on this host.

The table ``inet`` also closes ports. For a group with closed host ports, it rejects the packets
that would reach the programs of this host, and ``nft_portmap`` keeps those packets from reaching
the hostPorts of pods. Packets for closed NodePorts are dropped before kube-proxy translates them.

A backup has a lease that never ends, so that it can route packets to the addresses as if there were
no fence. During a handover (a planned change of master), the old master still answers IP packets,
but neither ARP nor neighbor discovery. Those answers would mislead clients and switches that
already know the successor.

The comment above each rule is the line that ``nft list`` prints for it, for IPv4 and without the
values of counters.
"""

__all__ = ["HANDOVER", "OPEN", "FencedGroup", "Tables", "errnos"]

import hashlib
import struct
from collections.abc import Iterable, Iterator, Sequence
from ipaddress import IPv6Address
from typing import NamedTuple

from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netlink import acknowledgements
from carp_protocol.ports import PROTOCOL_NUMBERS, PortRange
from carp_protocol.timing import HANDOVER_LIMIT_S, PARKED_S
from carp_sidecar.kernel.fenced_group import FencedGroup
from carp_sidecar.kernel.macvlan import DEVICE_PREFIX
from carp_sidecar.kernel.requests import PROTOCOL_CARP

# Two special values that a renewal may carry instead of the length of a lease.
OPEN = 0
"""The lease never ends."""
HANDOVER = 1
"""IP packets still pass for a short time, but ARP and neighbor discovery do not."""
_HANDOVER_MS = round(1250 * HANDOVER_LIMIT_S)
"""The length of the lease during a handover. It exceeds an old master's wait for its successor."""
_ENDLESS_MS = 10 * 365 * 86_400_000
"""The timeout of a lease that never ends: ten years.

An element that is created without a timeout could not be given one later.
"""
_MAX_LEASES = 0xFFFF
_TICKLE_PRIORITY = struct.pack("=I", 0xCA7B0000)

_RENEWAL = struct.Struct("!BBHHHBBH4s4sI")
"""The packet that renews a lease: an IPv4 header, and the length of the lease."""

# linux/netfilter.h, linux/netfilter/nf_tables.h
_ARP_FAMILY = 3
_INGRESS = {nft.NETDEV: 0, nft.INET: 5}  # NF_NETDEV_INGRESS, NF_INET_INGRESS
_INGRESS_PRIORITY = {nft.NETDEV: -500, nft.INET: -499}
"""The hook priorities, which let a renewal pass the table ``netdev`` before ``inet`` drops it."""
_RAW = -300
_AFTER_MANGLE = -140
_AFTER_IPVS = 150
"""A hook priority after those of IPVS, which takes its packets at priorities up to 100."""
_NEWTABLE = 0
_NEWSET = 9
_GETELEMENT = 13
_META_PROTOCOL = 1
_META_PRIORITY = 2
_META_IIFNAME = 6
_META_OIFNAME = 7
_CT_DIRECTION = 1
_REPLY = b"\x01"
_AT_MOST = 3
_AT_LEAST = 5
_DESTINATION_PORT_AT = 2
# The operations on a dynamic set.
_UPDATE = 1
_DELETE = 2
# The types of the expression "reject".
_TCP_RESET = 1
_ICMPX_UNREACHABLE = 2
_ICMPX_PORT = 1  # the ICMP code for _ICMPX_UNREACHABLE

# Attribute types that only these rules need.
_TABLE_USERDATA = 6
_DYNSET_SET_NAME = 1
_DYNSET_OP = 3
_DYNSET_SREG_KEY = 4
_DYNSET_TIMEOUT = 6
_REJECT_TYPE = 1
_REJECT_ICMP_CODE = 2
# NFTNL_UDATA_SET_DATABYTEORDER, so that "nft list" shows marks correctly.
_VALUES_IN_HOST_ORDER = struct.pack("=BBI", 1, 4, 1)

_ETHERTYPE_ARP = b"\x08\x06"
_ARP_SENDER_AT = 14
_ARP_TARGET_AT = 24
_ICMP = b"\x01"
_TCP = b"\x06"
_ICMPV6 = b"\x3a"
# ICMPv6 types (RFC 4861, 4.2 to 4.4).
_ROUTER_ADVERTISEMENT = b"\x86"
_SOLICITATION = b"\x87"
_NEIGHBOR_ADVERTISEMENT = b"\x88"
_NEIGHBOR_TARGET_AT = 8
_LISTENER_REPORT = b"\x8f"  # RFC 3810, 5.2
_ALL_NODES = IPv6Address("ff02::1").packed


class _IpVersion(NamedTuple):
    """The constants that differ between IPv4 and IPv6."""

    version: int
    address: nft.Type
    ethertype: bytes
    family: int
    source_at: int
    destination_at: int
    ct_destination: int

    def of(self, addresses: Iterable[bytes]) -> list[bytes]:
        """Return those of the packed addresses that have this IP version."""
        return [address for address in addresses if len(address) == self.address.size]

    def source(self) -> bytes:
        return nft.payload(nft.NETWORK_HEADER, self.source_at, self.address.size)

    def destination(self) -> bytes:
        return nft.payload(nft.NETWORK_HEADER, self.destination_at, self.address.size)

    @property
    def groups(self) -> str:
        """The name of the verdict map from each address to the chain of its group."""
        return f"groups{self.version}"


_IPV4 = _IpVersion(
    4, nft.ADDRESS4, b"\x08\x00", nft.IPV4, source_at=12, destination_at=16, ct_destination=20
)
_IPV6 = _IpVersion(
    6, nft.ADDRESS6, b"\x86\xdd", nft.IPV6, source_at=8, destination_at=24, ct_destination=22
)


def errnos(data: bytes) -> Iterator[int]:
    """Yield the errno of each acknowledgement in a netlink datagram. 0 means success."""
    return (number for _, number in acknowledgements(data))


class _EncodedGroup(NamedTuple):
    """The messages for one group in one table: its chain, and its map elements by IP version."""

    chain: bytes
    elements: dict[_IpVersion, list[bytes]]


class Tables:
    """Encodes the transactions and requests for the two tables of one daemon.

    ``owner`` distinguishes the daemons of a host. The name of the tables is derived from it, and
    ``nft list`` shows it as their comment.
    """

    def __init__(self, owner: str) -> None:
        digest = hashlib.sha256(owner.encode())
        self.name = f"kubecarp-{digest.hexdigest()[:8]}"
        # Each daemon sends its renewals to its own address in 127.0.0.0/8.
        self._loopback = b"\x7f" + digest.digest()[:3]
        comment = owner.encode() + b"\0"
        self._comment = nft.attribute(_TABLE_USERDATA, bytes([0, len(comment)]) + comment)
        self._netdev = nft.Table(nft.NETDEV, self.name)
        self._inet = nft.Table(nft.INET, self.name)
        self._tables = self._netdev, self._inet
        self._encoded: dict[FencedGroup, dict[nft.Table, _EncodedGroup]] = {}
        """The encoded rules of each group, cached so that a change re-encodes only that group."""
        self._removals = [*self._netdev.remove(), *self._inet.remove()]
        self.remove = nft.transaction(self._removals)
        """The transaction that removes both tables, whether they exist or not."""
        arp = nft.Table(_ARP_FAMILY, self.name)
        self.find_old = arp.find()
        """A request that succeeds only if the obsolete tables of an early release exist.

        That release used the families ``arp`` and ``inet``. The request never waits for a
        transaction.
        """
        self.remove_old = nft.transaction([*arp.remove(), *self._inet.remove()])
        """The transaction that removes the obsolete tables.

        It is separate, because a kernel without the family ``arp`` refuses the whole transaction.
        """

    def build(self, groups: Sequence[FencedGroup], masters: Iterable[int]) -> bytes:
        """Return the transaction that replaces both tables.

        ``masters`` contains the numbers of the groups whose addresses this host holds. Their leases
        begin to run at once, and the leases of all other groups never end.
        """
        self._encoded = {group: self._encoded.get(group) or self._encode(group) for group in groups}
        masters = set(masters)
        leases = []
        for group in groups:
            lease_ends = group.lease_ms and group.number in masters
            lasts_ms = group.lease_ms if lease_ends else _ENDLESS_MS
            leases.append(nft.element(_mark(group.number), lasts_ms=lasts_ms))
        additions = [
            message for table in self._tables for message in self._table(table, groups, leases)
        ]
        return nft.transaction([*self._removals, *additions])

    def park(self, group: FencedGroup, interface: str) -> bytes:
        """Return the transaction that parks a group: it stays in service without a daemon.

        The rules let the kernel begin a handover by itself when another host announces an address
        of the group. A host without a daemon sends no announcements, so a switch that reflects the
        host's own frames cannot trigger these rules.
        """
        chain = f"parked-{group.number}"
        # update @handover { meta mark & NUMBER | NUMBER timeout 1m }
        hand_over = _load_constant(group.number) + _change_element(
            "handover", _UPDATE, PARKED_S * 1000
        )
        messages = [_at_ingress(table, chain, interface) for table in self._tables]
        for address in _IPV4.of(group.addresses):
            is_sender = nft.match(_arp_address(_ARP_SENDER_AT), address)
            is_target = nft.match(_arp_address(_ARP_TARGET_AT), address)
            # arp saddr ip ADDRESS arp daddr ip ADDRESS update ...
            messages.append(self._netdev.rule(chain, _is_arp(), is_sender, is_target, hand_over))
        for address in _IPV6.of(group.addresses):
            is_to_all = nft.match(_IPV6.destination(), _ALL_NODES)
            target = nft.payload(nft.TRANSPORT_HEADER, _NEIGHBOR_TARGET_AT, len(address))
            is_target = nft.match(target, address)
            is_advert = _is_icmpv6(self._inet, _NEIGHBOR_ADVERTISEMENT)
            # icmpv6 type nd-neighbor-advert ip6 daddr ff02::1 @th,64,128 ADDRESS update ...
            messages.append(self._inet.rule(chain, is_advert, is_to_all, is_target, hand_over))
        return nft.transaction(messages)

    def find(self, numbers: Iterable[int]) -> list[bytes]:
        """Return requests that fail if a table is gone, or lacks the lease of one of these groups.

        The requests never wait for another program's transaction.
        """
        keys = [_mark(number) for number in numbers]
        return [_find_elements(table, "lease", keys) for table in self._tables]

    def find_address(self, address: bytes) -> bytes:
        """Return a request that fails unless the tables contain this packed address.

        It never waits for a transaction.
        """
        ip = _IPV4 if len(address) == _IPV4.address.size else _IPV6
        return _find_elements(self._inet, ip.groups, [address])

    def renewal(self, length_ms: int) -> bytes:
        """Return the packet that sets a lease to ``length_ms``, ``OPEN`` or ``HANDOVER``.

        The sender selects the group with the packet's firewall mark. The checksum is deliberately
        wrong, so that the kernel silently drops the packet if the tables are gone.
        """
        version_and_length = 0x45
        ttl = 1
        source = b"\x7f\0\0\x01"
        header = (version_and_length, 0, _RENEWAL.size, 0, 0, ttl, PROTOCOL_CARP, 0)
        return _RENEWAL.pack(*header, source, self._loopback, length_ms)

    def _encode(self, group: FencedGroup) -> dict[nft.Table, _EncodedGroup]:
        chain = _chain(group.number)
        elements = {
            ip: [nft.element(address, chain=chain) for address in ip.of(group.addresses)]
            for ip in (_IPV4, _IPV6)
        }
        return {
            table: _EncodedGroup(b"".join(_group_chain(table, group.number)), elements)
            for table in self._tables
        }

    def _table(
        self, table: nft.Table, groups: Sequence[FencedGroup], leases: Sequence[bytes]
    ) -> Iterator[bytes]:
        """Yield the messages that create one table.

        The order matters, because a set or a chain must exist before a rule or an element names it.
        """
        yield _request(table, _NEWTABLE, nft.CREATE, self._comment)
        for name in ("lease", "handover"):
            yield table.set(name, nft.MARK, flags=nft.TIMEOUT | nft.DYNAMIC, size=_MAX_LEASES)
        for ip in (_IPV4, _IPV6):
            yield table.set(ip.groups, ip.address, nft.VERDICT)
        yield from self._renewals(table, sorted({group.lease_ms for group in groups} - {0}))
        encoded = [self._encoded[group][table] for group in groups]
        yield from (encoded_group.chain for encoded_group in encoded)
        if table == self._netdev:
            yield from _rules_of_netdev(table, groups)
        else:
            yield from _rules_of_inet(table, groups)
        yield from table.elements("lease", leases)
        for ip in (_IPV4, _IPV6):
            yield from table.elements(
                ip.groups,
                [element for encoded_group in encoded for element in encoded_group.elements[ip]],
            )

    def _renewals(self, table: nft.Table, lengths_ms: Sequence[int]) -> Iterator[bytes]:
        """Yield the rules that apply renewal packets. The last table to see one drops it."""
        yield table.chain("renewals")
        end_handover = _change_element("handover", _DELETE)
        begin_handover = _change_element("handover", _UPDATE, _HANDOVER_MS)
        changes = {OPEN: (_ENDLESS_MS, end_handover), HANDOVER: (_HANDOVER_MS, begin_handover)}
        changes |= {length_ms: (length_ms, end_handover) for length_ms in lengths_ms}
        for length_ms, (lasts_ms, change) in changes.items():
            has_length = nft.match(
                nft.payload(nft.TRANSPORT_HEADER, 0, 4), struct.pack("!I", length_ms)
            )
            # @th,0,32 0x1f4 update @lease { meta mark timeout 500ms }
            #     delete @handover { meta mark }
            yield table.rule(
                "renewals",
                has_length,
                nft.meta(nft.META_MARK),
                _change_element("lease", _UPDATE, lasts_ms),
                change,
            )
        if table == self._inet:
            # drop
            yield table.rule("renewals", nft.verdict(nft.DROP))
        yield _at_ingress(table, "loopback", "lo")
        # ip daddr 127.X.Y.Z goto renewals
        yield table.rule(
            "loopback",
            _is_ip(table, _IPV4),
            nft.match(_IPV4.destination(), self._loopback),
            nft.goto("renewals"),
        )


# ---- chains ----


def _group_chain(table: nft.Table, number: int) -> Iterator[bytes]:
    """Yield the chain that decides whether a packet to or from one group's addresses may pass."""
    chain = _chain(number)
    yield table.chain(chain)
    # meta mark & NUMBER | NUMBER != @lease counter drop
    yield table.rule(chain, _load_constant(number), nft.lookup("lease", inverted=True), _drop())
    # meta protocol arp meta mark & NUMBER | NUMBER == @handover counter drop
    # icmpv6 type >= nd-neighbor-solicit meta mark & NUMBER | NUMBER == @handover counter drop
    is_about_neighbors = (
        _is_arp() if table.family == nft.NETDEV else _is_icmpv6(table, _SOLICITATION, _AT_LEAST)
    )
    yield table.rule(
        chain, is_about_neighbors, _load_constant(number), nft.lookup("handover"), _drop()
    )


def _rules_of_netdev(table: nft.Table, groups: Sequence[FencedGroup]) -> Iterator[bytes]:
    yield table.chain("received")
    for ip in (_IPV4, _IPV6):
        # ip daddr vmap @groups4
        yield table.rule("received", _is_ip(table, ip), ip.destination(), _to_group(ip))
    # arp daddr ip vmap @groups4
    yield table.rule("received", _is_arp(), _arp_address(_ARP_TARGET_AT), _to_group(_IPV4))
    no_routers = _is_icmpv6(table, _ROUTER_ADVERTISEMENT) + nft.verdict(nft.DROP)
    received = nft.goto("received")
    for device, is_own in sorted({(group.device, group.has_own_device) for group in groups}):
        chain = f"from-{device}"
        yield _at_ingress(table, chain, device)
        if is_own:
            # icmpv6 type nd-router-advert drop
            yield table.rule(chain, no_routers)
        # goto received
        yield table.rule(chain, received)


def _rules_of_inet(table: nft.Table, groups: Sequence[FencedGroup]) -> Iterator[bytes]:
    """Yield the chains of the table ``inet``.

    The rules for replies and for closed ports turn connection tracking on, so we write them only if
    a group needs them.
    """
    yield from _output(table)
    marks = {
        address: group.reply_mark
        for group in groups
        if group.reply_mark
        for address in group.addresses
    }
    if marks:
        yield from _replies(table, marks)
    if closed := [address for group in groups if group.closed for address in group.addresses]:
        yield from _input(table, closed)
    if with_closed_ports := [group for group in groups if group.closed_ports]:
        yield from _node_ports(table, with_closed_ports)


def _output(table: nft.Table) -> Iterator[bytes]:
    yield table.base_chain("sent", nft.LOCAL_OUT, _RAW)
    # oifname "lo" accept
    yield table.rule(
        "sent", nft.match(nft.meta(_META_OIFNAME), b"lo".ljust(16, b"\0")), nft.verdict(nft.ACCEPT)
    )
    for ip in (_IPV4, _IPV6):
        # ip saddr vmap @groups4
        yield table.rule("sent", _is_ip(table, ip), ip.source(), _to_group(ip))
    # icmpv6 type mld2-listener-report oifname "carp*" counter drop
    yield table.rule(
        "sent",
        _is_icmpv6(table, _LISTENER_REPORT),
        nft.match(nft.meta(_META_OIFNAME), DEVICE_PREFIX.encode()),
        _drop(),
    )


def _input(table: nft.Table, closed: Sequence[bytes]) -> Iterator[bytes]:
    """Reject packets for programs of this host at these addresses.

    Packets that kube-proxy has redirected to a pod do not reach this hook.
    """
    yield table.base_chain("local", nft.LOCAL_IN, _AFTER_IPVS)
    # If this host connects to a Service at one of its own addresses, that address is also the
    # source, and the replies arrive here.
    # ct direction reply accept
    yield table.rule("local", _is_reply(), nft.verdict(nft.ACCEPT))
    # So do the tickles for such a client, which connection tracking does not see.
    is_own = nft.match(nft.meta(_META_IIFNAME), b"lo".ljust(16, b"\0"))
    is_tickle = nft.match(nft.meta(_META_PRIORITY), _TICKLE_PRIORITY)
    # iifname "lo" meta priority ca7b:0 accept
    yield table.rule("local", is_own, is_tickle, nft.verdict(nft.ACCEPT))
    for protocol in (_ICMP, _ICMPV6):
        # meta l4proto icmp accept
        yield table.rule("local", _has_protocol(protocol), nft.verdict(nft.ACCEPT))
    for ip in (_IPV4, _IPV6):
        name = f"closed{ip.version}"
        yield table.set(name, ip.address)
        yield from table.elements(name, [nft.element(address) for address in ip.of(closed)])
        is_closed = _is_ip(table, ip) + ip.destination() + nft.lookup(name)
        # ip daddr @closed4 meta l4proto tcp counter reject with tcp reset
        yield table.rule("local", is_closed, _has_protocol(_TCP), _reject(_TCP_RESET))
        # ip daddr @closed4 counter reject
        yield table.rule("local", is_closed, _reject(_ICMPX_UNREACHABLE))


def _node_ports(table: nft.Table, groups: Sequence[FencedGroup]) -> Iterator[bytes]:
    """Drop packets for closed NodePorts, as kube-proxy does with clients outside source ranges."""
    yield table.base_chain("node-ports", nft.PRE_ROUTING, _AFTER_MANGLE)
    # ct direction reply accept
    yield table.rule("node-ports", _is_reply(), nft.verdict(nft.ACCEPT))
    chains = {group: f"node-ports-{group.number}" for group in groups}
    for group, chain in chains.items():
        yield from _node_ports_of_group(table, group, chain)
    for ip in (_IPV4, _IPV6):
        name = f"nodeports{ip.version}"
        elements = [
            nft.element(address, chain=chain)
            for group, chain in chains.items()
            for address in ip.of(group.addresses)
        ]
        yield table.set(name, ip.address, nft.VERDICT)
        yield from table.elements(name, elements)
        to_group = nft.lookup(name, into=nft.VERDICT_REGISTER)
        # ip daddr vmap @nodeports4
        yield table.rule("node-ports", _is_ip(table, ip), ip.destination(), to_group)


def _node_ports_of_group(table: nft.Table, group: FencedGroup, chain: str) -> Iterator[bytes]:
    yield table.chain(chain)
    for address, protocol, ports in group.service_ports:
        ip = _IPV4 if address.version == 4 else _IPV6
        has_address = _is_ip(table, ip) + nft.match(ip.destination(), address.packed)
        # ip daddr ADDRESS tcp dport 32400-32400 accept
        yield table.rule(chain, has_address, _has_port(protocol, ports), nft.verdict(nft.ACCEPT))
    for ports in group.closed_ports:
        for protocol in PROTOCOL_NUMBERS:
            # tcp dport 30000-32767 counter drop
            yield table.rule(chain, _has_port(protocol, ports), _drop())


def _replies(table: nft.Table, marks: dict[bytes, int]) -> Iterator[bytes]:
    """Mark the replies in connections to these addresses.

    This includes connections that kube-proxy has redirected to a pod or to this host.
    """
    yield table.base_chain("replies-of-pods", nft.PRE_ROUTING, _AFTER_MANGLE)
    yield table.base_chain("replies-of-host", nft.LOCAL_OUT, _AFTER_MANGLE, kind="route")
    set_mark = nft.expression(
        "meta", nft.number(nft.META_KEY, nft.META_MARK), nft.number(nft.META_SREG, nft.REGISTER)
    )
    for ip in (_IPV4, _IPV6):
        name = f"marks{ip.version}"
        yield _map_to_marks(table, name, ip.address)
        yield from table.elements(
            name, [nft.element(address, _mark(marks[address])) for address in ip.of(marks)]
        )
        original_destination = nft.ct(ip.ct_destination, original=True)
        for chain in ("replies-of-pods", "replies-of-host"):
            # ct direction reply meta mark set ct original ip daddr map @marks4
            yield table.rule(
                chain,
                _is_reply(),
                original_destination,
                nft.lookup(name, into=nft.REGISTER),
                set_mark,
            )


# ---- messages ----


def _request(table: nft.Table, kind: int, flags: int, *attributes: bytes) -> bytes:
    return nft.message(kind, flags, table.family, nft.text(nft.TABLE_NAME, table.name), *attributes)


def _find_elements(table: nft.Table, name: str, keys: Iterable[bytes]) -> bytes:
    elements = nft.nested(nft.SET_ELEM_LIST_ELEMENTS, *map(nft.element, keys))
    return _request(table, _GETELEMENT, nft.ACK, nft.text(nft.SET_ELEM_LIST_SET, name), elements)


def _map_to_marks(table: nft.Table, name: str, key: nft.Type) -> bytes:
    numbers = {
        nft.SET_ID: 1,
        nft.SET_FLAGS: nft.MAP,
        nft.SET_KEY_TYPE: key.code,
        nft.SET_KEY_LEN: key.size,
        nft.SET_DATA_TYPE: nft.MARK.code,
        nft.SET_DATA_LEN: nft.MARK.size,
    }
    attributes = [nft.number(kind, value) for kind, value in numbers.items()]
    byte_order = nft.attribute(nft.SET_USERDATA, _VALUES_IN_HOST_ORDER)
    return _request(
        table, _NEWSET, nft.CREATE, nft.text(nft.SET_NAME, name), *attributes, byte_order
    )


def _at_ingress(table: nft.Table, chain: str, device: str) -> bytes:
    return table.base_chain(
        chain, _INGRESS[table.family], _INGRESS_PRIORITY[table.family], device=device
    )


def _chain(number: int) -> str:
    return f"group-{number}"


def _mark(number: int) -> bytes:
    return struct.pack("=I", number)


# ---- parts of rules ----


def _is_ip(table: nft.Table, ip: _IpVersion) -> bytes:
    if table.family == nft.INET:
        return nft.match(nft.meta(nft.META_NFPROTO), bytes([ip.family]))
    return nft.match(nft.meta(_META_PROTOCOL), ip.ethertype)


def _is_arp() -> bytes:
    return nft.match(nft.meta(_META_PROTOCOL), _ETHERTYPE_ARP)


def _arp_address(offset: int) -> bytes:
    return nft.payload(nft.NETWORK_HEADER, offset, _IPV4.address.size)


def _has_protocol(protocol: bytes) -> bytes:
    return nft.match(nft.meta(nft.META_L4PROTO), protocol)


def _has_port(protocol: str, ports: PortRange) -> bytes:
    port = nft.payload(nft.TRANSPORT_HEADER, _DESTINATION_PORT_AT, 2)
    return (
        _has_protocol(bytes([PROTOCOL_NUMBERS[protocol]]))
        + nft.match(port, ports.first.to_bytes(2), _AT_LEAST)
        + nft.match(port, ports.last.to_bytes(2), _AT_MOST)
    )


def _is_icmpv6(table: nft.Table, kind: bytes, comparison: int = nft.EQUAL) -> bytes:
    """Match ICMPv6 messages of this type, or with ``_AT_LEAST``, of this or a higher type."""
    return (
        _is_ip(table, _IPV6)
        + _has_protocol(_ICMPV6)
        + nft.match(nft.payload(nft.TRANSPORT_HEADER, 0, 1), kind, comparison)
    )


def _is_reply() -> bytes:
    return nft.match(nft.ct(_CT_DIRECTION), _REPLY)


def _load_constant(number: int) -> bytes:
    """Load a number into the register, in a way that the ``nft`` command can print and parse.

    It appears as ``meta mark & NUMBER | NUMBER``.
    """
    return nft.masked(nft.meta(nft.META_MARK), bytes(4), _mark(number))


def _to_group(ip: _IpVersion) -> bytes:
    return nft.lookup(ip.groups, into=nft.VERDICT_REGISTER)


def _change_element(name: str, operation: int, lasts_ms: int = 0) -> bytes:
    """Update or delete that element of a set whose key is in the register."""
    lasts = nft.attribute(_DYNSET_TIMEOUT, struct.pack("!Q", lasts_ms)) if lasts_ms else b""
    key = nft.number(_DYNSET_SREG_KEY, nft.REGISTER)
    return nft.expression(
        "dynset", nft.text(_DYNSET_SET_NAME, name), nft.number(_DYNSET_OP, operation), key, lasts
    )


def _drop() -> bytes:
    return nft.expression("counter") + nft.verdict(nft.DROP)


def _reject(kind: int) -> bytes:
    """Reject a packet, so that the client gets "connection refused" at once.

    The kernel limits the rate of its ICMP errors, so TCP clients should get a reset instead.
    """
    reject = nft.expression(
        "reject",
        nft.number(_REJECT_TYPE, kind),
        nft.attribute(_REJECT_ICMP_CODE, bytes([_ICMPX_PORT])),
    )
    return nft.expression("counter") + reject
