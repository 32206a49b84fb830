"""Which addresses several nodes should serve. A Service's annotation overrides its pool, and Services that share an address must agree."""

__all__ = ["SpreadRequests"]

from collections.abc import Iterable, Mapping

from carp_operator.api.group import CarpGroup
from carp_operator.api.names import SPREAD_ON
from carp_operator.api.pool import CarpPool
from carp_operator.api.service import Service

from .service_addresses import Address, Assignment
from .service_groups import PoolPlacement


class SpreadRequests:
    """Lasts for one plan. ``places``: every address that a group should have."""

    def __init__(
        self,
        ours: Iterable[tuple[Service, Assignment]],
        places: Mapping[Address, PoolPlacement],
        pools: Mapping[str, CarpPool],
        made: Mapping[str, CarpGroup],
    ) -> None:
        # An address outlives its pool with the settings that it had.
        before = {address for group in made.values() for address in group.spread}
        self._by_pool = {
            one
            for one, place in places.items()
            if (pools[place.pool].spreads if place.pool in pools else one in before)
        }
        self.objectors: dict[Address, str] = {}
        """For each address, a Service that has it and does not want it spread."""
        for service, assignment in ours:
            for address in (*assignment.addresses, *service.addresses):
                if not self.wants(service, address):
                    self.objectors[address] = min(
                        service.key, self.objectors.get(address, service.key)
                    )
        self.spread = frozenset(places.keys() - self.objectors.keys())

    def wants(self, service: Service, address: Address) -> bool:
        return service.spread == SPREAD_ON if service.spread else address in self._by_pool
