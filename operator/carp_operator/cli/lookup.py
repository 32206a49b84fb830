"""Which group a user means by a name, an address or a Service."""

__all__ = ["GROUP_HELP", "find_group", "groups_for", "look_up_group", "service_named"]

from collections.abc import Collection, Iterable, Mapping
from ipaddress import IPv4Address, IPv6Address

from carp_operator.api.errors import OperatorError
from carp_operator.api.group import read_addresses
from carp_operator.api.service import Service

from .cluster import Cluster
from .pending_services import NO_POOL, waits_for_anybody
from .snapshot import GroupSeen
from .text import clean, listed, unknown

GROUP_HELP = "If no group has that name, GROUP may be an address, or the NAME or NAMESPACE/NAME of a Service."


def find_group(cluster: Cluster, word: str) -> str:
    """The name of the one group that the word stands for. Raises OperatorError."""
    return look_up_group(cluster, word).name


def look_up_group(cluster: Cluster, word: str) -> GroupSeen:
    """The one group that the word stands for. Raises OperatorError."""
    # A name needs one small request, and no right to list anything.
    if group := cluster.group_if_there(word):
        return group
    groups = cluster.groups()
    names = groups_for(word, groups, cluster.services(), has_pools=bool(cluster.pools(optional=True)))
    if len(names) > 1:
        raise OperatorError(f"several CarpGroups match {clean(word)}; name one of {listed(names)}")
    return groups[names[0]]


def groups_for(word: str, groups: Mapping[str, GroupSeen], services: Collection[Service], *, has_pools: bool) -> list[str]:
    """The names of the groups that the word stands for, at least one. The name of a group comes first. Raises OperatorError."""
    if word in groups:
        return [word]
    if addresses := read_addresses([word]):
        if names := _holders(groups, addresses):
            return names
        raise OperatorError(f"no CarpGroup has the address {clean(word)}")
    if service := service_named(word, services):
        if names := _holders(groups, service.addresses):
            return names
        raise OperatorError(f"Service {service.key} has no address of a CarpGroup; {_why_not(service, has_pools=has_pools)}")
    if "/" in word:
        raise OperatorError(f"there is no CarpGroup {clean(word)}; no Service of type LoadBalancer that you may list has that name either")
    kind = "CarpGroup or Service" if services else "CarpGroup"
    raise OperatorError(unknown(kind, word, sorted({*groups, *(service.name for service in services)})))


def service_named(word: str, services: Iterable[Service]) -> Service | None:
    """The Service with this NAME or NAMESPACE/NAME. Raises OperatorError if there are several."""
    found = {service.key: service for service in services if word in (service.name, service.key)}
    if len(found) > 1:
        raise OperatorError(f"several Services have the name {word}; name one of {listed(sorted(found))}")
    return next(iter(found.values()), None)


def _why_not(service: Service, *, has_pools: bool) -> str:
    if message := service.condition.get("message"):
        return clean(str(message))
    if not waits_for_anybody(service):
        return "it belongs to another load balancer"
    if not has_pools:
        return NO_POOL
    return "no CarpPool has given it one. Look at `kubectl get carppool`, and at `kubectl carp status` for the operator"


def _holders(groups: Mapping[str, GroupSeen], addresses: Iterable[IPv4Address | IPv6Address]) -> list[str]:
    """A group without members only asks for its addresses, so it counts only if no other group runs with them."""
    wanted = set(addresses)
    found = sorted(name for name, group in groups.items() if wanted.intersection(read_addresses(group.addresses)))
    return [name for name in found if groups[name].members] or found
