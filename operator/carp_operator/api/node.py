"""Parses Node and CarpNode objects into typed values.

Each Node has a CarpNode of the same name. The operator writes its spec, which has one *entry* for
each group that the node should run. The *agent* on the node writes its status, with reports from
the *sidecar* (the CARP daemon) and from the *detour* (the component that steers the connections of
Services around dead hosts).

A VHID is the number that identifies a CARP group on its network. A *demotion* is a penalty in the
election. A *spread* address is served by several nodes at once: the master forwards a share of the
clients to each of them. In a *roll call*, the operator raises a counter in a CarpNode to make the
node send a fresh report.
"""

__all__ = [
    "NO_KEYS",
    "CarpNode",
    "DetourReport",
    "GroupReport",
    "Interface",
    "Node",
    "SealedKeys",
    "SpreadReport",
    "read_carp_node",
    "read_node",
]

import contextlib
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv4Interface, IPv6Address, IPv6Interface, ip_interface
from typing import Any, NamedTuple

from carp_protocol.fitness import Fitness

from .errors import BadObject
from .group import parse_time
from .names import ADDRESS_LABEL_PREFIX, MAINTENANCE_ANNOTATION
from .node_addresses import DetectedAddress, read_detected
from .old_spellings import without_prefix

_PARSE_ERRORS = (KeyError, TypeError, ValueError, AttributeError, OverflowError)
"""The exceptions that parsing raises if an object has an unexpected structure."""
_FIRST_AGENT = {"version": "0.1.0"}
"""The ``status.agent`` that an agent of the first release reports. The second release has the same
version number, but also reports a public key."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Node:
    """The fields of a Kubernetes Node that decide whether and how it is a member of groups."""

    name: str
    uid: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)
    address_labels: Mapping[str, str] = field(default_factory=dict)
    """The labels that show which virtual IPs the node has. They are kept out of ``labels``, because
    the outcome of an election must not decide which nodes take part in that election."""
    ready: bool = True
    cordoned: bool = False
    maintenance: bool = False
    addresses: tuple[str, ...] = ()
    """The node's InternalIPs."""
    detected: tuple[DetectedAddress, ...] = ()
    """The addresses that CNI plugins and the kubelet have detected as the node's own."""
    ready_since_ms: int = 0
    """When the node last became ready, in milliseconds since 1970. 0 if it is not ready."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Interface:
    """A network interface of a node, as its sidecar reports it."""

    name: str
    addresses: tuple[IPv4Interface | IPv6Interface, ...]
    networks: frozenset[str] = frozenset()
    """The subnets of the interface in CIDR notation."""
    subnets: tuple[tuple[int, int, int, int], ...] = ()
    """The same subnets as integers, for speed: IP version, network, mask and prefix length."""
    vhids_in_use: frozenset[int] = field(default=frozenset(), compare=False)
    """The VHIDs that foreign routers and groups advertise on this interface. They matter only for
    groups that have no VHID yet."""

    def prefix_holding(self, address: IPv4Address | IPv6Address) -> int:
        """Return the length of the longest prefix that contains the address, or -1 if none does."""
        address_version = address.version
        address_bits = int(address)
        longest = -1
        for version, network, mask, length in self.subnets:
            if length > longest and version == address_version and address_bits & mask == network:
                longest = length
        return longest


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupReport:
    """The report of one node about one group."""

    name: str
    version: str = ""
    """The version of the entry that the sidecar runs."""
    state: str = "Init"
    since: str = ""
    reason: str = ""
    interface: str = ""
    interface_state: str = "Missing"
    source: str = ""
    """The source address of this member's adverts. Empty if it has reported none."""
    demotion: int = 0
    excluded: bool = False
    """True if the member takes no part in the election."""
    demoted_by: tuple[str, ...] = ()
    """The causes of the demotion, such as the names of failing health checks."""
    fitness: Fitness = Fitness.ABLE
    """Whether the member can serve clients."""
    missing_addresses: tuple[str, ...] = ()
    """The addresses that this node lacks in its kernel although it is master."""
    master_source: str = ""
    """The source address of the master's adverts, as this member sees it."""
    master_is_local: bool = False
    authentication_failed: bool = False
    conflicting_mac: str = ""
    """The MAC address of a host without CARP that answers for one of the group's addresses."""
    checks: Mapping[str, bool | None] = field(default_factory=dict)
    """Whether each running health check passes. None means that it has no result yet."""
    failing_checks: Mapping[str, str] = field(default_factory=dict)
    """The error message of each failing check."""
    http_statuses: Mapping[str, int] = field(default_factory=dict)
    """The HTTP status with which each check failed, or 0 if it failed without one. Agents before
    0.3 do not report this."""
    parked: bool = False
    """True if the kernel keeps serving the addresses while the sidecar is replaced."""
    interface_mac: bool = False
    services_without_pods: tuple[str, ...] = ()
    """The Services, as namespace/name, that have no ready pod. Only a master reports them."""
    terminating_pods_serve: bool = False
    """True if the master passes clients to terminating pods, because it has no ready one."""
    forwarding_fault: str = ""
    """Why the node cannot pass packets on to the pods, and what to do. Empty if it can."""
    unfenced: str = ""
    """Why this member has no nftables fence, which would block its traffic if the sidecar hung
    while it is master. Empty if it has one."""
    warnings: tuple[str, ...] = ()
    handover_id: str = ""
    handover_refusal: str = ""
    raw: Mapping[str, Any] = field(default_factory=dict, repr=False, compare=False)

    def passes(self, check: str) -> bool:
        """Return whether the check passes. A check without a result neither passes nor fails."""
        return bool(self.checks.get(check))


