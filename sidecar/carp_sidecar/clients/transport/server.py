"""Serves the list of TCP clients: accepts backups, and passes their messages to the groups.

Anyone in the members' networks can connect (``host/port_access.py``). A connection is
unauthenticated until it has opened a channel with a group's key. Unauthenticated connections are
limited in number, rate and lifetime, so a flood of them costs little.
"""

import asyncio
import contextlib
import errno
import logging
import os
import socket
from collections.abc import Callable, Iterable
from functools import partial
from typing import Protocol

from carp_common.runtime.logs import log_event
from carp_sidecar.clients.tasks import Tasks, take_handshake_turn
from carp_sidecar.clients.transport.connection import BROKEN, Channel, PeerConnection
from carp_sidecar.clients.transport.stream import BadStream, Header, Kind, Message, encode_refusal

_log = logging.getLogger("carp_sidecar.clients")

_MAX_UNAUTHENTICATED = 16
_HANDSHAKE_S = 5.0
_ACCEPT_PAUSE_S = 0.005
_REFUSAL_PAUSE_S = 0.02
_BACKLOG = 256


class Publisher(Protocol):
    """The interface that the server needs from a CARP group."""

    addresses: frozenset[bytes]
    keys: tuple[bytes, ...]

    def subscribed(self, channel: Channel, peer: str, rank: bytes) -> None:
        """Handle a backup that has opened a channel. ``peer`` is its address."""

    def from_backup(self, channel: Channel, message: Message) -> None:
        """Handle a backup's message. A closed connection is reported as ``UNSUBSCRIBE``."""


class Server:
    """Listens on one TCP port, on all addresses of the host."""

    def __init__(
        self,
        groups_with: Callable[[int], Iterable[Publisher]],
        protect: Callable[[socket.socket], None] = lambda _: None,
    ) -> None:
        """``groups_with`` returns the groups that have the given VHID.

        ``protect`` is called with each listening socket, to limit who can reach it.
        """
        self._protect = protect
        self.problem = ""
        """Why no backup can connect. Empty if the port is open."""
        self.is_port_taken = False
        """Whether the last attempt found another program at the port."""
        self._groups_with = groups_with
        self._port = 0
        self._accepting: asyncio.Task[None] | None = None
        self._unauthenticated: dict[asyncio.Task[None], None] = {}
        self._tasks = Tasks("the connection to a backup")

    def listen(self, port: int) -> None:
        """Listen on this port, or stop listening if it is 0.

        If the port cannot be opened, call this again to retry. Existing connections stay open.
        """
        if self._accepting and not self._accepting.done():
            if port == self._port:
                return
            self._accepting.cancel()
        self._accepting = None
        self._port = port
        self.is_port_taken = False
        if not port:
            self.problem = ""
            return
        try:
            listener = _open_listener(port)
        except OSError as error:
            self.is_port_taken = error.errno == errno.EADDRINUSE
            problem = (
                f"TCP port {port} cannot be opened ({os.strerror(error.errno or 0)}); "
                "free it and reload, or change probe_port"
            )
            if problem != self.problem:
                log_event(
                    _log,
                    logging.WARNING,
                    f"no backup can fetch the list of clients, because {problem}",
                )
            self.problem = problem
            return
        self.problem = ""
        self._protect(listener)
        self._accepting = self._tasks.create(self._accept(listener))
        self._accepting.add_done_callback(lambda _: listener.close())

    def close(self) -> None:
        """Stop listening, and close all connections."""
        self._tasks.cancel()

    async def _accept(self, listener: socket.socket) -> None:
        while True:
            await _wait_readable(listener)
            # ``accept`` fails if the peer has already left, or there is no free file descriptor.
            with contextlib.suppress(OSError):
                connected, address = listener.accept()
                # Drop the oldest unauthenticated connection. A real backup needs only a moment.
                if len(self._unauthenticated) >= _MAX_UNAUTHENTICATED:
                    next(iter(self._unauthenticated)).cancel()
                task = self._tasks.create(
                    self._serve(connected, address[0].removeprefix("::ffff:"))
                )
                self._unauthenticated[task] = None
                task.add_done_callback(lambda ended: self._unauthenticated.pop(ended, None))
            await asyncio.sleep(_ACCEPT_PAUSE_S)

    async def _serve(self, connected: socket.socket, peer: str) -> None:
        with contextlib.suppress(*BROKEN):
            connection = await PeerConnection.over(connected, is_master=True)
            session = _Session(connection, peer, self._groups_with)
            try:
                async with asyncio.timeout(_HANDSHAKE_S):
                    await connection.greet()
                    while not session.channels:
                        await session.receive()
                task = asyncio.current_task()
                assert task
                self._unauthenticated.pop(task, None)
                while True:
                    await session.receive()
            finally:
                session.close()


