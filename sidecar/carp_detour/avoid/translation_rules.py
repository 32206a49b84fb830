"""Builds the nftables table that translates (DNAT) new connections of Services to living pods.

The table exists while kube-proxy may still choose pods on a dead host. Its nat chains run just
before those of kube-proxy. The kernel stops at the first chain that translates, so kube-proxy gets
whatever we do not match, such as a client outside the allowed source ranges. In both cases the
packet then passes the same filters, so NetworkPolicies still apply. Only the first packet of a
connection traverses a nat chain. The others follow conntrack, so open connections need neither the
table nor its lease.

The key of a frontend is ``address . protocol . port``. IPv4 has these sets and maps of keys, and
IPv6 has their counterparts:

    external4, internal4    the frontends to translate, at virtual IPs and at ClusterIPs
    restricted4             maps a frontend to the chain that checks its source ranges
    pod4-1, pod4-2, ...     map each frontend to its first pod, its second pod, and so on

All frontends share the maps, because the kernel needs quadratic time to create a map for each. A
single map would need the number of the pod in its key, and ``nft`` could not load a saved ruleset
that has such a map.

With session affinity, only kube-proxy knows which client is bound to which pod, so we let it
choose. If it chooses a failed pod, we drop that packet and remember the client. From its next
packet on, we translate that client, by a hash of its address:

    affinity4               the frontends with session affinity
    failed4                 their failed pods
    moved4                  the clients that were bound to such a pod, each with its frontend

In the comments below, KEY stands for ``ip daddr . meta l4proto . th dport``.
"""

import struct
from collections.abc import Callable, Collection, Iterator, Sequence
from functools import partial

from carp_common.documents.detour_view import Frontend, FrontendKey
from carp_common.family import Family
from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel import priorities
from carp_common.kernel.nft_encoding import element, expression, goto, lookup, match, number
from carp_detour.kernel.leases import Lease

TABLE = nft.Table(nft.INET, "kubecarp-pods")
LEASE_S = 5.0
MOVED = ("moved4", "moved6")
"""The sets of moved clients. A key is the client's address, followed by ``encode_key``."""
_MOVED_S = 86_400
"""How long a moved client is remembered, which is the longest affinity that Kubernetes allows."""
_MAX_MOVED = 1 << 16
POD_LINKS = (b"veth", b"bridge", b"netkit", b"openvswitch")
"""The kinds of network device on which the packets of local pods arrive."""
_PORT = struct.Struct("!H2x")
_NUMBER = struct.Struct("=I")

# Attributes from linux/netfilter/nf_tables.h, without the prefix NFTA_.
_NAT_TYPE = 1
_NAT_FAMILY = 2
_NAT_REG_ADDR_MIN = 3
_NAT_REG_PROTO_MIN = 5
_NG_DREG = 1
_NG_MODULUS = 2
_NG_TYPE = 3
_MASQ_FLAGS = 1

# Values of these attributes.
_CT_DESTINATION_PORT = 12
_NG_RANDOM = 1
_DNAT = 1
_FULLY_RANDOM = 0x10


def build(
    frontends: Sequence[Frontend],
    node: str,
    forward_mark: int,
    failed: Collection[bytes] = (),
    moved: Collection[bytes] = (),
) -> list[bytes]:
    """Return the messages that replace the table. ``node`` is the name of this node.

    ``forward_mark`` is the packet mark that lets external connections pass the host's firewall, or
    0 if none is needed. ``failed`` and ``moved`` are the elements of the sets with these names.
    """
    has_cluster_ips = not all(frontend.external for frontend in frontends)
    messages = [*TABLE.remove(), TABLE.create(), *_hooks(cluster_ips=has_cluster_ips)]
    for version in ip.VERSIONS.values():
        of_version = [
            frontend for frontend in frontends if Family.of(frontend.address) == version.family
        ]
        if of_version:
            messages += _pod_maps(TABLE, version, of_version)
            messages += _affinity(version, of_version, failed, moved)
            messages += _translate(TABLE, version, of_version, node, forward_mark)
    return messages + renew()


def translate_external(
    table: nft.Table, frontends: Sequence[Frontend], forward_mark: int
) -> Iterator[bytes]:
    """Fill the chains ``external`` and ``leaving`` of another table, for virtual IPs only."""
    for family, version in ip.VERSIONS.items():
        if of_version := [
            frontend for frontend in frontends if Family.of(frontend.address) == family
        ]:
            yield from _pod_maps(table, version, of_version)
            yield from _translate(table, version, of_version, "", forward_mark)


