"""Tells when a group advertises, so that a fault can begin at a chosen point between two adverts.

What a fault costs depends on that point by up to a whole interval, which a few runs would not average out.
"""

import contextlib
import socket
import time

from lab.traffic.capture import CARP_PROTOCOL, SO_TIMESTAMPNS, kernel_time_s

_MULTICAST_GROUP = "224.0.0.18"
_SILENCE_S = 10.0


class AdvertClock(contextlib.AbstractContextManager):
    """Listens on a host for the IPv4 adverts of one VHID. CARP and VRRP both have that in their second byte."""

    def __init__(self, host, vhid):
        self._vhid = vhid
        self._socket = host.namespace.socket(socket.AF_INET, socket.SOCK_RAW, CARP_PROTOCOL)
        self._socket.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
        membership = socket.inet_aton(_MULTICAST_GROUP) + socket.inet_aton(host.address())
        self._socket.setsockopt(socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP, membership)
        self._socket.settimeout(_SILENCE_S)
        self._times = []

    def __exit__(self, *_):
        self._socket.close()

    def wait_phase(self, phase):
        """Return when this fraction of the interval has passed since an advert."""
        called = time.monotonic()
        while len(self._times) < 2 or self._times[-1] < called:
            self._receive()
        before, last = self._times[-2:]
        time.sleep(max(0.0, last + phase * (last - before) - time.monotonic()))

    def last_before(self, moment):
        """Return the time of the last advert before a moment in the past."""
        self._socket.setblocking(False)
        with contextlib.suppress(BlockingIOError):
            while self._times[-1] < moment:
                self._receive()
        self._socket.settimeout(_SILENCE_S)
        return max(at for at in self._times if at < moment)

    def _receive(self):
        packet, ancillary, _, _ = self._socket.recvmsg(2048, 64)
        header_size = (packet[0] & 15) * 4
        if packet[header_size + 1] == self._vhid:
            self._times.append(kernel_time_s(ancillary))
