"""The nftables table that translates new connections to living pods, as netlink messages. No IO.

Its nat chains run just before those of kube-proxy. The kernel stops at the first chain that
translates, so kube-proxy gets whatever we do not match, such as a client outside the source ranges.
Either way the packet then passes the same filters, so NetworkPolicies hold. Only the first packet
of a connection sees a nat chain. The others follow conntrack, so they need neither the lease nor
the table.

The key of a frontend is address . protocol . port. IPv4 has these sets and maps of keys, and IPv6
the like:

    external4, internal4    the frontends that we translate: at addresses of kubecarp, and at ClusterIPs
    restricted4             leads to a chain that checks the source ranges
    pod4-1, pod4-2, ...     the first pod of each frontend, the second one, and so on

All frontends share the maps, because the kernel takes quadratic time to create one for each. A
single map would need the pod's number in its key, and ``nft`` could not load a ruleset again that
somebody has saved with it.

In the rules below, KEY is ``ip daddr . meta l4proto . th dport``.
"""

__all__ = ["LEASE_S", "POD_LINKS", "TABLE", "build", "encode_key", "end_lease", "leases", "renew"]

import struct
from collections.abc import Iterator, Sequence
from ipaddress import IPv4Network, IPv6Network
from typing import NamedTuple

from carp_common.detour_view import Frontend, FrontendKey
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.nft_encoding import element, expression, goto, lookup, match, number
from carp_detour.kernel import ip_rules as ip
from carp_detour.kernel.leases import Lease

TABLE = nft.Table(nft.INET, "kubecarp-pods")
LEASE_S = 5.0
_BEFORE_PROXY = -110
_AFTER_PROXY = 110
POD_LINKS = (b"veth", b"bridge", b"netkit", b"openvswitch")
_PORT = struct.Struct("!H2x")
_NUMBER = struct.Struct("=I")

# Attributes in linux/netfilter/nf_tables.h. Each name has NFTA_ before it there.
_NAT_TYPE = 1
_NAT_FAMILY = 2
_NAT_REG_ADDR_MIN = 3
_NAT_REG_PROTO_MIN = 5
_NG_DREG = 1
_NG_MODULUS = 2
_NG_TYPE = 3
_MASQ_FLAGS = 1

# Their values.
_CT_DESTINATION_PORT = 12
_NG_RANDOM = 1
_DNAT = 1
_FULLY_RANDOM = 0x10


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
        transport = nft.meta(nft.META_L4PROTO, protocol) + ip.load_port(
            ip.DESTINATION_PORT_AT, port
        )
        return self.only() + self.load_address(self.destination_at) + transport

    def load_original_key(self, protocol: int) -> bytes:
        """The key before the translation.

        ``nft`` can read its own listing only if the rule is for one protocol.
        """
        _, second, third = nft.registers(self.address, nft.PROTOCOL, nft.PORT)
        only = self.only() + match(nft.meta(nft.META_L4PROTO), bytes([protocol]))
        transport = nft.meta(nft.META_L4PROTO, second) + nft.ct(
            _CT_DESTINATION_PORT, third, original=True
        )
        return only + nft.ct(self.ct_destination, original=True) + transport


_FAMILIES = (
    _Family(4, nft.IPV4, nft.ADDRESS4, source_at=12, destination_at=16, ct_destination=20),
    _Family(6, nft.IPV6, nft.ADDRESS6, source_at=8, destination_at=24, ct_destination=22),
)


def build(frontends: Sequence[Frontend], node: str, forward_mark: int) -> list[bytes]:
    """Replaces the table.

    ``forward_mark`` lets connections from outside pass the firewall of the host; 0: there is none.
    """
    has_cluster_ips = not all(frontend.external for frontend in frontends)
    messages = [*TABLE.remove(), TABLE.create(), *_hooks(cluster_ips=has_cluster_ips)]
    for family in _FAMILIES:
        of_family = [
            frontend for frontend in frontends if len(frontend.address) == family.address.size
        ]
        if of_family:
            messages += _translate(family, of_family, node, forward_mark)
    return messages + renew()


