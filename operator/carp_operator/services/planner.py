"""Computes what the operator has to write so that LoadBalancer Services get their addresses.

A plan has three steps:

1. Each Service gets addresses from the CarpPools (``service_addresses``).
2. Each address is placed in a CarpGroup that the operator generates (``service_groups``). The
   planner in ``planner`` then configures the nodes for these groups, like for any other group.
3. The statuses, conditions and Events of the Services and pools are derived from the groups.

An address appears in the status of a Service only when its group is configured with it, so an
address that a user reads there is being served. This module does no IO.

A *spread* address is served by several nodes at once instead of by the master alone. A Service is
*unserved* while its clients get no answer. A *lasting state* is a problem that persists, so that
its Event is repeated as a reminder. ``CarpGroup.made`` is set for every generated group.
"""

__all__ = ["GroupWrite", "ServicePlan", "ServicePlanner", "ServiceWrite"]

from collections import defaultdict
from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from carp_operator.api.group import CarpGroup, MasterRecord, format_time, read_addresses
from carp_operator.api.names import LOAD_BALANCER_CLASS, SERVICES_ANNOTATION
from carp_operator.api.reasons import EventReason, ServiceReason
from carp_operator.api.service import Service
from carp_operator.groups.events import Event
from carp_operator.groups.node_ports import exposure_warning, has_closed_node_ports
from carp_operator.groups.world import World
from carp_protocol.config import HostPorts

from .addresses import Address, AddressProblem, Assignment, Pools, assign
from .backoff import ServiceWriteBackoff, StatusWrite
from .checks import ServiceChecks
from .control_plane import closed_addresses, requests_for_api
from .feasibility import FeasibilityCheck
from .groups import Layout, PlannedGroup, PoolPlacement, endpoint_port_of, place_addresses
from .ownership import own_addresses, own_groups
from .pool_status import pool_statuses
from .records import AddressRecord, AddressRecords, record_text
from .spread_conditions import SpreadConditions, SpreadWrite
from .spread_requests import SpreadRequests
from .statuses import ServiceWrite, release_write, status_write
from .subnets import Subnets
from .unserved_conditions import UnservedWrite, plan_unserved

Json = dict[str, Any]

_MAX_REMEMBERED_SERVICES = 4096
"""The number of deleted Services whose addresses the operator remembers."""
_REMINDER_INTERVAL_S = 1800.0
"""How often an Event about a lasting state is repeated. The API server deletes an Event after an
hour."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupWrite:
    """The desired state of a CarpGroup that is generated for Services."""

    name: str
    pool: str
    spec: Json
    spread: frozenset[Address] = frozenset()
    """The addresses that several nodes should serve at once."""
    annotations: Mapping[str, str] = field(default_factory=dict)
    """All annotations. Existing ones are kept, because users request handovers and key rotations
    with them."""
    version: str = ""
    """The resourceVersion to replace. Empty if the group has to be created."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServicePlan:
    """Everything to write for Services, in the order in which to write it."""

    groups: tuple[GroupWrite, ...] = ()
    empty_groups: tuple[CarpGroup, ...] = ()
    """The groups to delete."""
    services: tuple[ServiceWrite, ...] = ()
    spread: tuple[SpreadWrite, ...] = ()
    """The changes to the ``kubecarp.io/Spread`` conditions of Services."""
    unserved: tuple[UnservedWrite, ...] = ()
    """The changes to the ``kubecarp.io/Unserved`` conditions of Services."""
    pools: tuple[tuple[str, Json], ...] = ()
    """Pairs of a pool's name and its new status."""
    events: tuple[Event, ...] = ()
    again_in_s: float | None = None
    """The delay after which to plan again even if nothing changes."""


