"""Chooses the IPv6 prefix for the addresses that are written without one.

The nodes report their prefixes, and which of them a router has deprecated. A prefix is a candidate
if most working nodes prefer it, so neither one stray router advertisement nor one node that misses
a change decides anything. Among the candidates:

* A global prefix wins over a unique local one (ULA). Once a global prefix is used, a ULA never
  replaces it, because an outage of the provider would then put private addresses into DNS.
* The newest wins. A router that has rebooted may advertise its new prefix without deprecating the
  old one, which then looks good until it expires (RFC 8978).

Without a candidate, the prefix stays. The status stores the order in which the prefixes appeared,
so a restart of the operator changes nothing.

The prefixes of one interface of each node count. That is the interface that the pool or group
names, or that of its other addresses, or else that of the node's InternalIP. If two prefixes appear
together, the one wins that is already in use, by this object or else by another pool, group or
Service. If there never was a prefix, the IPv6 addresses wait.
"""

from collections import Counter
from collections.abc import Iterable, Iterator, Sequence
from ipaddress import IPv6Network

from carp_common.objects.prefix import MAX_PREFIXES, PrefixStatus
from carp_operator.api.group import CarpGroup, read_addresses
from carp_operator.api.node import Interface
from carp_operator.api.selector import Selector
from carp_operator.api.suffixes import PREFIX_LENGTH, read_prefixes
from carp_operator.groups.plan.continuity import working_nodes
from carp_operator.groups.plan.networks import Placement, find_interface
from carp_operator.groups.world import World

_UNIQUE_LOCAL = IPv6Network("fc00::/7")


def group_with_prefix(group: CarpGroup, world: World) -> CarpGroup:
    """Return a group with ``suffixes`` in the prefix that its nodes have now."""
    place = Placement(group.interface, group.interface_pattern, group.whole_addresses)
    interfaces = lan_interfaces(world, group.node_selector, place)
    return group.with_prefix(choose_prefix(group.prefix, [*interfaces], prefixes_in_use(world)))


def prefixes_in_use(world: World) -> Iterator[IPv6Network]:
    """Yield the prefixes of pools and groups, and then those of Services, which a backup keeps."""
    yield from read_prefixes(pool.prefix.current for pool in world.pools.values())
    yield from read_prefixes(one.prefix.current for one in world.groups.values() if one.suffixes)
    for service in world.services.values():
        # Further addresses are in former prefixes.
        for address in [one for one in service.last_addresses if one.version == 6][:1]:
            yield IPv6Network((int(address), PREFIX_LENGTH), strict=False)


def lan_interfaces(world: World, selector: Selector, place: Placement) -> Iterator[Interface]:
    """Yield the interface of each working node whose prefixes count.

    That is the one which ``place`` selects, or else the one with the node's InternalIP.
    """
    for name in working_nodes(world):
        node = world.nodes[name]
        if not selector.matches(node.labels):
            continue
        for address in (*place.addresses[:1], *read_addresses(node.addresses)):
            guess = Placement(place.interface, place.pattern, (address,))
            if interface := find_interface(guess, world.carp_nodes[name].interfaces):
                yield interface
                break


def choose_prefix(
    before: PrefixStatus, interfaces: Sequence[Interface], in_use: Iterable[IPv6Network]
) -> PrefixStatus:
    """Return the status that follows ``before``, given one interface of each node.

    Prefixes that appear together, as for a new or restored object, have no known order. The current
    one then counts as the newest, or else the first one that is ``in_use``.
    """
    if not interfaces and before.current:
        return before
    valid = {prefix for one in interfaces for prefix in read_prefixes(one.networks)}
    preferring = Counter(
        prefix for one in interfaces for prefix in read_prefixes(one.networks - one.deprecated)
    )
    older = [prefix for prefix in read_prefixes(before.known) if prefix in valid]
    previous = read_prefixes([before.current])
    new = sorted(valid.difference(older))
    if len(new) > 1:
        new = [prefix for prefix in dict.fromkeys([*previous, *in_use, *new]) if prefix in new]
    # The common prefixes come first, so that many stray ones cannot push them out of the status.
    by_age = [*new, *older]
    kept = sorted(by_age, key=lambda prefix: -preferring[prefix])[:MAX_PREFIXES]
    known = [prefix for prefix in by_age if prefix in kept]

    candidates = [prefix for prefix in known if 2 * preferring[prefix] > len(interfaces)]
    if any(map(_is_global, [*previous, *candidates])):
        candidates = list(filter(_is_global, candidates))
    current = next(iter([*candidates, *previous]), None)
    former = [*previous, *read_prefixes(before.former)]
    return PrefixStatus(
        current=str(current or ""),
        former=tuple(str(one) for one in dict.fromkeys(former) if one in known and one != current),
        known=tuple(map(str, known)),
        message=_explain(current, candidates, known, preferring, len(interfaces)),
    )


def _is_global(prefix: IPv6Network) -> bool:
    return not prefix.subnet_of(_UNIQUE_LOCAL)


def _explain(
    current: IPv6Network | None,
    candidates: Sequence[IPv6Network],
    known: Sequence[IPv6Network],
    preferring: Counter[IPv6Network],
    nodes: int,
) -> str:
    """Say why ``current`` is used, and why each other prefix is not."""
    if current is None:
        first = (
            "no IPv6 prefix of 64 bits is common to most nodes; let them accept router "
            "advertisements (accept_ra=2 on a host that forwards), or write the whole addresses"
        )
    elif current in candidates:
        first = f"{current} is used, which {preferring[current]} of {nodes} nodes prefer"
    else:
        first = f"{current} stays although most nodes no longer prefer it, because none replaces it"

    def why_not(prefix: IPv6Network) -> str:
        if prefix in candidates:
            return f"{prefix} is not newer"
        if 2 * preferring[prefix] > nodes:
            return f"{prefix} is not global"
        if preferring[prefix]:
            return f"only {preferring[prefix]} of {nodes} nodes prefer {prefix}"
        return f"{prefix} is deprecated"

    return "; ".join([first, *(why_not(prefix) for prefix in known if prefix != current)])
