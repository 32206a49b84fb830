"""Computes the labels that show which Node currently has each virtual address.

The labels follow the master in the status of each CarpGroup.
"""

from collections import defaultdict
from collections.abc import Iterable

from carp_operator.api.group import CarpGroup
from carp_operator.api.names import address_label
from carp_operator.api.node import Node


def label_changes(
    groups: Iterable[CarpGroup], nodes: Iterable[Node]
) -> list[tuple[str, dict[str, str | None]]]:
    """Return pairs of a Node's name and a merge patch for its labels.

    Removals come first, so that no label is ever on two Nodes.
    """
    desired: defaultdict[str, set[str]] = defaultdict(set)
    for group in groups:
        if group.status.master:
            desired[group.status.master.node].update(map(address_label, group.accepted_addresses))
    removals: list[tuple[str, dict[str, str | None]]] = []
    additions: list[tuple[str, dict[str, str | None]]] = []
    for node in nodes:
        if stale := node.address_labels.keys() - desired[node.name]:
            removals.append((node.name, dict.fromkeys(stale)))
        missing = [
            label for label in desired[node.name] if node.address_labels.get(label) != "true"
        ]
        if missing:
            additions.append((node.name, dict.fromkeys(missing, "true")))
    return removals + additions
