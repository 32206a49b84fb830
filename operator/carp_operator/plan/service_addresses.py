"""Which Service gets which address. The Services' own statuses are the only record, so a Service that has an address keeps it.

Services that ask for an address choose next, and then the others, the oldest first. A Service that is deleted and made again gets its
former address while that is free. If the operator does not remember it, the choice follows from the name of the Service.
"""

__all__ = ["Address", "Assignment", "Pools", "Waiting", "assign"]

import hashlib
from collections import defaultdict
from collections.abc import Container, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv6Address, ip_address

from carp_operator.api.names import ADDRESSES_ANNOTATION, LOAD_BALANCER_CLASS, POOL_ANNOTATION, SHARE_ANNOTATION, SPREAD_ANNOTATION
from carp_operator.api.pool import AddressRange, CarpPool
from carp_operator.api.reasons import ServiceReason
from carp_operator.api.service import Service

Address = IPv4Address | IPv6Address

_LONGEST_SEARCH = 65_536
"""Addresses that are looked at to find a free one."""
_LARGEST_DRAW = 512
"""Up to this size, all addresses of a pool are compared for each new Service."""


@dataclass(frozen=True, slots=True)
class Waiting:
    """Why a Service gets no address: a word for programs and a sentence that says what to do."""

    reason: ServiceReason
    message: str


@dataclass(frozen=True, slots=True)
class Assignment:
    """What one Service gets."""

    addresses: tuple[Address, ...] = ()
    waiting: Waiting | None = None
    """For its address, or for that of another IP version."""


@dataclass(slots=True)
class Pools:
    """Where addresses come from."""

    pools: Sequence[CarpPool]
    networks: Sequence[AddressRange]
    """Subnets of the nodes."""
    reserved: Mapping[Address, str]
    """Addresses that no Service gets, and what they are."""
    made: Mapping[Address, str] = field(default_factory=dict)
    """Addresses of CarpGroups that were made for Services, with the name of their pool."""
    former: Mapping[str, Sequence[Address]] = field(default_factory=dict)
    """What each Service had last, even if it was deleted since."""
    has_reports: bool = True
    """Some node has reported its interfaces."""
    _owners: dict[Address, CarpPool | None] = field(default_factory=dict)
    _usable: dict[tuple[str, int], list[AddressRange]] = field(default_factory=dict)

    def __post_init__(self) -> None:
        self.pools = sorted(self.pools, key=lambda pool: (pool.created, pool.uid, pool.name))

    def owner(self, address: Address) -> CarpPool | None:
        """The pool that has the address; of two, the older one."""
        if address not in self._owners:
            self._owners[address] = next((pool for pool in self.pools if address in pool), None)
        return self._owners[address]

    def is_ours(self, address: Address) -> bool:
        """Whether the operator may have given it to a Service. ServiceLB of k3s, for one, writes the addresses of nodes."""
        return address in self.made or (self.owner(address) is not None and address not in self.reserved)

    def why_no_network(self, addresses: str, remedy: str) -> str:
        """The sentence for addresses that lie in no subnet of a node."""
        if not self.has_reports:
            return "no node has reported its interfaces; does the DaemonSet of kubecarp run there?"
        return f"no node has an interface in the subnet of {addresses}; {remedy}, or name the interface in spec.group.interface of the pool"

    def why_all_reserved(self, pool: CarpPool, *versions: int) -> str:
        """The sentence for a pool with usable addresses of which no Service may have any; empty for other pools."""
        ranges = [span for version in versions for span in self.usable(pool, version)]
        addresses = (_address_at(ranges, index) for index in range(sum(span.size for span in ranges)))
        if not ranges or any(map(self.is_ours, addresses)):
            return ""
        first = _address_at(ranges, 0)
        return f"CarpPool {pool.name} has no address for Services: {first} is {self.reserved[first]}; add addresses that nobody uses"

    def usable(self, pool: CarpPool, version: int) -> list[AddressRange]:
        """The addresses of a pool that lie in the subnet of a node and in no older pool."""
        if (found := self._usable.get((pool.name, version))) is None:
            found = [one for one in pool.ranges if one.version == version]
            for older in self.pools[: self.pools.index(pool)]:
                for taken in older.ranges:
                    found = [left for one in found for left in one.without(taken)]
            if not pool.group.get("interface"):
                overlaps = (one.overlap(network) for one in found for network in self.networks)
                found = list(dict.fromkeys(one for one in overlaps if one))
            self._usable[pool.name, version] = found
        return found


