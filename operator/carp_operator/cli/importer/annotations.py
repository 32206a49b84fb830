"""Finds the annotations of other load balancers that kubecarp would drop without a word. No IO."""

from collections.abc import Mapping

from carp_operator.api.ignored_annotations import CONSEQUENCES
from carp_operator.api.service import READ_ANNOTATIONS

_PREFIXES = (
    "metallb.io/",
    "metallb.universe.tf/",
    "kube-vip.io/",
    "lbipam.cilium.io/",
    "io.cilium/lb-ipam-",
    "purelb.io/",
    # Cilium stays, and so do its other settings for a Service. These keep it off some nodes.
    "service.cilium.io/node",
)
_WITHOUT_EFFECT = (
    # The old program has written these itself.
    "metallb.io/ip-allocated-from-pool",
    "metallb.universe.tf/ip-allocated-from-pool",
    "kube-vip.io/active-endpoint",
    "kube-vip.io/active-endpoint-ipv6",
    "kube-vip.io/egress-nftables-table",
    # These choose how kube-vip holds its election and writes its rules.
    "kube-vip.io/forcePerServiceElection",
    "kube-vip.io/egress-internal",
    "kube-vip.io/flush-conntrack",
)
_KNOWN = frozenset((*READ_ANNOTATIONS, *CONSEQUENCES, *_WITHOUT_EFFECT))


def unknown_annotations(annotations: Mapping[str, str]) -> list[str]:
    """Return those of another load balancer that the operator neither obeys nor warns of."""
    return sorted(name for name in annotations if name.startswith(_PREFIXES) and name not in _KNOWN)
