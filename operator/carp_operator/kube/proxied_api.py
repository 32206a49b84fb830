"""The API client that sends its requests to the Unix socket of ``kubectl proxy``."""

import socket
from collections.abc import Mapping
from http import HTTPStatus

import urllib3
from kubernetes.client import Configuration
from kubernetes.dynamic import DynamicClient
from kubernetes.dynamic.exceptions import DynamicApiError
from urllib3.connection import HTTPConnection

from carp_common.documents.json_types import Json
from carp_operator.kube.api import Api, ApiError, status_error_untrusted

_LOGIN_TIMEOUT_S = 300.0
"""The timeout of the first request, while the user may have to log in with a browser."""


class ProxiedApi(Api):
    """An ``Api`` without credentials and TLS, which kubectl adds. ``path`` is the socket."""

    def __init__(self, path: str, server: str, *, may_log_in: bool) -> None:
        self._path = path
        self._awaits_login = may_log_in
        super().__init__()
        self.server = server

    def _configure(self, configuration: Configuration, _kubeconfig: str | None) -> None:
        configuration.host = "http://localhost"
        configuration.proxy = None

    def _limit(self, deadline_s: float, *, retries: bool) -> None:
        self._awaits_login = False
        super()._limit(deadline_s, retries=retries)

    def _make_client(self) -> DynamicClient:
        path = self._path

        class Connection(HTTPConnection):
            def connect(self) -> None:
                self.sock = socket.socket(socket.AF_UNIX)
                self.sock.settimeout(self.timeout)
                self.sock.connect(path)

        class Pool(urllib3.HTTPConnectionPool):
            ConnectionCls = Connection

        client = super()._make_client()
        client.client.rest_client.pool_manager.pool_classes_by_scheme = {"http": Pool}
        return client

    def _send_once(self, method: str, path: str, query: Mapping[str, str], options: Json) -> bytes:
        if self._awaits_login:
            self._awaits_login = False
            options = options | {"_request_timeout": _LOGIN_TIMEOUT_S}
        return super()._send_once(method, path, query, options)

    def _to_api_error_untrusted(self, path: str, error: DynamicApiError) -> ApiError:
        """Recognize kubectl's own errors, which are plain text without the API server's header."""
        text = (error.body or "").strip()
        is_from_kubectl = (
            error.status == HTTPStatus.INTERNAL_SERVER_ERROR
            and "Audit-Id" not in (error.headers or {})
            and text.isprintable()
            and not status_error_untrusted(error.status, text)
        )
        if not is_from_kubectl:
            return super()._to_api_error_untrusted(path, error)
        if text.startswith("getting credentials"):
            return ApiError(0, "NoCredentials", f"kubectl cannot log in to {self.server}: {text}")
        cause = text.rpartition("connect: ")[2]
        return ApiError(
            0, "Unreachable", f"the API server {self.server} cannot be reached: {cause}"
        )
