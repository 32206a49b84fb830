"""Finds problems of a LoadBalancer Service that already has its addresses.

The operator only warns about them. The remedy may be a different address, and only a user can
decide on that.
"""

from collections.abc import Iterator, Sequence

from carp_operator.api.ignored_annotations import CONSEQUENCES
from carp_operator.api.names import ADDRESSES_ANNOTATION, SHARE_ANNOTATION
from carp_operator.api.reasons import ServiceReason
from carp_operator.api.service import Service
from carp_operator.services.allocator import AddressAllocator, Basis
from carp_operator.services.pools import Address
from carp_operator.services.requests import AddressProblem, reassign_hint
from carp_operator.services.sharing import why_not_joined


def find_warning(
    register: AddressAllocator, service: Service, addresses: Sequence[Address]
) -> AddressProblem | None:
    """Return the most serious warning about the Service, or None if there is none.

    ``register`` is the allocator, in which all Services must already have their addresses.
    """
    for address in addresses:
        fault = register.find_fault(address, service) or _find_host_port(register, service, address)
        if fault:
            return fault
    for address in addresses:
        if warning := _find_unshared(register, service, address):
            return warning
    if ignored := next(_ignored_requests(register, service), None):
        return AddressProblem(ServiceReason.REQUEST_IGNORED, ignored)
    return None


def _find_host_port(
    allocator: AddressAllocator, service: Service, address: Address
) -> AddressProblem | None:
    """Warn if a pod's hostPort collides with a port of the Service.

    Whether the CNI plugin portmap or kube-proxy gets the port can depend on which of them started
    last. So we warn even while the Service answers.
    """
    nodes = allocator.pools.host_ports.get(address, {})
    common = service.ports & nodes.keys()
    if not common:
        return None
    protocol, port = min(common)
    fault = (
        f"a pod on node {nodes[protocol, port]} has the hostPort {port}/{protocol}, and can "
        "answer in place of this Service"
    )
    return AddressProblem(
        ServiceReason.HOST_PORT_CONFLICT,
        f"{fault}; set group.hostPorts of the CarpPool to Closed, or change one of the ports",
    )


def _find_unshared(
    allocator: AddressAllocator, service: Service, address: Address
) -> AddressProblem | None:
    """Warn if the Service shares its address with nobody, although another has the same key."""
    is_alone = len(allocator.holders(address)) == 1
    if not service.wants_to_share or service.requests or not is_alone:
        return None
    sharers = allocator.sharers(service)
    for other in sharers:
        other_address = allocator.given(other).get(address.version)
        if other_address is None or other is service:
            continue
        if sharers[0] is service and len(allocator.holders(other_address)) == 1:
            continue  # Only one of two Services is asked to move, and that is the other one.
        remedy = _how_to_join(allocator, service, other_address)
        message = (
            f"Service {other.key} has the same {SHARE_ANNOTATION} and the address "
            f"{other_address}; {remedy}"
        )
        return AddressProblem(ServiceReason.NOT_SHARED, message)
    return None


def _how_to_join(allocator: AddressAllocator, service: Service, address: Address) -> str:
    """Tell the user how to move the Service to this shared address."""
    reasons = (why_not_joined(service, other) for other in allocator.holders(address))
    conflicts = list(filter(None, reasons))
    refusal = allocator.refuse(address, service, Basis.JOIN)
    # The address may be taken only by a Service that is moving away, which needs no remedy.
    if refusal and refusal.reason != ServiceReason.ADDRESS_TAKEN:
        conflicts.append("that address is not for this Service")
    if conflicts:
        return (
            f"{conflicts[0]}, so change that and {reassign_hint(service)}, or remove the annotation"
        )
    return f"{reassign_hint(service)} to move there"


def _ignored_requests(allocator: AddressAllocator, service: Service) -> Iterator[str]:
    """Yield a message for each annotation and external IP that the Service has in vain."""
    if any(allocator.is_pinned(address, service) for address in allocator.given(service).values()):
        yield (
            f"there is no CarpPool {service.pool}; correct or remove {service.pool_annotation}, "
            "because the Service loses this address if such a pool is created without it"
        )
    for name in service.ignored_annotations:
        yield f"kubecarp does not obey {name}, so {CONSEQUENCES[name]}"
    for address in service.external_ips:
        # An address that is in use, or in no pool, may be served by a host, a group or a router. So
        # we report only a free address that is in a pool.
        is_unused = address not in allocator.reserved and address not in allocator.users
        if is_unused and allocator.pools.owner(address):
            yield (
                f"no node serves {address} of its externalIPs; ask for it in "
                f"{ADDRESSES_ANNOTATION}, or remove it"
            )
