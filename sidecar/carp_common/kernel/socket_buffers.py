"""Enlarges socket buffers beyond the host's limits (net.core.rmem_max and wmem_max)."""

import contextlib
import socket

# asm-generic/socket.h
_SO_SNDBUFFORCE = 32
_SO_RCVBUFFORCE = 33


def enlarge_buffers(target: socket.socket, *, receive: int = 0, send: int = 0) -> None:
    """Request receive and send buffers of these sizes in bytes. 0 leaves a buffer unchanged.

    Exceeding the host's limit needs NET_ADMIN on the host. In a rootless container, which lacks
    that capability, the buffer is silently capped.
    """
    for size, limited, forced in (
        (receive, socket.SO_RCVBUF, _SO_RCVBUFFORCE),
        (send, socket.SO_SNDBUF, _SO_SNDBUFFORCE),
    ):
        if size:
            target.setsockopt(socket.SOL_SOCKET, limited, size)
            with contextlib.suppress(PermissionError):
                target.setsockopt(socket.SOL_SOCKET, forced, size)
