"""Which Nodes get or lose the label of a virtual address. The labels follow the statuses of the groups. No IO."""

__all__ = ["label_changes"]

from collections import defaultdict
from collections.abc import Iterable

from carp_operator.api.group import CarpGroup
from carp_operator.api.names import address_label
from carp_operator.api.node import Node


def label_changes(
    groups: Iterable[CarpGroup], nodes: Iterable[Node]
) -> list[tuple[str, dict[str, str | None]]]:
    """A merge patch for the labels of each Node that needs one. Removals come first, so that no label is on two nodes."""
    wanted: defaultdict[str, set[str]] = defaultdict(set)
    for group in groups:
        if group.status.master:
            wanted[group.status.master.node].update(map(address_label, group.status.addresses))
    removals: list[tuple[str, dict[str, str | None]]] = []
    additions: list[tuple[str, dict[str, str | None]]] = []
    for node in nodes:
        if stale := node.address_labels.keys() - wanted[node.name]:
            removals.append((node.name, dict.fromkeys(stale)))
        if missing := [
            label for label in wanted[node.name] if node.address_labels.get(label) != "true"
        ]:
            additions.append((node.name, dict.fromkeys(missing, "true")))
    return removals + additions
