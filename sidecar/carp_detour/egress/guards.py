"""Finds the devices and MACs for the guards of a plan, and decides which connections wait.

Kubernetes lists only the pod addresses in the families of the Service. In the other family, a node
therefore recognizes a pod by its MAC, which needs a CNI plugin that attaches pods with Ethernet
devices such as veth.
"""

from collections.abc import Container, Iterable

from carp_detour.egress.guard_rules import Guarded, Traffic
from carp_detour.egress.network import Network
from carp_detour.egress.plan import Guard, Plan
from carp_detour.egress.proofs import PATIENCE_S
from carp_detour.kernel.uplink import Neighbor, find_neighbors


def traffic_of(guard: Guard, plan: Plan, network: Network) -> Traffic:
    """Return the connections that a guard covers. Raises OSError."""
    # Routing rules can give pods other routes than the node has, so any pod is the better example.
    pod = min(guard.pods or plan.known, default=b"")
    devices = network.exits(guard.destinations, pod, plan.hosts)
    devices = devices.union(*map(network.devices, guard.addresses or [b""]))
    return Traffic(guard.pods, devices, guard.destinations)


class Guards:
    """The state of the guards of one address family."""

    def __init__(self) -> None:
        self._waiting_since: dict[str, float] = {}
        self._neighbors: dict[bytes, Neighbor] = {}
        """The last known device and MAC of each pod. The kernel forgets those of an idle pod."""

    def step(
        self, plan: Plan, network: Network, decided: Container[str], now: float
    ) -> tuple[Guarded, ...]:
        """Return what the rules have to guard. Raises OSError.

        ``decided`` are the Services whose pods are translated, or whose probes have failed. The
        connections of the others wait for up to ``PATIENCE_S``.
        """
        self._waiting_since = {
            guard.service: self._waiting_since.get(guard.service, now)
            for guard in plan.guards
            if guard.may_wait and guard.service not in decided
        }
        waiting = {name for name, since in self._waiting_since.items() if now < since + PATIENCE_S}
        self._find_neighbors(pod for guard in plan.guards for pod in guard.other_pods)
        guarded = []
        for guard in plan.guards:
            known = guard.other_pods & self._neighbors.keys()
            neighbors = frozenset(self._neighbors[pod] for pod in known)
            traffic = traffic_of(guard, plan, network)._replace(neighbors=neighbors)
            guarded.append(Guarded(traffic, guard.service in waiting))
        return tuple(guarded)

    def _find_neighbors(self, pods: Iterable[bytes]) -> None:
        sought = set(pods)
        known = self._neighbors | find_neighbors(sought) if sought else {}
        self._neighbors = {pod: known[pod] for pod in sought & known.keys()}