def _translate(
    family: _Family, frontends: Sequence[Frontend], node: str, forward_mark: int
) -> Iterator[bytes]:
    external = [frontend for frontend in frontends if frontend.external]
    internal = [frontend for frontend in frontends if not frontend.external]
    yield from _pods(family, frontends)
    if external:
        # The source ranges come first, so that no forbidden client reaches the rule that
        # translates.
        yield from _source_ranges(family, external)
        yield from _take(family, "external", external, forward_mark)
        # The pod may be on another node, and its answer has to come back through this one. So every
        # client is masqueraded.
        yield from _masquerade(family, "external", external, cases=[b""])
    if internal:
        yield from _take(family, "internal", internal, mark=0)
        yield from _masquerade_internal(family, internal, node)


def leases() -> tuple[Lease, Lease]:
    """Returns the leases for translating and for masquerading.

    The second one is longer, so that a packet that was translated in the last moment is still
    masqueraded.
    """
    return Lease(TABLE, "lease", LEASE_S, b"carp-pod"), Lease(
        TABLE, "masquerade-lease", LEASE_S + 1, b"carp-msq"
    )


def renew() -> list[bytes]:
    """Returns the messages that start both leases."""
    return [message for lease in leases() for message in lease.grant(ip.VERSIONS)]


def end_lease() -> list[bytes]:
    translating, _ = leases()
    return translating.grant([])


def _hooks(*, cluster_ips: bool) -> Iterator[bytes]:
    translating, masquerading = leases()
    yield from translating.create()
    yield from masquerading.create()
    for chain, hook, priority, lease in (
        ("received", nft.PRE_ROUTING, _BEFORE_PROXY, translating),
        ("sent", nft.LOCAL_OUT, _BEFORE_PROXY, translating),
        ("leaving", nft.POST_ROUTING, _AFTER_PROXY, masquerading),
    ):
        yield TABLE.base_chain(chain, hook, priority, kind="nat")
        # nft: meta protocol != @LEASE accept
        yield TABLE.rule(chain, lease.holds(inverted=True), ip.ACCEPT)
    # nft: ct status ! dnat accept
    yield TABLE.rule("leaving", ip.is_untranslated(), ip.ACCEPT)
    yield TABLE.chain("external")
    for chain in ("received", "sent"):
        # nft: jump external
        yield TABLE.rule(chain, ip.jump("external"))
    if cluster_ips:
        yield TABLE.chain("internal")
        # nft: goto internal
        yield TABLE.rule("sent", goto("internal"))
        # Only kube-proxy knows whether to masquerade a client that another host has routed to a
        # ClusterIP. So we take only packets of our pods, which arrive on a virtual link that is not
        # the uplink.
        # nft: fib daddr . iif oif != 0 accept
        yield TABLE.rule("received", ip.has_route(ip.FIB_DESTINATION | ip.FIB_IIF), ip.ACCEPT)
        for kind in POD_LINKS:
            # nft: meta iifkind "KIND" goto internal
            yield TABLE.rule("received", ip.arrives_on_kind(kind), goto("internal"))


def _pods(family: _Family, frontends: Sequence[Frontend]) -> Iterator[bytes]:
    """The chain that draws a pod.

    From the highest N down, it takes pod N with the chance 1/N if there is one, which is fair to
    all.
    """
    chain = f"draw{family.version}"
    value = family.address.then(nft.PORT)
    # The pods of a frontend share the beginning of their elements. We encode it once, because there
    # may be 10 000.
    waiting = [
        (element(encode_key(frontend.key), bytes(value.size))[: -value.size], frontend.endpoints)
        for frontend in frontends
    ]
    most = 0
    while waiting:
        elements = [
            start + pods[most].address + _PORT.pack(pods[most].port) for start, pods in waiting
        ]
        most += 1
        yield TABLE.set(f"pod{family.version}-{most}", family.key, value, size=len(elements))
        yield from TABLE.elements(f"pod{family.version}-{most}", elements)
        waiting = [(start, pods) for start, pods in waiting if len(pods) > most]
    load_key = family.load_key()
    dnat = _dnat(family)
    yield TABLE.chain(chain)
    for place in range(most, 0, -1):
        name = f"pod{family.version}-{place}"
        # nft: numgen random mod N 0 dnat ip to KEY map @pod4-N
        yield TABLE.rule(chain, _once_in(place), load_key, lookup(name, into=nft.REGISTER), dnat)


def _once_in(times: int) -> bytes:
    """Go on with the rule by chance."""
    draw = expression(
        "numgen",
        number(_NG_DREG, nft.REGISTER),
        number(_NG_MODULUS, times),
        number(_NG_TYPE, _NG_RANDOM),
    )
    return match(draw, bytes(4))


