"""Fetches the list of TCP clients for a backup, over a connection to the host of its master.

All CARP groups with the same master share one connection, and each has its own *channel* on it, an
encrypted stream of messages. If the backup takes over, it uses the list to make idle clients notice
the failover.
"""

import asyncio
import errno
import os
import socket
from collections.abc import Callable
from typing import NamedTuple

from carp_common.runtime.backoff import Backoff
from carp_sidecar.clients.tasks import Tasks, take_handshake_turn, take_turn
from carp_sidecar.clients.transport.connection import BROKEN, Channel, PeerConnection
from carp_sidecar.clients.transport.stream import BadStream, Kind, Message

_CONNECT_S = 3.0
_PROBE_S = 0.5
"""The duration of a probe, which tests with a TCP connection whether a host is alive."""
_LOCAL_ERRORS = (errno.EMFILE, errno.ENFILE, errno.ENOMEM, errno.ENOBUFS, errno.EADDRNOTAVAIL)
"""A probe that fails with one of these was never sent, so it is no evidence of a silent host."""
_FIRST_PAUSE_S = 0.2
_LONGEST_PAUSE_S = 15.0
"""The longest pause between attempts to connect.

It is long because a master that runs BSD refuses every attempt.
"""


class Endpoint(NamedTuple):
    """Where a master listens."""

    address: str
    port: int
    scope: int = 0
    """The index of the interface, if the address is link-local."""


class Subscription:
    """The request of one group for the list of one master. It is renewed after a reconnect."""

    def __init__(
        self,
        endpoint: Endpoint,
        vhid: int,
        key: bytes,
        request: Message,
        receive: Callable[[Message], None],
    ) -> None:
        self.endpoint = endpoint
        self.vhid = vhid
        self.key = key
        self.request = request
        """The ``SUBSCRIBE`` message."""
        self.receive = receive
        self.is_urgent = True
        """Whether a takeover needs the whole list at once, because it wakes the clients at once."""
        self.channel: Channel | None = None
        self.problem = ""
        """A message that describes the last failure.

        It is empty again once the master sends data.
        """

    def send(self, message: Message) -> None:
        """Send a message to the master. Without a connection, the message is dropped."""
        if self.channel:
            self.channel.send(message)


class Follower:
    """Keeps a connection to each master that a group has subscribed to."""

    def __init__(self) -> None:
        self._masters: dict[Endpoint, _MasterConnection] = {}
        self._tasks = Tasks("the connection to a master")
        self._probes: dict[Endpoint, asyncio.Future[bool]] = {}

    async def probe(self, endpoint: Endpoint) -> bool:
        """Return whether a host is alive, which it shows by accepting or refusing a connection.

        All groups share one attempt.
        """
        if endpoint not in self._probes:
            self._probes[endpoint] = asyncio.get_running_loop().create_future()
            self._tasks.start(self._run_probe(endpoint))
        return await asyncio.shield(self._probes[endpoint])

    async def _run_probe(self, endpoint: Endpoint) -> None:
        """Run one probe.

        It always takes the same time, which paces callers that probe in a loop.
        """
        loop = asyncio.get_running_loop()
        ends_at = loop.time() + _PROBE_S
        try:
            (await _open_socket(endpoint, _PROBE_S)).close()
            is_alive = True
        except OSError as error:
            is_alive = error.errno == errno.ECONNREFUSED or error.errno in _LOCAL_ERRORS
        await asyncio.sleep(ends_at - loop.time())
        self._probes.pop(endpoint).set_result(is_alive)

    def subscribe(self, subscription: Subscription) -> None:
        """Begin a subscription, or try it again if the master has refused it."""
        master = self._masters.get(subscription.endpoint)
        if master is None:
            master = self._masters[subscription.endpoint] = _MasterConnection(subscription.endpoint)
        if master.task is None or master.task.done():
            master.task = self._tasks.create(master.run())
        master.add(subscription)

    def unsubscribe(self, subscription: Subscription) -> None:
        """Cancel a subscription, and close the connection if no other subscription uses it."""
        master = self._masters[subscription.endpoint]
        master.remove(subscription)
        if not master.subscriptions and master.task:
            master.task.cancel()
            del self._masters[subscription.endpoint]

    def close(self) -> None:
        """Close all connections."""
        self._tasks.cancel()


