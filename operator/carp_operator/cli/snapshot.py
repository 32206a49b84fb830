"""What a cluster says of itself, as typed values: groups with their status, nodes, and the operator's sign of life. No IO.

A status is what the operator last wrote. ``Snapshot`` holds what the nodes report beside it, so that a view can show where the two differ.
"""

__all__ = [
    "ConditionSnapshot",
    "ControlPlaneSnapshot",
    "EventSnapshot",
    "GroupSnapshot",
    "MemberSnapshot",
    "OperatorLease",
    "Snapshot",
    "read_event",
    "read_group_snapshot",
    "read_operator",
]

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any, TypeVar

from carp_operator.api.control_plane import ApiEndpoint
from carp_operator.api.errors import BadObject
from carp_operator.api.group import parse_time
from carp_operator.api.names import ENDPOINT_CHECK, MARKS_PODS_ANNOTATION, POOL_LABEL
from carp_operator.api.node import CarpNode, Node
from carp_operator.api.old_spellings import upgrade_spec, without_prefix
from carp_operator.api.pool import CarpPool
from carp_operator.api.reasons import ConditionType
from carp_operator.api.service import Service
from carp_operator.plan.shares import SpreadStatus, evaluate_spread
from carp_operator.plan.successor import successor
from carp_protocol.config import DEFAULT_INTERVAL_S, Dialect, MacAddress, Mode, PeerMode
from carp_protocol.document import format_duration_s
from carp_protocol.fitness import Fitness

from .stuck_pods import PodProblem

_Word = TypeVar("_Word", Mode, Dialect, PeerMode, MacAddress)


@dataclass(frozen=True, slots=True, kw_only=True)
class ConditionSnapshot:
    """One condition of a group."""

    type: str
    status: str
    reason: str
    message: str
    since: str


@dataclass(frozen=True, slots=True, kw_only=True)
class MemberSnapshot:
    """One member, by the operator's status."""

    node: str
    state: str
    ready: bool
    priority: int
    demotion: int
    interface: str
    since: str
    reason: str
    message: str
    fitness: Fitness = Fitness.ABLE
    interface_mac: bool = False


@dataclass(frozen=True, slots=True, kw_only=True)
class GroupSnapshot:
    """One CarpGroup: what was asked for and what is."""

    name: str
    created: str = ""
    generation: int = 0
    observed_generation: int = 0
    addresses: tuple[str, ...] = ()
    """Those that run; of a group that never ran, those that were asked for."""
    vhid: int | None = None
    interval: str = ""
    mode: Mode = Mode.STRICT
    dialect: Dialect = Dialect.COMMON
    mac_address: MacAddress = MacAddress.AUTO
    peer_mode: PeerMode = PeerMode.MULTICAST
    preempts: bool = False
    keeps_on_cordon: bool = False
    secret: str = ""
    """A Secret of the user with its key; empty: the operator made the key."""
    health_checks: tuple[str, ...] = ()
    checked_ports: tuple[int, ...] = ()
    """Those of its httpGet checks."""
    closes_host_ports: bool = False
    closes_node_ports: bool = False
    pool: str = ""
    """Empty if a user has written the group."""
    master: str = ""
    since: str = ""
    interface: str = ""
    successor: str = ""
    transitions: int = 0
    member_count: int = 0
    ready_count: int = 0
    members: tuple[MemberSnapshot, ...] = ()
    conditions: Mapping[str, ConditionSnapshot] = field(default_factory=dict)
    status: Mapping[str, Any] = field(default_factory=dict, repr=False, compare=False)
    """As the operator wrote it."""

    @property
    def looked_at(self) -> bool:
        """The operator has written a status."""
        return bool(self.conditions)

    @property
    def outage(self) -> ConditionSnapshot | None:
        """Why clients get no answer, if the operator knows a reason."""
        return self.conditions.get(ConditionType.UNSERVED)

    def lacks_pod(self, member: MemberSnapshot) -> bool:
        """Whether the group follows the pods of a Service, and the member has no ready one."""
        return (
            bool(self.pool)
            and ENDPOINT_CHECK in self.health_checks
            and member.fitness is Fitness.FAILING
        )

    def why_unable(self, member: MemberSnapshot) -> str:
        """Why clients would get no answer from this member as master; empty if they would."""
        if not member.ready:
            return member.message or member.reason or "not ready"
        if self.lacks_pod(member):
            return "it has no ready pod of the Service"
        return member.fitness.describe("it") if member.fitness.is_unable else ""

    def has_pods_only_on(self, node: str) -> bool:
        """Whether there are other members, and all that they lack is a pod."""
        others = [member for member in self.members if member.node != node]
        return bool(others) and all(member.ready and self.lacks_pod(member) for member in others)

    def member(self, node: str) -> MemberSnapshot | None:
        return next((member for member in self.members if member.node == node), None)

    def best(self, without: set[str]) -> str:
        """The member that would take over if these nodes could not. It is empty if there is none."""
        waiting = {
            one.node: (one.demotion, 255 - one.priority)
            for one in self.members
            if one.ready and one.node not in without
        }
        best = successor(
            waiting, self.mode, self.dialect, {one.node: one.fitness for one in self.members}
        )
        is_unlisted = len(self.members) < self.member_count and self.member(self.successor) is None
        if is_unlisted and self.successor and self.successor not in without:
            return self.successor  # The status has no room for this member.
        return best


