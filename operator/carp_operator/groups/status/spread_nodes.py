"""Determines which members of a group may serve a share of its spread addresses.

The operator lists the eligible nodes in the group's status. The master then chooses among those
nodes, because it knows where the Service's pods are.
"""

from collections.abc import Iterable, Mapping

from carp_common.objects.group import NO_SPREAD, GroupSpread
from carp_operator.api.group import CarpGroup, read_addresses
from carp_operator.api.node import Interface, Node
from carp_operator.groups.plan.decision import Decision


def spread_status(
    group: CarpGroup,
    decision: Decision,
    demotions: Mapping[str, int],
    master: str,
    nodes: Mapping[str, Node],
) -> GroupSpread:
    """Return ``status.spread``, which is ``NO_SPREAD`` if the group runs with no spread address.

    ``demotions`` holds the demotion of each of the healthiest ready members. The nodes stay listed
    while there is no master, so that the next master can spread the address without the operator.
    """
    entry = next(iter(decision.entries.values()))
    addresses = group.spread.intersection(read_addresses(entry["addresses"]))
    if not addresses:
        return NO_SPREAD
    versions = {address.version for address in addresses}
    reachable = {
        name
        for name, member in decision.members.items()
        if _has_internal_ips(member.interface, nodes[name], versions)
    }
    if entry.get("network") or (master in decision.members and master not in reachable):
        reachable = set()
    lowest = min(demotions.values(), default=0)
    chosen = [name for name in reachable if demotions.get(name) == lowest]
    return GroupSpread(
        addresses=tuple(sorted(map(str, addresses - group.tcp_only))),
        tcp_addresses=tuple(sorted(map(str, addresses & group.tcp_only))),
        nodes=tuple(sorted(chosen)),
    )


def _has_internal_ips(interface: Interface | None, node: Node, versions: Iterable[int]) -> bool:
    """Return whether the node's first InternalIP of each IP version is on this interface.

    The master forwards packets to that address, and they have to arrive on the same interface as
    the packets of clients.
    """
    internal = read_addresses(node.addresses)
    first_ips = {
        next((address for address in internal if address.version == version), None)
        for version in versions
    } - {None}
    return bool(
        interface and first_ips and first_ips <= {address.ip for address in interface.addresses}
    )
