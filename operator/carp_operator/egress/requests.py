"""Checks the annotations with which a Service asks for egress."""

import contextlib
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import NamedTuple

from carp_common.documents.egress import MAX_DESTINATIONS, EgressReason, Grant
from carp_common.objects import k8s
from carp_operator.api.names import (
    ADDRESSES_ANNOTATION,
    EGRESS_ANNOTATION,
    EGRESS_DESTINATIONS_ANNOTATION,
)
from carp_operator.api.service import Service
from carp_operator.egress.outcome import Outcome


class Request(NamedTuple):
    """The result of validating a Service's egress annotations.

    Both fields are None if the Service does not ask for egress.
    """

    grant: Grant | None = None
    """The egress settings that the nodes should run, with the source ports that are stored now."""
    error: Outcome | None = None


def read_request(service: Service) -> Request:
    """Validate the Service's egress annotations. After an invalid edit, the old settings stay."""
    fields = service.egress
    if fields.enabled is None and fields.destinations is not None:
        message = (
            f'{EGRESS_DESTINATIONS_ANNOTATION} alone does nothing; add {EGRESS_ANNOTATION}: "true"'
        )
        return Request(error=Outcome(EgressReason.INVALID_REQUEST, message))
    if fields.enabled is None or fields.enabled == "false":
        return Request()
    if not service.is_load_balancer:
        message = f"{EGRESS_ANNOTATION} needs an address; change the type to LoadBalancer"
        return Request(error=Outcome(EgressReason.INVALID_REQUEST, message))
    if not service.condition:
        # Either we do not manage the Service, or its AddressAssigned condition has to come first.
        return Request()
    if not service.selector:
        message = "only pods that a Service selects can use its address; set spec.selector"
        return Request(error=Outcome(EgressReason.NO_SELECTOR, message))
    if k8s.PROXY_NAME_LABEL in service.labels:
        message = (
            f"egress needs kube-proxy, which skips Services with the label {k8s.PROXY_NAME_LABEL}; "
            "annotate a second Service with the same selector and without that label"
        )
        return Request(error=Outcome(EgressReason.INVALID_REQUEST, message))
    try:
        destinations = _destinations(service)
    except ValueError as error:
        meanwhile = "; the last valid settings still apply" if fields.grant else ""
        return Request(fields.grant, Outcome(EgressReason.INVALID_REQUEST, f"{error}{meanwhile}"))
    return Request((fields.grant or Grant())._replace(destinations=destinations))


def _destinations(service: Service) -> tuple[str, ...]:
    """Return the destination networks to which egress is limited, or () if it is not limited.

    Raises ValueError if either of the two egress annotations is invalid.
    """
    fields = service.egress
    if fields.enabled != "true":
        raise ValueError(
            f'the annotation {EGRESS_ANNOTATION} is {fields.enabled!r:.64}; write "true" or "false"'
            f" (to choose the address, use {ADDRESSES_ANNOTATION})"
        )
    if fields.destinations is None:
        return ()
    subject = f"the annotation {EGRESS_DESTINATIONS_ANNOTATION}"
    texts = fields.destinations.replace(",", " ").split()
    if len(texts) > MAX_DESTINATIONS:
        raise ValueError(f"{subject} has {len(texts)} networks; list at most {MAX_DESTINATIONS}")
    networks = [_network(subject, text) for text in texts]
    if not any(network.version in service.versions for network in networks):
        families = " or ".join(f"IPv{version}" for version in service.versions)
        raise ValueError(f"{subject} has no {families} network; add one, or remove the annotation")
    return tuple(dict.fromkeys(map(str, networks)))


def _network(subject: str, text: str) -> IPv4Network | IPv6Network:
    if "%" not in text:  # Python would accept the name of an interface after it.
        with contextlib.suppress(ValueError):
            return ip_network(text)
    raise ValueError(
        f"{subject} has {text!r:.64}, which is neither an address nor the start of a network; "
        'write for example "198.51.100.0/24, 203.0.113.7"'
    )