@dataclass(frozen=True, slots=True, kw_only=True)
class EventSnapshot:
    """One Event about a group or a node."""

    time: str
    reason: str
    note: str
    warning: bool
    about: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class OperatorLease:
    """The operator's lease: who acts, and when it last said so (seconds since 1970)."""

    holder: str
    renewed: float
    marks_pods: bool = False


@dataclass(frozen=True, slots=True)
class ControlPlaneSnapshot:
    """The address of the control plane, if it is that of no node and of no CarpGroup."""

    endpoint: ApiEndpoint
    static_pods: Mapping[str, str]
    """The static pods of kubecarp, by node."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Snapshot:
    """Everything at one moment."""

    groups: tuple[GroupSnapshot, ...]
    """By name."""
    nodes: Mapping[str, Node] | None
    """None: the user may not list Nodes."""
    carp_nodes: Mapping[str, CarpNode] = field(default_factory=dict)
    operator: OperatorLease | None = None
    """None: it is unknown, or the operator takes no lease."""
    uninstalled: bool = False
    """The groups have stayed, but neither operator nor agents are deployed. A fresh Lease says more."""
    services: tuple[Service, ...] = ()
    """Those of type LoadBalancer that the user may see."""
    pools: tuple[CarpPool, ...] = ()
    marks: tuple[EventSnapshot, ...] = ()
    """The Events about marked pods, the oldest first. They are read only while a host is avoided."""
    obstacles: tuple[PodProblem, ...] = ()
    """What keeps pods of kubecarp from starting."""
    control_plane: ControlPlaneSnapshot | None = None

    def group(self, name: str) -> GroupSnapshot | None:
        return next((group for group in self.groups if group.name == name), None)

    def silent_hosts(self) -> dict[str, str]:
        """The state of each host that the detours find Silent or Dead. A host that is Dead for one of them is Dead."""
        if self.nodes is None:
            ready = {
                member.node for group in self.groups for member in group.members if member.ready
            }
        else:
            ready = {name for name, node in self.nodes.items() if node.ready}
        # The report of a node that is not ready may be old.
        reports = {
            name: one.detour.host_states for name, one in self.carp_nodes.items() if name in ready
        }
        # A node that dies leaves its last report behind, so the report of a silent node does not count.
        suspects = _silent(reports.values())
        return _silent(states for name, states in reports.items() if name not in suspects)

    def mark_of(self, host: str, since: str) -> EventSnapshot | None:
        """The last Event about the pods of the host in the silence that began then."""
        began = parse_time(since) or 0.0
        return next(
            (
                mark
                for mark in reversed(self.marks)
                if mark.about == host and (parse_time(mark.time) or 0.0) >= began
            ),
            None,
        )

    def sharing_of(self, group: GroupSnapshot) -> dict[str, SpreadStatus]:
        """By spread address of the group: which nodes serve it."""
        spread = (group.status.get("spread") or {}).get("addresses") or ()
        return {
            address: evaluate_spread(address, group.name, group.status, self.carp_nodes)
            for address in spread
        }

    def services_of(self, group: GroupSnapshot) -> dict[str, list[str]]:
        """By address of the group: the Services that have it, as namespace/name. Addresses of no Service are left out."""
        accepted = group.conditions.get(ConditionType.ACCEPTED)
        if accepted is not None and accepted.status == "False" and not group.members:
            return {}  # it has never run, so the addresses are those of other groups
        users: dict[str, list[str]] = {}
        for service in self.services:
            for address in map(str, service.addresses):
                users.setdefault(address, []).append(service.key)
        return {address: sorted(users[address]) for address in group.addresses if address in users}


def _silent(reports: Iterable[Mapping[str, str]]) -> dict[str, str]:
    found = {pair for states in reports for pair in states.items()}
    return {
        host: state for wanted in ("Silent", "Dead") for host, state in found if state == wanted
    }


def _text(entry: Mapping[str, Any], name: str, otherwise: str = "") -> str:
    """A text, whatever another version or a hand has written there."""
    return str(entry.get(name) or otherwise)


def _word(entry: Mapping[str, Any], name: str, otherwise: _Word) -> _Word:
    """A value of an enumeration. One of a later version is shown as the default; the group's conditions say that it cannot be read."""
    return next((word for word in type(otherwise) if word.value == entry.get(name)), otherwise)


def read_group_snapshot(body: Mapping[str, Any]) -> GroupSnapshot:
    """The group in an object of the API server; raises BadObject."""
    try:
        return _see_group(body)
    except (KeyError, TypeError, ValueError, AttributeError, OverflowError) as error:
        raise BadObject(f"a CarpGroup cannot be read: {type(error).__name__}: {error}") from error