def _translate(
    table: nft.Table,
    version: ip.Version,
    frontends: Sequence[Frontend],
    node: str,
    forward_mark: int,
) -> Iterator[bytes]:
    external = [frontend for frontend in frontends if frontend.external]
    internal = [frontend for frontend in frontends if not frontend.external]
    # nft: numgen random mod N 0 dnat ip to KEY map @pod4-N
    yield from _choose_pod(table, version, f"draw{version.number}", frontends, _random_below)
    if external:
        # The source ranges come first, so that no forbidden client reaches the rule that
        # translates.
        yield from _source_ranges(table, version, external)
    if masqueraded := [frontend for frontend in external if not frontend.policy_local]:
        yield from _select_frontends(table, version, "external", masqueraded, forward_mark)
        # The pod may be on another node, and its replies have to come back through this one. Every
        # client is therefore masqueraded.
        yield from _masquerade(table, version, "external", masqueraded, conditions=[b""])
    if local := [frontend for frontend in external if frontend.policy_local]:
        # The pod has to see the client, and the mark would make kube-proxy masquerade it.
        yield from _select_frontends(table, version, "external", local, mark=0, name="local")
    if internal:
        yield from _select_frontends(table, version, "internal", internal, mark=0)
        yield from _masquerade_internal(version, internal, node)


def leases() -> tuple[Lease, Lease]:
    """Return the leases for translating and for masquerading.

    The second one is longer, so that a packet that was translated at the last moment is still
    masqueraded.
    """
    translating = Lease(TABLE, "lease", LEASE_S, b"carp-pod")
    masquerading = Lease(TABLE, "masquerade-lease", LEASE_S + 1, b"carp-msq")
    return translating, masquerading


def renew() -> list[bytes]:
    """Return the messages that start both leases."""
    return [message for lease in leases() for message in lease.grant(ip.VERSIONS)]


def add_moved(clients: Collection[bytes]) -> list[bytes]:
    """Return the messages that add these keys to the sets ``MOVED``."""
    return [message for version in ip.VERSIONS.values() for message in _moved(version, clients)]


def _moved(version: ip.Version, clients: Collection[bytes]) -> Iterator[bytes]:
    key_size = _client_type(version).size
    keys = [key for key in clients if len(key) == key_size][:_MAX_MOVED]
    elements = [element(key, lasts_ms=1000 * _MOVED_S) for key in keys]
    return TABLE.elements(f"moved{version.number}", elements)


def _client_type(version: ip.Version) -> nft.Type:
    return version.address.then(version.address).then(nft.PROTOCOL).then(nft.PORT)


def end_lease() -> list[bytes]:
    """Return the messages that stop the translation of new connections."""
    translating, _ = leases()
    return translating.grant([])


