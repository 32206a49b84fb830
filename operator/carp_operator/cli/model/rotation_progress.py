"""Works out how far the key rotation of a group has got. No IO.

A group's entry in a CarpNode names the key that signs the group's CARP packets, and the other keys
that are accepted. The CarpNode's status says which version of the entry the node has applied. This
module sees only the names of keys, which are numbered in the order of their creation.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from enum import IntEnum

from carp_common.documents.group_entry import GroupEntry
from carp_operator.api.node import CarpNode
from carp_operator.groups.world import key_number


class Phase(IntEnum):
    """The phases in the life of one signing key, in this order.

    A rotation involves two keys. It begins with ``ACCEPT`` of the old key, and continues with
    ``SEND`` and ``SETTLED`` of the new key.
    """

    SEND = 0
    """The key signs, and the previous key is still accepted."""
    SETTLED = 1
    """The key is the only one."""
    ACCEPT = 2
    """The key still signs, but a newer key is already accepted."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Rotation:
    """The most advanced stage that any node has been given, and the nodes that lag behind it.

    A stage is a signing key together with its phase.
    """

    signing: str
    """The name of the key that signs."""
    phase: Phase
    nodes: tuple[str, ...]
    waiting: Mapping[str, str]
    """The nodes that lag behind, each with the reason. An unknown reason is empty."""

    @property
    def settled(self) -> bool:
        return self.phase is Phase.SETTLED and not self.waiting


def read_rotation(group: str, carp_nodes: Mapping[str, CarpNode]) -> Rotation | None:
    """Return the state of the group's keys, or None if no node runs the group."""
    entries = {
        name: node.spec_groups[group]
        for name, node in sorted(carp_nodes.items())
        if group in node.spec_groups
    }
    if not entries:
        return None
    stages = {name: _stage(entry) for name, entry in entries.items()}
    newest = max(stages.values())
    waiting = {
        name: _delay_reason(carp_nodes[name], group)
        for name, entry in entries.items()
        if stages[name] != newest or not _runs_entry(carp_nodes[name], group, entry)
    }
    signing = next(
        entry["authentication"]["sign"] for name, entry in entries.items() if stages[name] == newest
    )
    return Rotation(signing=signing, phase=newest[1], nodes=tuple(entries), waiting=waiting)


def _stage(entry: GroupEntry) -> tuple[int, Phase]:
    """Return the signing key's number and its phase. A later stage compares as greater."""
    authentication = entry["authentication"]
    signing = key_number(authentication["sign"])
    accepted = [key_number(name) for name in authentication.get("accept") or ()]
    if not accepted:
        return signing, Phase.SETTLED
    return signing, Phase.ACCEPT if max(accepted) > signing else Phase.SEND


def _runs_entry(carp_node: CarpNode, group: str, entry: GroupEntry) -> bool:
    report = carp_node.groups.get(group)
    return report is not None and report.version == entry.get("version")


def _delay_reason(carp_node: CarpNode, group: str) -> str:
    """Return why the node may be lagging behind, or an empty string if we do not know."""
    if problem := carp_node.problem_of(group):
        return problem
    if not carp_node.reported:
        return "no agent reports from it"
    return "" if carp_node.sidecar_running else "its sidecar does not run"
