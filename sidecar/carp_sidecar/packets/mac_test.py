"""Finds out whether the network carries virtual MACs. Many hypervisors and switches drop frames of a MAC that is not that of the port.

First it looks for another member: the sidecars of the segment answer a datagram. Then it asks that member by ARP, from a MAC that no host
has. If the answer arrives, the network carries frames from and to such a MAC. The question claims no address (RFC 5227), and no group uses
the MAC, so this disturbs no other host.

Both members may be guests of one hypervisor, of which only the uplink filters. So it asks the default gateway in the same way. Some routers
ignore such questions, so their silence counts only if they answer the same question from the MAC of the interface.
"""

__all__ = ["NO_OTHER_MEMBER", "check_virtual_macs"]

import asyncio
import contextlib
import secrets
import socket
from collections.abc import Callable
from threading import Thread

from carp_common.frames import arp_request, mac_from_bytes
from carp_sidecar.kernel.main_routes import default_gateway
from carp_sidecar.kernel.socket_options import attach, receive_mac, reply_filter
from carp_sidecar.packets.probe import Responder

NO_OTHER_MEMBER = "no other member was there to test virtual MACs with"
"""The obstacle that says nothing about the network."""
_NOT_CARRIED = "the network does not carry frames from or to a virtual MAC (tested with {})"
_ROUNDS, _ROUND_S = 5, 0.05
"""A member answers within a millisecond. Others that start at the same time may need a little longer."""
_MOST_MEMBERS = 3
_MOST_FRAMES = 64
"""A turn of the loop reads at most this many replies, so that a flood cannot hold it up."""
_NO_ADDRESS = "0.0.0.0"
_SENDER, _TARGET = slice(28, 32), slice(38, 42)
"""In an ARP reply: the address of the host that answers, and the address from which it was asked."""
_ETH_P_ARP = 0x0806  # linux/if_ether.h


async def check_virtual_macs(interface: str, own: str, responder: Responder) -> str:
    """Why groups on ``interface`` should answer from its own MAC, a phrase. Empty: virtual MACs work.

    ``own`` is the IPv4 address of the interface. ``responder`` finds the other members.
    """
    if not responder.port:
        return "virtual MACs cannot be tested without probe_port"
    mac = b"\x02\x00\x5e" + secrets.token_bytes(
        3
    )  # hosts that test at the same time need different ones
    try:
        frames = _open_frames(interface, mac)
    except OSError as error:
        return f"virtual MACs cannot be tested here ({error.strerror})"
    try:
        obstacle = await _ask_members(interface, own, responder, frames, mac)
        return obstacle or await _ask_gateway(interface, frames, mac)
    except OSError as error:  # the interface has just been removed
        return f"virtual MACs cannot be tested here ({error.strerror})"
    finally:
        Thread(
            target=frames.close
        ).start()  # the kernel takes up to 16 ms, and a master must not wait


async def _ask_members(
    interface: str, own: str, responder: Responder, frames: socket.socket, mac: bytes
) -> str:
    members: set[str] = set()
    has_found = asyncio.Event()

    def found(member: str) -> None:
        if len(members) < _MOST_MEMBERS:
            members.add(member)
        has_found.set()

    with responder.finder(socket.if_nametoindex(interface), own, found) as search:
        if not await _repeat_until(has_found, search):
            return NO_OTHER_MEMBER
        # The questions get rounds of their own, so that a member that is found late has the time to answer. More may join meanwhile.
        return (
            ""
            if await _any_answers(members, frames, mac, search)
            else _NOT_CARRIED.format(min(members))
        )


async def _ask_gateway(interface: str, frames: socket.socket, mac: bytes) -> str:
    gateway = default_gateway(interface)
    if gateway is None or await _any_answers({gateway}, frames, mac):
        return ""
    own_mac = frames.getsockname()[4]
    attach(frames, reply_filter(own_mac))
    return (
        _NOT_CARRIED.format(f"the gateway {gateway}")
        if await _any_answers({gateway}, frames, own_mac)
        else ""
    )


async def _any_answers(
    hosts: set[str], frames: socket.socket, mac: bytes, search: Callable[[], None] = lambda: None
) -> bool:
    """Whether one of ``hosts`` answers a question from ``mac``. ``search`` may add hosts for the next round."""
    has_answered = asyncio.Event()

    def ask() -> None:
        for host in hosts:
            with contextlib.suppress(OSError):  # a filter of this host may drop the frame
                frames.send(arp_request(mac_from_bytes(mac), _NO_ADDRESS, host))
        search()

    def read() -> None:
        with contextlib.suppress(OSError):  # nothing more to read, or the interface is down
            for _ in range(_MOST_FRAMES):
                if _is_answer(frames.recv(_TARGET.stop), hosts, mac):
                    has_answered.set()

    loop = asyncio.get_running_loop()
    loop.add_reader(frames, read)
    try:
        return await _repeat_until(has_answered, ask)
    finally:
        loop.remove_reader(frames)


async def _repeat_until(wanted: asyncio.Event, ask: Callable[[], None]) -> bool:
    """Whether it has happened within the rounds."""
    for _ in range(_ROUNDS):
        ask()
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_ROUND_S):
                await wanted.wait()
        if wanted.is_set():  # In a busy loop, the answer and the timeout come in the same turn.
            return True
    return False


def _is_answer(reply: bytes, hosts: set[str], mac: bytes) -> bool:
    """The kernel asks from the MAC of the interface too, but with an address. And a reply to the other MAC may still wait in the socket."""
    if len(reply) < _TARGET.stop:
        return False
    sender = socket.inet_ntoa(reply[_SENDER])
    answers_a_probe = socket.inet_ntoa(reply[_TARGET]) in (
        _NO_ADDRESS,
        sender,
    )  # Some hosts repeat their own address there.
    return reply.startswith(mac) and sender in hosts and answers_a_probe


def _open_frames(interface: str, mac: bytes) -> socket.socket:
    """A socket that sends frames, and receives ARP replies to ``mac``."""
    opened = socket.socket(
        socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC, 0
    )
    try:
        attach(opened, reply_filter(mac))
        opened.bind((interface, _ETH_P_ARP))
        receive_mac(opened, socket.if_nametoindex(interface), mac)
    except OSError:
        opened.close()
        raise
    return opened