class ServicePlanner:
    """Plans all Services and CarpPools. Call ``plan`` whenever something has changed.

    If ``classless`` is true, Services without a loadBalancerClass get addresses too.
    """

    def __init__(self, *, classless: bool = True) -> None:
        self._classes = {LOAD_BALANCER_CLASS, ""} if classless else {LOAD_BALANCER_CLASS}
        self._written: dict[str, tuple[Json, Mapping[str, Any]]] = {}
        """For each group, the spec that was last sent and the spec that the API server stored. They
        differ because the server adds defaults."""
        self._masters: dict[tuple[str, Address], MasterRecord] | None = None
        """The master of each address of each Service at the last plan. None before the first
        plan."""
        self._needed: list[CarpGroup] = []
        """The groups of the last plan, so that they can be recreated if a user deletes them."""
        self._former: dict[str, tuple[Address, ...]] = {}
        """The last addresses of each Service, in case it is deleted and created again. The Services
        that were deleted first come first."""
        self._reminded: set[Event] = set()
        """The Events of the last plan about lasting states."""
        self._spread = SpreadConditions()
        self._backoff = ServiceWriteBackoff()

    def note(self, write: GroupWrite, stored: Mapping[str, Any]) -> None:
        """Record the spec that the API server has stored for this write."""
        self._written[write.name] = write.spec, stored

    def note_status(self, write: StatusWrite, now: float) -> Event | None:
        """Record a successful write. Return a warning Event if another program keeps undoing it."""
        return self._backoff.note(write, now)

    def plan(self, world: World, now: float) -> ServicePlan:
        """Return the writes that bring ``world`` to the desired state. ``now`` is a Unix time."""
        time = format_time(now)
        generated = own_groups(world, self._needed)
        # ``generated`` includes the groups that a user has deleted, but ``stored`` does not.
        stored = {name: group for name, group in generated.items() if name in world.groups}
        services = [service for service in world.services.values() if service.is_load_balancer]
        subnets = Subnets(world.carp_nodes.values())
        records = AddressRecords(stored.values(), world.services, now)
        pools = self._pools(world, generated, subnets, records)

        # 1. Assign addresses to Services. If there is no pool, the cluster may have another load
        # balancer. Then only a Service with our loadBalancerClass gets a condition.
        classes = self._classes if generated or world.pools else {LOAD_BALANCER_CLASS}
        assignments = assign(world.services.values(), pools, world.namespaces, classes)
        self._remember_addresses(assignments)
        managed = [
            (service, assignments[service.key])
            for service in services
            if service.key in assignments
        ]

        # 2. Place the addresses in groups.
        feasibility = FeasibilityCheck(world, subnets)
        placements = _reserved_placements(records, stored) | _desired_placements(managed, pools)
        for address in pools.withdrawn:
            placements.pop(address, None)
        layout = place_addresses(placements, generated, world, subnets, feasibility)
        self._needed = [group for name, group in generated.items() if name in layout.groups]
        spread_requests = SpreadRequests(managed, placements, world.pools, generated)
        recorded = records.after((service, assignment.addresses) for service, assignment in managed)
        checks = ServiceChecks(world.carp_nodes.values(), world.nodes)
        groups = self._group_writes(layout, stored, spread_requests.spread, recorded, checks)
        statuses = pool_statuses(
            pools, assignments, layout, stored, [write.name for write in groups], feasibility, time
        )

        # 3. Update the Services. Each is written at most once per plan, because a second write
        # would carry an outdated resourceVersion.
        running = _running_groups(generated.values())
        refused = _refused_addresses(layout, stored, feasibility, services)
        writes = [
            write
            for service, assignment in managed
            if (write := status_write(service, assignment, running, refused, time))
        ]
        releases = [
            release_write(service)
            for service in world.services.values()
            if service.condition and service.key not in assignments
        ]
        self._backoff.begin()
        writes = self._backoff.allowed(writes, now)
        releases = self._backoff.allowed(releases, now)
        written = {write.service.key for write in (*writes, *releases)}
        unwritten = [service for service in world.services.values() if service.key not in written]
        spread = self._spread.plan(world, unwritten, spread_requests, running, now)
        spread = self._backoff.allowed(spread, now)
        written |= {write.service.key for write in spread}
        unserved = self._backoff.allowed(plan_unserved(world, written, running, time), now)

        # Without a pool, no user can expect an address from us, so no Service gets a reminder.
        unmanaged = []
        if world.pools:
            unmanaged = [service for service in services if service.key not in assignments]
        events = (
            *_warning_events(writes, pools),
            *self._remind(world, unmanaged, now),
            *self._master_events(running, services, writes),
        )
        return ServicePlan(
            groups=tuple(groups),
            empty_groups=tuple(
                group for name, group in stored.items() if name not in layout.groups
            ),
            services=(*writes, *releases),
            spread=tuple(spread),
            unserved=tuple(unserved),
            pools=tuple(
                (name, status)
                for name, status in statuses.items()
                if status != world.pools[name].status
            ),
            events=events,
            again_in_s=self._again_in_s(records, now),
        )

    def _group_writes(
        self,
        layout: Layout,
        stored: Mapping[str, CarpGroup],
        spread: frozenset[Address],
        recorded: Mapping[Address, Sequence[AddressRecord]],
        checks: ServiceChecks,
    ) -> list[GroupWrite]:
        """Return the writes for those groups of the layout that have to change."""
        writes = (
            _group_write(name, planned, stored.get(name), spread, recorded, checks)
            for name, planned in layout.groups.items()
        )
        return [write for write in writes if self._differs(write, stored.get(write.name))]

    def _again_in_s(self, records: AddressRecords, now: float) -> float | None:
        """Return the delay after which a plan can change although no object has changed."""
        waits_s = [deadline - now for deadline in records.deadlines()]
        waits_s += self._backoff.waits_s
        if self._reminded:
            waits_s.append(_last_reminder_time(now) + _REMINDER_INTERVAL_S - now)
        if (spread_s := self._spread.again_in_s(now)) is not None:
            waits_s.append(spread_s)
        return min(waits_s, default=None)

    def _remind(self, world: World, unmanaged: Iterable[Service], now: float) -> list[Event]:
        """Return the Events about lasting states that are new, or due to be repeated.

        They concern Services that may expect an address but belong to another load balancer, and
        Services whose NodePorts bypass their source ranges.
        """
        when = format_time(_last_reminder_time(now))
        events = [
            _service_event(service, EventReason.ADDRESS_NOT_ASSIGNED, "AssignAddress", note, when)
            for service in unmanaged
            if (note := _why_unmanaged(service, self._classes))
        ]
        events += _exposure_events(world, when)
        before = self._reminded
        self._reminded = set(events)
        return [event for event in events if event not in before]

    def _master_events(
        self,
        running: Mapping[Address, CarpGroup],
        services: Iterable[Service],
        writes: Iterable[ServiceWrite],
    ) -> list[Event]:
        """Return an Event for each address of a Service that is new or has a new master."""
        written = {write.service.key: write.addresses for write in writes}
        before = self._masters
        self._masters = {}
        events = []
        for service in services:
            for address in written.get(service.key, service.addresses):
                if address not in running or (master := running[address].status.master) is None:
                    continue
                self._masters[service.key, address] = master
                # In the first plan we do not know which Events the previous operator wrote, so a
                # Service gets an Event only if this plan also writes its status.
                if before is None:
                    is_known = service.key not in written
                else:
                    is_known = before.get((service.key, address)) == master
                if not is_known:
                    note = f"node {master.node} serves {address}"
                    events.append(
                        _service_event(
                            service, EventReason.ADDRESS_SERVED, "Elect", note, master.since
                        )
                    )
        return events

    def _pools(
        self,
        world: World,
        generated: Mapping[str, CarpGroup],
        subnets: Subnets,
        records: AddressRecords,
    ) -> Pools:
        """Collect the pools, and all addresses that are reserved or already assigned."""
        in_use = _infrastructure_addresses(world, subnets)
        closed = closed_addresses(world.control_plane, world.services.values())
        withdrawn = closed - world.control_plane.likely
        certified = dict.fromkeys(closed, "in the certificate or a DNS name of the API server")
        published = dict.fromkeys(withdrawn, "the address of the control plane")
        return Pools(
            pools=list(world.pools.values()),
            networks=subnets.ranges,
            reserved=certified | published | _addresses_of_user_groups(world, generated) | in_use,
            made=own_addresses(world, generated, in_use),
            former=self._former,
            has_reports=any(node.interfaces for node in world.carp_nodes.values()),
            of_hosts=subnets.reserved,
            records=records,
            host_ports=_open_host_ports(world, generated.values()),
            control_plane=closed,
            withdrawn=withdrawn,
            for_api=requests_for_api(world.control_plane, world.services.values()),
        )

    def _remember_addresses(self, assignments: Mapping[str, Assignment]) -> None:
        """Record the addresses of all Services, and keep those of recently deleted ones."""
        deleted = [
            (key, addresses) for key, addresses in self._former.items() if key not in assignments
        ]
        present = {
            key: assignment.addresses or self._former.get(key, ())
            for key, assignment in assignments.items()
        }
        self._former = dict(deleted[-_MAX_REMEMBERED_SERVICES:]) | present

    def _differs(self, write: GroupWrite, group: CarpGroup | None) -> bool:
        """Return whether the group is missing, or differs from what this write would store."""
        if group is None or group.made is None or not group.is_ours:
            return True
        stored_records = group.made.annotations.get(SERVICES_ANNOTATION)
        return (
            group.spread != write.spread
            or group.made.pool != write.pool
            or stored_records != write.annotations[SERVICES_ANNOTATION]
            or self._written.get(write.name) != (write.spec, group.made.spec)
        )


