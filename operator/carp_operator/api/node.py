"""A Node and its CarpNode as typed values: where a group could run, and what runs there."""

__all__ = [
    "NO_KEYS", "CarpNode", "DetourReport", "GroupReport", "Interface", "Node", "SealedKeys", "SpreadReport", "read_carp_node", "read_node",
]  # fmt: skip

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

_BAD = (KeyError, TypeError, ValueError, AttributeError, OverflowError)
"""What reading an object of another shape raises."""
_FIRST_AGENT = {"version": "0.1.0"}
"""The second release has the same number, but reports a public key too."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Node:
    """What of a Node decides whether and how it is a member."""

    name: str
    uid: str = ""
    labels: Mapping[str, str] = field(default_factory=dict)
    address_labels: Mapping[str, str] = field(default_factory=dict)
    """They are not among ``labels``, because the outcome of an election must not decide who takes part in it."""
    ready: bool = True
    cordoned: bool = False
    maintenance: bool = False
    addresses: tuple[str, ...] = ()
    """Its InternalIPs."""
    detected: tuple[DetectedAddress, ...] = ()
    ready_since_ms: int = 0
    """When the node last became ready, in milliseconds since 1970. 0 if it is not ready."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Interface:
    """An interface of a node, as its sidecar sees it."""

    name: str
    addresses: tuple[IPv4Interface | IPv6Interface, ...]
    networks: frozenset[str] = frozenset()
    """Its subnets, as texts."""
    subnets: tuple[tuple[int, int, int, int], ...] = ()
    """The same as numbers: IP version, network, mask and prefix length."""
    vhids_in_use: frozenset[int] = field(default=frozenset(), compare=False)
    """What routers and the groups of other hosts advertise there. It concerns only groups that have no VHID yet."""

    def prefix_holding(self, address: IPv4Address | IPv6Address) -> int:
        """The length of the longest of its prefixes that holds the address; -1 if none does."""
        version, number, longest = address.version, int(address), -1
        for own, network, mask, length in self.subnets:
            if length > longest and own == version and number & mask == network:
                longest = length
        return longest


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupReport:
    """One group, as the sidecar of one node sees it."""

    name: str
    version: str = ""
    """Version of the entry of the spec that runs."""
    state: str = "Init"
    since: str = ""
    reason: str = ""
    interface: str = ""
    interface_state: str = "Missing"
    source: str = ""
    """The address that its adverts come from; empty if it has reported none."""
    demotion: int = 0
    excluded: bool = False
    demoted_by: tuple[str, ...] = ()
    fitness: Fitness = Fitness.ABLE
    missing_addresses: tuple[str, ...] = ()
    """Those that the kernel of this master does not hold."""
    master_source: str = ""
    master_is_local: bool = False
    authentication_failed: bool = False
    conflicting_mac: str = ""
    checks: Mapping[str, bool | None] = field(default_factory=dict)
    """Whether each check that runs passes; None: it has no result yet."""
    failing_checks: Mapping[str, str] = field(default_factory=dict)
    """What each failing check said."""
    http_statuses: Mapping[str, int] = field(default_factory=dict)
    """The status that made each check fail; 0: it failed without one. Agents before 0.3 report none."""
    parked: bool = False
    """Its kernel serves the addresses while its sidecar is replaced."""
    interface_mac: bool = False
    services_without_pods: tuple[str, ...] = ()
    """As namespace/name. Only a master reports them."""
    unfenced: str = ""
    """Why no lease in nftables silences it if it hangs as master; empty: one does."""
    warnings: tuple[str, ...] = ()
    handover_id: str = ""
    handover_refusal: str = ""
    raw: Mapping[str, Any] = field(default_factory=dict, repr=False, compare=False)

    def passes(self, check: str) -> bool:
        """A check without a result neither passes nor fails."""
        return bool(self.checks.get(check))


@dataclass(frozen=True, slots=True, kw_only=True)
class SpreadReport:
    """Which nodes serve an address, as its master reports it."""

    slots: Mapping[str, int]
    """By node."""
    reasons: Mapping[str, str]
    """By node: why it has no slots."""
    problem: str
    """Why the master serves alone."""


