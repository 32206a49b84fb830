"""What the agent knows of the cluster, and the file in which it hands that to the detour.

The file is JSON lines: a head, and a line for each frontend. A pod that starts changes few lines, and both sides work only on those.
It lives only as long as the pod, so writer and reader always have the same version.
"""

__all__ = [
    "API_SERVICE",
    "PROTOCOLS",
    "REWRITE_S",
    "SLOTS",
    "STATUS_FILE",
    "VIEW_FILE",
    "Endpoint",
    "Frontend",
    "FrontendKey",
    "Host",
    "Rank",
    "SkipReason",
    "Spread",
    "Subnet",
    "View",
    "address_length",
    "decode_untrusted",
    "encode",
    "encode_frontend",
    "packed",
]

import io
import json
import sys
from enum import IntEnum, StrEnum
from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, ip_address, ip_network
from typing import Any, NamedTuple

VIEW_FILE = "view.json"
STATUS_FILE = "status.json"
"""The detour answers in this file, whose content the agent passes on to the status of the CarpNode."""
SLOTS = 512
"""Of a spread address. With more of them the shares would be more equal, but each table would take longer to write."""
REWRITE_S = 30.0
"""The agent writes the file also without a change, to show that it still follows the pods."""
API_SERVICE = "default/kubernetes"
"""The Service through which pods reach the API servers."""
PROTOCOLS = {"TCP": 6, "UDP": 17, "SCTP": 132}
FrontendKey = tuple[bytes, int, int]


class Rank(IntEnum):
    """kube-proxy chooses among the endpoints of the lowest rank that a frontend has."""

    SAME_NODE = 0
    SAME_ZONE = 1
    READY = 2
    TERMINATING = 3


class SkipReason(StrEnum):
    """Why a frontend is left to kube-proxy."""

    POLICY_LOCAL = "PolicyLocal"
    SESSION_AFFINITY = "SessionAffinity"
    UNKNOWN_ZONE = "UnknownZone"
    PROTOCOL = "Protocol"
    SHARED_PORT = "SharedPort"
    TOO_LARGE = "TooLarge"
    NO_OTHER_POD = "NoOtherPod"


class Host(NamedTuple):
    """A node of the cluster."""

    name: str
    addresses: tuple[str, ...]
    """Its InternalIPs. The first one is probed."""
    ready: bool = True
    """False if Kubernetes has lost contact with it, or its kubelet reports a fault."""


class Endpoint(NamedTuple):
    """A pod to which kube-proxy may send new connections."""

    address: bytes
    port: int
    host: str
    """Empty if it is outside the cluster."""
    rank: Rank = Rank.READY


class Frontend(NamedTuple):
    """One port at one address of a Service."""

    service: str
    """namespace/name"""
    address: bytes
    protocol: int
    port: int
    endpoints: tuple[Endpoint, ...]
    external: bool = True
    """False for a ClusterIP."""
    sources: tuple[IPv4Network | IPv6Network, ...] = ()
    """Who may connect. Empty: everybody."""
    obstacle: SkipReason | None = None
    policy_local: bool = False
    has_affinity: bool = False

    @property
    def key(self) -> FrontendKey:
        return self.address, self.protocol, self.port


class Spread(NamedTuple):
    """The spread addresses of a group that runs on this node."""

    addresses: tuple[str, ...]
    nodes: tuple[str, ...]
    """The members that the operator allows to have slots."""


class Subnet(NamedTuple):
    """An address of this node."""

    address: bytes
    prefix_length: int

    def has(self, other: bytes) -> bool:
        differences = int.from_bytes(self.address) ^ int.from_bytes(other)
        return len(other) == len(self.address) and not differences >> (
            8 * len(other) - self.prefix_length
        )


