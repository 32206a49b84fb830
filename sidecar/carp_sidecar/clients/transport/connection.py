"""One TCP connection between the daemons of a backup and a master.

The master uses it to send its list of TCP clients. All CARP groups with that master share the
connection, and each group has a *channel* on it: its own encrypted stream of messages. ``stream``
defines the wire format.
"""

import asyncio
import contextlib
import math
import os
import socket
import sys
from collections.abc import Callable, Sequence
from functools import cached_property
from typing import TYPE_CHECKING

from carp_sidecar.clients.table import Record
from carp_sidecar.clients.tasks import Tasks, in_batches, take_handshake_turn
from carp_sidecar.clients.transport import stream
from carp_sidecar.clients.transport.stream import BadStream, Header, Kind, Message

if TYPE_CHECKING:
    from carp_sidecar.clients.transport.noise import Session

BROKEN = (OSError, EOFError, BadStream)
"""The exceptions that mean that a connection has failed. A timeout is an OSError too."""
_TIMEOUT_S = 10
"""The kernel aborts a connection whose peer has not acknowledged anything for this long."""
_KEEP_ALIVE_S = 5
_MAX_UNSENT_BYTES = 4 << 20
"""The limit of the send buffer.

A backup that falls further behind loses its connection, and gets the whole list again.
"""
_READ_AHEAD = 1 << 14
_GATHER_S = 0.1
"""How long a backup may leave changes of the list in its socket, to read many of them at once."""
REPLY_S = 1.0
"""For this time after a message of its own, it expects replies and reads each frame at once."""
_NONCE_SUFFIX = b"Noiz"
"""Ends every nonce. A member of 0.11.0 refuses any other."""


def load_cryptography() -> str:
    """Load and try the library that channels need. Return why it is unusable, or an empty string.

    This blocks for tens of milliseconds, so call it before any group runs.
    """
    try:
        from carp_sidecar.clients.transport import noise

        noise.self_test()
    except (KeyboardInterrupt, SystemExit):
        raise
    except ImportError as error:
        return (
            f"the Python library cryptography cannot be loaded ({error}), so waiting clients are "
            f"not reset after a failover; install it for {sys.executable}, and restart the sidecar"
        )
    except BaseException as error:  # noqa: BLE001 - a panic of its Rust code is no Exception
        return (
            f"the Python library cryptography has failed ({error}); "
            "it has to offer X25519 and ChaCha20-Poly1305, which FIPS mode can forbid"
        )
    return ""


class _ToTheEnd(asyncio.StreamReaderProtocol):
    """Delivers all that has arrived before a reset, which asyncio would discard.

    The last frames of a master that is killed list the very clients that wait for it.
    """

    def __init__(self, reader: asyncio.StreamReader, connected: socket.socket) -> None:
        super().__init__(reader)
        self._connected = connected

    def connection_lost(self, exc: Exception | None) -> None:
        if not isinstance(exc, ConnectionError):
            super().connection_lost(exc)
            return
        with contextlib.suppress(OSError):
            while data := self._connected.recv(_READ_AHEAD):
                self.data_received(data)
        super().connection_lost(None)


class PeerConnection:
    """Sends and receives frames, each of which holds one message. Call ``greet`` first."""

    def __init__(
        self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter, *, is_master: bool
    ) -> None:
        self.is_master = is_master
        self.nonces = b""
        self.handshakes = Tasks("a handshake with a master")
        self._reader = reader
        self._writer = writer
        self._written_at = -math.inf
        self._gathering: asyncio.TimerHandle | None = None

    @classmethod
    async def over(cls, connected: socket.socket, *, is_master: bool) -> "PeerConnection":
        """Return a ``PeerConnection`` for a connected socket, with TCP keep-alive enabled."""
        connected.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, _KEEP_ALIVE_S)
        connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
        connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, 1000 * _TIMEOUT_S)
        connected.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        loop = asyncio.get_running_loop()
        reader = asyncio.StreamReader(_READ_AHEAD)
        protocol = (
            asyncio.StreamReaderProtocol(reader) if is_master else _ToTheEnd(reader, connected)
        )
        transport, _ = await loop.create_connection(lambda: protocol, sock=connected)
        # asyncio allocates 256 KiB for each read, for which malloc would map and unmap memory.
        transport.max_size = _READ_AHEAD  # type: ignore[attr-defined]
        writer = asyncio.StreamWriter(transport, protocol, reader, loop)
        return cls(reader, writer, is_master=is_master)

    async def greet(self) -> None:
        """Exchange the random nonces. Raises BadStream.

        The backup sends first, so a port scanner receives nothing. The caller has to apply a
        timeout.
        """
        own_nonce = os.urandom(12) + _NONCE_SUFFIX
        if not self.is_master:
            self.write(stream.greeting(own_nonce))
        peer_nonce = stream.parse_greeting_untrusted(
            await self._reader.readexactly(stream.GREETING_SIZE)
        )
        if self.is_master:
            self.write(stream.greeting(own_nonce))
        self.nonces = peer_nonce + own_nonce if self.is_master else own_nonce + peer_nonce

    async def read(self) -> tuple[Header, bytes]:
        """Wait for the next frame, and return its header and its encrypted body.

        There is no timeout, because an idle connection carries no frames. TCP keep-alive detects a
        dead peer.
        """
        # Yield to the event loop, because reading from a full buffer never waits and would starve
        # other tasks. We do not use ``tasks.take_turn`` here. It would allow only one frame each
        # time that all groups have had a turn, and those groups are waiting for the frames.
        await asyncio.sleep(0)
        header = stream.parse_header_untrusted(await self._reader.readexactly(stream.HEADER_SIZE))
        return header, await self._reader.readexactly(header.size)

    def gather(self) -> None:
        """Let the next frames wait in the kernel for a moment, because each wake-up is costly.

        They outlast the death of the master. A takeover sends a message, which ends the wait.
        """
        loop = asyncio.get_running_loop()
        if not self._gathering and loop.time() > self._written_at + REPLY_S:
            self._gathering = loop.call_later(_GATHER_S, self._stop_gathering)
            self._wake_at(_READ_AHEAD)

    def _stop_gathering(self) -> None:
        if self._gathering:
            self._gathering.cancel()
            self._gathering = None
            self._wake_at(1)

    def _wake_at(self, unread_bytes: int) -> None:
        if not self._writer.is_closing():
            sock = self._writer.get_extra_info("socket")
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVLOWAT, unread_bytes)

    def write(self, data: bytes) -> None:
        """Queue bytes for sending. Abort the connection if the peer has fallen too far behind."""
        if self._writer.is_closing():
            return
        self._written_at = asyncio.get_running_loop().time()
        self._stop_gathering()
        self._writer.write(data)
        if self._writer.transport.get_write_buffer_size() > _MAX_UNSENT_BYTES:
            self.abort()

    async def drain(self) -> None:
        """Wait until the send buffer has room for more data.

        This never raises, because the reading task handles a failed connection.
        """
        try:
            async with asyncio.timeout(_TIMEOUT_S):
                await self._writer.drain()
        except OSError:
            self.abort()

    def abort(self) -> None:
        """Close the connection at once, and discard unsent data."""
        self.handshakes.cancel()
        self._writer.transport.abort()