@dataclass(frozen=True, slots=True, kw_only=True)
class SpreadReport:
    """The master's report of how the clients of a spread address are divided among nodes."""

    slots: Mapping[str, int]
    """The number of slots of each node. A slot is a fixed share of the clients."""
    reasons: Mapping[str, str]
    """For each node, the reason code if it has no slots."""
    problem: str
    """The error that makes the master serve alone. Empty if there is none."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DetourReport:
    """The report of the detour on one node."""

    reported: bool = False
    reason: str = ""
    """Why the detour is off. Empty if it is active."""
    problems: tuple[str, ...] = ()
    avoided: Mapping[str, str] = field(default_factory=dict)
    """The hosts that get no new connections from this node, each with the time when that began."""
    host_states: Mapping[str, str] = field(default_factory=dict)
    """The state of each avoided host: ``Silent``, ``Dead`` or ``Returning``."""
    unknown: tuple[str, ...] = ()
    """The hosts that answer no ping but are not avoided."""
    older_connections: int | None = None
    """The number of connections that were opened before this node handed their address over, and
    are still open. None if the node reports no such number."""
    has_addresses: bool = False
    """True if the node still had addresses of Services when it counted ``older_connections``, so
    that the number may still grow."""
    spread: Mapping[str, SpreadReport] = field(default_factory=dict)
    """The report for each address that several nodes serve."""
    handover_warnings: tuple[str, ...] = ()
    """The reasons why a planned move of an address would reset open connections."""
    probing: bool = False
    """True if the node probes for dead hosts, in which case every host that is in neither
    ``avoided`` nor ``unknown`` has answered. A node can probe even while the rest of the detour is
    off."""
    skipped: Mapping[str, str] = field(default_factory=dict)
    """The Services that the detour leaves to kube-proxy, each with a reason code."""


class SealedKeys(NamedTuple):
    """The keys of all groups of a node, encrypted for this node alone."""

    version: str = ""
    """Changes whenever the keys or the node's key pair change."""
    sealed: str = ""
    """The ciphertext in base64. Empty if the node has reported an invalid public key."""


NO_KEYS = SealedKeys()


