"""Whether two Services can have the same address."""

__all__ = ["can_share", "common_port", "may_stay_together", "why_not_shared"]

from carp_operator.api.names import SHARE_ANNOTATION
from carp_operator.api.service import Service


def can_share(one: Service, other: Service) -> bool:
    """Whether one can get the address of the other."""
    return one.namespace == other.namespace and not why_not_shared(one, other)


def may_stay_together(one: Service, other: Service) -> bool:
    """Whether two Services keep an address that both have.

    Users edit one object at a time, so they keep it while they differ, as long as both have a text for sharing. They may be in
    different namespaces, because MetalLB permits that. But then neither may take a port or the master away from the other.
    """
    if one.namespace != other.namespace:
        return not _difference(one, other)
    return bool(one.share and other.share)


def why_not_shared(one: Service, other: Service) -> str:
    """What keeps them from working at one address; empty if nothing does."""
    if difference := _difference(one, other):
        return difference
    if one.endpoint_port and not one.selector:
        return "they have the externalTrafficPolicy Local and no selector, so their endpoints can be on different nodes"
    return ""


def _difference(one: Service, other: Service) -> str:
    if not one.share or one.share != other.share:
        return f"their texts in {SHARE_ANNOTATION} differ"
    if port := common_port(one, other):
        return f"both have port {port}"
    if bool(one.endpoint_port) != bool(other.endpoint_port):
        return "their externalTrafficPolicy differs"
    if (
        one.endpoint_port and one.selector != other.selector
    ):  # The node that has the address must have pods of both.
        return "they have the externalTrafficPolicy Local and different selectors"
    return ""


def common_port(one: Service, other: Service) -> str:
    """Such as ``53/UDP``; empty if they have none."""
    return next(
        (f"{number}/{protocol}" for protocol, number in sorted(one.ports & other.ports)), ""
    )
