"""The handshake between a backup and a master, over pairs of Unix sockets and over TCP."""

import asyncio
import contextlib
import socket
from collections import Counter
from types import SimpleNamespace

import pytest
from cryptography.exceptions import UnsupportedAlgorithm

from carp_sidecar.clients import follower, noise, stream
from carp_sidecar.clients.connection import Channel, Connection, load_cryptography
from carp_sidecar.clients.follower import Endpoint, Follower, Subscription
from carp_sidecar.clients.server import Server, _Session
from carp_sidecar.clients.stream import Kind, Message
from fuzz.clients import RECORDS

KEY = b"key"
REQUEST = Message(Kind.SUBSCRIBE, rank=bytes(11), addresses=frozenset({bytes(4)}))
HELD = Message(Kind.HELD, RECORDS)


class Group:
    """A master's group that records what it hears, and sends nothing."""

    addresses = REQUEST.addresses
    keys = (b"another key", KEY)

    def __init__(self):
        self.heard = []
        self.peers = []

    def subscribed(self, channel, peer, rank):
        self.heard.append(Kind.SUBSCRIBE)
        self.peers.append(peer)

    def from_backup(self, channel, message):
        self.heard.append(message.kind)


async def until(condition):
    async with asyncio.timeout(60):
        while not condition():  # noqa: ASYNC110
            await asyncio.sleep(0)


@pytest.fixture
async def ends():
    one, other = socket.socketpair()
    backup = Connection(*await asyncio.open_connection(sock=one), is_master=False)
    master = Connection(*await asyncio.open_connection(sock=other), is_master=True)
    yield SimpleNamespace(backup=backup, master=master)
    backup.abort()
    master.abort()
    await asyncio.sleep(0)


@pytest.fixture
async def link(ends, monkeypatch):
    """A follower that is connected to a master."""
    group = Group()
    backup = Follower()

    async def connect(endpoint):
        return ends.backup

    async def serve():
        await ends.master.greet()
        session = _Session(ends.master, "backup", lambda _: [group])
        while True:
            await session.receive()

    def subscribe(vhid):
        subscription = Subscription(Endpoint("master", 1), vhid, KEY, REQUEST, print)
        backup.subscribe(subscription)
        return subscription

    monkeypatch.setattr(follower, "_connect", connect)
    serving = asyncio.create_task(serve())
    first = subscribe(1)
    await until(lambda: first.channel and first.channel.is_authenticated)
    group.heard.clear()
    yield SimpleNamespace(subscribe=subscribe, unsubscribe=backup.unsubscribe, heard=group.heard)
    serving.cancel()
    backup.close()


async def test_messages_of_a_backup_that_leaves_during_the_handshake_arrive_in_order(link):
    subscription = link.subscribe(2)
    subscription.send(HELD)
    link.unsubscribe(subscription)
    await until(lambda: len(link.heard) == 3)
    assert link.heard == [Kind.SUBSCRIBE, Kind.HELD, Kind.UNSUBSCRIBE]


async def test_the_handshakes_of_255_groups_take_one_step_in_each_iteration_of_the_loop(link, monkeypatch):
    iteration = 0
    steps = Counter()

    def counted(method):
        def call(session, data):
            steps[iteration] += method.__name__ == "seal" or session._is_initiator
            return method(session, data)

        return call

    def are_open():
        nonlocal iteration
        iteration += 1
        return all(one.channel.is_authenticated for one in subscriptions)

    for name in ("seal", "open_untrusted"):
        monkeypatch.setattr(noise.Session, name, counted(getattr(noise.Session, name)))
    subscriptions = [link.subscribe(vhid) for vhid in range(1, 256)]
    assert not steps
    await until(are_open)
    assert list(steps.values()) == [1] * 3 * 255


@pytest.mark.parametrize("side, other", [("backup", "master"), ("master", "backup")])
async def test_a_greeting_of_0_4_0_is_refused(ends, side, other):
    getattr(ends, other).write(stream.greeting(bytes(16)))
    with pytest.raises(stream.BadStream, match="upgrade that host"):
        await getattr(ends, side).greet()


def test_an_algorithm_that_the_library_refuses_is_reported(monkeypatch):
    def refuse(key):
        raise UnsupportedAlgorithm("not in this OpenSSL")

    assert load_cryptography() == ""
    monkeypatch.setattr(noise, "ChaCha20Poly1305", refuse)
    assert "not in this OpenSSL" in load_cryptography()


async def test_a_recorded_frame_does_not_open_its_channel_again(ends, monkeypatch):
    await asyncio.gather(ends.backup.greet(), ends.master.greet())
    frames = []
    write = ends.backup.write
    monkeypatch.setattr(ends.backup, "write", lambda data: frames.append(data) or write(data))
    group = Group()
    session = _Session(ends.master, "backup", lambda _: [group])
    Channel(ends.backup, 1, 1, KEY).send(REQUEST)
    await session.receive()
    channel, _ = session.channels[1]
    channel.refuse()
    write(frames[0])
    await session.receive()
    assert (group.heard, session.channels) == ([Kind.SUBSCRIBE], {})


@pytest.fixture
async def listening():
    """A server with one group. ``connect`` returns a socket that is connected to it."""
    group = Group()
    server = Server(lambda _: [group])
    while True:
        with socket.create_server(("127.0.0.1", 0)) as free:
            port = free.getsockname()[1]
        server.listen(port)
        if not server.is_port_taken:
            break
    with contextlib.ExitStack() as sockets:
        yield SimpleNamespace(
            group=group, connect=lambda: sockets.enter_context(socket.create_connection(("127.0.0.1", port)))
        )
        server.close()
        await until(lambda: len(asyncio.all_tasks()) == 1)


@contextlib.asynccontextmanager
async def subscriber(connected, group):
    connection = await Connection.over(connected, is_master=False)
    try:
        await connection.greet()
        count = len(group.peers)
        Channel(connection, 1, 1, KEY).send(REQUEST)
        await until(lambda: len(group.peers) > count)
        yield
    finally:
        connection.abort()
        await asyncio.sleep(0)


async def test_a_backup_is_known_by_its_ipv4_address_and_unsubscribed_when_its_connection_ends(listening):
    async with subscriber(listening.connect(), listening.group):
        assert listening.group.peers == ["127.0.0.1"]
    await until(lambda: len(asyncio.all_tasks()) <= 2)
    assert listening.group.heard == [Kind.SUBSCRIBE, Kind.UNSUBSCRIBE]


async def test_the_kernel_probes_an_idle_connection_before_it_gives_the_peer_up(listening):
    connected = listening.connect()
    async with subscriber(connected, listening.group):
        idle_s = connected.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE)
        limit_ms = connected.getsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT)
        assert connected.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
        assert idle_s < limit_ms / 1000


async def test_too_many_strangers_displace_the_oldest_strangers_but_no_backup(listening):
    async with subscriber(listening.connect(), listening.group):
        strangers = [listening.connect() for _ in range(20)]
        async with subscriber(listening.connect(), listening.group):
            assert listening.group.heard == [Kind.SUBSCRIBE] * 2
            for stranger in strangers[:3]:
                stranger.settimeout(1)
                assert stranger.recv(1) == b""
