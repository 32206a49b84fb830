"""Asks the operator's planner what the imported pools would do to the Services. No IO."""

import re
from collections.abc import Iterator, Sequence
from dataclasses import replace

from carp_common.documents.json_types import Json
from carp_operator.api.group import read_addresses, read_group
from carp_operator.api.names import LOAD_BALANCER_CLASS
from carp_operator.api.node import read_carp_node, read_node
from carp_operator.api.pool import AddressRange, CarpPool, read_pool
from carp_operator.api.service import Service
from carp_operator.cli.importer.annotations import unknown_annotations
from carp_operator.cli.importer.reading import Input
from carp_operator.cli.importer.report import Report
from carp_operator.cli.importer.workloads import find_programs
from carp_operator.cli.text import count, listed
from carp_operator.groups.world import World
from carp_operator.services.addresses import Assignment, assign
from carp_operator.services.pools import Address, Pools
from carp_operator.services.preview import preview_pools
from carp_operator.services.records import AddressRecords
from carp_protocol.errors import Problem

_OUR_CLASSES = ("", LOAD_BALANCER_CLASS)
_EXTRA_CLASS = "--extra-class"
"""The operator's option for the Helm value ``loadBalancer.extraClasses``."""
_FORMER_CLASSES = ("metallb", "kube-vip", "cilium")
"""Parts of the loadBalancerClass of the programs that kubecarp replaces."""
_ALL_NETWORKS = (AddressRange(4, 0, 2**32 - 1), AddressRange(6, 0, 2**128 - 1))
_UNCHECKED_SUBNETS = (
    "The nodes' subnets were not checked, and a pool outside of them needs group.interface."
)
_NEWEST = "9999"
"""The creation time of an imported pool, which sorts after that of every stored one."""


def check_services(manifests: Sequence[Json], source: Input, report: Report) -> None:
    """Add to the report each Service that would lose or change its address."""
    imported = [replace(read_pool(body), created=_NEWEST) for body in manifests]
    world = _world(imported, source, report)
    pools = preview_pools(world, AddressRecords())
    if pools.has_reports:
        _check_interfaces(imported, world, report)
    else:
        pools.networks = _ALL_NETWORKS
        if source.is_cluster:
            report.note(f"{_UNCHECKED_SUBNETS} Install kubecarp, and import again.")
        else:
            report.note(f"{_UNCHECKED_SUBNETS} To have it set, pass in nodes and carpnodes.")
    services = [service for service in source.services if service.is_load_balancer]
    served = {*_OUR_CLASSES, *_extra_classes(source)}
    lacking = {one.load_balancer_class for one in services if _is_replaced(one, pools)} - served
    # Each Service of these classes is checked as if the user had set the Helm value already.
    classless = [
        replace(one, load_balancer_class="") if one.load_balancer_class in served | lacking else one
        for one in source.services
    ]
    assignments = assign(classless, pools, world.namespaces)
    for service in sorted(services, key=lambda service: service.key):
        if service.load_balancer_class not in served | lacking:
            continue
        messages = []
        if (name := service.load_balancer_class) in lacking:
            messages.append(
                f"{_loss(service)}: it has the loadBalancerClass {name}; add that to the Helm "
                "value loadBalancer.extraClasses"
            )
        if assignment := assignments.get(service.key):
            messages.append(_change(service, assignment, pools, is_cluster=source.is_cluster))
        else:
            messages.append(_why_unserved(service, pools))
        messages += [
            f"kubecarp does not know the annotation {name}; check whether you need its effect"
            for name in unknown_annotations(source.annotations[service.key])
        ]
        report.services += [Problem(f"Service {service.key}", one) for one in messages if one]
    if services or source.is_cluster:
        report.note(f"Checked against {count(len(services), 'Service')} of type LoadBalancer.")
    else:
        report.note(
            "No Service was checked. To check them, add `-f -` and pipe in "
            "`kubectl get services,namespaces,nodes,carpnodes -A -o yaml`."
        )


def _extra_classes(source: Input) -> Iterator[str]:
    """Yield the further classes that the installed operator serves."""
    for program in find_programs(source, re.compile(_EXTRA_CLASS)):
        yield from (value for name, value in program.options() if name == _EXTRA_CLASS)


