"""The client for the Kubernetes API server, which the operator and ``kubectl carp`` share.

``Api`` wraps the dynamic client of the ``kubernetes`` package. It takes URL paths (see
``paths.py``) and exchanges objects as plain dicts. Every failure is an ``ApiError``.

All requests block. In a coroutine, call them in a worker thread, or use ``async_api.py``.
"""

__lazy_modules__ = ["carp_operator.kube.kubeconfig"]  # A pod needs no kubeconfig, and so no YAML.

import contextlib
import copy
import json
import random
import re
import socket
import ssl
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from email.utils import parsedate_to_datetime
from http import HTTPStatus
from typing import Any

import urllib3
from kubernetes.client import ApiClient, Configuration
from kubernetes.config.config_exception import ConfigException
from kubernetes.dynamic import DynamicClient
from kubernetes.dynamic.exceptions import DynamicApiError
from kubernetes.utils.keepalive import tcp_keepalive_socket_options
from urllib3.util.ssl_ import create_urllib3_context

import kubernetes
from carp_common.documents.json_types import Json
from carp_common.documents.schema import salvage
from carp_common.objects import k8s
from carp_operator.api.errors import OperatorError
from carp_operator.api.names import FIELD_MANAGER
from carp_operator.kube.kubeconfig import load_kubeconfig
from carp_protocol.errors import ConfigError

_TIMEOUT_S = (5.0, 30.0)
"""The connect timeout and the read timeout of an ordinary request."""
_TEXT_TIMEOUT_S = 5.0
"""Both timeouts for a log, which the API server fetches from a node that may be down."""
SOCKET_OPTIONS = tcp_keepalive_socket_options(idle=5, interval=5, count=2)
"""TCP keepalive, which detects after 10 to 15 s that the server has vanished.

A client sends nothing during a watch, so without keepalive the kernel would never notice.
"""
# On Linux, a request that is not acknowledged gets a similar timeout.
if hasattr(socket, "TCP_USER_TIMEOUT"):
    SOCKET_OPTIONS.append((socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 10_000))
_QUICK_SOCKET_OPTIONS = tcp_keepalive_socket_options(idle=1, interval=1, count=2)
"""TCP keepalive for a client inside the cluster, which detects a dead server after 3 s.

That is safe, because the kernel of a server answers keepalives at once, however busy the server is.
"""
if hasattr(socket, "TCP_USER_TIMEOUT"):
    _QUICK_SOCKET_OPTIONS.append((socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 3000))
_QUICK_CONNECT_TIMEOUTS_S = (0.5, 0.5, 1.0, 1.0)
"""The timeouts of the short connection attempts that come before the usual one.

The ClusterIP of the Service ``kubernetes`` routes each connection to a random API server, even to a
dead one. Only a new connection can reach another server.
"""
PAGE_SIZE = 500
"""The number of objects in one page of a list. kubectl uses the same."""
_RETRY_FOR_S = 10.0
"""How long a request is retried while the API server answers with ``Retry-After``.

kubectl tries ten times, usually a second apart.
"""
_DEADLINE_CONNECT_S = 2.0
"""The connect timeout of a client with a deadline."""
_DEADLINE_POOL_SIZE = 32
"""How many connections a client with a deadline can reuse. Its requests come in bursts."""
_MAX_RETRY_AFTER_S = 60
"""A longer ``Retry-After`` is shortened to this."""
_CLOCK_TOLERANCE_S = 5.0
"""A smaller difference between our clock and the server's is ignored.

The ``Date`` header has whole seconds only, and takes time to arrive.
"""
_MAX_ERROR_TEXT = 200
"""A plain-text error that is longer than this is taken for a web page, and is not shown."""
_UNKNOWN_FIELD = "field not declared in schema"
"""Part of the API server's message about an unknown field in a server-side apply.

The HTTP status is 500, as for many other failures, so only the text identifies this error.
"""
_REFUSED = (400, 403, 413, 422)
_REFUSED_TEXT = re.compile(
    "denied the request|failed calling webhook|request is too large|message larger than max"
)
"""A webhook chooses its own HTTP status. One that is down gives 500, as the limits of etcd do."""
_DRY_RUN = {"dryRun": "All"}
_CONTENT_TYPES = {
    "apply": "application/apply-patch+yaml",
    "merge": "application/merge-patch+json",
    "strategic merge": "application/strategic-merge-patch+json",
    "json patch": "application/json-patch+json",
    "json": "application/json",
}


