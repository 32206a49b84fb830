"""Builds the netlink messages for the nftables table of egress. It does no IO.

Three base chains do the work:

- ``sent`` translates the new connections of pods. Nothing tells us all addresses of the cluster,
  because many CNI plugins assign their own. So the route decides too: a connection leaves the
  cluster if it uses a device in the network of the virtual IP, and its next hop is no node. The
  chain runs after kube-proxy has chosen an endpoint, so it sees the real destination.
- ``received`` forwards each reply to the node that owns its port, by sending a copy and dropping
  the original. It skips the connections that conntrack knows here, SYNs, and the ports of Services.
  So the address's own clients notice nothing, and the other parts of the detour never move a reply.
- ``asked`` lets a pod find out whether egress works for it. Once the pod is translated for all
  destinations, its packets for the echo port at the dummy address ``FOREIGN`` are reflected, so the
  pod's socket connects to itself.

The other chains send probes, reflect them, and record their answers (``probes.py``), or
refuse what is not translated (``guard_rules.py``, ``hold_rules.py``).
"""

import socket
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import lru_cache, partial
from typing import NamedTuple

from carp_common.documents.egress_file import EGRESS_TABLE
from carp_common.family import Family
from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel import priorities, segments, ttls
from carp_detour.egress import guard_rules, hold_rules
from carp_detour.egress.plan import Plan, Ports, Translation
from carp_detour.egress.ports import Share
from carp_detour.egress.probes import Answer
from carp_detour.egress.proofs import ANSWER_LIFETIME_S
from carp_detour.kernel.leases import Lease
from carp_detour.liveness.probe_rules import FOREIGN

TABLES = {
    family: nft.Table(version.nft_family, EGRESS_TABLE) for family, version in ip.VERSIONS.items()
}
_LEASE_S = 600
"""How long the rules work without a detour, whose next pod may have to pull its image."""
LEASES = {family: Lease(table, "lease", _LEASE_S, b"carp-egr") for family, table in TABLES.items()}
PODS = "pods"
PROVEN = "proven"
"""The nftables set of the egress addresses whose probes return.

No rule uses it. It passes that knowledge on to the next process after a restart.
"""
_MAX_ANSWERED = 16_384
_ECHO_PORT = (7).to_bytes(2)

# Offsets in the headers.
_ECHO_ID_AT = 4
_TCP_CHECKSUM_AT = 16
_FRAGMENT_AT = 6
_QUOTED_PROTOCOL_AT = {Family.IPV4: 8 + 9, Family.IPV6: 8 + 6}
_QUOTED_TRANSPORT_AT = {Family.IPV4: 8 + 20, Family.IPV6: 8 + 40}
"""Where an ICMP error has the transport header of the packet that caused it."""

# linux/netfilter/nf_tables.h
_NAT_TYPE = 1
_NAT_FAMILY = 2
_NAT_REG_ADDR_MIN = 3
_NAT_REG_PROTO_MIN = 5
_NAT_REG_PROTO_MAX = 6
_NAT_SNAT = 0
_META_RANDOM = 24

_IS_TCP = ip.is_protocol(socket.IPPROTO_TCP)
_IS_UDP = ip.is_protocol(socket.IPPROTO_UDP)
_element = lru_cache(8192)(nft.element)  # A new pod changes few of the elements.


class Active(NamedTuple):
    """A Service's source NAT that is in effect, because the probes of one of its blocks return."""

    translation: Translation
    devices: frozenset[int]
    """The indexes of the devices in the network of its address."""
    shares: tuple[Share, ...]
    is_complete: bool
    """Whether the routes to all egress destinations use ``devices``, so that all are translated."""


class Local(NamedTuple):
    """The properties of this node on which the egress rules depend, besides the plan."""

    active: Sequence[Active]
    copier: ip.Copier
    is_strict: bool
    """Whether the device with the InternalIP has a strict ``rp_filter``."""
    guards: Sequence[guard_rules.Guarded] = ()
    holds: Sequence[guard_rules.Traffic] = ()


