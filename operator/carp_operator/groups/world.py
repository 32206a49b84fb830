"""The input of the planners: a snapshot of the cluster, and what has changed in it.

The module also defines the small value types that the other modules of this package share.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field

from carp_common.documents.group_entry import GroupEntry
from carp_common.objects import k8s
from carp_operator.api.control_plane import ControlPlane
from carp_operator.api.group import CarpGroup
from carp_operator.api.node import CarpNode, Interface, Node
from carp_operator.api.pool import CarpPool
from carp_operator.api.reasons import Reason
from carp_operator.api.refused_writes import WriteTarget
from carp_operator.api.service import Service
from carp_operator.groups.node_ports import NodePortUsage
from carp_operator.groups.stored import AlteredWrite


@dataclass(frozen=True, slots=True)
class Refusal:
    """Why a group cannot run as its spec says.

    It has a reason code for programs, and a message that tells the user what to do.
    """

    reason: Reason
    message: str


@dataclass(frozen=True, slots=True, kw_only=True)
class PlannedMember:
    """A node that runs a group."""

    node: str
    advskew: int = 0
    """The member's rank in the CARP election, from 0 to 255. The lowest wins."""
    demotion: int = 0
    """A penalty, for example for a cordoned node. The election compares the demotions first, and
    the ranks only if the demotions are equal."""
    interface: Interface | None = None
    """The interface that the group uses on this node, if the node has reported one."""
    tier: int | None = None
    """Its tier in ``preferredNodes`` (see ``preference.py``), or None if it is not preferred."""

    @property
    def priority(self) -> int:
        """The rank as users write it, where the highest wins."""
        return 255 - self.advskew


@dataclass(frozen=True, slots=True, kw_only=True)
class KeyRing:
    """The keys with which a group authenticates its adverts, by their names in its Secret."""

    sign: str
    """The name of the key that signs. The other keys are only accepted."""
    keys: Mapping[str, bytes] = field(repr=False)
    rotated_for: str = ""
    """The value of the group's annotation ``kubecarp.io/rotate-key`` when the newest key was
    created. A user requests a rotation by changing that annotation."""
    owner: str = ""
    """The UID of the group, or "" after a restore. A ring left by a deleted group of the same name
    is not used."""
    version: str = field(default="", compare=False)
    """The resourceVersion of the Secret. It also changes if a person edits a key."""

    @property
    def accept(self) -> tuple[str, ...]:
        """The names of the keys that are accepted but do not sign."""
        return tuple(sorted(name for name in self.keys if name != self.sign))

    @property
    def is_usable(self) -> bool:
        """Whether the ring contains the key that should sign."""
        return self.sign in self.keys

    @property
    def newest(self) -> str:
        """The name of the key that was added last."""
        return max(self.keys, key=key_number)


def key_number(name: str) -> int:
    """Return the number in a name such as ``key-3``, or 0 for a name of another form."""
    number = name.removeprefix("key-")
    return int(number) if number.isascii() and number.isdigit() else 0