def assign(
    services: Iterable[Service], pools: Pools, namespaces: Mapping[str, Mapping[str, str]], classes: Container[str] = ("",)
) -> dict[str, Assignment]:
    """By key of the Service. ``namespaces``: their labels. ``classes``: the loadBalancerClass of a Service that gets its first address.

    A Service that has an address of another program is left out, unless a user wants it to get another one. No other Service gets the
    addresses of those that are left out.
    """

    def is_ours(service: Service) -> bool:
        if service.load_balancer_class not in ("", LOAD_BALANCER_CLASS):
            return False
        is_served = service.addresses and all(address in pools.made for address in service.addresses)
        is_new = service.load_balancer_class in classes and not service.is_foreign and all(map(pools.is_ours, service.addresses))
        return bool(service.reassigned or is_served or is_new)

    ordered: list[Service] = []
    others: dict[Address, str] = {}
    for service in sorted(services, key=lambda one: (one.created, one.uid, one.key)):
        if is_ours(service):
            ordered.append(service)
        else:
            others |= dict.fromkeys(service.addresses, f"an address of Service {service.key}")
    register = _Register(pools, namespaces, others)
    for service in ordered:
        register.keep(service)
    ordered.sort(key=lambda service: (not service.requests, not pools.former.get(service.key)))
    return {service.key: register.complete(service) for service in ordered}


