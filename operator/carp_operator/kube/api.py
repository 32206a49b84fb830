"""Requests to the API server with the dynamic client of the ``kubernetes`` package. Objects are plain dicts.

The requests block, so call them in a worker thread.
"""

__all__ = [
    "PAGE_SIZE",
    "SOCKET_OPTIONS",
    "Api",
    "ApiError",
    "Json",
    "Listing",
    "make_tls_context",
    "retry_after_s_untrusted",
]

import contextlib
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
from carp_operator.api.errors import OperatorError
from carp_operator.api.names import FIELD_MANAGER
from carp_protocol.errors import ConfigError

from .kubeconfig import load_kubeconfig

Json = dict[str, Any]

_TIMEOUT_S = (5.0, 30.0)
"""To connect, and to answer: an API server that takes longer is as good as none."""
_TEXT_TIMEOUT_S = (5.0, 5.0)
"""The same for what the API server has to fetch from a node, which may be down."""
SOCKET_OPTIONS = tcp_keepalive_socket_options(idle=5, interval=5, count=2)
"""A peer that vanishes without closing its connections is noticed after 10 to 15 s. A watch sends nothing, so the kernel would wait."""
if hasattr(socket, "TCP_USER_TIMEOUT"):  # Linux: the same for a request that is not acknowledged
    SOCKET_OPTIONS.append((socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 10_000))
_QUICK_OPTIONS = tcp_keepalive_socket_options(idle=1, interval=1, count=2)
"""Near the cluster, the same is noticed after 3 s. Even the kernel of a busy server answers at once."""
if hasattr(socket, "TCP_USER_TIMEOUT"):
    _QUICK_OPTIONS.append((socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 3000))
_QUICK_CONNECTS_S = (0.5, 0.5, 1.0, 1.0)
"""The limits of the attempts to connect that come before the usual one. The ClusterIP leads each
connection to a random API server, also to a dead one, and only a new connection gets a new chance."""
PAGE_SIZE = 500
"""Objects a list answers with at once: what kubectl asks for."""
_PATIENCE_S = 10.0
"""A request that the API server puts off is repeated for this long. kubectl tries ten times, usually a second apart."""
_LONGEST_PAUSE_S = 60
"""A longer Retry-After counts as this one."""
_SAME_TIME_S = 5.0
"""A smaller difference between two clocks may come from the header Date, which has whole seconds and takes time to arrive."""
_LONGEST_TEXT = 200
"""Of a refusal that is no object; longer ones are pages for a browser."""
_UNDECLARED = "field not declared in schema"
"""What the API server says of an unknown field in an apply. The status is 500, as for many other failures."""
_CONTENT_TYPES = {
    "apply": "application/apply-patch+yaml",
    "merge": "application/merge-patch+json",
    "strategic merge": "application/strategic-merge-patch+json",
    "json patch": "application/json-patch+json",
    "json": "application/json",
}


class ApiError(OperatorError):
    """The API server refused or could not be reached (status 0); the text is its sentence."""

    def __init__(self, status: int, reason: str, message: str) -> None:
        super().__init__(message)
        self.status = status
        self.reason = reason
        self.retry_after_s = 0.0
        """The pause that an overloaded API server asks for."""

    @property
    def is_missing(self) -> bool:
        return self.status == 404

    @property
    def is_conflict(self) -> bool:
        return self.status == 409


@dataclass(slots=True)
class Listing:
    """A list that is being read page by page."""

    path: str
    fields: str = ""
    labels: str = ""
    items: list[Json] = field(default_factory=list)
    version: int = 0
    limit: str = str(PAGE_SIZE)
    following: str = ""
    """The token of the next page."""


