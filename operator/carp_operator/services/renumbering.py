"""Lets pools and Services follow the IPv6 prefix of the nodes.

``follow_prefixes`` completes every suffix before a plan begins, so the other modules see only whole
addresses. A Service in a former prefix is made to request its suffix in the current one, and then
moves like any Service that requests another address.

kube-proxy forwards only the addresses in a Service's status. So the former address stays there,
after the new one, for the clients that have it in their DNS cache. It leaves when the new one has
worked for ``OVERLAP_S``, because external-dns publishes all addresses of the status, and a node can
keep a dead prefix for hours. It leaves earlier if no node has its prefix any more.

During that time, the addresses of Services in the former prefix need groups and VHIDs of their own,
unless the pool names its interface. If no VHID is free for the new addresses, the former ones are
removed early, and the IPv6 addresses pause meanwhile. IPv4 addresses stay where they are.
"""

from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import replace

from carp_common.runtime.debouncer import Debouncer
from carp_operator.api.group import CarpGroup, read_addresses
from carp_operator.api.pool import CarpPool
from carp_operator.api.selector import Selector
from carp_operator.api.service import Service, last_addresses_text
from carp_operator.api.suffixes import Address, is_suffix, read_prefixes, suffix_of, with_prefix
from carp_operator.groups.plan.networks import Placement
from carp_operator.groups.prefixes import choose_prefix, lan_interfaces, prefixes_in_use
from carp_operator.groups.world import World
from carp_operator.services.pools import Pools, address_at

OVERLAP_S = 240.0
"""How long a Service has both addresses. A new operator begins this time again."""


def follow_prefixes(world: World) -> World:
    """Return the world in which pools and the requests of Services have the current prefix."""
    following = [_follow(pool, world) for pool in world.pools.values() if pool.suffix_ranges]
    if not following:
        return world
    pools = world.pools | {pool.name: pool for pool in following}
    origins = {
        address: group.made.pool
        for group in world.groups.values()
        for address in group.addresses
        if group.made
    }
    renumberer = _Renumberer(pools.values(), origins)
    services = {key: renumberer.renumber(service) for key, service in world.services.items()}
    return replace(world, pools=pools, services=services)


def _follow(pool: CarpPool, world: World) -> CarpPool:
    spec = pool.group_spec
    whole = [address_at([span], 0) for span in pool.written_ranges if not span.lacks_prefix]
    place = Placement(spec.interface.name, spec.interface.pattern, tuple(whole))
    interfaces = lan_interfaces(world, Selector.from_spec(spec.node_selector), place)
    return pool.with_prefix(choose_prefix(pool.prefix, [*interfaces], prefixes_in_use(world)))


class _Renumberer:
    """Translates the addresses of Services into the current prefixes of the pools.

    ``origins`` has the name of the pool of each address that a generated group serves.
    """

    def __init__(self, pools: Iterable[CarpPool], origins: Mapping[Address, str]) -> None:
        self._pools = sorted(pools, key=lambda pool: (pool.created, pool.uid, pool.name))
        self._origins = origins

    def renumber(self, service: Service) -> Service:
        """Return the Service as if a user had written the current prefix into it."""
        if 6 not in service.versions:
            return service
        requests = [self._complete(text, service) for text in service.requests]
        has_ipv6_request = any(":" in text for text in requests)
        held = next((address for address in service.addresses if address.version == 6), None)
        if held is None and service.last_text:  # It has been restored from a backup.
            last = dict.fromkeys(self._successor(one, service) for one in service.last_addresses)
            service = replace(
                service, last_text=last_addresses_text(last, waits=service.has_waited)
            )
        follows = service.condition and not (has_ipv6_request or service.reassigned)
        if held and follows and (moved := self._successor(held, service)) != held:
            requests.append(str(moved))
        return replace(service, requests=tuple(requests))

    def _complete(self, request: str, service: Service) -> str:
        suffixes = filter(is_suffix, read_addresses([request]))
        return next((str(self._successor(suffix, service)) for suffix in suffixes), request)

    def _successor(self, address: Address, service: Service) -> Address:
        return successor(address, self._pools, self._origins.get(address) or service.pool)


def successor(address: Address, pools: Sequence[CarpPool], origin: str) -> Address:
    """Return the address with its pool's current prefix, or unchanged if no pool moves it.

    ``origin`` is the name of that pool. If it is empty, the first pool with the suffix counts.
    """
    if address.version != 6 or any(address in pool for pool in pools):
        return address
    suffix = suffix_of(address)
    for pool in pools:
        if origin in ("", pool.name) and any(suffix in span for span in pool.suffix_ranges):
            for prefix in read_prefixes([pool.prefix.current]):
                return with_prefix(suffix, prefix)
    return address


def successors(
    service: Service, assigned: Iterable[Address], pools: Pools
) -> dict[Address, Address]:
    """Map each address of the Service in a former prefix to the assigned one with its suffix."""
    return {
        old: new
        for new in assigned
        if new.version == 6 and (pool := pools.owner(new)) and pool.suffix_ranges
        for old in service.addresses
        if old.version == 6 and suffix_of(old) == suffix_of(new) and not pools.owner(old)
    }


def former_addresses(
    service: Service, assigned: Iterable[Address], pools: Pools
) -> tuple[Address, ...]:
    """Return the addresses in former prefixes that the Service keeps beside its assigned ones."""
    kept: list[Address] = []
    for address in assigned:
        pool = pools.owner(address)
        if pool and address.version == 6 and not service.reassigned:
            kept += (with_prefix(address, one) for one in read_prefixes(pool.prefix.former))
    return tuple(address for address in kept if address in service.addresses)


class FormerAddresses:
    """Decides when the addresses in former prefixes leave their Services."""

    def __init__(self) -> None:
        self._overlaps = Debouncer()

    def expired(
        self,
        successors: Mapping[Address, Address],
        published: Container[Address],
        running: Mapping[Address, CarpGroup],
        now: float,
    ) -> set[Address]:
        """Return those keys of ``successors`` whose successor has worked for long enough.

        A successor works once it is in the status of a Service, and its group has a master. A later
        failover does not extend the time, but an address stays while its successor has no master.
        """
        overlapping = self._overlaps.deadlines
        self._overlaps = self._overlaps.next_round()
        expired = set()
        for old, new in successors.items():
            works = new in published and new in running and running[new].status.master_node
            has_begun = works or old in overlapping
            if has_begun and self._overlaps.has_lasted(old, OVERLAP_S, now) and works:
                expired.add(old)
        return expired

    def again_in_s(self, now: float) -> float | None:
        """Return the seconds until the next address expires, or None if none will."""
        due = self._overlaps.next_at(now)
        return None if due is None else due - now
