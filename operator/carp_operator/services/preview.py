"""Predicts the addresses of Services for ``kubectl carp``, with the steps of ``ServicePlanner``.

A prediction lacks what only the running operator knows, such as the addresses of deleted Services.
"""

from collections.abc import Collection
from dataclasses import replace

from carp_common.objects import k8s
from carp_operator.api.group import format_time
from carp_operator.api.names import ASSIGNED_CONDITION, LOAD_BALANCER_CLASS
from carp_operator.api.reasons import ServiceReason
from carp_operator.api.service import Service
from carp_operator.groups.world import World
from carp_operator.services.addresses import assign
from carp_operator.services.inventory import collect_pools
from carp_operator.services.ownership import own_groups
from carp_operator.services.pools import Pools
from carp_operator.services.probes import Probes
from carp_operator.services.records import AddressRecords
from carp_operator.services.renumbering import follow_prefixes
from carp_operator.services.statuses import status_write
from carp_operator.services.subnets import Subnets


def preview_pools(world: World, records: AddressRecords) -> Pools:
    """Return the pools and their used addresses, as an operator sees them after its start."""
    generated = own_groups(world, ())
    subnets = Subnets(world.carp_nodes.values())
    return collect_pools(world, generated, subnets, records, {}, Probes().read(world, generated))


def preview_reassignment(world: World, keys: Collection[str], now: float) -> dict[str, Service]:
    """Return the Services ``keys`` as they would be after ``kubectl carp reassign``."""
    request = k8s.Condition(ASSIGNED_CONDITION, status="True", reason=ServiceReason.REASSIGN)
    services = {
        key: replace(service, condition=request) if key in keys else service
        for key, service in world.services.items()
    }
    world = follow_prefixes(replace(world, services=services))
    # The operator's condition on a Service without a class shows that it serves such Services.
    classes = {LOAD_BALANCER_CLASS}
    classes |= {service.load_balancer_class for service in services.values() if service.condition}
    records = AddressRecords(own_groups(world, ()).values(), world.services, now)
    pools = preview_pools(world, records)
    assignments = assign(world.services.values(), pools, world.namespaces, classes)
    results = {}
    for key in assignments.keys() & keys:
        service, assignment = world.services[key], assignments[key]
        write = status_write(service, assignment, assignment.addresses, {}, {}, format_time(now))
        if write and write.condition:
            results[key] = replace(service, addresses=write.addresses, condition=write.condition)
    return results
