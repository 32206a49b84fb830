"""Adapters for names that earlier releases exported. The operator itself does not use them.

``carp_compat.old_imports`` makes them importable from their old modules. The successors of
``QuickApi`` and ``JuryWatch`` are ``kube.async_api.AsyncApi`` and
``marks.quorum.QuorumWatch``. An alias is not enough, because ``QuickApi`` sends its requests
through an aiohttp session that the caller provides.
"""

import asyncio
import contextlib
import json
import logging
import random
import time
from collections.abc import AsyncIterator, Callable, Mapping
from dataclasses import dataclass, field
from functools import partial
from http import HTTPStatus
from typing import Any

from aiohttp import ClientError, ClientResponse, ClientSession, ClientTimeout
from yarl import URL

from carp_common.json_types import Json
from carp_operator.api.names import FIELD_MANAGER
from carp_operator.controller.cache import Kind
from carp_operator.groups import planner_cache
from carp_operator.groups.unserved import OutageDebouncer
from carp_operator.kube import paths
from carp_operator.kube.api import (
    PAGE_SIZE,
    Api,
    ApiError,
    retry_after_s_untrusted,
    status_error_untrusted,
)
from carp_operator.kube.async_api import with_retries
from carp_operator.kube.session import open_session
from carp_operator.marks.quorum import QuorumCache
from carp_operator.marks.silent_hosts import Quorum
from carp_operator.tasks import until_one_ends

_CONNECT_S = 2.0
_REQUEST_S = 10.0
_WATCH_S = (240, 300)
"""The API server ends a watch after a time in this range."""
_READ_BUFFER_BYTES = 2**21
"""The size of the read buffer.

A line of a watch is a whole object, and etcd stores objects of up to 1.5 MB.
"""
_RELIST_S = 1.0
"""The pause after an error, before the objects are listed again."""

_log = logging.getLogger(__name__)


class QuickApi:
    """Sends API requests through an aiohttp session. Every method raises ApiError."""

    def __init__(self, server: str, session: ClientSession) -> None:
        self._server = server
        self._session = session

    async def pages(self, path: str, fields: str = "") -> AsyncIterator[Json]:
        """Yield a list page by page."""
        query = {"limit": str(PAGE_SIZE), "fieldSelector": fields, "continue": ""}
        while True:
            page = await with_retries(partial(self._send, "GET", path, query))
            yield page
            query["continue"] = page["metadata"].get("continue")
            if not query["continue"]:
                return

    async def changes(self, path: str, version: str) -> AsyncIterator[tuple[str, Json]]:
        """Watch for some minutes, and yield the type and the object of each change."""
        duration_s = random.randint(*_WATCH_S)  # noqa: S311  jitter
        query = {
            "watch": "true",
            "resourceVersion": version,
            "timeoutSeconds": str(duration_s),
            "allowWatchBookmarks": "true",
        }
        began_s = time.monotonic()
        async with self._open("GET", path, query, duration_s + _REQUEST_S) as response:
            async for line in response.content:
                change = json.loads(line)
                if change["type"] == "ERROR":
                    raise _error_untrusted(
                        change["object"].get("code", 0), json.dumps(change["object"])
                    )
                yield change["type"], change["object"]
        if time.monotonic() - began_s < duration_s - _REQUEST_S:
            raise ApiError(0, "Unreachable", f"the API server {self._server} has ended the watch")

    async def merge_strategic(self, path: str, body: Json) -> None:
        await self._send(
            "PATCH",
            path,
            {"fieldManager": FIELD_MANAGER},
            body,
            "application/strategic-merge-patch+json",
        )

    async def create(self, path: str, body: Json) -> None:
        await self._send("POST", path, {}, body)

    async def _send(
        self,
        method: str,
        path: str,
        query: Mapping[str, str],
        body: Json | None = None,
        kind: str = "application/json",
    ) -> Json:
        async with self._open(method, path, query, _REQUEST_S, body, kind) as response:
            result: Json = json.loads(await response.read())
        return result

    @contextlib.asynccontextmanager
    async def _open(
        self,
        method: str,
        path: str,
        query: Mapping[str, str],
        timeout_s: float,
        body: Json | None = None,
        kind: str = "application/json",
    ) -> AsyncIterator[ClientResponse]:
        timeout = ClientTimeout(total=timeout_s, sock_connect=_CONNECT_S)
        url = self._server.rstrip("/") + path
        try:
            async with self._session.request(
                method,
                url,
                params=query,
                json=body,
                headers={"Content-Type": kind},
                timeout=timeout,
                read_bufsize=_READ_BUFFER_BYTES,
            ) as response:
                if response.status >= HTTPStatus.MULTIPLE_CHOICES:
                    api_error = _error_untrusted(
                        response.status, await response.text(errors="replace")
                    )
                    api_error.retry_after_s = retry_after_s_untrusted(
                        response.status, response.headers.get("Retry-After", "")
                    )
                    raise api_error
                yield response
        except TimeoutError as error:
            raise ApiError(
                0, "Unreachable", f"the API server {self._server} did not answer in time"
            ) from error
        except (ClientError, OSError) as error:
            raise ApiError(
                0, "Unreachable", f"the API server {self._server} cannot be reached: {error}"
            ) from error
        except json.JSONDecodeError as error:
            raise ApiError(0, "NotJson", f"the answer of {self._server} is not JSON") from error