class Api:
    """One API server as one user. ``context``: of the kubeconfig; inside a pod its ServiceAccount is used.

    ``quick`` gives up a silent connection within seconds, which suits the operator but not a laptop.
    """

    def __init__(
        self, kubeconfig: str | None = None, context: str | None = None, *, quick: bool = False
    ) -> None:
        configuration = Configuration()
        try:
            _load(configuration, kubeconfig, context)
        except (ConfigError, OSError) as error:
            raise ApiError(
                0,
                "NoConfiguration",
                f"no cluster to talk to: {error}; set KUBECONFIG, or run inside a pod",
            ) from error
        configuration.retries = False
        configuration.socket_options = _QUICK_OPTIONS if quick else SOCKET_OPTIONS
        self.configuration = configuration
        try:
            client = ApiClient(configuration)
        except (
            ImportError,
            ValueError,
            urllib3.exceptions.HTTPError,
        ) as error:  # a SOCKS proxy needs another package
            raise ApiError(
                0, "NoConfiguration", f"the proxy {configuration.proxy} cannot be used: {error}"
            ) from error
        self._client = DynamicClient(client, discoverer=_no_discovery)  # type: ignore[no-untyped-call]
        pools = client.rest_client.pool_manager
        https_pool = _with_own_contexts(
            pools.pool_classes_by_scheme["https"],
            configuration,
            self._note_certificate,
            _QUICK_CONNECTS_S if quick else (),
        )
        pools.pool_classes_by_scheme = pools.pool_classes_by_scheme | {"https": https_pool}
        self.proxy = str(pools.proxy) if pools.proxy else None
        self.server: str = configuration.host
        self.ahead_s = 0.0
        """How far the clock of the API server was ahead of ours at its last answer."""
        self.certified_hosts: tuple[str, ...] = ()
        """The addresses and DNS names in the certificate of the API server that answered last."""

    def _note_certificate(self, certificate: Mapping[str, Any]) -> None:
        names = certificate.get("subjectAltName", ())
        self.certified_hosts = tuple(host for kind, host in names if kind in {"DNS", "IP Address"})

    def get(self, path: str) -> Json:
        found: Json = self.request("GET", path)
        return found

    def list(self, path: str, fields: str = "", labels: str = "") -> tuple[list[Json], int]:
        """Every object of a collection, and the resourceVersion at which it was so. ``fields`` and ``labels`` are selectors."""
        listing = Listing(path, fields, labels)
        self.finish(listing)
        return listing.items, listing.version

    def finish(self, listing: Listing) -> None:
        """Read the remaining pages of a list. After an ApiError, another call goes on with the same page."""
        selectors = {"fieldSelector": listing.fields, "labelSelector": listing.labels}
        while True:
            query = selectors | {"limit": listing.limit, "continue": listing.following}
            try:
                page = self.request(
                    "GET", listing.path, query={name: text for name, text in query.items() if text}
                )
            except ApiError as error:
                has_expired = error.status == HTTPStatus.GONE and listing.following
                if not has_expired:
                    raise
                # etcd has dropped the version of the first page. That could happen again, so we ask for everything in one piece.
                listing.items = []
                listing.limit = ""
                listing.following = ""
                continue
            listing.items += page.get("items") or ()
            metadata = page.get("metadata") or {}
            listing.following = metadata.get("continue") or ""
            if not listing.following:
                listing.version = int(metadata.get("resourceVersion") or 0)
                return

    def apply(self, path: str, body: Mapping[str, Any]) -> Json:
        """Server-side apply as the operator. It overrules other writers of its fields."""
        applied: Json = self.request(
            "PATCH",
            path,
            body,
            kind="apply",
            query={"fieldManager": FIELD_MANAGER, "force": "true"},
        )
        return applied

    def store_spec(self, path: str, body: Mapping[str, Any]) -> Json:
        """Apply an object of ours, whatever the version of its definition.

        Server-side apply fails as a whole if the definition does not know a field. An ordinary patch drops that field and stores the rest.
        """
        try:
            return self.apply(path, body)
        except ApiError as error:
            if _UNDECLARED not in str(error):
                raise
        try:
            return self._put_part(path, "spec", body["spec"])
        except ApiError as error:
            if not error.is_missing:
                raise
        return self.create(path.rpartition("/")[0], body)

    def store_status(self, path: str, body: Mapping[str, Any]) -> Json:
        """Make this the whole status of an object of ours, whatever the version of its definition.

        Server-side apply leaves in it what an ordinary patch once wrote, such as a master that is gone. Then another patch removes it.
        """
        try:
            applied = self.apply(f"{path}/status", body)
            if applied.get("status") == body["status"]:
                return applied
        except ApiError as error:
            if _UNDECLARED not in str(error):
                raise
        return self._put_part(f"{path}/status", "status", body["status"])

    def _put_part(self, path: str, part: str, value: Mapping[str, Any]) -> Json:
        patch = [{"op": "add", "path": f"/{part}", "value": value}]
        stored: Json = self.request(
            "PATCH", path, patch, kind="json patch", query={"fieldManager": FIELD_MANAGER}
        )
        return stored

    def merge(self, path: str, body: Mapping[str, Any]) -> Json:
        """A merge patch."""
        merged: Json = self.request("PATCH", path, body, kind="merge")
        return merged

    def merge_strategic(self, path: str, body: Mapping[str, Any]) -> Json:
        """A patch that merges lists by their keys, which Kubernetes has for its own kinds alone."""
        merged: Json = self.request(
            "PATCH", path, body, kind="strategic merge", query={"fieldManager": FIELD_MANAGER}
        )
        return merged

    def replace_group(self, path: str, body: Mapping[str, Any], version: str) -> Json:
        """Give a CarpGroup this metadata and this spec; refused with a conflict when it is not of this resourceVersion any more."""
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
        stored: Json = self.request(
            "PATCH", path, patch, kind="json patch", query={"fieldManager": FIELD_MANAGER}
        )
        return stored

    def delete(self, path: str, uid: str, version: str) -> None:
        """Refused with a conflict when it is another object, or not of this resourceVersion any more."""
        self.request("DELETE", path, {"preconditions": {"uid": uid, "resourceVersion": version}})

    def create(self, path: str, body: Mapping[str, Any]) -> Json:
        created: Json = self.request("POST", path, body)
        return created

    def replace(self, path: str, body: Mapping[str, Any]) -> Json:
        """A PUT; refused with a conflict when the object is not of the resourceVersion in ``body`` any more."""
        replaced: Json = self.request("PUT", path, body)
        return replaced

    def request(
        self,
        method: str,
        path: str,
        body: Mapping[str, Any] | Sequence[Mapping[str, Any]] | None = None,
        *,
        kind: str = "json",
        query: Mapping[str, str] | None = None,
    ) -> Any:
        """One request; raises ApiError."""
        content = _as_yaml(body) if kind == "apply" else body
        data = self._ask(method, path, query or {}, body=content, content_type=_CONTENT_TYPES[kind])
        try:
            answer = json.loads(data)
        except (ValueError, RecursionError):
            answer = None
        if not isinstance(answer, dict):
            raise ApiError(
                0, "NotJson", f"{self.server} is not an API server: its answer is not a JSON object"
            )
        return answer

    def text(self, path: str, query: Mapping[str, str]) -> str:
        """Get an answer that is text, such as a log. Raises ApiError."""
        try:
            answer = self._ask(
                "GET",
                path,
                query,
                header_params={"Accept": "*/*"},
                _request_timeout=_TEXT_TIMEOUT_S,
            )
        except ApiError as error:
            if not isinstance(error.__cause__, urllib3.exceptions.ReadTimeoutError):
                raise
            # The API server has accepted the connection. We cannot know whether it, the node or the way between them is slow.
            raise ApiError(
                0,
                error.reason,
                f"the API server did not deliver it within {_TEXT_TIMEOUT_S[1]:g} s",
            ) from error
        return answer.decode(errors="replace")

    def _ask(self, method: str, path: str, query: Mapping[str, str], **options: Any) -> bytes:
        """The body of the answer. Only a request that the API server asks for again is repeated, because another may have had effect."""
        deadline = time.monotonic() + _PATIENCE_S
        while True:
            try:
                return self._ask_once(method, path, query, options)
            except ApiError as error:
                if not error.retry_after_s or time.monotonic() + error.retry_after_s > deadline:
                    raise
                time.sleep(error.retry_after_s * random.uniform(1.0, 1.2))  # noqa: S311  jitter

    def _ask_once(self, method: str, path: str, query: Mapping[str, str], options: Json) -> bytes:
        try:
            options = {
                "query_params": list(query.items()),
                "serialize": False,
                "_request_timeout": _TIMEOUT_S,
            } | options
            response = self._client.request(method, path, **options)
            self.ahead_s = _ahead_s_untrusted(response.headers.get("Date", ""))
            return bytes(response.data)
        except DynamicApiError as error:
            refusal = self._refusal_untrusted(path, error)
            refusal.retry_after_s = retry_after_s_untrusted(
                refusal.status, (error.headers or {}).get("Retry-After", "")
            )
            raise refusal from error
        except (urllib3.exceptions.HTTPError, OSError, ConfigException) as error:
            raise ApiError(
                0, "Unreachable", f"the API server {self.server} cannot be reached: {error}"
            ) from error
        except (ValueError, RecursionError):
            return b""

    def _refusal_untrusted(self, path: str, error: DynamicApiError) -> ApiError:
        """The answer is a Status, plain text (for an unknown kind, and with 429), or the web page of a load balancer."""
        if not error.status:
            return ApiError(
                0, "Unreachable", f"the API server {self.server} cannot be reached: {error.reason}"
            )
        text = (error.body or "").strip()
        with contextlib.suppress(ValueError, RecursionError):
            if isinstance(answer := json.loads(text), dict) and "message" in answer:
                return ApiError(error.status, str(answer.get("reason", "")), str(answer["message"]))
        is_sentence = (
            0 < len(text) <= _LONGEST_TEXT and text.isprintable() and not text.startswith("<")
        )
        if is_sentence:
            return ApiError(error.status, error.reason, f"{path}: {text}")
        return ApiError(
            error.status,
            error.reason,
            f"the API server {self.server} answers {error.status} {error.reason}",
        )


