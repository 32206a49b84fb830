"""Finds the addresses of the API servers and of the control plane's endpoint.

The endpoint is the shared address through which clients reach any of the API servers. The operator
must not give one of these addresses to a Service, even if an address pool contains it.
"""

import asyncio
import socket
from http import HTTPStatus
from ipaddress import IPv4Address, IPv6Address

from carp_common.documents.json_types import Json
from carp_common.documents.schema import salvage
from carp_common.objects import k8s
from carp_operator.api.control_plane import ControlPlane, read_cluster_info
from carp_operator.api.group import read_addresses
from carp_operator.kube import paths
from carp_operator.kube.api import Api, ApiError

_RESOLVE_S = 2.0
"""The timeout of a DNS lookup.

It is short, because a new leader among the operator's replicas waits for the lookup, and the name
server may have died with the previous leader.
"""
_MAX_NAMES = 4
"""The number of DNS names that are resolved. Each lookup occupies a worker thread."""


async def find_api_servers(api: Api) -> tuple[str, ...]:
    """Return the API servers' own addresses. Raises ApiError."""
    endpoints = salvage(k8s.EndpointSlice, await _get_optional(api, paths.api_servers())).endpoints
    return tuple(address for endpoint in endpoints for address in endpoint.addresses)


async def find_control_plane(api: Api, before: ControlPlane) -> ControlPlane:
    """Return the addresses of the control plane. Raises ApiError.

    kubeadm publishes the endpoint in the ConfigMap cluster-info. Other installers do not, so every
    address and name in the API server's certificate counts as a likely endpoint too. ``before`` is
    the previous result.
    """
    endpoint = read_cluster_info(await _get_optional(api, paths.cluster_info()))
    hosts = list(dict.fromkeys([*([endpoint.host] if endpoint else []), *api.certified_hosts]))
    names = [host for host in hosts if _is_external_name(host)][:_MAX_NAMES]
    answers = dict(zip(names, await asyncio.gather(*map(_resolve, names)), strict=True))
    named = frozenset[IPv4Address | IPv6Address]()
    for resolved in answers.values():
        # While the name server does not answer, the addresses of its last answer stay reserved.
        named = named.union(before.named if resolved is None else read_addresses(resolved))
    likely = named.union(read_addresses(hosts))
    if endpoint is None:
        return ControlPlane(likely=likely, named=named)
    address = next(iter(read_addresses([endpoint.host])), None)
    answer = answers.get(endpoint.host, [])
    by_name = before.published_by_name if answer is None else frozenset(read_addresses(answer))
    return ControlPlane(
        address=address,
        likely=likely - {address},
        port=endpoint.port,
        named=named - {address},
        published_by_name=by_name,
    )


def _is_external_name(host: str) -> bool:
    """Whether ``host`` is a full DNS name, other than those of the Service ``kubernetes``."""
    is_name = "." in host and "*" not in host and not read_addresses([host])
    return is_name and not host.startswith("kubernetes.default")


async def _resolve(name: str) -> list[str] | None:
    """Return the addresses of a name, or None if the name server did not answer."""
    absolute = f"{name.removesuffix('.')}."  # The search domains of a pod could match a wildcard.
    try:
        async with asyncio.timeout(_RESOLVE_S):
            results = await asyncio.get_running_loop().getaddrinfo(absolute, None)
    except socket.gaierror as error:
        return None if error.errno == socket.EAI_AGAIN else []
    except (OSError, UnicodeError):
        return None
    return [str(address[0]) for *_, address in results]


async def _get_optional(api: Api, path: str) -> Json:
    """Return the object, or an empty dict if it does not exist or we may not read it."""
    try:
        return await asyncio.to_thread(api.get, path)
    except ApiError as error:
        if error.status not in {HTTPStatus.FORBIDDEN, HTTPStatus.NOT_FOUND}:
            raise
        return {}
