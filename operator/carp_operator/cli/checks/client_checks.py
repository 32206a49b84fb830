"""Connects to the Services from the user's computer, as a client would.

No program in the cluster sees a firewall or a NetworkPolicy that drops the packets of clients. But
the user's computer may have no route or no permission, so every result is only a note.
"""

import contextlib
import errno
import socket
from collections.abc import Callable, Container, Iterator, Mapping
from concurrent.futures import Executor, ThreadPoolExecutor
from typing import Any, NamedTuple

from carp_common.objects import k8s
from carp_common.objects.group import outage_of
from carp_common.runtime.enumerations import join_names
from carp_common.status.severity import Severity
from carp_operator.api.reasons import ConditionType, Reason
from carp_operator.api.service import Service
from carp_operator.cli.checks.results import CheckResult
from carp_operator.cli.checks.share_checks import TIMEOUT_S, ConnectResults, try_shares
from carp_operator.cli.model.snapshot import GroupSnapshot, Snapshot
from carp_operator.cli.text import listed
from carp_operator.groups.doubts import unheard_members

_PARALLEL_CONNECTIONS = 128
_NO_ROUTE = (errno.ENETUNREACH, errno.EAFNOSUPPORT, errno.EADDRNOTAVAIL)
_DISCARD_PORT = 9
"""The port of a Service that exists only for egress."""

Policies = Callable[[str], list[dict[str, Any]]]
"""Returns the NetworkPolicies of a namespace."""


class _Target(NamedTuple):
    service: Service
    group: GroupSnapshot
    address: str
    port: int
    slots: Mapping[str, int]
    """The slots of each node that has a share of the clients. Empty unless it is spread."""

    def __str__(self) -> str:
        host = f"[{self.address}]" if ":" in self.address else self.address
        return f"{host}:{self.port}"


def connect(address: str, port: int) -> int:
    """Open a TCP connection and close it. Return 0 on success, or else the errno."""
    try:
        socket.create_connection((address, port), TIMEOUT_S).close()
    except OSError as error:
        return error.errno or errno.ETIMEDOUT
    return 0


def check_services(
    snapshot: Snapshot, policies_of: Policies, explained: Container[str] = ()
) -> tuple[int, list[CheckResult]]:
    """Return how many addresses of Services answer, and a note for each one that does not.

    ``explained`` names the groups whose outages the caller prints before these notes.
    """
    targets = list(_targets(snapshot))
    with (
        ThreadPoolExecutor(_PARALLEL_CONNECTIONS) as connections,
        ThreadPoolExecutor(_PARALLEL_CONNECTIONS) as threads,
    ):
        results = list(threads.map(lambda target: _connect_to(target, connections), targets))
    answered = sum(not any(result.errors) for result in results)
    # A refused connection was answered by the node, so the node is reachable.
    has_way = any(error in (0, errno.ECONNREFUSED) for result in results for error in result.errors)
    findings = []
    for target, result in zip(targets, results, strict=True):
        if all(result.errors):
            error = result.errors[0]
            symptom = "refuses connections" if error == errno.ECONNREFUSED else "does not answer"
            cause = _known_cause(target, snapshot, explained) or (
                _likely_causes(target, error, policies_of, has_way=has_way)
                + _spread_hint(target, error, policies_of)
            )
            message = f"{target} {symptom} from this computer; {cause}"
            findings.append(CheckResult(Severity.INFO, target.service.key, message))
        elif any(result.errors):
            findings.append(
                CheckResult(Severity.INFO, target.service.key, _partly_failing(target, result))
            )
    if answered and (node := _own_node(snapshot)):
        message = (
            "this computer is that node, whose kube-proxy leads straight to the pods; to test the "
            "addresses, run this command on a computer outside the cluster"
        )
        findings.append(CheckResult(Severity.INFO, node, message))
    return answered, findings


def _connect_to(target: _Target, connections: Executor) -> ConnectResults:
    if len(target.slots) > 1:
        return try_shares(target.address, target.port, target.slots, connections)
    return ConnectResults([connections.submit(connect, target.address, target.port).result()])


def _partly_failing(target: _Target, result: ConnectResults) -> str:
    """Return the message for a spread address at which only some connections are answered."""
    checks = "the route back to this computer, the firewall, kube-proxy and the pods"
    if result.failing_nodes:
        return (
            f"{target} does not answer the clients that are spread to "
            f"{listed(result.failing_nodes)}; check {checks} there. Meanwhile, `kubectl carp "
            f"maintenance {result.failing_nodes[0]} on` takes its share away"
        )
    failed = sum(map(bool, result.errors))
    return (
        f"{target} has failed {failed} of {len(result.errors)} connections from this computer, but "
        f"not those of one node, unless a NAT hides that; check {checks} on "
        f"{listed(sorted(target.slots))}"
    )