class ApiError(OperatorError):
    """A request has failed. The text is a message for the user.

    ``status`` is the HTTP status, or 0 if there was no usable response. ``reason`` is the reason
    code of Kubernetes, or one of ours, such as ``Unreachable``.
    """

    def __init__(self, status: int, reason: str, message: str) -> None:
        super().__init__(message)
        self.status = status
        self.reason = reason
        self.retry_after_s = 0.0
        """The pause that an overloaded API server has asked for, or 0."""

    @property
    def is_missing(self) -> bool:
        return self.status == 404

    @property
    def is_conflict(self) -> bool:
        return self.status == 409

    @property
    def is_invalid(self) -> bool:
        return self.status == 422

    @property
    def is_refusal(self) -> bool:
        """Whether a retry of this write is useless until a user changes the cluster."""
        return self.status in _REFUSED or bool(self.status and _REFUSED_TEXT.search(str(self)))

    @property
    def is_timeout(self) -> bool:
        cause = self.__cause__
        # For urllib3, a refused connection is a kind of timeout too.
        is_refused = isinstance(cause, urllib3.exceptions.NewConnectionError)
        return isinstance(cause, urllib3.exceptions.TimeoutError) and not is_refused


@dataclass(slots=True)
class Listing:
    """The state of a list request, which ``Api.finish`` can resume after an error."""

    path: str
    fields: str = ""
    """A field selector."""
    labels: str = ""
    """A label selector."""
    items: list[Json] = field(default_factory=list)
    version: int = 0
    limit: str = str(PAGE_SIZE)
    continue_token: str = ""
    """Identifies the next page. It is empty before the first page and after the last."""


