"""A server that tells each client its source address, and clients that count what happens to their connections."""

import contextlib
import selectors
import socket
import time
from collections import Counter, defaultdict
from typing import NamedTuple

from lab.traffic.connections import TIMEOUT_S, NewConnections, OpenConnections, Repeating, new_socket, open_connection

OPEN = 5
NEW_PER_S = 10


class Visit(NamedTuple):
    at: float
    source: str


class _Server(Repeating):
    """One thread serves all connections, because starting a thread for each takes too long on a busy machine."""

    _every_s = 0

    def __init__(self, listener):
        self.visits = defaultdict(list)
        self._listener = listener
        listener.setblocking(False)
        self._selector = selectors.DefaultSelector()
        self._selector.register(listener, selectors.EVENT_READ)

    def _step(self):
        for key, _ in self._selector.select(0.1):
            if key.fileobj is self._listener:
                self._accept_all()
            elif not self._answer(key.fileobj, key.data):
                self._selector.unregister(key.fileobj)
                key.fileobj.close()

    def _accept_all(self):
        with contextlib.suppress(BlockingIOError):
            while True:
                connection, peer = self._listener.accept()
                self._selector.register(connection, selectors.EVENT_READ, peer[0].removeprefix("::ffff:"))

    def _answer(self, connection, source):
        with contextlib.suppress(OSError):
            if data := connection.recv(4096):
                self.visits[data.decode().strip()].append(Visit(time.monotonic(), source))
                return connection.send(source.encode())
        return 0

    def _close(self):
        for key in self._selector.get_map().values():
            key.fileobj.close()
        self._selector.close()


@contextlib.contextmanager
def source_server(namespace):
    """Serve port 80. Yields the visits, by the text that the client has sent."""
    ipv6 = {"family": socket.AF_INET6, "dualstack_ipv6": True} if socket.has_dualstack_ipv6() else {}
    with _Server(namespace.call(lambda: socket.create_server(("", 80), backlog=1024, **ipv6))) as server:
        yield server.visits


def source_of(namespace, server):
    """The address from which a new connection arrives, or "" if it fails."""
    with contextlib.suppress(OSError), new_socket(namespace, server, TIMEOUT_S) as connection:
        connection.connect((server, 80))
        connection.sendall(b"?")
        return connection.recv(4096).decode()
    return ""


class Caller(NamedTuple):
    """A client. If ``source`` is given, the server should see that address."""

    namespace: object
    server: str
    source: str = ""


class _New(NewConnections):
    _every_s = 1 / NEW_PER_S


class _Open(OpenConnections):
    _every_s = 1 / NEW_PER_S
    pause_s = 0.0

    def _step(self):
        began = time.monotonic()
        super()._step()
        self.pause_s = max(self.pause_s, time.monotonic() - began)


@contextlib.contextmanager
def counting(callers):
    """Each caller uses open connections and makes new ones. The dict has the counts after the block.

    A caller that does not reach the server from its source at the start has no open connections.
    """
    counts = {}
    with contextlib.ExitStack() as stack:
        kept = stack.enter_context(_Open(None))
        working = [one for one in callers if not one.source or source_of(one.namespace, one.server) == one.source]
        for caller in working * OPEN:
            kept.add(open_connection(caller.namespace, caller.server)[0])
        new = {caller: stack.enter_context(_New(caller.namespace, caller.server)) for caller in callers}
        yield counts
        counts |= {"open": kept.count, "lost": len(kept.lost()), "pause s": round(kept.pause_s, 2)}
    outcomes = Counter(_outcome(caller, call) for caller in callers for call in new[caller].calls)
    counts |= {"new": outcomes.total()} | {name: outcomes[name] for name in ("failed", "wrong source", "late")}


def _outcome(caller, call):
    if not call.answered:
        return "failed"
    if caller.source not in ("", call.answer):
        return "wrong source"
    return "late" if call.took_s > 1 else "good"
