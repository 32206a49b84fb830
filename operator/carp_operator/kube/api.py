"""The client for the Kubernetes API server, which the operator and ``kubectl carp`` share.

``Api`` sends its requests with urllib3. It takes URL paths (see ``paths.py``) and exchanges objects
as plain dicts. Every failure is an ``ApiError``.

All requests block. In a coroutine, call them in a worker thread, or use ``async_api.py``.
"""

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
from urllib.parse import urlencode

import urllib3
from urllib3.util.ssl_ import create_urllib3_context

from carp_common.documents.json_types import Json
from carp_operator import __version__
from carp_operator.api.errors import OperatorError
from carp_operator.api.names import FIELD_MANAGER
from carp_operator.kube.configuration import Configuration, load_service_account
from carp_protocol.errors import ConfigError

_TIMEOUT_S = (5.0, 30.0)
"""The connect timeout and the read timeout of an ordinary request."""
_TEXT_TIMEOUT_S = 5.0
"""Both timeouts for a log, which the API server fetches from a node that may be down."""
_KEEPALIVE_S = 5
"""The interval of TCP keepalive, which detects after 10 to 15 s that the server has vanished.

A client sends nothing during a watch, so without keepalive the kernel would never notice.
"""
_QUICK_KEEPALIVE_S = 1
"""The same for a client inside the cluster, which detects a dead server after 3 s.

That is safe, because the kernel of a server answers keepalives at once, however busy the server is.
"""
_UNACKNOWLEDGED_MS = 10_000
"""On Linux, a request that is not acknowledged gets a similar timeout."""
_QUICK_UNACKNOWLEDGED_MS = 3000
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
_POOL_SIZE = 32
"""How many connections a client can reuse. Its requests come in bursts."""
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


@dataclass(frozen=True, slots=True)
class Request:
    """One HTTP request, without the credentials."""

    method: str
    path: str
    query: Mapping[str, str]
    headers: Mapping[str, str]
    body: str | None
    timeout_s: tuple[float, float]
    """The connect timeout and the read timeout."""


