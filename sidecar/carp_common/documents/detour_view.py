"""The snapshot of the cluster (the "view") that the node agent passes to the detour in a file.

The agent watches the Kubernetes API. The detour has no access to the API, and knows the cluster
only from this file.

The file is in JSON Lines format: a header line, followed by one line for each frontend (a port at
an address of a Service). A pod that starts changes only a few lines, and both programs process only
the changed lines. The file exists only as long as the pod in which both programs run, so the writer
and the reader always have the same version.
"""

import io
import json
import math
import sys
from collections import defaultdict
from enum import IntEnum, StrEnum
from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import Annotated, Any, Literal, NamedTuple

import msgspec

from carp_common.documents.egress import Egress
from carp_common.documents.schema import Document, read
from carp_common.family import Family

VIEW_FILE = "view.json"
STATUS_FILE = "status.json"
"""The file in which the detour reports its status.

The agent copies the status to the CarpNode, the Kubernetes resource for this node.
"""
SLOTS = 512
"""The number of hash buckets ("slots") into which the clients of a spread address are divided.

A spread address is a virtual IP whose connections are shared among several nodes. More slots would
make the shares more equal, but each nftables table would take longer to write.
"""
REWRITE_S = 30.0
"""The agent rewrites even an unchanged file this often, to show that it still watches the pods."""
HEARTBEAT_FILE = "heartbeat"
"""While an address is spread, the agent touches this file every ``HEARTBEAT_S``."""
HEARTBEAT_S = 1.0
API_SERVICE = "default/kubernetes"
"""The Service through which pods reach the API servers."""
PROTOCOLS = {"TCP": 6, "UDP": 17, "SCTP": 132}
FrontendKey = tuple[bytes, int, int]
"""The packed address, the IP protocol number and the port of a frontend."""
_Port = Annotated[int, msgspec.Meta(ge=1, le=0xFFFF)]


class Rank(IntEnum):
    """How much kube-proxy prefers an endpoint. It uses only those of the lowest rank present."""

    SAME_NODE = 0
    SAME_ZONE = 1
    READY = 2
    TERMINATING = 3


class SkipReason(StrEnum):
    """Why the detour does not handle a frontend, and leaves it to kube-proxy."""

    POLICY_LOCAL = "PolicyLocal"
    """The Service has the traffic policy ``Local``."""
    UNKNOWN_ZONE = "UnknownZone"
    PROTOCOL = "Protocol"
    SHARED_PORT = "SharedPort"
    """Several Services use the same address and port."""
    TOO_LARGE = "TooLarge"
    """The view omits the Service's endpoints, because there are too many."""
    NO_OTHER_POD = "NoOtherPod"
    """No endpoint is on a host that answers."""
    UNKNOWN_NODE = "UnknownNode"
    """An endpoint has no ``nodeName``. Only that endpoint is never avoided."""


class Host(NamedTuple):
    """A node of the cluster."""

    name: str
    addresses: tuple[str, ...]
    """The InternalIPs of the node. The detour probes the first one."""
    ready: bool = True
    """False if Kubernetes has lost contact with the node, or its kubelet reports a fault."""


class Endpoint(NamedTuple):
    """A pod to which kube-proxy may send new connections."""

    address: bytes
    port: int
    host: str
    """The name of the pod's node. It is empty for an endpoint outside the cluster."""
    rank: Rank = Rank.READY


class Frontend(NamedTuple):
    """One port at one address of a Service."""

    service: str
    """The Service, as ``namespace/name``."""
    address: bytes
    protocol: int
    port: int
    endpoints: tuple[Endpoint, ...]
    external: bool = True
    """False for a ClusterIP."""
    sources: tuple[IPv4Network | IPv6Network, ...] = ()
    """The networks from which clients may connect. If it is empty, every client may."""
    skip_reason: SkipReason | None = None
    """Why this frontend is left to kube-proxy, or None if the detour handles it."""
    policy_local: bool = False
    """Whether the traffic policy is ``Local``, so that a node uses only its own pods."""
    has_affinity: bool = False
    """Whether the Service has ``sessionAffinity: ClientIP``."""

    @property
    def key(self) -> FrontendKey:
        """What identifies the frontend in a packet: address, protocol and port."""
        return self.address, self.protocol, self.port

    @property
    def is_plain_tcp(self) -> bool:
        """Whether no client loses its pod when another node begins to serve it.

        The nodes pass an open TCP connection to the one that knows it. They cannot do that for a
        UDP flow, or for the session of a client with affinity.
        """
        return self.protocol == PROTOCOLS["TCP"] and not self.has_affinity


