"""FreeBSD, OpenBSD and ucarp as members of a simulated group. They follow CARP.md, and share no code with our election.

Unlike the kernels, they send in one family, have one dead time, and choose each counter by chance.
"""

import hashlib
import hmac
import math
import socket
import struct
from dataclasses import dataclass

from carp_protocol.effects import State
from carp_protocol.packets.header import checksum
from carp_sidecar.demo.simulated.host import SimulatedHost


class Bsd:
    """What both kernels do. Each has its own idea of a demotion."""

    def __init__(self, config, random_bits):
        self.vhid, self.password = config.vhid, config.authentication.key
        self.addresses = sorted(config.addresses, key=lambda address: (address.version, address))
        self.advbase, self.advskew = round(config.advertisement_interval_s), config.advskew
        self.preempts = config.preemption.enabled
        self.demotion = 0
        self.state, self.timer = State.INIT, None
        self.sent = []
        self.bad_digests = 0
        self.random_bits = random_bits

    def next_timer(self):
        return self.timer

    def handle_timer(self, now):
        self.advertise(now)

    def link_changed(self, up, now):
        if not up:
            self.state, self.timer = State.INIT, None
        elif self.state is State.INIT:
            self.become_backup(now)

    def demote(self, amount, now):
        has_changed, self.demotion = amount != self.demotion, amount
        if has_changed and self.state is State.MASTER:
            self.advertise(now)

    def become_backup(self, now):
        """Also ``ifconfig ... state backup``, which informs no other member."""
        self.state, self.timer = State.BACKUP, now + self.dead_time_s()

    def advertise(self, now):
        """Also what a backup does when its timer ends."""
        self.state, self.timer = State.MASTER, now + self.advbase + self.sent_advskew() / 256
        self.sent.append(self.packet(self.advbase, self.sent_advskew()))

    def receive_packet(self, data, _origin, now):
        _, vhid, advskew, _, demotion, advbase, _, counter, digest = struct.unpack_from("!BBBBBBHQ20s", data)
        if vhid != self.vhid or self.state is State.INIT:
            return
        if digest not in (self.digest(addresses, counter) for addresses in self.accepted_lists()):
            self.bad_digests += 1
            return
        mine, theirs = (self.advbase, self.sent_advskew()), (advbase, advskew)
        if self.state is State.MASTER:
            if self.steps_down(mine < theirs, demotion):
                self.become_backup(now)
        elif self.takes_over(mine < theirs, demotion) or (3 * self.advbase, self.sent_advskew()) < theirs:
            self.advertise(now)
        else:
            self.become_backup(now)

    def packet(self, advbase, advskew):
        counter = self.random_bits(64)
        start = bytes([0x21, self.vhid, advskew, 7, self.sent_demotion(), advbase])
        rest = counter.to_bytes(8) + self.digest(self.accepted_lists()[0], counter)
        return start + checksum(start + rest).to_bytes(2) + rest

    def digest(self, addresses, counter):
        message = bytes([2, 1, self.vhid]) + b"".join(address.packed for address in addresses) + counter.to_bytes(8)
        return hmac.digest(self.password, message, hashlib.sha1)


class FreeBsd(Bsd):
    LOST_LINK = 240

    def sent_advskew(self):
        return min(240, self.advskew + self.demotion)

    def sent_demotion(self):
        return 0

    def dead_time_s(self):
        return 3 * self.advbase + self.advskew / 256

    def accepted_lists(self):
        return [self.addresses]

    def steps_down(self, is_faster, _demotion):
        return not is_faster

    def takes_over(self, is_faster, _demotion):
        return self.preempts and is_faster

    def stop(self, now):
        self.link_changed(False, now)


class OpenBsd(Bsd):
    LOST_LINK = 1

    def sent_advskew(self):
        return self.advskew

    def sent_demotion(self):
        return min(255, self.demotion)

    def dead_time_s(self):
        return 3 * (self.advbase + self.advskew / 256)

    def accepted_lists(self):
        """The kernel also accepts the list with all link-local addresses, but no other host knows the automatic one."""
        return [[address for address in self.addresses if not (address.version == 6 and address.is_link_local)]]

    def steps_down(self, is_faster, demotion):
        return demotion < self.sent_demotion() or (demotion == self.sent_demotion() and not is_faster)

    def takes_over(self, is_faster, demotion):
        return demotion > self.sent_demotion() or (demotion == self.sent_demotion() and self.preempts and is_faster)

    def demote(self, amount, now):
        """Only a demotion that rises is advertised at once."""
        self.demotion = min(self.demotion, amount)
        super().demote(amount, now)

    def stop(self, now):
        if self.state is State.MASTER:
            self.sent.append(self.packet(255, 255))
        self.link_changed(False, now)


class Ucarp(FreeBsd):
    """It reads its packets once a second, and breaks a tie by the source addresses (CARP.md 3.4, 5)."""

    sources = ()

    def __init__(self, config, random_bits):
        super().__init__(config, random_bits)
        self.unread = []
        self.read_at = math.inf

    def receive_packet(self, data, origin, now):
        self.unread.append((data, origin))
        self.read_at = min(self.read_at, math.floor(now) + 1)

    def next_timer(self):
        return min(self.timer, self.read_at)

    def handle_timer(self, now):
        if now < self.read_at:
            self.advertise(now)
            return
        self.read_at = math.inf
        while self.unread:
            self.read(*self.unread.pop(0), now)

    def read(self, data, origin, now):
        theirs, mine = (socket.inet_aton(source)[::-1] for source in (origin.source, self.sources[0]))
        was_master = self.state is State.MASTER
        is_tie = (data[5], data[2]) == (self.advbase, self.sent_advskew())
        if was_master and is_tie and mine < theirs:
            return
        super().receive_packet(data, origin, now)
        if was_master and self.state is State.BACKUP:
            self.sent.append(self.packet(self.advbase, self.sent_advskew()))


@dataclass(slots=True)
class BsdHost(SimulatedHost):
    """A host of the simulated world whose ``version`` and ``engine`` are a BSD."""

    @classmethod
    def replace(cls, world, number, kernel):
        host = world.hosts[number]
        world.hosts[number] = cls(number, host.address, host.config, host.dice, host.identity, kernel)

    def boot(self, now, _identity, _up_since=None):
        self.alive, self.engine = True, self.version(self.config, self.dice.getrandbits)
        self.feed(lambda kernel, at: kernel.link_changed(True, at), now)

    def feed(self, give, now):
        if kernel := self.engine:
            give(kernel, now)
            if kernel.state is State.MASTER and not self.holds:
                self.announced_at = now
            self.holds, self.timer = kernel.state is State.MASTER, kernel.next_timer()
            self.outbox += kernel.sent
            kernel.sent.clear()

    def tick(self, now):
        self.feed(lambda kernel, at: kernel.handle_timer(at), now)