class Api:
    """A connection to the API server, with the credentials of one user.

    Inside a pod, and without ``kubeconfig``, it uses the pod's ServiceAccount. ``quick`` abandons
    an unresponsive connection within seconds, which suits the operator but not a laptop on a slow
    network.
    """

    def __init__(self, kubeconfig: str | None = None, *, quick: bool = False) -> None:
        configuration = Configuration()
        try:
            self._configure(configuration, kubeconfig)
        except (ConfigError, OSError) as error:
            message = f"no cluster to talk to: {error}; set KUBECONFIG, or run inside a pod"
            raise ApiError(0, "NoConfiguration", message) from error
        configuration.retries = False
        configuration.socket_options = _QUICK_SOCKET_OPTIONS if quick else SOCKET_OPTIONS
        self.configuration = configuration
        self._early_timeouts_s = _QUICK_CONNECT_TIMEOUTS_S if quick else ()
        self._timeout_s = _TIMEOUT_S
        self._retries = True
        self._client = self._make_client()
        proxy = self._pools.proxy
        self.proxy = str(proxy) if proxy else None
        self.server: str = configuration.host
        self.ahead_s = 0.0
        """How far the clock of the API server was ahead of ours at its last response."""
        self.certified_hosts: tuple[str, ...] = ()
        """The addresses and DNS names in the server's certificate at the last handshake."""

    def _configure(self, configuration: Configuration, kubeconfig: str | None) -> None:
        """Use the named kubeconfig, else the pod's ServiceAccount, else the default kubeconfig."""
        if kubeconfig is None:
            with contextlib.suppress(ConfigException):
                load_in_cluster = kubernetes.config.load_incluster_config
                load_in_cluster(client_configuration=configuration)  # type: ignore[no-untyped-call]
                return
        load_kubeconfig(kubeconfig, configuration)

    def with_limits(self, *, deadline_s: float, retries: bool) -> "Api":
        """Return a client for the same server and user, with a connection pool of its own.

        A request fails if the server sends nothing for ``deadline_s``. Without ``retries``, a
        ``Retry-After`` is left to the caller, in ``ApiError.retry_after_s``.
        """
        limited = copy.copy(self)
        limited._limit(deadline_s, retries=retries)  # noqa: SLF001  a copy of ourselves
        return limited

    def _limit(self, deadline_s: float, *, retries: bool) -> None:
        self._timeout_s = (_DEADLINE_CONNECT_S, deadline_s)
        self._retries = retries
        self._client = self._make_client()
        self._pools.connection_pool_kw["maxsize"] = _DEADLINE_POOL_SIZE

    def drop_connections(self) -> None:
        """Make later requests use new connections. Running requests are not disturbed."""
        self._pools.clear()

    @property
    def _pools(self) -> urllib3.PoolManager:
        pools: urllib3.PoolManager = self._client.client.rest_client.pool_manager
        return pools

    def _make_client(self) -> DynamicClient:
        configuration = self.configuration
        try:
            client = ApiClient(configuration)
        except (ImportError, ValueError, urllib3.exceptions.HTTPError) as error:
            # The ImportError comes from a SOCKS proxy, which needs another package.
            message = f"the proxy {configuration.proxy} cannot be used: {error}"
            raise ApiError(0, "NoConfiguration", message) from error
        pools = client.rest_client.pool_manager
        https_pool = _custom_pool_class(
            pools.pool_classes_by_scheme["https"],
            configuration,
            self._note_certificate,
            self._early_timeouts_s,
        )
        pools.pool_classes_by_scheme = pools.pool_classes_by_scheme | {"https": https_pool}
        return DynamicClient(client, discoverer=_no_discovery)  # type: ignore[no-untyped-call]

    def _note_certificate(self, certificate: Mapping[str, Any]) -> None:
        names = certificate.get("subjectAltName", ())
        self.certified_hosts = tuple(host for kind, host in names if kind in {"DNS", "IP Address"})

    def get(self, path: str) -> Json:
        """Return the object at ``path``."""
        return self.request("GET", path)

    def list(self, path: str, fields: str = "", labels: str = "") -> tuple[list[Json], int]:
        """Return all objects of a collection, and the resourceVersion of the list.

        ``fields`` is a field selector, and ``labels`` is a label selector.
        """
        listing = Listing(path, fields, labels)
        self.finish(listing)
        return listing.items, listing.version

    def finish(self, listing: Listing) -> None:
        """Read the remaining pages of a list into ``listing``.

        After an ApiError, another call continues with the page that failed.
        """
        selectors = {"fieldSelector": listing.fields, "labelSelector": listing.labels}
        while True:
            query = selectors | {"limit": listing.limit, "continue": listing.continue_token}
            try:
                page = self.request(
                    "GET", listing.path, query={name: text for name, text in query.items() if text}
                )
            except ApiError as error:
                has_expired = error.status == HTTPStatus.GONE and listing.continue_token
                if not has_expired:
                    raise
                # etcd has compacted the version of the first page. That could happen again, so we
                # start over and request everything in one response.
                listing.items = []
                listing.limit = ""
                listing.continue_token = ""
                continue
            parsed = salvage(k8s.Page, page)
            listing.items += parsed.items or ()
            metadata = parsed.metadata
            listing.continue_token = metadata.continue_token
            if not listing.continue_token:
                listing.version = int(metadata.resource_version or 0)
                return

    def apply(self, path: str, body: Mapping[str, Any]) -> Json:
        """Server-side apply as the operator. This overrules other managers of the same fields."""
        return self.request(
            "PATCH",
            path,
            body,
            kind="apply",
            query={"fieldManager": FIELD_MANAGER, "force": "true"},
        )

    def store_spec(self, path: str, body: Mapping[str, Any]) -> Json:
        """Create or update a custom resource, even if the installed CRD is older."""
        return self._apply_known_fields(path, "spec", body)

    def store_status(self, path: str, body: Mapping[str, Any]) -> Json:
        """Replace the whole status of a custom resource, even if the installed CRD is older.

        Server-side apply keeps fields that a patch once wrote, such as a master that is gone. If it
        keeps only a part of a condition, the result is even invalid. A JSON patch then replaces the
        status.
        """
        path = f"{path}/status"
        try:
            applied = self._apply_known_fields(path, "status", body)
            if applied.get("status") == body["status"]:
                return applied
        except ApiError as error:
            if not error.is_invalid:
                raise
        return self._replace_section(path, "status", body["status"])

    def _apply_known_fields(self, path: str, section: str, body: Mapping[str, Any]) -> Json:
        """Apply ``body`` without those fields of ``section`` that the installed CRD lacks.

        Server-side apply fails as a whole for such a field, but other writes drop it. We make those
        only as a dry run. Otherwise they would own the fields, and no apply could remove them.
        """
        try:
            return self.apply(path, body)
        except ApiError as error:
            if _UNKNOWN_FIELD not in str(error):
                raise
        try:
            known = self._replace_section(path, section, body[section], _DRY_RUN)
        except ApiError as error:
            if not error.is_missing or section == "status":
                raise
            known = self.request("POST", path.rpartition("/")[0], body, query=_DRY_RUN)
        return self.apply(path, {**body, section: known[section]})

    def _replace_section(
        self,
        path: str,
        section: str,
        value: Mapping[str, Any],
        query: Mapping[str, str] | None = None,
    ) -> Json:
        patch = [{"op": "add", "path": f"/{section}", "value": value}]
        query = {"fieldManager": FIELD_MANAGER, **(query or {})}
        return self.request("PATCH", path, patch, kind="json patch", query=query)

    def merge(self, path: str, body: Mapping[str, Any]) -> Json:
        """Send a JSON merge patch."""
        return self.request("PATCH", path, body, kind="merge")

    def merge_strategic(self, path: str, body: Mapping[str, Any]) -> Json:
        """Send a strategic merge patch, which merges lists by key. Only for built-in kinds."""
        return self.request(
            "PATCH", path, body, kind="strategic merge", query={"fieldManager": FIELD_MANAGER}
        )

    def replace_group(self, path: str, body: Mapping[str, Any], version: str) -> Json:
        """Replace the labels, annotations and spec of a CarpGroup.

        Fails with a conflict if the group no longer has the resourceVersion ``version``.
        """
        patch: list[Json] = [
            {"op": "replace", "path": "/metadata/resourceVersion", "value": version},
            {"op": "replace", "path": "/metadata/labels", "value": body["metadata"]["labels"]},
            {
                "op": "add",
                "path": "/metadata/annotations",
                "value": body["metadata"]["annotations"],
            },
            {"op": "replace", "path": "/spec", "value": body["spec"]},
        ]
        return self.request(
            "PATCH", path, patch, kind="json patch", query={"fieldManager": FIELD_MANAGER}
        )

    def delete(self, path: str, uid: str, version: str) -> None:
        """Delete an object. Fails with a conflict if its uid or resourceVersion has changed."""
        self.request("DELETE", path, {"preconditions": {"uid": uid, "resourceVersion": version}})

    def create(self, path: str, body: Mapping[str, Any]) -> Json:
        """Create an object in the collection at ``path``."""
        return self.request("POST", path, body)

    def replace(self, path: str, body: Mapping[str, Any]) -> Json:
        """Replace an object. Fails with a conflict if the resourceVersion in ``body`` is old."""
        return self.request("PUT", path, body)

    def request(
        self,
        method: str,
        path: str,
        body: Mapping[str, Any] | Sequence[Mapping[str, Any]] | None = None,
        *,
        kind: str = "json",
        query: Mapping[str, str] | None = None,
    ) -> Json:
        """Send a request, and return the JSON object in the response.

        ``kind`` chooses the content type of ``body``, such as ``merge`` or ``json patch``.
        """
        content = _as_yaml(body) if kind == "apply" else body
        data = self._send(
            method, path, query or {}, body=content, content_type=_CONTENT_TYPES[kind]
        )
        try:
            response = json.loads(data)
        except (ValueError, RecursionError):
            response = None
        if not isinstance(response, dict):
            raise ApiError(
                0, "NotJson", f"{self.server} is not an API server: its answer is not a JSON object"
            )
        return response

    def text(self, path: str, query: Mapping[str, str], timeout_s: float | None = None) -> str:
        """Get a plain-text resource, such as the log of a container."""
        timeout_s = timeout_s or _TEXT_TIMEOUT_S
        try:
            response = self._send(
                "GET",
                path,
                query,
                header_params={"Accept": "*/*"},
                _request_timeout=(timeout_s, timeout_s),
            )
        except ApiError as error:
            if not isinstance(error.__cause__, urllib3.exceptions.ReadTimeoutError):
                raise
            # The API server has accepted the connection. We cannot know whether the server, the
            # node or the network between them is slow.
            raise ApiError(
                0,
                error.reason,
                f"the API server did not deliver it within {timeout_s:g} s",
            ) from error
        return response.decode(errors="replace")

    def _send(self, method: str, path: str, query: Mapping[str, str], **options: Any) -> bytes:
        """Return the body of the response.

        A request is retried only if the API server asks for that with ``Retry-After``. After any
        other failure, the request may already have had its effect.
        """
        deadline = time.monotonic() + _RETRY_FOR_S
        while True:
            try:
                return self._send_once(method, path, query, options)
            except ApiError as error:
                is_too_late = time.monotonic() + error.retry_after_s > deadline
                if not self._retries or not error.retry_after_s or is_too_late:
                    raise
                time.sleep(error.retry_after_s * random.uniform(1.0, 1.2))  # noqa: S311  jitter

    def _send_once(self, method: str, path: str, query: Mapping[str, str], options: Json) -> bytes:
        try:
            options = {
                "query_params": list(query.items()),
                "serialize": False,
                "_request_timeout": self._timeout_s,
            } | options
            response = self._client.request(method, path, **options)
            self.ahead_s = _ahead_s_untrusted(response.headers.get("Date", ""))
            return bytes(response.data)
        except DynamicApiError as error:
            api_error = self._to_api_error_untrusted(path, error)
            api_error.retry_after_s = retry_after_s_untrusted(
                api_error.status, (error.headers or {}).get("Retry-After", "")
            )
            raise api_error from error
        except (urllib3.exceptions.HTTPError, OSError, ConfigException) as error:
            raise ApiError(
                0, "Unreachable", f"the API server {self.server} cannot be reached: {error}"
            ) from error
        except (ValueError, RecursionError):
            return b""

    def _to_api_error_untrusted(self, path: str, error: DynamicApiError) -> ApiError:
        """Translate an error response.

        Its body is a Status object, plain text (for an unknown kind, and with 429), or the web page
        of a load balancer.
        """
        if not error.status:
            message = f"the API server {self.server} cannot be reached: {error.reason}"
            return ApiError(0, "Unreachable", message)
        text = (error.body or "").strip()
        if api_error := status_error_untrusted(error.status, text):
            return api_error
        is_plain_text = text.isprintable() and not text.startswith("<")
        if is_plain_text and 0 < len(text) <= _MAX_ERROR_TEXT:
            return ApiError(error.status, error.reason, f"{path}: {text}")
        message = f"the API server {self.server} answers {error.status} {error.reason}"
        return ApiError(error.status, error.reason, message)


