"""Which Service has which address while a plan is being made, and the rules for whether a Service may have an address."""

__all__ = ["AddressAllocator"]

from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence

from carp_operator.api.group import format_time, read_addresses
from carp_operator.api.pool import CarpPool
from carp_operator.api.reasons import ServiceReason
from carp_operator.api.service import Service

from .service_pools import Address, Pools
from .service_requests import AddressProblem, reassign_hint
from .service_sharing import can_share, common_port, why_not_shared


class AddressAllocator:
    """``namespaces``: their labels. ``others``: the addresses of Services that another program serves, and whose they are."""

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
        """For Services of a backup that have not come yet."""
        self.users: dict[Address, list[Service]] = {}
        """With the Services that leave the address."""
        self._given: defaultdict[str, dict[int, Address]] = defaultdict(dict)
        self._external: defaultdict[Address, list[Service]] = defaultdict(list)
        """The Services that have each address in their externalIPs."""
        for service in everyone:
            for address in service.external_ips:
                self._external[address].append(service)
        self._sharers: defaultdict[tuple[str, str], dict[str, Service]] = defaultdict(dict)
        """By namespace and text for sharing."""

    # ---- who has what -----------------------------------------------------------------------------------------

    def give(self, service: Service, address: Address) -> None:
        """It stays a user of its former address, because its status still names that."""
        self._given[service.key][address.version] = address
        self.users.setdefault(address, []).append(service)

    def given(self, service: Service) -> Mapping[int, Address]:
        """Its addresses by IP version."""
        return self._given[service.key]

    def holders(self, address: Address) -> list[Service]:
        """Without the Services that leave it."""
        return [
            user
            for user in self.users.get(address, ())
            if self.given(user)[address.version] == address
        ]

    def invite(self, service: Service) -> None:
        """Other Services may join it from now on."""
        if service.share and self.given(service):
            self._sharers[service.namespace, service.share].setdefault(service.key, service)

    def sharers(self, service: Service) -> Sequence[Service]:
        """The Services with its text for sharing that can be joined, in the order of their invitations. It may be among them."""
        return list(self._sharers[service.namespace, service.share].values())

    def is_taken(self, address: Address) -> bool:
        return address in self.users or address in self.reserved or address in self.kept

    def is_free(self, address: Address) -> bool:
        """Whether any Service can get it."""
        return not self.is_taken(address) and address not in self._external

    # ---- who may have what ------------------------------------------------------------------------------------

    def has_room(self, address: Address, service: Service) -> bool:
        return all(
            can_share(service, user) for user in self.users.get(address, ()) if user is not service
        )

    def refuse(self, address: Address, service: Service) -> AddressProblem | None:
        """Why a Service cannot have the address that it asks for."""
        if refusal := self.refuse_address(address, service):
            return refusal
        if not self.has_room(address, service):
            owner = self.users[address][0].key
            return AddressProblem(
                ServiceReason.ADDRESS_TAKEN,
                f"Service {owner} has {address}; ask for another address. Two Services of a namespace can share one if both have the same "
                "annotation kubecarp.io/share, different ports, and the same externalTrafficPolicy; with Local, the same selector as well",
            )
        return None

    def refuse_address(self, address: Address, service: Service) -> AddressProblem | None:
        """Why it could not have the address even if the Services that have it left."""
        if what := self.reserved.get(address):
            return AddressProblem(
                ServiceReason.ADDRESS_TAKEN, f"{address} is {what}; ask for another address"
            )
        pool = self.pools.owner(address)
        if pool is None:
            return AddressProblem(
                ServiceReason.NOT_IN_POOL,
                f"{address} is in no CarpPool; ask for another address, or add it to a pool",
            )
        if refusal := self._refuse_pool(pool, service):
            return refusal
        if not self.pools.is_usable(address):
            return AddressProblem(
                ServiceReason.NO_NETWORK,
                self.pools.why_no_network(str(address), "ask for another address"),
            )
        if clash := self.external_clash(address, service):
            return AddressProblem(ServiceReason.ADDRESS_TAKEN, f"{clash}; ask for another address")
        if (kept := self.kept.get(address)) and address not in self.users:
            sentence = f"{address} is kept for Service {kept.service} of a backup until {format_time(kept.kept_until)}"
            return AddressProblem(
                ServiceReason.ADDRESS_TAKEN,
                f"{sentence}; ask for another address, or delete the CarpGroup that has it",
            )
        return None

    def external_clash(self, address: Address, service: Service) -> str:
        """kube-proxy takes the ports of a Service at its externalIPs too. Empty if none of those is a port of this Service."""
        for other in self._external.get(address, ()):
            if other.key != service.key and (port := common_port(service, other)):
                return f"{address} is in the externalIPs of Service {other.key}, which has port {port} too"
        return ""

    def _refuse_pool(self, pool: CarpPool, service: Service) -> AddressProblem | None:
        """Why a Service may not have an address of the pool."""
        if not pool.namespaces.matches(self.namespaces.get(service.namespace, {})):
            sentence = f"CarpPool {pool.name} is not for the namespace {service.namespace} (namespaceSelector)"
            return AddressProblem(ServiceReason.NOT_ALLOWED, sentence)
        if not pool.services.matches(service.labels):
            return AddressProblem(
                ServiceReason.NOT_ALLOWED,
                f"CarpPool {pool.name} is not for Services with these labels (serviceSelector)",
            )
        return None

    def candidates(self, service: Service) -> list[CarpPool] | AddressProblem:
        """The pools in the order in which they are tried."""
        if service.pool:
            named = self.pools.named(service.pool)
            if named is None:
                return AddressProblem(
                    ServiceReason.NO_POOL,
                    f"there is no CarpPool {service.pool}; correct the annotation kubecarp.io/pool",
                )
            return self._refuse_pool(named, service) or [named]
        open_to_it = [
            pool
            for pool in self.pools.pools
            if pool.auto_assign and not self._refuse_pool(pool, service)
        ]
        if not open_to_it:
            sentence = "no CarpPool is for this Service; make one, or name one in the annotation kubecarp.io/pool"
            return AddressProblem(ServiceReason.NO_POOL, sentence)
        return sorted(open_to_it, key=lambda pool: (-pool.priority, pool.name))

    def suits(self, address: Address, service: Service) -> bool:
        """Whether a pool that is for the Service has the address."""
        candidates = self.candidates(service)
        owner = self.pools.owner(address)
        return not isinstance(candidates, AddressProblem) and any(
            pool is owner for pool in candidates
        )

    def is_in_another_pool(self, address: Address, service: Service) -> bool:
        """Whether the Service names a pool, and another one has the address."""
        owner = self.pools.owner(address)
        return owner is not None and service.pool not in ("", owner.name)

    def has_to_leave(self, address: Address, service: Service) -> bool:
        """For a Service that asks for no address. Only its user can make it leave, with an annotation or with a command."""
        if self.is_in_another_pool(address, service):
            return True
        return service.reassigned and (
            not self.suits(address, service) or self.find_fault(address, service) is not None
        )

    def may_join(self, address: Address, service: Service) -> bool:
        """Whether a Service may share the address: not where its pool is for others."""
        owner = self.pools.owner(address)
        if owner and self._refuse_pool(owner, service):
            return False
        return not self.has_to_leave(address, service) and not self.find_fault(address, service)

    def find_fault(self, address: Address, service: Service) -> AddressProblem | None:
        """Why clients may not reach the Service at this address."""
        is_requested = address in read_addresses(service.requests)
        way_out = (
            "ask for another address"
            if is_requested
            else f"{reassign_hint(service)} for another address"
        )
        if what := self.pools.of_hosts.get(address):
            sentence = f"{address} is also {what}; change the address of that host and keep DHCP out of the pool, or {way_out}"
            return AddressProblem(ServiceReason.ADDRESS_IN_USE, sentence)
        for other in self.holders(address):
            if other is not service and (why := why_not_shared(service, other)):
                sentence = f"Service {other.key} has {address} too, but {why}; edit one of them, or {way_out}"
                return AddressProblem(ServiceReason.SHARING_CONFLICT, sentence)
        if clash := self.external_clash(address, service):
            return AddressProblem(
                ServiceReason.SHARING_CONFLICT, f"{clash}; remove it there, or {way_out}"
            )
        if address in self.pools.control_plane:
            fault = "the certificate or a DNS name of the API server has this address too"
            sentence = f"{fault}; if it is the address of the control plane, {way_out}"
            return AddressProblem(ServiceReason.CONTROL_PLANE_ADDRESS, sentence)
        return None