def _spread_hint(target: _Target, error: int, policies_of: Policies) -> str:
    """Return a hint for a spread address at which no node answers."""
    if not target.slots or error in _NO_ROUTE:
        return ""
    # The policies of a CNI plugin's own kinds have the same effect, and some of them reject.
    names = _isolating_policies(target.service, policies_of)
    policy = f"the NetworkPolicy {listed(names)}" if names else "a NetworkPolicy"
    return (
        f". The address is spread to {listed(sorted(target.slots))}, so {policy} sees the "
        "address of the client instead of that of a node, and has to allow it"
    )


def _isolating_policies(service: Service, policies_of: Policies) -> list[str]:
    return [
        policy.metadata.name
        for policy in k8s.read_all(k8s.NetworkPolicy, policies_of(service.namespace))
        if _may_isolate(policy.spec, service.selector)
    ]


def _own_node(snapshot: Snapshot) -> str:
    """Return the name of the node on which this program runs, or an empty string."""
    nodes = (snapshot.nodes or {}).values()
    return next((node.name for node in nodes if any(map(is_local, node.addresses))), "")


def is_local(address: str) -> bool:
    """Return whether this computer has the address. That sends no packet."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with contextlib.suppress(OSError), socket.socket(family, socket.SOCK_DGRAM) as probe:
        probe.connect((address, _DISCARD_PORT))
        return bool(probe.getsockname()[0] == probe.getpeername()[0])
    return False


def untested_services(snapshot: Snapshot) -> list[str]:
    """Return our Services that have an address, but no port that ``check_services`` could try."""
    ours = (service for service in snapshot.services if service.condition and service.addresses)
    return sorted(service.key for service in ours if not _tcp_ports(service))


def _tcp_ports(service: Service) -> set[int]:
    ports = {port for protocol, port in service.ports if protocol == "TCP"}
    return ports - {_DISCARD_PORT} if service.egress.is_used else ports


def _targets(snapshot: Snapshot) -> Iterator[_Target]:
    """Yield the lowest TCP port of each Service, at each of its addresses that a group has."""
    groups = {
        address: group for group in snapshot.groups if group.members for address in group.addresses
    }
    for service in snapshot.services:
        ports = _tcp_ports(service)
        if not (ports and service.condition):
            continue
        for address in map(str, service.addresses):
            if address in groups:
                group = groups[address]
                yield _Target(service, group, address, min(ports), _slots(snapshot, group, address))


def _slots(snapshot: Snapshot, group: GroupSnapshot, address: str) -> dict[str, int]:
    master = snapshot.carp_nodes.get(group.master)
    report = master.detour.spread_at(address) if master else None
    return {node.name: node.slots for node in report.nodes if node.slots} if report else {}


def _known_cause(target: _Target, snapshot: Snapshot, explained: Container[str]) -> str:
    """Return the cause of a failed connection if a status reports it, or an empty string."""
    group = target.group
    if outage := outage_of(target.service.key, group.status.unserved):
        return f"see {group.name} above" if group.name in explained else outage.message
    degraded = group.conditions.get(ConditionType.DEGRADED)
    if degraded and degraded.reason == Reason.ADDRESS_TAKEN:
        return f"another host answers for an address of {group.name}"
    if not group.master or group.master in snapshot.silent_hosts():
        return f"no working node has the address; run `kubectl carp describe {group.name}`"
    if cause := unheard_members(group.status).get(group.master):
        return f"{group.master} has the address, but {cause}"
    return ""


def _likely_causes(target: _Target, error: int, policies_of: Policies, *, has_way: bool) -> str:
    """Return what the user should check, depending on the error of the connection."""
    service = target.service
    master = target.group.master
    if error == errno.ECONNREFUSED and not service.selector:
        return "it has no selector, so check that an EndpointSlice lists a working server"
    if error == errno.ECONNREFUSED:
        return (
            "check that the pods listen at the targetPort of the Service, and that no firewall on "
            f"{master} rejects the port"
        )
    if error in _NO_ROUTE:
        return "it has no route to that address, so try from the network of your clients"
    causes = []
    if service.has_source_ranges:
        causes.append("its loadBalancerSourceRanges")
    if policies := _isolating_policies(service, policies_of):
        causes.append(f"the NetworkPolicy {listed(policies)}")
    causes.append(f"the firewall of {master}")
    causes.append(f"the kube-proxy and the conntrack limit of {master}")
    causes.append(f"the pod network between {master} and the pods")
    if error == errno.EHOSTUNREACH or not has_way:
        causes.append("the routers, switches or hypervisors on the way from this computer")
    return f"check {join_names(causes)}"


def _may_isolate(policy: k8s.NetworkPolicySpec, selector: Mapping[str, str]) -> bool:
    """Return whether a NetworkPolicy may limit who connects to the pods with this selector."""
    labels = policy.pod_selector.match_labels
    contradicts = any(selector.get(key, value) != value for key, value in labels.items())
    return "Ingress" in (policy.policy_types or ["Ingress"]) and not contradicts
