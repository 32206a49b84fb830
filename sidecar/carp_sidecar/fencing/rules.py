"""Encodes the nftables rules of the fence, and the packets that renew its leases.

This module only builds bytes, and ``fence.py`` sends them.

Theory of operation
===================

The lease of a group is an element of the set ``lease`` that expires after 2.5 advertisement
intervals. Without its lease, no packet to or from the group's addresses passes.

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

The table ``inet`` also carries out the *hold* of a new master. While a group is in the set
``hold``, no reset for an unknown connection leaves from its addresses. Such a reset lacks the flag
ACK, unlike one that refuses or aborts a connection (RFC 9293, 3.10.7.1). Holding only the resets
lets all traffic flow that can continue, whether a socket, a container or another node serves it.

On a gateway, such a reset has another source: a server that sees a different translation sends it,
or the firewall does in the name of a client. So the hold also drops those resets that leave through
the group's interface from an address that this host does not have.

For a UDP flow, the ICMP error "port unreachable" has the effect of a reset, so a gateway holds it
in the same two places. From the group's own addresses, it holds only the errors about the ports
that NAT assigns. The clients of a server that is down, such as DNS, should learn that at once.

A backup has a lease that never ends, so that it can route packets to the addresses as if there were
no fence. During a handover, the old master still answers IP packets, but neither ARP nor neighbor
discovery. Those answers would mislead clients and switches that already know the successor.

The comment above each rule is the line that ``nft list`` prints for it, for IPv4 and without the
values of counters.
"""

__all__ = ["END_HOLD", "HANDOVER", "HOLD", "OPEN", "FencedGroup", "Tables", "errnos"]

import hashlib
import struct
from collections.abc import Iterable, Iterator, Sequence
from ipaddress import IPv6Address
from typing import NamedTuple

from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel import priorities
from carp_common.kernel.netlink import acknowledgements
from carp_protocol.election.timing import HANDOVER_LIMIT_S, PARKED_S
from carp_protocol.settings.ports import PROTOCOL_NUMBERS, PortRange
from carp_sidecar.kernel.fenced_group import FencedGroup
from carp_sidecar.kernel.macvlan import DEVICE_PREFIX
from carp_sidecar.kernel.requests import PROTOCOL_CARP

# Special values that a renewal may carry instead of the length of a lease.
OPEN = 0
"""The lease never ends."""
HANDOVER = 1
"""IP packets still pass for a short time, but ARP and neighbor discovery do not."""
HOLD = 2
"""Resets for unknown connections are dropped. The lease stays as it is."""
END_HOLD = 3
_HOLD_S = 2 * PARKED_S
"""A hold ends by itself after this time, which exceeds the longest interval between adverts."""
_HANDOVER_MS = round(1250 * HANDOVER_LIMIT_S)
"""The length of the lease during a handover. It exceeds an old master's wait for its successor."""
_ENDLESS_MS = 10 * 365 * 86_400_000
"""The timeout of a lease that never ends: ten years.

An element that is created without a timeout could not be given one later.
"""
_MAX_LEASES = 0xFFFF

_RENEWAL = struct.Struct("!BBHHHBBH4s4sI")
"""The packet that renews a lease: an IPv4 header, and the length of the lease."""

# linux/netfilter.h, linux/netfilter/nf_tables.h
_INGRESS = {nft.NETDEV: 0, nft.INET: 5}  # NF_NETDEV_INGRESS, NF_INET_INGRESS
_INGRESS_PRIORITY = {nft.NETDEV: priorities.FENCE_NETDEV, nft.INET: priorities.FENCE_INET}
# The types of the expression "reject".
_TCP_RESET = 1
_ICMPX_UNREACHABLE = 2
_ICMPX_PORT = 1  # the ICMP code for _ICMPX_UNREACHABLE

# Attribute types that only these rules need.
_REJECT_TYPE = 1
_REJECT_ICMP_CODE = 2
# NFTNL_UDATA_SET_DATABYTEORDER, so that "nft list" shows marks correctly.
_VALUES_IN_HOST_ORDER = struct.pack("=BBI", 1, 4, 1)