def build(family: Family, plan: Plan, local: Local) -> list[bytes]:
    """Return the messages that write the table for one family, with a new lease.

    Chains are flushed and not deleted, so that no packet slips through between old and new rules.
    """
    table = TABLES[family]
    version = ip.VERSIONS[family]
    pods = {pod for one in local.active for pod in one.translation.pods}
    waiting = {pod for one in local.active if not one.is_complete for pod in one.translation.pods}
    addresses = {address for owners in plan.owners.values() for address in owners}
    return [
        table.create(),
        table.flush_rules(),
        *LEASES[family].create(),
        *LEASES[family].grant([family]),
        *_set(table, PROVEN, version.address, {one.translation.address for one in local.active}),
        *_set(table, PODS, version.address, pods),
        *_set(table, "addresses", version.address, addresses),
        *guard_rules.build(table, version, plan, local.guards),
        *hold_rules.build(table, version, local.holds, plan.known),
        *_translate(table, version, local.active),
        *_send_probes(table, version),
        *_record_answers(table, version, is_strict=local.is_strict),
        *_receive_own(table, version),
        *_select_replies(table, version),
        *_exempt_services(table, version, plan.service_ports),
        *_pass_to_owners(table, version, plan, local.copier),
        *_answer_pods(table, version, pods - waiting, local.copier),
    ]


def build_guard(
    family: Family,
    plan: Plan,
    guards: Sequence[guard_rules.Guarded],
    holds: Sequence[guard_rules.Traffic],
) -> list[bytes]:
    """Return the messages that write only the guard, for a node that cannot translate."""
    table = TABLES[family]
    version = ip.VERSIONS[family]
    return [
        *table.remove(),
        table.create(),
        *guard_rules.build(table, version, plan, guards),
        *hold_rules.build(table, version, holds, plan.known),
    ]


def _set(table: nft.Table, name: str, key: nft.Type, keys: Iterable[bytes]) -> Iterator[bytes]:
    yield table.set(name, key)
    yield table.flush_set(name)
    yield from table.elements(name, list(map(_element, sorted(keys))))


def _translate(table: nft.Table, version: ip.Version, active: Sequence[Active]) -> Iterator[bytes]:
    """Build the rules that translate the pods' connections, and let them pass the guard."""
    yield table.base_chain("sent", nft.POST_ROUTING, priorities.EGRESS_SNAT, kind="nat")
    yield from map(table.chain, ("leaving", "passing"))
    is_chosen = version.source() + nft.lookup(PODS) + LEASES[version.family].holds()
    for has_ports in (_IS_TCP, _IS_UDP, version.is_icmp(version.echo_request)):
        # nft: meta l4proto tcp ip saddr @pods meta protocol @lease goto leaving
        yield table.rule("sent", has_ports, is_chosen, nft.goto("leaving"))
        # nft: meta l4proto tcp ip saddr @pods meta protocol @lease goto passing
        yield table.rule("translated", has_ports, is_chosen, nft.goto("passing"))
    # nft: jump accept-inside
    yield table.rule("leaving", ip.jump("accept-inside"))
    for number, (translation, devices, shares, _) in enumerate(active, 1):
        ports = f"ports-{number}"
        yield table.chain(ports)
        traffic = guard_rules.Traffic(translation.pods, devices, translation.destinations)
        select = partial(guard_rules.select, table, version, traffic)
        yield from select("leaving", f"service-{number}", nft.goto(ports))
        yield from select("passing", f"pass-{number}", ip.ACCEPT)
        remaining = sum(share.weight for share in shares)
        for share in shares:
            is_drawn = _has_chance(share.weight / remaining)
            remaining -= share.weight
            snat = _snat(version, translation.address, share.ports)
            # ``nft`` loads a saved rule with ports only if the rule names a protocol.
            for has_protocol in (_IS_TCP, _IS_UDP, ip.is_protocol(version.icmp)):
                # nft: meta l4proto tcp meta random < LIMIT snat to ADDRESS:FIRST-LAST
                yield table.rule(ports, has_protocol, is_drawn, snat)


def _has_chance(chance: float) -> bytes:
    if chance >= 1:
        return b""
    return nft.match(nft.meta(_META_RANDOM), int(chance * 2**32).to_bytes(4), ip.LESS)


def _snat(version: ip.Version, address: bytes, ports: Ports) -> bytes:
    values = {
        _NAT_REG_ADDR_MIN: address,
        _NAT_REG_PROTO_MIN: ports.first.to_bytes(2),
        _NAT_REG_PROTO_MAX: ports.last.to_bytes(2),
    }
    registers = {kind: register for register, kind in enumerate(values, nft.REGISTER)}
    loads = b"".join(ip.constant(value, registers[kind]) for kind, value in values.items())
    return loads + _snat_from(version, registers)


def _snat_from(version: ip.Version, registers: Mapping[int, int]) -> bytes:
    attributes = {_NAT_TYPE: _NAT_SNAT, _NAT_FAMILY: version.nft_family, **registers}
    return nft.expression("nat", *(nft.number(kind, value) for kind, value in attributes.items()))


