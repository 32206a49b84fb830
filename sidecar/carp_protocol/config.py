"""The configuration of a sidecar. A person, the agent or the operator writes it.

Only shapes and defaults live here; ``config_reader`` turns a parsed TOML or JSON document into these classes and
reports every problem. Times are seconds (``_s``). Key bytes never appear in ``repr``.

A field of a group has a row in ``config_table``. Before you add one, read ``config_agent``: older and newer releases meet there.
"""

__all__ = [
    "DEFAULT_CONTROL_SOCKET",
    "DEFAULT_DETECTION",
    "DEFAULT_INTERVAL_S",
    "DEFAULT_STATE_DIR",
    "SHORTEST_FENCED_S",
    "SHORTEST_RESET_AFTER_S",
    "Action",
    "Authentication",
    "Detection",
    "Dialect",
    "Exec",
    "Fence",
    "GroupConfig",
    "HealthCheck",
    "HostPorts",
    "HttpGet",
    "LinkUp",
    "MacAddress",
    "Mode",
    "Network",
    "NodePorts",
    "PeerMode",
    "Peers",
    "Ping",
    "Preemption",
    "SidecarConfig",
    "TcpSocket",
    "default_failure_threshold",
]

import math
from dataclasses import dataclass, field
from enum import Enum
from ipaddress import (
    IPv4Address,
    IPv4Interface,
    IPv4Network,
    IPv6Address,
    IPv6Interface,
    IPv6Network,
)

from .errors import Problem
from .ports import DEFAULT_NODE_PORTS, PortRange, ServicePorts
from .routes import Route, Rule

DEFAULT_STATE_DIR = "/var/lib/kubecarp"
DEFAULT_CONTROL_SOCKET = "/run/kubecarp/control.sock"


class Mode(Enum):
    """How adverts are authenticated, and with that the dialect of the whole group."""

    STRICT = "Strict"
    COMPATIBLE = "Compatible"


DEFAULT_INTERVAL_S = {Mode.STRICT: 0.2, Mode.COMPATIBLE: 1.0}
"""Strict: a dead host costs a quarter of a second, at five packets a second. Compatible: carp(4) knows nothing below a second."""


class Dialect(Enum):
    """What demotion looks like in Compatible mode (CARP.md 3.6)."""

    COMMON = "Common"
    """Demotion raises the advskew that is sent, at most to 240: FreeBSD, NetBSD and ucarp sort by it."""
    OPENBSD = "OpenBSD"
    """Demotion is carried in byte 4 and compared before the advskew, as OpenBSD does."""


class MacAddress(Enum):
    """Which MAC the addresses answer from."""

    AUTO = "Auto"
    """The virtual one if the network carries it, else that of the interface. The sidecar tests this before the group starts."""
    VIRTUAL = "Virtual"
    """00:00:5e:00:01:VHID, so that clients' ARP caches stay right when the master changes."""
    INTERFACE = "Interface"
    """That of the interface. A new master announces itself by gratuitous ARP and neighbor advertisements."""


class Detection(Enum):
    """How a backup finds out that a master whose advert is late is dead."""

    PROBE = "Probe"
    """It asks the master's host and its sidecar."""
    DEAD_TIME = "DeadTime"
    """It waits for the whole dead time, as carp(4) does."""


DEFAULT_DETECTION = {Mode.STRICT: Detection.PROBE, Mode.COMPATIBLE: Detection.DEAD_TIME}
"""Members of a Compatible group that are not kubecarp have no sidecar that could answer."""


class HostPorts(Enum):
    """Whether programs of the host that listen on all addresses, such as sshd, can be reached at the virtual ones."""

    OPEN = "Open"
    CLOSED = "Closed"
    """Only ping is answered, and what another program redirects before, as kube-proxy does for Services."""


class NodePorts(Enum):
    """Whether the NodePorts of Kubernetes can be reached at the virtual IPs."""

    OPEN = "Open"
    CLOSED = "Closed"


class Fence(Enum):
    """What silences a master that hangs: a lease in nftables that ends after milliseconds, or only the lifetime of its addresses."""

    AUTO = "Auto"
    """nftables where the kernel has it, else the lifetime."""
    LIFETIME = "Lifetime"
    REQUIRED = "Required"
    """nftables. A member that cannot have it does not become master."""


SHORTEST_FENCED_S = 0.05
"""The shortest advertisement interval with a fence. Below it, two ticks of a slow kernel clock (HZ=100, 20 ms) use up half of the delay
that a master is allowed."""