class _Session:
    """The channels of one connection."""

    def __init__(
        self,
        connection: PeerConnection,
        peer: str,
        groups_with: Callable[[int], Iterable[Publisher]],
    ) -> None:
        self.channels: dict[int, tuple[Channel, Publisher]] = {}
        self._connection = connection
        self._peer = peer
        self._groups_with = groups_with
        self._highest_channel = 0
        """The highest channel number so far. Each number may be used only once.

        Otherwise a replayed frame could open its channel again.
        """

    async def receive(self) -> None:
        """Handle the next frame. Raises one of ``BROKEN``."""
        header, sealed = await self._connection.read()
        if header.channel in self.channels:
            channel, group = self.channels[header.channel]
            if message := channel.open_untrusted(sealed):
                if message.kind is Kind.UNSUBSCRIBE:
                    del self.channels[header.channel]
                group.from_backup(channel, message)
        # The channel is closed. The backup has sent this frame before our refusal arrived.
        elif header.channel <= self._highest_channel:
            await asyncio.sleep(_REFUSAL_PAUSE_S)
        else:
            self._highest_channel = header.channel
            await take_handshake_turn()
            if not self._open_channel(header, sealed):
                self._connection.write(encode_refusal(header.channel, header.vhid))
                await asyncio.sleep(_REFUSAL_PAUSE_S)

    def _open_channel(self, header: Header, sealed: bytes) -> bool:
        """Open a channel if the frame subscribes to one of our groups, and return whether it does.

        We identify the group by its key and a virtual IP, because hosts may have different names
        for a group, and groups on two interfaces may have the same VHID.
        """
        for group in self._groups_with(header.vhid):
            for key in group.keys:
                channel = Channel(self._connection, header.channel, header.vhid, key)
                try:
                    message = channel.open_untrusted(sealed)
                except BadStream:
                    continue
                if (
                    message
                    and message.kind is Kind.SUBSCRIBE
                    and message.addresses & group.addresses
                ):
                    channel.accept()
                    channel.addresses = message.addresses
                    self.channels[header.channel] = channel, group
                    channel.on_refusal = partial(self.channels.pop, header.channel, None)
                    group.subscribed(channel, self._peer, message.rank)
                    return True
        return False

    def close(self) -> None:
        self._connection.abort()
        for channel, group in self.channels.values():
            group.from_backup(channel, Message(Kind.UNSUBSCRIBE))


async def _wait_readable(listener: socket.socket) -> None:
    """Wait until a connection can be accepted.

    We avoid asyncio's ``sock_accept``. It raises in a callback if it is cancelled just when a
    client arrives, and that exception would make the daemon exit.
    """
    loop = asyncio.get_running_loop()
    readable = asyncio.Event()
    loop.add_reader(listener, readable.set)
    try:
        await readable.wait()
    finally:
        loop.remove_reader(listener)


def _open_listener(port: int) -> socket.socket:
    if socket.has_dualstack_ipv6():
        listener = socket.create_server(
            ("::", port), family=socket.AF_INET6, dualstack_ipv6=True, backlog=_BACKLOG
        )
    else:
        listener = socket.create_server(("0.0.0.0", port), backlog=_BACKLOG)
    listener.setblocking(False)
    return listener
