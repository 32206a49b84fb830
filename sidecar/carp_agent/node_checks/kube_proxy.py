"""Detects whether kube-proxy runs on this node.

The agent reports the result. The operator then adds a health check of kube-proxy to the CARP groups
that hold the addresses of Services. Once kube-proxy is found, the agent never looks again.
Otherwise the failure of all kube-proxies would remove the very check that should report that
failure.
"""

import http.client
import json
import socket
import threading
from collections.abc import Callable
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_network
from typing import NamedTuple

from carp_agent.errors import BadResponse
from carp_common.documents.schema import PARSE_ERRORS

_RETRY_S = 10.0
_TIMEOUT_S = 2.0
_METRICS_PORT = 10249
_MAX_BODY_BYTES = 65_536
_HOSTS = ("127.0.0.1", "::1")
"""On a node with an IPv6 address, k3s lets kube-proxy listen only at the second."""


class KubeProxyDetector:
    """Polls the health endpoint of kube-proxy on localhost, and calls ``on_found`` once."""

    def __init__(self, port: int, on_found: Callable[[], None]) -> None:
        self._port = port
        self._on_found = on_found
        self._ended = threading.Event()
        self.needs_ipv6 = False
        """Whether it has answered only at ::1."""

    def run(self) -> None:
        """Poll until kube-proxy answers or ``end`` is called. Run this in a thread of its own."""
        while True:
            for host in _HOSTS:
                if _get(host, self._port, "/healthz") is not None:
                    self.needs_ipv6 = ":" in host
                    self._on_found()
                    return
            if self._ended.wait(_RETRY_S):
                return

    def end(self) -> None:
        self._ended.set()


def is_down(port: int) -> bool:
    """Return whether kube-proxy's port refuses connections. A slow kube-proxy is not down."""
    for host in _HOSTS:
        try:
            socket.create_connection((host, port), _TIMEOUT_S).close()
        except TimeoutError:
            return False
        except OSError as error:
            # A node may have no ::1, so any error there is as good as a refusal.
            if not isinstance(error, ConnectionRefusedError) and ":" not in host:
                return False
        else:
            return False
    return True


def writes_rules(port: int = _METRICS_PORT) -> bool:
    """Return whether kube-proxy says that it serves Services with firewall rules.

    An answer of the health endpoint does not prove that, because replacements in eBPF imitate it.
    """
    return any(_get(host, port, "/proxyMode") in (b"iptables", b"nftables") for host in _HOSTS)


class NodePortLimit(NamedTuple):
    """The ``nodePortAddresses`` of a running kube-proxy, and where its health endpoint answers."""

    ranges: tuple[IPv4Network | IPv6Network, ...]
    health_host: str
    health_port: int

    def may_close(self, host: IPv4Address | IPv6Address) -> bool:
        """Return whether the ranges can keep a port from opening at this address of the node.

        They cannot if they name all addresses of its family, or this address alone.
        """
        ranges = {network for network in self.ranges if network.version == host.version}
        names_all = not ranges or any(network.prefixlen == 0 for network in ranges)
        return not names_all and ranges != {ip_network(host)}


def node_port_limit(health_port: int, port: int = _METRICS_PORT) -> NodePortLimit | None:
    """Ask kube-proxy for its ``nodePortAddresses``. Return None if it does not say."""
    if not health_port:
        return None
    pages = (_get(host, port, "/configz") for host in _HOSTS)
    page = next(filter(None, pages), b"")
    try:
        ranges = _node_port_ranges_untrusted(page)
    except BadResponse:
        return None
    for host in _HOSTS:
        if _get(host, health_port, "/livez") is not None:
            return NodePortLimit(ranges, host, health_port)
    return None


def _node_port_ranges_untrusted(page: bytes) -> tuple[IPv4Network | IPv6Network, ...]:
    """Parse the page /configz, whose keys differ in case between versions. Raises BadResponse."""
    try:
        settings = json.loads(page.lower())["kubeproxy.config.k8s.io"]
        texts = settings["nodeportaddresses"] or ()
        if "all" in texts:
            return ()
        return tuple(ip_network(text, strict=False) for text in texts if "/" in text)
    except (*PARSE_ERRORS, RecursionError) as error:
        raise BadResponse("the settings of kube-proxy cannot be read") from error


def _get(host: str, port: int, path: str) -> bytes | None:
    """Return the body of a page on localhost, or None unless its status is 200."""
    connection = http.client.HTTPConnection(host, port, timeout=_TIMEOUT_S)
    try:
        connection.request("GET", path)
        response = connection.getresponse()
        return response.read(_MAX_BODY_BYTES) if response.status == http.HTTPStatus.OK else None
    except (OSError, http.client.HTTPException):
        return None
    finally:
        connection.close()
