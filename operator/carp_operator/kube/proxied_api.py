"""The API client that sends its requests to the Unix socket of ``kubectl proxy``.

The proxy does not report whether it has a connection, and tries to connect for 30 s. A large list
may take just as long on a healthy server. So a short request for ``/livez`` comes first, and any
answer to it shows that the server is there.
"""

import contextlib
import http.client
import select
import socket
import time
from collections.abc import Callable, Mapping
from http import HTTPStatus

import urllib3
from kubernetes.client import Configuration
from kubernetes.dynamic import DynamicClient
from kubernetes.dynamic.exceptions import DynamicApiError
from urllib3.connection import HTTPConnection

from carp_common.documents.json_types import Json
from carp_operator.kube.api import Api, ApiError, status_error_untrusted

_SILENCE_S = 6.0
"""How long the server may take for its first answer, not counting a login."""
_LOGIN_TIMEOUT_S = 300.0
"""How long the user may take to log in, for example with a browser."""
_POLL_S = 0.2


class ProxiedApi(Api):
    """An ``Api`` without credentials and TLS, which kubectl adds.

    ``path`` is the socket, and ``is_logging_in`` says whether a credential plugin may be running.
    """

    def __init__(self, path: str, server: str, is_logging_in: Callable[[], bool]) -> None:
        class Connection(HTTPConnection):
            def connect(self) -> None:
                self.sock = socket.socket(socket.AF_UNIX)
                self.sock.settimeout(self.timeout)
                self.sock.connect(path)

        self._connection_class = Connection
        self._is_logging_in = is_logging_in
        self._silence_s = _SILENCE_S
        self._has_answered = False
        super().__init__()
        self.server = server

    def _configure(self, configuration: Configuration, _kubeconfig: str | None) -> None:
        configuration.host = "http://localhost"
        configuration.proxy = None

    def _limit(self, deadline_s: float, *, retries: bool) -> None:
        self._silence_s = deadline_s
        self._is_logging_in = lambda: False
        super()._limit(deadline_s, retries=retries)

    def _make_client(self) -> DynamicClient:
        class Pool(urllib3.HTTPConnectionPool):
            ConnectionCls = self._connection_class

        client = super()._make_client()
        client.client.rest_client.pool_manager.pool_classes_by_scheme = {"http": Pool}
        return client

    def _send_once(self, method: str, path: str, query: Mapping[str, str], options: Json) -> bytes:
        if not self._has_answered:
            self._await_server()
            self._has_answered = True
        return super()._send_once(method, path, query, options)

    def _await_server(self) -> None:
        """Raise ApiError unless kubectl can log in, and the server answers in time."""
        connection = self._connection_class("localhost", timeout=self._silence_s)
        try:
            with contextlib.closing(connection):
                connection.request("GET", "/livez")
                began = silent_since = time.monotonic()
                while not select.select([connection.sock], [], [], _POLL_S)[0]:
                    now = time.monotonic()
                    if now - began < _LOGIN_TIMEOUT_S and self._is_logging_in():
                        silent_since = now
                    if now - silent_since >= self._silence_s:
                        raise self._unreachable(
                            f"no answer within {self._silence_s:g} s; "
                            "if it is only slow, raise --request-timeout"
                        )
                response = connection.getresponse()
        except (OSError, http.client.HTTPException, urllib3.exceptions.HTTPError) as cause:
            raise self._unreachable(f"`kubectl proxy` has failed: {cause}") from cause
        text = response.data.decode(errors="replace")
        if error := self._error_of_kubectl(response.status, response.headers, text):
            raise error

    def _to_api_error_untrusted(self, path: str, error: DynamicApiError) -> ApiError:
        if error.status == HTTPStatus.UNAUTHORIZED:
            message = f"you must be logged in to the server {self.server} (Unauthorized)"
            return ApiError(error.status, "Unauthorized", message)
        own = self._error_of_kubectl(error.status, error.headers or {}, error.body or "")
        return own or super()._to_api_error_untrusted(path, error)

    def _error_of_kubectl(
        self, status: int, headers: Mapping[str, str], text: str
    ) -> ApiError | None:
        """Recognize kubectl's own errors, which are plain text without the API server's header."""
        text = text.strip()
        if status != HTTPStatus.INTERNAL_SERVER_ERROR or "Audit-Id" in headers:
            return None
        if text.startswith("getting credentials"):  # Further lines say how to install the plugin.
            message = f"kubectl cannot log in to {self.server}: {' '.join(text.split())}"
            return ApiError(0, "NoCredentials", message)
        if not text.isprintable() or status_error_untrusted(status, text):
            return None
        self._has_answered = False
        return self._unreachable(text.rpartition("connect: ")[2])

    def _unreachable(self, cause: str) -> ApiError:
        message = f"the API server {self.server} cannot be reached: {cause}"
        return ApiError(0, "Unreachable", message)