@dataclass(frozen=True, slots=True, kw_only=True)
class CarpNode:
    """A parsed CarpNode: what the node should run, and the last report of its agent."""

    name: str
    generation: int = 0
    owner_uid: str = ""
    roll_call: int = 0
    """A counter that the operator raises to make the agent send a fresh report."""
    spec_groups: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    """The entries of the spec, by the name of their group."""
    keys: SealedKeys = NO_KEYS
    public_key: str = ""
    """The key with which group keys are encrypted for this node. Empty until the agent reports
    it."""
    links_down: frozenset[str] = frozenset()
    """The names of the interfaces that are down. They are kept apart from ``interfaces``, because a
    flapping link must not change any membership."""
    has_first_agent: bool = False
    """True if the agent is from the first release, which reads only the old field names."""
    reported: bool = False
    """True if an agent has written the status."""
    observed_generation: int = 0
    problems: tuple[str, ...] = ()
    sidecar_running: bool = False
    interfaces: tuple[Interface, ...] = ()
    """The node's interfaces, sorted by name."""
    gateways: tuple[IPv4Address | IPv6Address, ...] = ()
    """The gateways of the node's default routes."""
    host_ports: frozenset[tuple[str, int]] = frozenset()
    """The protocol and number of each hostPort of the node's pods."""
    legacy_host_ports: frozenset[tuple[str, int]] = frozenset()
    """The hostPorts that the sidecar cannot close, because they use iptables-legacy."""
    groups: Mapping[str, GroupReport] = field(default_factory=dict)
    detour: DetourReport = field(default_factory=DetourReport)
    outdated_view: str = ""
    """Why the agent's cache of Services and their pods is stale. Empty if it is up to date."""
    answered_roll_call: int | None = None
    """The last roll call that the agent has seen. None for agents before 0.4.0, which omit it."""
    kube_proxy_port: int = 0
    """The port at which kube-proxy has answered the agent, or 0 if it has not."""

    def has_answered(self, roll_call: int) -> bool:
        """Return whether the agent has reported since this roll call was written into the spec."""
        if self.answered_roll_call is None:
            return self.observed_generation == self.generation
        return self.answered_roll_call >= roll_call

    def has_reported_since_ready(self, node: Node) -> bool:
        """Return whether the report was written after the node last became ready.

        After a reboot, an agent cannot reach the API server until kube-proxy runs, and its old
        report would still look healthy. So the operator holds a roll call whenever a node becomes
        ready. It sets the counter to the node's ``ready_since_ms``, so it does not have to remember
        the value.
        """
        return not self.answered_roll_call or self.answered_roll_call >= node.ready_since_ms

    def has_own(self, address: str) -> bool:
        """Return whether this is one of the node's own addresses, which exclude virtual IPs."""
        return any(
            str(configured.ip) == address
            for interface in self.interfaces
            for configured in interface.addresses
        )

    def problem_of(self, group: str) -> str:
        """Return the first error that keeps this group from running, or "" if there is none.

        The error can be in the group's own entry, or in the configuration as a whole.
        """
        for problem in self.problems:
            if problem.startswith(f"group[{group}]") or not problem.startswith("group["):
                return problem
        return ""


def read_node(body: Mapping[str, Any]) -> Node:
    """Parse a Node object. Raise BadObject if it is invalid.

    Kubernetes accepts any text as the address of a Node, so invalid addresses are skipped.
    """
    try:
        metadata = body["metadata"]
        spec = body.get("spec") or {}
        status = body.get("status") or {}
        ready = [
            condition.get("status") == "True"
            for condition in status.get("conditions") or ()
            if condition.get("type") == "Ready"
        ]
        addresses = [
            entry["address"]
            for entry in status.get("addresses") or ()
            if entry.get("type") == "InternalIP"
        ]
        labels = metadata.get("labels") or {}
        annotations = metadata.get("annotations") or {}
        return Node(
            name=metadata["name"],
            uid=metadata.get("uid", ""),
            labels={
                key: value
                for key, value in labels.items()
                if not key.startswith(ADDRESS_LABEL_PREFIX)
            },
            address_labels={
                key: value for key, value in labels.items() if key.startswith(ADDRESS_LABEL_PREFIX)
            },
            ready=bool(ready) and all(ready),  # A Node without the condition has not reported yet.
            cordoned=bool(spec.get("unschedulable")),
            maintenance=annotations.get(MAINTENANCE_ANNOTATION, "").lower()
            in {"true", "on", "yes"},
            addresses=tuple(str(address.ip) for address in _read_interfaces(addresses)),
            ready_since_ms=_ready_since_ms(status),
            detected=read_detected(annotations, [str(address) for address in addresses]),
        )
    except _PARSE_ERRORS as error:
        raise BadObject(f"a Node cannot be read: {type(error).__name__}: {error}") from error


def _ready_since_ms(status: Mapping[str, Any]) -> int:
    for condition in status.get("conditions") or ():
        if (condition.get("type"), condition.get("status")) == ("Ready", "True"):
            since = parse_time(condition.get("lastTransitionTime") or "")
            return max(0, int(since * 1000)) if since else 0
    return 0


