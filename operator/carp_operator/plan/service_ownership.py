"""Which CarpGroups and addresses belong to the operator's work for Services. It changes and deletes no others."""

__all__ = ["own_addresses", "own_groups"]

from collections.abc import Container, Iterable, Mapping
from dataclasses import replace

from carp_operator.api.group import CarpGroup, read_addresses

from .service_addresses import Address
from .service_groups import new_name
from .world import World

_UNKNOWN_POOL = "services"
"""Names the groups for addresses whose pool and group were both deleted while no operator ran."""


def own_groups(world: World, needed: Iterable[CarpGroup]) -> dict[str, CarpGroup]:
    """The groups that the operator has made. Those that the last plan ``needed`` are among them, even if a user has deleted them."""
    own = {name: group for name, group in world.groups.items() if group.is_ours}
    listed = {address for group in own.values() for address in group.addresses}

    # A group with the operator's labels from another writer is from a backup if a Service depends on it, and otherwise a copy.
    doubtful = [group for group in world.groups.values() if group.made and not group.is_ours]
    # Of two with the same address, the one that runs is the original, or else the older one.
    for group in sorted(doubtful, key=lambda group: (not group.status.addresses, group.created)):
        only_here = set(group.addresses) - listed
        if any(
            only_here & {*service.addresses, *read_addresses(service.requests)}
            for service in world.services.values()
        ):
            own[group.name] = group
            listed |= only_here

    for group in needed:
        if group.made is None or group.name in own:
            continue
        # A user has deleted it. It is made again while nodes still run it, or while no other group has all its addresses.
        if world.entries(group) or not listed.issuperset(group.addresses):
            name = group.name
            # Its name is taken by a group that is not ours, or by the deleted one until its finalizers are gone.
            if name in world.groups or name in world.terminating:
                name = new_name(group.made.pool, {*world.groups, *world.terminating, *own})
            own[name] = replace(group, name=name)
    return own


def own_addresses(
    world: World, groups: Mapping[str, CarpGroup], in_use: Container[Address]
) -> dict[Address, str]:
    """The addresses that the operator has given to Services, with the name of their pool. ``in_use``: those of hosts and routers."""
    own = {}
    for group in groups.values():
        assert group.made is not None
        for address in group.addresses:
            # An address that moves is in two groups, and the one that runs with it counts.
            if address not in own or str(address) in group.status.addresses:
                own[address] = group.made.pool

    # If the group is gone, the Service still shows which addresses the operator gave, and which another program wrote.
    # Under ``outside``, a pool lists the Services that keep an address which it does not have any more.
    former_pools = {
        key: pool.name for pool in world.pools.values() for key in pool.status.get("outside") or ()
    }
    for service in world.services.values():
        for address in service.addresses:
            if address not in own and address not in in_use and service.was_given(address):
                own[address] = former_pools.get(service.key, _UNKNOWN_POOL)

    for name in (
        world.groups.keys() - groups.keys()
    ):  # A user's group keeps its addresses, whatever a Service shows.
        for address in read_addresses(world.groups[name].status.addresses):
            own.pop(address, None)
    return own