_DEFAULT_RESET_AFTER_S = 3.0
SHORTEST_RESET_AFTER_S = 0.6
"""A new master asks the former one three times in this time whether it still serves."""


class PeerMode(Enum):
    """How adverts reach the other members."""

    MULTICAST = "Multicast"
    UNICAST = "Unicast"


@dataclass(frozen=True, kw_only=True)
class Authentication:
    """Keys of a group. ``key`` signs; ``accept`` are further keys that are accepted while a key is rotated."""

    mode: Mode = Mode.STRICT
    key: bytes = field(default=b"", repr=False)
    """Strict: 32 bytes. Compatible: the password, at most 19 bytes."""
    accept: tuple[bytes, ...] = field(default=(), repr=False)
    dialect: Dialect = Dialect.COMMON


@dataclass(frozen=True, kw_only=True)
class Preemption:
    """Whether a better backup takes the address from a worse master, and how long after it came up."""

    enabled: bool = False
    delay_s: float = 0.0


@dataclass(frozen=True, kw_only=True)
class Peers:
    """Multicast, or the addresses of every other member."""

    mode: PeerMode = PeerMode.MULTICAST
    addresses: tuple[str, ...] = ()


@dataclass(frozen=True, kw_only=True)
class HttpGet:
    """An HTTP GET that passes on the right status."""

    port: int
    host: str = "127.0.0.1"
    path: str = "/"
    scheme: str = "HTTP"
    headers: tuple[tuple[str, str], ...] = ()
    statuses: tuple[int, ...] = ()
    """Those that pass; empty: 200 to 399."""
    server_name: str = ""
    """The name for the TLS handshake (SNI); empty: that of the Host header."""


@dataclass(frozen=True, kw_only=True)
class TcpSocket:
    """A TCP connection that passes when it opens."""

    port: int
    host: str = "127.0.0.1"


@dataclass(frozen=True, kw_only=True)
class Ping:
    """An ICMP echo request that passes when it is answered."""

    host: str
    interface: str = ""
    """Where the request leaves; empty: as the routes say."""


@dataclass(frozen=True, kw_only=True)
class LinkUp:
    """Passes while an interface exists and has a carrier. The sidecar also looks whenever the kernel reports a change."""

    interface: str


@dataclass(frozen=True, kw_only=True)
class Exec:
    """A program, run without a shell, that passes on exit code 0."""

    command: tuple[str, ...]


Action = HttpGet | TcpSocket | Ping | LinkUp | Exec


@dataclass(frozen=True, kw_only=True)
class HealthCheck:
    """One check of a group, with the fields of a Kubernetes probe."""

    name: str
    action: Action
    period_s: float = 10.0
    timeout_s: float = 1.0
    initial_delay_s: float = 0.0
    success_threshold: int = 1
    failure_threshold: int = 3
    """A document that leaves it out means ``default_failure_threshold``."""
    demotion: int | None = 128
    """Added to the group's demotion until the check passes; None takes the group out of the election instead."""
    restart_grace_s: float = 0.0
    """How long a passing check ignores refused connections, so that its server can restart."""


def default_failure_threshold(action: Action) -> int:
    """A packet may be lost, but the kernel knows whether a link is up."""
    return 1 if isinstance(action, LinkUp) else HealthCheck.failure_threshold


@dataclass(frozen=True, kw_only=True)
class Network:
    """How the replies from the addresses of a group reach clients. No other packet of the host takes these ways."""

    subnets: tuple[IPv4Network | IPv6Network, ...] = ()
    routes: tuple[Route, ...] = ()

    def __bool__(self) -> bool:
        return bool(self.subnets or self.routes)

    def serves(self, address: IPv4Address | IPv6Address) -> bool:
        """Whether the replies from this address have a way to some clients."""
        return any(address in subnet for subnet in self.subnets) or any(
            route.to.version == address.version for route in self.routes
        )


