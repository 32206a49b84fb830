"""An Ethernet switch in memory. The network of the simulated demo decides which frames arrive, and when."""

from carp_sidecar.demo.simulated.network import Impairments, Network

STEADY = Impairments(jitter_s=0.0)
"""Every frame takes 0.2 ms, so none overtakes another."""


class Port:
    """The cable from one NIC to the switch."""

    def __init__(self, segment, number, mac, receiver):
        self.segment = segment
        self.number = number
        self.mac = mac
        self.receiver = receiver
        self.has_carrier = True
        self.is_mute = False
        self.is_deaf = False
        self.reflects = False
        """Whether the switch sends the multicast frames of this port back to it, as some hypervisors do."""

    def send(self, frame):
        self.segment.forward(self, frame)


class Segment:
    """A switch that learns where each MAC is."""

    def __init__(self, clock, dice):
        self.network = Network(dice, STEADY)
        self.ports = []
        self.clients = []
        self.frames = []
        """Everything that was sent: the time, the port and the frame."""
        self.drops = lambda _frame, _sender, _receiver: False
        """A test can set this to lose chosen frames."""
        self._clock = clock
        self._learned = {}

    def add_port(self, number, mac, receiver):
        self.ports.append(Port(self, number, mac, receiver))
        return self.ports[-1]

    def unplug(self, port):
        port.has_carrier = False
        self._learned = {mac: known for mac, known in self._learned.items() if known is not port}

    def connects(self, sender, receiver):
        """Whether the way from one port to the other is open."""
        is_plugged = sender.has_carrier and receiver.has_carrier
        return (
            is_plugged
            and not (sender.is_mute or receiver.is_deaf)
            and self.network.reaches(sender.number, receiver.number)
        )

    def destinations(self, sender, mac):
        """The ports to which the switch sends a frame for this MAC."""
        if mac in self._learned:
            return [port for port in (self._learned[mac],) if port is not sender]
        return [port for port in self.ports if port is not sender or sender.reflects]

    def forward(self, sender, frame):
        self.frames.append((self._clock.now, sender, frame))
        # The sides of a partition have their own switches.
        if sender.has_carrier and not sender.is_mute and not self.network.cut:
            self._learned[frame[6:12]] = sender
        elif self.network.cut:
            self._learned.clear()
        for receiver in self.destinations(sender, frame[:6]):
            if not self.drops(frame, sender, receiver):
                self.carry(sender, receiver, receiver.receiver.receive, receiver, frame)

    def carry(self, sender, receiver, arrive, *arguments):
        """Call ``arrive`` for each copy of one packet that gets through."""
        if self.connects(sender, receiver):
            for delay_s in self.network.copies(sender.number, receiver.number):
                self._clock.after(delay_s, arrive, *arguments)
