"""Determines which addresses should be spread, that is, served by several nodes at once.

The annotation of a Service overrides the setting of its pool. An address that Services share is
spread only if all of those Services ask for spreading.
"""

from collections.abc import Iterable, Mapping

from carp_operator.api.group import CarpGroup
from carp_operator.api.names import SPREAD_ON
from carp_operator.api.pool import CarpPool
from carp_operator.api.service import Service

from .addresses import Address, Assignment
from .groups import PoolPlacement


class SpreadRequests:
    """The addresses to spread in one plan.

    ``ours`` lists the Services that we manage. ``places`` maps every address that should be served
    to its pool. ``made`` contains the CarpGroups that the operator has generated for Services.
    """

    def __init__(
        self,
        ours: Iterable[tuple[Service, Assignment]],
        places: Mapping[Address, PoolPlacement],
        pools: Mapping[str, CarpPool],
        made: Mapping[str, CarpGroup],
    ) -> None:
        # If its pool was deleted, an address keeps the setting that it had.
        already_spread = {address for group in made.values() for address in group.spread}
        self._spread_by_pool = {
            address
            for address, place in places.items()
            if (pools[place.pool].spreads if place.pool in pools else address in already_spread)
        }
        self.objectors: dict[Address, str] = {}
        """For each address, the first Service by name that uses it and does not want it spread."""
        for service, assignment in ours:
            for address in (*assignment.addresses, *service.addresses):
                if not self.wants(service, address):
                    self.objectors[address] = min(
                        service.key, self.objectors.get(address, service.key)
                    )
        self.spread = frozenset(places.keys() - self.objectors.keys())
        """The addresses to spread."""

    def wants(self, service: Service, address: Address) -> bool:
        """Return whether this Service wants the address to be spread."""
        return service.spread == SPREAD_ON if service.spread else address in self._spread_by_pool
