"""Decides whether this node can forward the traffic of a group's clients to the pods. No IO.

A packet needs four things on its way from the NIC to a pod: a rule of kube-proxy that leads to a
running pod, IP forwarding, a route, and the pod network. kube-proxy's health endpoint shows none of
them. If one is missing, the group has a *forwarding fault* on this node. The agent then demotes the
group, and reports why. The demotion needs no API server, which the same fault may have cut off.

A needless move of the addresses resets clients, so three rules limit what a fault can do:

* A missing part counts only if the pods of the group depend on it. For example, a pod on this node
  does not need the network between the nodes.
* A fault only demotes the member, and does not lower its fitness, which the election compares
  first. So the addresses never go to a member whose health checks fail, such as a node without a
  pod of a Service with the policy ``Local``.
* A change that could move the addresses is debounced for longer than one that keeps them in place.
  So a fault that begins or ends on all nodes at once moves nothing.
"""

from collections.abc import Callable, Container
from dataclasses import dataclass
from enum import Enum, auto
from typing import NamedTuple

from carp_agent.carpnode import CarpNode
from carp_agent.view.backends import Backend
from carp_common.documents.group_entry import GroupEntry
from carp_common.documents.outdated import DEMOTION
from carp_common.family import Family

_STAY_DELAY_S = 1.0
"""The debounce time for a backup's new fault or a master's recovery, which move no address."""
_MOVE_DELAY_S = 3.0
"""The debounce time for a master's new fault or a backup's recovery, which may move addresses."""
_PLUGIN_RESTART_S = 30.0
"""The grace period before a pod network that is reported as not ready counts as a fault.

Calico sets NetworkUnavailable during each restart, although its routes keep working.
"""
_SAMPLED_HOSTS = 8
"""The route check of a group samples one pod on each of at most this many other nodes."""


class Route(Enum):
    """Which kind of route leads to an address."""

    NONE = auto()
    DEFAULT = auto()
    SPECIFIC = auto()


@dataclass(frozen=True, slots=True, kw_only=True)
class Facts:
    """A snapshot of what forwarding on this node depends on: kube-proxy, sysctls and routes."""

    node: str
    uses_kube_proxy: bool
    """Whether the node uses kube-proxy. A replacement in eBPF may need no forwarding or routes."""
    kube_proxy_runs: bool
    lacks_rules: bool
    """Whether kube-proxy runs, but none of its rules are in the kernel."""
    network_problem: str
    """Why the pod network is not ready, according to the Node object. Empty if it is ready."""
    dead_hosts: Container[str]
    disabled_forwarding: Callable[[bytes, str], str]
    """Given a destination and the NIC, returns the sysctl that prevents forwarding, or ""."""
    route_to: Callable[[bytes], Route]


class _Fault(NamedTuple):
    message: str
    grace_s: float = 0.0


