"""Which members of a group may get a share of its spread addresses. The agents choose among them, because they know the pods."""

__all__ = ["spread_status"]

from collections.abc import Iterable, Mapping
from typing import Any

from carp_operator.api.group import CarpGroup, read_addresses
from carp_operator.api.node import Interface, Node

from .decision import Decision


def spread_status(
    group: CarpGroup,
    decision: Decision,
    demotions: Mapping[str, int],
    master: str,
    nodes: Mapping[str, Node],
) -> dict[str, Any]:
    """The field ``spread`` of the status, if the group runs with a spread address. ``demotions``: those of the fittest ready members.

    The nodes stay while there is no master, so that the next one needs no operator to go on.
    """
    entry = next(iter(decision.entries.values()))
    addresses = group.spread.intersection(read_addresses(entry["addresses"]))
    if not addresses:
        return {}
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
    return {"spread": {"addresses": sorted(map(str, addresses)), "nodes": sorted(chosen)}}


def _has_internal_ips(interface: Interface | None, node: Node, versions: Iterable[int]) -> bool:
    """The master passes packets on to the first InternalIP of their IP version. They have to arrive where those of clients do."""
    internal = read_addresses(node.addresses)
    firsts = {
        next((address for address in internal if address.version == version), None)
        for version in versions
    } - {None}
    return bool(interface and firsts and firsts <= {address.ip for address in interface.addresses})
