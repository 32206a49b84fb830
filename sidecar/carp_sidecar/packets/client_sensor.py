"""Notices whether packets of clients arrive on an interface, which shows that it is not cut off.

A packet socket with the smallest possible buffer receives the packets for the virtual IPs and
virtual MACs, and on a gateway those that it has to forward. The socket is never read. The kernel
drops all but the first packets, and counts them. So heavy traffic costs the daemon no more than a
single client.

The NIC's own counters would not do, because a blocked switch port still sends spanning tree frames,
and hosts that are cut off together still talk to each other.
"""

import logging
import socket
import struct
from collections.abc import Callable, Collection, Sequence

from carp_sidecar.kernel.socket_options import attach, client_filter
from carp_sidecar.packets.sockets import PacketSockets, close_in_background, open_sampler

_log = logging.getLogger(__name__)

_SOL_PACKET = 263
_PACKET_STATISTICS = 6
_STATISTICS = struct.Struct("=I4x")
"""The number of packets since the last query, including dropped ones, in struct tpacket_stats."""


class ClientSensor:
    """Samples the client packets of one interface, from the first call of ``count`` on.

    ``targets`` returns the VHIDs and the addresses of the groups on the interface.
    """

    def __init__(
        self,
        sockets: PacketSockets,
        targets: Callable[[], tuple[Collection[int], Sequence[str]]],
        *,
        with_pings: bool = True,
    ) -> None:
        self._sockets = sockets
        self._targets = targets
        self._with_pings = with_pings
        self._own: Sequence[str] | None = None
        self._socket: socket.socket | None = None
        self._is_outdated = True
        self._has_failed = False
        self._count = 0

    def targets_changed(self) -> None:
        """Let the next ``count`` replace the filter, once for all groups of a reload."""
        self._is_outdated = True

    def count_forwarded(self, own: Sequence[str] | None) -> None:
        """Also count the packets that are not for the interface's ``own`` addresses.

        None switches that off.
        """
        self._own = own
        self.targets_changed()

    def count(self) -> int:
        """Return a number that has grown if a client packet has arrived since an earlier call."""
        if self._is_outdated:
            self._is_outdated = False
            self._listen()
        if self._socket:
            statistics = self._socket.getsockopt(_SOL_PACKET, _PACKET_STATISTICS, _STATISTICS.size)
            (packets,) = _STATISTICS.unpack(statistics)
            self._count += packets
        return self._count

    def _listen(self) -> None:
        vhids, addresses = self._targets()
        vhids = vhids if self._sockets.mac else ()
        program = client_filter(vhids, addresses, with_pings=self._with_pings, own=self._own)
        name = self._sockets.name
        condition = {"fields": {"condition": f"client-sensor-{name}"}}
        try:
            if self._socket:
                attach(self._socket, program)
            else:
                self._socket = open_sampler(self._sockets.index, program)
        except OSError as error:
            _log.warning(
                "%s: the packets of clients cannot be observed (%s), "
                "so this host may give way to another master after a split",
                name,
                error.strerror or error,
                extra=condition,
            )
            self._has_failed = True
            return
        if self._has_failed:
            _log.info("%s: the packets of clients are observed again", name, extra=condition)
            self._has_failed = False

    def close(self) -> None:
        """Close the socket. A later ``count`` opens it again."""
        if self._socket:
            close_in_background(self._socket)
        self._socket = None
        self._is_outdated = True