class Spread(NamedTuple):
    """The addresses of one CARP group on this node whose connections several nodes share."""

    addresses: tuple[str, ...]
    nodes: tuple[str, ...]
    """The members of the group that the operator allows to serve a share of the clients."""
    tcp_only: tuple[str, ...] = ()
    """Those of the addresses at which only the frontends with ``is_plain_tcp`` are spread."""


class Subnet(NamedTuple):
    """An address of this node, with its prefix length."""

    address: bytes
    prefix_length: int

    def has(self, other: bytes) -> bool:
        """Return whether the packed address ``other`` is in this subnet."""
        if len(other) != len(self.address):
            return False
        differing_bits = int.from_bytes(self.address) ^ int.from_bytes(other)
        host_bits = 8 * len(other) - self.prefix_length
        return not differing_bits >> host_bits


class View(NamedTuple):
    """Everything that the detour of one node needs. It stays valid while the API server is down."""

    node: str
    """The name of this node."""
    hosts: tuple[Host, ...] = ()
    """The nodes of the cluster. The detour probes all of them except its own."""
    frontends: tuple[Frontend, ...] = ()
    addresses: tuple[str, ...] = ()
    """The virtual IPs that kubecarp has assigned to Services."""
    problem: str = ""
    """A message that explains why the view has no frontends. It is empty if nothing is wrong."""
    spread: tuple[Spread, ...] = ()
    subnets: tuple[Subnet, ...] = ()
    """The addresses of this node, without the virtual IPs.

    The detour reads them from the kernel, so they are not in the file.
    """
    reset_after: tuple[tuple[str, float], ...] = ()
    """Each virtual IP whose group sets ``resetAfter``, with the seconds. ``Never`` is infinite."""
    resets_by_default: bool = True
    """False if the detour's own ``resetAfter`` is ``Never``. This is not in the file either."""
    egress: tuple[Egress, ...] = ()
    """The addresses from which pods connect to the outside, those of the oldest Service first."""
    inside: tuple[str, ...] = ()
    """With ``egress``: the addresses of nodes and of users' groups, and the networks of pods."""
    is_followed: bool = True
    """False if the agent's heartbeat has stopped, so that kube-proxy may know the pods better."""
    is_current: bool = True
    """False while the agent knows that it does not get the changes from the API server."""
    draining_families: tuple[Family, ...] = ()
    """The families in which this node takes no new clients.

    The detour finds that out itself (``carp_detour.continuity``), so it is not in the file.
    """

    unknown_nodes: tuple[str, ...] = ()
    """The Services with an endpoint whose node is unknown."""
    known_pods: tuple[str, ...] = ()
    """The addresses of this node's pods, while a pod with egress starts."""
    of_agent: "View | None" = None
    """The whole view, if this one is empty because of the proxy. Not in the file."""

    def reset_limits(self) -> defaultdict[bytes, float | None]:
        """Map any packed address to its ``resetAfter``. None stands for the detour's own time."""
        default = None if self.resets_by_default else math.inf
        limits = {packed(address): limit_s for address, limit_s in self.reset_after}
        return defaultdict(lambda: default, limits)

    def sources(self) -> dict[bytes, str]:
        """Map each virtual IP to the address that this node has in the network of its clients.

        The value is empty if the clients are in the network of the node's InternalIP. That is
        always assumed for spread addresses. A virtual IP that is in no subnet of this node is
        omitted.
        """
        internal_by_family = (
            self.node_addresses(family).get(self.node) for family in self.families()
        )
        internal = {packed(own) for own in internal_by_family if own}
        spread = {packed(address) for group in self.spread for address in group.addresses}
        sources = {}
        for address in map(packed, self.addresses):
            if address in spread:
                sources[address] = ""
                continue
            own_in_subnet = [subnet.address for subnet in self.subnets if subnet.has(address)]
            if not internal.isdisjoint(own_in_subnet):
                sources[address] = ""
            elif own_in_subnet:
                sources[address] = str(ip_address(own_in_subnet[0]))  # Any of them would do.
        return sources

    def pods_on(self, host: str) -> frozenset[bytes]:
        """Return the packed addresses of the endpoints on a node."""
        return frozenset(
            endpoint.address
            for frontend in self.frontends
            for endpoint in frontend.endpoints
            if endpoint.host == host
        )

    def families(self) -> set[Family]:
        """Return the address families of the virtual IPs."""
        return set(map(Family.of, self.addresses))

    def node_addresses(self, family: Family) -> dict[str, str]:
        """Map each node name to its first InternalIP of this family.

        Virtual IPs are skipped, because a kubelet may mistake one for an InternalIP.
        """
        virtual_ips = set(self.addresses)
        candidates = (
            (host.name, address) for host in self.hosts for address in reversed(host.addresses)
        )
        return {
            name: address
            for name, address in candidates
            if Family.of(address) == family and address not in virtual_ips
        }