_DROP = ip.COUNT + ip.DROP
_IS_ARP = nft.match(ip.LOAD_ETHER_TYPE, b"\x08\x06")
_LOOPBACK_NAME = b"lo".ljust(16, b"\0")
_ARP_SENDER_AT = 14
_ARP_TARGET_AT = 24
# ICMPv6 types (RFC 4861, 4.2 to 4.4).
_ROUTER_ADVERTISEMENT = 134
_SOLICITATION = 135
_NEIGHBOR_ADVERTISEMENT = 136
_NEIGHBOR_TARGET_AT = 8
_LISTENER_REPORT = 143  # RFC 3810, 5.2
_ALL_NODES = IPv6Address("ff02::1").packed
_PORT_UNREACHABLE = {ip.IPV4: bytes([3, 3]), ip.IPV6: bytes([1, 4])}
"""The ICMP type and code."""
# Offsets in an ICMP error, which quotes a packet after 8 bytes. We assume that it has no options.
_QUOTED_PROTOCOL_AT = {ip.IPV4: 8 + 9, ip.IPV6: 8 + 6}
_QUOTED_DESTINATION_PORT_AT = {ip.IPV4: 8 + 20 + 2, ip.IPV6: 8 + 40 + 2}
_FIRST_NAT_PORT = 1024


def errnos(data: bytes) -> Iterator[int]:
    """Yield the errno of each acknowledgement in a netlink datagram. 0 means success."""
    return (number for _, number in acknowledgements(data))


class _EncodedGroup(NamedTuple):
    """The messages for one group in one table: its chain, and its map elements by IP version."""

    chain: bytes
    elements: dict[ip.Version, list[bytes]]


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
        self._comment = nft.comment(nft.TABLE_USERDATA, owner)
        self._netdev = nft.Table(nft.NETDEV, self.name)
        self._inet = nft.Table(nft.INET, self.name)
        self._tables = self._netdev, self._inet
        self._encoded: dict[FencedGroup, dict[nft.Table, _EncodedGroup]] = {}
        """The encoded rules of each group, cached so that a change re-encodes only that group."""
        self._removals = [*self._netdev.remove(), *self._inet.remove()]
        self.remove = nft.transaction(self._removals)
        """The transaction that removes both tables, whether they exist or not."""
        arp = nft.Table(nft.ARP, self.name)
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
        hand_over = _load_constant(group.number) + ip.add_to_set("handover", PARKED_S)
        messages = [_at_ingress(table, chain, interface) for table in self._tables]
        for address in ip.IPV4.select(group.addresses):
            is_sender = nft.match(_arp_address(_ARP_SENDER_AT), address)
            is_target = nft.match(_arp_address(_ARP_TARGET_AT), address)
            # arp saddr ip ADDRESS arp daddr ip ADDRESS update ...
            messages.append(self._netdev.rule(chain, _IS_ARP, is_sender, is_target, hand_over))
        for address in ip.IPV6.select(group.addresses):
            is_to_all = nft.match(ip.IPV6.destination(), _ALL_NODES)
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
        return _find_elements(self._inet, _groups_map(ip.VERSIONS[len(address)]), [address])

    def renewal(self, length_ms: int) -> bytes:
        """Return the packet that sets a lease to ``length_ms``, or carries a special value.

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
            version: [
                nft.element(address, chain=chain) for address in version.select(group.addresses)
            ]
            for version in ip.VERSIONS.values()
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
        yield table.request(nft.NEWTABLE, nft.CREATE, self._comment)
        for name in ("lease", "handover", *(("hold",) if table == self._inet else ())):
            yield table.set(name, nft.MARK, flags=nft.TIMEOUT | nft.DYNAMIC, size=_MAX_LEASES)
        for version in ip.VERSIONS.values():
            yield table.set(_groups_map(version), version.address, nft.VERDICT)
        yield from self._renewals(table, sorted({group.lease_ms for group in groups} - {0}))
        encoded = [self._encoded[group][table] for group in groups]
        yield from (encoded_group.chain for encoded_group in encoded)
        if table == self._netdev:
            yield from _rules_of_netdev(table, groups)
        else:
            yield from _rules_of_inet(table, groups)
        yield from table.elements("lease", leases)
        for version in ip.VERSIONS.values():
            yield from table.elements(
                _groups_map(version),
                [element for group in encoded for element in group.elements[version]],
            )

    def _renewals(self, table: nft.Table, lengths_ms: Sequence[int]) -> Iterator[bytes]:
        """Yield the rules that apply renewal packets. The last table to see one drops it."""
        yield table.chain("renewals")
        end_handover = ip.delete_from_set("handover")
        begin_handover = ip.add_to_set("handover", _HANDOVER_MS / 1000)
        changes = {OPEN: (_ENDLESS_MS, end_handover), HANDOVER: (_HANDOVER_MS, begin_handover)}
        changes |= {length_ms: (length_ms, end_handover) for length_ms in lengths_ms}
        for length_ms, (lasts_ms, change) in changes.items():
            # @th,0,32 0x1f4 update @lease { meta mark timeout 500ms }
            #     delete @handover { meta mark }
            yield table.rule(
                "renewals",
                _carries(length_ms),
                nft.meta(nft.META_MARK),
                ip.add_to_set("lease", lasts_ms / 1000),
                change,
            )
        if table == self._inet:
            holds = {HOLD: ip.add_to_set("hold", _HOLD_S), END_HOLD: ip.delete_from_set("hold")}
            for value, change in holds.items():
                # @th,0,32 0x2 update @hold { meta mark timeout 2m }
                yield table.rule("renewals", _carries(value), nft.meta(nft.META_MARK), change)
            # drop
            yield table.rule("renewals", ip.DROP)
        yield _at_ingress(table, "loopback", "lo")
        # ip daddr 127.X.Y.Z goto renewals
        yield table.rule(
            "loopback",
            ip.IPV4.matches(table.family),
            nft.match(ip.IPV4.destination(), self._loopback),
            nft.goto("renewals"),
        )


# ---- chains ----


def _group_chain(table: nft.Table, number: int) -> Iterator[bytes]:
    """Yield the chain that decides whether a packet to or from one group's addresses may pass."""
    chain = _chain(number)
    yield table.chain(chain)
    # meta mark & NUMBER | NUMBER != @lease counter drop
    yield table.rule(chain, _load_constant(number), nft.lookup("lease", inverted=True), _DROP)
    # meta protocol arp meta mark & NUMBER | NUMBER == @handover counter drop
    # icmpv6 type >= nd-neighbor-solicit meta mark & NUMBER | NUMBER == @handover counter drop
    is_about_neighbors = (
        _IS_ARP if table.family == nft.NETDEV else _is_icmpv6(table, _SOLICITATION, ip.AT_LEAST)
    )
    yield table.rule(
        chain, is_about_neighbors, _load_constant(number), nft.lookup("handover"), _DROP
    )
    if table.family == nft.INET:
        # tcp flags rst tcp flags ! ack meta priority != ca7d:0
        #     meta mark & NUMBER | NUMBER == @hold counter drop
        yield table.rule(chain, _is_bare_reset(), _drop_in_hold(number))