@dataclass(frozen=True, slots=True, kw_only=True)
class DetourReport:
    """What the detour of one node does."""

    reported: bool = False
    reason: str = ""
    """Why it is off."""
    problems: tuple[str, ...] = ()
    avoided: Mapping[str, str] = field(default_factory=dict)
    """Since when, by host."""
    host_states: Mapping[str, str] = field(default_factory=dict)
    """Each avoided host is Silent, Dead or Returning."""
    unknown: tuple[str, ...] = ()
    older_connections: int | None = None
    """None: the node does not count them."""
    has_addresses: bool = False
    """It had addresses of Services when it counted, so more connections may follow."""
    spread: Mapping[str, SpreadReport] = field(default_factory=dict)
    """By address."""
    handover_warnings: tuple[str, ...] = ()
    """Why a planned move would reset open connections."""
    probing: bool = False
    """It looks for dead hosts, so a host that it does not list has answered or is unknown. It may be off all the same."""


class SealedKeys(NamedTuple):
    """The keys of all groups of a node, encrypted for this node alone."""

    version: str = ""
    """Changes with the keys and with the key pair of the node."""
    sealed: str = ""
    """Base64; empty if the node has reported a public key that is none."""


NO_KEYS = SealedKeys()


@dataclass(frozen=True, slots=True, kw_only=True)
class CarpNode:
    """The CarpNode of a node: what should run there, and the last report of its agent."""

    name: str
    generation: int = 0
    owner_uid: str = ""
    roll_call: int = 0
    spec_groups: Mapping[str, Mapping[str, Any]] = field(default_factory=dict)
    """By name, as they stand in the spec."""
    keys: SealedKeys = NO_KEYS
    public_key: str = ""
    """With it, keys are encrypted for this node; empty while its agent has not reported one."""
    links_down: frozenset[str] = frozenset()
    """Names of interfaces. They are apart from ``interfaces``, because a link that flaps changes no membership."""
    has_first_agent: bool = False
    """Its agent is of the first release, which reads only the old spellings."""
    reported: bool = False
    """An agent has written the status."""
    observed_generation: int = 0
    problems: tuple[str, ...] = ()
    sidecar_running: bool = False
    interfaces: tuple[Interface, ...] = ()
    """By name. Whether one is up is not here: it decides nothing, and it changes often."""
    gateways: tuple[IPv4Address | IPv6Address, ...] = ()
    """Addresses of the routers behind the node's default routes."""
    host_ports: frozenset[tuple[str, int]] = frozenset()
    """Protocol and number of the hostPorts of its pods."""
    legacy_host_ports: frozenset[tuple[str, int]] = frozenset()
    """Those of them that its sidecar cannot close."""
    groups: Mapping[str, GroupReport] = field(default_factory=dict)
    detour: DetourReport = field(default_factory=DetourReport)
    outdated_view: str = ""
    """Why its view of Services and their pods is old."""
    answered_roll_call: int | None = None
    """The last roll call that its agent has seen. Agents before 0.4.0 do not report this."""
    kube_proxy_port: int = 0
    """The port at which kube-proxy has answered its agent, or 0 if it has not."""

    def has_answered(self, roll_call: int) -> bool:
        """Return whether the agent has reported since this roll call was written into the spec."""
        if self.answered_roll_call is None:
            return self.observed_generation == self.generation
        return self.answered_roll_call >= roll_call

    def has_reported_since_ready(self, node: Node) -> bool:
        """Return whether the report is newer than the last return of the node.

        After a reboot, an agent cannot reach the API server until kube-proxy runs, and its old
        report would still look healthy. So the planner raises a roll call whenever a node becomes
        ready. The number of that call is ``ready_since_ms``, so the operator needs no memory of it.
        """
        return not self.answered_roll_call or self.answered_roll_call >= node.ready_since_ms

    def has_own(self, address: str) -> bool:
        """A sidecar leaves its virtual addresses out when it reports the interfaces."""
        return any(
            str(own.ip) == address for interface in self.interfaces for own in interface.addresses
        )

    def problem_of(self, group: str) -> str:
        """The first problem that keeps the group from running as wanted: one of its own, or one of the whole configuration."""
        own = f"group[{group}]"
        return next(
            (
                problem
                for problem in self.problems
                if problem.startswith(own) or not problem.startswith("group[")
            ),
            "",
        )


