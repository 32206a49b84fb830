"""From all Services of type LoadBalancer and all CarpPools to the CarpGroups, statuses and Events that should be written. No IO.

An address is written into a CarpGroup first. The status of the Service names it when the group runs, so what a user reads there answers.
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
from carp_protocol.config import HostPorts

from .events import Event
from .node_ports import exposure_warning, has_closed_node_ports
from .pool_status import pool_statuses
from .service_addresses import Address, AddressProblem, Assignment, Pools, assign
from .service_backoff import ServiceWriteBackoff, StatusWrite
from .service_checks import ServiceChecks
from .service_control_plane import closed_addresses
from .service_feasibility import FeasibilityCheck
from .service_groups import Layout, PlannedGroup, PoolPlacement, endpoint_port_of, place_addresses
from .service_ownership import own_addresses, own_groups
from .service_records import AddressRecord, AddressRecords, record_text
from .service_statuses import ServiceWrite, release_write, status_write
from .spread_conditions import SpreadConditions, SpreadWrite
from .spread_requests import SpreadRequests
from .subnets import Subnets
from .unserved_conditions import UnservedWrite, plan_unserved
from .world import World

Json = dict[str, Any]

_REMEMBERED = 4096
"""Deleted Services whose addresses the operator remembers."""
_REMIND_S = 1800.0
"""The API server deletes an Event after an hour, so one about a lasting state is written again."""


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupWrite:
    """A CarpGroup that is made for Services, as it should be."""

    name: str
    pool: str
    spec: Json
    spread: frozenset[Address] = frozenset()
    annotations: Mapping[str, str] = field(default_factory=dict)
    """Those that it has. Users order handovers and new keys there, so they stay."""
    version: str = ""
    """The resourceVersion that it replaces; empty: it is new."""


@dataclass(frozen=True, slots=True, kw_only=True)
class ServicePlan:
    """Everything to write, in the order in which to write it."""

    groups: tuple[GroupWrite, ...] = ()
    empty_groups: tuple[CarpGroup, ...] = ()
    """To be deleted."""
    services: tuple[ServiceWrite, ...] = ()
    spread: tuple[SpreadWrite, ...] = ()
    unserved: tuple[UnservedWrite, ...] = ()
    pools: tuple[tuple[str, Json], ...] = ()
    """Their statuses."""
    events: tuple[Event, ...] = ()
    again_in_s: float | None = None


class ServicePlanner:
    """``plan`` it again whenever something changed. ``classless``: Services without a loadBalancerClass get addresses too."""

    def __init__(self, *, classless: bool = True) -> None:
        self._classes = {LOAD_BALANCER_CLASS, ""} if classless else {LOAD_BALANCER_CLASS}
        self._written: dict[str, tuple[Json, Mapping[str, Any]]] = {}
        """By group: the spec that was sent last, and what the API server made of it, because it adds defaults."""
        self._served: dict[tuple[str, Address], MasterRecord] | None = None
        """The master of each address of each Service at the last look."""
        self._needed: list[CarpGroup] = []
        """The groups of the last plan, to make them again if a user deletes them."""
        self._former: dict[str, tuple[Address, ...]] = {}
        """The last addresses of each Service, for one that is deleted and made again. Those deleted first come first."""
        self._reminded: set[Event] = set()
        """The Events of the last plan about Services that are left alone."""
        self._spread = SpreadConditions()
        self._fights = ServiceWriteBackoff()

    def note(self, write: GroupWrite, stored: Mapping[str, Any]) -> None:
        """The API server has stored this spec."""
        self._written[write.name] = write.spec, stored

    def note_status(self, write: StatusWrite, now: float) -> Event | None:
        """The API server has accepted this write. Returns a warning if another program keeps undoing it."""
        return self._fights.note(write, now)

    def plan(self, world: World, now: float) -> ServicePlan:
        """What to write; ``now`` in seconds since 1970."""
        time = format_time(now)
        made = own_groups(world, self._needed)
        stored = {
            name: group for name, group in made.items() if name in world.groups
        }  # without those that a user has deleted
        services = [one for one in world.services.values() if one.is_load_balancer]
        subnets = Subnets(world.carp_nodes.values())
        records = AddressRecords(stored.values(), world.services, now)
        pools = self._pools(world, made, subnets, records)

        # First each Service gets its addresses. Without a pool, the cluster may have another load balancer. Then only a Service that
        # names this one gets a condition.
        classes = self._classes if made or world.pools else {LOAD_BALANCER_CLASS}
        assignments = assign(world.services.values(), pools, world.namespaces, classes)
        self._remember(assignments)
        ours = [(one, assignments[one.key]) for one in services if one.key in assignments]

        # Then each address gets its group.
        trial = FeasibilityCheck(world, subnets)
        places = _kept(records, stored) | _wanted(ours, pools)
        for address in pools.withdrawn:
            places.pop(address, None)
        layout = place_addresses(places, made, world, subnets, trial)
        self._needed = [group for name, group in made.items() if name in layout.groups]
        wishes = SpreadRequests(ours, places, world.pools, made)
        recorded = records.after((service, assignment.addresses) for service, assignment in ours)
        checks = ServiceChecks(world.carp_nodes.values())
        groups = self._group_writes(layout, stored, wishes.spread, recorded, checks)
        statuses = pool_statuses(
            pools, assignments, layout, stored, [write.name for write in groups], trial, time
        )

        # A Service is written once in a round, because the second write would name an old resourceVersion.
        running = _running(made.values())
        refused = _refused(layout, stored, trial, services)
        writes = [
            write
            for one, assignment in ours
            if (write := status_write(one, assignment, running, refused, time))
        ]
        releases = [
            release_write(one)
            for one in world.services.values()
            if one.condition and one.key not in assignments
        ]
        self._fights.begin()
        writes = self._fights.allowed(writes, now)
        releases = self._fights.allowed(releases, now)
        written = {write.service.key for write in (*writes, *releases)}
        unwritten = [one for one in world.services.values() if one.key not in written]
        spread = self._fights.allowed(
            self._spread.plan(world, unwritten, wishes, running, now), now
        )
        written |= {write.service.key for write in spread}
        unserved = self._fights.allowed(plan_unserved(world, written, running, time), now)

        # Without a pool, no user can expect an address from us, so no Service gets a reminder.
        left_alone = [one for one in services if one.key not in assignments] if world.pools else []
        events = (
            *_warnings(writes, pools),
            *self._remind(world, left_alone, now),
            *self._tell_masters(running, services, writes),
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
        """Only those that change something."""
        wanted = (
            _group_write(name, planned, stored.get(name), spread, recorded, checks)
            for name, planned in layout.groups.items()
        )
        return [write for write in wanted if self._differs(write, stored.get(write.name))]

    def _again_in_s(self, records: AddressRecords, now: float) -> float | None:
        """When the next plan can differ although no object has changed."""
        waits_s = [deadline - now for deadline in records.deadlines()]
        waits_s += self._fights.waits_s
        if self._reminded:
            waits_s.append(_reminded_at(now) + _REMIND_S - now)
        if (spread_s := self._spread.again_in_s(now)) is not None:
            waits_s.append(spread_s)
        return min(waits_s, default=None)

    def _remind(self, world: World, left_alone: Iterable[Service], now: float) -> list[Event]:
        """Return the Events about lasting states that are new, or due to be repeated.

        They concern Services that may expect an address but belong to another load balancer, and
        Services whose NodePorts bypass their source ranges.
        """
        when = format_time(_reminded_at(now))
        events = [
            _service_event(service, EventReason.ADDRESS_NOT_ASSIGNED, "AssignAddress", why, when)
            for service in left_alone
            if (why := _why_left_alone(service, self._classes))
        ]
        events += _exposure_events(world, when)
        before = self._reminded
        self._reminded = set(events)
        return [event for event in events if event not in before]

    def _tell_masters(
        self,
        running: Mapping[Address, CarpGroup],
        services: Iterable[Service],
        writes: Iterable[ServiceWrite],
    ) -> list[Event]:
        """An Event on each Service whose address is new, or has another master than at the last look."""
        written = {write.service.key: write.addresses for write in writes}
        before = self._served
        self._served = {}
        events = []
        for service in services:
            for address in written.get(service.key, service.addresses):
                if address not in running or (master := running[address].status.master) is None:
                    continue
                self._served[service.key, address] = master
                # After a start we do not know what the former operator has reported, so only a Service that we write gets an Event.
                is_known = (
                    service.key not in written
                    if before is None
                    else before.get((service.key, address)) == master
                )
                if not is_known:
                    note = f"node {master.node} serves {address}"
                    events.append(
                        _service_event(
                            service, EventReason.ADDRESS_SERVED, "Elect", note, master.since
                        )
                    )
        return events

    def _pools(
        self, world: World, made: Mapping[str, CarpGroup], subnets: Subnets, records: AddressRecords
    ) -> Pools:
        in_use = _in_use(world, subnets)
        closed = closed_addresses(world.control_plane, world.services.values())
        withdrawn = closed - world.control_plane.likely
        certified = dict.fromkeys(closed, "in the certificate or a DNS name of the API server")
        published = dict.fromkeys(withdrawn, "the address of the control plane")
        return Pools(
            pools=list(world.pools.values()),
            networks=subnets.ranges,
            reserved=certified | published | _of_other_groups(world, made) | in_use,
            made=own_addresses(world, made, in_use),
            former=self._former,
            has_reports=any(node.interfaces for node in world.carp_nodes.values()),
            of_hosts=subnets.reserved,
            records=records,
            host_ports=_open_host_ports(world, made.values()),
            control_plane=closed,
            withdrawn=withdrawn,
        )

    def _remember(self, assignments: Mapping[str, Assignment]) -> None:
        deleted = [
            (key, addresses) for key, addresses in self._former.items() if key not in assignments
        ]
        present = {
            key: given.addresses or self._former.get(key, ()) for key, given in assignments.items()
        }
        self._former = dict(deleted[-_REMEMBERED:]) | present

    def _differs(self, write: GroupWrite, group: CarpGroup | None) -> bool:
        """Whether the group is not there, or is not as it was stored when this was sent."""
        if group is None or group.made is None or not group.is_ours or group.spread != write.spread:
            return True
        if (
            group.made.annotations.get(SERVICES_ANNOTATION)
            != write.annotations[SERVICES_ANNOTATION]
        ):
            return True
        return group.made.pool != write.pool or self._written.get(write.name) != (
            write.spec,
            group.made.spec,
        )


def _kept(records: AddressRecords, stored: Mapping[str, CarpGroup]) -> dict[Address, PoolPlacement]:
    """The addresses that stay in restored groups for Services that have not come yet."""
    kept = {record.address for record in records.still_kept()}
    return {
        address: PoolPlacement(group.made.pool, endpoint_port_of(group))
        for group in stored.values()
        for address in group.addresses
        if group.made and address in kept
    }


def _wanted(
    given: Sequence[tuple[Service, Assignment]], pools: Pools
) -> dict[Address, PoolPlacement]:
    """Every address that a group should have, and what kind of group.

    A Service that gets another address keeps the former one until its status names the new one. Of Services that share an address, any
    with the policy Local can be asked for the pod, because they have the same pods. One with the policy Cluster works on every node.
    """
    former = {
        address: service.endpoint_port
        for service, _ in given
        for address in service.addresses
        if pools.is_ours(address)
    }
    ports: defaultdict[Address, list[int]] = defaultdict(list)
    for service, assignment in given:
        for address in assignment.addresses:
            ports[address].append(service.endpoint_port)
    assigned = {address: min(filter(None, found), default=0) for address, found in ports.items()}
    wanted = {}
    for address, port in (former | assigned).items():
        owner = pools.owner(address)
        wanted[address] = PoolPlacement(owner.name if owner else pools.made[address], port)
    return wanted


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


def _of_other_groups(world: World, made: Container[str]) -> dict[Address, str]:
    """What the groups of users want, and what they run with, which differs after a refused change. Of two, the one that runs is named."""
    others = [group for name, group in world.groups.items() if name not in made]
    wanted = {address: group.name for group in others for address in group.addresses}
    running = {
        address: group.name
        for group in others
        for address in read_addresses(group.status.addresses)
    }
    return {
        address: f"an address of CarpGroup {name}" for address, name in (wanted | running).items()
    }


def _running(groups: Iterable[CarpGroup]) -> dict[Address, CarpGroup]:
    """The group that runs with each address."""
    return {
        address: group
        for group in groups
        for address in group.addresses
        if str(address) in group.status.addresses
    }


def _open_host_ports(
    world: World, groups: Iterable[CarpGroup]
) -> dict[Address, dict[tuple[str, int], str]]:
    """Every member counts, because it may become the master. The status of a group reports hostPorts that should be closed."""
    found: dict[Address, dict[tuple[str, int], str]] = {}
    for group in groups:
        if group.config.host_ports is HostPorts.OPEN:
            members = [
                node
                for _, node in sorted(world.carp_nodes.items())
                if group.name in node.spec_groups
            ]
            ports = {port: node.name for node in members for port in node.host_ports}
            found |= dict.fromkeys(group.addresses, ports)
    return found


def _in_use(world: World, subnets: Subnets) -> dict[Address, str]:
    """Addresses that belong to hosts and networks, and what they are."""
    nodes = {
        address: f"an address of node {one.name}"
        for one in world.nodes.values()
        for address in read_addresses(one.addresses)
    }
    api_servers = dict.fromkeys(read_addresses(world.api_servers), "the address of an API server")
    of_pools = {
        address: what for pool in world.pools.values() for address, what in pool.reserved.items()
    }
    return of_pools | nodes | subnets.reserved | api_servers


def _reminded_at(now: float) -> float:
    """The same for every operator, so that all give an Event the same name."""
    return now - now % _REMIND_S


def _exposure_events(world: World, when: str) -> Iterator[Event]:
    open_groups = [
        (group.name, group.made.pool if group.made else "")
        for group in world.groups.values()
        if group.status.addresses and not has_closed_node_ports(group)
    ]
    for service in world.services.values():
        if warning := exposure_warning(service, open_groups):
            yield _service_event(service, EventReason.NODE_PORT_EXPOSED, "Serve", warning, when)


def _why_left_alone(service: Service, classes: Container[str]) -> str:
    """Empty for a Service that is meant for another load balancer."""
    command = f"run `kubectl carp reassign {service.key}` to give it an address of a CarpPool"
    if service.load_balancer_class in classes:
        theirs = _names(service.addresses) or "a host name"
        return f"its status has {theirs} from another load balancer, such as ServiceLB of k3s; switch that off, and {command}"
    if not service.names_kubecarp:
        return ""
    if service.load_balancer_class:
        return f"its annotations of kubecarp have no effect; create it again with the loadBalancerClass {LOAD_BALANCER_CLASS}"
    return f"kubecarp serves only the loadBalancerClass {LOAD_BALANCER_CLASS} here; create the Service again with it, or {command}"


def _names(things: Iterable[object]) -> str:
    return " and ".join(map(str, things))


def _refused(
    layout: Layout,
    stored: Mapping[str, CarpGroup],
    trial: FeasibilityCheck,
    services: Iterable[Service],
) -> dict[Address, AddressProblem]:
    """The addresses that wait for a group which cannot take them, and why."""
    shown = {address for service in services for address in service.addresses}
    found: dict[Address, AddressProblem] = {}
    for address, name in layout.targets.items():
        if name not in stored or not (why := trial.refusal(stored[name])):
            continue
        # A refused group goes on with its former version, so an address that it already serves is not affected.
        if address not in shown or str(address) not in stored[name].status.addresses:
            found[address] = AddressProblem(
                ServiceReason.GROUP_REFUSED,
                f"CarpGroup {name}, which should serve it, cannot run: {why}",
            )
    return found


def _warnings(writes: Iterable[ServiceWrite], pools: Pools) -> list[Event]:
    found = (
        _withdrawal(write, pools.withdrawn) or _refusal(write) or _lost_address(write)
        for write in writes
    )
    return [event for event in found if event]


def _withdrawal(write: ServiceWrite, withdrawn: Container[Address]) -> Event | None:
    """An Event for a Service that loses the address of the control plane."""
    service = write.service
    lost = [address for address in service.addresses if address in withdrawn]
    if write.condition is None or not lost:
        return None
    note = f"it loses {_names(lost)}, which is the address of the control plane"
    if write.addresses:
        note += f", and has {_names(write.addresses)} now; update its clients and DNS records"
    else:
        note += f"; {write.condition['message']}"
    when = write.condition["lastTransitionTime"]
    return _service_event(service, EventReason.ADDRESS_NOT_ASSIGNED, "AssignAddress", note, when)


def _refusal(write: ServiceWrite) -> Event | None:
    """An Event for a Service that does not get what it asks for, if its condition did not say so before."""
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


def _lost_address(write: ServiceWrite) -> Event | None:
    """An Event for a restored Service that gets another address than it had."""
    service = write.service
    lost = [address for address in service.last_addresses if address not in write.addresses]
    if write.condition is None or service.addresses or not write.addresses or not lost:
        return None
    note = f"it gets {_names(write.addresses)} in place of its former address {_names(lost)}; update its clients and DNS records"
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
