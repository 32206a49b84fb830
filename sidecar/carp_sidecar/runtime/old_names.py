"""The names that earlier releases used in the status document and in metrics.

Users' scripts and dashboards may still read these names, so the daemon provides both the old and
the current names. The *fence*, formerly the "gate", is the mechanism that silences a master whose
daemon hangs.
"""

from carp_common.status.sidecar import SidecarStatus

FIRST_METRICS_ADDRESS = "127.0.0.1:9120"
"""The default of ``metrics_address`` in the first release."""

# Each of these maps an old name to the current one.
OLD_METRICS = {"carp_gated": "carp_fenced"}
_OLD_FENCES = {"Gate": "Nftables"}


def with_old_fields(status: SidecarStatus) -> SidecarStatus:
    """Return the status document with a copy of each renamed field under its old name."""
    return {**status, "gate": status["fence"]}


def current_fence_name(active_fence: str) -> str:
    """Return the current name for a ``fence.active`` value from a daemon of any release."""
    return _OLD_FENCES.get(active_fence, active_fence)
