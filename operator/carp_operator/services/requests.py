"""Validates the addresses that a Service requests."""

from dataclasses import dataclass
from ipaddress import ip_address

from carp_operator.api.pool import CarpPool
from carp_operator.api.reasons import ServiceReason
from carp_operator.api.service import OUR_ANNOTATIONS, Service
from carp_operator.services.pools import Address


@dataclass(frozen=True, slots=True)
class AddressProblem:
    """Why a Service does not get what it requests, or may not work at its address.

    It has a reason code for programs, and a message that tells the user what to do.
    """

    reason: ServiceReason
    message: str


def waiting_for_prefix(pool: CarpPool) -> AddressProblem:
    """Return the problem of a Service whose pool has IPv6 suffixes, but no prefix yet."""
    message = f"CarpPool {pool.name} waits for its IPv6 prefix: {pool.prefix.message}"
    return AddressProblem(ServiceReason.NO_NETWORK, message)


def reassign_hint(service: Service) -> str:
    """Return the part of a message that tells the user how to request another address."""
    return f"run `kubectl carp reassign {service.key}`"


def read_requests(service: Service) -> dict[int, Address] | AddressProblem:
    """Return the addresses that a Service requests by IP version, or why the request is invalid."""
    if service.unknown_annotation:
        *others, last = OUR_ANNOTATIONS
        annotations = f"{', '.join(others)} or {last}"
        return _invalid(f"there is no annotation {service.unknown_annotation}; write {annotations}")
    requests: dict[int, Address] = {}
    for text in service.requests:
        try:
            # An address with a zone, such as %eth0, is valid only on one host, so we reject it.
            address = ip_address(text if "%" not in text else "")
        except ValueError:
            return _invalid(
                f"it asks for {text!r}, which is not an IP address; write 192.0.2.200, or two "
                "with a comma"
            )
        if address.is_unspecified:
            message = (
                f"it asks for {address}, which means DHCP to kube-vip, but kubecarp has no DHCP "
                "client"
            )
            return _invalid(f"{message}; remove the request to get an address of a CarpPool")
        if address.version not in service.versions:
            return _invalid(
                f"it asks for {address}, but its ipFamilies do not have IPv{address.version}"
            )
        first = requests.setdefault(address.version, address)
        if first != address:
            return _invalid(
                f"it asks for {first} and for {address}, but it can have one IPv{address.version} "
                "address"
            )
    return requests


def _invalid(message: str) -> AddressProblem:
    return AddressProblem(ServiceReason.INVALID_REQUEST, message)
