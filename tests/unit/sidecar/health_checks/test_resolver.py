"""The names that a health check resolves without a resolver."""

import socket
from unittest.mock import patch

import pytest

from carp_sidecar.health_checks.resolver import look_up


@pytest.mark.parametrize("error, addresses", [(None, ["127.0.0.1", "::1"]), (OSError, ["127.0.0.1"])])
async def test_localhost_has_an_ipv6_address_only_if_the_host_has_one(error, addresses):
    with patch("socket.socket") as open_socket:
        bind = open_socket.return_value.__enter__.return_value.bind
        bind.side_effect = error
        assert await look_up("localhost") == addresses
    open_socket.assert_called_once_with(socket.AF_INET6, socket.SOCK_STREAM)
    bind.assert_called_once_with(("::1", 0))
