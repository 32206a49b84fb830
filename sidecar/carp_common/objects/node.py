"""The CarpNode. The operator writes its spec, and ``carp_agent.report`` writes its status."""

from typing import TYPE_CHECKING, Annotated

from carp_common.documents.schema import (
    ATOMIC,
    KEEP_EMPTY,
    REQUIRED,
    Address,
    Document,
    Message,
    Time,
    about,
    at_most,
    between,
)
from carp_common.objects.detour_report import NO_DETOUR, DetourReport
from carp_common.objects.group_report import GroupName, GroupReport

if TYPE_CHECKING:
    from carp_common.documents.group_entry import GroupEntry
else:
    # msgspec would drop the settings that ``GroupEntry`` does not name.
    GroupEntry = dict

MAX_GROUPS_OF_A_NODE = 1024
"""The maximum number of groups in a CarpNode, because lists in a schema need a bound.

It allows for four interfaces with all 255 VHIDs in use, which is more than one host can carry.
"""
_FOR_EACH_GROUP = at_most(MAX_GROUPS_OF_A_NODE)
_Vhid = Annotated[int, between(1, 255), about("A VHID.")]
_KeyName = Annotated[str, at_most(63), about("The name of a key.")]


class SealedKeys(Document):
    """The keys of these groups, encrypted for this node alone (HPKE, RFC 9180)."""

    version: Annotated[str, at_most(63), REQUIRED] = ""
    """Changes whenever the keys or the node's key pair change."""
    sealed: Annotated[str, at_most(1 << 20), REQUIRED] = ""
    """The encrypted keys, in base64.

    It is empty if the node has reported an invalid public key.
    """


NO_KEYS = SealedKeys()


class KeyReferences(Document):
    """The fields in the authentication of an entry that name its keys."""

    secret_name: str = ""
    """The Secret in the operator's namespace that contains the group's keys."""
    owner: Annotated[str | None, at_most(63)] = None
    """The UID of the CarpGroup that owns the keys. If a group is deleted and created again, it gets
    new keys under the old names."""
    sign: Annotated[str | None, at_most(63)] = None
    """The name of the key that signs adverts."""
    accept: Annotated[tuple[_KeyName, ...], at_most(8)] = ()
    """The names of further keys that are accepted during a key rotation."""


class HandoverEntry(Document):
    """A handover to carry out once, if this node is the master."""

    id: Annotated[str, at_most(63)]
    """Identifies the request, so that it is never carried out twice."""
    to: Annotated[str, at_most(64)] = ""
    """The address of the member that should take over. By default, the best backup does."""
    force: bool = False
    """If true, the handover may go to a member that cannot serve."""
    requested_at: Annotated[Time, REQUIRED] = ""
    """When the handover was requested. An old request is ignored."""


class NodeSpec(Document):
    """What the node should run. The operator writes it, and reverts manual changes."""

    roll_call: int = 0
    """A counter that the operator raises to make the node send a fresh report."""
    groups: Annotated[tuple[GroupEntry, ...], _FOR_EACH_GROUP, ATOMIC] = ()
    """The groups of which this node is a member."""
    omit_master_of: Annotated[tuple[GroupName, ...], _FOR_EACH_GROUP, ATOMIC] = ()
    """The groups for which this node, as a backup, does not report who is master. In a group of
    more than ten members, only a few do."""
    keys: SealedKeys = NO_KEYS


class HeartbeatReport(Document):
    """Shows that the agent reaches the API server. It reports each change, and also when nothing
    has changed for one period.
    """

    time: Time = ""
    """When the agent sent this report, by the clock of the node."""
    period_seconds: int | None = None
    """How long it takes at most until the next report."""


class LoggedWarning(Document, kw_only=True):
    """One warning."""

    program: Annotated[str, at_most(16)] = ""
    """agent or sidecar."""
    message: Message
    time: Time
    """When it was logged. A repetition within ten minutes does not count."""
    group: Annotated[str, at_most(63)] = ""
    """The group that it concerns."""
    lasting: bool = False
    """Whether it describes a state that has not ended."""
    condition: Annotated[str, at_most(32)] = ""
    """A name for that state, such as processor."""


class AgentReport(Document):
    """The agent, which connects this node to the Kubernetes API."""

    version: Annotated[str, at_most(32)] = ""
    """Its version."""
    public_key: Annotated[str, at_most(64)] = ""
    """The public key with which the operator encrypts the keys of the groups (X25519, in
    base64)."""


class SidecarReport(Document):
    """The sidecar, which is the CARP daemon of this node."""

    running: Annotated[bool, KEEP_EMPTY] = False
    """Whether the sidecar responds."""
    version: Annotated[str, at_most(32)] = ""
    """Its version."""
    started: Time = ""
    """When it started."""


class InterfaceReport(Document):
    """One interface."""

    name: Annotated[str, at_most(15)]
    """Its name."""
    state: Annotated[str, at_most(4)] = ""
    """Up or Down."""
    addresses: Annotated[tuple[Address, ...], at_most(64), KEEP_EMPTY] = ()
    """The node's own addresses on the interface."""
    vhids_in_use: Annotated[tuple[_Vhid, ...], at_most(255)] = ()
    """The VHIDs that foreign VRRP routers and CARP groups advertise on the interface."""
    deprecated_prefixes: Annotated[tuple[Address, ...], at_most(64)] = ()
    """The IPv6 subnets in which all addresses of the node are deprecated."""


class HostPort(Document):
    """One port."""

    port: Annotated[int, between(0, 65535)]
    """The port number."""
    protocol: Annotated[str, at_most(4)]
    """TCP, UDP or SCTP."""
    legacy: Annotated[bool, KEEP_EMPTY] = False
    """True if the port is in the rules of iptables-legacy, where the sidecar cannot close it."""


class NodeStatus(Document):
    """The observed state of the node. Only its agent writes it."""

    heartbeat: HeartbeatReport | None = None
    observed_generation: int = 0
    """The generation of this object that the sidecar runs."""
    problems: Annotated[tuple[Message, ...], at_most(32)] = ()
    """The errors that keep parts of the newest generation from running."""
    logged_warnings: Annotated[tuple[LoggedWarning, ...], at_most(16)] = ()
    """The latest warnings in the logs of the agent and the sidecar that no other field shows."""
    agent: AgentReport = AgentReport()
    sidecar: SidecarReport = SidecarReport()
    interfaces: Annotated[tuple[InterfaceReport, ...], at_most(64), ATOMIC, KEEP_EMPTY] = ()
    """The interfaces of the node that a group could use."""
    detour: DetourReport = NO_DETOUR
    outdated_view: Message = ""
    """Why the agent's view of Services and their pods is stale. Absent if it is up to date."""
    host_ports: Annotated[tuple[HostPort, ...], at_most(128)] = ()
    """The hostPorts that the CNI plugin portmap has opened at every address of the node."""
    roll_call: int | None = None
    """The last value of spec.rollCall that the agent has seen."""
    kube_proxy_port: Annotated[int, between(1, 65535)] = 0
    """The port at which kube-proxy has answered since the agent started."""
    kube_proxy_needs_ipv6: bool = False
    """True if kube-proxy has answered at ::1, but not at 127.0.0.1."""
    gateways: Annotated[tuple[Address, ...], at_most(16)] = ()
    """The gateways of the node's default routes."""
    groups: Annotated[tuple[GroupReport, ...], _FOR_EACH_GROUP, ATOMIC, KEEP_EMPTY] = ()
    """The state of each group on this node."""