class _Register:
    """Who has what, while it is being decided."""

    def __init__(self, pools: Pools, namespaces: Mapping[str, Mapping[str, str]], others: Mapping[Address, str]) -> None:
        self._pools = pools
        self._reserved = {**pools.reserved, **others}
        self._namespaces = namespaces
        self._users: defaultdict[Address, list[Service]] = defaultdict(list)
        self._given: defaultdict[str, dict[int, Address]] = defaultdict(dict)
        """By Service and IP version."""
        self._full: set[tuple[str, int]] = set()
        """Pools without a free address, and the IP version."""
        self._free: dict[tuple[str, int], list[bytes]] = {}
        """The same keys: the addresses of small pools that were free at the last look."""

    def keep(self, service: Service) -> None:
        """What its status names, unless an older Service has it too."""
        given = self._given[service.key]
        for address in service.addresses:
            fits = address.version in service.versions and address.version not in given and self._pools.is_ours(address)
            if fits and all(_can_share(service, user, have=True) for user in self._users[address]):
                self._give(service, address)

    def complete(self, service: Service) -> Assignment:
        """With the addresses that it lacks, or asks for by now. It keeps the one it has until it can have the other."""
        given = self._given[service.key]
        if service.namespace not in self._namespaces:  # The news of a new namespace is on the way, and with it who may use which pool.
            return Assignment(tuple(given.values()))
        wishes = _read_requests(service)
        if isinstance(wishes, Waiting):
            return Assignment(tuple(given.values()), wishes)
        lacking = [version for version in service.versions if self._lacks(service, given.get(version), wishes.get(version))]
        found = {version: self._choose(service, version, wishes.get(version)) for version in lacking}
        refused = {version: one for version, one in found.items() if isinstance(one, Waiting)}
        for one in found.values():
            if not isinstance(one, Waiting) and not (refused and service.needs_all):
                self._give(service, one)
        matters = service.needs_all or not given
        waiting = [one for version, one in refused.items() if matters or version in wishes or version in given]
        return Assignment(tuple(given[version] for version in service.versions if version in given), waiting[0] if waiting else None)

    def _lacks(self, service: Service, address: Address | None, wish: Address | None) -> bool:
        """Whether it needs another address than the one it has."""
        if address is None:
            return True
        if wish:
            return address != wish
        owner = self._pools.owner(address)
        is_in_another = owner is not None and service.pool not in ("", owner.name)
        return is_in_another or (service.reassigned and not self._suits(address, service))

    def _suits(self, address: Address, service: Service) -> bool:
        """Whether a pool that is for the Service has the address."""
        candidates, owner = self._candidates(service), self._pools.owner(address)
        return not isinstance(candidates, Waiting) and any(pool is owner for pool in candidates)

    def _give(self, service: Service, address: Address) -> None:
        """No other Service gets the former address while the status of this one names it."""
        self._given[service.key][address.version] = address
        self._users[address].append(service)

    def _has_room(self, address: Address, service: Service) -> bool:
        return all(_can_share(service, user) for user in self._users.get(address, ()))

    def _choose(self, service: Service, version: int, wish: Address | None) -> Address | Waiting:
        if wish:
            return self._refuse(wish, service) or wish
        if service.share:
            for address, users in self._users.items():
                is_shared = address.version == version and users and users[0].share == service.share and self._has_room(address, service)
                if is_shared and self._may_join(address, service):
                    return address
        candidates = self._candidates(service)
        if isinstance(candidates, Waiting):
            return candidates
        for pool in candidates:
            if found := self._find_free(pool, version, service):
                return found
        return self._explain(candidates, version)

    def _may_join(self, address: Address, service: Service) -> bool:
        """Whether a Service may share the address: not where its pool is for others."""
        owner = self._pools.owner(address)
        return not self._lacks(service, address, None) and (owner is None or not self._refuse_pool(owner, service))

    def _refuse(self, address: Address, service: Service) -> Waiting | None:
        """Why a Service cannot have the address that it asks for."""
        if what := self._reserved.get(address):
            return Waiting(ServiceReason.ADDRESS_TAKEN, f"{address} is {what}; ask for another address")
        pool = self._pools.owner(address)
        if pool is None:
            return Waiting(ServiceReason.NOT_IN_POOL, f"{address} is in no CarpPool; ask for another address, or add it to a pool")
        if refusal := self._refuse_pool(pool, service):
            return refusal
        if not any(address in one for one in self._pools.usable(pool, address.version)):
            return Waiting(ServiceReason.NO_NETWORK, self._pools.why_no_network(str(address), "ask for another address"))
        if not self._has_room(address, service):
            owner = self._users[address][0].key
            return Waiting(
                ServiceReason.ADDRESS_TAKEN,
                f"Service {owner} has {address}; ask for another address. Two Services of a namespace can share one if both have the same "
                "annotation kubecarp.io/share, different ports, and the same externalTrafficPolicy; with Local, the same selector as well",
            )
        return None

    def _refuse_pool(self, pool: CarpPool, service: Service) -> Waiting | None:
        """Why a Service may not have an address of the pool."""
        if not pool.namespaces.matches(self._namespaces.get(service.namespace, {})):
            return Waiting(
                ServiceReason.NOT_ALLOWED, f"CarpPool {pool.name} is not for the namespace {service.namespace} (namespaceSelector)"
            )
        if not pool.services.matches(service.labels):
            return Waiting(ServiceReason.NOT_ALLOWED, f"CarpPool {pool.name} is not for Services with these labels (serviceSelector)")
        return None

    def _candidates(self, service: Service) -> list[CarpPool] | Waiting:
        """The pools in the order in which they are tried."""
        pools = self._pools.pools
        if service.pool:
            named = next((pool for pool in pools if pool.name == service.pool), None)
            if named is None:
                return Waiting(ServiceReason.NO_POOL, f"there is no CarpPool {service.pool}; correct the annotation kubecarp.io/pool")
            return self._refuse_pool(named, service) or [named]
        open_to_it = [pool for pool in pools if pool.auto_assign and not self._refuse_pool(pool, service)]
        if not open_to_it:
            return Waiting(
                ServiceReason.NO_POOL, "no CarpPool is for this Service; make one, or name one in the annotation kubecarp.io/pool"
            )
        return sorted(open_to_it, key=lambda pool: (-pool.priority, pool.name))

    def _find_free(self, pool: CarpPool, version: int, service: Service) -> Address | None:
        if (pool.name, version) in self._full:
            return None
        ranges = self._pools.usable(pool, version)
        for address in self._pools.former.get(service.key, ()):
            if self._is_free(address) and any(address in span for span in ranges):
                return address
        size = sum(one.size for one in ranges)
        if size <= _LARGEST_DRAW:
            if (pool.name, version) not in self._free:
                addresses = (_address_at(ranges, index) for index in range(size))
                self._free[pool.name, version] = [address.packed for address in addresses if self._is_free(address)]
            return self._draw(self._free[pool.name, version], service)
        start = int.from_bytes(hashlib.sha256(service.key.encode()).digest()[:8]) % size
        for step in range(min(size, _LONGEST_SEARCH)):
            address = _address_at(ranges, (start + step) % size)
            if self._is_free(address):
                return address
        self._full.add((pool.name, version))
        return None

    def _is_free(self, address: Address) -> bool:
        return not self._users.get(address) and address not in self._reserved

    def _draw(self, free: list[bytes], service: Service) -> Address | None:
        """The free address with the lowest hash of name and address. If the pool grows, only a new address can beat it."""
        name = service.key.encode()
        for packed in sorted(free, key=lambda packed: hashlib.blake2s(name + packed).digest()):
            if self._is_free(address := ip_address(packed)):
                return address
            free.remove(packed)
        return None

    def _explain(self, pools: list[CarpPool], version: int) -> Waiting:
        """Why none of these pools has an address."""
        names = " and ".join(pool.name for pool in pools)
        fitting = [pool for pool in pools if any(one.version == version for one in pool.ranges)]
        if not fitting:
            return Waiting(ServiceReason.NO_POOL, f"CarpPool {names} has no IPv{version} addresses; add some to it")
        names = " and ".join(pool.name for pool in fitting)
        size = sum(one.size for pool in fitting for one in self._pools.usable(pool, version))
        if not size and any(one.overlap(network) for pool in fitting for one in pool.ranges for network in self._pools.networks):
            return Waiting(ServiceReason.POOL_EXHAUSTED, f"every address of CarpPool {names} belongs to an older pool; add others to it")
        if not size:
            return Waiting(ServiceReason.NO_NETWORK, self._pools.why_no_network(f"CarpPool {names}", "correct its addresses"))
        if all(sentences := [self._pools.why_all_reserved(pool, version) for pool in fitting]):
            return Waiting(ServiceReason.POOL_EXHAUSTED, sentences[0])
        return Waiting(
            ServiceReason.POOL_EXHAUSTED,
            f"CarpPool {names} is full: none of its {size} IPv{version} addresses is free; add addresses to it, or delete a Service",
        )