def read_carp_node(body: Mapping[str, Any], before: CarpNode | None = None) -> CarpNode:
    """Parse a CarpNode object. Raise BadObject if it is invalid.

    Reports that are unchanged since ``before`` are not parsed again.
    """
    try:
        metadata = body["metadata"]
        spec = body.get("spec") or {}
        status = body.get("status") or {}
        keys = spec.get("keys") or {}
        # The operator sets a single owner, which is the Node.
        owners = metadata.get("ownerReferences") or [{}]
        return CarpNode(
            name=metadata["name"],
            generation=int(metadata.get("generation", 0)),
            owner_uid=owners[0].get("uid", ""),
            roll_call=int(spec.get("rollCall") or 0),
            spec_groups={entry["name"]: entry for entry in spec.get("groups") or ()},
            keys=SealedKeys(keys.get("version", ""), keys.get("sealed", "")),
            public_key=str((status.get("agent") or {}).get("publicKey", "")),
            links_down=frozenset(
                entry["name"]
                for entry in status.get("interfaces") or ()
                if entry.get("state") == "Down"
            ),
            has_first_agent=status.get("agent") == _FIRST_AGENT,
            reported=bool(status),
            # The rest is parsed separately, so that an invalid report leaves the spec readable.
            **_read_status(status, before.groups if before else {}),
        )
    except _PARSE_ERRORS as error:
        raise BadObject(f"a CarpNode cannot be read: {type(error).__name__}: {error}") from error


def _read_status(
    status: Mapping[str, Any], previous_reports: Mapping[str, GroupReport]
) -> dict[str, Any]:
    """Parse the agent's report into fields of ``CarpNode``.

    An agent of another release may write something that we cannot parse. That error is then
    returned as a problem of the node.
    """
    try:
        return {
            "observed_generation": int(status.get("observedGeneration") or 0),
            "problems": tuple(map(str, status.get("problems") or ())),
            "sidecar_running": bool((status.get("sidecar") or {}).get("running")),
            "interfaces": tuple(
                sorted(
                    (_read_interface(entry) for entry in status.get("interfaces") or ()),
                    key=lambda interface: interface.name,
                )
            ),
            "gateways": tuple(
                address.ip for address in _read_interfaces(status.get("gateways") or ())
            ),
            "host_ports": _read_ports(status.get("hostPorts") or ()),
            "legacy_host_ports": _read_ports(
                entry for entry in status.get("hostPorts") or () if entry.get("legacy")
            ),
            "detour": _read_detour(status.get("detour") or {}),
            "answered_roll_call": int(status["rollCall"]) if "rollCall" in status else None,
            "kube_proxy_port": int(status.get("kubeProxyPort") or 0),
            "outdated_view": str(status.get("outdatedView", "")),
            "groups": {
                entry["name"]: _read_report(entry, previous_reports.get(entry["name"]))
                for entry in status.get("groups") or ()
            },
        }
    except _PARSE_ERRORS as error:
        message = (
            "this version of the operator cannot read what the agent reports: "
            f"{type(error).__name__}: {error}"
        )
        # Nothing says that the sidecar has stopped, so we assume that it still runs.
        return {"problems": (message,), "sidecar_running": True}


def _read_ports(entries: Iterable[Mapping[str, Any]]) -> frozenset[tuple[str, int]]:
    return frozenset((str(entry["protocol"]), int(entry["port"])) for entry in entries)


def _read_detour(entry: Mapping[str, Any]) -> DetourReport:
    return DetourReport(
        reported=bool(entry),
        reason=str(entry.get("reason", "")),
        problems=tuple(map(str, entry.get("problems") or ())),
        avoided={str(host["name"]): str(host["since"]) for host in entry.get("avoidedHosts") or ()},
        host_states={
            str(host["name"]): str(host.get("state", "Silent"))
            for host in entry.get("avoidedHosts") or ()
        },
        unknown=tuple(map(str, entry.get("unknownHosts") or ())),
        older_connections=int(entry["olderConnections"]) if "olderConnections" in entry else None,
        has_addresses=bool(entry.get("hasAddresses")),
        spread=dict(pair for spread in entry.get("spread") or () for pair in _read_spread(spread)),
        handover_warnings=tuple(map(str, entry.get("handoverWarnings") or ())),
        # Earlier releases probe only while they are active.
        probing=bool(entry.get("probing", entry.get("active"))),
        skipped={
            str(service["name"]): str(service.get("reason", ""))
            for service in entry.get("skippedServices") or ()
        },
    )


