"""What a Service asks for, in our annotations and in those of other load balancers, and the answer if it cannot have that."""

__all__ = ["AddressProblem", "read_requests", "reassign_hint", "with_foreign_requests"]

from dataclasses import dataclass, replace
from ipaddress import ip_address

from carp_operator.api.names import (
    ADDRESSES_ANNOTATION,
    POOL_ANNOTATION,
    SHARE_ANNOTATION,
    SPREAD_ANNOTATION,
)
from carp_operator.api.reasons import ServiceReason
from carp_operator.api.service import Service

from .service_pools import Address, Pools


@dataclass(frozen=True, slots=True)
class AddressProblem:
    """Why a Service does not get what it asks for: a word for programs and a sentence that says what to do."""

    reason: ServiceReason
    message: str


def reassign_hint(service: Service) -> str:
    """The remedy in many sentences."""
    return f"run `kubectl carp reassign {service.key}`"


def with_foreign_requests(service: Service, pools: Pools) -> Service:
    """Cilium's annotation for addresses and MetalLB's for a pool count for the first addresses, and when a user asks for others.

    Releases up to 0.2.0 ignored both. So they move no Service, and a pool that only MetalLB had does not keep one from an address.
    """
    has_had_address = bool(service.addresses or service.last_addresses)
    if has_had_address and not service.reassigned:
        return service
    if service.cilium_requests:
        service = replace(service, requests=service.cilium_requests)
    if pools.named(service.metallb_pool):
        service = replace(service, pool=service.metallb_pool)
    return service


def read_requests(service: Service) -> dict[int, Address] | AddressProblem:
    """The addresses that a Service asks for, by IP version."""
    if service.unknown_annotation:
        known = (
            f"{ADDRESSES_ANNOTATION}, {POOL_ANNOTATION}, {SHARE_ANNOTATION} or {SPREAD_ANNOTATION}"
        )
        return _invalid(f"there is no annotation {service.unknown_annotation}; write {known}")
    found: dict[int, Address] = {}
    for text in service.requests:
        try:
            address = ip_address(text if "%" not in text else "")  # A zone belongs to a host.
        except ValueError:
            return _invalid(
                f"it asks for {text!r}, which is no IP address; write 192.0.2.200, or two with a comma"
            )
        if address.is_unspecified:
            sentence = f"it asks for {address}, which means DHCP to kube-vip, but kubecarp has no DHCP client"
            return _invalid(f"{sentence}; remove the request to get an address of a CarpPool")
        if address.version not in service.versions:
            return _invalid(
                f"it asks for {address}, but its ipFamilies do not have IPv{address.version}"
            )
        first = found.setdefault(address.version, address)
        if first != address:
            return _invalid(
                f"it asks for {first} and for {address}, but it can have one IPv{address.version} address"
            )
    return found


def _invalid(sentence: str) -> AddressProblem:
    return AddressProblem(ServiceReason.INVALID_REQUEST, sentence)