class _MasterConnection:
    """The connection to one master's host, with the subscriptions that share it."""

    def __init__(self, endpoint: Endpoint) -> None:
        self.subscriptions: dict[Subscription, None] = {}
        self.task: asyncio.Task[None] | None = None
        self._endpoint = endpoint
        self._connection: PeerConnection | None = None
        self._by_channel: dict[int, Subscription] = {}
        self._leaving: dict[int, Channel] = {}
        """The channels whose ``UNSUBSCRIBE`` waits for the end of the handshake."""
        self._urgent: set[Subscription] = set()
        self._last_channel = 0
        self._backoff = Backoff(_FIRST_PAUSE_S, _LONGEST_PAUSE_S)

    def add(self, subscription: Subscription) -> None:
        self.subscriptions[subscription] = None
        if subscription.is_urgent:
            self._urgent.add(subscription)
        if subscription.channel or not self._connection:
            return
        self._last_channel += 1
        self._by_channel[self._last_channel] = subscription
        subscription.channel = Channel(
            self._connection, self._last_channel, subscription.vhid, subscription.key
        )
        subscription.send(subscription.request)

    def remove(self, subscription: Subscription) -> None:
        del self.subscriptions[subscription]
        self._urgent.discard(subscription)
        subscription.send(Message(Kind.UNSUBSCRIBE))
        if subscription.channel and subscription.channel.has_waiting_messages:
            self._leaving[subscription.channel.number] = subscription.channel
        self._close_channel(subscription)

    def _close_channel(self, subscription: Subscription) -> None:
        if subscription.channel:
            del self._by_channel[subscription.channel.number]
            subscription.channel = None

    async def run(self) -> None:
        """Connect, receive messages, and reconnect after each failure, until cancelled."""
        while True:
            try:
                await self._follow()
            except BROKEN as error:
                for subscription in self.subscriptions:
                    # A master closes a connection on which it has refused every channel. Keep the
                    # message about the refusal, which is more helpful than "connection closed".
                    if not (subscription.problem and isinstance(error, EOFError)):
                        subscription.problem = _describe(error, self._endpoint)
            await asyncio.sleep(self._backoff.next_s())

    async def _follow(self) -> None:
        connection = await _connect(self._endpoint)
        try:
            async with asyncio.timeout(_CONNECT_S):
                await connection.greet()
            self._connection = connection
            for subscription in list(self.subscriptions):
                await take_turn()
                if subscription in self.subscriptions:
                    self.add(subscription)
            while True:
                header, sealed = await connection.read()
                if self._is_in_handshake(header.channel):
                    await take_handshake_turn()
                if receiver := self._by_channel.get(header.channel):
                    self._receive(receiver, sealed)
                elif (leaving := self._leaving.pop(header.channel, None)) and sealed:
                    leaving.open_untrusted(sealed)
        finally:
            connection.abort()
            self._connection = None
            self._leaving.clear()
            for subscription in self.subscriptions:
                self._close_channel(subscription)

    def _is_in_handshake(self, number: int) -> bool:
        subscription = self._by_channel.get(number)
        channel = subscription.channel if subscription else self._leaving.get(number)
        return channel is not None and not channel.is_authenticated

    def _receive(self, subscription: Subscription, sealed: bytes) -> None:
        assert subscription.channel
        if not sealed:
            subscription.problem = (
                f"{self._endpoint.address} refuses the group: "
                "it has another key or other addresses, or its reset_after is Never"
            )
            self._close_channel(subscription)
        elif message := subscription.channel.open_untrusted(sealed):
            if message.kind is Kind.RECORDS and not self._urgent:
                subscription.channel.connection.gather()
            self._backoff.reset()
            subscription.problem = ""
            subscription.receive(message)


async def _open_socket(endpoint: Endpoint, timeout_s: float) -> socket.socket:
    address, port, scope = endpoint
    is_ipv6 = ":" in address
    destination = (address, port, 0, scope) if is_ipv6 else (address, port)
    sock = socket.socket(socket.AF_INET6 if is_ipv6 else socket.AF_INET, socket.SOCK_STREAM)
    try:
        sock.setblocking(False)
        async with asyncio.timeout(timeout_s):
            await asyncio.get_running_loop().sock_connect(sock, destination)
    except BaseException:
        sock.close()
        raise
    return sock


async def _connect(endpoint: Endpoint) -> PeerConnection:
    sock = await _open_socket(endpoint, _CONNECT_S)
    try:
        return await PeerConnection.over(sock, is_master=False)
    except BaseException:
        sock.close()
        raise


def _describe(error: Exception, endpoint: Endpoint) -> str:
    """Return a message that says why a connection has failed, and what to do."""
    target = f"TCP port {endpoint.port} of {endpoint.address}"
    if isinstance(error, BadStream):
        return f"{target} cannot be used, because {error}"
    if not isinstance(error, OSError) or error.errno in (errno.ECONNRESET, errno.EPIPE):
        return f"{target} has closed the connection"
    if error.errno == errno.ECONNREFUSED:
        causes = (
            "it runs another CARP program, its client list is off, or its firewall refuses the port"
        )
        return f"{target} is closed: {causes}"
    cause = os.strerror(error.errno) if error.errno else "no answer"
    return f"{target} cannot be reached ({cause}); allow it in the firewalls of both hosts"