def _read_requests(service: Service) -> dict[int, Address] | Waiting:
    """The addresses that a Service asks for, by IP version."""
    if service.unknown_annotation:
        known = f"{ADDRESSES_ANNOTATION}, {POOL_ANNOTATION}, {SHARE_ANNOTATION} or {SPREAD_ANNOTATION}"
        return Waiting(ServiceReason.INVALID_REQUEST, f"there is no annotation {service.unknown_annotation}; write {known}")
    found: dict[int, Address] = {}
    for text in service.requests:
        try:
            address = ip_address(text if "%" not in text else "")  # A zone belongs to a host.
        except ValueError:
            return Waiting(
                ServiceReason.INVALID_REQUEST, f"it asks for {text!r}, which is no IP address; write 192.0.2.200, or two with a comma"
            )
        if address.is_unspecified:
            sentence = f"it asks for {address}, which means DHCP to kube-vip, but kubecarp has no DHCP client"
            return Waiting(ServiceReason.INVALID_REQUEST, f"{sentence}; remove the request to get an address of a CarpPool")
        if address.version not in service.versions:
            return Waiting(ServiceReason.INVALID_REQUEST, f"it asks for {address}, but its ipFamilies do not have IPv{address.version}")
        if found.setdefault(address.version, address) != address:
            other = found[address.version]
            return Waiting(
                ServiceReason.INVALID_REQUEST, f"it asks for {other} and for {address}, but it can have one IPv{address.version} address"
            )
    return found


def _can_share(one: Service, other: Service, *, have: bool = False) -> bool:
    """Whether two Services can have the same address. ``have``: their statuses name it already.

    Then they may be in different namespaces, because MetalLB permits that.
    """
    same = one.share != "" and one.share == other.share and (have or one.namespace == other.namespace)
    if one.endpoint_port or other.endpoint_port:  # the node that has the address must have pods of both
        same = same and bool(one.endpoint_port and other.endpoint_port) and one.selector == other.selector
    return same and one.ports.isdisjoint(other.ports)


def _address_at(ranges: Sequence[AddressRange], index: int) -> Address:
    """The address with this number, counted through all ranges."""
    for one in ranges:
        if index < one.size:
            return (IPv4Address if one.version == 4 else IPv6Address)(one.first + index)
        index -= one.size
    raise IndexError(index)
