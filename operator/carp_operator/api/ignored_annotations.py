"""Lists the annotations of other load balancers that kubecarp knows, but does not obey.

The owner of such a Service relies on something that no longer happens, so the Service's condition
says so.
"""

from collections.abc import Mapping

from carp_common.objects import k8s
from carp_operator.api.names import EGRESS_ANNOTATION, EGRESS_DESTINATIONS_ANNOTATION

_SOURCE_RANGES = "service.beta.kubernetes.io/load-balancer-source-ranges"
_REMOVE = "remove the annotation"
CONSEQUENCES = {
    _SOURCE_RANGES: (
        "all clients reach the Service; write the ranges into spec.loadBalancerSourceRanges"
    ),
    "kube-vip.io/ignore": (
        "the Service has an address; to leave it to another program, create it again with that "
        f"program's loadBalancerClass, or else {_REMOVE}"
    ),
    "kube-vip.io/egress": (
        f'the pods connect from the address of their node; add {EGRESS_ANNOTATION}: "true"'
    ),
    "kube-vip.io/egress-allowed-networks": (
        f"egress is not limited to them; write them into {EGRESS_DESTINATIONS_ANNOTATION}"
    ),
    "kube-vip.io/egress-denied-networks": (
        f"egress includes them; list the others in {EGRESS_DESTINATIONS_ANNOTATION}"
    ),
    "kube-vip.io/egress-destination-ports": f"egress applies to all ports; {_REMOVE}",
    "kube-vip.io/serviceInterface": (
        f"its CarpPool chooses the interface; set group.interface there, and {_REMOVE}"
    ),
    "kube-vip.io/forwardUPNP": f"no port is forwarded; do that on the router, and {_REMOVE}",
    "lbipam.cilium.io/sharing-cross-namespace": (
        f"its CarpPool decides who may share; set shareAcrossNamespaces there, and {_REMOVE}"
    ),
}
"""For each annotation, what happens without it and what to do. The most serious one comes first."""
_REPLACEMENTS = {
    "kube-vip.io/egress": EGRESS_ANNOTATION,
    "kube-vip.io/egress-allowed-networks": EGRESS_DESTINATIONS_ANNOTATION,
    "kube-vip.io/egress-denied-networks": EGRESS_DESTINATIONS_ANNOTATION,
}


def ignored_annotations(annotations: Mapping[str, str], spec: k8s.ServiceSpec) -> tuple[str, ...]:
    """Return the keys of ``CONSEQUENCES`` that a Service sets, unless it has their replacement."""
    replaced = {name for name, ours in _REPLACEMENTS.items() if ours in annotations}
    if spec.load_balancer_source_ranges:
        replaced.add(_SOURCE_RANGES)
    return tuple(
        name
        for name in CONSEQUENCES
        if annotations.get(name, "") not in ("", "false") and name not in replaced
    )
