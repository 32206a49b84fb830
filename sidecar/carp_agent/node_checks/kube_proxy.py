"""Detects whether kube-proxy runs on this node.

The agent reports the result. The operator then adds a health check of kube-proxy to the CARP groups
that hold the addresses of Services. Once kube-proxy is found, the agent never looks again.
Otherwise the failure of all kube-proxies would remove the very check that should report that
failure.
"""

import http.client
import socket
import threading
from collections.abc import Callable

_RETRY_S = 10.0
_TIMEOUT_S = 2.0
_METRICS_PORT = 10249
_MAX_BODY_BYTES = 1024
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
