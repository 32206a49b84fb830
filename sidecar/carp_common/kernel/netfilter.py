"""Requests to nftables and conntrack. They block while another program's transaction runs, so they are not for an event loop."""

__all__ = ["Netfilter"]

import os
import socket
from collections.abc import Iterator, Sequence

from carp_common.kernel import netlink
from carp_common.kernel.nft_encoding import transaction
from carp_common.kernel.socket_buffers import enlarge_buffers

_NETLINK_NETFILTER = 12
_TIMEOUT_S = 5.0
_READ_BYTES = 32_768  # the kernel puts no more into one part of a dump
_USUAL_BYTES = 65_536


class Netfilter:
    """For one thread. The methods raise OSError."""

    def __init__(self, protocol: int = _NETLINK_NETFILTER) -> None:
        self._protocol = protocol
        self._socket: socket.socket | None = None

    def close(self) -> None:
        """The next request opens another socket."""
        if self._socket is not None:
            self._socket.close()
        self._socket = None

    def commit(self, messages: Sequence[bytes]) -> None:
        """Carry out all these messages of nftables, or none."""
        self.ask(transaction(messages))

    def ask(self, request: bytes) -> list[bytes]:
        """The attributes of each answer to a request with the flag ``ACK``."""
        return list(self.dump(request))

    def finds(self, request: bytes) -> bool:
        """Whether the object exists for which a request with the flag ``ACK`` asks."""
        try:
            self.ask(request)
        except FileNotFoundError:
            return False
        return True

    def dump(self, request: bytes, *, skip: int = 4) -> Iterator[bytes]:
        """Each answer to a request with the flag ``DUMP``. Read them all before the next request.

        In netfilter, the attributes of an answer begin after the four bytes that ``skip`` leaves out.
        """
        try:
            channel = self._send(request)
            while True:
                for message in netlink.messages(channel.recv(_READ_BYTES)):
                    if message.kind not in (netlink.ERROR, netlink.DONE):
                        yield message.body[skip:]
                    elif message.errno:
                        raise OSError(message.errno, os.strerror(message.errno))
                    else:
                        return
        except BaseException:
            self.close()  # or the next request would read the remaining answers to this one
            raise

    def _send(self, request: bytes) -> socket.socket:
        if self._socket is None:
            self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, self._protocol)
            self._socket.settimeout(_TIMEOUT_S)
        if len(request) > _USUAL_BYTES:
            enlarge_buffers(self._socket, send=len(request))
        self._socket.send(request)
        return self._socket
