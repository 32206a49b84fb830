"""Runs the steps of ``carp-sidecar demo`` on simulated hosts.

The simulation is slowed down to real time, so that the user can watch it. Each method simulates
what the real daemon (the sidecar) or its host would do.
"""

import os
import random
import time
from collections.abc import Callable
from dataclasses import replace
from ipaddress import ip_address
from operator import itemgetter

from carp_protocol.effects import Effect, SplitBrain, StateChanged
from carp_protocol.settings.config import Authentication, GroupConfig, Mode, Preemption
from carp_sidecar.demo.scenes import (
    ADDRESS,
    ADVSKEWS,
    GROUP,
    INTERVAL_S,
    SceneFailed,
    Stage,
    new_story,
)
from carp_sidecar.demo.simulated.host import InvariantViolation
from carp_sidecar.demo.simulated.world import CLIENT, World
from carp_sidecar.demo.story import PROBE_EVERY_S
from carp_sidecar.runtime.event_text import describe_change

AHEAD_S = 0.01
"""How far the simulation may run ahead of the wall clock before it pauses."""


class SimulatedStage(Stage):
    """Three simulated hosts. ``clock`` and ``pause`` give real time, and tests replace them."""

    errors = (SceneFailed, InvariantViolation)

    def __init__(
        self,
        clock: Callable[[], float] = time.monotonic,
        pause: Callable[[float], None] = time.sleep,
    ) -> None:
        authentication = Authentication(mode=Mode.STRICT, key=os.urandom(32))
        group = GroupConfig(
            name=GROUP,
            vhid=1,
            advertisement_interval_s=INTERVAL_S,
            addresses=(ip_address(ADDRESS),),
            authentication=authentication,
            preemption=Preemption(enabled=True),
        )
        self._world = World(
            [replace(group, advskew=advskew) for advskew in ADVSKEWS.values()],
            seed=random.getrandbits(32),
        )
        self._hosts = dict(zip(ADVSKEWS, self._world.hosts.values(), strict=True))
        self._effects_seen = dict.fromkeys(ADVSKEWS, 0)
        self._clock = clock
        self._pause = pause
        self._offset_s = self._world.now - clock()
        super().__init__(new_story(lambda: self._world.now, simulated=True))

    def sleep(self, seconds: float) -> None:
        """Advance the simulation one probe at a time, no faster than real time."""
        end_s = self._world.now + seconds
        while self._world.now < end_s:
            self._world.run(PROBE_EVERY_S)
            self._record_changes()
            self._probe()
            early_s = self._world.now - self._offset_s - self._clock()
            if early_s > AHEAD_S:
                self._pause(early_s)

    def _record_changes(self) -> None:
        new_effects = [
            (at, name, effect)
            for name, host in self._hosts.items()
            for at, effect in host.effects[self._effects_seen[name] :]
        ]
        for _, name, effect in sorted(new_effects, key=itemgetter(0)):
            if change := _as_change(effect):
                self.story.tell(name, describe_change(change))
        for name, host in self._hosts.items():
            self.story.hosts[name].state = host.state.value if host.engine else ""
            self._effects_seen[name] = len(host.effects)

    def _probe(self) -> None:
        responder = ""
        if reply := self._world.ping():
            responder = next(name for name, host in self._hosts.items() if host is reply[0])
        self.story.probed(self.story.now_s, responder)

    def start_sidecar(self, name: str) -> None:
        """Start the engine, which takes no simulated time."""
        self._world.boot(self._hosts[name].number)

    def cut_power(self, name: str) -> None:
        """Stop the engine, and make the host unreachable."""
        self._world.crash(self._hosts[name].number)

    def return_power(self, name: str) -> None:
        """Do nothing, because a simulated host boots when its sidecar starts."""

    def hand_over(self, name: str) -> None:
        """Start a planned change of master, as ``carp-sidecar handover`` does."""
        self._world.do(self._hosts[name].number, lambda engine, now: engine.handover(now))

    def terminate(self, name: str) -> None:
        """Shut the engine down gracefully, and wait until it has finished."""
        number = self._hosts[name].number
        self._world.do(number, lambda engine, now: engine.close(now))
        while not self._world.engine(number).closed:
            self.sleep(PROBE_EVERY_S)
        self._world.crash(number, host=False)

    def kill(self, name: str) -> None:
        """Stop the engine at once, and simulate the cleanup by the daemon's supervisor."""
        self._world.kill(self._hosts[name].number)

    def cut_off(self, name: str) -> None:
        """Partition the network. The client stays on the side of the other hosts."""
        number = self._hosts[name].number
        self._world.network.partition({number}, {CLIENT, *self._world.hosts} - {number})

    def reconnect(self, name: str) -> None:
        """Remove the partition around the host."""
        network = self._world.network
        network.cut = {pair for pair in network.cut if self._hosts[name].number not in pair}


def _as_change(effect: Effect) -> dict[str, object] | None:
    """Convert an effect to an event of ``carp-sidecar watch``, or to None if there is none."""
    if isinstance(effect, StateChanged):
        return {
            "event": "transition",
            "from": effect.old.value,
            "to": effect.new.value,
            "reason": effect.reason.value,
        }
    if isinstance(effect, SplitBrain) and not effect.race:
        return {"event": "split-brain", "source": effect.source, "won": effect.won}
    return None
