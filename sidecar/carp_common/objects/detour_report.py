"""The report of the detour on one node, which is ``status.detour`` of its CarpNode.

Each part of the detour fills some of the fields. The detour merges them and writes them to a file,
and the agent adds ``clusterIPs`` and ``cilium``.
"""

from collections.abc import Iterable
from typing import Annotated

from msgspec import field, structs

from carp_common.documents.schema import (
    KEEP_EMPTY,
    REQUIRED,
    Address,
    Document,
    Message,
    NodeName,
    Time,
    about,
    at_most,
    between,
)
from carp_common.family import Family
from carp_common.status.codes import Code

_FirstPort = Annotated[int, between(1, 65535), about("The first port of a block.")]
_Neighbor = Annotated[str, about("The address of a node.")]


class AvoidedHost(Document):
    """One host."""

    name: str
    """The name of the Node."""
    state: Annotated[str, at_most(16)] = "Silent"
    """Silent, Dead or Returning."""
    since: Annotated[Time, REQUIRED] = ""
    """When the host stopped answering."""


class SkippedService(Document):
    """One Service."""

    name: str = ""
    """The Service, as namespace/name."""
    reason: Message = ""
    """Why the Service is skipped."""


class NodeShare(Document):
    """One node."""

    name: str
    """The name of the Node."""
    slots: Annotated[int, between(0, 512)]
    """How many of the 512 slots the node has. A slot is a fixed share of the clients."""
    reason: Annotated[str, at_most(64)] = ""
    """Why the node has no slots: Avoided, NoDetour, Filtered, Draining or NoPod."""


class SpreadReport(Document):
    """Addresses whose clients are divided among the nodes in the same way."""

    addresses: Annotated[tuple[Address, ...], at_most(1024)] = ()
    """The addresses."""
    nodes: Annotated[tuple[NodeShare, ...], at_most(255), KEEP_EMPTY] = ()
    """The nodes that may serve the addresses. With externalTrafficPolicy Local, these are the nodes
    with a ready pod."""
    problem: Message = ""
    """Why this node serves the addresses alone."""
    note: Message = ""
    """Which clients are left to kube-proxy or to the master, and why."""

    @property
    def serving(self) -> int:
        """How many nodes have slots."""
        return sum(node.slots > 0 for node in self.nodes)


class EgressReport(Document):
    """One address of one Service."""

    service: str
    """The Service, as namespace/name."""
    address: Address
    reason: Annotated[str, at_most(64)] = ""
    """If this node has pods of the Service: Translated, or why they do not use the address."""
    message: Message = ""
    ports_used_percent: Annotated[int, between(0, 100), KEEP_EMPTY] = 0
    """How much of this node's ports the busiest destination takes."""
    ports_desired: Annotated[int, KEEP_EMPTY] = field(default=0, name="portsWanted")
    """How many ports this node asks for."""
    empty_blocks: Annotated[tuple[_FirstPort, ...], at_most(128)] = ()
    """The draining blocks of this node that have no connection left."""
    master: bool = False
    """Whether this node has the address."""
    nodes: Annotated[tuple[NodeName, ...], at_most(256)] = ()
    """On the master: all nodes with pods of the Service."""


class DetourReport(Document):
    """The state of the detour, which steers the connections of Services around dead hosts."""

    active: bool | None = None
    """Whether the detour works on this node."""
    reason: Message = ""
    """Why the detour is not active."""
    reason_code: Annotated[str, at_most(32)] = ""
    """The code of that reason."""
    probing: bool | None = None
    """Whether the node probes for dead hosts. That works without kube-proxy too.

    If it does, every host that is neither avoided nor unknown has answered.
    """
    cluster_ips: bool = field(default=False, name="clusterIPs")
    """Whether detour.clusterIPs is on."""
    cilium: bool = False
    """Whether Cilium runs on the node, and so balances the connections of its pods."""
    problems: Annotated[tuple[Message, ...], at_most(8)] = ()
    """The current errors of the detour."""
    outdated_proxy: Message = ""
    """Names a ready pod that kube-proxy has lacked for long."""
    isolated: bool = False
    """True if most hosts do not answer, so that this node suspects its own network."""
    avoided_hosts: Annotated[tuple[AvoidedHost, ...], at_most(64)] = ()
    """The hosts that have stopped answering. If the detour is active, their pods get no new
    connections from this node."""
    unknown_hosts: Annotated[tuple[NodeName, ...], at_most(64)] = ()
    """Hosts that answer no ping and are not avoided."""
    translated_services: int | None = None
    """The number of Services whose connections are redirected away from the avoided hosts."""
    skipped_services: Annotated[tuple[SkippedService, ...] | None, at_most(16)] = None
    """The Services with pods on avoided hosts that the detour leaves to kube-proxy, and those
    with an endpoint whose node is unknown."""
    draining_connections: int | None = field(default=None, name="olderConnections")
    """The number of connections that are still draining at addresses that this node has handed
    over."""
    has_addresses: bool | None = None
    """Whether the node still had addresses of Services when it counted those connections.

    If so, their number may still grow.
    """
    neighbors: Annotated[tuple[_Neighbor, ...] | None, at_most(2)] = None
    """For each address family, the next node in address order whose detour answers."""
    handover_warnings: Annotated[tuple[Message, ...], at_most(8)] = ()
    """Why a planned move would reset open connections."""
    spread: Annotated[tuple[SpreadReport, ...], at_most(256)] = ()
    """How the clients are divided for the spread addresses of which this node is master."""
    egress: Annotated[tuple[EgressReport, ...], at_most(1024)] = ()
    """The Services with egress that have pods on this node, or whose master it is."""
    own_addresses: Annotated[tuple[Address, ...], at_most(256)] = ()
    """While a Service has egress: the addresses of this node, to which no pod is translated."""

    @property
    def reported(self) -> bool:
        """Whether the node has reported a detour at all."""
        return self != NO_DETOUR

    @property
    def code(self) -> str:
        """The machine-readable code for why the detour is off."""
        return self.reason_code or Code.OTHER

    @property
    def hangs(self) -> bool:
        """Whether the program ``carp-detour`` on the node hangs or has exited.

        Without it, new connections still go to the pods of dead nodes.
        """
        return self.code == Code.NOT_RUNNING

    @property
    def avoided(self) -> dict[str, str]:
        """The time since which each host is avoided."""
        return {host.name: host.since for host in self.avoided_hosts}

    @property
    def host_states(self) -> dict[str, str]:
        """The state of each avoided host."""
        return {host.name: host.state for host in self.avoided_hosts}

    def egress_at(self, service: str, address: str) -> EgressReport | None:
        """Return the report about one address of a Service with egress, if there is one."""
        found = (one for one in self.egress if one.address == address and one.service == service)
        return next(found, None)

    def spread_at(self, address: str) -> SpreadReport | None:
        """Return the report about one spread address, if there is one."""
        return next((report for report in self.spread if address in report.addresses), None)


NO_DETOUR = DetourReport()


class DetourFile(DetourReport):
    """The detour's status file, which has one more field for the agent alone."""

    without_rules: Annotated[tuple[Family, ...], at_most(2)] = ()
    """The address families that lack the rules of kube-proxy.

    The agent may not read the firewall itself.
    """


_DEFAULTS = structs.asdict(DetourFile())


def merge(reports: Iterable[DetourReport]) -> DetourFile:
    """Combine the fields that the parts of the detour have set. The last part wins a conflict."""
    fields = {
        name: value
        for report in reports
        for name, value in structs.asdict(report).items()
        if value != _DEFAULTS[name]
    }
    return DetourFile(**fields)
