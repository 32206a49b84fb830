"""Tracks which Service has which address during one plan, and decides who may have an address.

Every assignment goes through ``AddressAllocator.give``, which first checks all rules with
``refuse``. The module ``addresses`` decides in which order the Services try which addresses.
"""

from collections import defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from enum import Enum, auto

from carp_operator.api.group import format_time, read_addresses
from carp_operator.api.pool import CarpPool
from carp_operator.api.reasons import ServiceReason
from carp_operator.api.service import Service
from carp_operator.api.suffixes import is_suffix
from carp_operator.services.pools import Address, Pools
from carp_operator.services.requests import AddressProblem, reassign_hint, waiting_for_prefix
from carp_operator.services.sharing import (
    common_port,
    may_stay_together,
    why_not_allowed,
    why_not_shared,
)


class Basis(Enum):
    """The way in which a Service gets an address. It decides which rules the allocator checks."""

    NEW = auto()
    """The Service requests the address, or a search has found it."""
    EXCHANGE = auto()
    """The Service swaps addresses with others. ``find_exchanges`` checks that those move away."""
    JOIN = auto()
    """Another Service with the same sharing key has the address."""
    KEEP = auto()
    """The Service already has the address, and keeps it even if its pool has lost that range."""


class AddressAllocator:
    """The address assignments of one plan, and the rules for adding to them.

    ``namespaces`` maps each namespace to its labels. ``others`` contains the addresses that another
    load balancer serves, each with a description for messages. ``everyone`` lists all Services.
    """

    def __init__(
        self,
        pools: Pools,
        namespaces: Mapping[str, Mapping[str, str]],
        others: Mapping[Address, str],
        everyone: Iterable[Service],
    ) -> None:
        self.pools = pools
        self.namespaces = namespaces
        self.reserved = {**pools.reserved, **others}
        self.kept = {record.address: record for record in pools.records.still_kept()}
        """The addresses that are reserved for Services that a backup has yet to restore."""
        self.users: dict[Address, list[Service]] = {}
        """The Services that use each address, including those that are moving away from it."""
        self._assigned: defaultdict[str, dict[int, Address]] = defaultdict(dict)
        self._external: defaultdict[Address, list[Service]] = defaultdict(list)
        """The Services that have each address in their externalIPs."""
        for service in everyone:
            for address in service.external_ips:
                self._external[address].append(service)
        self._sharers: defaultdict[tuple[str, str], dict[str, Service]] = defaultdict(dict)
        """The Services whose address others may share, by namespace and sharing key."""
        self._cross_namespace_sharers: defaultdict[tuple[str, str], dict[str, Service]] = (
            defaultdict(dict)
        )
        """The Services whose address other namespaces may share too, by pool and sharing key."""

    # ---- current assignments ---------------------------------------------------------------------

    def give(
        self, service: Service, address: Address, basis: Basis = Basis.NEW
    ) -> AddressProblem | None:
        """Assign an address to a Service, or return why the Service cannot have it.

        The Service stays in ``users`` of its former address, because its status still lists that
        address.
        """
        if problem := self.refuse(address, service, basis):
            return problem
        self._assign(service, address)
        return None

    def _assign(self, service: Service, address: Address) -> None:
        self._assigned[service.key][address.version] = address
        self.users.setdefault(address, []).append(service)

    def take_back(self, service: Service, address: Address) -> None:
        """Leave the Service without this address. It stays in ``users``, as in ``give``."""
        del self._assigned[service.key][address.version]

    def given(self, service: Service) -> Mapping[int, Address]:
        """Return the addresses assigned to a Service, by IP version."""
        return self._assigned[service.key]

    def holders(self, address: Address) -> list[Service]:
        """Return the Services that use an address, except those that are moving away from it."""
        return [
            user
            for user in self.users.get(address, ())
            if self.given(user).get(address.version) == address
        ]

    def invite(self, service: Service) -> None:
        """Offer the Service's addresses for sharing to other Services with the same sharing key."""
        if service.share and self.given(service):
            self._sharers[service.namespace, service.share].setdefault(service.key, service)
            for pool in map(self.pools.owner, self.given(service).values()):
                if pool and pool.shares_across_namespaces:
                    self._cross_namespace_sharers[pool.name, service.share].setdefault(
                        service.key, service
                    )

    def sharers(self, service: Service) -> Sequence[Service]:
        """Return the Services that have the same sharing key as ``service``, and offer an address.

        They are in the order of their ``invite`` calls, and may include ``service`` itself.
        Services of other namespaces are included only if their pool allows sharing across
        namespaces, and is one of the pools that would be tried for ``service``.
        """
        open_sharers: dict[str, Service] = {}
        candidates = self.candidates(service) if self._cross_namespace_sharers else []
        if not isinstance(candidates, AddressProblem):
            for pool in candidates:
                open_sharers |= self._cross_namespace_sharers.get((pool.name, service.share), {})
        return list((open_sharers | self._sharers[service.namespace, service.share]).values())

    def _is_shareable_across_namespaces(self, address: Address) -> bool:
        """Return whether Services of different namespaces may begin to share the address."""
        pool = self.pools.owner(address)
        return pool is not None and pool.shares_across_namespaces

    def is_taken(self, address: Address) -> bool:
        """Return whether the address is assigned or reserved."""
        pools = self.pools
        is_reserved = address in self.reserved or address in pools.for_api or address in self.kept
        return address in self.users or is_reserved

    def is_available(self, address: Address) -> bool:
        """Return whether the address is unassigned, unreserved and in no Service's externalIPs."""
        return not self.is_taken(address) and address not in self._external

    def is_free(self, address: Address) -> bool:
        """Return whether the address is available, and has not been seen on another machine."""
        return self.is_available(address) and address not in self.pools.skipped

    def blocked_by_external_ips(self) -> Iterator[tuple[Address, Service]]:
        """Yield each address that would be free without the externalIPs of a Service."""
        for address, services in self._external.items():
            if not self.is_taken(address):
                yield address, services[0]

    # ---- rules -----------------------------------------------------------------------------------

    def refuse(
        self, address: Address, service: Service, basis: Basis = Basis.NEW
    ) -> AddressProblem | None:
        """Return why the Service may not have the address, or None if it may.

        Nothing is assigned.
        """
        match basis:
            case Basis.NEW:
                return self._refuse_address(address, service) or self._refuse_sharing(
                    address, service
                )
            case Basis.EXCHANGE:
                return self._refuse_address(address, service)
            case Basis.JOIN:
                return self._refuse_join(address, service) or self._refuse_sharing(address, service)
            case Basis.KEEP:
                return self._refuse_keep(address, service)

    def _refuse_sharing(self, address: Address, service: Service) -> AddressProblem | None:
        """Return why the Service cannot share the address with all Services that use it."""
        others = [user for user in self.users.get(address, ()) if user is not service]
        is_open = self._is_shareable_across_namespaces(address)
        for other in others:
            if conflict := why_not_allowed(service, other, across_namespaces=is_open):
                return AddressProblem(ServiceReason.ADDRESS_TAKEN, _taken(address, other, conflict))
        return None

    def _refuse_join(self, address: Address, service: Service) -> AddressProblem | None:
        """Return why the Service may not move to an address that other Services already use."""
        if problem := self.wrong_pool(address, service):
            return problem
        if self.has_to_leave(address, service):
            return AddressProblem(ServiceReason.NOT_ALLOWED, f"{address} is not for this Service")
        return self.find_fault(address, service)

    def _refuse_keep(self, address: Address, service: Service) -> AddressProblem | None:
        """Return why the Service loses an address that it already has."""
        if address in self.pools.withdrawn:
            message = f"{address} is the address of the control plane"
            return AddressProblem(ServiceReason.ADDRESS_TAKEN, message)
        for user in self.users.get(address, ()):
            if not may_stay_together(service, user):
                message = f"Service {user.key} has {address}"
                return AddressProblem(ServiceReason.ADDRESS_TAKEN, message)
        return None

    def _refuse_address(self, address: Address, service: Service) -> AddressProblem | None:
        """Return why the Service could not have the address even if all other Services left it."""
        if description := self.reserved.get(address):
            return AddressProblem(
                ServiceReason.ADDRESS_TAKEN, f"{address} is {description}; ask for another address"
            )
        api_service = self.pools.for_api.get(address)
        if api_service not in (None, service.key) and address not in self.users:
            return AddressProblem(
                ServiceReason.ADDRESS_TAKEN,
                f"{address} is the address of the control plane; ask for another address",
            )
        if address.version == 6 and address.is_loopback:
            return AddressProblem(
                ServiceReason.NOT_IN_POOL,
                f"{address} is the loopback address, so suffixes begin at ::2; ask for another",
            )
        if is_suffix(address):  # ``renumbering`` has completed all others.
            for pool in self.pools.pools:
                if not pool.prefix.current and any(address in span for span in pool.suffix_ranges):
                    return waiting_for_prefix(pool)
            owner = f"CarpPool {service.pool} lacks" if service.pool else "no CarpPool has"
            return AddressProblem(
                ServiceReason.NOT_IN_POOL,
                f"{owner} the suffix {address}; add it to a pool, or ask for another address",
            )
        if self.pools.owner(address) is None:
            return AddressProblem(
                ServiceReason.NOT_IN_POOL,
                f"{address} is in no CarpPool; ask for another address, or add it to a pool",
            )
        if problem := self.wrong_pool(address, service):
            return problem
        if not self.pools.is_usable(address):
            return AddressProblem(
                ServiceReason.NO_NETWORK,
                self.pools.why_no_network(str(address), "ask for another address"),
            )
        if clash := self.external_clash(address, service):
            return AddressProblem(ServiceReason.ADDRESS_TAKEN, f"{clash}; ask for another address")
        if (kept := self.kept.get(address)) and address not in self.users:
            message = (
                f"{address} is kept for Service {kept.service} of a backup until "
                f"{format_time(kept.kept_until)}"
            )
            return AddressProblem(
                ServiceReason.ADDRESS_TAKEN,
                f"{message}; ask for another address, or delete the CarpGroup that has it",
            )
        return None

    def external_clash(self, address: Address, service: Service) -> str:
        """Describe a port conflict with a Service that lists the address in its externalIPs.

        kube-proxy forwards a Service's ports at its externalIPs too. Return "" if there is no
        conflict.
        """
        for other in self._external.get(address, ()):
            if other.key != service.key and (port := common_port(service, other)):
                return (
                    f"{address} is in the externalIPs of Service {other.key}, which has port "
                    f"{port} too"
                )
        return ""

    def _refuse_pool(self, pool: CarpPool, service: Service) -> AddressProblem | None:
        """Return why the pool's selectors exclude the Service, or None if they match."""
        if not pool.namespaces.matches(self.namespaces.get(service.namespace, {})):
            message = (
                f"CarpPool {pool.name} is not for the namespace {service.namespace} "
                "(namespaceSelector); label the namespace, or change the selector"
            )
            return AddressProblem(ServiceReason.NOT_ALLOWED, message)
        if not pool.services.matches(service.labels):
            return AddressProblem(
                ServiceReason.NOT_ALLOWED,
                f"CarpPool {pool.name} is not for Services with these labels (serviceSelector); "
                "label the Service, or change the selector",
            )
        return None

    def candidates(self, service: Service) -> list[CarpPool] | AddressProblem:
        """Return the pools to try for the Service, in order, or why there are none."""
        if service.pool:
            named = self.pools.named(service.pool)
            if named is None:
                return AddressProblem(
                    ServiceReason.NO_POOL,
                    f"there is no CarpPool {service.pool}; create it, or correct the annotation "
                    f"{service.pool_annotation}",
                )
            return self._refuse_pool(named, service) or [named]
        allowed = [
            pool
            for pool in self.pools.pools
            if pool.auto_assign and not self._refuse_pool(pool, service)
        ]
        if not allowed:
            message = (
                "no CarpPool is for this Service; make one, or name one in the annotation "
                "kubecarp.io/pool, which a pool with autoAssign: false needs"
            )
            return AddressProblem(ServiceReason.NO_POOL, message)
        return sorted(allowed, key=lambda pool: (-pool.priority, not pool.has_selector, pool.name))

    def suits(self, address: Address, service: Service) -> bool:
        """Return whether the address is in one of the pools that would be tried for the Service."""
        candidates = self.candidates(service)
        owner = self.pools.owner(address)
        return not isinstance(candidates, AddressProblem) and any(
            pool is owner for pool in candidates
        )

    def wrong_pool(self, address: Address, service: Service) -> AddressProblem | None:
        """Return why the pool of the address is not for the Service, or None if it is.

        An address that was removed from its pool still counts as one of that pool, so a Service
        that asks for the pool keeps the address until a user reassigns it.
        """
        # If pools overlap, the selectors of the older one apply too, but either name will do.
        owner = self.pools.owner(address)
        if owner and (named := self.pools.named(service.pool)) and address in named:
            return self._refuse_pool(owner, service) or self._refuse_pool(named, service)
        name = self.pools.name_of(address)
        if name and service.pool not in ("", name) and not self.is_pinned(address, service):
            message = (
                f"{address} is an address of CarpPool {name}, but {service.pool_annotation} asks "
                f"for {service.pool}"
            )
            return AddressProblem(ServiceReason.NOT_ALLOWED, message)
        pool = self.pools.named(name)
        return self._refuse_pool(pool, service) if pool else None

    def is_pinned(self, address: Address, service: Service) -> bool:
        """Return whether the Service has and asks for this address, but names a missing pool.

        That is usual after a migration to a pool of another name. The user has chosen the address,
        so taking it away would prevent no exposure.
        """
        # The annotation of a Service that waits also remembers an address that it has lost.
        had = (*service.addresses, *service.last_addresses)
        return (
            bool(service.pool)
            and self.pools.named(service.pool) is None
            and address in read_addresses(service.requests)
            and address in (service.addresses if service.has_waited else had)
        )

    def in_wrong_pool(
        self, addresses: Iterable[Address], service: Service
    ) -> dict[Address, AddressProblem]:
        """Return the addresses that the Service loses. That needs the labels of its namespace."""
        if service.namespace not in self.namespaces:
            return {}
        problems = {address: self.wrong_pool(address, service) for address in addresses}
        return {address: problem for address, problem in problems.items() if problem}

    def has_to_leave(self, address: Address, service: Service) -> bool:
        """Return whether a Service that requests no specific address must release this address."""
        if self.wrong_pool(address, service):
            return True
        return service.reassigned and (
            not self.suits(address, service) or self.find_fault(address, service) is not None
        )

    def find_fault(self, address: Address, service: Service) -> AddressProblem | None:
        """Return why clients might not reach the Service at this address, or None."""
        is_requested = address in read_addresses(service.requests)
        remedy = (
            "ask for another address"
            if is_requested
            else f"{reassign_hint(service)} for another address"
        )
        if description := self.pools.of_hosts.get(address):
            message = (
                f"{address} is also {description}; change the address of that host and keep DHCP "
                f"out of the pool, or {remedy}"
            )
            return AddressProblem(ServiceReason.ADDRESS_IN_USE, message)
        for other in self.holders(address):
            if other is not service and (conflict := why_not_shared(service, other)):
                message = (
                    f"Service {other.key} has {address} too, but {conflict}; edit one of them, or "
                    f"{remedy}"
                )
                return AddressProblem(ServiceReason.SHARING_CONFLICT, message)
        if clash := self.external_clash(address, service):
            return AddressProblem(
                ServiceReason.SHARING_CONFLICT, f"{clash}; remove it there, or {remedy}"
            )
        if address in self.pools.control_plane:
            fault = "the certificate or a DNS name of the API server has this address too"
            message = f"{fault}; if it is the address of the control plane, {remedy}"
            return AddressProblem(ServiceReason.CONTROL_PLANE_ADDRESS, message)
        return None


def _taken(address: Address, user: Service, conflict: str) -> str:
    """Build the message for an address that ``user`` has, and cannot share due to ``conflict``."""
    if user.awaited_finalizers:
        return (
            f"Service {user.key} has {address} until its deletion ends, which waits for the "
            f"finalizer {user.awaited_finalizers[0]}; remove that if its program is gone"
        )
    return (
        f"Service {user.key} has {address}, and the two cannot share it, because {conflict}; "
        "change that, or ask for another address"
    )
