"""Which Service gets which address. A Service keeps the address that its status names, until a user asks for another one.

Services without a status get what is recorded for them, as after a restore. Services that ask for an address choose next, and then the
others, the oldest first. This file has the order of these steps. ``service_register`` has the rules that all of them obey.
"""

__all__ = ["Address", "AddressProblem", "Assignment", "Pools", "assign"]

from collections.abc import Container, Iterable, Mapping
from dataclasses import dataclass

from carp_operator.api.group import read_addresses
from carp_operator.api.names import LOAD_BALANCER_CLASS
from carp_operator.api.reasons import ServiceReason
from carp_operator.api.service import Service

from .service_allocator import AddressAllocator
from .service_exchanges import Move, find_exchanges
from .service_pools import Address, Pools
from .service_requests import AddressProblem, read_requests, reassign_hint, with_foreign_requests
from .service_search import AddressSearch
from .service_sharing import may_stay_together
from .service_warnings import find_warning


@dataclass(frozen=True, slots=True)
class Assignment:
    """What one Service gets."""

    addresses: tuple[Address, ...] = ()
    waiting: AddressProblem | None = None
    """For its address, or for that of another IP version."""
    remark: AddressProblem | None = None
    """What is wrong although it has its addresses. Only a user can change that."""


def assign(
    services: Iterable[Service],
    pools: Pools,
    namespaces: Mapping[str, Mapping[str, str]],
    classes: Container[str] = ("",),
) -> dict[str, Assignment]:
    """By key of the Service. ``namespaces``: their labels. ``classes``: the loadBalancerClass of a Service that gets its first address.

    A Service that has an address of another program is left out, unless a user wants it to get another one. No other Service gets the
    addresses of those that are left out.
    """
    awaited = {record.service for record in pools.records.kept}
    everyone = sorted(services, key=_seniority)
    ours: list[Service] = []
    others: dict[Address, str] = {}
    for service in everyone:
        if _is_ours(
            service,
            pools,
            is_wanted=service.load_balancer_class in classes or service.key in awaited,
        ):
            ours.append(with_foreign_requests(service, pools))
        elif service.is_load_balancer:
            others |= dict.fromkeys(service.addresses, f"an address of Service {service.key}")

    register = AddressAllocator(pools, namespaces, others, everyone)
    steps = _Steps(register)
    steps.give_back(ours)
    steps.exchange(ours)
    waiting = steps.complete(ours)
    return {service.key: _assignment(register, service, why) for service, why in waiting}


def _seniority(service: Service) -> tuple[str, str, str]:
    """The older of two Services has the smaller one."""
    return service.created, service.uid, service.key


def _is_ours(service: Service, pools: Pools, *, is_wanted: bool) -> bool:
    if not service.is_load_balancer or service.load_balancer_class not in ("", LOAD_BALANCER_CLASS):
        return False
    if service.reassigned:
        return True
    if service.addresses and all(address in pools.made for address in service.addresses):
        return True  # We serve it already, so its class does not matter any more.
    return is_wanted and not service.is_foreign and all(map(pools.is_ours, service.addresses))


def _assignment(
    register: AddressAllocator, service: Service, waiting: AddressProblem | None
) -> Assignment:
    given = register.given(service)
    addresses = tuple(given[version] for version in service.versions if version in given)
    return Assignment(addresses, waiting, find_warning(register, service, addresses))