def _is_replaced(service: Service, pools: Pools) -> bool:
    """Return whether the Service belongs to a program that kubecarp replaces."""
    addresses = service.addresses or read_addresses(service.requests)
    name = service.load_balancer_class
    return any(map(pools.owner, addresses)) or any(one in name for one in _FORMER_CLASSES)


def _world(imported: Sequence[CarpPool], source: Input, report: Report) -> World:
    """Return what the operator would see after the pools have been applied."""
    pools = {pool.name: pool for pool in source.parsed("CarpPool", read_pool)}
    if replaced := [pool.name for pool in imported if pool.name in pools]:
        report.note(f"Applying the result changes the existing CarpPool {listed(replaced)}.")
    return World(
        pools=pools | {pool.name: pool for pool in imported},
        services={service.key: service for service in source.services},
        namespaces=source.namespaces,
        nodes={node.name: node for node in source.parsed("Node", read_node)},
        carp_nodes={node.name: node for node in source.parsed("CarpNode", read_carp_node)},
        groups={group.name: group for group in source.parsed("CarpGroup", read_group)},
    )


def _check_interfaces(imported: Sequence[CarpPool], world: World, report: Report) -> None:
    """Report the interfaces that no node has, which the assignment of addresses ignores."""
    interfaces = {one.name for node in world.carp_nodes.values() for one in node.interfaces}
    for pool in imported:
        place = f"CarpPool {pool.name}"
        if (name := pool.group.get("interface", {}).get("name")) and name not in interfaces:
            message = f"no node reports an interface {name}; correct or remove group.interface"
            report.differs(place, message)


def _change(service: Service, assignment: Assignment, pools: Pools, *, is_cluster: bool) -> str:
    """Describe what changes for a Service that kubecarp would manage, or return ""."""
    problem = assignment.waiting or next(iter(assignment.in_wrong_pool.values()), None)
    if lost := [address for address in service.addresses if address not in assignment.addresses]:
        new = [address for address in assignment.addresses if address not in service.addresses]
        outcome = f"would lose {_listed(lost)}" + (f" and get {_listed(new)}" if new else "")
        cause = problem.message if problem else _why_moved(service, lost, pools)
        return f"{outcome}: {cause}"
    for address in service.addresses:
        if pools.owner(address) is None:
            return f"would keep {address} outside all pools; add that address to one"
        if not pools.is_usable(address):
            cause = pools.why_no_network(str(address), "give the nodes an address there")
            return f"would not answer at {address}: {cause}"
    # In a cluster, a Service without an address is waiting already, and loses nothing.
    if problem and (service.addresses or not is_cluster):
        outcome = "would not get what it asks for" if service.addresses else "would get no address"
        return f"{outcome}: {problem.message}"
    return assignment.warning.message if assignment.warning else ""


def _why_moved(service: Service, lost: Sequence[Address], pools: Pools) -> str:
    """Explain a new address, for which the planner has no message because nothing has failed."""
    address = lost[0]
    requested = [one for one in read_addresses(service.requests) if one.version == address.version]
    if requested and address not in requested:
        return f"it asks for {_listed(requested)}; to stay, let it ask for {address}"
    if sum(other.version == address.version for other in service.addresses) > 1:
        return f"it can have one IPv{address.version} address; create a Service for each"
    return (
        f"another Service has it in CarpPool {pools.name_of(address)}; to share it, give both the "
        "same annotation kubecarp.io/share and different ports"
    )


def _why_unserved(service: Service, pools: Pools) -> str:
    """Explain why kubecarp would leave a Service of one of its classes alone."""
    cause = next(_foreign_addresses(service, pools), "its status has a host name; remove that")
    return f"{_loss(service)}: {cause}"


def _loss(service: Service) -> str:
    addresses = service.addresses or read_addresses(service.requests)
    return f"would lose {_listed(addresses)}" if addresses else "would get no address"


def _foreign_addresses(service: Service, pools: Pools) -> Iterator[str]:
    for address in service.addresses:
        if description := pools.reserved.get(address):
            yield f"{address} is {description}; let the Service ask for another address first"
        elif not pools.is_ours(address):
            yield f"{address} is in no CarpPool; add it to one, or keep the old program for it"


def _listed(addresses: Sequence[Address]) -> str:
    return listed(map(str, addresses))