def _reserved_placements(
    records: AddressRecords, stored: Mapping[str, CarpGroup]
) -> dict[Address, PoolPlacement]:
    """Return the addresses that restored groups keep for Services that are not restored yet."""
    kept = {record.address for record in records.still_kept()}
    return {
        address: PoolPlacement(group.made.pool, endpoint_port_of(group))
        for group in stored.values()
        for address in group.addresses
        if group.made and address in kept
    }


def _desired_placements(
    managed: Sequence[tuple[Service, Assignment]], pools: Pools
) -> dict[Address, PoolPlacement]:
    """Return every address that a group should have, and which kind of group it needs.

    A Service that gets a new address keeps the former one until its status shows the new one. If
    Services with the traffic policy ``Local`` share an address, the health check port of any of
    them will do, because they have the same pods. A Service with the policy ``Cluster`` works on
    every node.
    """
    former = {
        address: service.endpoint_port
        for service, _ in managed
        for address in service.addresses
        if pools.is_ours(address)
    }
    ports: defaultdict[Address, list[int]] = defaultdict(list)
    for service, assignment in managed:
        for address in assignment.addresses:
            ports[address].append(service.endpoint_port)
    assigned = {
        address: min(filter(None, candidates), default=0) for address, candidates in ports.items()
    }
    placements = {}
    for address, port in (former | assigned).items():
        owner = pools.owner(address)
        placements[address] = PoolPlacement(owner.name if owner else pools.made[address], port)
    return placements