def _rules_of_netdev(table: nft.Table, groups: Sequence[FencedGroup]) -> Iterator[bytes]:
    yield table.chain("received")
    for version in ip.VERSIONS.values():
        # ip daddr vmap @groups4
        yield table.rule(
            "received", version.matches(table.family), version.destination(), _to_group(version)
        )
    # arp daddr ip vmap @groups4
    yield table.rule("received", _IS_ARP, _arp_address(_ARP_TARGET_AT), _to_group(ip.IPV4))
    no_routers = _is_icmpv6(table, _ROUTER_ADVERTISEMENT) + ip.DROP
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
    yield from _resets(table)
    if gateways := [group for group in groups if group.may_be_gateway]:
        yield from _forwarded_resets(table, gateways)
        yield from _udp_errors(table, gateways)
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
    yield table.base_chain("sent", nft.LOCAL_OUT, priorities.FENCE_SENT)
    # oifname "lo" accept
    yield table.rule("sent", nft.match(nft.meta(nft.META_OIFNAME), _LOOPBACK_NAME), ip.ACCEPT)
    # The chain "resets" drops these later. Conntrack has to see them first, so that it deletes the
    # entry of the unknown connection. Otherwise that entry would keep NAT from using its port.
    # tcp flags rst tcp flags ! ack accept
    yield table.rule("sent", _is_bare_reset(), ip.ACCEPT)
    for version in ip.VERSIONS.values():
        # ip saddr vmap @groups4
        yield table.rule("sent", version.matches(), version.source(), _to_group(version))
    # icmpv6 type mld2-listener-report oifname "carp*" counter drop
    yield table.rule(
        "sent",
        _is_icmpv6(table, _LISTENER_REPORT),
        nft.match(nft.meta(nft.META_OIFNAME), DEVICE_PREFIX.encode()),
        _DROP,
    )


