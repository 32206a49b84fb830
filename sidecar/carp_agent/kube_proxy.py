"""Detects whether kube-proxy runs on this node.

The agent reports the result. The operator then adds a health check of kube-proxy to the CARP groups
that hold the addresses of Services. Once kube-proxy is found, the agent never looks again.
Otherwise the failure of all kube-proxies would remove the very check that should report that
failure.
"""

__all__ = ["KubeProxyDetector"]

import http.client
import threading
from collections.abc import Callable

_RETRY_S = 10.0
_TIMEOUT_S = 2.0


class KubeProxyDetector:
    """Polls the health endpoint of kube-proxy on localhost, and calls ``on_found`` once."""

    def __init__(self, port: int, on_found: Callable[[], None]) -> None:
        self._port = port
        self._on_found = on_found
        self._ended = threading.Event()

    def run(self) -> None:
        """Poll until kube-proxy answers or ``end`` is called. Run this in a thread of its own."""
        while not self._is_healthy():
            if self._ended.wait(_RETRY_S):
                return
        self._on_found()

    def end(self) -> None:
        self._ended.set()

    def _is_healthy(self) -> bool:
        connection = http.client.HTTPConnection("127.0.0.1", self._port, timeout=_TIMEOUT_S)
        try:
            connection.request("GET", "/healthz")
            return connection.getresponse().status == http.HTTPStatus.OK
        except (OSError, http.client.HTTPException):
            return False
        finally:
            connection.close()