def _select_replies(table: nft.Table, version: ip.Version) -> Iterator[bytes]:
    """Build the rules that sort possible replies by protocol, so that their port can be read."""
    family = version.family
    yield table.base_chain("received", nft.PRE_ROUTING, priorities.EGRESS_REPLIES)
    yield from map(table.chain, ("unknown", *_port_offsets(family)))
    received = partial(table.rule, "received")
    is_pong = version.is_icmp(version.echo_reply)
    is_ours = version.destination() + nft.lookup("addresses")
    is_probe = (
        nft.match(version.destination(), FOREIGN[family])
        + version.source()
        + nft.lookup("addresses")
    )
    turn = _reflect(version) + version.set_ttl(ttls.EGRESS_PROBE_REPLY)
    kind = nft.meta(nft.META_PKTTYPE)
    is_for_us = nft.match(kind, bytes([socket.PACKET_HOST])) + LEASES[family].holds()
    # If this node had the block before, conntrack takes the probe of the new owner for its own.
    for is_tracked in (_IS_TCP, _IS_UDP):
        # nft: meta l4proto tcp ip daddr 192.0.0.8 ip saddr @addresses meta pkttype host
        #      meta protocol @lease ip daddr set ip saddr ip saddr set 192.0.0.8 ip ttl set 16
        #      goto by-port
        yield received(is_tracked, is_probe, is_for_us, turn, nft.goto("by-port"))
    # nft: ip daddr 192.0.0.8 ip saddr @addresses
    #      ip daddr set ip saddr ip saddr set 192.0.0.8 ip ttl set 16
    yield received(is_probe, turn)
    # nft: ct state invalid,new ip daddr @addresses meta protocol @lease goto unknown
    yield received(ip.is_new_or_invalid(), is_ours, LEASES[family].holds(), nft.goto("unknown"))
    if version is ip.IPV4:
        # A copy gets the flag "don't fragment", but the pod may have a smaller MTU than the node.
        # The newest kernels ignore this write, and tell the server that MTU instead.
        store = ip.store(nft.NETWORK_HEADER, _FRAGMENT_AT, 2, checksum_at=version.checksum_at)
        for has_protocol in (_IS_UDP, is_pong):
            # nft: meta l4proto udp ip daddr @addresses ct direction reply ip frag-off set 0
            yield received(has_protocol, is_ours, ip.is_reply(), ip.constant(bytes(2)), store)

    unknown = partial(table.rule, "unknown")
    # nft: ct status confirmed accept
    yield unknown(ip.is_confirmed(), ip.ACCEPT)
    # nft: meta pkttype != host accept
    yield unknown(nft.match(kind, bytes([socket.PACKET_HOST]), nft.NOT_EQUAL), ip.ACCEPT)
    # nft: tcp flags rst,ack goto by-port
    yield unknown(_IS_TCP, ip.has_tcp_flags(ip.ACK | ip.RST), nft.goto("by-port"))
    # nft: meta l4proto tcp ip saddr 192.0.0.8 goto by-port
    yield unknown(_IS_TCP, _is_from_foreign(version), nft.goto("by-port"))
    # nft: meta l4proto udp goto by-port
    yield unknown(_IS_UDP, nft.goto("by-port"))
    # nft: icmp type echo-reply goto by-id
    yield unknown(is_pong, nft.goto("by-id"))
    for error in version.errors:
        # nft: icmp type ERROR goto by-quoted-port
        yield unknown(version.is_icmp(error), nft.goto("by-quoted-port"))
    protocol = nft.payload(nft.TRANSPORT_HEADER, _QUOTED_PROTOCOL_AT[family], 1)
    quotes_ping = nft.match(protocol, bytes([version.icmp]))
    # nft: @th,136,8 0x1 goto by-quoted-id
    yield table.rule("by-quoted-port", quotes_ping, nft.goto("by-quoted-id"))


def _port_offsets(family: Family) -> dict[str, int]:
    """Return, for each chain of replies, the header offset of the source port that a node chose."""
    return {
        "by-port": ip.DESTINATION_PORT_AT,
        "by-id": _ECHO_ID_AT,
        "by-quoted-port": _QUOTED_TRANSPORT_AT[family] + ip.SOURCE_PORT_AT,
        "by-quoted-id": _QUOTED_TRANSPORT_AT[family] + _ECHO_ID_AT,
    }


def _reflect(version: ip.Version) -> bytes:
    """Return expressions that swap the addresses of a packet for the dummy address ``FOREIGN``."""
    foreign = ip.constant(FOREIGN[version.family])
    return version.source() + version.store_destination() + foreign + version.store_source()


def _is_from_foreign(version: ip.Version) -> bytes:
    return nft.match(version.source(), FOREIGN[version.family])


