"""The API client that sends its requests to the Unix socket of ``kubectl proxy``."""

import socket
from dataclasses import replace
from http import HTTPStatus

import urllib3
from urllib3.connection import HTTPConnection

from carp_operator.kube.api import Api, ApiError, Request, error_text, status_error_untrusted
from carp_operator.kube.configuration import Configuration

_LOGIN_TIMEOUT_S = 300.0
"""The timeout of the first request, while the user may have to log in with a browser."""


class ProxiedApi(Api):
    """An ``Api`` without credentials and TLS, which kubectl adds. ``path`` is the socket."""

    _program = "kubectl-carp"

    def __init__(self, path: str, server: str, *, may_log_in: bool) -> None:
        self._path = path
        self._awaits_login = may_log_in
        super().__init__()
        self.server = server

    def _configure(self, _kubeconfig: str | None) -> Configuration:
        return Configuration("http://localhost")

    def _limit(self, deadline_s: float, *, retries: bool) -> None:
        self._awaits_login = False
        super()._limit(deadline_s, retries=retries)

    def _make_pools(self) -> urllib3.PoolManager:
        path = self._path

        class Connection(HTTPConnection):
            def connect(self) -> None:
                self.sock = socket.socket(socket.AF_UNIX)
                self.sock.settimeout(self.timeout)
                self.sock.connect(path)

        class Pool(urllib3.HTTPConnectionPool):
            ConnectionCls = Connection

        pools = super()._make_pools()
        pools.pool_classes_by_scheme = {"http": Pool}
        return pools

    def _send_once(self, request: Request) -> bytes:
        if self._awaits_login:
            self._awaits_login = False
            request = replace(request, timeout_s=(_LOGIN_TIMEOUT_S, _LOGIN_TIMEOUT_S))
        return super()._send_once(request)

    def _to_api_error_untrusted(self, path: str, response: urllib3.BaseHTTPResponse) -> ApiError:
        """Recognize kubectl's own errors, which are plain text without the API server's header."""
        text = error_text(response)
        is_from_kubectl = (
            response.status == HTTPStatus.INTERNAL_SERVER_ERROR
            and "Audit-Id" not in response.headers
            and text.isprintable()
            and not status_error_untrusted(response.status, text)
        )
        if not is_from_kubectl:
            return super()._to_api_error_untrusted(path, response)
        if text.startswith("getting credentials"):
            return ApiError(0, "NoCredentials", f"kubectl cannot log in to {self.server}: {text}")
        cause = text.rpartition("connect: ")[2]
        return ApiError(
            0, "Unreachable", f"the API server {self.server} cannot be reached: {cause}"
        )
