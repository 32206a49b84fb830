"""Holds many idle connections: ``crowd_program.py ADDRESS PORT COUNT``.

It prints a line when all are open, and when all are reset.
"""

import resource
import select
import socket
import struct
import sys
import time

if __name__ == "__main__":
    address, port, count = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
    _, most = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (most, most))
    connections = []
    ended = select.epoll()
    for _ in range(count):
        connections.append(connection := socket.socket())
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
        connection.connect((address, port))
        ended.register(connection, select.EPOLLIN | select.EPOLLONESHOT)
    print(flush=True)
    while count:
        time.sleep(0.02)
        count -= len(ended.poll(maxevents=count))
    print(time.monotonic(), flush=True)
