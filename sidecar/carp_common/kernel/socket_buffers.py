"""Buffers of sockets beyond the limit of the host, which Python does not offer."""

__all__ = ["enlarge_buffers"]

import contextlib
import socket

# asm-generic/socket.h
_SO_SNDBUFFORCE = 32
_SO_RCVBUFFORCE = 33


def enlarge_buffers(target: socket.socket, *, receive: int = 0, send: int = 0) -> None:
    """Ask for buffers of these sizes, in bytes. In rootless containers, which lack NET_ADMIN on the host, a limit of the host applies."""
    for size, limited, forced in (
        (receive, socket.SO_RCVBUF, _SO_RCVBUFFORCE),
        (send, socket.SO_SNDBUF, _SO_SNDBUFFORCE),
    ):
        if size:
            target.setsockopt(socket.SOL_SOCKET, limited, size)
            with contextlib.suppress(PermissionError):
                target.setsockopt(socket.SOL_SOCKET, forced, size)
