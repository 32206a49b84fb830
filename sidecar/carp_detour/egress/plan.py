"""Computes the desired egress state of this node from the cluster view. It does no IO.

That state says which local pods get which source address and ports, which pods must not leave
without it, and to which node the replies for each port are forwarded. This module also builds the
node's egress reports.

The pods are those that the Service's selector matches, ready or not. The traffic policy makes no
difference. While the API server is down, each node keeps its last list.

Egress leaves a connection alone if it:

- goes to a virtual IP, an address of a node, or the ``podCIDRs`` of a Node
- is routed through any address of another node
- leaves through an interface that is not in the network of the address, such as the tunnel of a CNI
  plugin, unless the default route or the route to one of the ``kubecarp.io/egress-destinations``
  uses that interface

kubecarp knows up to 256 addresses that the nodes have besides those in their Node objects. Further
ones do not count as addresses of a node. If a pod connects to a Service, these rules apply to the
address of the endpoint that it reaches. A change of these settings applies to running UDP flows and
pings too. An established TCP connection keeps its source, and ends if its pod loses the address.
"""

from collections.abc import Container, Iterable, Mapping
from functools import lru_cache
from ipaddress import ip_address, ip_network
from itertools import pairwise
from types import MappingProxyType
from typing import NamedTuple

from carp_common.documents.detour_view import View, packed
from carp_common.documents.egress import Block, Egress, EgressReason
from carp_common.family import Family
from carp_common.objects.detour_report import EgressReport

_network = lru_cache(8192)(ip_network)

REFUSED = "so it refuses the connections of its pods"
"""The consequence of a fault, for the message of a node."""
_FULL_PERCENT = 90
"""The usage from which a node reports that its source ports are exhausted.

Linux tries only some ports for a new connection, so it can fail before all are taken.
"""


class Ports(NamedTuple):
    """A range of source ports from ``first`` to ``last``, both included."""

    first: int
    last: int

    @property
    def size(self) -> int:
        """The number of ports."""
        return self.last - self.first + 1


class Source(NamedTuple):
    """A virtual IP, with one block of source ports that this node owns there."""

    address: bytes
    block: Ports


class Translation(NamedTuple):
    """The source NAT for the local pods of one Service at one virtual IP.

    Connections from ``pods`` to ``destinations`` get ``address`` and one of ``ports`` as their
    source.
    """

    service: str
    pods: frozenset[bytes]
    destinations: tuple[str, ...]
    address: bytes
    ports: Mapping[Source, Ports]
    """For each block, its longest range of ports on which no Service listens."""
    draining: frozenset[Source]
    """The blocks that this node gives back once their connections have ended."""

    @property
    def key(self) -> tuple[str, bytes]:
        """The Service and the virtual IP, which together identify this translation."""
        return self.service, self.address

    def usable(self, proven: Container[Source]) -> dict[Source, Ports]:
        """Return the port ranges for new connections: those of the blocks whose probes return.

        A draining block is included only while no other block works.
        """
        working = {source: ports for source, ports in self.ports.items() if source in proven}
        kept = {source: ports for source, ports in working.items() if source not in self.draining}
        return kept or working


class Guard(NamedTuple):
    """The local pods of one Service, which may reach ``destinations`` only with its address."""

    service: str
    pods: frozenset[bytes]
    destinations: tuple[str, ...]
    addresses: tuple[bytes, ...]
    """The addresses of the Service in all families."""
    may_wait: bool = True
    """False if the Service has an address only in the other family, so that none is expected."""
    other_pods: frozenset[bytes] = frozenset()
    """Pods by their addresses in the other family, since a single-stack Service lists no more."""


class PortReport(NamedTuple):
    """The usage of one Service's source ports on this node. ``EGRESS_REPORTS`` has the details."""

    used_percent: int = 0
    desired: int = 0
    empty: frozenset[Source] = frozenset()


class Finding(NamedTuple):
    """Whether egress works for one Service's pods on this node, as a reason and a message."""

    reason: EgressReason
    message: str = ""


class Plan(NamedTuple):
    """The desired egress state of this node in one address family."""

    own: bytes
    """The InternalIP of this node. It is empty if the node has none in this family."""
    translations: list[Translation]
    owners: dict[Ports, dict[bytes, bytes]]
    """For each block and each virtual IP, the InternalIP of the node that gets the replies."""
    service_ports: dict[bytes, tuple[int, ...]]
    """For each virtual IP, the ports of Services that lie in one of its blocks."""
    nodes: frozenset[bytes]
    """The InternalIPs of all nodes."""
    hosts: frozenset[bytes]
    """All addresses that the nodes have. What is routed to one of them stays in the cluster."""
    inside: tuple[str, ...]
    """The cluster's addresses and networks, other than the InternalIPs. Egress skips them."""
    findings: dict[Egress, Finding]
    """Why some local pods of a Service are not among the ``translations``."""
    guards: list[Guard]
    holds: tuple[Guard, ...] = ()
    """The Services of which a pod is starting. These guards name no pod."""
    known: frozenset[bytes] = frozenset()
    """The addresses of all local pods, if there are ``holds``."""


