"""What the status of a CarpPool says: how full it is, and which Services have an address that it does not have any more."""

__all__ = ["pool_statuses"]

from collections import defaultdict
from collections.abc import Collection, Mapping
from ipaddress import IPv4Address, IPv6Address
from typing import Any

from carp_operator.api.conditions import Condition
from carp_operator.api.group import CarpGroup
from carp_operator.api.pool import CarpPool
from carp_operator.api.reasons import ConditionType, PoolReason

from .rollout import pool_rollout_condition, with_rollout_condition
from .service_addresses import Address, Assignment, Pools
from .service_feasibility import FeasibilityCheck
from .service_groups import Layout

_SHOWN = 32
_LARGEST = 2**53
"""The largest number that every JSON parser keeps."""


def pool_statuses(
    pools: Pools,
    assignments: Mapping[str, Assignment],
    layout: Layout,
    stored: Mapping[str, CarpGroup],
    unwritten: Collection[str],
    trial: FeasibilityCheck,
    time: str,
) -> dict[str, dict[str, Any]]:
    """The whole status of each pool. ``unwritten``: groups that are not ``stored`` as the layout has them. ``time`` is now, RFC 3339."""
    assigned: defaultdict[str, set[Address]] = defaultdict(set)
    outside: defaultdict[str, set[str]] = defaultdict(set)
    for key, one in assignments.items():
        for address in one.addresses:
            if owner := pools.owner(address):
                assigned[owner.name].add(address)
            else:
                outside[pools.made.get(address, "")].add(key)
    objections = _objections(layout, pools)
    statuses = {}
    for pool in pools.pools:
        names = {name for name, group in layout.groups.items() if group.place.pool == pool.name}
        objection = (
            objections.get(pool.name, "") if names else _objection_in_advance(pool, pools, trial)
        )
        ready = _ready(pool, pools, objection)
        groups = [stored[name] for name in names & stored.keys()]
        obstacle = pool_rollout_condition(pool, ready, groups, names.intersection(unwritten), trial)
        statuses[pool.name] = _status(
            pool, ready, obstacle, len(assigned[pool.name]), sorted(outside[pool.name]), time
        )
    return statuses


def _objections(layout: Layout, pools: Pools) -> dict[str, str]:
    """By pool: why one of its groups cannot serve with its settings."""
    objections = {}
    for group in layout.groups.values():
        if not group.objection:
            continue
        if group.is_behind:
            objections[group.place.pool] = (
                f"{group.objection}; its groups go on with their former settings"
            )
        elif any(
            map(pools.owner, group.addresses)
        ):  # An address that has left the pools says nothing about them.
            objections[group.place.pool] = group.objection
    return objections


def _objection_in_advance(pool: CarpPool, pools: Pools, trial: FeasibilityCheck) -> str:
    """Why the first Service of the pool could not be served. It tries both ends of each range, and one that works is enough."""
    objection = ""
    for version, address_at in ((4, IPv4Address), (6, IPv6Address)):
        for span in pools.usable(pool, version):
            numbers = range(span.first, span.last + 1)
            for direction in (numbers, numbers[::-1]):
                free = next(
                    (
                        address_at(number)
                        for number in direction
                        if address_at(number) not in pools.reserved
                    ),
                    None,
                )
                if free and not (objection := trial.objection(pool.group, [free])):
                    return ""
    return objection


def _status(
    pool: CarpPool,
    ready: Condition,
    obstacle: Condition | None,
    assigned: int,
    outside: list[str],
    time: str,
) -> dict[str, Any]:
    total = min(_LARGEST, sum(one.size for one in pool.ranges))
    return {
        "observedGeneration": pool.generation,
        "total": total,
        "assigned": assigned,
        "summary": f"{assigned}/{total}",
        "outside": outside[:_SHOWN],
        "outsideCount": len(outside),
        "conditions": with_rollout_condition(
            pool.status, [ready], obstacle, generation=pool.generation, time=time
        ),
    }


def _ready(pool: CarpPool, pools: Pools, objection: str) -> Condition:
    if objection:
        return Condition(ConditionType.READY, False, PoolReason.GROUP_REFUSED, objection)
    older = pools.pools[: pools.pools.index(pool)]
    for other in older:
        if any(one.overlap(another) for one in pool.ranges for another in other.ranges):
            sentence = f"CarpPool {other.name}, which is older, has some of its addresses too, and keeps them; remove them from one of the two"
            return Condition(ConditionType.READY, True, PoolReason.OVERLAPS, sentence)
    if not any(pools.usable(pool, version) for version in (4, 6)):
        sentence = pools.why_no_network("its addresses", "correct them")
        return Condition(ConditionType.READY, False, PoolReason.NO_NETWORK, sentence)
    if sentence := pools.why_all_reserved(pool, 4, 6):
        return Condition(ConditionType.READY, False, PoolReason.RESERVED, sentence)
    return Condition(
        ConditionType.READY, True, PoolReason.SERVING, "Services can have its addresses"
    )