def _dnat(family: _Family) -> bytes:
    """To the address . port in the register."""
    _, port = nft.registers(family.address, nft.PORT)
    target = number(_NAT_REG_ADDR_MIN, nft.REGISTER) + number(_NAT_REG_PROTO_MIN, port)
    return expression("nat", number(_NAT_TYPE, _DNAT), number(_NAT_FAMILY, family.code), target)


def _source_ranges(family: _Family, frontends: Sequence[Frontend]) -> Iterator[bytes]:
    """Only allowed clients return from these chains.

    The others leave our table, and kube-proxy drops them.
    """
    name = f"restricted{family.version}"
    restricted = [frontend for frontend in frontends if frontend.sources]
    chains = {frontend.sources: f"{name}-{index}" for index, frontend in enumerate(restricted)}
    for sources, chain in chains.items():
        yield TABLE.chain(chain)
        for network in sources:
            # nft: ip saddr NETWORK return
            yield TABLE.rule(chain, _is_from(family, network), ip.RETURN)
        # nft: accept
        yield TABLE.rule(chain, ip.ACCEPT)
    yield TABLE.set(name, family.key, nft.VERDICT)
    yield from TABLE.elements(
        name,
        [
            element(encode_key(frontend.key), chain=chains[frontend.sources])
            for frontend in restricted
        ],
    )
    yield TABLE.chain(name)
    # nft: KEY vmap @restricted4
    yield TABLE.rule(name, family.load_key(), lookup(name, into=nft.VERDICT_REGISTER))
    # nft: jump restricted4
    yield TABLE.rule("external", ip.jump(name))


def _take(family: _Family, side: str, frontends: Sequence[Frontend], mark: int) -> Iterator[bytes]:
    name = f"{side}{family.version}"
    yield TABLE.set(name, family.key, size=len(frontends))
    yield from TABLE.elements(name, [element(encode_key(frontend.key)) for frontend in frontends])
    # nft: KEY @external4 meta mark set meta mark | MARK goto draw4
    # nft: KEY @internal4 goto draw4
    yield TABLE.rule(
        side, family.load_key(), lookup(name), _add_mark(mark), goto(f"draw{family.version}")
    )


def _masquerade(
    family: _Family, side: str, frontends: Sequence[Frontend], cases: Sequence[bytes]
) -> Iterator[bytes]:
    """``cases``: each is a further condition, and gets its own rule."""
    name = f"{side}{family.version}"
    masquerade = expression("masq", number(_MASQ_FLAGS, _FULLY_RANDOM))
    for protocol in sorted({frontend.protocol for frontend in frontends}):
        for case in cases:
            # nft: ... meta l4proto PROTOCOL ct original ip daddr . meta l4proto . ct original
            #      proto-dst @NAME ... masquerade fully-random
            yield TABLE.rule(
                "leaving", family.load_original_key(protocol), lookup(name), case, masquerade
            )


def _masquerade_internal(
    family: _Family, frontends: Sequence[Frontend], node: str
) -> Iterator[bytes]:
    """As kube-proxy does at a ClusterIP: if the client is this host, or a pod that has drawn
    itself.
    """
    name = f"hairpins{family.version}"
    own_pods = {
        pod.address for frontend in frontends for pod in frontend.endpoints if pod.host == node
    }
    yield TABLE.set(name, family.address.then(family.address))
    yield from TABLE.elements(name, [element(address + address) for address in own_pods])
    _, second = nft.registers(family.address, family.address)
    to_itself = (
        family.load_address(family.source_at)
        + family.load_address(family.destination_at, second)
        + lookup(name)
    )
    from_host = ip.is_from_local()
    yield from _masquerade(family, "internal", frontends, [to_itself, from_host])


def encode_key(key: FrontendKey) -> bytes:
    address, protocol, port = key
    return address + struct.pack("!B3xH2x", protocol, port)


def _is_from(family: _Family, network: IPv4Network | IPv6Network) -> bytes:
    return family.only() + match(
        nft.masked(family.load_address(family.source_at), network.netmask.packed),
        network.network_address.packed,
    )


def _add_mark(mark: int) -> bytes:
    if not mark:
        return b""
    marked = nft.masked(
        nft.meta(nft.META_MARK), _NUMBER.pack(mark ^ 0xFFFFFFFF), _NUMBER.pack(mark)
    )
    return marked + ip.set_meta(nft.META_MARK)
