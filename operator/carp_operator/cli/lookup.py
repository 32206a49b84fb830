"""Which group a user means by a name, an address or a Service."""

__all__ = ["find_group"]

from collections.abc import Iterable, Mapping
from ipaddress import IPv4Address, IPv6Address

from carp_operator.api.errors import OperatorError
from carp_operator.api.group import read_addresses

from .cluster import Cluster
from .snapshot import GroupSeen
from .text import clean, listed, unknown


def find_group(cluster: Cluster, word: str) -> str:
    """The name of the one group that the word stands for. The name of a group comes first. Raises OperatorError."""
    groups = cluster.groups()
    if word in groups:
        return word
    if addresses := read_addresses([word]):
        return _only(word, _holders(groups, addresses), f"no CarpGroup has the address {clean(word)}")
    services = {one.key: one for one in cluster.services() if word in (one.name, one.key)}
    if len(services) > 1:
        raise OperatorError(f"several Services have the name {word}; name one of {listed(sorted(services))}")
    if services:
        key, service = services.popitem()
        none = f"Service {key} has no address of a CarpGroup; `kubectl carp status` says more"
        return _only(word, _holders(groups, service.addresses), none)
    if "/" in word:
        raise OperatorError(f"there is no CarpGroup {clean(word)}; no Service of type LoadBalancer that you may list has that name either")
    raise OperatorError(unknown("CarpGroup", word, list(groups)))


def _holders(groups: Mapping[str, GroupSeen], addresses: Iterable[IPv4Address | IPv6Address]) -> list[str]:
    """A group without members only asks for its addresses, so it counts only if no other group runs with them."""
    wanted = set(addresses)
    found = sorted(name for name, group in groups.items() if wanted.intersection(read_addresses(group.addresses)))
    return [name for name in found if groups[name].members] or found


def _only(word: str, names: list[str], none: str) -> str:
    if len(names) != 1:
        raise OperatorError(f"several CarpGroups match {clean(word)}; name one of {listed(names)}" if names else none)
    return names[0]
