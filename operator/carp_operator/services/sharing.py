"""Decides whether two LoadBalancer Services can have the same address.

They need the same sharing key, different ports, and the same externalTrafficPolicy. They also need
the same namespace unless their pool says otherwise, so that no tenant takes ports at the address of
another.
"""

from carp_operator.api.names import SHARE_ANNOTATION
from carp_operator.api.service import Service


def why_not_allowed(one: Service, other: Service, *, across_namespaces: bool = False) -> str:
    """Explain why one Service may not get the address of the other, or return "" if it may."""
    if conflict := why_not_joined(one, other):
        return conflict
    if one.namespace != other.namespace and not across_namespaces:
        return (
            "they are in different namespaces, and their CarpPool lacks shareAcrossNamespaces: true"
        )
    return ""


def why_not_joined(one: Service, other: Service) -> str:
    """Explain why two Services must not begin to share an address, or return "" if they may."""
    if conflict := why_not_shared(one, other):
        return conflict
    # This is no conflict for Services that share already: their pods may be on the same nodes.
    if _is_local(one) and one.namespace != other.namespace:
        return "they have the externalTrafficPolicy Local and the pods of different namespaces"
    return ""


def may_stay_together(one: Service, other: Service) -> bool:
    """Return whether two Services that already share an address may both keep it.

    Users edit one object at a time, so a change to both Services passes through a state in which
    their settings conflict. They keep the address meanwhile, as long as both have a sharing key.

    Services of different namespaces must not have a common port even then, because one could get
    the clients of the other.
    """
    if one.namespace != other.namespace and common_port(one, other):
        return False
    return bool(one.share and other.share)


def why_not_shared(one: Service, other: Service) -> str:
    """Explain why two Services cannot work at the same address, or return "" if they can."""
    if conflict := _conflict(one, other):
        return conflict
    if _is_local(one) and not one.selector:
        return (
            "they have the externalTrafficPolicy Local and no selector, so their endpoints can be "
            "on different nodes"
        )
    return ""


def _is_local(service: Service) -> bool:
    """Return whether the Service's externalTrafficPolicy is ``Local``."""
    # ``endpoint_port``, the healthCheckNodePort, is set only with the traffic policy ``Local``.
    return bool(service.endpoint_port)


def _conflict(first: Service, second: Service) -> str | None:
    """Describe the first setting in which the Services are incompatible, if there is one."""
    if not (first.share and second.share):
        return f"they do not both have the annotation {SHARE_ANNOTATION}"
    if first.share != second.share:
        return f"their values of {SHARE_ANNOTATION} differ"
    if port := common_port(first, second):
        return f"both have port {port}"
    if _is_local(first) != _is_local(second):
        return "their externalTrafficPolicy differs"
    # With the policy ``Local``, the node that has the address must have pods of both Services.
    if _is_local(first) and first.selector != second.selector:
        return "they have the externalTrafficPolicy Local and different selectors"
    return None


def common_port(one: Service, other: Service) -> str:
    """Return a port that both Services use, such as ``53/UDP``, or "" if there is none."""
    return next(
        (f"{number}/{protocol}" for protocol, number in sorted(one.ports & other.ports)), ""
    )
