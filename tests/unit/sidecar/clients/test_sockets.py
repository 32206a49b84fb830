"""The search for the sockets of this host, and the probe of another host."""

import asyncio
import errno
import socket
from ipaddress import ip_address
from unittest.mock import Mock

import pytest

from carp_sidecar.clients.kernel import sockets
from carp_sidecar.clients.transport import follower
from carp_sidecar.clients.transport.follower import Endpoint, Follower


@pytest.mark.parametrize("first", ["10.0.0.1", "2001:db8::1"])
def test_the_kernel_is_asked_for_each_of_the_most_addresses_that_a_host_can_have(first, monkeypatch):
    requests = []
    monkeypatch.setattr(sockets, "Netfilter", lambda _: Mock(dump=lambda request, **_: requests.append(request) or []))
    addresses = [(ip_address(first) + number).packed for number in range(255 * 32)]
    assert sockets.find_sockets(set(addresses)) == {}
    assert all(any(address in request for request in requests) for address in addresses[::97])


@pytest.mark.usefixtures("virtual_time")
@pytest.mark.parametrize(
    "error, is_alive",
    [(errno.ECONNREFUSED, True), (errno.EHOSTUNREACH, False), (errno.ENETUNREACH, False), (errno.EMFILE, True)],
)
async def test_a_lack_of_local_resources_does_not_make_a_host_count_as_silent(error, is_alive, monkeypatch):
    async def fail(_endpoint, _timeout_s) -> socket.socket:
        await asyncio.sleep(0)
        raise OSError(error, "failed")

    monkeypatch.setattr(follower, "_open_socket", fail)
    assert await Follower().probe(Endpoint("192.0.2.1", 9112)) == is_alive