def retry_after_s_untrusted(status: int, retry_after: str) -> float:
    """0 if the API server does not ask for another attempt. These are the statuses after which client-go makes one."""
    is_passing = (
        status == HTTPStatus.TOO_MANY_REQUESTS or status >= HTTPStatus.INTERNAL_SERVER_ERROR
    )
    if not is_passing or not re.fullmatch("[0-9]{1,9}", retry_after):
        return 0.0
    return min(max(1, int(retry_after)), _LONGEST_PAUSE_S)


def _ahead_s_untrusted(date: str) -> float:
    try:
        ahead_s = parsedate_to_datetime(date).timestamp() - time.time()
    except (ValueError, OverflowError):
        return 0.0
    return ahead_s if abs(ahead_s) > _SAME_TIME_S else 0.0


def _as_yaml(body: object) -> str:
    """The API server reads an apply as YAML, which refuses the two halves in which JSON escapes a character such as an emoji."""
    return re.sub(
        "[^ -~]", lambda found: f"\\U{ord(found[0]):08x}", json.dumps(body, ensure_ascii=False)
    )


def _load(configuration: Configuration, kubeconfig: str | None, context: str | None) -> None:
    """A kubeconfig that is named, else the pod's own ServiceAccount, else the usual kubeconfig."""
    if kubeconfig is None and context is None:
        try:
            kubernetes.config.load_incluster_config(client_configuration=configuration)  # type: ignore[no-untyped-call]
            return
        except ConfigException:
            pass
    load_kubeconfig(kubeconfig, context, configuration)