class View(NamedTuple):
    """All that one node needs. It stays valid while the API server is down."""

    node: str
    hosts: tuple[Host, ...] = ()
    """The detour probes all of them but its own."""
    frontends: tuple[Frontend, ...] = ()
    addresses: tuple[str, ...] = ()
    """Those that kubecarp has given to Services."""
    problem: str = ""
    """Why the view has no frontends."""
    spread: tuple[Spread, ...] = ()
    subnets: tuple[Subnet, ...] = ()
    """Without the addresses of Services. The detour reads them from the kernel, so they are not in the file."""

    def sources(self) -> dict[bytes, str]:
        """For each address of a Service, the address that this node has in the network of its clients.

        It is empty for the network of the InternalIP, to which spread addresses always belong. An address in no subnet is left out.
        """
        own_by_version = (self.node_addresses(size).get(self.node) for size in self.sizes())
        internal = {packed(own) for own in own_by_version if own}
        spread = {packed(address) for one in self.spread for address in one.addresses}
        sources = {}
        for address in map(packed, self.addresses):
            own_in_subnet = [subnet.address for subnet in self.subnets if subnet.has(address)]
            is_beside_internal_ip = not internal.isdisjoint(own_in_subnet)
            if address in spread or is_beside_internal_ip:
                sources[address] = ""
            elif own_in_subnet:
                sources[address] = str(ip_address(own_in_subnet[0]))  # Any of them would do.
        return sources

    def pods_on(self, host: str) -> frozenset[bytes]:
        """The addresses of the endpoints on a host."""
        return frozenset(
            endpoint.address
            for frontend in self.frontends
            for endpoint in frontend.endpoints
            if endpoint.host == host
        )

    def sizes(self) -> set[int]:
        """The IP versions of the addresses, as their sizes."""
        return set(map(address_length, self.addresses))

    def node_addresses(self, size: int) -> dict[str, str]:
        """By node, its first InternalIP of this size. A kubelet may mistake the address of a Service for one."""
        of_services = set(self.addresses)
        candidates = (
            (host.name, address) for host in self.hosts for address in reversed(host.addresses)
        )
        return {
            name: address
            for name, address in candidates
            if address_length(address) == size and address not in of_services
        }


def address_length(address: str) -> int:
    """In bytes."""
    return 16 if ":" in address else 4


def packed(address: str) -> bytes:
    """IPv4 takes a shorter way, because a verdict has to wait while a thread converts thousands."""
    return ip_address(address).packed if ":" in address else bytes(map(int, address.split(".")))


def encode(view: View) -> bytes:
    """The file. Further frontends can be appended."""
    head = json.dumps(
        [view.node, view.hosts, view.addresses, view.problem, view.spread], separators=(",", ":")
    ).encode()
    return b"".join([head, b"\n", *map(encode_frontend, view.frontends)])


def encode_frontend(frontend: Frontend) -> bytes:
    endpoints = [(str(ip_address(address)), *rest) for address, *rest in frontend.endpoints]
    texts = {
        "address": str(ip_address(frontend.address)),
        "sources": list(map(str, frontend.sources)),
        "endpoints": endpoints,
    }
    return json.dumps(frontend._asdict() | texts, separators=(",", ":")).encode() + b"\n"


def decode_untrusted(data: bytes, known: dict[int, Frontend] | None = None) -> View:
    """Give the same ``known`` each time, and only new lines are parsed. Raises ValueError."""
    known = {} if known is None else known
    try:
        lines = io.BytesIO(data)
        node, listed, addresses, problem, groups = json.loads(lines.readline())
        hosts = tuple(
            Host(name, tuple(host_addresses), ready) for name, host_addresses, ready in listed
        )
        spread = tuple(
            Spread(tuple(of_group), tuple(map(sys.intern, nodes))) for of_group, nodes in groups
        )
        # The lines themselves would need much memory. Python's hash has 64 bits and a random key.
        found = [
            (hash(line), known.get(hash(line)) or _frontend_untrusted(json.loads(line)))
            for line in lines
        ]
        known.clear()
        known.update(found)
        return View(
            node, hosts, tuple(frontend for _, frontend in found), tuple(addresses), problem, spread
        )
    except (TypeError, KeyError, RecursionError) as error:
        raise ValueError(str(error)) from error


def _frontend_untrusted(fields: Any) -> Frontend:
    address = ip_address(fields["address"])
    address_of_family = type(address)
    sources = tuple(map(ip_network, fields["sources"]))
    if fields["protocol"] not in PROTOCOLS.values() or any(
        source.version != address.version for source in sources
    ):
        raise ValueError(f"the protocol or the source ranges do not fit {address}")
    endpoints = tuple(
        Endpoint(
            address_of_family(text).packed, _port_untrusted(port), sys.intern(host), Rank(rank)
        )
        for text, port, host, rank in fields["endpoints"]
    )
    obstacle = SkipReason(fields["obstacle"]) if fields["obstacle"] else None
    port = _port_untrusted(fields["port"])
    external, policy_local, has_affinity = (
        bool(fields[name]) for name in ("external", "policy_local", "has_affinity")
    )
    key = address.packed, int(fields["protocol"]), port
    return Frontend(
        str(fields["service"]),
        *key,
        endpoints,
        external,
        sources,
        obstacle,
        policy_local,
        has_affinity,
    )


@lru_cache(typed=True)  # so that the pods share one object
def _port_untrusted(port: object) -> int:
    if not isinstance(port, int) or not 0 < port <= 0xFFFF:
        raise ValueError(f"{port!r:.20} is not a port")
    return port
