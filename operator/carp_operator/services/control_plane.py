"""Decides which addresses of the Kubernetes control plane no Service may get.

The CarpGroup of a pool rejects traffic to every port that no Service uses. So giving the control
plane's address to a Service would cut off the API server. The exception is a Service through which
the API server is reached, which has to keep its address.

A Service that already has such an address loses it only if ``cluster-info`` names the address
itself. A DNS name may be outdated, so the Service then keeps the address and reports
``ControlPlaneAddress``. It also keeps an address that is only in the API server's certificate.
"""

from collections.abc import Iterable

from carp_operator.api.control_plane import ControlPlane
from carp_operator.api.group import read_addresses
from carp_operator.api.service import Service
from carp_operator.services.pools import Address

_KUBERNETES = "default/kubernetes"


def closed_addresses(
    control_plane: ControlPlane, services: Iterable[Service]
) -> frozenset[Address]:
    """Return the control plane's addresses, except those of Services that expose the API."""
    exposing = [service for service in services if _exposes_api(control_plane, service)]
    assigned = {address for service in exposing for address in service.addresses}
    return control_plane.addresses.difference(assigned, requests_for_api(control_plane, exposing))


def requests_for_api(
    control_plane: ControlPlane, services: Iterable[Service]
) -> dict[Address, str]:
    """Return the control plane's addresses that are requested for the API, each with its Service.

    Only an administrator's Service may make such a request. The administrator must be able to
    recreate that Service.
    """
    return {
        address: service.key
        for service in services
        if service.key == _KUBERNETES or service.namespace == "kube-system"
        if _exposes_api(control_plane, service)
        for address in control_plane.addresses.intersection(read_addresses(service.requests))
    }


def _exposes_api(control_plane: ControlPlane, service: Service) -> bool:
    return service.key == _KUBERNETES or ("TCP", control_plane.port) in service.ports