def _exempt_services(
    table: nft.Table, version: ip.Version, ports: Mapping[bytes, Iterable[int]]
) -> Iterator[bytes]:
    pairs = {(address, port.to_bytes(2)) for address in ports for port in ports[address]}
    keys = [address + port + bytes(2) for address, port in pairs]
    yield from _set(table, "services", version.address.then(nft.PORT), keys)
    _, register = nft.registers(version.address, nft.PORT)
    key = version.destination() + ip.load_port(ip.DESTINATION_PORT_AT, register)
    # nft: ip daddr . th dport @services accept
    yield table.rule("by-port", key, nft.lookup("services"), ip.ACCEPT)
    quoted_port = ip.load_port(_QUOTED_TRANSPORT_AT[version.family])
    for address, port in sorted(pairs):
        is_service = nft.match(version.destination(), address) + nft.match(quoted_port, port)
        # nft: ip daddr ADDRESS @th,224,16 PORT accept
        yield table.rule("by-quoted-port", is_service, ip.ACCEPT)


def _pass_to_owners(
    table: nft.Table, version: ip.Version, plan: Plan, copier: ip.Copier
) -> Iterator[bytes]:
    """Build the rules that forward each reply to the node that owns its port.

    All addresses have the same layout of blocks, so they share the rules.
    """
    nodes = {node for owners in plan.owners.values() for node in owners.values()}
    chains = {node: f"to-{node.hex()}" for node in sorted(nodes - {plan.own})}
    for node, chain in chains.items():
        yield from _pass_to(node, chain, copier)
    chains[plan.own] = "own"
    for ports, owners in plan.owners.items():
        name = f"owners-{ports.first}-{ports.last}"
        elements = [_element(address, chain=chains[node]) for address, node in owners.items()]
        yield table.set(name, version.address, nft.VERDICT)
        yield table.flush_set(name)
        yield from table.elements(name, elements)
        to_owner = version.destination() + nft.lookup(name, into=nft.VERDICT_REGISTER)
        for chain, offset in _port_offsets(version.family).items():
            # nft: th dport FIRST-LAST ip daddr vmap @owners-FIRST-LAST
            yield table.rule(chain, _has_port(offset, ports), to_owner)


@lru_cache(1024)
def _has_port(offset: int, ports: Ports) -> bytes:
    is_not_below = nft.match(ip.load_port(offset), ports.first.to_bytes(2), ip.AT_LEAST)
    return nft.match(is_not_below, ports.last.to_bytes(2), ip.AT_MOST)


@lru_cache(1024)
def _pass_to(node: bytes, chain: str, copier: ip.Copier) -> tuple[bytes, ...]:
    table = TABLES[Family.of(node)]
    # The kernel copies a packet whatever its TTL is. Without this check, a packet would loop
    # forever between two nodes that briefly disagree about its owner.
    is_alive = ip.VERSIONS[Family.of(node)].has_ttl(1, ip.GREATER)
    return (
        table.chain(chain),
        # nft: ip ttl > 1 dup to NODE
        table.rule(chain, is_alive, ip.copy_to(node, copier)),
        # nft: drop
        table.rule(chain, ip.DROP),
    )


def _send_probes(table: nft.Table, version: ip.Version) -> Iterator[bytes]:
    is_probe = nft.match(version.destination(), FOREIGN[version.family])
    yield table.base_chain("probing", nft.LOCAL_OUT, priorities.OWN_SEGMENTS)
    # nft: meta priority ca7b:0 notrack
    yield table.rule("probing", segments.untrack())
    yield table.base_chain("tracked", nft.LOCAL_OUT, priorities.EGRESS_PROBES_SENT)
    is_tracked = ip.has_priority(priorities.TRACKED_PRIORITY)
    make_ours = ip.constant(priorities.TICKLE_PRIORITY) + ip.set_meta(ip.META_PRIORITY)
    # nft: ip daddr 192.0.0.8 meta priority ca7c:0 meta priority set ca7b:0
    yield table.rule("tracked", is_probe, is_tracked, make_ours)
    # The first translation is final, so this keeps a later rule from masquerading the probe.
    keep_source = version.source() + _snat_from(version, {_NAT_REG_ADDR_MIN: nft.REGISTER})
    # nft: ip daddr 192.0.0.8 meta priority ca7b:0 snat to ip saddr
    yield table.rule("sent", is_probe, segments.is_ours(), keep_source)


