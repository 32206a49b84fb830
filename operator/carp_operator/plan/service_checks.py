"""Builds the health checks that the operator adds to the groups of Services.

A node can serve a Service only if kube-proxy forwards its packets to a pod. With
``externalTrafficPolicy: Local``, that pod must also run on the node. When kube-proxy stops, its
rules stay in the kernel and keep working for a while. So both checks tolerate a restart, and a
rolling update of kube-proxy moves no address.
"""

__all__ = ["ServiceChecks"]

from collections import Counter
from collections.abc import Collection
from typing import Any

from carp_operator.api.names import ENDPOINT_CHECK, KUBE_PROXY_CHECK
from carp_operator.api.node import CarpNode

Json = dict[str, Any]

_RESTART_S = 30
_PERIOD_S = 2
_DEMOTION = 254
"""This outweighs a cordon and maintenance, also in Compatible mode."""


class ServiceChecks:
    """Chooses the check of each group, given what the agents have reported."""

    def __init__(self, carp_nodes: Collection[CarpNode]) -> None:
        # One node is enough to show that the cluster uses kube-proxy. The node that lacks it is
        # the one that the check has to find.
        ports = Counter(node.kube_proxy_port for node in carp_nodes if node.kube_proxy_port)
        self._kube_proxy_port = max(sorted(ports), key=ports.__getitem__, default=0)
        # A sidecar of 0.3.0 refuses a check with ``restartGrace``.
        reporting = [node for node in carp_nodes if node.reported]
        self._all_know_grace = all(node.answered_roll_call is not None for node in reporting)

    def of_group(self, endpoint_port: int) -> list[Json]:
        """Return the checks of a group. ``endpoint_port`` is 0 unless the policy is Local."""
        if endpoint_port:
            return [self._endpoint_check(endpoint_port)]
        return [self._kube_proxy_check()] if self._kube_proxy_port else []

    def _endpoint_check(self, port: int) -> Json:
        """Ask kube-proxy whether a ready pod of the Service is on the node."""
        check = {
            "name": ENDPOINT_CHECK,
            "httpGet": {"port": port, "host": "$(NODE_IP)"},
            "period": "500ms",
            "failureThreshold": 1,
            "demotion": _DEMOTION,
        }
        if self._all_know_grace and self._kube_proxy_port:
            check["restartGrace"] = f"{_RESTART_S}s"
        return check

    def _kube_proxy_check(self) -> Json:
        return {
            "name": KUBE_PROXY_CHECK,
            "httpGet": {"port": self._kube_proxy_port, "path": "/healthz"},
            "period": f"{_PERIOD_S}s",
            "failureThreshold": _RESTART_S // _PERIOD_S,
            "demotion": _DEMOTION,
        }
