"""The kinds of sockets that a sidecar needs for its elections, in memory. Filters and other options are ignored."""

import errno
import os
import socket
import struct
from collections import deque
from ipaddress import ip_address

from carp_common.kernel.frames import HOP_LIMIT, PROTOCOL_CARP, ipv4_frame, mac_to_bytes

BROADCAST = "255.255.255.255"
FIRST_CLIENT_PORT = 32768


def failure(number):
    return OSError(number, os.strerror(number))


def open_socket(loop, family, kind, protocol=0):
    kind &= ~(socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)
    if family == socket.AF_PACKET:
        return PacketSocket(loop, family) if kind == socket.SOCK_RAW else LoopbackSocket(loop, family)
    if family in (socket.AF_INET, socket.AF_INET6) and kind == socket.SOCK_DGRAM:
        return UdpSocket(loop, family)
    if kind == socket.SOCK_RAW and protocol == PROTOCOL_CARP:
        return CarpSocket(loop, family)
    raise failure(errno.EPROTONOSUPPORT)


class Socket:
    """A socket of the process with this event loop.

    What it receives waits in a queue, also while the process is frozen.
    """

    def __init__(self, loop, family):
        self.loop = loop
        self.family = family
        self.kernel = loop.kernel
        self.kernel.sockets.append(self)
        self._queue = deque()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    @property
    def is_readable(self):
        return bool(self._queue)

    def fileno(self):
        return 0 if self in self.kernel.sockets else -1

    def setsockopt(self, *_):
        pass

    def offer_frame(self, index, frame):
        pass

    def close(self):
        if self in self.kernel.sockets:
            self.kernel.sockets.remove(self)

    def put(self, item):
        self._queue.append(item)
        self.loop.wake()

    def take(self):
        if not self._queue:
            raise failure(errno.EAGAIN)
        item = self._queue.popleft()
        if isinstance(item, OSError):
            raise item
        return item

    def find_way(self, address):
        """Return the index of the NIC that reaches ``address``, our source address, and the ports that have it."""
        version = ip_address(address).version
        for index, port in self.kernel.ports.items():
            sources = [own.address for own in self.kernel.links.host_addresses(index) if own.family == version]
            others = [other for other in port.segment.ports if address == BROADCAST or other.receiver.find(address)]
            if sources and others and self.kernel.nic_at(port):
                return index, sources[0], others
        return 0, "", []


class PacketSocket(Socket):
    """Sends and receives whole frames on one NIC."""

    index = None

    def bind(self, place):
        link = self.kernel.links.named(place[0])
        if link is None:
            raise failure(errno.ENODEV)
        self.index = link.index

    def getsockname(self):
        link = self.kernel.links.get(self.index)
        return link.name, 0, 0, 0, mac_to_bytes(link.mac)

    def offer_frame(self, index, frame):
        if index == self.index:
            self.put(frame)

    def recv(self, size):
        return self.take()[:size]

    def send(self, frame):
        self.loop.before_send(frame)
        link = self.kernel.links.get(self.index)
        if link is None or not link.up:
            raise failure(errno.ENETDOWN if link else errno.ENXIO)
        self.kernel.send(self.index, frame)


class LoopbackSocket(Socket):
    """Sends the packets that renew the leases of the fence."""

    def sendmsg(self, parts, ancillary, _flags, _place):
        ((_, _, mark),) = ancillary
        self.kernel.nftables.renew(struct.unpack("=I", mark)[0], int.from_bytes(parts[0][-4:]))


class CarpSocket(Socket):
    """Sends unicast adverts."""

    def sendmsg(self, parts, _ancillary, _flags, place):
        index, source, others = self.find_way(place[0])
        for other in others:
            macs = mac_to_bytes(other.mac), mac_to_bytes(self.kernel.links.get(index).mac)
            if self.family == socket.AF_INET:
                frame = ipv4_frame(macs, source, place[0], PROTOCOL_CARP, parts[0])
            else:
                ends = ip_address(source).packed, ip_address(place[0]).packed
                frame = (
                    struct.pack(
                        "!6s6sHIHBB16s16s", *macs, 0x86DD, 6 << 28, len(parts[0]), PROTOCOL_CARP, HOP_LIMIT, *ends
                    )
                    + parts[0]
                )
            self.kernel.send(index, frame)


class UdpSocket(Socket):
    """Sends and receives datagrams.

    A datagram to a closed port causes an ICMP error, which a connected socket reports.
    """

    type = socket.SOCK_DGRAM

    port = 0
    peer = None

    def bind(self, place):
        if self._bound_to(self.kernel, place[1]):
            raise failure(errno.EADDRINUSE)
        self.port = place[1]

    def connect(self, place):
        self.port = next(port for port in range(FIRST_CLIENT_PORT, 1 << 16) if not self._bound_to(self.kernel, port))
        self.peer = place

    def recv(self, size):
        return self.take()[0][:size]

    def recvmsg(self, size, _ancillary_size):
        data, sender = self.take()
        return data[:size], [], 0, sender

    def send(self, data):
        self.sendmsg([data], [], 0, self.peer)

    def sendmsg(self, parts, _ancillary, _flags, place):
        index, source, others = self.find_way(place[0])
        for other in others:
            own = self.kernel.ports[index]
            own.segment.carry(own, other, self._arrive, own, other, place[1], (parts[0], (source, self.port)))

    def _bound_to(self, kernel, port):
        return next(
            (
                one
                for one in kernel.sockets
                if isinstance(one, UdpSocket) and (one.family, one.port) == (self.family, port)
            ),
            None,
        )

    def _arrive(self, sender, receiver, port, datagram):
        kernel = receiver.receiver
        if not kernel.nic_at(receiver) or kernel.drops_udp:
            return
        if listener := self._bound_to(kernel, port):
            listener.put(datagram)
        elif self.peer:
            sender.segment.carry(receiver, sender, self.put, failure(errno.ECONNREFUSED))
