"""Decides which addresses of the Kubernetes control plane no Service may get.

The CarpGroup of a pool rejects traffic to every port that no Service uses. So giving the control
plane's address to a Service would cut off the API server. The exception is a Service through which
the API server is reached, which has to keep its address.
"""

__all__ = ["closed_addresses"]

from collections.abc import Iterable

from carp_operator.api.control_plane import ControlPlane
from carp_operator.api.group import read_addresses
from carp_operator.api.service import Service

from .service_pools import Address


def closed_addresses(
    control_plane: ControlPlane, services: Iterable[Service]
) -> frozenset[Address]:
    """Return the control plane's addresses, except those of Services that expose the API."""
    closed = set(control_plane.addresses)
    for service in services:
        is_kubernetes = service.key == "default/kubernetes"
        if not (is_kubernetes or ("TCP", control_plane.port) in service.ports):
            continue
        closed.difference_update(service.addresses)
        # A Service that exposes the API may also request the address, but only if it is an
        # administrator's. The administrator must be able to recreate that Service.
        if is_kubernetes or service.namespace == "kube-system":
            closed.difference_update(read_addresses(service.requests))
    return frozenset(closed)