@dataclass(slots=True)
class World:
    """A snapshot of all objects that the operator watches. The mappings are keyed by name."""

    groups: dict[str, CarpGroup] = field(default_factory=dict)
    terminating: set[str] = field(default_factory=set)
    """Groups that are deleted, but whose names stay taken until their finalizers are gone."""
    nodes: dict[str, Node] = field(default_factory=dict)
    carp_nodes: dict[str, CarpNode] = field(default_factory=dict)
    rings: dict[str, KeyRing] = field(default_factory=dict)
    """The key rings, by the name of their group."""
    secrets: dict[str, Mapping[str, bytes]] = field(default_factory=dict)
    """The other Secrets in the operator's namespace. A group may take its key from one of them."""
    unreadable_nodes: set[str] = field(default_factory=set)
    """The nodes whose CarpNode cannot be parsed. The operator does not write to those CarpNodes, so
    that their groups keep running."""
    altered_entries: dict[str, dict[str, AlteredWrite]] = field(default_factory=dict)
    """By node and group: entries that the API server did not store as they were sent."""
    altered_statuses: dict[str, AlteredWrite] = field(default_factory=dict)
    """By group: statuses that the API server did not store as they were sent."""
    services: dict[str, Service] = field(default_factory=dict)
    """The Services that matter for address assignment, by namespace/name."""
    namespaces: dict[str, Mapping[str, str]] = field(default_factory=dict)
    """The labels of each namespace."""
    pools: dict[str, CarpPool] = field(default_factory=dict)
    api_servers: tuple[str, ...] = ()
    """The addresses of the API servers. Giving one of them to a Service would cut off the API
    server, and so stop this operator too."""
    first_vhid: int = 1
    last_vhid: int = 255
    unserved: dict[str, k8s.Condition] = field(default_factory=dict)
    """The stored condition ``kubecarp.io/Unserved`` of each Service, by namespace/name. A Service
    has that condition only while its clients get no answer."""
    control_plane: ControlPlane = field(default_factory=ControlPlane)
    node_ports: NodePortUsage = field(default_factory=NodePortUsage)
    cilium_replaces_kube_proxy: bool = False
    """Derived from ``services``, once for all groups."""
    drops_omissions: bool = False
    """True if the API server did not store ``spec.omitMasterOf``, because its CRD is older."""
    refused: dict[WriteTarget, str] = field(default_factory=dict)
    """The writes that the API server refuses for good, each with the server's reason."""

    def entry(self, group: CarpGroup, node: str) -> GroupEntry | None:
        """Return the group's entry in the CarpNode of this node, or None if there is none.

        An entry that is left over from a deleted group of the same name is ignored.
        """
        carp_node = self.carp_nodes.get(node)
        entry = carp_node.spec_groups.get(group.name) if carp_node else None
        return entry if entry is not None and self._owns_entries(group) else None

    def entries(self, group: CarpGroup) -> dict[str, GroupEntry]:
        """Return the group's entries on all existing nodes, by node."""
        if not self._owns_entries(group):
            return {}
        return {
            name: carp_node.spec_groups[group.name]
            for name, carp_node in self.carp_nodes.items()
            if group.name in carp_node.spec_groups and name in self.nodes
        }

    def _owns_entries(self, group: CarpGroup) -> bool:
        """Return whether existing entries with the group's name belong to this group.

        They do if the group has a VHID in its status, or a key ring, which is written before any
        entry. They also do if the operator has generated the group for Services (``is_ours``). If a
        user deletes such a group, the operator recreates it, and the new group continues with the
        same VHID and members.
        """
        ring = self.rings.get(group.name)
        return (
            group.is_ours
            or group.status.vhid is not None
            or (ring is not None and ring.owner == group.uid)
        )


@dataclass(slots=True)
class Changes:
    """What has changed in the ``World`` since the last plan."""

    groups: set[str] = field(default_factory=set)
    """Groups that were deleted, or whose spec or user-supplied Secret has changed."""
    reports: set[str] = field(default_factory=set)
    """Groups about which a node has reported something new, or whose key ring was written."""
    statuses: set[str] = field(default_factory=set)
    """Groups whose status was written, by this operator or another."""
    nodes: set[str] = field(default_factory=set)
    """Nodes that were added or removed, or changed in a way that can affect membership."""
    written: set[str] = field(default_factory=set)
    """The names of the CarpNodes whose spec was written, by this operator or another writer."""
    services: bool = False
    """True if a Service, a namespace or a pool has changed."""

    def __bool__(self) -> bool:
        return bool(self.groups or self.reports or self.statuses or self.nodes or self.written)

    @property
    def concern_services(self) -> bool:
        """Whether the changes can affect the addresses of Services."""
        return bool(self.services or self.groups or self.statuses or self.nodes)

    def add(self, others: "Changes") -> None:
        """Merge other changes into these."""
        self.groups |= others.groups
        self.reports |= others.reports
        self.statuses |= others.statuses
        self.nodes |= others.nodes
        self.written |= others.written
        self.services |= others.services
