"""Tests whether the network carries virtual MACs, so that a group can choose its MAC automatically.

Many hypervisors and switches drop frames whose MAC is not the one that they know for the port.

We first look for another member, with a broadcast datagram that the kubecarp daemons on the segment
answer. Then we send that member an ARP probe from a random MAC. If the reply arrives, the network
carries frames from and to such a MAC. An ARP probe claims no address (RFC 5227), and no group uses
the MAC, so the test disturbs no other host.

Both members may be guests of one hypervisor that filters only at its uplink. So we also probe the
default gateway. Some routers ignore ARP probes, so we do that only if the gateway answers the same
probe from the interface's own MAC. All probes wait for room in the interface's ``ArpBudget``.
"""

import asyncio
import contextlib
import secrets
import socket
from collections.abc import Awaitable, Callable
from threading import Thread

from carp_common.kernel.frames import arp_request, mac_from_bytes
from carp_common.kernel.routes import default_gateway
from carp_sidecar.kernel.socket_options import attach, receive_mac, reply_filter
from carp_sidecar.packets.arp_budget import ArpBudget, Need
from carp_sidecar.packets.probe import Responder

NO_OTHER_MEMBER = "no other member was there to test virtual MACs with"
"""The result of a test that was inconclusive, and that is worth repeating later."""
_PASSED = ""
_NOT_CARRIED = "the network does not carry frames from or to a virtual MAC (tested with {})"
_ROUNDS = 5
_ROUND_S = 0.05
"""How long we wait for a reply in each round.

A member replies within a millisecond, but one that is just starting may need a few rounds.
"""
_MAX_MEMBERS = 3
_MAX_FRAMES = 64
"""How many replies we read per iteration of the event loop, so that a flood cannot block it."""
_NO_ADDRESS = "0.0.0.0"

# Where an ARP reply has the address of the replying host, and the address that the request came
# from.
_SENDER = slice(28, 32)
_TARGET = slice(38, 42)
_ETH_P_ARP = 0x0806  # linux/if_ether.h


class _TestFailed(Exception):
    """Virtual MACs were not shown to work. The message says why."""


async def check_virtual_macs(
    interface: str, own: str, responder: Responder, budget: ArpBudget
) -> str:
    """Return why groups on ``interface`` should not use virtual MACs, or ``""`` if they work.

    ``own`` is the host's IPv4 address on the interface. ``responder`` finds the other members.
    """
    if not responder.port:
        return "virtual MACs cannot be tested without probe_port"
    # The MAC is random, because hosts that test at the same time need different ones.
    mac = b"\x02\x00\x5e" + secrets.token_bytes(3)
    try:
        sock = _open_socket(interface, mac)
    except OSError as error:
        return f"virtual MACs cannot be tested here ({error.strerror})"
    try:
        await _probe_members(interface, own, responder, sock, mac, budget)
        await _probe_gateway(interface, sock, mac, budget)
    except _TestFailed as failure:
        return str(failure)
    except OSError as error:  # The interface has just been removed.
        return f"virtual MACs cannot be tested here ({error.strerror})"
    finally:
        # Closing a packet socket takes the kernel up to 16 ms, which must not delay the event loop.
        Thread(target=sock.close).start()
    return _PASSED


async def _probe_members(
    interface: str,
    own: str,
    responder: Responder,
    sock: socket.socket,
    mac: bytes,
    budget: ArpBudget,
) -> None:
    """Raise _TestFailed unless another member replies to an ARP probe from ``mac``."""
    members: set[str] = set()
    has_found = asyncio.Event()

    def on_found(member: str) -> None:
        if len(members) < _MAX_MEMBERS:
            members.add(member)
        has_found.set()

    with responder.finder(socket.if_nametoindex(interface), own, on_found) as search:

        async def search_once() -> None:
            search()

        if not await _repeat_until(has_found, search_once):
            raise _TestFailed(NO_OTHER_MEMBER)
        # The probes get rounds of their own, so that a member that was found late has time to
        # reply. The search goes on meanwhile.
        if not await _any_replies(members, sock, mac, budget, search):
            raise _TestFailed(_NOT_CARRIED.format(min(members)))


