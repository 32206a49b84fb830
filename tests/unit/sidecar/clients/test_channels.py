"""The handshake between a backup and a master, over pairs of Unix sockets."""

import asyncio
import socket
from collections import Counter
from types import SimpleNamespace

import pytest
from cryptography.exceptions import UnsupportedAlgorithm

from carp_sidecar.clients import follower, noise, stream
from carp_sidecar.clients.connection import Channel, Connection, load_cryptography
from carp_sidecar.clients.follower import Endpoint, Follower, Subscription
from carp_sidecar.clients.server import _Session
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

    def subscribed(self, channel, peer, rank):
        self.heard.append(Kind.SUBSCRIBE)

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