def status_error_untrusted(status: int, text: str) -> ApiError | None:
    """Return the error that a Kubernetes Status object describes, or None for any other text."""
    with contextlib.suppress(ValueError, RecursionError):
        body = json.loads(text)
        if isinstance(body, dict) and "message" in body:
            return ApiError(status, str(body.get("reason", "")), str(body["message"]))
    return None


def retry_after_s_untrusted(status: int, retry_after: str) -> float:
    """Return the pause that a ``Retry-After`` header asks for, or 0 if there is to be no retry.

    Like client-go, we retry only after 429 and 5xx.
    """
    is_temporary = (
        status == HTTPStatus.TOO_MANY_REQUESTS or status >= HTTPStatus.INTERNAL_SERVER_ERROR
    )
    if not is_temporary or not re.fullmatch("[0-9]{1,9}", retry_after):
        return 0.0
    return min(max(1, int(retry_after)), _MAX_RETRY_AFTER_S)


def _ahead_s_untrusted(date: str) -> float:
    """Return how far the time in a ``Date`` header is ahead of our clock."""
    try:
        ahead_s = parsedate_to_datetime(date).timestamp() - time.time()
    except (ValueError, OverflowError):
        return 0.0
    return ahead_s if abs(ahead_s) > _CLOCK_TOLERANCE_S else 0.0


