"""The packets of a ping check. ``tests/netns`` has the raw sockets, which need root."""

import asyncio
import socket
import struct
from unittest.mock import AsyncMock, MagicMock, call, patch

import pytest

from carp_sidecar.health_checks.ping import ping

TOKEN = bytes(range(1, 17))
SOL_RAW = 255


@pytest.mark.parametrize(
    "address, family, protocol, level, reply_type, header",
    [
        (("192.0.2.1", 0), socket.AF_INET, socket.IPPROTO_ICMP, SOL_RAW, 0, "0800b6b401020001"),
        (
            ("2001:db8::1", 0, 0, 0),
            socket.AF_INET6,
            socket.IPPROTO_ICMPV6,
            socket.IPPROTO_ICMPV6,
            129,
            "8000000001020001",
        ),
    ],
)
async def test_only_the_reply_to_the_own_request_counts(address, family, protocol, level, reply_type, header):
    raw, receive = MagicMock(), AsyncMock(side_effect=[bytes(24), bytes(8) + TOKEN])
    with (
        patch("socket.socket") as open_socket,
        patch("secrets.token_bytes", {16: TOKEN}.get),
        patch.object(asyncio.get_running_loop(), "sock_recv", receive),
    ):
        open_socket.return_value.__enter__.return_value = raw
        await ping(address[0], "eth1")
    open_socket.assert_called_once_with(family, socket.SOCK_RAW | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC, protocol)
    blocked = raw.setsockopt.mock_calls[0].args[2]
    bits = [word >> bit & 1 for (word,) in struct.iter_unpack("=I", blocked) for bit in range(32)]
    assert [kind for kind, is_blocked in enumerate(bits) if not is_blocked] == [reply_type]
    assert raw.mock_calls == [
        call.setsockopt(level, 1, blocked),
        call.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, b"eth1"),
        call.connect(address),
        call.send(bytes.fromhex(header) + TOKEN),
    ]
    assert receive.mock_calls == 2 * [call(raw, 256)]
