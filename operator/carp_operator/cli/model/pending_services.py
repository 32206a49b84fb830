"""Works out what a LoadBalancer Service without an address is waiting for. No IO."""

from collections.abc import Mapping, Sequence

from carp_operator.api.group import read_addresses
from carp_operator.api.names import LOAD_BALANCER_CLASS
from carp_operator.api.pool import CarpPool
from carp_operator.api.reasons import ServiceReason
from carp_operator.api.selector import Selector
from carp_operator.api.service import Service

NO_POOL = (
    "there is no CarpPool to give it an address. Create one; "
    "`kubectl explain carppool.spec` shows its fields"
)
_REASONS_OF_POOLS = (
    ServiceReason.POOL_EXHAUSTED,
    ServiceReason.KEPT,
    ServiceReason.NO_POOL,
    ServiceReason.NOT_ALLOWED,
    ServiceReason.NO_NETWORK,
)
"""With these reasons, a Service gets no address because of the settings or the state of a pool."""


def is_unclaimed(service: Service) -> bool:
    """Return whether no load balancer has claimed the Service.

    The operator writes nothing to such a Service, because another load balancer may be about to
    serve it. So ``kubectl carp`` has to explain why the Service has no address.
    """
    is_for_us = service.load_balancer_class in ("", LOAD_BALANCER_CLASS)
    return is_for_us and not (service.addresses or service.is_foreign or service.condition)


def needs_namespaces(services: Sequence[Service], pools: Sequence[CarpPool]) -> bool:
    """Return whether ``awaited_pools`` depends on the labels of namespaces."""
    return any(map(_waits, services)) and any(pool.namespaces != Selector() for pool in pools)


def awaited_pools(
    service: Service, pools: Sequence[CarpPool], namespaces: Mapping[str, Mapping[str, str]]
) -> list[str]:
    """Return the names of the pools that could give a waiting Service its address.

    ``namespaces`` has the labels of each namespace. If the Service's namespace is missing, because
    the user may not list namespaces, it counts as selected by every pool.
    """
    if not _waits(service):
        return []
    requested = read_addresses(service.requests)
    if len(requested) >= len(service.versions):
        return [pool.name for pool in pools if any(address in pool for address in requested)]
    if service.pool:
        return [pool.name for pool in pools if pool.name == service.pool]
    labels = namespaces.get(service.namespace)
    candidates = [
        pool
        for pool in pools
        if pool.auto_assign and pool.services.matches(service.labels)
        if labels is None or pool.namespaces.matches(labels)
    ]
    lacking = set(service.versions) - {address.version for address in service.addresses}
    of_family = [pool for pool in candidates if lacking & {span.version for span in pool.ranges}]
    return [pool.name for pool in of_family or candidates]


def _waits(service: Service) -> bool:
    return service.condition.reason in _REASONS_OF_POOLS