async def _probe_gateway(
    interface: str, sock: socket.socket, mac: bytes, budget: ArpBudget
) -> None:
    """Raise _TestFailed if the gateway replies to the interface's own MAC, but not to ``mac``."""
    gateway = default_gateway(interface)
    if gateway is None:
        return
    own_mac = sock.getsockname()[4]
    attach(sock, reply_filter(own_mac))
    if not await _any_replies({gateway}, sock, own_mac, budget):
        return
    attach(sock, reply_filter(mac))
    if not await _any_replies({gateway}, sock, mac, budget):
        raise _TestFailed(_NOT_CARRIED.format(f"the gateway {gateway}"))


async def _any_replies(
    hosts: set[str],
    sock: socket.socket,
    mac: bytes,
    budget: ArpBudget,
    search: Callable[[], None] = lambda: None,
) -> bool:
    """Return whether one of ``hosts`` replies to an ARP probe from ``mac``.

    ``search`` is called in each round, and may add hosts for the next one.
    """
    has_replied = asyncio.Event()
    loop = asyncio.get_running_loop()

    async def send_probes() -> None:
        for host in list(hosts):
            while not budget.allows_neighbor_probe(Need.URGENT, now := loop.time()):
                if await _is_set_within(has_replied, budget.frees_at(now) - now):
                    return
            frame = arp_request(mac_from_bytes(mac), _NO_ADDRESS, host)
            budget.count(frame, now)
            with contextlib.suppress(OSError):  # A filter of this host may drop the frame.
                sock.send(frame)
        search()

    def read() -> None:
        with contextlib.suppress(OSError):  # The socket is empty, or the interface is down.
            for _ in range(_MAX_FRAMES):
                if _is_probe_reply(sock.recv(_TARGET.stop), hosts, mac):
                    has_replied.set()

    loop.add_reader(sock, read)
    try:
        return await _repeat_until(has_replied, send_probes)
    finally:
        loop.remove_reader(sock)


async def _repeat_until(done: asyncio.Event, action: Callable[[], Awaitable[None]]) -> bool:
    """Call ``action`` once per round until ``done`` is set, and return whether it was."""
    for _ in range(_ROUNDS):
        await action()
        if await _is_set_within(done, _ROUND_S):
            return True
    return False


async def _is_set_within(event: asyncio.Event, timeout_s: float) -> bool:
    with contextlib.suppress(TimeoutError):
        async with asyncio.timeout(timeout_s):
            await event.wait()
    # In a busy event loop, the reply and the timeout may come in the same iteration.
    return event.is_set()


def _is_probe_reply(reply: bytes, hosts: set[str], mac: bytes) -> bool:
    """Return whether an ARP reply answers our probe from ``mac``.

    Two other kinds of reply must be ignored. One answers the kernel's ordinary ARP requests, which
    unlike probes have a sender address. The other is a late reply to our other MAC, which may
    still be in the socket.
    """
    if len(reply) < _TARGET.stop:
        return False
    sender = socket.inet_ntoa(reply[_SENDER])
    # Some hosts put their own address into the target field of the reply.
    answers_a_probe = socket.inet_ntoa(reply[_TARGET]) in (
        _NO_ADDRESS,
        sender,
    )
    return reply.startswith(mac) and sender in hosts and answers_a_probe


def _open_socket(interface: str, mac: bytes) -> socket.socket:
    """Open a packet socket that sends frames, and receives the ARP replies to ``mac``."""
    sock = socket.socket(
        socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC, 0
    )
    try:
        attach(sock, reply_filter(mac))
        sock.bind((interface, _ETH_P_ARP))
        receive_mac(sock, socket.if_nametoindex(interface), mac)
    except OSError:
        sock.close()
        raise
    return sock
