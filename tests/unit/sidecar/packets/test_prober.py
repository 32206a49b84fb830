"""Probes of other hosts and the responder, in unusual situations."""

import asyncio
import errno
import socket
from types import SimpleNamespace
from typing import Any, cast

import pytest

from carp_sidecar.packets import probe
from carp_sidecar.packets.probe import Prober, Responder
from carp_sidecar.packets.sockets import PacketSockets


async def test_no_probe_is_sent_in_an_address_family_that_this_host_lacks(monkeypatch: pytest.MonkeyPatch) -> None:
    """The packet socket receives IPv6 adverts even if the kernel has no IPv6. That must not affect IPv4 groups."""

    def refuse(*_: Any) -> None:
        raise OSError(errno.EAFNOSUPPORT, "Address family not supported by protocol")

    sent: list[bytes] = []
    wire = SimpleNamespace(index=2, mac="02:00:00:00:00:01", send=sent.append)
    prober = Prober(asyncio.get_running_loop(), cast(PacketSockets, wire), 9112, lambda *_: pytest.fail("no evidence"))
    monkeypatch.setattr("carp_sidecar.packets.probe.socket.socket", refuse)
    prober.ask_host("fe80::2", "::")
    assert not sent, "an answer would be taken for nobody's"
    prober.close()


async def test_a_reply_in_another_address_family_finds_no_member() -> None:
    """Any host on the segment can reply to the broadcast. An IPv6 address in an ARP probe would crash the daemon."""
    responder, found = Responder(asyncio.get_running_loop(), 0), list[str]()
    here, there = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    with here, there, responder.finder(2, "10.77.0.1", found.append):
        (token,) = responder._finders
        there.send(probe._DATAGRAM.pack(b"carp", 1, token))
        responder._read(here)
    assert found == []


async def test_a_retired_responder_answers_a_little_longer(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(probe, "_RETIRED_S", 0.02)
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as free:
        free.bind(("", 0))
        port = free.getsockname()[1]
    responder = Responder(asyncio.get_running_loop(), port)
    responder.retire()
    assert responder._sockets
    await asyncio.sleep(0.05)
    assert not responder._sockets