class Api:
    """A connection to the API server, with the credentials of one user.

    Inside a pod, and without ``kubeconfig``, it uses the pod's ServiceAccount. ``quick`` abandons
    an unresponsive connection within seconds, which suits the operator but not a laptop on a slow
    network.
    """

    _program = FIELD_MANAGER
    """The name in ``User-Agent``. It is also the field manager of a write that names none."""

    def __init__(self, kubeconfig: str | None = None, *, quick: bool = False) -> None:
        try:
            self.configuration = self._configure(kubeconfig)
        except (ConfigError, OSError) as error:
            message = f"no cluster to talk to: {error}; set KUBECONFIG, or run inside a pod"
            raise ApiError(0, "NoConfiguration", message) from error
        self.socket_options = (
            _socket_options(_QUICK_KEEPALIVE_S, _QUICK_UNACKNOWLEDGED_MS)
            if quick
            else _socket_options(_KEEPALIVE_S, _UNACKNOWLEDGED_MS)
        )
        self._early_timeouts_s = _QUICK_CONNECT_TIMEOUTS_S if quick else ()
        self._timeout_s = _TIMEOUT_S
        self._retries = True
        self._pools = self._make_pools()
        self.server = self.configuration.host
        self.ahead_s = 0.0
        """How far the clock of the API server was ahead of ours at its last response."""
        self.certified_hosts: tuple[str, ...] = ()
        """The addresses and DNS names in the server's certificate at the last handshake."""

    def _configure(self, kubeconfig: str | None) -> Configuration:
        """Use the named kubeconfig, else the pod's ServiceAccount, else the default kubeconfig."""
        if kubeconfig is None and (in_pod := load_service_account()):
            return in_pod
        from carp_operator.kube.kubeconfig import load_kubeconfig

        return load_kubeconfig(kubeconfig)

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
        self._pools = self._make_pools()

    def drop_connections(self) -> None:
        """Make later requests use new connections. Running requests are not disturbed."""
        self._pools.clear()

    def _make_pools(self) -> urllib3.PoolManager:
        configuration = self.configuration
        try:
            pools = _pool_manager(
                configuration.proxy,
                cert_reqs=ssl.CERT_REQUIRED if configuration.verify_ssl else ssl.CERT_NONE,
                ca_certs=configuration.ssl_ca_cert,
                cert_file=configuration.cert_file,
                key_file=configuration.key_file,
                server_hostname=configuration.tls_server_name,
                socket_options=self.socket_options,
                maxsize=_POOL_SIZE,
                retries=False,
            )
        except (ImportError, ValueError, urllib3.exceptions.HTTPError) as error:
            # The ImportError comes from a SOCKS proxy, which needs another package.
            message = f"the proxy {configuration.proxy} cannot be used: {error}"
            raise ApiError(0, "NoConfiguration", message) from error
        https_pool = _custom_pool_class(
            pools.pool_classes_by_scheme["https"],
            configuration,
            self._note_certificate,
            self._early_timeouts_s,
        )
        pools.pool_classes_by_scheme = pools.pool_classes_by_scheme | {"https": https_pool}
        return pools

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
            listing.items += page.get("items") or ()
            metadata = page.get("metadata") or {}
            listing.continue_token = metadata.get("continue") or ""
            if not listing.continue_token:
                listing.version = int(metadata.get("resourceVersion") or 0)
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
        encode = _as_yaml if kind == "apply" else json.dumps
        headers = {"Accept": "application/json", "Content-Type": _CONTENT_TYPES[kind]}
        content = None if body is None else encode(body)
        data = self._send(Request(method, path, query or {}, headers, content, self._timeout_s))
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
                Request("GET", path, query, {"Accept": "*/*"}, None, (timeout_s, timeout_s))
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

    def _send(self, request: Request) -> bytes:
        """Return the body of the response.

        A request is retried only if the API server asks for that with ``Retry-After``. After any
        other failure, the request may already have had its effect.
        """
        deadline = time.monotonic() + _RETRY_FOR_S
        while True:
            try:
                return self._send_once(request)
            except ApiError as error:
                is_too_late = time.monotonic() + error.retry_after_s > deadline
                if not self._retries or not error.retry_after_s or is_too_late:
                    raise
                time.sleep(error.retry_after_s * random.uniform(1.0, 1.2))  # noqa: S311  jitter

    def _send_once(self, request: Request) -> bytes:
        query = f"?{urlencode(request.query)}" if request.query else ""
        headers = {"User-Agent": f"{self._program}/{__version__}", **request.headers}
        connect_s, read_s = request.timeout_s
        try:
            if credentials := self.configuration.authorization():
                headers["Authorization"] = credentials
            response = self._pools.request(
                request.method,
                f"{self.configuration.host}{request.path}{query}",
                body=request.body,
                headers=headers,
                timeout=urllib3.Timeout(connect=connect_s, read=read_s),
            )
        except (urllib3.exceptions.HTTPError, OSError) as error:
            raise ApiError(
                0, "Unreachable", f"the API server {self.server} cannot be reached: {error}"
            ) from error
        except ValueError:
            return b""
        if not HTTPStatus.OK <= response.status < HTTPStatus.MULTIPLE_CHOICES:
            api_error = self._to_api_error_untrusted(request.path, response)
            api_error.retry_after_s = retry_after_s_untrusted(
                api_error.status, response.headers.get("Retry-After", "")
            )
            raise api_error
        self.ahead_s = _ahead_s_untrusted(response.headers.get("Date", ""))
        return response.data

    def _to_api_error_untrusted(self, path: str, response: urllib3.BaseHTTPResponse) -> ApiError:
        """Translate an error response.

        Its body is a Status object, plain text (for an unknown kind, and with 429), or the web page
        of a load balancer.
        """
        status, reason, text = response.status, response.reason or "", error_text(response)
        if api_error := status_error_untrusted(status, text):
            return api_error
        is_plain_text = text.isprintable() and not text.startswith("<")
        if is_plain_text and 0 < len(text) <= _MAX_ERROR_TEXT:
            return ApiError(status, reason, f"{path}: {text}")
        return ApiError(status, reason, f"the API server {self.server} answers {status} {reason}")


def error_text(response: urllib3.BaseHTTPResponse) -> str:
    """Return the body of an error response. It is not printable if it is not UTF-8."""
    return response.data.decode(errors="surrogateescape").strip()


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
    if configuration.verify_ssl and not configuration.ssl_ca_cert:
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


def _pool_manager(proxy: str | None, **options: Any) -> urllib3.PoolManager:
    if not proxy:
        return urllib3.PoolManager(**options)
    if proxy.lower().startswith("socks"):
        from urllib3.contrib.socks import SOCKSProxyManager

        return SOCKSProxyManager(proxy, **options)
    return urllib3.ProxyManager(proxy, **options)


def _socket_options(keepalive_s: int, unacknowledged_ms: int) -> list[tuple[int, int, int]]:
    """Return those options for a connection that this operating system has."""
    tcp = {
        "TCP_NODELAY": 1,
        "TCP_KEEPIDLE": keepalive_s,
        "TCP_KEEPALIVE": keepalive_s,  # This is the name of TCP_KEEPIDLE on macOS.
        "TCP_KEEPINTVL": keepalive_s,
        "TCP_KEEPCNT": 2,
        "TCP_USER_TIMEOUT": unacknowledged_ms,
    }
    return [(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)] + [
        (socket.IPPROTO_TCP, getattr(socket, name), value)
        for name, value in tcp.items()
        if hasattr(socket, name)
    ]