class _Steps:
    """Each public method is one step for all Services, which come the oldest first."""

    def __init__(self, register: AddressAllocator) -> None:
        self._register = register
        self._records = register.pools.records
        self._search = AddressSearch(register)

    # ---- what Services have already ---------------------------------------------------------------------------

    def give_back(self, services: list[Service]) -> None:
        """The sources that users cannot write come first."""
        # Of two that cannot keep one address, it stays with the one that asks for it, or else with the one that still wants to share it.
        for service in sorted(
            services,
            key=lambda one: (
                set(one.addresses).isdisjoint(read_addresses(one.requests)),
                not one.share,
            ),
        ):
            self._recall_from_status(service)
        for service in services:
            self._recall_from_groups(service)
        for service in services:
            self._recall_from_annotation(service)

    def _recall_from_status(self, service: Service) -> None:
        for address in filter(self._register.pools.is_ours, service.addresses):
            self._give_back(service, address)

    def _recall_from_groups(self, service: Service) -> None:
        """What a restored group keeps for it. Or what it has asked for and got, if the operator died in the middle of an exchange."""
        records = self._records.of(service)
        requested = read_addresses(service.requests) if service.addresses else ()
        for address in sorted(records, key=lambda one: one not in service.last_addresses):
            is_restored = records[address].kept_until and address not in self._register.reserved
            is_exchanged = address in requested and not self._register.refuse(address, service)
            if is_restored or is_exchanged:
                self._give_back(service, address)

    def _recall_from_annotation(self, service: Service) -> None:
        """Users can write the annotation, and they copy it with a manifest. So it gives only what the Service could ask for."""
        if service.reassigned or service.namespace not in self._register.namespaces:
            return
        for address in self._missed(service):
            is_outdated = (
                self._register.is_in_another_pool(address, service) and not service.has_waited
            )
            if not is_outdated and not self._register.refuse(address, service):
                self._give_back(service, address)

    def _missed(self, service: Service) -> list[Address]:
        """The addresses in its annotation that it lacks. If it had all that it asked for, another request is a new one, and wins."""
        requested = () if service.has_waited else read_addresses(service.requests)
        lacking = set(service.versions) - self._register.given(service).keys()
        missed = []
        for address in service.last_addresses:
            asks_for_another = any(
                one.version == address.version and one != address for one in requested
            )
            if address.version in lacking and not asks_for_another:
                missed.append(address)
        return missed

    def _give_back(self, service: Service, address: Address) -> None:
        if address in self._register.pools.withdrawn:
            return
        is_needed = (
            address.version in service.versions
            and address.version not in self._register.given(service)
        )
        if is_needed and all(
            may_stay_together(service, user) for user in self._register.users.get(address, ())
        ):
            self._register.give(service, address)

    # ---- what they get ----------------------------------------------------------------------------------------

    def exchange(self, services: list[Service]) -> None:
        """Move the Services that ask for each other's addresses."""
        moves = list(filter(None, map(self._wanted_move, services)))
        for move in find_exchanges(moves, self._register.users):
            for address in move.wants:
                self._register.give(move.service, address)

    def _wanted_move(self, service: Service) -> Move | None:
        """None unless it wants to leave an address, and only other Services can be in its way."""
        wishes = read_requests(service)
        if isinstance(wishes, AddressProblem) or service.namespace not in self._register.namespaces:
            return None
        given = self._register.given(service)
        wants = frozenset(wishes.values()).difference(given.values())
        leaves = frozenset(given[address.version] for address in wants if address.version in given)
        is_refused = any(self._register.refuse_address(address, service) for address in wants)
        return Move(service, leaves, wants) if leaves and not is_refused else None

    def complete(self, services: list[Service]) -> list[tuple[Service, AddressProblem | None]]:
        """Give each the addresses that it lacks, or asks for by now, or say why not. Until then it keeps the one that it has."""
        # Those that want a certain address choose first, or chance could give it to another Service.
        former = self._register.pools.former
        ordered = sorted(
            services, key=lambda service: (not service.requests, not former.get(service.key))
        )
        for service in ordered:
            if not (
                service.reassigned and service.wants_to_share
            ):  # It may be about to leave its address for that of another.
                self._register.invite(service)
        outcomes = []
        for service in ordered:
            outcomes.append((service, self._complete(service)))
            self._register.invite(service)
        return outcomes

    def _complete(self, service: Service) -> AddressProblem | None:
        if service.namespace not in self._register.namespaces:
            return None  # The news of a new namespace is on the way, and with it who may use which pool.
        wishes = read_requests(service)
        if isinstance(wishes, AddressProblem):
            return wishes
        if service.key in self._records.patient and (waiting := self._wait_for_backup(service)):
            return waiting
        for version in self._register.given(service).keys() - wishes.keys():
            self._join(service, version)
        return self._fill(service, wishes)

    def _wait_for_backup(self, service: Service) -> AddressProblem | None:
        """Its pool may not be restored yet. And what it waited for before may belong to a Service that is not restored yet."""
        unknown = [
            address
            for address in self._missed(service)
            if not self._register.pools.is_usable(address)
        ]
        if not unknown and not service.has_waited:
            return None
        awaited = (
            f"a CarpPool with its former address {unknown[0]}" if unknown else "the other Services"
        )
        sentence = f"it comes from a backup, and waits up to two minutes for {awaited}; {reassign_hint(service)} to end the wait"
        return AddressProblem(ServiceReason.RESTORING, sentence)

    def _join(self, service: Service, version: int) -> None:
        """Move it from its address to a Service with the same text, unless it is with one already.

        It moves only on request, or after its own text was edited. Otherwise an upgrade, or a change of another Service, could change
        its address. After an edit it joins only an older Service, because clients have known the address of that one for longer.
        """
        # ``wants_to_share`` means that the text is in our annotation. Those of other programs only permit sharing.
        if not service.wants_to_share or not (
            service.reassigned or self._records.has_new_share(service)
        ):
            return
        neighbors = self._register.holders(self._register.given(service)[version])
        if any(other is not service and other.share == service.share for other in neighbors):
            return
        sharers = self._register.sharers(service)
        if not service.reassigned:
            sharers = [other for other in sharers if _seniority(other) < _seniority(service)]
        if shared := self._find_shared(service, version, sharers):
            self._register.give(service, shared)

    def _fill(self, service: Service, wishes: Mapping[int, Address]) -> AddressProblem | None:
        """Give it an address of each IP version in which it has none, or not the right one."""
        found: list[Address] = []
        refused: dict[int, AddressProblem] = {}
        for version in service.versions:
            wish = wishes.get(version)
            if not self._lacks(service, version, wish):
                continue
            choice = self._choose(service, version, wish)
            if isinstance(choice, AddressProblem):
                refused[version] = choice
            else:
                found.append(choice)
        # Without PreferDualStack, a Service gets an address of each of its versions or none. So nothing was given in the loop.
        if refused and service.needs_all:
            return next(iter(refused.values()))
        for address in found:
            self._register.give(service, address)
        # With PreferDualStack, one address is enough. So a refusal counts only if the Service has none, or wanted a change.
        given = self._register.given(service)
        for version, refusal in refused.items():
            if not given or version in wishes or version in given:
                return refusal
        return None

    def _lacks(self, service: Service, version: int, wish: Address | None) -> bool:
        """Whether it needs an address, or another one than it has."""
        address = self._register.given(service).get(version)
        if address is None:
            return True
        if wish:
            return address != wish
        return self._register.has_to_leave(address, service)

    def _choose(
        self, service: Service, version: int, wish: Address | None
    ) -> Address | AddressProblem:
        register = self._register
        if wish:
            return register.refuse(wish, service) or wish
        if shared := self._find_shared(service, version, register.sharers(service)):
            return shared
        candidates = register.candidates(service)
        if isinstance(candidates, AddressProblem):
            return candidates
        for address in service.external_ips:  # Envoy Gateway writes the address of a Gateway there.
            if (
                address.version == version
                and register.suits(address, service)
                and not register.refuse(address, service)
            ):
                return address
        return self._search.find(candidates, version, service)

    def _find_shared(
        self, service: Service, version: int, sharers: Iterable[Service]
    ) -> Address | None:
        """The address of the first of these Services that has room for this one."""
        for other in sharers:
            address = self._register.given(other).get(version)
            if address is None or other is service:
                continue
            if self._register.has_room(address, service) and self._register.may_join(
                address, service
            ):
                return address
        return None
