"""What earlier releases called the fields of the status and the metrics. Programs of users still read these names. No IO."""

__all__ = ["FIRST_METRICS_ADDRESS", "OLD_METRICS", "current_fence_name", "with_old_fields"]

from typing import Any

FIRST_METRICS_ADDRESS = "127.0.0.1:9120"
"""The default of ``metrics_address`` in 211f64c."""

# Each of these gives the current name for an old one.
OLD_METRICS = {"carp_gated": "carp_fenced"}
_OLD_FIELDS = {"gate": "fence"}
_OLD_FENCES = {"Gate": "Nftables"}


def with_old_fields(status: dict[str, Any]) -> dict[str, Any]:
    """The status document with each old field beside the current one."""
    return status | {old: status[current] for old, current in _OLD_FIELDS.items()}


def current_fence_name(active_fence: str) -> str:
    """``fence.active`` of a group, which a running sidecar of any release has reported."""
    return _OLD_FENCES.get(active_fence, active_fence)
