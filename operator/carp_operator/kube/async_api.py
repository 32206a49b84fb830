"""Makes ``Api`` awaitable for urgent work, which must not wait for the operator's other requests.

The reconciler can occupy all worker threads of the event loop with slow writes. ``AsyncApi`` runs
its requests in threads of its own, and gives each request a deadline.
"""

import asyncio
import contextlib
import time
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from concurrent.futures import Executor, ThreadPoolExecutor
from functools import partial
from typing import TypeVar

from carp_common.documents.json_types import Json
from carp_common.objects import k8s
from carp_operator.kube.api import PAGE_SIZE, Api, ApiError

_DEADLINE_S = 10.0
_THREADS = 32
_REUSE_S = 1.0
"""A connection that has been idle for longer than this is not reused.

Urgent work usually begins because a host has just died, and that host may have run the API server
at the other end. TCP keepalive needs 3 s to notice that, while a new connection finds another
server sooner.
"""
_MAX_RETRIES = 10

_T = TypeVar("_T")


class AsyncApi:
    """Sends the requests of ``Api`` from a coroutine. Every method raises ApiError.

    A write is never retried, because the caller has to check first whether it is still needed.
    """

    def __init__(self, api: Api, threads: Executor) -> None:
        self.blocking = api.with_limits(deadline_s=_DEADLINE_S, retries=False)
        """The underlying blocking client. Pass its methods to ``call``."""
        self._threads = threads
        self._last_response_s = 0.0

    async def call(self, request: Callable[[], _T]) -> _T:
        """Run a blocking request in a thread, and wait for it until the deadline."""
        if time.monotonic() - self._last_response_s > _REUSE_S:
            self.blocking.drop_connections()
        try:
            async with asyncio.timeout(_DEADLINE_S):
                result = await asyncio.get_running_loop().run_in_executor(self._threads, request)
        except (ApiError, TimeoutError) as error:
            if isinstance(error, ApiError) and not error.is_timeout:
                raise
            message = f"the API server {self.blocking.server} did not answer in time"
            raise ApiError(0, "Unreachable", message) from error
        self._last_response_s = time.monotonic()
        return result

    async def pages(self, path: str, fields: str = "") -> AsyncIterator[Json]:
        """Yield a list page by page, so that the caller can keep only what it needs of each."""
        query = {"limit": str(PAGE_SIZE), "fieldSelector": fields, "continue": ""}
        while True:
            request = partial(self.blocking.request, "GET", path, query=dict(query))
            page = await with_retries(partial(self.call, request))
            yield page
            query["continue"] = k8s.metadata_of(page).continue_token
            if not query["continue"]:
                return

    async def merge_strategic(self, path: str, body: Json) -> None:
        await self.call(partial(self.blocking.merge_strategic, path, body))

    async def create(self, path: str, body: Json) -> None:
        await self.call(partial(self.blocking.create, path, body))


@contextlib.contextmanager
def open_async_api(api: Api) -> Iterator[AsyncApi]:
    """Provide an ``AsyncApi`` for the server and the user of ``api``."""
    threads = ThreadPoolExecutor(_THREADS, "urgent")
    async_api = AsyncApi(api, threads)
    try:
        yield async_api
    finally:
        threads.shutdown(wait=False, cancel_futures=True)
        async_api.blocking.drop_connections()


async def with_retries(read: Callable[[], Awaitable[_T]]) -> _T:
    """Await ``read()``, and repeat it after each pause that an overloaded API server asks for."""
    for _ in range(_MAX_RETRIES):
        try:
            return await read()
        except ApiError as error:
            if not error.retry_after_s:
                raise
            await asyncio.sleep(error.retry_after_s)
    return await read()
