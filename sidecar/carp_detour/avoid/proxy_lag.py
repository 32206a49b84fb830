"""The part of the detour that reports a kube-proxy which lacks a new pod for long.

A kube-proxy that has lost the API server keeps its rules and calls itself healthy. This part only
reports that, because it can happen on all nodes together.

The report comes later in a large cluster. In the mode iptables, the rules of kube-proxy are read
about once a minute with 1000 Services, and every six minutes with 3000.
"""

import time
from ipaddress import ip_address

from carp_common.documents.detour_view import Rank, SkipReason, View
from carp_common.family import Family
from carp_common.objects.detour_report import NO_DETOUR, DetourReport
from carp_detour.avoid.proxy_pods import ProxyReader
from carp_detour.kernel.access import LINUX, Kernel
from carp_detour.liveness.snapshot import HostSnapshot

_READ_PROXY_S = 5.0
_MAX_LAG_S = 20.0
"""kube-proxy normally has a new pod within a second."""


class ProxyLag:
    """The ``Part`` that searches the rules of kube-proxy for each new pod, until it is there."""

    def __init__(self, kernel: Kernel = LINUX) -> None:
        self._proxy = ProxyReader(kernel, _READ_PROXY_S, is_thrifty=True)
        self._view = View("")
        self._services: dict[bytes, str] = {}
        """The Service of each pod that kube-proxy should have."""
        self._sought_since: dict[bytes, float] = {}
        self._overdue = frozenset[bytes]()

    def update(self, view: View, snapshot: HostSnapshot) -> None:  # noqa: ARG002
        """Note the pods that are new in the view."""
        if view is self._view:
            return
        self._view = view
        services = _expected_pods(view)
        new = dict.fromkeys(services.keys() - self._services.keys(), time.monotonic())
        kept = {pod: since for pod, since in self._sought_since.items() if pod in services}
        self._sought_since = kept | new
        self._overdue = self._overdue.intersection(kept)
        self._services = services

    def tick(self) -> None:
        """Evaluate the last search, and start the next one if that is due."""
        now = time.monotonic()
        if not (self._view.is_current and self._view.is_followed):
            # kube-proxy may be the one that is right, so no further pod becomes overdue.
            self._sought_since |= dict.fromkeys(self._sought_since.keys() - self._overdue, now)
        if result := self._proxy.poll(frozenset(self._sought_since), now):
            for pod in result.found:
                self._sought_since.pop(pod, None)
            # A pod that may only have been skipped neither raises the alarm nor ends it.
            self._overdue = (self._overdue - result.found).union(
                pod
                for pod in result.missing
                if now - self._sought_since.get(pod, now) >= _MAX_LAG_S
            )

    @property
    def is_idle(self) -> bool:
        """Whether kube-proxy has all pods."""
        return not self._sought_since

    def status(self) -> DetourReport:
        """Name one pod that kube-proxy lacks."""
        if not self._overdue:
            return NO_DETOUR
        pod = min(self._overdue)
        return DetourReport(
            outdated_proxy=(
                f"its kube-proxy is out of date, and lacks the ready pod {ip_address(pod)} of "
                f"{self._services[pod]}; check that it reaches the API server, or restart it"
            )
        )

    def close(self, view: View | None) -> None:
        """Do nothing, because this part has no rules."""


def _expected_pods(view: View) -> dict[bytes, str]:
    """Return the ready pods that kube-proxy on this node has to choose for the virtual IPs."""
    services: dict[bytes, str] = {}
    for frontend in view.frontends:
        # Missing rules have a message of their own.
        has_rules = Family.of(frontend.address) not in view.draining_families
        if not (frontend.external and has_rules) or frontend.skip_reason is SkipReason.UNKNOWN_ZONE:
            continue
        pods = [
            pod for pod in frontend.endpoints if pod.host == view.node or not frontend.policy_local
        ]
        # kube-proxy prefers near pods. Terminating ones are never expected, even as the last.
        best_rank = min([Rank.READY, *(pod.rank for pod in pods)])
        services |= {pod.address: frontend.service for pod in pods if pod.rank is best_rank}
    return services