def make_tls_context(configuration: Configuration) -> ssl.SSLContext:
    """Accepts what kubectl accepts: any certificate of the CA file is an anchor, and an old CA may lack key identifiers.

    The default of urllib3 refuses the CAs of many clusters from Python 3.13 on (VERIFY_X509_STRICT).
    """
    wanted = ssl.CERT_REQUIRED if configuration.verify_ssl else ssl.CERT_NONE
    context = create_urllib3_context(cert_reqs=wanted, verify_flags=ssl.VERIFY_X509_PARTIAL_CHAIN)
    if configuration.verify_ssl and not (configuration.ssl_ca_cert or configuration.ca_cert_data):
        context.load_default_certs()
    return context


def _with_own_contexts(
    pool: type[urllib3.HTTPSConnectionPool],
    configuration: Configuration,
    connected: Callable[[Json], None],
    early_limits_s: Sequence[float],
) -> type[urllib3.HTTPSConnectionPool]:
    """The same kind of pool, but each of its connections gets a new context from ``trusting``.

    ``connected`` gets the certificate of the server after each handshake.
    ``early_limits_s`` are the timeouts of additional attempts to connect, before the usual one.

    urllib3 loads the certificates into the context whenever it connects. If two threads do that to one context, OpenSSL frees memory twice.
    """

    class HTTPSConnection(pool.ConnectionCls):  # type: ignore[name-defined,misc]  # a SOCKS proxy has its own class
        timeout: float | None

        def connect(self) -> None:
            usual_s = self.timeout
            for limit_s in early_limits_s:
                self.timeout = limit_s
                try:
                    self._connect_once()
                except (TimeoutError, urllib3.exceptions.ConnectTimeoutError):  # or refused
                    if self.sock is not None:
                        self.sock.close()
                else:
                    return
                finally:
                    self.timeout = usual_s
            self._connect_once()

        def _connect_once(self) -> None:
            self.ssl_context = make_tls_context(configuration)
            super().connect()
            connected(self.sock.getpeercert() or {})

    return type(
        pool.__name__, (pool,), {"ConnectionCls": HTTPSConnection}
    )  # Both names are in the messages of urllib3.


def _no_discovery(_client: DynamicClient, _cache: str | None) -> None:
    """Our paths are known. The client would ask for them, and keep the answers in a file in /tmp that other users may write."""