class Observations(NamedTuple):
    """The actual egress state of this node, from the kernel and from the probes.

    The keys of the mappings are ``Translation.key``.
    """

    held: Container[bytes] = frozenset()
    """The addresses of which this node is master."""
    findings: Mapping[tuple[str, bytes], Finding] = MappingProxyType({})
    ports: Mapping[tuple[str, bytes], PortReport] = MappingProxyType({})


def plan_families(view: View) -> dict[Family, Plan]:
    """Return the plan of each address family that needs rules, by family.

    A pod must not leave over a family in which its Service has no address. If the pod's address in
    that family is unknown, its guard names the pod by its address in the other family.
    """
    plans = {
        family: plan_egress(view, family)
        for family in {Family.of(entry.address) for entry in view.egress}
    }
    for entry in view.egress:
        plan = plans[Family.of(entry.address)]
        if entry.has_address or entry.pods or not _is_family_used(plan):
            continue
        others = (guard for other in plans.values() if other is not plan for guard in other.guards)
        pods = frozenset(pod for one in others if one.service == entry.service for pod in one.pods)
        if pods:
            plan.guards.append(_guard(view, entry, frozenset())._replace(other_pods=pods))
    with_address = {Family.of(entry.address) for entry in view.egress if entry.has_address}
    return {
        family: plan
        for family, plan in plans.items()
        if plan.guards or plan.holds or family in with_address
    }


def _is_family_used(plan: Plan) -> bool:
    return bool(plan.own) or any("/" in text for text in plan.inside)


def _guard(view: View, entry: Egress, pods: frozenset[bytes]) -> Guard:
    addresses = tuple(
        packed(one.address)
        for one in view.egress
        if one.service == entry.service and one.has_address
    )
    may_wait = entry.has_address or not addresses
    return Guard(entry.service, pods, entry.destinations, addresses, may_wait)


def plan_egress(view: View, family: Family) -> Plan:
    """Compute this node's desired egress state in one family.

    A pod that is starting has no address yet, so it gets a hold instead of a guard. The hold spares
    every pod whose address is known.
    """
    entries = [entry for entry in view.egress if Family.of(entry.address) == family]
    nodes = {name: packed(address) for name, address in view.node_addresses(family).items()}
    inside = tuple(text for text in (*view.addresses, *view.inside) if Family.of(text) == family)
    internal = frozenset(nodes.values())
    hosts = internal.union(packed(text) for text in inside if "/" not in text)
    plan = Plan(nodes.get(view.node, b""), [], {}, {}, internal, hosts, inside, {}, [])
    claims: dict[str, Egress] = {}
    for entry in entries:
        _plan_replies(plan, entry, nodes)
        if pods := _claim_pods(plan, entry, claims):
            if entry.destinations:
                plan.guards.append(_guard(view, entry, pods))
            if entry.has_address:
                _plan_translation(plan, entry, view.node, pods)
    starting = [one for one in entries if one.is_starting and one.destinations]
    if not (starting and _is_family_used(plan)):
        return plan
    known = (pod for pod in (*view.known_pods, *claims) if Family.of(pod) == family)
    return plan._replace(
        holds=tuple(_guard(view, entry, frozenset()) for entry in starting),
        known=frozenset(map(packed, known)),
    )


def own_addresses(view: View, local: Iterable[bytes]) -> list[str]:
    """Return the addresses of this node that other nodes might mistake for external destinations.

    Connections to them must not be translated. Linux drops a packet that comes from one of its own
    addresses, so a master would not answer a pod that uses the virtual IP.
    """
    pod_networks = [_network(text) for text in view.inside if "/" in text]
    return [
        str(address)
        for address in map(ip_address, sorted(set(local)))
        if not (address.is_loopback or address.is_link_local or str(address) in view.addresses)
        and not any(address in network for network in pod_networks)
    ]


def _plan_replies(plan: Plan, entry: Egress, nodes: Mapping[str, bytes]) -> None:
    address = packed(entry.address)
    for node, first, last, _ in entry.blocks:
        if node in nodes:
            plan.owners.setdefault(Ports(first, last), {}).setdefault(address, nodes[node])
        if taken := [port for port in entry.service_ports if first <= port <= last]:
            plan.service_ports[address] = (*plan.service_ports.get(address, ()), *taken)