@contextlib.asynccontextmanager
async def open_quick_api(api: Api) -> AsyncIterator[QuickApi]:
    """Provide a ``QuickApi`` for the server and the user of ``api``."""

    async def ignore(_url: URL, _status: int) -> None:
        pass

    async with open_session(api, ignore) as session:
        yield QuickApi(api.server, session)


def _error_untrusted(status: int, text: str) -> ApiError:
    fallback = ApiError(status, "", f"the API server answers with the status {status}")
    return status_error_untrusted(status, text) or fallback


class JuryWatch:
    """Fills a ``QuorumCache`` through a ``QuickApi``, and calls ``changed`` after each change."""

    def __init__(self, api: QuickApi, changed: Callable[[], None]) -> None:
        self._api = api
        self._changed = changed
        self._cache = QuorumCache(changed)
        self._listed: set[Kind] = set()

    def jury(self) -> Quorum | None:
        """Return the current votes, or None while a watch is down."""
        return self._cache.quorum() if self._listed == {Kind.NODE, Kind.CARP_NODE} else None

    def uid_of(self, node: str) -> str:
        return self._cache.uid_of(node)

    async def run(self) -> None:
        """Watch until cancelled. After an error, start over with an empty cache."""
        while True:
            try:
                await until_one_ends(
                    self._follow(Kind.NODE, paths.nodes()),
                    self._follow(Kind.CARP_NODE, paths.carp_nodes()),
                )
            except ApiError as error:
                _log.warning("the nodes cannot be watched: %s", error)
                self._listed.clear()
                self._cache = QuorumCache(self._changed)
                self._changed()
                await asyncio.sleep(_RELIST_S + error.retry_after_s)

    async def _follow(self, kind: Kind, path: str) -> None:
        version = ""
        async for page in self._api.pages(path):
            version = page["metadata"]["resourceVersion"]
            for body in page["items"]:
                self._cache.put(kind, body)
        self._listed.add(kind)
        self._changed()
        while True:
            async for change, body in self._api.changes(path, version):
                version = body["metadata"]["resourceVersion"]
                if change == "DELETED":
                    self._cache.drop(kind, body)
                elif change != "BOOKMARK":
                    self._cache.put(kind, body)


@dataclass(slots=True)
class CachedGroup:
    """The planner's record of a group up to 0.4.0, before ``GroupHistory`` was split off."""

    membership: Any
    claim: Any
    invalid: Any
    objection: Any = None
    outcome: Any = None
    decision: Any = None
    entries: dict[str, Any] = field(default_factory=dict)
    status: Any = None
    unconfirmed: bool = False
    has_next_key_step: bool = False
    masters: Any = None
    has_deadline: bool = False
    complaints: Any = None
    refusals: Any = None
    asked: tuple[str, float] = ("", 0.0)
    asked_master: str = ""
    patience: OutageDebouncer = field(default_factory=OutageDebouncer)

    depends_on_health = planner_cache.CachedGroup.depends_on_health
