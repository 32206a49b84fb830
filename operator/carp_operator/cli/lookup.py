"""Which group a user means by a name, an address or a Service."""

__all__ = ["GROUP_HELP", "find_group", "groups_for", "look_up_group", "service_named"]

from collections.abc import Collection, Iterable, Mapping
from ipaddress import IPv4Address, IPv6Address

from carp_operator.api.errors import OperatorError
from carp_operator.api.group import read_addresses
from carp_operator.api.names import LOAD_BALANCER_CLASS
from carp_operator.api.service import Service

from .cluster import Cluster
from .pending_services import NO_POOL, is_unclaimed
from .snapshot import GroupSnapshot
from .text import clean, listed, unknown

GROUP_HELP = "If no group has that name, GROUP may be an address, or the NAME or NAMESPACE/NAME of a Service."
_GROUP_KINDS = ("carp", "carpgroup", "carpgroups", "carpgroup.kubecarp.io")
_SERVICE_KINDS = ("service", "services", "svc")
"""What kubectl takes or prints before the slash of KIND/NAME."""


def find_group(cluster: Cluster, word: str) -> str:
    """The name of the one group that the word stands for. Raises OperatorError."""
    return look_up_group(cluster, word).name


def look_up_group(cluster: Cluster, word: str) -> GroupSnapshot:
    """The one group that the word stands for. Raises OperatorError."""
    # A name needs one small request, and no right to list anything.
    if group := cluster.group_if_there(word):
        return group
    groups = cluster.groups()
    names = groups_for(
        word, groups, cluster.services(), has_pools=bool(cluster.pools(optional=True))
    )
    if len(names) > 1:
        raise OperatorError(f"several CarpGroups match {clean(word)}; name one of {listed(names)}")
    return groups[names[0]]


def groups_for(
    word: str,
    groups: Mapping[str, GroupSnapshot],
    services: Collection[Service],
    *,
    has_pools: bool,
) -> list[str]:
    """The names of the groups that the word stands for, at least one. The name of a group comes first. Raises OperatorError."""
    if word in groups:
        return [word]
    if addresses := read_addresses([word.strip("[]")]):
        if names := _holders(groups, addresses):
            return names
        raise OperatorError(f"no CarpGroup has the address {clean(word)}")
    if service := service_named(word, services):
        if names := _holders(groups, service.addresses):
            return names
        raise OperatorError(
            f"Service {service.key} has no address of a CarpGroup; {_why_not(service, has_pools=has_pools)}"
        )
    if (name := _without_kind(word, _GROUP_KINDS)) in groups:
        return [name]
    if "/" in word:
        raise OperatorError(
            f"there is no CarpGroup {clean(word)}; no Service of type LoadBalancer that you may list has that name either"
        )
    kind = "CarpGroup or LoadBalancer Service" if services else "CarpGroup"
    raise OperatorError(
        unknown(kind, word, sorted({*groups, *(service.name for service in services)}))
    )


def service_named(word: str, services: Iterable[Service]) -> Service | None:
    """The Service with this NAMESPACE/NAME, NAME or service/NAME. Raises OperatorError if there are several."""
    known = {service.key: service for service in services}
    if word in known:
        return known[word]
    name = _without_kind(word, _SERVICE_KINDS)
    found = sorted(key for key, service in known.items() if service.name == name)
    if len(found) > 1:
        raise OperatorError(f"several Services have the name {name}; name one of {listed(found)}")
    return known[found[0]] if found else None


def _without_kind(word: str, kinds: Collection[str]) -> str:
    kind, slash, name = word.partition("/")
    return name if slash and kind.lower() in kinds else word


def _why_not(service: Service, *, has_pools: bool) -> str:
    if message := service.condition.get("message"):
        return clean(str(message))
    if service.load_balancer_class not in ("", LOAD_BALANCER_CLASS):
        return f"its loadBalancerClass is {clean(service.load_balancer_class)}, and that of kubecarp is {LOAD_BALANCER_CLASS}"
    if not is_unclaimed(service):
        return "it belongs to another load balancer"
    if not has_pools:
        return NO_POOL
    unanswered = "the operator has not answered, and `kubectl carp status` shows whether it runs"
    if service.load_balancer_class:
        return unanswered
    return f"{unanswered}. If you installed it with loadBalancer.classless=false, a Service needs the loadBalancerClass {LOAD_BALANCER_CLASS}"


def _holders(
    groups: Mapping[str, GroupSnapshot], addresses: Iterable[IPv4Address | IPv6Address]
) -> list[str]:
    """A group without members only asks for its addresses, so it counts only if no other group runs with them."""
    wanted = set(addresses)
    found = sorted(
        name
        for name, group in groups.items()
        if wanted.intersection(read_addresses(group.addresses))
    )
    return [name for name in found if groups[name].members] or found
