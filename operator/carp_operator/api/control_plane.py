"""Describes the address of the Kubernetes control plane, whichever program serves it.

No Service may get that address, but no single object contains it on every distribution. kubeadm
publishes it in the ConfigMap ``cluster-info``, and on every distribution it has to be in the
certificate of the API server.
"""

import re
from collections.abc import Mapping
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from carp_common.documents.schema import salvage
from carp_common.objects import k8s

_HTTPS_PORT = 443
_SERVER = re.compile(r"""\bserver"?: *["']?(https://[^\s"',}]+)""")
"""Matches the server URL in ``cluster-info``, which holds a kubeconfig with one cluster as YAML or
JSON."""


class ApiEndpoint(NamedTuple):
    """Where nodes and users reach the API. The host is an address or a DNS name."""

    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


@dataclass(frozen=True, slots=True, kw_only=True)
class ControlPlane:
    """The addresses that belong, or may belong, to the control plane. No pool hands them out."""

    address: IPv4Address | IPv6Address | None = None
    """The address in ``cluster-info``. A Service that has it must give it up."""
    likely: frozenset[IPv4Address | IPv6Address] = frozenset()
    """Addresses from the certificate and from DNS. They may be outdated, or come from a wildcard
    record, so a Service that has one only gets a warning."""
    port: int = 6443
    named: frozenset[IPv4Address | IPv6Address] = frozenset()
    """Those of the ``likely`` addresses to which a DNS name of the API server leads."""
    published_by_name: frozenset[IPv4Address | IPv6Address] = frozenset()
    """Those of the ``named`` addresses to which the name in ``cluster-info`` leads."""

    @property
    def published(self) -> frozenset[IPv4Address | IPv6Address]:
        """The addresses of the endpoint in ``cluster-info``, which the kubelets may depend on."""
        return frozenset({self.address}) if self.address else self.published_by_name

    @property
    def addresses(self) -> frozenset[IPv4Address | IPv6Address]:
        """The address in ``cluster-info``, together with the ``likely`` addresses."""
        return self.likely | {self.address} if self.address else self.likely


def parse_endpoint(url: str) -> ApiEndpoint | None:
    """Return the host and the port of a URL, or None if the URL is invalid."""
    try:
        parts = urlsplit(url)
        return ApiEndpoint(parts.hostname, parts.port or _HTTPS_PORT) if parts.hostname else None
    except ValueError:
        return None


def read_cluster_info(body: Mapping[str, Any]) -> ApiEndpoint | None:
    """Return the endpoint in the ConfigMap ``cluster-info``, or None if there is none."""
    server = _SERVER.search(salvage(k8s.DataObject, body).data.get("kubeconfig", ""))
    return parse_endpoint(server[1]) if server else None
