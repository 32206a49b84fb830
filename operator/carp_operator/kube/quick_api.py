"""Requests for work that is useless when it is late. Unlike those of ``Api``, they need no thread, and only a refused page is repeated."""

__all__ = ["QuickApi", "open_quick_api"]

import asyncio
import contextlib
import json
import random
import time
from collections.abc import AsyncIterator, Mapping
from http import HTTPStatus

from aiohttp import ClientError, ClientResponse, ClientSession, ClientTimeout
from yarl import URL

from carp_operator.api.names import FIELD_MANAGER

from .api import PAGE_SIZE, Api, ApiError, Json, retry_after_s_untrusted
from .session import open_session

_CONNECT_S = 2.0
"""For each of the attempts that ``RacingConnector`` makes."""
_REQUEST_S = 10.0
_MOST_REFUSALS = 5
_WATCH_S = (240, 300)
"""The API server ends a watch after a time in this range."""
_BUFFER = 2**21
"""A line of a watch is a whole object, and etcd stores up to 1.5 MB. aiohttp accepts lines of twice this length."""


class QuickApi:
    """Every method raises ApiError."""

    def __init__(self, server: str, session: ClientSession) -> None:
        self._server = server
        self._session = session

    async def pages(self, path: str, fields: str = "") -> AsyncIterator[Json]:
        """A list in pieces, so that the caller can keep the little that it needs of each."""
        query = {"limit": str(PAGE_SIZE), "fieldSelector": fields, "continue": ""}
        while True:
            page = await self._page(path, query)
            yield page
            query["continue"] = page["metadata"].get("continue")
            if not query["continue"]:
                return

    async def _page(self, path: str, query: Mapping[str, str]) -> Json:
        for _ in range(_MOST_REFUSALS):
            try:
                return await self._ask("GET", path, query)
            except ApiError as error:
                if not error.retry_after_s:
                    raise
                await asyncio.sleep(error.retry_after_s)
        return await self._ask("GET", path, query)

    async def changes(self, path: str, version: str) -> AsyncIterator[tuple[str, Json]]:
        """The type and the object of each change after ``version``, for some minutes. An earlier end is an error."""
        lasts_s = random.randint(*_WATCH_S)  # noqa: S311  jitter
        query = {
            "watch": "true",
            "resourceVersion": version,
            "timeoutSeconds": str(lasts_s),
            "allowWatchBookmarks": "true",
        }
        began_s = time.monotonic()
        async with self._open("GET", path, query, lasts_s + _REQUEST_S) as response:
            async for line in response.content:
                change = json.loads(line)
                if change["type"] == "ERROR":
                    raise _refusal_untrusted(
                        change["object"].get("code", 0), json.dumps(change["object"])
                    )
                yield change["type"], change["object"]
        if time.monotonic() - began_s < lasts_s - _REQUEST_S:
            raise ApiError(0, "Unreachable", f"the API server {self._server} has ended the watch")

    async def merge_strategic(self, path: str, body: Json) -> None:
        await self._ask(
            "PATCH",
            path,
            {"fieldManager": FIELD_MANAGER},
            body,
            "application/strategic-merge-patch+json",
        )

    async def create(self, path: str, body: Json) -> None:
        await self._ask("POST", path, {}, body)

    async def _ask(
        self,
        method: str,
        path: str,
        query: Mapping[str, str],
        body: Json | None = None,
        kind: str = "application/json",
    ) -> Json:
        async with self._open(method, path, query, _REQUEST_S, body, kind) as response:
            answer: Json = json.loads(await response.read())
        return answer

    @contextlib.asynccontextmanager
    async def _open(
        self,
        method: str,
        path: str,
        query: Mapping[str, str],
        limit_s: float,
        body: Json | None = None,
        kind: str = "application/json",
    ) -> AsyncIterator[ClientResponse]:
        timeout = ClientTimeout(total=limit_s, sock_connect=_CONNECT_S)
        url = self._server.rstrip("/") + path
        try:
            async with self._session.request(
                method,
                url,
                params=query,
                json=body,
                headers={"Content-Type": kind},
                timeout=timeout,
                read_bufsize=_BUFFER,
            ) as response:
                if response.status >= HTTPStatus.MULTIPLE_CHOICES:
                    refusal = _refusal_untrusted(
                        response.status, await response.text(errors="replace")
                    )
                    refusal.retry_after_s = retry_after_s_untrusted(
                        response.status, response.headers.get("Retry-After", "")
                    )
                    raise refusal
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
    """The same server as the same user."""

    async def ignore(_url: URL, _status: int) -> None:
        pass

    async with open_session(api, ignore) as session:
        yield QuickApi(api.server, session)


def _refusal_untrusted(status: int, text: str) -> ApiError:
    """The text is a Status, or the web page of a load balancer."""
    try:
        answer = json.loads(text)
        return ApiError(status, str(answer.get("reason", "")), str(answer["message"]))
    except (ValueError, KeyError, AttributeError, RecursionError):
        return ApiError(status, "", f"the API server answers with the status {status}")
