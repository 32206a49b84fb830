"""What the decisions are made from, and the words they are made in."""

__all__ = ["Changes", "KeyRing", "Member", "Refusal", "World", "key_number"]

from collections.abc import Mapping
from dataclasses import dataclass, field
from typing import Any

from carp_operator.api.control_plane import ControlPlane
from carp_operator.api.group import CarpGroup
from carp_operator.api.node import CarpNode, Interface, Node
from carp_operator.api.pool import CarpPool
from carp_operator.api.reasons import Reason
from carp_operator.api.service import Service

from .node_ports import NodePortUsage
from .stored import AlteredWrite


@dataclass(frozen=True, slots=True)
class Refusal:
    """A "no" with its reason: a word for programs and a sentence that says what to do."""

    reason: Reason
    message: str


@dataclass(frozen=True, slots=True, kw_only=True)
class Member:
    """A node that runs a group."""

    node: str
    advskew: int = 0
    demotion: int = 0
    interface: Interface | None = None
    """The interface it would run on, if the node has reported one."""

    @property
    def priority(self) -> int:
        return 255 - self.advskew


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyRing:
    """The keys of a group, by their name in the Secret. One signs, and the others are accepted."""

    sign: str
    keys: Mapping[str, bytes] = field(repr=False)
    rotated_for: str = ""
    """The request that made the newest key."""
    owner: str = ""
    """uid of the group it belongs to: a ring of an earlier group of the same name is none."""
    version: str = field(default="", compare=False)
    """resourceVersion of its Secret. It changes if a person edits a key."""

    @property
    def accept(self) -> tuple[str, ...]:
        return tuple(sorted(name for name in self.keys if name != self.sign))

    @property
    def is_usable(self) -> bool:
        """It has the key that should sign."""
        return self.sign in self.keys

    @property
    def newest(self) -> str:
        return max(self.keys, key=key_number)


def key_number(name: str) -> int:
    """The number in ``key-3``; 0 for a name that the operator has not given."""
    number = name.removeprefix("key-")
    return int(number) if number.isascii() and number.isdigit() else 0


@dataclass(slots=True)
class World:
    """Everything the operator has seen, by name."""

    groups: dict[str, CarpGroup] = field(default_factory=dict)
    terminating: set[str] = field(default_factory=set)
    """Groups that are deleted, but whose names stay taken until their finalizers are gone."""
    nodes: dict[str, Node] = field(default_factory=dict)
    carp_nodes: dict[str, CarpNode] = field(default_factory=dict)
    rings: dict[str, KeyRing] = field(default_factory=dict)
    """By group."""
    secrets: dict[str, Mapping[str, bytes]] = field(default_factory=dict)
    """Other Secrets of the operator's namespace, of which users' groups may name one."""
    unreadable_nodes: set[str] = field(default_factory=set)
    """Nodes whose CarpNode cannot be read. The operator does not write it, so that what runs there goes on."""
    altered_entries: dict[str, dict[str, AlteredWrite]] = field(default_factory=dict)
    """By node and group: entries that the API server did not store as they were sent."""
    altered_statuses: dict[str, AlteredWrite] = field(default_factory=dict)
    """The same of the statuses of groups."""
    services: dict[str, Service] = field(default_factory=dict)
    """Those of type LoadBalancer, by namespace/name."""
    namespaces: dict[str, Mapping[str, str]] = field(default_factory=dict)
    """Labels by name."""
    pools: dict[str, CarpPool] = field(default_factory=dict)
    api_servers: tuple[str, ...] = ()
    """Their addresses. A Service that got one of them would stop the cluster, and this operator with it."""
    first_vhid: int = 1
    last_vhid: int = 255
    unserved: dict[str, Mapping[str, Any]] = field(default_factory=dict)
    """The condition kubecarp.io/Unserved of each Service that has it, by namespace/name."""
    control_plane: ControlPlane = field(default_factory=ControlPlane)
    node_ports: NodePortUsage = field(default_factory=NodePortUsage)
    """Derived from ``services``, once for all groups."""

    def entry(self, group: CarpGroup, node: str) -> Mapping[str, Any] | None:
        """What the node's CarpNode holds of the group; what is left of an earlier group of its name is not of it."""
        carp_node = self.carp_nodes.get(node)
        entry = carp_node.spec_groups.get(group.name) if carp_node else None
        return entry if entry is not None and self._has_run(group) else None

    def entries(self, group: CarpGroup) -> dict[str, Mapping[str, Any]]:
        """The same of every node there is."""
        if not self._has_run(group):
            return {}
        found = (
            (name, one.spec_groups.get(group.name))
            for name, one in self.carp_nodes.items()
            if name in self.nodes
        )
        return {name: entry for name, entry in found if entry is not None}

    def _has_run(self, group: CarpGroup) -> bool:
        """Its status says so, or its key ring: that is written before anything runs.

        A group that the operator has made again goes on with the VHID and the members of the one that a user deleted.
        """
        ring = self.rings.get(group.name)
        return (
            group.is_ours
            or group.status.vhid is not None
            or (ring is not None and ring.owner == group.uid)
        )


@dataclass(slots=True)
class Changes:
    """What became different in the world since the last plan."""

    groups: set[str] = field(default_factory=set)
    """Their spec or their user's Secret, or they are gone."""
    reports: set[str] = field(default_factory=set)
    """Groups of which a node reported something new, or whose key ring was written."""
    statuses: set[str] = field(default_factory=set)
    """Groups whose status was written, by this operator or another."""
    nodes: set[str] = field(default_factory=set)
    """Nodes that came, went, or became another kind of candidate."""
    written: set[str] = field(default_factory=set)
    """CarpNodes whose spec was changed, by this operator or another writer."""
    services: bool = False
    """A Service, a namespace or a pool changed."""

    def __bool__(self) -> bool:
        return bool(self.groups or self.reports or self.statuses or self.nodes or self.written)

    @property
    def concern_services(self) -> bool:
        """Whether the addresses of Services may depend on it."""
        return bool(self.services or self.groups or self.statuses or self.nodes)

    def add(self, others: "Changes") -> None:
        self.groups |= others.groups
        self.reports |= others.reports
        self.statuses |= others.statuses
        self.nodes |= others.nodes
        self.written |= others.written
        self.services |= others.services