def _group_write(
    name: str,
    planned: PlannedGroup,
    stored: CarpGroup | None,
    spread: frozenset[Address],
    recorded: Mapping[Address, Sequence[AddressRecord]],
    checks: ServiceChecks,
) -> GroupWrite:
    spec = {
        "hostPorts": "Closed",
        **planned.settings,
        "addresses": list(map(str, planned.addresses)),
    }
    if added := checks.of_group(planned.place.endpoint_port):
        spec["healthChecks"] = [*added, *planned.settings.get("healthChecks", ())]
    before = stored.made if stored else None
    records = (record for address in planned.addresses for record in recorded.get(address, ()))
    return GroupWrite(
        name=name,
        pool=planned.place.pool,
        spec=spec,
        spread=spread.intersection(planned.addresses),
        annotations={
            **(before.annotations if before else {}),
            SERVICES_ANNOTATION: record_text(records, stored.uid if stored else ""),
        },
        version=before.version if before else "",
    )


def _addresses_of_user_groups(world: World, generated: Container[str]) -> dict[Address, str]:
    """Describe the addresses that users' groups ask for or run with.

    The requested and the running addresses differ after a refused change. If two groups list an
    address, the description mentions the group that runs with it.
    """
    others = [group for name, group in world.groups.items() if name not in generated]
    requested = {address: group.name for group in others for address in group.addresses}
    running = {
        address: group.name
        for group in others
        for address in read_addresses(group.status.addresses)
    }
    return {
        address: f"an address of CarpGroup {name}"
        for address, name in (requested | running).items()
    }


def _running_groups(groups: Iterable[CarpGroup]) -> dict[Address, CarpGroup]:
    """Map each address to the group that runs with it."""
    return {
        address: group
        for group in groups
        for address in group.addresses
        if str(address) in group.status.addresses
    }


def _open_host_ports(
    world: World, groups: Iterable[CarpGroup]
) -> dict[Address, dict[tuple[str, int], str]]:
    """Return the hostPorts that answer at each address of a group with ``hostPorts: Open``.

    Every member is included, because any of them may become the master. For groups with
    ``hostPorts: Closed``, the group's own status reports ports that cannot be closed.
    """
    host_ports: dict[Address, dict[tuple[str, int], str]] = {}
    for group in groups:
        if group.config.host_ports is HostPorts.OPEN:
            members = [
                node
                for _, node in sorted(world.carp_nodes.items())
                if group.name in node.spec_groups
            ]
            ports = {port: node.name for node in members for port in node.host_ports}
            host_ports |= dict.fromkeys(group.addresses, ports)
    return host_ports


def _infrastructure_addresses(world: World, subnets: Subnets) -> dict[Address, str]:
    """Describe the addresses that belong to hosts, routers and networks."""
    nodes = {
        address: f"an address of node {node.name}"
        for node in world.nodes.values()
        for address in read_addresses(node.addresses)
    }
    api_servers = dict.fromkeys(read_addresses(world.api_servers), "the address of an API server")
    of_pools = {
        address: description
        for pool in world.pools.values()
        for address, description in pool.reserved.items()
    }
    return of_pools | nodes | subnets.reserved | api_servers


def _last_reminder_time(now: float) -> float:
    """Round down to the reminder interval, so that all operators give an Event the same name."""
    return now - now % _REMINDER_INTERVAL_S