@dataclass(frozen=True, kw_only=True)
class GroupConfig:
    """One virtual host: a VHID on an interface, and the addresses that follow its master."""

    name: str
    vhid: int
    addresses: tuple[IPv4Address | IPv6Address, ...]
    interface: str | None = None
    """None: the interface that ``interface_pattern`` finds, or the one with a subnet for the first address."""
    interface_pattern: str | None = None
    """A regular expression that is searched in the names of interfaces; ``interface`` is None then."""
    advskew: int = 0
    """0 is the best, 254 the last resort, 255 (priority 0) never becomes MASTER."""
    advertisement_interval_s: float = 1.0
    """Strict: 0.01 to 60. Compatible: whole seconds 1 to 255, sent as advbase. A document that leaves it out means DEFAULT_INTERVAL_S."""
    authentication: Authentication = Authentication()
    mac_address: MacAddress = MacAddress.AUTO
    preemption: Preemption = Preemption()
    peers: Peers = Peers()
    health_checks: tuple[HealthCheck, ...] = ()
    required_checks: int = 0
    """As long as this many of them pass, the others do not demote the member; 0: all have to pass."""
    sync_group: str = ""
    """Groups with the same one fail together: a host that cannot serve one of them gives way in all. Empty: none."""
    subnets: tuple[IPv4Interface | IPv6Interface, ...] = ()
    """Those of ``addresses`` that bring the route to their subnet, if the interface has no address of its own there."""
    routes: tuple[Route, ...] = ()
    rules: tuple[Rule, ...] = ()
    network: Network = Network()
    advert_interface: str | None = None
    """Where adverts are sent, if not where the addresses are."""
    ignore_carrier: bool = False
    """Whether the member serves although its interface has no carrier, as after the death of a neighbor at a direct cable."""
    detection: Detection = Detection.PROBE
    demotion: int = 0
    """A standing demotion, such as one for maintenance."""
    hook: tuple[str, ...] = ()
    """A program and its arguments, run on every transition and never waited for."""
    prepare: tuple[str, ...] = ()
    """A program that the successor runs before a planned handover. The master serves until it has ended."""
    fence: Fence = Fence.AUTO
    host_ports: HostPorts = HostPorts.OPEN
    node_ports: NodePorts = NodePorts.OPEN
    node_port_ranges: tuple[PortRange, ...] = (DEFAULT_NODE_PORTS,)
    service_ports: tuple[ServicePorts, ...] = ()
    """The ports within ``node_port_ranges`` that stay open, because a Service has them."""
    reset_after_s: float | None = None
    """As the document has it: None if it is left out, and infinite for ``Never``. ``silence_limit_s`` is the value that counts."""
    version: str = ""
    """Names this version of the group to the program that wrote it; the status repeats it."""
    written: frozenset[str] = field(default=frozenset(), compare=False, repr=False)
    """The keys that the document has, in today's spelling. The others were left out."""

    @property
    def may_be_fenced(self) -> bool:
        """Whether a fence is wanted and can keep up with the interval."""
        return (
            self.fence is not Fence.LIFETIME and self.advertisement_interval_s >= SHORTEST_FENCED_S
        )

    @property
    def silence_limit_s(self) -> float:
        """How long after a takeover the clients of a silent master are woken. Infinite: never.

        That is the default of a gateway, because the other ends of its connections are not its clients.
        """
        if self.reset_after_s is not None:
            return self.reset_after_s
        is_gateway = self.routes or self.sync_group
        return math.inf if is_gateway else _DEFAULT_RESET_AFTER_S

    @property
    def priority(self) -> int:
        """255 - advskew: 255 is the best, 0 never becomes MASTER."""
        return 255 - self.advskew

    @property
    def has_virtual_mac(self) -> bool:
        """Whether the addresses answer from it. With ``Auto``, that is so until the sidecar has found out that it does not work."""
        return self.mac_address is not MacAddress.INTERFACE

    @property
    def virtual_mac_address(self) -> str:
        """00:00:5e:00:01:VHID (CARP.md 1.3), for IPv4 and IPv6 alike."""
        return f"00:00:5e:00:01:{self.vhid:02x}"


@dataclass(frozen=True, kw_only=True)
class SidecarConfig:
    """Everything one sidecar process runs."""

    groups: tuple[GroupConfig, ...] = ()
    node: str = ""
    """The name of this host in status, logs and hooks; empty: its host name."""
    generation: int = 0
    """Counts changes of the configuration; carried in Strict adverts so that peers can report a skew."""
    state_dir: str = DEFAULT_STATE_DIR
    control_socket: str = DEFAULT_CONTROL_SOCKET
    metrics_address: str = "127.0.0.1:10112"
    """HOST:PORT of /metrics, /healthz and /readyz; empty: none."""
    probe_port: int = 9112
    """UDP port on which a suspecting backup asks whether this sidecar lives, and TCP port for the list of clients; 0: none."""
    log_format: str = "auto"
    """text, json, or auto: text on a terminal."""
    log_level: str = "info"
    written: frozenset[str] = field(default=frozenset(), compare=False, repr=False)
    """The keys that the document has, in today's spelling. The others were left out."""
    notices: tuple[Problem, ...] = field(default=(), compare=False, repr=False)
    """Old spellings in the document, each with the new one. They work, but the user should learn of them."""
