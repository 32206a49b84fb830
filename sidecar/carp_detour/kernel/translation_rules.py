"""The nftables table that translates new connections to living pods, as netlink messages. No IO.

Its nat chains run just before those of kube-proxy. The kernel stops at the first chain that translates, so kube-proxy gets whatever we do
not match, such as a client outside the source ranges. Either way the packet then passes the same filters, so NetworkPolicies hold. Only
the first packet of a connection sees a nat chain. The others follow conntrack, so they need neither the lease nor the table.

The key of a frontend is address . protocol . port. IPv4 has these sets and maps of keys, and IPv6 the like:

    external4, internal4    the frontends that we translate: at addresses of kubecarp, and at ClusterIPs
    restricted4             leads to a chain that checks the source ranges
    pod4-1, pod4-2, ...     the first pod of each frontend, the second one, and so on

All frontends share the maps, because the kernel takes quadratic time to create one for each. A single map would need the pod's number in
its key, and ``nft`` could not load a ruleset again that somebody has saved with it.
"""

__all__ = ["LEASE_S", "POD_LINKS", "TABLE", "build", "encode_key", "end_lease", "renew"]

import struct
from collections.abc import Iterator, Sequence
from ipaddress import IPv4Network, IPv6Network
from typing import NamedTuple

from carp_common.detour_view import Frontend, FrontendKey
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.nft_encoding import element, expression, goto, lookup, match, number

TABLE = nft.Table(nft.INET, "kubecarp-pods")
LEASE_S = 5.0
_LEASE, _MASQUERADE_LEASE = "lease", "masquerade-lease"
_BEFORE_PROXY, _AFTER_PROXY = -110, 110
POD_LINKS = (b"veth", b"bridge", b"netkit", b"openvswitch")
_PORT, _NUMBER = struct.Struct("!H2x"), struct.Struct("=I")

# linux/netfilter/nf_tables.h
_META_IIFKIND, _CT_STATUS, _CT_DESTINATION_PORT = 26, 2, 12
_RETURN = -5
_FIB_OIF, _FIB_TYPE = 1, 3
_FIB_SOURCE, _FIB_DESTINATION, _FIB_IIF = 1, 2, 8
_LOCAL, _RANDOM, _DNAT, _TRANSLATED, _FULLY_RANDOM = 2, 1, 1, 0x20, 0x10


class _Family(NamedTuple):
    version: int
    code: int
    address: nft.Type
    source_at: int
    destination_at: int
    ct_destination: int

    @property
    def key(self) -> nft.Type:
        return self.address.then(nft.PROTOCOL).then(nft.PORT)

    def only(self) -> bytes:
        return match(nft.meta(nft.META_NFPROTO), bytes([self.code]))

    def load_address(self, offset: int, register: int = nft.REGISTER) -> bytes:
        return nft.payload(nft.NETWORK_HEADER, offset, self.address.size, register)

    def load_key(self) -> bytes:
        _, protocol, port = nft.registers(self.address, nft.PROTOCOL, nft.PORT)
        transport = nft.meta(nft.META_L4PROTO, protocol) + nft.payload(nft.TRANSPORT_HEADER, 2, 2, port)
        return self.only() + self.load_address(self.destination_at) + transport

    def load_original_key(self, protocol: int) -> bytes:
        """The key before the translation. ``nft`` can read its own listing only if the rule is for one protocol."""
        _, second, third = nft.registers(self.address, nft.PROTOCOL, nft.PORT)
        only = self.only() + match(nft.meta(nft.META_L4PROTO), bytes([protocol]))
        transport = nft.meta(nft.META_L4PROTO, second) + nft.ct(_CT_DESTINATION_PORT, third, original=True)
        return only + nft.ct(self.ct_destination, original=True) + transport


_FAMILIES = _Family(4, nft.IPV4, nft.ADDRESS4, 12, 16, 20), _Family(6, nft.IPV6, nft.ADDRESS6, 8, 24, 22)