def _record_answers(table: nft.Table, version: ip.Version, *, is_strict: bool) -> Iterator[bytes]:
    """Build the rules that record each returning probe in the set of its kind, and then drop it."""
    yield table.chain("answer")
    answer = partial(table.rule, "answer")
    if is_strict:
        # The probe is dropped before the kernel's rp_filter sees it, so we apply the same test
        # here.
        has_no_way_back = ip.has_route(ip.FIB_SOURCE | ip.FIB_IIF, exists=False)
        # nft: fib saddr oif != 0 fib saddr . iif oif 0 drop
        yield answer(ip.has_route(ip.FIB_SOURCE), has_no_way_back, ip.DROP)
    is_pong = version.is_icmp(version.echo_reply)
    kinds = {
        Answer.TCP: _IS_TCP,
        Answer.UDP: _IS_UDP,
        Answer.ICMP: is_pong + _is_from_foreign(version),
        Answer.ROUTER: is_pong,
    }
    _, register = nft.registers(version.address, nft.PORT)
    key_type = version.address.then(nft.PORT)
    key = version.destination() + ip.load_port(ip.DESTINATION_PORT_AT, register)
    id_to_port = nft.payload(nft.TRANSPORT_HEADER, 2, 4) + ip.store(nft.TRANSPORT_HEADER, 0, 4)
    for kind, matches in kinds.items():
        name = kind.value
        yield table.set(name, key_type, flags=nft.TIMEOUT | nft.DYNAMIC, size=_MAX_ANSWERED)
        yield table.chain(name)
        # nft: meta l4proto tcp goto returned-tcp
        yield answer(matches, nft.goto(name))
        if kind not in (Answer.TCP, Answer.UDP):
            # ``nft`` cannot load a saved rule that uses the ID of a ping as a port. So this
            # moves the ID to the place of the destination port.
            # nft: @th,0,32 set @th,16,32
            yield table.rule(name, id_to_port)
        # nft: update @returned-tcp { ip daddr . th dport timeout 2s } drop
        yield table.rule(name, key, ip.add_to_set(name, ANSWER_LIFETIME_S), ip.DROP)
    # nft: drop
    yield answer(ip.DROP)
    yield table.base_chain("returned", nft.PRE_ROUTING, priorities.EGRESS_PROBES_RETURNED)
    is_ours = version.destination() + nft.lookup("addresses")
    # nft: ip saddr 192.0.0.8 ip daddr @addresses goto answer
    yield table.rule("returned", _is_from_foreign(version), is_ours, nft.goto("answer"))


def _receive_own(table: nft.Table, version: ip.Version) -> Iterator[bytes]:
    """Build the rules for packets that arrive at this node's ports, but match no connection."""
    yield table.chain("own")
    own = partial(table.rule, "own")
    # nft: ip saddr 192.0.0.8 goto answer
    yield own(_is_from_foreign(version), nft.goto("answer"))
    # nft: icmp type echo-reply goto answer
    yield own(version.is_icmp(version.echo_reply), nft.goto("answer"))
    # nft: meta l4proto tcp ct state new reject with tcp reset
    yield own(_IS_TCP, ip.is_new(), ip.RESET)
    # Drop any other packet, because the kernel would route it back to the master.
    yield own(ip.DROP)


def _answer_pods(
    table: nft.Table, version: ip.Version, pods: Iterable[bytes], copier: ip.Copier
) -> Iterator[bytes]:
    family = version.family
    yield table.base_chain("asked", nft.PRE_ROUTING, priorities.EGRESS_ECHO)
    yield table.chain("echoes")
    is_for_echo = (
        nft.match(version.destination(), FOREIGN[family])
        + _IS_TCP
        + nft.match(ip.load_port(ip.DESTINATION_PORT_AT), _ECHO_PORT)
    )
    store = partial(ip.store, nft.TRANSPORT_HEADER, size=2, checksum_at=_TCP_CHECKSUM_AT)
    exchange_ends = (
        _reflect(version)
        + (ip.load_port(ip.SOURCE_PORT_AT) + store(ip.DESTINATION_PORT_AT))
        + (ip.constant(_ECHO_PORT) + store(ip.SOURCE_PORT_AT))
    )
    # nft: ip daddr 192.0.0.8 tcp dport 7 meta protocol @lease ip daddr set ip saddr
    #      ip saddr set 192.0.0.8 tcp dport set tcp sport tcp sport set 7 goto echo
    yield table.rule(
        "asked", is_for_echo, LEASES[family].holds(), exchange_ends, nft.goto("echoes")
    )
    for pod in sorted(pods):
        # nft: ip daddr POD dup to POD
        yield table.rule("echoes", nft.match(version.destination(), pod), ip.copy_to(pod, copier))
    # nft: drop
    yield table.rule("echoes", ip.DROP)