class GroupForwarding:
    """Detects and debounces the forwarding fault of one group on this node.

    ``fault`` is the initial state, which the previous agent has reported.
    """

    def __init__(self, fault: str = "") -> None:
        self.fault = fault
        """Why this node cannot reach the group's pods, and what to do. Empty if it can."""
        self._found = _Fault(fault)
        self._found_at = 0.0
        self._pods_in_rules = frozenset[Backend]()
        """The pods at the time when kube-proxy last ran. Its rules still lead to them."""
        self._once_routed: set[tuple[str, Family]] = set()
        """The pairs of node and address family whose pods have had a specific route."""
        self._network_was_ready = False

    @property
    def is_healthy(self) -> bool:
        """Whether there is no fault, and none is being debounced."""
        return not (self.fault or self._found.message)

    def update(
        self, pods: frozenset[Backend], facts: Facts, now: float, *, nic: str, is_master: bool
    ) -> None:
        """Check whether this node can forward to ``pods``, and update ``fault`` after a debounce.

        The delay is longer for a change that could move the addresses.
        """
        if facts.kube_proxy_runs:
            self._pods_in_rules = pods
        if not facts.network_problem:
            self._network_was_ready = True
        found = self._find(pods, facts, nic)
        if found != self._found:
            self._found = found
            self._found_at = now
        could_move = bool(found.message) == is_master
        delay_s = found.grace_s + (_MOVE_DELAY_S if could_move else _STAY_DELAY_S)
        if now - self._found_at >= delay_s:
            self.fault = found.message

    def _find(self, pods: frozenset[Backend], facts: Facts, nic: str) -> _Fault:
        if facts.lacks_rules:
            return _Fault(
                "kube-proxy runs, but has no rules in the kernel; delete its nftables tables "
                "`kube-proxy` if they exist, restart it, and keep firewall scripts from flushing "
                "its tables"
            )
        if facts.uses_kube_proxy:
            if self._pods_in_rules - pods:
                return _Fault("the Service proxy is down, and leads to a former pod; start it")
            if sysctl := _disabled_forwarding(pods, facts, nic):
                return _Fault(f"IP forwarding is off; set the sysctl {sysctl} to 1")
            if self._lacks_routes(_route_sample(pods, facts), facts):
                return _Fault("the routes to the pods are missing; restart the network plugin")
        return self._network_fault(pods, facts) if facts.network_problem else _Fault("")

    def _network_fault(self, pods: frozenset[Backend], facts: Facts) -> _Fault:
        """Return the fault of a node whose pod network is reported as not ready.

        If the network plugin has worked before, it gets a grace period in which to restart. After a
        boot it gets none, because there are no routes from an earlier run.
        """
        remote = frozenset(pod for pod in pods if pod.in_pod_network and pod.host != facts.node)
        if not remote:
            return _Fault("")
        routes = (facts.route_to(pod.address) for pod in _route_sample(remote, facts))
        has_worked = self._network_was_ready or Route.SPECIFIC in routes
        grace_s = _PLUGIN_RESTART_S if has_worked else 0.0
        return _Fault(f"{facts.network_problem}; check the network plugin", grace_s)

    def _lacks_routes(self, pods: list[Backend], facts: Facts) -> bool:
        """Return whether this node has a route to none of these pods.

        Some networks reach all pods through the default gateway. So the default route counts as a
        route, unless the pods had a specific route before.
        """
        routes = {(pod.host, Family.of(pod.address)): facts.route_to(pod.address) for pod in pods}
        routed = {target for target, route in routes.items() if route is Route.SPECIFIC}
        self._once_routed = routed | self._once_routed.intersection(routes)
        has_lost_routes = bool(self._once_routed) and not routed
        return has_lost_routes or set(routes.values()) == {Route.NONE}


def _disabled_forwarding(pods: frozenset[Backend], facts: Facts, nic: str) -> str:
    """Return the name of a sysctl that disables IP forwarding to these pods, or ""."""
    forwarded = (pod.address for pod in pods if pod.in_pod_network or pod.host != facts.node)
    one_per_family = {Family.of(address): address for address in forwarded}
    sysctls = (facts.disabled_forwarding(address, nic) for address in one_per_family.values())
    return max(sysctls, default="")


def _route_sample(pods: frozenset[Backend], facts: Facts) -> list[Backend]:
    """Choose the pods, at most one per host, to which this node's routes are checked.

    The node has a forwarding fault if it has a route to none of them.
    """
    by_host = {
        pod.host: pod
        for pod in sorted(pods)
        if pod.in_pod_network and not pod.is_terminating and pod.host not in facts.dead_hosts
    }
    remote = [pod for host, pod in by_host.items() if host != facts.node]
    # If the pods are on only one other node, that node may have withdrawn its route from all
    # members. So the sample then includes a local pod: if we reach that, no member would serve
    # better.
    return remote[:_SAMPLED_HOSTS] if len(remote) > 1 else list(by_host.values())


def with_demotions(node: CarpNode, faulty: Container[str]) -> CarpNode:
    """Return the CarpNode with a demotion in the entry of each of the ``faulty`` groups."""
    groups = tuple(
        _demoted(group) if str(group.get("name")) in faulty else group for group in node.groups
    )
    return node if groups == node.groups else node.with_groups(groups)


def _demoted(group: GroupEntry) -> GroupEntry:
    # Add a fifth of the existing demotion, so that a cordon and maintenance still order the members
    # if all have a fault. The full sum would exceed the largest demotion, which is 254.
    standing = group.get("demotion")
    return group | {"demotion": DEMOTION + (standing // 5 if isinstance(standing, int) else 0)}