def _as_yaml(body: object) -> str:
    """Encode the body of a server-side apply, which the API server parses as YAML.

    JSON is valid YAML, except for the surrogate pairs with which it escapes a character such as an
    emoji. So we use YAML's own escapes for everything outside printable ASCII.
    """
    return re.sub(
        "[^ -~]", lambda match: f"\\U{ord(match[0]):08x}", json.dumps(body, ensure_ascii=False)
    )


def make_tls_context(configuration: Configuration) -> ssl.SSLContext:
    """Return a TLS context that accepts the same certificates as kubectl.

    Any certificate in the CA file is a trust anchor, and an old CA may lack key identifiers. From
    Python 3.13 on, the default of urllib3 (VERIFY_X509_STRICT) rejects the CAs of many clusters.
    """
    verify_mode = ssl.CERT_REQUIRED if configuration.verify_ssl else ssl.CERT_NONE
    context = create_urllib3_context(
        cert_reqs=verify_mode, verify_flags=ssl.VERIFY_X509_PARTIAL_CHAIN
    )
    if configuration.verify_ssl and not (configuration.ssl_ca_cert or configuration.ca_cert_data):
        context.load_default_certs()
    return context


def _custom_pool_class(
    pool: type[urllib3.HTTPSConnectionPool],
    configuration: Configuration,
    on_certificate: Callable[[Json], None],
    early_timeouts_s: Sequence[float],
) -> type[urllib3.HTTPSConnectionPool]:
    """Return a subclass of ``pool`` that changes how its connections are made.

    Each connection gets a new context from ``make_tls_context``. urllib3 loads the certificates
    into the context whenever it connects, and if two threads do that to the same context, OpenSSL
    frees memory twice.

    ``on_certificate`` receives the server's certificate after each handshake. ``early_timeouts_s``
    are the timeouts of additional connection attempts that come before the usual one.
    """

    # The base class is not fixed, because a SOCKS proxy has its own.
    class HTTPSConnection(pool.ConnectionCls):  # type: ignore[name-defined,misc]
        timeout: float | None

        def connect(self) -> None:
            usual_timeout_s = self.timeout
            for timeout_s in early_timeouts_s:
                self.timeout = timeout_s
                try:
                    self._connect_once()
                except (TimeoutError, urllib3.exceptions.ConnectTimeoutError):
                    # urllib3 reports a refused connection as a ConnectTimeoutError too.
                    if self.sock is not None:
                        self.sock.close()
                else:
                    return
                finally:
                    self.timeout = usual_timeout_s
            self._connect_once()

        def _connect_once(self) -> None:
            self.ssl_context = make_tls_context(configuration)
            super().connect()
            on_certificate(self.sock.getpeercert() or {})

    # Both classes keep their names, because those appear in the error messages of urllib3.
    return type(pool.__name__, (pool,), {"ConnectionCls": HTTPSConnection})


def _no_discovery(_client: DynamicClient, _cache: str | None) -> None:
    """Skip API discovery, because we know our paths.

    The client would also cache the results in a file in /tmp, which other users can write.
    """
