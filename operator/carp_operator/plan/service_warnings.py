"""What is wrong although a Service has its addresses. Only a user can change that, because the remedy may be another address."""

__all__ = ["find_warning"]

from collections.abc import Iterator, Sequence

from carp_operator.api.group import read_addresses
from carp_operator.api.names import ADDRESSES_ANNOTATION, SHARE_ANNOTATION
from carp_operator.api.reasons import ServiceReason
from carp_operator.api.service import Service

from .service_allocator import AddressAllocator
from .service_pools import Address
from .service_requests import AddressProblem, reassign_hint
from .service_sharing import why_not_shared


def find_warning(
    register: AddressAllocator, service: Service, addresses: Sequence[Address]
) -> AddressProblem | None:
    """The most serious one. Call it when all Services have their addresses."""
    for address in addresses:
        if fault := register.find_fault(address, service) or _find_host_port(
            register, service, address
        ):
            return fault
    for address in addresses:
        if apart := _find_apart(register, service, address):
            return AddressProblem(ServiceReason.NOT_SHARED, apart)
    if ignored := next(_ignored_requests(register, service, addresses), ""):
        return AddressProblem(ServiceReason.REQUEST_IGNORED, ignored)
    return None


def _find_host_port(
    register: AddressAllocator, service: Service, address: Address
) -> AddressProblem | None:
    """Of portmap and kube-proxy, the one that started last can get the port. So we report it even while the Service answers."""
    nodes = register.pools.host_ports.get(address, {})
    common = service.ports & nodes.keys()
    if not common:
        return None
    protocol, port = min(common)
    fault = f"a pod on node {nodes[protocol, port]} has the hostPort {port}/{protocol}, and can answer in place of this Service"
    return AddressProblem(
        ServiceReason.HOST_PORT_CONFLICT,
        f"{fault}; set group.hostPorts of the CarpPool to Closed, or change one of the ports",
    )


def _find_apart(register: AddressAllocator, service: Service, address: Address) -> str:
    """Why it shares its address with no Service, although another one has the same text."""
    is_alone = len(register.holders(address)) == 1
    if not service.wants_to_share or service.requests or not is_alone:
        return ""
    sharers = register.sharers(service)
    for other in sharers:
        theirs = register.given(other).get(address.version)
        if theirs is None or other is service:
            continue
        if sharers[0] is service and len(register.holders(theirs)) == 1:
            continue  # Only one of two is asked to move, and that is the other one.
        remedy = _how_to_join(register, service, theirs)
        return f"Service {other.key} has the same {SHARE_ANNOTATION} and the address {theirs}; {remedy}"
    return ""


def _how_to_join(register: AddressAllocator, service: Service, address: Address) -> str:
    obstacles = [
        why for holder in register.holders(address) if (why := why_not_shared(service, holder))
    ]
    if not register.may_join(address, service):
        obstacles.append("that address is not for this Service")
    if obstacles:
        return (
            f"{obstacles[0]}, so change that and {reassign_hint(service)}, or remove the annotation"
        )
    return f"{reassign_hint(service)} to move there"


def _ignored_requests(
    register: AddressAllocator, service: Service, addresses: Sequence[Address]
) -> Iterator[str]:
    """The addresses and pools that the Service names, and at which it gets no traffic."""
    move_or_remove = f"{reassign_hint(service)} to move there, or remove the annotation"
    # Releases up to 0.2.0 ignored these annotations of Cilium and MetalLB, so they move no Service that has an address already.
    for address in read_addresses(service.cilium_requests):
        if address not in addresses:
            yield f"an annotation of Cilium asks for {address}; {move_or_remove}"
    if service.metallb_pool:
        asks = f"an annotation of MetalLB asks for the pool {service.metallb_pool}"
        pool = register.pools.named(service.metallb_pool)
        if pool is None:
            yield f"{asks}, but there is no CarpPool {service.metallb_pool}; name a CarpPool there, or remove the annotation"
        elif not all(address in pool for address in addresses):
            yield f"{asks}; {move_or_remove}"
    for address in service.external_ips:
        # An address that is in use, or in no pool, may be served by a host, a group or a router. So we report only a free one of a pool.
        is_unused = address not in register.reserved and address not in register.users
        if is_unused and register.pools.owner(address):
            yield f"no node serves {address} of its externalIPs; ask for it in {ADDRESSES_ANNOTATION}, or remove it"
