"""In which CarpGroups the addresses of Services are. Addresses share groups, so that a thousand Services need some thirty elections.

The addresses of a Service with ``externalTrafficPolicy: Local`` have a group of their own.

An address stays in its group while its pool and policy are the same. A new one goes to the group with the fewest. There is about one group
for each node, so that every node can be the master of some, and more when these are full.

An address moves in two steps. First the next group gets it too. When the planner has a VHID and a working node for that group, the former
group releases the address. Both steps stand in the objects, so an operator may die between them.
"""

__all__ = [
    "MAX_ADDRESSES",
    "Layout",
    "PlannedGroup",
    "PoolPlacement",
    "endpoint_port_of",
    "new_name",
    "place_addresses",
]

from collections import defaultdict
from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import Any

from carp_operator.api.group import CarpGroup, read_addresses
from carp_operator.api.names import ENDPOINT_CHECK
from carp_operator.api.reasons import Reason
from carp_protocol.config import HttpGet

from .networks import find_interface, networks_of, placement_of
from .service_addresses import Address
from .service_feasibility import FeasibilityCheck, accepted_condition, settings_of
from .subnets import Subnets
from .world import World

MAX_ADDRESSES = 32
"""Of one CarpGroup."""
_MOST_SPREAD = 32
"""Groups of one pool and network that are made although those there are have room."""


@dataclass(frozen=True, slots=True)
class PoolPlacement:
    """What the addresses of a group have in common, apart from their network."""

    pool: str
    endpoint_port: int = 0
    """Of the only Service in the group, whose master has to be a node with a pod of it."""


@dataclass(slots=True)
class PlannedGroup:
    """A group as it should be."""

    place: PoolPlacement
    settings: Mapping[str, Any]
    objection: str = ""
    """Why it could not serve with the settings of its pool."""
    is_behind: bool = False
    """It keeps its former settings for that reason, and takes no further address."""
    addresses: list[Address] = field(default_factory=list)


@dataclass(frozen=True, slots=True)
class Layout:
    """The groups that there should be."""

    groups: Mapping[str, PlannedGroup]
    targets: Mapping[Address, str]
    """The group to which each address belongs. An address that moves is in its former group too."""


def place_addresses(
    wanted: Mapping[Address, PoolPlacement],
    made: Mapping[str, CarpGroup],
    world: World,
    subnets: Subnets,
    trial: FeasibilityCheck,
) -> Layout:
    """``made``: the groups that there are, and those that have to be made again."""
    placing = _Placing(wanted, made, world, subnets, trial)
    placing.keep()
    placing.merge()
    placing.add_missing()
    placing.hold()
    return Layout(
        {name: group for name, group in placing.groups.items() if group.addresses}, placing.targets
    )