def _hooks(*, cluster_ips: bool) -> Iterator[bytes]:
    translating, masquerading = leases()
    yield from translating.create()
    yield from masquerading.create()
    for chain, hook, priority, lease in (
        ("received", nft.PRE_ROUTING, priorities.AVOID_DNAT, translating),
        ("sent", nft.LOCAL_OUT, priorities.AVOID_DNAT, translating),
        ("leaving", nft.POST_ROUTING, priorities.AVOID_MASQUERADE, masquerading),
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
        # ClusterIP. We therefore translate only the packets of local pods, which arrive on a
        # virtual device other than the one with the route to the ClusterIP.
        # nft: fib daddr . iif oif != 0 accept
        yield TABLE.rule("received", ip.has_route(ip.FIB_DESTINATION | ip.FIB_IIF), ip.ACCEPT)
        for kind in POD_LINKS:
            # nft: meta iifkind "KIND" goto internal
            yield TABLE.rule("received", ip.arrives_on_kind(kind), goto("internal"))


def _pod_maps(
    table: nft.Table, version: ip.Version, frontends: Sequence[Frontend]
) -> Iterator[bytes]:
    """Build the maps of pods, and the empty chain that chooses among them."""
    value = version.address.then(nft.PORT)
    # The elements of a frontend all begin with the same bytes. Those are encoded only once, because
    # there may be 10 000 pods.
    remaining = [
        (element(encode_key(frontend.key), bytes(value.size))[: -value.size], frontend.endpoints)
        for frontend in frontends
    ]
    pod_count = 0
    while remaining:
        elements = [
            element_prefix + pods[pod_count].address + _PORT.pack(pods[pod_count].port)
            for element_prefix, pods in remaining
        ]
        pod_count += 1
        yield table.set(
            f"pod{version.number}-{pod_count}", version.frontend_type, value, size=len(elements)
        )
        yield from table.elements(f"pod{version.number}-{pod_count}", elements)
        remaining = [
            (element_prefix, pods) for element_prefix, pods in remaining if len(pods) > pod_count
        ]
    yield table.chain(f"draw{version.number}")


def _choose_pod(
    table: nft.Table,
    version: ip.Version,
    chain: str,
    frontends: Sequence[Frontend],
    number_below: Callable[[int], bytes],
) -> Iterator[bytes]:
    """Add the rules that pick a pod. ``number_below(N)`` loads a number from 0 to N - 1.

    Starting with the highest N, the chain picks pod N with the probability 1/N if the frontend has
    such a pod. That gives all pods of a frontend the same probability.
    """
    load_key = _load_key(version)
    dnat = _dnat(version)
    for position in range(max(len(frontend.endpoints) for frontend in frontends), 0, -1):
        is_picked = match(number_below(position), bytes(4))
        find_pod = lookup(f"pod{version.number}-{position}", into=nft.REGISTER)
        yield table.rule(chain, is_picked, load_key, find_pod, dnat)


def _random_below(limit: int) -> bytes:
    return expression(
        "numgen",
        number(_NG_DREG, nft.REGISTER),
        number(_NG_MODULUS, limit),
        number(_NG_TYPE, _NG_RANDOM),
    )


def _client_hash_below(version: ip.Version, limit: int) -> bytes:
    client = version.matches() + version.source()
    return client + ip.hashed(version.address.size, modulus=limit, seed=limit)


def _affinity(
    version: ip.Version,
    frontends: Sequence[Frontend],
    failed_pods: Collection[bytes],
    moved_clients: Collection[bytes],
) -> Iterator[bytes]:
    """Build the rules for session affinity, which come before the others in their chains."""
    frontends = [frontend for frontend in frontends if frontend.has_affinity]
    if not frontends:
        return
    affinity = f"affinity{version.number}"
    failed = f"failed{version.number}"
    moved = f"moved{version.number}"
    pods = version.select(failed_pods)
    yield TABLE.set(affinity, version.frontend_type)
    yield from TABLE.elements(affinity, [element(encode_key(one.key)) for one in frontends])
    yield TABLE.set(failed, version.address)
    yield from TABLE.elements(failed, list(map(element, pods)))
    yield TABLE.set(moved, _client_type(version), flags=nft.TIMEOUT | nft.DYNAMIC, size=_MAX_MOVED)
    yield from _moved(version, moved_clients)

    has_affinity = _load_key(version) + lookup(affinity)
    load_client = _load_key(version, with_client=True)
    remember = ip.add_to_set(moved, _MOVED_S)
    # nft: KEY @affinity4 ip saddr . KEY != @moved4 accept
    yield TABLE.rule("external", has_affinity, load_client, lookup(moved, inverted=True), ip.ACCEPT)
    yield TABLE.chain(affinity)
    # nft: KEY @affinity4 update @moved4 { ip saddr . KEY timeout 1d } goto affinity4
    yield TABLE.rule(f"draw{version.number}", has_affinity, load_client, remember, goto(affinity))
    # nft: jhash ip saddr mod N seed N 0 dnat ip to KEY map @pod4-N
    yield from _choose_pod(
        TABLE, version, affinity, frontends, partial(_client_hash_below, version)
    )

    translating, _ = leases()
    is_to_failed = version.matches() + version.destination() + lookup(failed)
    yield TABLE.base_chain(failed, nft.POST_ROUTING, priorities.AVOID_AFFINITY)
    # nft: ct status confirmed accept
    yield TABLE.rule(failed, ip.is_confirmed(), ip.ACCEPT)
    for protocol in sorted({frontend.protocol for frontend in frontends}):
        # ORIGINAL is the KEY from ``ct original``.
        # nft: meta protocol @lease ip daddr @failed4 ORIGINAL @affinity4
        #      update @moved4 { ip saddr . ORIGINAL timeout 1d } drop
        yield TABLE.rule(
            failed,
            translating.holds() + is_to_failed,
            _load_original_key(version, protocol) + lookup(affinity),
            _load_original_key(version, protocol, with_client=True) + remember,
            ip.DROP,
        )


def _dnat(version: ip.Version) -> bytes:
    """Translate the destination to the address and port in the register."""
    _, port = nft.registers(version.address, nft.PORT)
    target = number(_NAT_REG_ADDR_MIN, nft.REGISTER) + number(_NAT_REG_PROTO_MIN, port)
    return expression(
        "nat", number(_NAT_TYPE, _DNAT), number(_NAT_FAMILY, version.nft_family), target
    )


def _source_ranges(
    table: nft.Table, version: ip.Version, frontends: Sequence[Frontend]
) -> Iterator[bytes]:
    """Build the chains that check the source ranges.

    Only allowed clients return from them. The others leave our table, and kube-proxy drops them.
    """
    name = f"restricted{version.number}"
    restricted = [frontend for frontend in frontends if frontend.sources]
    chains = {frontend.sources: f"{name}-{index}" for index, frontend in enumerate(restricted)}
    for sources, chain in chains.items():
        yield table.chain(chain)
        for network in sources:
            # nft: ip saddr NETWORK return
            yield table.rule(
                chain, version.matches(), ip.is_in(version.source(), network), ip.RETURN
            )
        # nft: accept
        yield table.rule(chain, ip.ACCEPT)
    yield table.set(name, version.frontend_type, nft.VERDICT)
    yield from table.elements(
        name,
        [
            element(encode_key(frontend.key), chain=chains[frontend.sources])
            for frontend in restricted
        ],
    )
    yield table.chain(name)
    # nft: KEY vmap @restricted4
    yield table.rule(name, _load_key(version), lookup(name, into=nft.VERDICT_REGISTER))
    # nft: jump restricted4
    yield table.rule("external", ip.jump(name))


def _select_frontends(
    table: nft.Table,
    version: ip.Version,
    side: str,
    frontends: Sequence[Frontend],
    mark: int,
    name: str = "",
) -> Iterator[bytes]:
    name = f"{name or side}{version.number}"
    yield table.set(name, version.frontend_type, size=len(frontends))
    yield from table.elements(name, [element(encode_key(frontend.key)) for frontend in frontends])
    # nft: KEY @external4 meta mark set meta mark | MARK goto draw4
    # nft: KEY @internal4 goto draw4
    yield table.rule(
        side, _load_key(version), lookup(name), _add_mark(mark), goto(f"draw{version.number}")
    )


def _masquerade(
    table: nft.Table,
    version: ip.Version,
    side: str,
    frontends: Sequence[Frontend],
    conditions: Sequence[bytes],
) -> Iterator[bytes]:
    """Masquerade the connections of these frontends that meet any of the ``conditions``."""
    name = f"{side}{version.number}"
    masquerade = expression("masq", number(_MASQ_FLAGS, _FULLY_RANDOM))
    for protocol in sorted({frontend.protocol for frontend in frontends}):
        for condition in conditions:
            # nft: ... meta l4proto PROTOCOL ct original ip daddr . meta l4proto . ct original
            #      proto-dst @NAME ... masquerade fully-random
            yield table.rule(
                "leaving",
                _load_original_key(version, protocol),
                lookup(name),
                condition,
                masquerade,
            )


def _masquerade_internal(
    version: ip.Version, frontends: Sequence[Frontend], node: str
) -> Iterator[bytes]:
    """Masquerade at a ClusterIP if the client is this host or the chosen pod, like kube-proxy."""
    name = f"hairpins{version.number}"
    own_pods = {
        pod.address for frontend in frontends for pod in frontend.endpoints if pod.host == node
    }
    yield TABLE.set(name, version.address.then(version.address))
    yield from TABLE.elements(name, [element(address + address) for address in own_pods])
    _, second = nft.registers(version.address, version.address)
    to_itself = version.source() + version.destination(second) + lookup(name)
    from_host = ip.is_from_local()
    yield from _masquerade(TABLE, version, "internal", frontends, [to_itself, from_host])


def _load_key(version: ip.Version, *, with_client: bool = False) -> bytes:
    client, address, protocol, port = _begin_key(version, with_client=with_client)
    return (
        version.matches()
        + client
        + version.destination(address)
        + nft.meta(nft.META_L4PROTO, protocol)
        + ip.load_port(ip.DESTINATION_PORT_AT, port)
    )


def _load_original_key(version: ip.Version, protocol: int, *, with_client: bool = False) -> bytes:
    """Load the key that the connection had before its translation.

    The rule is limited to one protocol, because ``nft`` could not read its own listing
    otherwise.
    """
    client, first, second, third = _begin_key(version, with_client=with_client)
    return (
        version.matches()
        + ip.is_protocol(protocol)
        + client
        + version.original_destination(first)
        + nft.meta(nft.META_L4PROTO, second)
        + nft.ct(_CT_DESTINATION_PORT, third, original=True)
    )


def _begin_key(version: ip.Version, *, with_client: bool) -> tuple[bytes, int, int, int]:
    """Return the expression that loads the client, and the registers for the rest of a key."""
    prefix = [version.address] if with_client else []
    *_, address, protocol, port = nft.registers(*prefix, version.address, nft.PROTOCOL, nft.PORT)
    return version.source() if with_client else b"", address, protocol, port


def encode_key(key: FrontendKey) -> bytes:
    """Return the key of a frontend as it appears in the sets."""
    address, protocol, port = key
    return address + struct.pack("!B3xH2x", protocol, port)


def _add_mark(mark: int) -> bytes:
    if not mark:
        return b""
    marked = nft.masked(
        nft.meta(nft.META_MARK), _NUMBER.pack(mark ^ 0xFFFFFFFF), _NUMBER.pack(mark)
    )
    return marked + ip.set_meta(nft.META_MARK)