def build(frontends: Sequence[Frontend], node: str, forward_mark: int) -> list[bytes]:
    """Replaces the table. ``forward_mark`` lets connections from outside pass the firewall of the host; 0: there is none."""
    messages = [*TABLE.remove(), TABLE.create(), *_hooks(cluster_ips=not all(frontend.external for frontend in frontends))]
    for family in _FAMILIES:
        if of_family := [frontend for frontend in frontends if len(frontend.address) == family.address.size]:
            messages += _pods(family, of_family)
            if external := [frontend for frontend in of_family if frontend.external]:
                messages += _source_ranges(family, external)
                messages += _take(family, "external", external, forward_mark)
                messages += _masquerade(family, "external", external, [b""])
            if internal := [frontend for frontend in of_family if not frontend.external]:
                messages += _take(family, "internal", internal, 0)
                messages += _masquerade_internal(family, internal, node)
    return messages + renew()


def renew() -> list[bytes]:
    """The second lease is longer, so that a packet that was translated in the last moment is still masqueraded."""
    messages = []
    for name, lasts_s in ((_LEASE, LEASE_S), (_MASQUERADE_LEASE, LEASE_S + 1)):
        elements = [element(bytes([family.code]), lasts_ms=round(1000 * lasts_s)) for family in _FAMILIES]
        messages += [TABLE.flush_set(name), *TABLE.elements(name, elements)]
    return messages


def end_lease() -> list[bytes]:
    return [TABLE.flush_set(_LEASE)]


def _hooks(*, cluster_ips: bool) -> Iterator[bytes]:
    accept = nft.verdict(nft.ACCEPT)
    yield from (TABLE.set(name, nft.FAMILY, flags=nft.TIMEOUT) for name in (_LEASE, _MASQUERADE_LEASE))
    for chain, hook, priority, lease in (
        ("received", nft.PRE_ROUTING, _BEFORE_PROXY, _LEASE),
        ("sent", nft.LOCAL_OUT, _BEFORE_PROXY, _LEASE),
        ("leaving", nft.POST_ROUTING, _AFTER_PROXY, _MASQUERADE_LEASE),
    ):
        yield TABLE.base_chain(chain, hook, priority, kind="nat")
        yield TABLE.rule(chain, nft.meta(nft.META_NFPROTO), lookup(lease, inverted=True), accept)
    yield TABLE.rule("leaving", match(nft.masked(nft.ct(_CT_STATUS), _NUMBER.pack(_TRANSLATED)), bytes(4)), accept)
    yield TABLE.chain("external")
    yield from (TABLE.rule(chain, nft.verdict(nft.JUMP, "external")) for chain in ("received", "sent"))
    if cluster_ips:
        yield TABLE.chain("internal")
        yield TABLE.rule("sent", goto("internal"))
        # Only kube-proxy knows whether to masquerade a client that another host has routed to a ClusterIP. So we take only packets of
        # our pods, which arrive on a virtual link that is not the uplink.
        yield TABLE.rule("received", match(_fib(_FIB_OIF, _FIB_DESTINATION | _FIB_IIF), bytes(4), nft.NOT_EQUAL), accept)
        yield from (TABLE.rule("received", match(nft.meta(_META_IIFKIND), kind.ljust(16, b"\0")), goto("internal")) for kind in POD_LINKS)


def _pods(family: _Family, frontends: Sequence[Frontend]) -> Iterator[bytes]:
    """The chain that draws a pod. From the highest N down, it takes pod N with the chance 1/N if there is one, which is fair to all."""
    chain, value = f"draw{family.version}", family.address.then(nft.PORT)
    # The pods of a frontend share the beginning of their elements. We encode it once, because there may be 10 000.
    waiting = [(element(encode_key(frontend.key), bytes(value.size))[: -value.size], frontend.endpoints) for frontend in frontends]
    most = 0
    while waiting:
        elements = [start + pods[most].address + _PORT.pack(pods[most].port) for start, pods in waiting]
        most += 1
        yield TABLE.set(f"pod{family.version}-{most}", family.key, value, size=len(elements))
        yield from TABLE.elements(f"pod{family.version}-{most}", elements)
        waiting = [entry for entry in waiting if len(entry[1]) > most]
    _, port = nft.registers(family.address, nft.PORT)
    dnat = expression("nat", number(1, _DNAT), number(2, family.code), number(3, nft.REGISTER), number(5, port))
    load_key = family.load_key()
    yield TABLE.chain(chain)
    for place in range(most, 0, -1):
        name = f"pod{family.version}-{place}"
        is_drawn = match(expression("numgen", number(1, nft.REGISTER), number(2, place), number(3, _RANDOM)), bytes(4))
        yield TABLE.rule(chain, is_drawn, load_key, lookup(name, into=nft.REGISTER), dnat)