def _claim_pods(plan: Plan, entry: Egress, claims: dict[str, Egress]) -> frozenset[bytes]:
    """Return the pods that may use this Service's address as their source, and record conflicts.

    A pod of several Services uses the address of the oldest one, which comes first in the view.
    """
    pods = set()
    for pod in entry.pods:
        oldest = claims.setdefault(pod, entry)
        if packed(pod) in plan.nodes or pod in plan.inside:
            message = "a pod with hostNetwork keeps the node's address; remove that setting"
            plan.findings[entry] = Finding(EgressReason.HOST_NETWORK, message)
        elif oldest.address != entry.address:
            message = (
                f"the pod at {pod} uses the address of the older Service {oldest.service}; "
                "remove the annotation from one of the two"
            )
            plan.findings[entry] = Finding(EgressReason.POD_CLAIMED, message)
        else:
            pods.add(packed(pod))
    return frozenset(pods)


def _plan_translation(plan: Plan, entry: Egress, node: str, pods: frozenset[bytes]) -> None:
    address = packed(entry.address)
    blocks = {_source(address, block): block for block in entry.blocks if block.node == node}
    runs = {source: _longest_free_range(source.block, entry.service_ports) for source in blocks}
    if not plan.own:
        message = (
            f"it has no InternalIP in the family of {entry.address}, {REFUSED}; "
            "give its kubelet one"
        )
        plan.findings[entry] = Finding(EgressReason.UNSUPPORTED, message)
    elif not blocks:
        message = f"it waits for a block of ports, {REFUSED}"
        plan.findings[entry] = Finding(EgressReason.PENDING, message)
    elif ports := {source: run for source, run in runs.items() if run}:
        draining = frozenset(source for source, block in blocks.items() if block.is_draining)
        plan.translations.append(
            Translation(entry.service, pods, entry.destinations, address, ports, draining)
        )
    else:
        message = (
            f"Services have all ports of its block, {REFUSED}; give them an address of their own"
        )
        plan.findings[entry] = Finding(EgressReason.NO_FREE_PORTS, message)


def _source(address: bytes, block: Block) -> Source:
    return Source(address, Ports(block.first, block.last))


def _longest_free_range(block: Ports, taken: Iterable[int]) -> Ports | None:
    """Return the longest part of the block without a taken port, because NAT needs one range."""
    within = sorted(port for port in taken if block.first <= port <= block.last)
    gaps = pairwise([block.first - 1, *within, block.last + 1])
    below, above = max(gaps, key=lambda gap: gap[1] - gap[0])
    return Ports(below + 1, above - 1) if above - below > 1 else None


def report(entry: Egress, plan: Plan, seen: Observations) -> EgressReport | None:
    """Return this node's report about one egress address of a Service, or None if it has no role.

    A node reports if it has pods of the Service or is master. The master lists all nodes with pods,
    because a node without a detour sends no report of its own.
    """
    address = packed(entry.address)
    is_master = address in seen.held
    if not (entry.has_address and (entry.pods or is_master)):
        return None
    reason, message = _finding(entry, plan, seen) if entry.pods else ("", "")
    ports = seen.ports.get((entry.service, address), PortReport())
    draining = {_source(address, block) for block in entry.blocks if block.is_draining}
    return EgressReport(
        service=entry.service,
        address=entry.address,
        reason=str(reason),
        message=message,
        ports_used_percent=ports.used_percent,
        ports_desired=ports.desired,
        empty_blocks=tuple(sorted(source.block.first for source in ports.empty & draining)),
        master=is_master,
        nodes=entry.nodes if is_master else (),
    )


def _finding(entry: Egress, plan: Plan, seen: Observations) -> Finding:
    key = entry.service, packed(entry.address)
    if entry in plan.findings:
        return plan.findings[entry]
    if seen.ports.get(key, PortReport()).used_percent >= _FULL_PERCENT:
        message = (
            f"one destination takes nearly all its ports at {entry.address}; let the pods reuse "
            "their connections"
        )
        return Finding(EgressReason.NO_FREE_PORTS, message)
    finding = seen.findings.get(key, Finding(EgressReason.PENDING, "waiting for its first probe"))
    if entry.problem and finding.reason is EgressReason.TRANSLATED:
        message = f"the first connections of a new pod have the node's address: {entry.problem}"
        return Finding(EgressReason.UNSUPPORTED, message)
    return finding
