"""The HTTP session of the watches: aiohttp with the server, the TLS settings, the proxy and the credentials of ``Api``."""

__all__ = ["open_session"]

import socket
from collections.abc import Awaitable, Callable, Iterable
from functools import partial
from http import HTTPStatus

from aiohttp import (
    AddrInfoType,
    ClientConnectorCertificateError,
    ClientHandlerType,
    ClientRequest,
    ClientResponse,
    ClientSession,
)
from yarl import URL

from .api import Api, Json, make_tls_context
from .racing_connector import RacingConnector


def open_session(
    api: Api,
    answered: Callable[[URL, int], Awaitable[None]],
    received: Callable[[URL, Json], None] | None = None,
) -> ClientSession:
    """Call it in the event loop that uses the session. ``answered`` gets the URL and the status of each answer, and may delay it.

    ``received`` gets the body of each successful answer that is not a watch.

    ``kopf.login_via_client`` would lose the proxy and the TLS server name of a kubeconfig. From Python 3.13 on, it would also refuse the
    CA of many clusters (see ``trusting``).
    """
    configuration = api.configuration
    tls = make_tls_context(configuration)

    def read_ca() -> None:
        if configuration.ssl_ca_cert or configuration.ca_cert_data:
            tls.load_verify_locations(configuration.ssl_ca_cert, cadata=configuration.ca_cert_data)

    read_ca()
    if configuration.cert_file:
        tls.load_cert_chain(configuration.cert_file, configuration.key_file)

    async def send(request: ClientRequest, handler: ClientHandlerType) -> ClientResponse:
        """Tokens expire, so each request asks for the current one."""
        if credentials := configuration.get_api_key_with_prefix(
            "BearerToken", alias="authorization"
        ):
            request.headers["Authorization"] = credentials
        request.server_hostname = configuration.tls_server_name or None
        try:
            response = await handler(request)
        except ClientConnectorCertificateError:
            read_ca()  # The cluster may have a new CA, which the kubelet has written to the file. The next request then succeeds.
            raise
        await answered(request.url, response.status)
        if received and response.status == HTTPStatus.OK and "watch" not in request.url.query:
            received(
                request.url, await response.json()
            )  # aiohttp keeps the body, so the caller can still read it.
        return response

    connector = RacingConnector(
        limit=0, ssl=tls, socket_factory=partial(_make_socket, configuration.socket_options or ())
    )
    return ClientSession(connector=connector, proxy=api.proxy, middlewares=[send])


def _make_socket(options: Iterable[tuple[int, int, int]], address: AddrInfoType) -> socket.socket:
    family, kind, protocol, *_ = address
    made = socket.socket(family, kind, protocol)
    for option in options:
        made.setsockopt(*option)
    return made