@lru_cache(2048)  # Each change of the view converts the same nodes and virtual IPs again.
def packed(address: str) -> bytes:
    """Convert an IP address from text to bytes.

    IPv4 bypasses the slow ``ipaddress`` module. A thread may convert thousands of addresses, and
    meanwhile holds the interpreter lock, which delays the thread that detects failed nodes.
    """
    return ip_address(address).packed if ":" in address else bytes(map(int, address.split(".")))


class _Extras(Document):
    """The rare fields of the header, which are an object at its end."""

    egress: tuple[Egress, ...] = ()
    inside: tuple[str, ...] = ()
    current: bool = True
    unplaced: tuple[str, ...] = ()
    known: tuple[str, ...] = ()


class _FrontendLine(Document, rename={"skip_reason": "obstacle"}):
    """A ``Frontend`` with its addresses as text."""

    service: str
    address: str
    protocol: Literal[6, 17, 132]
    port: _Port
    endpoints: list[tuple[str, _Port, str, Rank]]
    external: bool
    sources: list[str]
    skip_reason: SkipReason | None
    policy_local: bool
    has_affinity: bool


def encode(view: View) -> bytes:
    """Return the content of the view file. Further encoded frontends can be appended to it."""
    fields: list[object] = [
        view.node,
        view.hosts,
        view.addresses,
        view.problem,
        [group if group.tcp_only else group[:2] for group in view.spread],
        *view.reset_after,
    ]
    extras = _Extras(view.egress, view.inside, view.is_current, view.unknown_nodes, view.known_pods)
    if extras != _Extras():
        fields.append(msgspec.structs.asdict(extras))
    header = json.dumps(fields, separators=(",", ":")).encode()
    return b"".join([header, b"\n", *map(encode_frontend, view.frontends)])


def encode_frontend(frontend: Frontend) -> bytes:
    """Return the line of the view file for one frontend."""
    endpoints = [(str(ip_address(address)), *rest) for address, *rest in frontend.endpoints]
    as_text: dict[str, Any] = {
        "address": str(ip_address(frontend.address)),
        "sources": list(map(str, frontend.sources)),
        "endpoints": endpoints,
    }
    return msgspec.json.encode(_FrontendLine(**frontend._asdict() | as_text)) + b"\n"


def decode_untrusted(data: bytes, known: dict[int, Frontend] | None = None) -> View:
    """Parse the content of the view file. Raises ValueError if it is malformed.

    ``known`` is a cache of parsed lines, which this function updates. If you pass the same
    dictionary each time, only new lines are parsed.
    """
    cache = {} if known is None else known
    try:
        lines = io.BytesIO(data)
        node, hosts, addresses, problem, groups, *limits = json.loads(lines.readline())
        extras = read(_Extras, limits.pop() if limits and isinstance(limits[-1], dict) else {})
        spread = tuple(
            group._replace(nodes=tuple(map(sys.intern, group.nodes)))
            for group in msgspec.convert(groups, list[Spread])
        )
        # The cache key is the hash, because the lines themselves would need much memory.
        # A collision is unlikely, since Python's hash has 64 bits and a random key.
        entries = [
            (hash(line), cache.get(hash(line)) or _frontend_untrusted(line)) for line in lines
        ]
        cache.clear()
        cache.update(entries)
        frontends = tuple(frontend for _, frontend in entries)
        reset_after = tuple((str(ip_address(text)), float(limit_s)) for text, limit_s in limits)
        return View(
            node,
            msgspec.convert(hosts, tuple[Host, ...]),
            frontends,
            tuple(addresses),
            problem,
            spread,
            reset_after=reset_after,
            egress=tuple(entry.checked() for entry in extras.egress),
            inside=extras.inside,
            is_current=extras.current,
            unknown_nodes=extras.unplaced,
            known_pods=tuple(str(ip_address(text)) for text in extras.known),
        )
    except (TypeError, KeyError, OverflowError, RecursionError) as error:
        raise ValueError(str(error)) from error


def _frontend_untrusted(text: bytes) -> Frontend:
    line = msgspec.json.decode(text, type=_FrontendLine)
    address = ip_address(line.address)
    same_family = type(address)
    sources = tuple(map(ip_network, line.sources))
    if any(source.version != address.version for source in sources):
        raise ValueError(f"the source ranges do not fit {address}")
    endpoints = tuple(
        Endpoint(same_family(pod).packed, _shared_port(port), sys.intern(host), rank)
        for pod, port, host, rank in line.endpoints
    )
    parsed: dict[str, Any] = {"address": address.packed, "sources": sources, "endpoints": endpoints}
    return Frontend(**msgspec.structs.asdict(line) | parsed)


@lru_cache
def _shared_port(port: int) -> int:
    """Return one int object for all endpoints with the same port, which saves memory."""
    return port
