"""One TCP connection between two sidecars, and the channels of the groups that share it."""

__all__ = ["BROKEN", "Channel", "Connection"]

import asyncio
import os
import socket
from collections.abc import Callable, Sequence

from carp_sidecar.clients import stream
from carp_sidecar.clients.stream import BadStream, Cipher, Header, Kind, Message
from carp_sidecar.clients.table import Record
from carp_sidecar.clients.tasks import in_batches

BROKEN = (OSError, EOFError, BadStream)
"""What ends a connection. A timeout is an OSError too."""
_SILENCE_S = 10
"""The kernel ends a connection whose other host has not acknowledged anything for this long."""
_KEEP_ALIVE_S = 5
_MAX_UNSENT = 4 << 20
"""Bytes. A backup that is further behind loses its connection, and gets the whole list again."""
_READ_AHEAD = 1 << 14


class Connection:
    """Carries frames. Call ``greet`` first."""

    def __init__(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, *, is_master: bool
    ) -> None:
        self.is_master = is_master
        self.nonces = b""
        self._reader = reader
        self._writer = writer

    @classmethod
    async def over(cls, connected: socket.socket, *, is_master: bool) -> "Connection":
        connected.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _KEEP_ALIVE_S)
        connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
        connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1000 * _SILENCE_S)
        connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        reader, writer = await asyncio.open_connection(sock=connected, limit=_READ_AHEAD)
        return cls(reader, writer, is_master=is_master)

    async def greet(self) -> None:
        """Exchange the nonces.

        The backup speaks first, so a port scanner gets no byte. The caller sets the deadline.
        """
        own = os.urandom(16)
        if not self.is_master:
            self.write(stream.greeting(own))
        other = stream.parse_greeting_untrusted(
            await self._reader.readexactly(stream.GREETING_SIZE)
        )
        if self.is_master:
            self.write(stream.greeting(own))
        self.nonces = other + own if self.is_master else own + other

    async def read(self) -> tuple[Header, bytes]:
        """Wait for the next frame.

        An idle connection has none, and TCP's keep-alive notices a dead host.
        """
        # A reader with a full buffer never waits, and would keep the event loop. It does not use
        # ``take_turn``, because it would get one frame for each round of all groups, which wait for
        # these frames.
        await asyncio.sleep(0)
        header = stream.parse_header_untrusted(await self._reader.readexactly(stream.HEADER_SIZE))
        return header, await self._reader.readexactly(header.size)

    def write(self, data: bytes) -> None:
        if self._writer.is_closing():
            return
        self._writer.write(data)
        if self._writer.transport.get_write_buffer_size() > _MAX_UNSENT:
            self.abort()

    async def drain(self) -> None:
        """Wait until there is room for more.

        This never raises, because the task that reads handles the end of a connection.
        """
        try:
            async with asyncio.timeout(_SILENCE_S):
                await self._writer.drain()
        except OSError:
            self.abort()

    def abort(self) -> None:
        self._writer.transport.abort()


class Channel:
    """The messages of one group on a connection."""

    def __init__(self, connection: Connection, number: int, vhid: int, key: bytes) -> None:
        self.connection = connection
        self.number = number
        self.key = key
        self.on_refusal: Callable[[], object] = lambda: None
        self._vhid = vhid
        self._sent = Cipher(key, connection.nonces, number, vhid, from_master=connection.is_master)
        self._received = Cipher(
            key, connection.nonces, number, vhid, from_master=not connection.is_master
        )

    def send(self, message: Message) -> None:
        self.send_encoded(stream.encode(message))

    def send_encoded(self, plain: bytes) -> None:
        self.connection.write(self._sent.seal(plain))

    async def send_records(self, kind: Kind, records: Sequence[Record]) -> None:
        """Send any number of records, as fast as the other side reads them."""
        async for batch in in_batches(records, stream.MAX_RECORDS):
            self.send(Message(kind, records=batch))
            await self.connection.drain()

    def refuse(self) -> None:
        """End the channel as a master. The other channels of the connection go on."""
        self.connection.write(stream.encode_refusal(self.number, self._vhid))
        self.on_refusal()

    def open_untrusted(self, sealed: bytes) -> Message | None:
        """Verify, decrypt and parse the body of a frame. Raises BadStream."""
        return self._received.open_untrusted(sealed)
