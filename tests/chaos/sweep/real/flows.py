"""Runs both ends of the UDP flows of a cell. Both ends keep sending, as in a call or a tunnel."""

import contextlib
import socket
import time

from lab.traffic.connections import Repeating

_IP_FREEBIND = 15
_SILENT_S = 2.0


def _socket(namespace, address):
    end = namespace.socket(socket.AF_INET6 if ":" in address else socket.AF_INET, socket.SOCK_DGRAM)
    end.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    end.setsockopt(socket.IPPROTO_IP, _IP_FREEBIND, 1)
    end.setblocking(False)
    return end


class Flows(Repeating):
    """The clients and servers, until the ``with`` block ends. Each datagram has the number of its flow."""

    _every_s = 0.1

    def __init__(self):
        self._listeners = {}
        """The namespace of each socket that waits for new flows."""
        self._numbers = {}
        """The number of the flow of each connected socket."""
        self._clients = []
        self._heard_s = {}
        self._refused = set()

    def serve(self, namespace, address, port):
        """Start a server at one address, which the host need not have."""
        listener = _socket(namespace, address)
        listener.bind((address, port))
        self._listeners[listener] = namespace

    def connect(self, namespace, address, port):
        """Begin a flow."""
        client = _socket(namespace, address)
        client.connect((address, port))
        self._clients.append(client)
        self._numbers[client] = bytes([len(self._clients)])

    def broken(self):
        """Return the number of flows that were refused at either end, or whose client hears nothing now."""
        since_s = time.monotonic() - _SILENT_S
        return sum(self._numbers[one] in self._refused or self._heard_s.get(one, 0) < since_s for one in self._clients)

    def _step(self):
        # The servers send first. That is the harder case for a new gateway, which has no NAT entry yet.
        for end, number in reversed(list(self._numbers.items())):
            self._exchange(end, number)
        for listener, namespace in list(self._listeners.items()):
            self._accept(listener, namespace)

    def _exchange(self, end, number):
        # A host that lacks its address or its route cannot send. That is only a lost datagram.
        with contextlib.suppress(OSError):
            try:
                end.send(number)
                while end.recv(1):
                    self._heard_s[end] = time.monotonic()
            except ConnectionRefusedError:
                self._refused.add(number)

    def _accept(self, listener, namespace):
        numbers = {}
        with contextlib.suppress(BlockingIOError):
            while True:
                number, peer = listener.recvfrom(1)
                numbers[peer] = number
        for peer, number in numbers.items():
            with contextlib.suppress(OSError), _socket(namespace, peer[0]) as server:
                server.bind(listener.getsockname())
                server.connect(peer)
                self._numbers[server.dup()] = number

    def _close(self):
        for end in (*self._listeners, *self._numbers):
            end.close()
