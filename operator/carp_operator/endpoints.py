"""The operator's HTTP endpoints.

- ``/healthz`` fails if the reconcile loop hangs, so that the kubelet restarts the operator.
- ``/readyz`` succeeds while this replica or another one is the leader and can watch the cluster.
- ``/metrics`` serves the metrics for Prometheus.
"""

import asyncio
import concurrent.futures
import contextlib
import logging
import socket
import threading
from collections.abc import AsyncIterator, Callable

from prometheus_client import CONTENT_TYPE_LATEST

from carp_common.runtime.webserver import HttpResponse, WebServer
from carp_operator.api.errors import OperatorError
from carp_protocol.settings.host_port import parse_host_port

_LOOP_TIMEOUT_S = 10.0
"""How long a request waits for the event loop."""
_STOP_S = 2.0
"""How long the shutdown waits for the thread of the server."""

_log = logging.getLogger(__name__)


@contextlib.asynccontextmanager
async def serve(
    address: str,
    metrics: Callable[[], bytes],
    liveness_error: Callable[[], str],
    readiness_error: Callable[[], str],
) -> AsyncIterator[None]:
    """Serve the endpoints at ``address`` (HOST:PORT) while the block runs.

    With an empty address, nothing is served. ``liveness_error`` returns why the process should be
    restarted, and ``readiness_error`` why it is not ready. Both return an empty string if all is
    well.
    """
    if not address:
        yield
        return
    loop = asyncio.get_running_loop()
    handlers = {
        "/healthz": lambda: _probe_response(liveness_error()),
        "/readyz": lambda: _probe_response(readiness_error()),
        "/metrics": lambda: HttpResponse(200, metrics(), CONTENT_TYPE_LATEST),
    }

    def handle(path: str, _accept: str) -> HttpResponse:
        if path not in handlers:
            return HttpResponse(404, b"not found; this server has /metrics, /healthz and /readyz\n")
        return _run_in_loop(loop, handlers[path])

    # The kubelet probes the pod's address like any other client. With a rate limit, other clients
    # could make the probes fail and get the operator restarted.
    server = WebServer(handle)
    try:
        await asyncio.to_thread(_listen, server, address)
    except (OSError, ValueError) as error:
        server.close()
        raise OperatorError(
            f"--metrics-address {address} cannot be used: "
            f"{error}; give HOST:PORT, or nothing for none"
        ) from error
    thread = threading.Thread(target=server.run, name="endpoints", daemon=True)
    thread.start()
    try:
        yield
    finally:
        server.stop()
        await asyncio.to_thread(thread.join, _STOP_S)


def _listen(server: WebServer, address: str) -> None:
    """Listen on each IP address that the host name resolves to. Raises OSError and ValueError."""
    # A port without a host means all addresses.
    host, port = parse_host_port(address if ":" in address else f":{address}")
    if not host:
        server.listen(host, port)
        return
    found = socket.getaddrinfo(host, port, type=socket.SOCK_STREAM)
    for resolved in {str(sockaddr[0]) for *_, sockaddr in found}:
        server.listen(resolved, port, dual_stack=False)


def _run_in_loop(
    loop: asyncio.AbstractEventLoop, handler: Callable[[], HttpResponse]
) -> HttpResponse:
    """Run a handler in the event loop, and wait for its response.

    The web server calls us in its own threads, but only the event loop may read the operator's
    state.
    """
    future: concurrent.futures.Future[HttpResponse] = concurrent.futures.Future()

    def respond() -> None:
        try:
            future.set_result(handler())
        except Exception:  # noqa: BLE001 - a bug in an endpoint must not end the operator
            _log.exception("an HTTP endpoint failed because of an internal error")
            future.set_result(
                HttpResponse(500, b"internal error; the log of the operator says more\n")
            )

    try:
        loop.call_soon_threadsafe(respond)
        return future.result(_LOOP_TIMEOUT_S)
    except RuntimeError:  # The loop is closed.
        return _probe_response("the operator is stopping")
    except TimeoutError:
        return _probe_response(f"the event loop did not answer within {_LOOP_TIMEOUT_S:g} s")


def _probe_response(error_message: str) -> HttpResponse:
    """Return 503 with the message, or 200 if the message is empty."""
    return (
        HttpResponse(503, f"{error_message}\n".encode())
        if error_message
        else HttpResponse(200, b"ok\n")
    )
