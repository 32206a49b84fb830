"""The aiohttp session through which kopf, the operator framework, lists and watches objects.

It uses the server, the TLS settings, the proxy and the credentials of an ``Api``.
"""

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

from carp_common.documents.json_types import Json
from carp_operator.kube.api import Api, make_tls_context
from carp_operator.kube.racing_connector import RacingConnector


def open_session(
    api: Api,
    answered: Callable[[URL, int], Awaitable[None]],
    received: Callable[[URL, Json], None] | None = None,
    requesting: Callable[[URL], None] | None = None,
) -> ClientSession:
    """Create the session. Call this in the event loop that will use it.

    The callbacks let the caller observe the requests:

    - ``requesting`` gets the URL before each request.
    - ``answered`` gets the URL and the status of each response, and may delay the response.
    - ``received`` gets the body of each successful response that is not a watch.

    We do not use ``kopf.login_via_client``, because it loses the proxy and the TLS server name of a
    kubeconfig. From Python 3.13 on, it also rejects the CA of many clusters (see
    ``make_tls_context``).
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
        if requesting:
            requesting(request.url)
        # Tokens expire, so each request fetches the current one.
        credentials = configuration.get_api_key_with_prefix("BearerToken", alias="authorization")
        if credentials:
            request.headers["Authorization"] = credentials
        request.server_hostname = configuration.tls_server_name or None
        try:
            response = await handler(request)
        except ClientConnectorCertificateError:
            # The cluster may have a new CA, which the kubelet has written to the file. If so, the
            # next request succeeds.
            read_ca()
            raise
        try:
            await answered(request.url, response.status)
            if received and response.status == HTTPStatus.OK and "watch" not in request.url.query:
                # aiohttp keeps the body, so the caller can still read it.
                received(request.url, await response.json())
        except BaseException:  # Also a cancellation. The caller never gets the response to close.
            response.close()
            raise
        return response

    connector = RacingConnector(
        limit=0, ssl=tls, socket_factory=partial(_make_socket, configuration.socket_options or ())
    )
    return ClientSession(connector=connector, proxy=api.proxy, middlewares=[send])


def _make_socket(options: Iterable[tuple[int, int, int]], address: AddrInfoType) -> socket.socket:
    family, kind, protocol, *_ = address
    sock = socket.socket(family, kind, protocol)
    for option in options:
        sock.setsockopt(*option)
    return sock
