"""Plays a cell in which the group has the address of a neighbor by mistake, and the network is not perfect."""

import random
import tempfile
from pathlib import Path

from chaos.sweep.costs import Costs
from lab.hosts.sidecar import VIP4, VIP6, group
from virtual.owners import add_owner, delay_answers
from virtual.world import World

_LOSS = 0.2
_TICK_S = 0.05
_SETTLE_S = 10.0
_WATCH_S = 20.0


def play(cell, number):
    """Return what the neighbor's client suffers while the neighbor runs, and the log of each member."""
    with tempfile.TemporaryDirectory() as folder, World(Path(folder), number) as world:
        scene = _Scene(world, cell)
        getattr(scene, cell.step.fault.replace("-", "_"))(cell.step.lasts_s, random.Random(number))
        scene.watch(_WATCH_S)
        costs = Costs(outage_s=scene.outage_s, unfit_s=scene.taken_s)
        return costs.rounded(), {f"sidecar-{host.name}": host.log() for host in scene.members}


class _Scene:
    """Has a method for each fault, which also starts the members."""

    def __init__(self, world, cell):
        self._world = world
        self._address = VIP6 if "ipv6" in cell.traits else VIP4
        self._has_virtual_mac = "interface-mac" not in cell.traits
        self.members = world.add_hosts(2)
        self._neighbor = add_owner(world, self._address)
        self._client = world.client(self._address)
        self.outage_s = self.taken_s = 0.0
        world.run(1.1)

    def watch(self, seconds):
        for _ in range(round(seconds / _TICK_S)):
            self._world.run(_TICK_S)
            self.outage_s += _TICK_S * (self._client.server != self._neighbor.name)
            self.taken_s += _TICK_S * any(host.has(self._address) for host in self.members)

    def _start(self):
        for host in self.members:
            settings = group(advskew=50 * host.number, addresses=[self._address], virtual_mac=self._has_virtual_mac)
            host.configure(settings).start()

    def lost_frames(self, lasts_s, dice):
        ports = [host.port() for host in self.members]
        self._world.lan.drops = lambda _, *ends: any(end in ports for end in ends) and dice.random() < _LOSS
        self._start()
        self.watch(lasts_s)

    def late_port(self, lasts_s, _dice):
        for host in self.members:
            host.cut()
        self._start()
        self._world.run(lasts_s)
        for host in self.members:
            host.heal()

    def slow_neighbor(self, lasts_s, _dice):
        delay_answers(self._world, self._neighbor, lasts_s)
        self._start()

    def neighbor_reboots(self, lasts_s, _dice):
        self._start()
        self._world.run(_SETTLE_S)
        self._neighbor.cut()
        self._world.run(lasts_s)
        self._neighbor.heal()