def _exposure_events(world: World, when: str) -> Iterator[Event]:
    """Yield a warning for each Service whose NodePorts bypass its source ranges."""
    open_groups = [
        (group.name, group.made.pool if group.made else "")
        for group in world.groups.values()
        if group.status.addresses and not has_closed_node_ports(group)
    ]
    for service in world.services.values():
        if warning := exposure_warning(service, open_groups):
            yield _service_event(service, EventReason.NODE_PORT_EXPOSED, "Serve", warning, when)


def _why_unmanaged(service: Service, classes: Container[str]) -> str | None:
    """Explain why the Service gets no address, or return None if its user expects none from us."""
    command = f"run `kubectl carp reassign {service.key}` to give it an address of a CarpPool"
    if service.load_balancer_class in classes:
        foreign = _join(service.addresses) or "a host name"
        return (
            f"its status has {foreign} from another load balancer, such as ServiceLB of k3s; "
            f"switch that off, and {command}"
        )
    if not service.names_kubecarp:
        return None
    if service.load_balancer_class:
        return (
            "its annotations of kubecarp have no effect; create it again with the "
            f"loadBalancerClass {LOAD_BALANCER_CLASS}"
        )
    return (
        f"kubecarp serves only the loadBalancerClass {LOAD_BALANCER_CLASS} here; create the "
        f"Service again with it, or {command}"
    )


def _join(addresses: Iterable[object]) -> str:
    return " and ".join(map(str, addresses))


def _refused_addresses(
    layout: Layout,
    stored: Mapping[str, CarpGroup],
    feasibility: FeasibilityCheck,
    services: Iterable[Service],
) -> dict[Address, AddressProblem]:
    """Return the addresses that are waiting for a group that cannot take them, with the reason."""
    published = {address for service in services for address in service.addresses}
    problems: dict[Address, AddressProblem] = {}
    for address, name in layout.targets.items():
        if name not in stored or not (error := feasibility.refusal(stored[name])):
            continue
        # A refused group keeps running its previous version, so an address that it already serves
        # is not affected.
        if address not in published or str(address) not in stored[name].status.addresses:
            problems[address] = AddressProblem(
                ServiceReason.GROUP_REFUSED,
                f"CarpGroup {name}, which should serve it, cannot run: {error}",
            )
    return problems


def _warning_events(writes: Iterable[ServiceWrite], pools: Pools) -> list[Event]:
    events = (
        _withdrawal_event(write, pools.withdrawn)
        or _problem_event(write)
        or _lost_address_event(write)
        for write in writes
    )
    return [event for event in events if event]


def _withdrawal_event(write: ServiceWrite, withdrawn: Container[Address]) -> Event | None:
    """Return an Event if the Service loses its address because the control plane has it."""
    service = write.service
    lost = [address for address in service.addresses if address in withdrawn]
    if write.condition is None or not lost:
        return None
    note = f"it loses {_join(lost)}, which is the address of the control plane"
    if write.addresses:
        note += f", and has {_join(write.addresses)} now; update its clients and DNS records"
    else:
        note += f"; {write.condition['message']}"
    when = write.condition["lastTransitionTime"]
    return _service_event(service, EventReason.ADDRESS_NOT_ASSIGNED, "AssignAddress", note, when)


def _problem_event(write: ServiceWrite) -> Event | None:
    """Return an Event if the Service's condition reports a new problem."""
    service = write.service
    condition = write.condition
    if (
        condition is None
        or condition["reason"] == ServiceReason.ASSIGNED
        or condition["message"] == service.condition.get("message")
    ):
        return None
    return _service_event(
        service,
        EventReason.ADDRESS_NOT_ASSIGNED,
        "AssignAddress",
        condition["message"],
        condition["lastTransitionTime"],
    )


def _lost_address_event(write: ServiceWrite) -> Event | None:
    """Return an Event if a restored Service gets a different address than it had."""
    service = write.service
    lost = [address for address in service.last_addresses if address not in write.addresses]
    if write.condition is None or service.addresses or not write.addresses or not lost:
        return None
    note = (
        f"it gets {_join(write.addresses)} in place of its former address {_join(lost)}; update "
        "its clients and DNS records"
    )
    return _service_event(
        service,
        EventReason.ADDRESS_NOT_ASSIGNED,
        "AssignAddress",
        note,
        write.condition["lastTransitionTime"],
    )


def _service_event(
    service: Service, reason: EventReason, action: str, note: str, when: str
) -> Event:
    return Event(
        kind="Service",
        namespace=service.namespace,
        group=service.name,
        uid=service.uid,
        reason=reason,
        action=action,
        note=note,
        warning=reason is not EventReason.ADDRESS_SERVED,
        when=when,
    )
