"""What the operator, the agent and the detour tell each other about egress.

``carp_detour.egress`` explains the feature, and ``carp_operator.egress`` the way of these values.
"""

import json
from enum import StrEnum
from functools import lru_cache
from ipaddress import ip_address, ip_network
from typing import NamedTuple

import msgspec

from carp_common.documents.schema import PARSE_ERRORS, Document

EGRESS_ANNOTATION = "kubecarp.io/egress"
EGRESS_DESTINATIONS_ANNOTATION = "kubecarp.io/egress-destinations"
MAX_DESTINATIONS = 64
EGRESS_CONDITION = "kubecarp.io/Egress"
GRANT_CONDITION = "kubecarp.io/EgressAccepted"
"""The condition of a Service whose message is its ``Grant``."""
NO_ADDRESS = "0.0.0.0", "::"
"""What ``Egress.address`` is for a family in which the Service has no address."""


class EgressReason(StrEnum):
    """The reasons in the condition kubecarp.io/Egress of a Service, the most urgent fault first."""

    TRANSLATED = "Translated"
    """Every ready node with a pod of the Service translates it, and gets its replies."""
    INVALID_REQUEST = "InvalidRequest"
    """An annotation is malformed. If egress was on, it continues with the last valid annotations,
    and otherwise it stays off. Or the Service is not of type LoadBalancer, or has its own proxy.

    Remedy: Correct what the message names.
    """
    NO_SELECTOR = "NoSelector"
    """The Service has no selector, so its endpoints could be the pods of any namespace.

    Remedy: Set ``spec.selector``.
    """
    UNSUPPORTED = "Unsupported"
    """A node uses Cilium or IPVS, or lacks a kernel option, and refuses the connections of its
    pods. Or it runs no detour, or may not read its pods, so that they can leave with its address.

    Remedy: Correct what the message names, or run the pods on other nodes.
    """
    NO_REPLIES = "NoReplies"
    """The probes of a node have not come back for 10 s, so it refuses the connections of its pods.
    Or another host has the address.

    Remedy: Let switches, routers and firewalls pass the nodes' packets with any source address.
    """
    OTHER_INTERFACE = "OtherInterface"
    """A node routes a destination through an interface that is not in the address's network, and
    refuses the connections to it.

    Remedy: Use an address of that interface's network, or set ``kubecarp.io/egress-destinations``.
    """
    NO_FREE_PORTS = "NoFreePorts"
    """The address has no block left for a node, which then refuses the connections of its pods. Or
    a node has nearly used up its ports.

    Remedy: Let the pods reuse their connections, or divide them among several addresses.
    """
    HOST_NETWORK = "HostNetwork"
    """A pod has ``hostNetwork``, so its packets cannot be told from those of its node.

    Remedy: Remove ``hostNetwork``, or change the selector.
    """
    POD_CLAIMED = "PodClaimed"
    """A pod leaves with the address of an older Service.

    Remedy: Remove the annotation from one of the Services, or change a selector.
    """
    PENDING = "Pending"
    """The Service waits for its address, or a node for its ports or its first probe. New
    connections wait for 10 s, and are then refused. Or the report of a node may be outdated."""
    NO_PODS = "NoPods"
    """The Service selects no pod on a ready node."""


class Block(NamedTuple):
    """The source ports from ``first`` to ``last``, which only this node uses at an address."""

    node: str
    first: int
    last: int
    is_draining: bool = False
    """Whether the node gives the block back once its connections have ended."""

    @property
    def size(self) -> int:
        """The number of ports."""
        return self.last - self.first + 1

    @property
    def ports(self) -> str:
        """The range as text."""
        return f"{self.first}-{self.last}"


class _GrantMessage(Document, omit_defaults=True):
    """A ``Grant`` as JSON. Services store this message, so its format cannot change."""

    destinations: tuple[str, ...]
    ports: dict[str, str]
    """The oldest block of each node."""
    more_ports: dict[str, list[str]] = msgspec.field(default_factory=dict)
    """The other blocks."""
    draining: tuple[str, ...] = ()
    inside: tuple[str, ...] = ()


class Grant(NamedTuple):
    """The egress settings of a Service that the operator has accepted, and its blocks."""

    destinations: tuple[str, ...] = ()
    """The networks to which egress is limited. It is empty if there is no limit."""
    blocks: tuple[Block, ...] = ()
    inside: tuple[str, ...] = ()
    """The addresses that nodes have besides their InternalIPs."""

    def encode(self) -> str:
        """Return the message of the condition."""
        by_node: dict[str, list[str]] = {}
        for block in self.blocks:
            by_node.setdefault(block.node, []).append(block.ports)
        message = _GrantMessage(
            destinations=self.destinations,
            ports={node: ports[0] for node, ports in by_node.items()},
            more_ports={node: ports[1:] for node, ports in by_node.items() if ports[1:]},
            draining=tuple(sorted(block.ports for block in self.blocks if block.is_draining)),
            inside=self.inside,
        )
        return json.dumps(msgspec.to_builtins(message))

    @classmethod
    def decode_untrusted(cls, message: str) -> "Grant | None":
        """Parse the message of the condition. Return None if it is empty or malformed."""
        try:
            stored = msgspec.json.decode(message, type=_GrantMessage)
            blocks = []
            for node, oldest in stored.ports.items():
                for text in (oldest, *stored.more_ports.get(node, ())):
                    first, last = map(int, text.split("-"))
                    blocks.append(_checked(Block(node, first, last, text in stored.draining)))
            return cls(
                tuple(str(ip_network(text)) for text in stored.destinations),
                tuple(blocks),
                tuple(str(ip_address(text)) for text in stored.inside),
            )
        except PARSE_ERRORS:
            return None


class Egress(NamedTuple):
    """One address family of one Service with egress, in the view of one node."""

    service: str
    """The Service, as ``namespace/name``."""
    address: str
    blocks: tuple[Block, ...]
    pods: tuple[str, ...]
    """The addresses of the Service's pods on this node, in the family of ``address``."""
    nodes: tuple[str, ...]
    """All nodes that have pods of the Service."""
    destinations: tuple[str, ...]
    """The networks in the family of ``address`` to which the pods connect from it."""
    service_ports: tuple[int, ...] = ()
    """The ports of all Services at the address, which no block may use."""
    is_starting: bool = False
    """Whether this node has a pod of the Service whose address is not known yet."""
    problem: str = ""
    """Why the agent cannot know that."""

    @property
    def has_address(self) -> bool:
        """Whether the Service has an address in this family."""
        return self.address not in NO_ADDRESS

    def checked(self) -> "Egress":
        """Return the entry with canonical addresses. Raises ValueError if a value is invalid."""
        address = ip_address(self.address)
        return self._replace(
            address=str(address),
            blocks=tuple(map(_checked, self.blocks)),
            pods=tuple(str(type(address)(pod)) for pod in self.pods),
        )


@lru_cache(4096)  # The detour parses all blocks again whenever a pod changes, and shares them.
def _checked(block: Block) -> Block:
    if not 0 < block.first <= block.last <= 0xFFFF:
        raise ValueError("a block is not a range of ports")
    return block