def _resets(table: nft.Table) -> Iterator[bytes]:
    """Apply the lease and the hold to the resets of this host and of its containers."""
    yield table.base_chain("resets", nft.POST_ROUTING, priorities.HELD_RESETS)
    # Nearly all traffic of the host leaves the chain by these two rules.
    is_no_reset = ip.has_tcp_flags(ip.RST, any_of_them=False)
    # tcp flags ! rst accept
    yield table.rule("resets", ip.is_protocol(PROTOCOL_NUMBERS["TCP"]), is_no_reset, ip.ACCEPT)
    # meta l4proto udp accept
    yield table.rule("resets", ip.is_protocol(PROTOCOL_NUMBERS["UDP"]), ip.ACCEPT)
    for version in ip.VERSIONS.values():
        from_group = version.matches() + version.source() + _to_group(version)
        # tcp flags rst tcp flags ! ack ip saddr vmap @groups4
        yield table.rule("resets", _is_bare_reset(), from_group)


def _forwarded_resets(table: nft.Table, groups: Sequence[FencedGroup]) -> Iterator[bytes]:
    """Apply the hold to the resets from other addresses that leave through a group's interface."""
    chain = "forwarded-resets"
    yield table.chain(chain)
    # fib saddr type local accept
    yield table.rule(chain, ip.is_from_local(), ip.ACCEPT)
    for group in groups:
        # oif INTERFACE meta priority != ca7d:0 meta mark & NUMBER | NUMBER == @hold counter drop
        interfaces = [nft.match(nft.meta(nft.META_OIF), struct.pack("=I", group.number // 256))]
        if group.has_own_device:
            name = group.device.encode().ljust(len(_LOOPBACK_NAME), b"\0")
            interfaces.append(nft.match(nft.meta(nft.META_OIFNAME), name))
        yield from (table.rule(chain, one, _drop_in_hold(group.number)) for one in interfaces)
    # tcp flags rst tcp flags ! ack goto forwarded-resets
    yield table.rule("resets", _is_bare_reset(), nft.goto(chain))


def _udp_errors(table: nft.Table, groups: Sequence[FencedGroup]) -> Iterator[bytes]:
    """Apply the hold to the ICMP errors that would end the UDP flows of a former master."""
    chains = {group: f"hold-{group.number}" for group in groups}
    for group, chain in chains.items():
        yield table.chain(chain)
        # meta priority != ca7d:0 meta mark & NUMBER | NUMBER == @hold counter drop
        yield table.rule(chain, _drop_in_hold(group.number))
    for version in ip.VERSIONS.values():
        name = f"holds{version.number}"
        yield from _map_to_chains(table, name, version, chains)
        port = nft.payload(nft.TRANSPORT_HEADER, _QUOTED_DESTINATION_PORT_AT[version], 2)
        is_nat_port = nft.match(port, _FIRST_NAT_PORT.to_bytes(2), ip.AT_LEAST)
        from_group = version.source() + nft.lookup(name, into=nft.VERDICT_REGISTER)
        # icmp type destination-unreachable icmp code port-unreachable @th,136,8 0x11
        #     @th,240,16 >= 0x400 ip saddr vmap @holds4
        yield table.rule("resets", _refuses_udp(version), is_nat_port, from_group)
        # icmp type destination-unreachable icmp code port-unreachable @th,136,8 0x11
        #     goto forwarded-resets
        yield table.rule("resets", _refuses_udp(version), nft.goto("forwarded-resets"))


def _input(table: nft.Table, closed: Sequence[bytes]) -> Iterator[bytes]:
    """Reject packets for programs of this host at these addresses.

    Packets that kube-proxy has redirected to a pod do not reach this hook.
    """
    yield table.base_chain("local", nft.LOCAL_IN, priorities.CLOSED_HOST_PORTS)
    yield table.chain("closed")
    for version in ip.VERSIONS.values():
        name = f"closed{version.number}"
        yield table.set(name, version.address)
        yield from table.elements(
            name, [nft.element(address) for address in version.select(closed)]
        )
        is_closed = version.matches() + version.destination() + nft.lookup(name)
        # ip daddr @closed4 goto closed
        yield table.rule("local", is_closed, nft.goto("closed"))
    # If this host connects to a Service at one of its own addresses, that address is also the
    # source, and the replies arrive here.
    # ct direction reply accept
    yield table.rule("closed", ip.is_reply(), ip.ACCEPT)
    # So do the tickles for such a client, which connection tracking does not see.
    is_own = nft.match(nft.meta(nft.META_IIFNAME), _LOOPBACK_NAME)
    is_tickle = ip.has_priority(priorities.TICKLE_PRIORITY)
    # iifname "lo" meta priority ca7b:0 accept
    yield table.rule("closed", is_own, is_tickle, ip.ACCEPT)
    for protocol in (ip.IPV4.icmp, ip.IPV6.icmp):
        # meta l4proto icmp accept
        yield table.rule("closed", ip.is_protocol(protocol), ip.ACCEPT)
    # meta l4proto tcp counter reject with tcp reset
    yield table.rule("closed", ip.is_protocol(PROTOCOL_NUMBERS["TCP"]), _reject(_TCP_RESET))
    # counter reject
    yield table.rule("closed", _reject(_ICMPX_UNREACHABLE))


def _node_ports(table: nft.Table, groups: Sequence[FencedGroup]) -> Iterator[bytes]:
    """Drop packets for closed NodePorts, as kube-proxy does with clients outside source ranges."""
    yield table.base_chain("node-ports", nft.PRE_ROUTING, priorities.CLOSED_NODE_PORTS)
    # ct direction reply accept
    yield table.rule("node-ports", ip.is_reply(), ip.ACCEPT)
    chains = {group: f"node-ports-{group.number}" for group in groups}
    for group, chain in chains.items():
        yield from _node_ports_of_group(table, group, chain)
    for version in ip.VERSIONS.values():
        name = f"nodeports{version.number}"
        yield from _map_to_chains(table, name, version, chains)
        to_group = nft.lookup(name, into=nft.VERDICT_REGISTER)
        # ip daddr vmap @nodeports4
        yield table.rule("node-ports", version.matches(), version.destination(), to_group)


def _node_ports_of_group(table: nft.Table, group: FencedGroup, chain: str) -> Iterator[bytes]:
    yield table.chain(chain)
    for address, protocol, ports in group.service_ports:
        version = ip.VERSIONS[len(address.packed)]
        has_address = version.matches() + nft.match(version.destination(), address.packed)
        # ip daddr ADDRESS tcp dport 32400-32400 accept
        yield table.rule(chain, has_address, _has_port(protocol, ports), ip.ACCEPT)
    for ports in group.closed_ports:
        for protocol in PROTOCOL_NUMBERS:
            # tcp dport 30000-32767 counter drop
            yield table.rule(chain, _has_port(protocol, ports), _DROP)


def _replies(table: nft.Table, marks: dict[bytes, int]) -> Iterator[bytes]:
    """Mark the replies in connections to these addresses.

    This includes connections that kube-proxy has redirected to a pod or to this host.
    """
    yield table.base_chain("replies-of-pods", nft.PRE_ROUTING, priorities.REPLY_MARKS)
    yield table.base_chain("replies-of-host", nft.LOCAL_OUT, priorities.REPLY_MARKS, kind="route")
    set_mark = ip.set_meta(nft.META_MARK)
    for version in ip.VERSIONS.values():
        name = f"marks{version.number}"
        yield _map_to_marks(table, name, version.address)
        yield from table.elements(
            name, [nft.element(address, _mark(marks[address])) for address in version.select(marks)]
        )
        original_destination = version.original_destination()
        for chain in ("replies-of-pods", "replies-of-host"):
            # ct direction reply meta mark set ct original ip daddr map @marks4
            yield table.rule(
                chain,
                ip.is_reply(),
                original_destination,
                nft.lookup(name, into=nft.REGISTER),
                set_mark,
            )


# ---- messages ----


def _find_elements(table: nft.Table, name: str, keys: Iterable[bytes]) -> bytes:
    elements = nft.nested(nft.SET_ELEM_LIST_ELEMENTS, *map(nft.element, keys))
    return table.request(nft.GETELEMENT, nft.ACK, nft.text(nft.SET_ELEM_LIST_SET, name), elements)


def _map_to_chains(
    table: nft.Table, name: str, version: ip.Version, chains: dict[FencedGroup, str]
) -> Iterator[bytes]:
    """Yield a verdict map from each address of these groups to the group's chain."""
    elements = [
        nft.element(address, chain=chain)
        for group, chain in chains.items()
        for address in version.select(group.addresses)
    ]
    yield table.set(name, version.address, nft.VERDICT)
    yield from table.elements(name, elements)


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
    return table.request(
        nft.NEWSET, nft.CREATE, nft.text(nft.SET_NAME, name), *attributes, byte_order
    )


def _at_ingress(table: nft.Table, chain: str, device: str) -> bytes:
    return table.base_chain(
        chain, _INGRESS[table.family], _INGRESS_PRIORITY[table.family], device=device
    )


def _chain(number: int) -> str:
    return f"group-{number}"


def _groups_map(version: ip.Version) -> str:
    """Return the name of the verdict map from each address to the chain of its group."""
    return f"groups{version.number}"


def _mark(number: int) -> bytes:
    return struct.pack("=I", number)


# ---- parts of rules ----


def _carries(value: int) -> bytes:
    """Match a renewal packet with this length of a lease, or this special value."""
    return nft.match(nft.payload(nft.TRANSPORT_HEADER, 0, 4), struct.pack("!I", value))


def _is_bare_reset() -> bytes:
    is_tcp = ip.is_protocol(PROTOCOL_NUMBERS["TCP"])
    return is_tcp + ip.has_tcp_flags(ip.RST) + ip.has_tcp_flags(ip.ACK, any_of_them=False)


def _refuses_udp(version: ip.Version) -> bytes:
    """Match the ICMP error "port unreachable" if it is about a UDP datagram."""
    type_and_code = nft.payload(nft.TRANSPORT_HEADER, 0, 2)
    quoted_protocol = nft.payload(nft.TRANSPORT_HEADER, _QUOTED_PROTOCOL_AT[version], 1)
    return (
        version.matches()
        + ip.is_protocol(version.icmp)
        + nft.match(type_and_code, _PORT_UNREACHABLE[version])
        + nft.match(quoted_protocol, bytes([PROTOCOL_NUMBERS["UDP"]]))
    )


def _drop_in_hold(number: int) -> bytes:
    """Drop a reset while this group holds, unless the detour has sent it for a dead pod."""
    priority = nft.meta(ip.META_PRIORITY)
    is_ordinary = nft.match(priority, priorities.DEAD_POD_PRIORITY, nft.NOT_EQUAL)
    return is_ordinary + _load_constant(number) + nft.lookup("hold") + _DROP


def _arp_address(offset: int) -> bytes:
    return nft.payload(nft.NETWORK_HEADER, offset, ip.IPV4.address.size)


def _has_port(protocol: str, ports: PortRange) -> bytes:
    port = ip.load_port(ip.DESTINATION_PORT_AT)
    return (
        ip.is_protocol(PROTOCOL_NUMBERS[protocol])
        + nft.match(port, ports.first.to_bytes(2), ip.AT_LEAST)
        + nft.match(port, ports.last.to_bytes(2), ip.AT_MOST)
    )


def _is_icmpv6(table: nft.Table, kind: int, comparison: int = nft.EQUAL) -> bytes:
    """Match ICMPv6 messages of this type, or with ``ip.AT_LEAST``, of this or a higher type."""
    return ip.IPV6.matches(table.family) + ip.IPV6.is_icmp(kind, comparison)


def _load_constant(number: int) -> bytes:
    """Load a number into the register, in a way that the ``nft`` command can print and parse.

    It appears as ``meta mark & NUMBER | NUMBER``.
    """
    return nft.masked(nft.meta(nft.META_MARK), bytes(4), _mark(number))


def _to_group(version: ip.Version) -> bytes:
    return nft.lookup(_groups_map(version), into=nft.VERDICT_REGISTER)


def _reject(kind: int) -> bytes:
    """Reject a packet, so that the client gets "connection refused" at once.

    The kernel limits the rate of its ICMP errors, so TCP clients should get a reset instead.
    """
    reject = nft.expression(
        "reject",
        nft.number(_REJECT_TYPE, kind),
        nft.attribute(_REJECT_ICMP_CODE, bytes([_ICMPX_PORT])),
    )
    return ip.COUNT + reject
