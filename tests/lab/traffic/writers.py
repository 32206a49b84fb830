"""A client that keeps writing numbers to PostgreSQL, MariaDB or Redis, and records what the server has confirmed.

It speaks just enough of each protocol for that, because starting a program for each write would hide a broken
connection.
"""

import itertools
import socket
import struct
import threading
import time
from typing import NamedTuple

from lab.hosts.namespace import wait_until

REDIS_PASSWORD = "password-of-the-lab"
PAUSE_S = 0.05
CONNECT_S = 0.5
ANSWER_S = 3
_numbers = itertools.count()


class Session:
    """One connection. Its methods raise OSError if the connection breaks or the server refuses a request."""

    PORT = 0

    def __init__(self, stream):
        self._stream = stream

    def _send(self, data):
        self._stream.write(data)
        self._stream.flush()

    def _read(self, size):
        if len(data := self._stream.read(size)) < size:
            raise ConnectionResetError("the server has closed the connection")
        return data


class PostgreSQL(Session):
    PORT = 5432

    def log_in(self):
        self._request(b"", struct.pack("!HH", 3, 0) + b"user\0postgres\0\0")

    def write(self, number):
        self._request(b"Q", b"INSERT INTO numbers VALUES (%d)\0" % number)

    def _request(self, kind, body):
        self._send(kind + struct.pack("!I", len(body) + 4) + body)
        while kind != b"Z":
            kind, size = struct.unpack("!cI", self._read(5))
            body = self._read(size - 4)
            if kind == b"E":
                raise OSError(body)


class MariaDB(Session):
    PORT = 3306
    _PROTOCOL_41_AND_SECURE_CONNECTION = 0x8200

    def log_in(self):
        self._receive()
        self._request(1, struct.pack("<IIB23x", self._PROTOCOL_41_AND_SECURE_CONNECTION, 2**20, 8) + b"writer\0\0")

    def write(self, number):
        self._request(0, b"\3INSERT INTO lab.numbers VALUES (%d)" % number)

    def _request(self, sequence, body):
        self._send(struct.pack("<I", sequence << 24 | len(body)) + body)
        if (reply := self._receive())[0] != 0:
            raise OSError(reply)

    def _receive(self):
        return self._read(int.from_bytes(self._read(4)[:3], "little"))


class Redis(Session):
    PORT = 6379

    def log_in(self):
        self._request(f"AUTH {REDIS_PASSWORD}")

    def write(self, number):
        self._request(f"SADD numbers {number}")

    def _request(self, command):
        self._send(f"{command}\r\n".encode())
        if not (reply := self._stream.readline()).startswith((b"+", b":")):
            raise OSError(reply)


class Write(NamedTuple):
    number: int
    began: float
    confirmed: float


class Writer:
    """Writes over one connection while the ``with`` block runs, and reconnects after any error."""

    def __init__(self, host, session_class, address):
        self.writes = []
        self.errors = []
        self._session_class = session_class
        self._address = address
        self._stop = threading.Event()
        self._thread = threading.Thread(target=host.namespace.call, args=(self._run,))

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._stop.set()
        self._thread.join()

    def wait_served(self, count=20):
        """Wait until the server has confirmed ``count`` more writes."""
        wanted = len(self.writes) + count
        wait_until(lambda: len(self.writes) >= wanted, 60, f"{self._address} confirms writes")

    def longest_gap_s(self, since):
        """Return the longest time between two confirmations, of which the second came after ``since``."""
        pairs = itertools.pairwise([write.confirmed for write in self.writes])
        return max(later - earlier for earlier, later in pairs if later > since)

    def _run(self):
        while not self._stop.wait(PAUSE_S):
            try:
                self._use_one_connection()
            except OSError as error:
                self.errors.append(error)

    def _use_one_connection(self):
        target = (self._address, self._session_class.PORT)
        with socket.create_connection(target, CONNECT_S) as connection, connection.makefile("rwb") as stream:
            connection.settimeout(ANSWER_S)
            session = self._session_class(stream)
            session.log_in()
            while not self._stop.wait(PAUSE_S):
                number, began = next(_numbers), time.monotonic()
                session.write(number)
                self.writes.append(Write(number, began, time.monotonic()))