def _read_spread(entry: Mapping[str, Any]) -> list[tuple[str, SpreadReport]]:
    nodes = entry.get("nodes") or ()
    report = SpreadReport(
        slots={str(node["name"]): int(node["slots"]) for node in nodes},
        reasons={str(node["name"]): str(node.get("reason", "")) for node in nodes},
        problem=str(entry.get("problem", "")),
    )
    return [(str(address), report) for address in entry.get("addresses") or ()]


def _read_interfaces(texts: Iterable[Any]) -> tuple[IPv4Interface | IPv6Interface, ...]:
    """Parse addresses with an optional prefix length, and skip any text that is not one."""
    addresses = []
    for text in texts:
        with contextlib.suppress(ValueError):
            addresses.append(ip_interface(text))
    return tuple(addresses)


def _read_interface(entry: Mapping[str, Any]) -> Interface:
    addresses = _read_interfaces(entry.get("addresses") or ())
    networks = {address.network for address in addresses}
    return Interface(
        name=entry["name"],
        addresses=addresses,
        networks=frozenset(map(str, networks)),
        subnets=tuple(
            (network.version, int(network.network_address), int(network.netmask), network.prefixlen)
            for network in networks
        ),
        vhids_in_use=frozenset(map(int, entry.get("vhidsInUse") or ())),
    )


def _read_report(entry: Mapping[str, Any], before: GroupReport | None) -> GroupReport:
    # A CarpNode arrives whole, although usually only one of its reports has changed.
    if before is not None and entry == before.raw:
        return before
    demotion = entry.get("demotion") or {}
    master = entry.get("master") or {}
    handover = entry.get("handover") or {}
    checks = entry.get("healthChecks") or ()
    return GroupReport(
        name=entry["name"],
        version=entry.get("version", ""),
        state=entry.get("state", "Init"),
        since=entry.get("since", ""),
        reason=entry.get("reason", ""),
        interface=entry.get("interface") or "",
        interface_state=entry.get("interfaceState", "Missing"),
        source=entry.get("source", ""),
        demotion=int(demotion.get("total") or 0),
        excluded=bool(demotion.get("excluded")),
        demoted_by=tuple(reason["name"] for reason in demotion.get("reasons") or ()),
        fitness=Fitness.named(entry.get("fitness")),
        missing_addresses=_missing_addresses(entry),
        master_source=master.get("source", ""),
        master_is_local=bool(master.get("local")),
        authentication_failed=bool(entry.get("authenticationFailed")),
        conflicting_mac=(entry.get("addressConflict") or {}).get("mac", ""),
        checks={check["name"]: check.get("passing") for check in checks},
        failing_checks={
            check["name"]: check.get("message", "")
            for check in checks
            if check.get("passing") is False
        },
        http_statuses={
            check["name"]: int(check["httpStatus"]) for check in checks if "httpStatus" in check
        },
        parked=bool(entry.get("parked")),
        interface_mac=bool(entry.get("interfaceMac")),
        services_without_pods=tuple(map(str, entry.get("servicesWithoutPods") or ())),
        terminating_pods_serve=bool(entry.get("terminatingPodsServe")),
        forwarding_fault=str(entry.get("forwardingFault", "")),
        unfenced=(entry.get("fence") or {}).get("reason", ""),
        warnings=tuple(map(str, entry.get("warnings") or ())),
        raw=entry,
        handover_id=handover.get("id", ""),
        handover_refusal=handover.get("message", "") if handover.get("result") == "Refused" else "",
    )


def _missing_addresses(entry: Mapping[str, Any]) -> tuple[str, ...]:
    missing = entry.get("missingAddresses") or ()
    # An agent of the first release reports only the list ``addresses``.
    if not missing and entry.get("state") == "Master":
        missing = [item["address"] for item in entry.get("addresses") or () if not item["held"]]
    return tuple(map(without_prefix, missing))
