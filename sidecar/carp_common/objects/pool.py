"""The CarpPool. ``carp_operator.api.pool_schema`` describes and limits the fields of its spec."""

from typing import Annotated

from carp_common.documents.json_types import Json
from carp_common.documents.schema import ATOMIC, KEEP_EMPTY, Document, about, at_most, between
from carp_common.objects import k8s
from carp_common.objects.prefix import NO_PREFIX, PrefixStatus

MAX_USED_ADDRESSES = 256

_Service = Annotated[str, at_most(317), about("A Service, as namespace/name.")]


class PoolSpec(Document):
    """The defaults are repeated here, because an older CRD does not supply them."""

    addresses: tuple[str, ...]
    auto_assign: bool = True
    share_across_namespaces: bool = False
    priority: int = 0
    spread: str = ""
    namespace_selector: k8s.LabelSelector = k8s.LabelSelector()
    service_selector: k8s.LabelSelector = k8s.LabelSelector()
    group: Json = {}


class UsedAddress(Document):
    """One address."""

    address: Annotated[str, at_most(64)]
    """The address."""
    mac: Annotated[str, at_most(32)]
    """The MAC address of that machine."""


class PoolStatus(k8s.Status):
    """The observed state of the pool."""

    observed_generation: int | None = None
    """The newest generation the operator has seen."""
    total: Annotated[int, KEEP_EMPTY] = 0
    """The number of addresses in the pool."""
    assigned: Annotated[int, KEEP_EMPTY] = 0
    """The number of addresses that are assigned to Services."""
    summary: Annotated[str, at_most(40)] = ""
    """The assigned and the total addresses, as kubectl get shows them."""
    outside: Annotated[tuple[_Service, ...], at_most(32), ATOMIC, KEEP_EMPTY] = ()
    """The Services that keep an address which was removed from the pool. At most 32 are listed."""
    outside_count: Annotated[int, between(0, 2**31 - 1), KEEP_EMPTY] = 0
    """The number of Services that keep an address which was removed from the pool."""
    prefix: PrefixStatus = NO_PREFIX
    used_addresses: Annotated[tuple[UsedAddress, ...], at_most(MAX_USED_ADDRESSES), ATOMIC] = ()
    """The addresses at which another machine has answered. The nodes probe for one again if a
    Service had it, asks for it, or finds no other. It leaves the list when it is free."""
