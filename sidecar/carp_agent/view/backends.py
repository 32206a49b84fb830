"""Works out to which pods this node passes the clients of each virtual IP. It does no IO."""

from collections import defaultdict
from collections.abc import Container, Iterable, Mapping
from ipaddress import ip_address
from typing import NamedTuple

from carp_common.documents.detour_view import Frontend, Rank


class Backend(NamedTuple):
    """A pod to which kube-proxy on this node sends new connections."""

    address: bytes
    host: str
    """The name of the pod's node."""
    in_pod_network: bool = True
    """False for a pod with ``hostNetwork``, and for an endpoint outside the cluster."""
    is_terminating: bool = False


Backends = Mapping[str, frozenset[Backend]]
"""The pods behind each virtual IP."""


def backends_of(
    frontends: Iterable[Frontend], node: str, node_addresses: Container[bytes]
) -> Backends:
    """Return the pods that kube-proxy on ``node`` chooses for the clients outside the cluster."""
    found: defaultdict[str, set[Backend]] = defaultdict(set)
    for frontend in frontends:
        if not frontend.external:
            continue
        pods = [pod for pod in frontend.endpoints if pod.host == node or not frontend.policy_local]
        best_rank = min((pod.rank for pod in pods), default=None)
        found[str(ip_address(frontend.address))].update(
            Backend(
                pod.address,
                pod.host,
                in_pod_network=bool(pod.host) and pod.address not in node_addresses,
                is_terminating=pod.rank is Rank.TERMINATING,
            )
            for pod in pods
            if pod.rank is best_rank
        )
    return {address: frozenset(pods) for address, pods in found.items()}


def local_pods_of(frontends: Iterable[Frontend], node: str) -> frozenset[tuple[str, bool]]:
    """Return each virtual IP with the policy ``Local``, and whether it has a ready pod on ``node``.

    An address appears with both answers if its ports differ.
    """
    return frozenset(
        (
            str(ip_address(frontend.address)),
            any(
                pod.host == node and pod.rank is not Rank.TERMINATING for pod in frontend.endpoints
            ),
        )
        for frontend in frontends
        if frontend.external and frontend.policy_local
    )
