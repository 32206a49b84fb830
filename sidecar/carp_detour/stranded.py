"""Finds the Services whose clients have nowhere to go.

A frontend is *stranded* while it has no pod on a host that answers. A reset would gain its clients
nothing, so their connections wait for a silent host for up to ``MAX_STRANDED_S``.
"""

from carp_common.documents.detour_view import FrontendKey, SkipReason, View
from carp_detour.liveness.snapshot import HostSnapshot


def stranded_frontends(view: View, snapshot: HostSnapshot) -> frozenset[FrontendKey]:
    """Return the frontends that are stranded. There are none while all hosts answer."""
    silent = snapshot.hosts_where(lambda host: host.is_silent)
    if not silent:
        return frozenset()
    served = {
        frontend.key
        for frontend in view.frontends
        if frontend.skip_reason is SkipReason.TOO_LARGE
        or any(pod.host not in silent for pod in frontend.endpoints)
    }
    return frozenset(frontend.key for frontend in view.frontends) - served
