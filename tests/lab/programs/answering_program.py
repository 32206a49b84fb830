"""A small server on port 80 that answers whatever it receives with the name of its host.

It has one thread and starts quickly, so many labs can run it side by side, and a hook can start it.
"""

import contextlib
import selectors
import signal
import socket
import sys
import time

TICK = b"."
"""What the server sends unasked with the argument ``--ticks``. It is no answer."""
TICK_S = 0.1
LIFETIME_S = 900
"""A server that a hook has started is no child of the lab, and must not outlive a killed test for long."""


def _answer(selector, connection, name):
    with contextlib.suppress(OSError):
        if connection.recv(4096):
            connection.send(name)
            return
    selector.unregister(connection)
    connection.close()


def serve(sends_ticks):
    name = socket.gethostname().encode()
    listener = socket.create_server(("", 80), family=socket.AF_INET6, backlog=1024, dualstack_ipv6=True)
    selector = selectors.DefaultSelector()
    selector.register(listener, selectors.EVENT_READ)
    tick_at = 0.0
    while True:
        for key, _ in selector.select(max(0.0, tick_at - time.monotonic()) if sends_ticks else None):
            if key.fileobj is listener:
                selector.register(listener.accept()[0], selectors.EVENT_READ, "client")
            else:
                _answer(selector, key.fileobj, name)
        if sends_ticks and time.monotonic() >= tick_at:
            tick_at = time.monotonic() + TICK_S
            for connection in [key.fileobj for key in selector.get_map().values() if key.data]:
                with contextlib.suppress(OSError):  # The next read finds the connection closed.
                    connection.send(TICK)


if __name__ == "__main__":
    signal.alarm(LIFETIME_S)
    serve("--ticks" in sys.argv)