def _source_ranges(family: _Family, frontends: Sequence[Frontend]) -> Iterator[bytes]:
    """Only allowed clients return from these chains. The others leave our table, and kube-proxy drops them."""
    name = f"restricted{family.version}"
    restricted = [frontend for frontend in frontends if frontend.sources]
    chains = {frontend.sources: f"{name}-{index}" for index, frontend in enumerate(restricted)}
    for sources, chain in chains.items():
        yield TABLE.chain(chain)
        yield from (TABLE.rule(chain, _is_from(family, network), nft.verdict(_RETURN)) for network in sources)
        yield TABLE.rule(chain, nft.verdict(nft.ACCEPT))
    yield TABLE.set(name, family.key, nft.VERDICT)
    yield from TABLE.elements(name, [element(encode_key(frontend.key), chain=chains[frontend.sources]) for frontend in restricted])
    yield TABLE.chain(name)
    yield TABLE.rule(name, family.load_key(), lookup(name, into=nft.VERDICT_REGISTER))
    yield TABLE.rule("external", nft.verdict(nft.JUMP, name))


def _take(family: _Family, side: str, frontends: Sequence[Frontend], mark: int) -> Iterator[bytes]:
    name = f"{side}{family.version}"
    yield TABLE.set(name, family.key, size=len(frontends))
    yield from TABLE.elements(name, [element(encode_key(frontend.key)) for frontend in frontends])
    yield TABLE.rule(side, family.load_key(), lookup(name), _add_mark(mark), goto(f"draw{family.version}"))


def _masquerade(family: _Family, side: str, frontends: Sequence[Frontend], cases: Sequence[bytes]) -> Iterator[bytes]:
    name = f"{side}{family.version}"
    for protocol in sorted({frontend.protocol for frontend in frontends}):
        for case in cases:
            yield TABLE.rule(
                "leaving", family.load_original_key(protocol), lookup(name), case, expression("masq", number(1, _FULLY_RANDOM))
            )


def _masquerade_internal(family: _Family, frontends: Sequence[Frontend], node: str) -> Iterator[bytes]:
    """As kube-proxy does at a ClusterIP: if the client is this host, or a pod that has drawn itself."""
    name = f"hairpins{family.version}"
    own_pods = {pod.address for frontend in frontends for pod in frontend.endpoints if pod.host == node}
    yield TABLE.set(name, family.address.then(family.address))
    yield from TABLE.elements(name, [element(address + address) for address in own_pods])
    _, second = nft.registers(family.address, family.address)
    to_itself = family.load_address(family.source_at) + family.load_address(family.destination_at, second) + lookup(name)
    from_host = match(_fib(_FIB_TYPE, _FIB_SOURCE), _NUMBER.pack(_LOCAL))
    yield from _masquerade(family, "internal", frontends, [to_itself, from_host])


def encode_key(key: FrontendKey) -> bytes:
    address, protocol, port = key
    return address + struct.pack("!B3xH2x", protocol, port)


def _is_from(family: _Family, network: IPv4Network | IPv6Network) -> bytes:
    return family.only() + match(nft.masked(family.load_address(family.source_at), network.netmask.packed), network.network_address.packed)


def _add_mark(mark: int) -> bytes:
    if not mark:
        return b""
    marked = nft.masked(nft.meta(nft.META_MARK), _NUMBER.pack(mark ^ 0xFFFFFFFF), _NUMBER.pack(mark))
    return marked + expression("meta", number(2, nft.META_MARK), number(3, nft.REGISTER))


def _fib(result: int, flags: int) -> bytes:
    return expression("fib", number(1, nft.REGISTER), number(2, result), number(3, flags))
