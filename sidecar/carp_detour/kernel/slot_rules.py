"""The nftables rules by which a master passes a client's packets to the node that owns the client's
slot. No IO.

The owner receives the packet with all its addresses unchanged, so its kube-proxy, its
NetworkPolicies and its firewall treat it as if that node were master. It answers the client
directly. The rules stand on every member, but work only where the device that receives a packet has
the address. So a failover needs no change, and the packets of pods and of the node itself are never
passed on.

The rules come after conntrack, which solves three problems. Fragments are one packet again, so all
have a port. A connection that the master knows stays with it. And a packet whose owner does not
know its connection, because the slot has moved, goes on into the ring. So does an ICMP error. A
packet that was passed on has a TTL by which no second master passes it back, whatever its own table
says.

All addresses with the same owners share a chain. It has the table of slots, without those of this
node. Where the kernel copies with ``TEE``, that table leads to a chain for each owner instead of to
its address.
"""

__all__ = [
    "LEASES",
    "LEASE_S",
    "RENEWAL",
    "RENEWAL_PORT",
    "TABLES",
    "Route",
    "add_chain",
    "add_gateway",
    "create_table",
    "set_frontends",
]

import struct
from collections.abc import Iterator, Mapping
from functools import cache, lru_cache
from typing import NamedTuple

from carp_common.detour_view import SLOTS, FrontendKey
from carp_common.kernel import nft_encoding as nft
from carp_detour.kernel import ip_rules as ip
from carp_detour.kernel.leases import RENEWAL_PORT, Lease
from carp_detour.kernel.ring_rules import RETURN_TTL, ROUND_TTLS
from carp_detour.kernel.translation_rules import encode_key

TABLES = {
    size: nft.Table(version.family, "kubecarp-slots") for size, version in ip.VERSIONS.items()
}
LEASE_S = 5.0
"""Without the process, a dead owner would keep its slots, so the master serves alone then."""
RENEWAL = b"kubecarp"
LEASES = {size: Lease(table, "lease", LEASE_S, RENEWAL) for size, table in TABLES.items()}

_PASSED_TTL = ROUND_TTLS.stop
_BEFORE_RING = -165
_SEED = 0xCA7B
"""Without a seed, each kernel would choose its own."""


class Route(NamedTuple):
    """Where the clients of an address go."""

    nodes: tuple[bytes | None, ...]
    """The address of each node that serves, and None for this one."""
    owners: bytes
    """For each slot, the place of its owner in ``nodes``."""
    by_address: bool
    """All connections of a client have the same slot."""


def create_table(size: int) -> list[bytes]:
    """Replaces the table with one that has no frontend and no lease."""
    table = TABLES[size]
    version = ip.VERSIONS[size]
    return [
        *table.remove(),
        table.create(),
        *LEASES[size].create(),
        table.set("frontends", version.address.then(nft.PROTOCOL).then(nft.PORT), nft.VERDICT),
        *_received(table, version),
    ]


def _received(table: nft.Table, version: ip.Version) -> Iterator[bytes]:
    has_lease = LEASES[version.address.size].holds()
    yield table.base_chain("received", nft.PRE_ROUTING, _BEFORE_RING)
    yield table.chain("unknown")
    # nft: ct state invalid,new meta protocol @lease fib daddr . iif type local goto unknown
    yield table.rule(
        "received", ip.is_new_or_invalid(), has_lease, ip.is_local(ip.FIB_IIF), nft.goto("unknown")
    )
    # nft: ct status confirmed accept
    yield table.rule("unknown", ip.is_confirmed(), ip.ACCEPT)
    # nft: ip ttl <= 32 accept
    yield table.rule("unknown", version.has_ttl(RETURN_TTL, ip.AT_MOST), ip.ACCEPT)
    # nft: ip ttl > 128 ip ttl <= 233 accept
    yield table.rule(
        "unknown",
        version.has_ttl(ROUND_TTLS.start - 1, ip.GREATER),
        version.has_ttl(_PASSED_TTL, ip.AT_MOST),
        ip.ACCEPT,
    )
    # nft: ip daddr . meta l4proto . th dport vmap @frontends
    yield table.rule(
        "unknown", version.frontend(), nft.lookup("frontends", into=nft.VERDICT_REGISTER)
    )


def add_chain(
    size: int, chain: str, route: Route, copier: ip.Copier = ip.Copier.DUP
) -> Iterator[bytes]:
    """The table of slots belongs to its rule, and is removed with the chain.

    ``TEE`` needs ``add_gateway`` for each node first.
    """
    table = TABLES[size]
    version = ip.VERSIONS[size]
    yield table.chain(chain)
    # The copy lowers the TTL by one.
    # nft: ip ttl set 234
    yield table.rule(chain, version.set_ttl(_PASSED_TTL + 1))
    passed_on = {
        slot: node for slot, owner in enumerate(route.owners) if (node := route.nodes[owner])
    }
    if copier is ip.Copier.DUP:
        starts = _element_starts(size)
        elements = [starts[slot] + node for slot, node in passed_on.items()]
        value_type = version.address
        pass_on = nft.lookup(chain, into=nft.REGISTER) + ip.SEND_COPY + ip.DROP
    else:
        elements = [_element_to_gateway(slot, node) for slot, node in passed_on.items()]
        value_type = nft.VERDICT
        pass_on = nft.lookup(chain, into=nft.VERDICT_REGISTER)
    yield table.set(chain, nft.MARK, value_type, flags=nft.ANONYMOUS | nft.CONSTANT, size=SLOTS)
    yield from table.elements(chain, elements)
    # nft: dup to jhash CLIENT mod 512 seed 0xca7b map { SLOT : NODE, ... } drop
    # nft: jhash CLIENT mod 512 seed 0xca7b vmap { SLOT : goto to-NODE, ... }
    yield table.rule(chain, _slot(version, by_address=route.by_address), pass_on)


def add_gateway(node: bytes) -> list[bytes]:
    """The chain that passes a packet to this node with ``TEE``.

    All tables of slots share it, and it stays as long as the table.
    """
    table = TABLES[len(node)]
    chain = _gateway_chain(node)
    # nft: dup to NODE drop
    return [table.chain(chain), table.rule(chain, ip.copy_to(node, ip.Copier.TEE), ip.DROP)]


def _gateway_chain(node: bytes) -> str:
    return f"to-{node.hex()}"


@lru_cache(8 * SLOTS)
def _element_to_gateway(slot: int, node: bytes) -> bytes:
    return nft.element(struct.pack("=I", slot), chain=_gateway_chain(node))


@cache
def _element_starts(size: int) -> list[bytes]:
    """The element of each slot, without the address at its end.

    A death can change hundreds of tables.
    """
    return [nft.element(struct.pack("=I", slot), bytes(size))[:-size] for slot in range(SLOTS)]


def _slot(version: ip.Version, *, by_address: bool) -> bytes:
    client = version.source()
    size = version.address.size
    if not by_address:
        _, port = nft.registers(version.address, nft.PORT)
        client += ip.load_port(ip.SOURCE_PORT_AT, port)
        size = version.address.then(nft.PORT).size
    return client + ip.hashed(size, modulus=SLOTS, seed=_SEED)


def set_frontends(size: int, chains: Mapping[FrontendKey, str]) -> list[bytes]:
    """From now on, these frontends and no others are spread, each by its chain."""
    elements = [nft.element(encode_key(key), chain=chain) for key, chain in chains.items()]
    return [TABLES[size].flush_set("frontends"), *TABLES[size].elements("frontends", elements)]