class Channel:
    """The messages of one group on a connection.

    A backup's first message begins the handshake, and the others wait until the master has proved
    that it has the key.
    """

    def __init__(self, connection: PeerConnection, number: int, vhid: int, key: bytes) -> None:
        self.connection = connection
        self.number = number
        self.key = key
        self.is_authenticated = False
        """Whether the other side has proved that it has the key."""
        self.addresses: frozenset[bytes] = frozenset()
        """On a master, the virtual IPs in the backup's last ``SUBSCRIBE``."""
        self.on_refusal: Callable[[], object] = lambda: None
        """Called after ``refuse`` has closed the channel."""
        self._vhid = vhid
        self._has_begun = False
        self._waiting: list[bytes] = []
        self._waiting_bytes = 0

    @property
    def has_waiting_messages(self) -> bool:
        """Whether messages will be sent only after the master's first frame."""
        return bool(self._waiting)

    @cached_property
    def _session(self) -> "Session":
        # The daemon has to start without the library too. See ``load_cryptography``.
        from carp_sidecar.clients.transport import noise

        prologue = stream.prologue(self.connection.nonces, self.number, self._vhid)
        is_backup = not self.connection.is_master
        return noise.Session(noise.derive_psk(self.key), prologue, is_initiator=is_backup)

    def send(self, message: Message) -> None:
        """Encode, encrypt and send a message."""
        self.send_encoded(stream.encode(message))

    def send_encoded(self, plain: bytes) -> None:
        """Encrypt and send a message that ``stream.encode`` has already encoded."""
        if self.is_authenticated:
            self._write(plain)
        elif self._has_begun:
            self._waiting.append(plain)
            self._waiting_bytes += len(plain)
            if self._waiting_bytes > _MAX_UNSENT_BYTES:
                self.connection.abort()
        else:
            self._has_begun = True
            self.connection.handshakes.start(self._begin_handshake(plain))

    async def _begin_handshake(self, plain: bytes) -> None:
        # After a failover, all groups subscribe in one iteration of the event loop.
        await take_handshake_turn()
        self._write(plain)

    def _write(self, plain: bytes) -> None:
        sealed = self._session.seal(plain)
        self.connection.write(stream.encode_frame(self.number, self._vhid, sealed))

    async def send_records(self, kind: Kind, records: Sequence[Record]) -> None:
        """Send any number of records, as fast as the other side reads them."""
        async for batch in in_batches(records, stream.MAX_RECORDS):
            self.send(Message(kind, records=batch))
            await self.connection.drain()

    def accept(self) -> None:
        """Complete the handshake from the master's side. Raises BadStream."""
        self._write(b"")

    def refuse(self) -> None:
        """Close the channel from the master's side. The connection's other channels stay open."""
        self.connection.write(stream.encode_refusal(self.number, self._vhid))
        self.on_refusal()

    def open_untrusted(self, sealed: bytes) -> Message | None:
        """Verify, decrypt and parse the body of a frame, which may be empty. Raises BadStream."""
        plain = self._session.open_untrusted(sealed)
        self.is_authenticated = True
        for waiting in self._waiting:
            self._write(waiting)
        self._waiting.clear()
        return stream.parse_message_untrusted(plain) if plain else None
