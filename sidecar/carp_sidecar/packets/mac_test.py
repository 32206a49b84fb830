"""Finds out whether the network carries virtual MACs. Many hypervisors and switches drop frames of a MAC that is not that of the port.

First it looks for another member: the sidecars of the segment answer a datagram. Then it asks that member by ARP, from a MAC that no host
has. If the answer arrives, the network carries frames from and to such a MAC. The question claims no address (RFC 5227), and no group uses
the MAC, so this disturbs no other host.

Both members may be guests of one hypervisor, of which only the uplink filters. So it asks the default gateway in the same way. Some routers
ignore such questions, so their silence counts only if they answer the same question from the MAC of the interface.
"""

__all__ = ["ALONE", "find_obstacle"]

import asyncio
import contextlib
import secrets
import socket
import struct
from threading import Thread

from carp_sidecar.kernel.main_routes import default_gateway
from carp_sidecar.kernel.socket_options import attach, reply_filter
from carp_sidecar.packets.frames import arp_request, mac_from_bytes
from carp_sidecar.packets.probe import Responder

ALONE = "no other member was there to test virtual MACs with"
"""The obstacle that says nothing about the network."""
_NOT_CARRIED = "the network does not carry frames from or to a virtual MAC (tested with {})"
_ROUNDS, _ROUND_S = 5, 0.05
"""A member answers within a millisecond. Others that start at the same time may need a little longer."""
_MOST_MEMBERS = 3
_MOST_FRAMES = 64
"""A round reads at most this many answers of other hosts, so that a flood cannot hold up the loop."""
_NO_ADDRESS = "0.0.0.0"
_SENDER, _TARGET = slice(28, 32), slice(38, 42)
"""In an ARP reply: the address of the host that answers, and the address from which it was asked."""
_ETH_P_ARP, _SOL_PACKET, _PACKET_ADD_MEMBERSHIP, _PACKET_MR_UNICAST = 0x0806, 263, 1, 1  # linux/if_packet.h


async def find_obstacle(interface: str, own: str, responder: Responder) -> str:
    """Why groups on ``interface`` should answer from its own MAC, a phrase. Empty: virtual MACs work.

    ``own`` is the IPv4 address of the interface. ``responder`` finds the other members.
    """
    if not responder.port:
        return "virtual MACs cannot be tested without probe_port"
    mac = b"\x02\x00\x5e" + secrets.token_bytes(3)  # hosts that test at the same time need different ones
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
        Thread(target=frames.close).start()  # the kernel takes up to 16 ms, and a master must not wait


async def _ask_members(interface: str, own: str, responder: Responder, frames: socket.socket, mac: bytes) -> str:
    members: set[str] = set()
    has_found = asyncio.Event()

    def found(member: str) -> None:
        if len(members) < _MOST_MEMBERS:
            members.add(member)
        has_found.set()

    with responder.finder(socket.if_nametoindex(interface), own, found) as search:
        for _ in range(_ROUNDS):
            search()
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_ROUND_S):
                    await has_found.wait()
            # The questions get rounds of their own, so that a member that is found late has the time to answer. More may join meanwhile.
            if members:
                return "" if await _any_answers(members, frames, mac) else _NOT_CARRIED.format(min(members))
    return ALONE


async def _ask_gateway(interface: str, frames: socket.socket, mac: bytes) -> str:
    gateway = default_gateway(interface)
    if gateway is None or await _any_answers({gateway}, frames, mac):
        return ""
    own_mac = frames.getsockname()[4]
    attach(frames, reply_filter(own_mac))
    return _NOT_CARRIED.format(f"the gateway {gateway}") if await _any_answers({gateway}, frames, own_mac) else ""


async def _any_answers(hosts: set[str], frames: socket.socket, mac: bytes) -> bool:
    """Whether one of ``hosts`` answers a question from ``mac``."""
    loop = asyncio.get_running_loop()
    for _ in range(_ROUNDS):
        for host in hosts:
            with contextlib.suppress(OSError):  # a filter of this host may drop the frame
                frames.send(arp_request(mac_from_bytes(mac), _NO_ADDRESS, host))
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_ROUND_S):
                for _ in range(_MOST_FRAMES):
                    if _is_answer(await loop.sock_recv(frames, _TARGET.stop), hosts, mac):
                        return True
    return False


def _is_answer(reply: bytes, hosts: set[str], mac: bytes) -> bool:
    """The kernel asks from the MAC of the interface too, but with an address. And a reply to the other MAC may still wait in the socket."""
    is_for_our_question = reply.startswith(mac) and reply[_TARGET] == socket.inet_aton(_NO_ADDRESS)
    return is_for_our_question and socket.inet_ntoa(reply[_SENDER]) in hosts


def _open_frames(interface: str, mac: bytes) -> socket.socket:
    """A socket that sends frames, and receives ARP replies to ``mac``."""
    opened = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC, 0)
    try:
        attach(opened, reply_filter(mac))
        opened.bind((interface, _ETH_P_ARP))
        membership = struct.pack("iHH8s", socket.if_nametoindex(interface), _PACKET_MR_UNICAST, 6, mac)
        opened.setsockopt(_SOL_PACKET, _PACKET_ADD_MEMBERSHIP, membership)
    except OSError:
        opened.close()
        raise
    return opened
