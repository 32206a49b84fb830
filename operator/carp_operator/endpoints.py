"""The operator's HTTP endpoints: /healthz (its loop goes round), /readyz (it acts, or another operator does) and /metrics."""

__all__ = ["serve"]

import asyncio
import concurrent.futures
import contextlib
import logging
import os
import socket
import threading
from collections.abc import AsyncIterator, Callable
from functools import partial

from prometheus_client import CONTENT_TYPE_LATEST

from carp_common.webserver import HttpResponse, WebServer
from carp_operator.api.errors import OperatorError
from carp_protocol.host_port import parse_host_port

_LOOP_ANSWER_S = 10.0
"""Seconds that a request waits for the event loop."""
_STOP_S = 2.0
"""Seconds that the end waits for a thread of the server."""

_log = logging.getLogger(__name__)


@contextlib.asynccontextmanager
async def serve(
    address: str,
    metrics: Callable[[], bytes],
    trouble: Callable[[], str],
    problem: Callable[[], str],
) -> AsyncIterator[None]:
    """Listens on HOST:PORT while inside; empty: nowhere.

    ``trouble`` says why the process should be restarted, ``problem`` why it is not ready. Both are empty if all is well.
    """
    if not address:
        yield
        return
    loop = asyncio.get_running_loop()
    pages = {
        "/healthz": lambda: _verdict(trouble()),
        "/readyz": lambda: _verdict(problem()),
        "/metrics": lambda: HttpResponse(200, metrics(), CONTENT_TYPE_LATEST),
    }

    def page(path: str, _accept: str) -> HttpResponse:
        if path not in pages:
            return HttpResponse(404, b"not found; this server has /metrics, /healthz and /readyz\n")
        return _make_in(loop, pages[path])

    try:
        servers = await asyncio.to_thread(_listen, address, page)
    except (OSError, ValueError) as error:
        raise OperatorError(
            f"--metrics-address {address} cannot be used: {error}; give HOST:PORT, or nothing for none"
        ) from error
    stop = os.eventfd(0)
    threads = [
        threading.Thread(target=server.run, args=(stop,), name="endpoints", daemon=True)
        for server in servers
    ]
    for thread in threads:
        thread.start()
    try:
        yield
    finally:
        os.eventfd_write(stop, 1)
        for thread in threads:
            await asyncio.to_thread(thread.join, _STOP_S)
        os.close(stop)


def _listen(address: str, page: Callable[[str, str], HttpResponse]) -> list[WebServer]:
    """One server for each address of the host, because a name may have one of each IP version. Raises OSError and ValueError."""
    host, port = parse_host_port(
        address if ":" in address else f":{address}"
    )  # A port alone means every address.
    # Kubelet asks at the address of the pod like any other client, so a ration would let those get the operator restarted.
    listen = partial(WebServer, port=port, page=page, rationed=False)
    if not host:
        return [listen(host)]
    hosts = {str(found[0]) for *_, found in socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)}
    with contextlib.ExitStack() as on_failure:
        servers = [
            on_failure.enter_context(contextlib.closing(listen(one, dual_stack=False)))
            for one in hosts
        ]
        on_failure.pop_all()
    return servers


def _make_in(loop: asyncio.AbstractEventLoop, make: Callable[[], HttpResponse]) -> HttpResponse:
    """The server calls us in its threads, but only the event loop may read what the operator knows."""
    made: concurrent.futures.Future[HttpResponse] = concurrent.futures.Future()

    def answer() -> None:
        try:
            made.set_result(make())
        except Exception:  # noqa: BLE001 - a defect in a page must not end the operator
            _log.exception("a page failed because of an internal error")
            made.set_result(
                HttpResponse(500, b"internal error; the log of the operator says more\n")
            )

    try:
        loop.call_soon_threadsafe(answer)
        return made.result(_LOOP_ANSWER_S)
    except RuntimeError:  # The loop is closed.
        return _verdict("the operator is stopping")
    except TimeoutError:
        return _verdict(f"the event loop did not answer within {_LOOP_ANSWER_S:g} s")


def _verdict(reason: str) -> HttpResponse:
    """``reason`` is empty if all is well."""
    return HttpResponse(503, f"{reason}\n".encode()) if reason else HttpResponse(200, b"ok\n")
