"""A client that pings one address all the time, and notes which host replies."""

from ipaddress import ip_address
from itertools import groupby, pairwise

from carp_common.kernel.frames import (
    ReceivedAdvert,
    arp_request,
    decode_frame_untrusted,
    mac_to_bytes,
    neighbor_solicitation,
)
from carp_protocol.errors import BadPacket
from carp_sidecar.demo.simulated.world import CLIENT

OWN_ADDRESS = "10.77.0.200"
ASK_EVERY_S = 1.0
"""Like Linux, a client that gets no reply asks for the MAC again each second."""
NEIGHBOR_TYPES = (b"\x08\x06", b"\x86\xdd")


class Client:
    """A client whose pings go to the MAC in its neighbor cache, at the port where the switch has learned that MAC.

    It does not send them, but computes after each instant where a ping would end. So it sees even the shortest outage.
    """

    drops_udp = True

    def __init__(self, clock, segment, address, number=CLIENT):
        self.address = address
        self.history = [(clock.now, "")]
        """Each change: its time, and the names of the hosts that reply from then on. An empty name is an outage."""
        self.port = segment.add_port(number, f"02:00:00:00:c8:{len(segment.ports):02x}", self)
        self.is_sending = True
        """Whether the hosts notice the pings. If not, the client stands for one with an idle connection."""
        self.ignores_announcements = False
        """Like some routers, it then learns only from the ARP frames for its own address."""
        self.connections = {}
        """Those of ``tcp.py``, by key."""
        segment.clients.append(self)
        self._clock = clock
        self._mac = None
        self._keep_asking()

    @property
    def server(self):
        return self.history[-1][1]

    def forget_mac(self):
        self._mac = None

    def receivers(self):
        """The kernels that would answer a packet now."""
        segment = self.port.segment
        ports = segment.destinations(self.port, self._mac) if self._mac else []
        both_ways = [port for port in ports if segment.connects(self.port, port) and segment.connects(port, self.port)]
        return [port.receiver for port in both_ways if port.receiver.answers_packet(port, self._mac, self.address)]

    def look(self):
        server = "".join(receiver.name for receiver in self.receivers())
        if server != self.server:
            self.history.append((self._clock.now, server))

    def servers(self, since):
        """The hosts that have replied since that time, in order."""
        return [server for server, _ in groupby([*(server for server, _ in self._periods(since)), self.server])]

    def outage_s(self, since):
        """How long no host has replied since that time."""
        return sum(length_s for server, length_s in self._periods(since) if not server)

    def _periods(self, since):
        changes = [*self.history, (self._clock.now, None)]
        return [
            (server, end - max(start, since))
            for (start, server), (end, _) in pairwise(changes)
            if end > max(start, since)
        ]

    def ask(self):
        if ip_address(self.address).version == 4:
            self.port.send(arp_request(self.port.mac, OWN_ADDRESS, self.address))
        else:
            self.port.send(neighbor_solicitation(self.port.mac, "fd77::200", self.address))

    def _keep_asking(self):
        if not self.server:
            self.ask()
        self._clock.after(ASK_EVERY_S, self._keep_asking)

    # ---- what the segment expects of a host ------------------------------------------------------

    def receive(self, _port, frame):
        if frame[12:14] not in NEIGHBOR_TYPES:
            return
        try:
            heard = decode_frame_untrusted(frame)
        except BadPacket:
            return
        if self.ignores_announcements and frame[38:42] != ip_address(OWN_ADDRESS).packed:
            return
        if not isinstance(heard, ReceivedAdvert) and heard.address == self.address:
            self._mac = mac_to_bytes(heard.mac)

    def find(self, _address):
        return []

    def nic_at(self, _port):
        return None

    def answers_packet(self, *_):
        return False
