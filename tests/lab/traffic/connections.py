"""Clients that count what users notice: open connections that break, and new ones that fail.

They speak with ``lab.traffic.web_server``, or with any server that answers whatever it receives.
"""

import contextlib
import socket
import struct
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from lab.hosts.namespace import wait_until

EVERY_S = 0.05
TIMEOUT_S = 2.5
"""Of a new connection. TCP repeats a lost SYN after 1 s."""
SILENCE_S = 15.0
"""An open connection without an answer for so long is lost."""
GOODBYE = b"bye"
"""The last answer of a server that finishes a connection. That is no loss."""
_BYTES_IN_TCP_INFO = struct.Struct("=120xQQ")
"""Those that the other end has acknowledged, and those that were received."""


def new_socket(namespace, address, timeout_s, kind=socket.SOCK_STREAM):
    connection = namespace.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, kind)
    connection.settimeout(timeout_s)
    return connection


def _receive(connection):
    if not (answer := connection.recv(4096)):
        raise ConnectionAbortedError
    return answer


def _request(connection, address, path="/open", port=80):
    """Returns the first answer, which is the name of the node."""
    connection.connect((address, port))
    connection.sendall(f"GET {path} HTTP/1.0\r\n\r\n".encode())
    return _receive(connection).rstrip(b"\0").decode()


def open_connection(namespace, address, path="/open"):
    """Returns the connection, and the node that has answered."""
    with new_socket(namespace, address, SILENCE_S) as connection:
        node = _request(connection, address, path)
        return connection.dup(), node


def download(namespace, address, source, size):
    """Whether so many bytes arrive without a long pause."""
    with new_socket(namespace, address, 2 * TIMEOUT_S) as connection:
        connection.bind((source, 0))
        with contextlib.suppress(OSError):
            _request(connection, address, "/download")
            while size > 0:
                size -= len(_receive(connection))
        return size <= 0


class Repeating:
    """Calls ``_step`` in a thread, 20 times a second, until the ``with`` block ends."""

    _every_s = EVERY_S

    def __enter__(self):
        self._steps = 0
        self._stop = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._stop.set()
        self._thread.join()
        self._close()

    def _run(self):
        due = time.monotonic()
        while not self._stop.wait(due - time.monotonic()):
            due = max(due + self._every_s, time.monotonic())
            self._step()
            self._steps += 1


class OpenConnections(Repeating):
    """Each connection sends a byte and waits for the answer, again and again."""

    def __init__(self, namespace):
        self._namespace = namespace
        self._open = []
        self._errors = []
        self.count = self.finished = 0

    def open(self, address, count):
        for _ in range(count):
            self.add(open_connection(self._namespace, address)[0])

    def add(self, connection):
        self._open.append(connection)
        self.count += 1

    def lost(self):
        """After each connection was used once more: the type of the error of each that has broken."""
        enough = self._steps + 2
        wait_until(lambda: self._steps >= enough, 3 * SILENCE_S, "every connection was used")
        return list(self._errors)

    def _step(self):
        asked = list(self._open)
        for connection in asked:
            with self._counting(connection):
                connection.sendall(b"?")
        deadline = time.monotonic() + SILENCE_S
        for connection in filter(self._open.__contains__, asked):
            with self._counting(connection):
                connection.settimeout(max(deadline - time.monotonic(), 0.001))
                if _receive(connection) == GOODBYE:
                    self.finished += 1
                    self._end(connection)

    @contextlib.contextmanager
    def _counting(self, connection):
        try:
            yield
        except OSError as error:
            self._errors.append(type(error))
            self._end(connection)

    def _end(self, connection):
        self._open.remove(connection)
        connection.close()

    def _close(self):
        for connection in self._open:
            connection.close()


class Call(NamedTuple):
    began: float
    took_s: float
    answer: str | None

    @property
    def answered(self):
        return self.answer is not None


class NewConnections(Repeating):
    """Each connection makes one request, and none waits for another. ``calls`` is complete after the ``with`` block."""

    _kind = socket.SOCK_STREAM

    def __init__(self, namespace, address, source="", port=80):
        self.calls = []
        self._namespace, self._address, self._source, self._port = namespace, address, source, port
        self._pool = ThreadPoolExecutor(round(2 * TIMEOUT_S / EVERY_S))
        self._begun = []

    def _step(self):
        self._begun.append(self._pool.submit(self._call))

    def _call(self):
        with new_socket(self._namespace, self._address, TIMEOUT_S, self._kind) as connection:
            connection.bind((self._source, 0))
            began, answer = time.monotonic(), None
            with contextlib.suppress(OSError):
                answer = _request(connection, self._address, port=self._port)
            return Call(began, time.monotonic() - began, answer)

    def _close(self):
        self._pool.shutdown()
        self.calls = [future.result() for future in self._begun]


class NewFlows(NewConnections):
    """Each sends one datagram from a new port, and does not repeat it."""

    _kind = socket.SOCK_DGRAM


class OpenFlows(Repeating):
    """Each UDP flow keeps its port, and sends on without an answer. ``pauses_s`` has the longest silence of each."""

    def __init__(self, namespace, address, count):
        self._answered = {new_socket(namespace, address, 0, socket.SOCK_DGRAM): time.monotonic() for _ in range(count)}
        self.pauses_s = dict.fromkeys(self._answered, 0.0)
        for flow in self._answered:
            flow.connect((address, 80))

    def silent(self):
        """How many flows have had no answer for a second."""
        return sum(time.monotonic() - at > 1 for at in self._answered.values())

    def _step(self):
        for flow, answered in self._answered.items():
            self.pauses_s[flow] = max(self.pauses_s[flow], time.monotonic() - answered)
            with contextlib.suppress(OSError):
                flow.send(b"?")
                while flow.recv(4096):
                    self._answered[flow] = time.monotonic()

    def _close(self):
        for flow in self._answered:
            flow.close()


class Transfers(Repeating):
    """Connections at full speed. ``path`` is /download or /upload, and ``nodes`` are those that answer."""

    def __init__(self, namespace, address, path, count):
        self._open, nodes = zip(*(open_connection(namespace, address, path) for _ in range(count)), strict=True)
        self._is_upload = path == "/upload"
        self.nodes = set(nodes)
        for connection in self._open:
            connection.setblocking(False)
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, b"reno")  # as lab.traffic.web_server does

    def carried(self):
        """The bytes that have arrived so far."""
        infos = (
            connection.getsockopt(socket.IPPROTO_TCP, socket.TCP_INFO, _BYTES_IN_TCP_INFO.size)
            for connection in self._open
        )
        return sum(sum(_BYTES_IN_TCP_INFO.unpack(info)) for info in infos)

    def _step(self):
        for connection in self._open:
            with contextlib.suppress(OSError):
                while connection.send(bytes(65536)) if self._is_upload else connection.recv(65536):
                    pass

    def _close(self):
        for connection in self._open:
            # discards what is not sent yet
            connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            connection.close()