class _Placing:
    """A layout while it is being decided."""

    def __init__(
        self,
        wanted: Mapping[Address, PoolPlacement],
        made: Mapping[str, CarpGroup],
        world: World,
        subnets: Subnets,
        trial: FeasibilityCheck,
    ) -> None:
        self._wanted = wanted
        self._made = dict(sorted(made.items()))
        self._world = world
        self._subnets = subnets
        self._trial = trial
        self._listed: dict[Address, list[CarpGroup]] = {}
        """The groups that have each address in their spec. The one from which it moves is the first."""
        for group in self._made.values():
            for address in filter(wanted.__contains__, group.addresses):
                self._listed.setdefault(address, []).append(group)
        for address, groups in self._listed.items():
            if len(groups) > 1:
                groups.sort(
                    key=lambda group: (not self._runs(group, address), bool(trial.refusal(group)))
                )
        self._without_vhid = [
            group for group in world.groups.values() if _reason(group) == Reason.VHIDS_EXHAUSTED
        ]
        self._open: defaultdict[tuple[PoolPlacement, str, str], list[str]] = defaultdict(list)
        """Groups that take further addresses, by ``_kind``."""
        self.groups = {name: self._updated(group) for name, group in self._made.items()}
        self.targets: dict[Address, str] = {}

    def _runs(self, group: CarpGroup, address: Address) -> bool:
        return any(
            address in read_addresses(entry["addresses"])
            for entry in self._world.entries(group).values()
        )

    def _updated(self, group: CarpGroup) -> PlannedGroup:
        """A group gets the settings of its pool, unless they would take its addresses offline."""
        assert group.made is not None
        addresses = [address for address in group.addresses if address in self._wanted]
        places = {
            self._wanted[address] for address in addresses if self._listed[address][0] is group
        }
        # Where all of its addresses go, the group goes, and nothing is away for a moment.
        where = (
            places.pop()
            if len(places) == 1
            else PoolPlacement(group.made.pool, endpoint_port_of(group))
        )
        former = settings_of(group)
        pool = self._world.pools.get(where.pool)
        settings = pool.group if pool else former
        objection = self._trial.objection(settings, addresses)
        if objection:
            former_objection = self._trial.objection(former, addresses)
            if not former_objection or group.status.vhid:
                # If both fail for the same reason, such as dead nodes, the settings are not to blame.
                return PlannedGroup(
                    where, former, objection, is_behind=former_objection != objection
                )
        return PlannedGroup(where, settings, objection)

    def _kind(self, group: PlannedGroup, address: Address) -> tuple[PoolPlacement, str, str]:
        """Addresses of one kind can share a group. One that cannot be served must not join others that can."""
        network = "" if group.settings.get("interface") else self._subnets.holding(address)
        return group.place, network, group.objection

    def _put(self, address: Address, name: str) -> None:
        self.groups[name].addresses.append(address)
        self.targets[address] = name

    def _fits(self, address: Address, name: str) -> bool:
        group = self.groups[name]
        if group.place != self._wanted[address]:
            return False
        if not group.addresses or group.settings.get("interface"):
            return True
        return not self._subnets.separates(group.addresses[0], address)

    def keep(self) -> None:
        """An address stays in a group where it fits. Of two such groups it belongs to the next one, unless that cannot serve."""
        for address, (former, *others) in self._listed.items():
            choices = (
                sorted([*others, former], key=lambda group: bool(self._trial.refusal(group)))
                if others
                else [former]
            )
            if name := next(
                (group.name for group in choices if self._fits(address, group.name)), ""
            ):
                self._put(address, name)
        for name, group in self.groups.items():
            if group.addresses and not group.is_behind:
                self._open[self._kind(group, group.addresses[0])].append(name)

    def merge(self) -> None:
        """Empty groups into others of their kind: each that cannot start, and one that runs if another group needs its VHID."""
        scarce = self._scarce_networks()
        for names in self._open.values():
            for name in sorted(names, key=self._size):
                addresses = self.groups[name].addresses
                if self._should_go(name, scarce) and len(addresses) <= sum(
                    self._room(other) for other in names if other != name
                ):
                    names.remove(name)
                    while addresses:
                        self._put(addresses.pop(), max(names, key=self._room))
                    scarce = set()  # Addresses pause while they move, so the next plan has to show whether one VHID was enough.

    def _scarce_networks(self) -> set[str]:
        """Those in which a group waits for a VHID. None while addresses move, because a group that they leave may free one."""
        for name, group in self._made.items():
            waits_for_addresses = _reason(group) in (None, Reason.ADDRESS_CONFLICT)
            if waits_for_addresses and not self._is_refused(name):
                return set()
        return {network for group in self._without_vhid for network in self._networks(group)}

    def _should_go(self, name: str, scarce: set[str]) -> bool:
        group = self._made[name]
        if self._is_refused(name) and not group.status.addresses:
            return True
        keeps_all_addresses = len(self.groups[name].addresses) == len(group.addresses)
        return bool(scarce) and keeps_all_addresses and not scarce.isdisjoint(self._networks(group))

    def _is_refused(self, name: str) -> bool:
        return name in self._made and bool(self._trial.refusal(self._made[name]))

    def _size(self, name: str) -> int:
        """With the addresses that the group may have to hold until they have moved."""
        listed = self._made[name].addresses if name in self._made else ()
        leaving = sum(
            address in self._wanted and self.targets.get(address) != name for address in listed
        )
        return len(self.groups[name].addresses) + leaving

    def _room(self, name: str) -> int:
        return 0 if self._is_refused(name) else MAX_ADDRESSES - self._size(name)

    def _networks(self, group: CarpGroup) -> frozenset[str]:
        where = placement_of(group)
        return networks_of(
            where,
            [find_interface(where, node.interfaces) for node in self._world.carp_nodes.values()],
        )

    def add_missing(self) -> None:
        """Each address without a group goes to the smallest one of its kind, or to a new one."""
        taken = {*self._world.groups, *self._world.terminating, *self.groups}
        sizes = {name: self._size(name) for name in self.groups}
        for address in sorted(
            self._wanted.keys() - self.targets.keys(),
            key=lambda address: (address.version, address),
        ):
            new = self._new_group(address)
            kind = self._kind(new, address)
            _, network, _ = kind
            names = self._open[kind]
            # A refused group that runs cannot be merged, so a new address would be stuck in it.
            roomy = [
                name
                for name in names
                if sizes[name] < MAX_ADDRESSES and (new.objection or not self._runs_refused(name))
            ]
            if roomy and not self._wants_another_group(new, network, len(names), len(taken)):
                name = min(roomy, key=lambda name: (self._is_refused(name), sizes[name], name))
            else:
                name = new_name(new.place.pool, taken)
                self.groups[name] = new
                sizes[name] = 0
                taken.add(name)
                names.append(name)
            self._put(address, name)
            sizes[name] += 1

    def _wants_another_group(
        self, new: PlannedGroup, network: str, of_its_kind: int, in_all: int
    ) -> bool:
        """Although one has room. With one group for each node, every node can be the master of some addresses."""
        if new.place.endpoint_port or new.objection:
            return False
        has_vhids = (
            not self._without_vhid and in_all <= self._world.last_vhid - self._world.first_vhid
        )
        return has_vhids and of_its_kind < min(self._subnets.nodes.get(network, 1), _MOST_SPREAD)

    def _runs_refused(self, name: str) -> bool:
        return self._is_refused(name) and bool(self._made[name].status.addresses)

    def _new_group(self, address: Address) -> PlannedGroup:
        """If the pool is deleted, its other groups still have its settings."""
        where = self._wanted[address]
        if pool := self._world.pools.get(where.pool):
            settings = pool.group
        else:
            settings = next(
                (
                    group.settings
                    for group in self.groups.values()
                    if group.place.pool == where.pool
                ),
                {},
            )
        return PlannedGroup(where, settings, self._trial.objection(settings, [address]))

    def hold(self) -> None:
        """An address stays in its former group too, until the next one can take it."""
        for address, (former, *_) in self._listed.items():
            if self.targets[address] == former.name:
                continue
            target = self._world.groups.get(self.targets[address])
            is_served = self._runs(former, address) or not self._trial.refusal(former)
            can_move = target is not None and self._trial.can_take(target, address)
            if is_served and not can_move:
                self.groups[former.name].addresses.append(address)
        for (
            name,
            group,
        ) in self._made.items():  # The first address decides on the interface, so the order stays.
            planned = self.groups[name].addresses
            staying = [address for address in group.addresses if address in planned]
            self.groups[name].addresses = list(dict.fromkeys([*staying, *planned]))


def _reason(group: CarpGroup) -> str | None:
    return accepted_condition(group).get("reason")


def endpoint_port_of(group: CarpGroup) -> int:
    return next(
        (
            one.action.port
            for one in group.config.health_checks
            if one.name == ENDPOINT_CHECK and isinstance(one.action, HttpGet)
        ),
        0,
    )


def new_name(pool: str, taken: Collection[str]) -> str:
    number = 1
    while f"{pool}-{number}" in taken:
        number += 1
    return f"{pool}-{number}"