def read_node(body: Mapping[str, Any]) -> Node:
    """The Node in an object of the API server; raises BadObject. An address may be any text there, so one that is none is left out."""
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
    except _BAD as error:
        raise BadObject(f"a Node cannot be read: {type(error).__name__}: {error}") from error


def _ready_since_ms(status: Mapping[str, Any]) -> int:
    for condition in status.get("conditions") or ():
        if (condition.get("type"), condition.get("status")) == ("Ready", "True"):
            since = parse_time(condition.get("lastTransitionTime") or "")
            return max(0, int(since * 1000)) if since else 0
    return 0


def read_carp_node(body: Mapping[str, Any], before: CarpNode | None = None) -> CarpNode:
    """The CarpNode in an object of the API server; raises BadObject. What is as ``before`` is not read again."""
    try:
        metadata = body["metadata"]
        spec = body.get("spec") or {}
        status = body.get("status") or {}
        keys = spec.get("keys") or {}
        owners = metadata.get("ownerReferences") or [
            {}
        ]  # The operator writes one owner, which is the Node.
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
            # The rest is read apart, so that a report that cannot be read does not make the spec unreadable too.
            **_read_status(status, before.groups if before else {}),
        )
    except _BAD as error:
        raise BadObject(f"a CarpNode cannot be read: {type(error).__name__}: {error}") from error


def _read_status(status: Mapping[str, Any], known: Mapping[str, GroupReport]) -> dict[str, Any]:
    """What the agent reports. An agent of another version may write what cannot be read here: then that is the problem of the node."""
    try:
        return {
            "observed_generation": int(status.get("observedGeneration") or 0),
            "problems": tuple(map(str, status.get("problems") or ())),
            "sidecar_running": bool((status.get("sidecar") or {}).get("running")),
            "interfaces": tuple(
                sorted(
                    (_read_interface(entry) for entry in status.get("interfaces") or ()),
                    key=lambda one: one.name,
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
                entry["name"]: _read_report(entry, known.get(entry["name"]))
                for entry in status.get("groups") or ()
            },
        }
    except _BAD as error:
        sentence = f"this version of the operator cannot read what the agent reports: {type(error).__name__}: {error}"
        # Nothing says that its sidecar has stopped, so the node goes on counting as one that works.
        return {"problems": (sentence,), "sidecar_running": True}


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
        spread=dict(pair for one in entry.get("spread") or () for pair in _read_spread(one)),
        handover_warnings=tuple(map(str, entry.get("handoverWarnings") or ())),
        probing=bool(
            entry.get("probing", entry.get("active"))
        ),  # Earlier releases probe only while they are active.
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
    """The addresses among these texts, with their prefix length."""
    found = []
    for text in texts:
        with contextlib.suppress(ValueError):
            found.append(ip_interface(text))
    return tuple(found)


def _read_interface(entry: Mapping[str, Any]) -> Interface:
    addresses = _read_interfaces(entry.get("addresses") or ())
    networks = {address.network for address in addresses}
    return Interface(
        name=entry["name"],
        addresses=addresses,
        networks=frozenset(map(str, networks)),
        subnets=tuple(
            (one.version, int(one.network_address), int(one.netmask), one.prefixlen)
            for one in networks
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
        unfenced=(entry.get("fence") or {}).get("reason", ""),
        warnings=tuple(map(str, entry.get("warnings") or ())),
        raw=entry,
        handover_id=handover.get("id", ""),
        handover_refusal=handover.get("message", "") if handover.get("result") == "Refused" else "",
    )


def _missing_addresses(entry: Mapping[str, Any]) -> tuple[str, ...]:
    missing = entry.get("missingAddresses") or ()
    if (
        not missing and entry.get("state") == "Master"
    ):  # An agent of the first release has only the other list.
        missing = [found["address"] for found in entry.get("addresses") or () if not found["held"]]
    return tuple(map(without_prefix, missing))