def _see_group(body: Mapping[str, Any]) -> GroupSnapshot:
    metadata = body.get("metadata") or {}
    status = body.get("status") or {}
    spec, _ = upgrade_spec(
        body.get("spec") or {}, metadata
    )  # The condition Accepted already names the old spellings.
    # The plugin may be newer than the operator, whose first release wrote only the old names.
    status = {
        "advertisementInterval": status.get("interval"),
        "successor": status.get("next"),
        **status,
    }
    authentication = spec.get("authentication") or {}
    master = status.get("master") or {}
    members = tuple(_see_member(entry) for entry in status.get("members") or ())
    mode = _word(authentication, "mode", Mode.STRICT)
    checks = spec.get("healthChecks") or ()
    # The status comes first, because it has what runs. The spec stands in until the operator has written one.
    addresses = status.get("addresses") or spec.get("addresses") or ()
    vhid = status.get("vhid", spec.get("vhid"))
    default_interval = format_duration_s(DEFAULT_INTERVAL_S[mode])
    interval = _text(status, "advertisementInterval") or _text(
        spec, "advertisementInterval", default_interval
    )
    return GroupSnapshot(
        name=metadata["name"],
        created=_text(metadata, "creationTimestamp"),
        generation=int(metadata.get("generation") or 0),
        observed_generation=int(status.get("observedGeneration") or 0),
        addresses=tuple(map(without_prefix, addresses)),
        vhid=vhid,
        interval=interval,
        mode=mode,
        dialect=_word(authentication, "dialect", Dialect.COMMON),
        mac_address=_word(spec, "macAddress", MacAddress.AUTO),
        peer_mode=_word(spec.get("peers") or {}, "mode", PeerMode.MULTICAST),
        preempts=bool((spec.get("preemption") or {}).get("enabled")),
        keeps_on_cordon=spec.get("onCordon") == "Keep",
        secret=_text(authentication.get("secretRef") or {}, "name"),
        health_checks=tuple(str(check["name"]) for check in checks),
        checked_ports=tuple(
            check["httpGet"].get("port", 0) for check in checks if check.get("httpGet")
        ),
        closes_node_ports=spec.get("nodePorts") == "Closed",
        closes_host_ports=spec.get("hostPorts") == "Closed",
        pool=_text(metadata.get("labels") or {}, POOL_LABEL),
        master=_text(master, "node"),
        since=_text(master, "since"),
        interface=_text(master, "interface"),
        successor=_text(status, "successor"),
        transitions=int(status.get("transitions") or 0),
        member_count=int(status.get("memberCount") or 0),
        ready_count=int(status.get("readyCount") or 0),
        members=members,
        conditions={
            str(entry["type"]): _see_condition(entry) for entry in status.get("conditions") or ()
        },
        status=status,
    )


def _see_condition(entry: Mapping[str, Any]) -> ConditionSnapshot:
    return ConditionSnapshot(
        type=str(entry["type"]),
        status=_text(entry, "status", "Unknown"),
        reason=_text(entry, "reason"),
        message=_text(entry, "message"),
        since=_text(entry, "lastTransitionTime"),
    )


def _see_member(entry: Mapping[str, Any]) -> MemberSnapshot:
    return MemberSnapshot(
        node=str(entry["node"]),
        state=_text(entry, "state", "Unknown"),
        ready=bool(entry.get("ready")),
        priority=int(entry.get("priority") or 0),
        demotion=int(entry.get("demotion") or 0),
        fitness=Fitness.named(entry.get("fitness")),
        interface=_text(entry, "interface"),
        interface_mac=bool(entry.get("interfaceMac")),
        since=_text(entry, "since"),
        reason=_text(entry, "reason"),
        message=_text(entry, "message"),
    )


def read_event(body: Mapping[str, Any]) -> EventSnapshot:
    """An Event of events.k8s.io/v1."""
    metadata = body.get("metadata") or {}
    return EventSnapshot(
        time=_text(body, "eventTime")
        or _text(body, "deprecatedLastTimestamp")
        or _text(metadata, "creationTimestamp"),
        reason=_text(body, "reason"),
        note=_text(body, "note"),
        warning=body.get("type") == "Warning",
        about=_text(body.get("regarding") or {}, "name"),
    )


def read_operator(lease: Mapping[str, Any]) -> OperatorLease | None:
    """The sign of life in the operator's Lease; None if it cannot be read."""
    spec = lease.get("spec") or {}
    renewed = parse_time(spec.get("renewTime") or "")
    if renewed is None:
        return None
    holder = spec.get("holderIdentity") or ""
    annotations = (lease.get("metadata") or {}).get("annotations") or {}
    return OperatorLease(
        holder=holder, renewed=renewed, marks_pods=annotations.get(MARKS_PODS_ANNOTATION) == holder
    )
