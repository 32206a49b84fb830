"""The stage with simulated hosts. It runs in step with the wall clock."""

__all__ = ["SimulatedStage"]

import os
import time
from collections.abc import Callable
from dataclasses import replace
from ipaddress import ip_address
from operator import itemgetter

from carp_protocol.config import Authentication, GroupConfig, Mode, Preemption
from carp_protocol.effects import Effect, SplitBrain, StateChanged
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
"""The simulation pauses when it is this far ahead of the wall clock."""


class SimulatedStage(Stage):
    """``clock`` and ``pause`` are the wall clock. Tests replace them."""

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
            [replace(group, advskew=rank) for rank in ADVSKEWS.values()],
            seed=int.from_bytes(os.urandom(4)),
        )
        self._hosts = dict(zip(ADVSKEWS, self._world.hosts.values(), strict=True))
        self._told = dict.fromkeys(ADVSKEWS, 0)
        self._clock, self._pause = clock, pause
        self._offset_s = self._world.now - clock()
        super().__init__(new_story(lambda: self._world.now, simulated=True))

    def sleep(self, seconds: float) -> None:
        """Let simulated time pass, one probe after the other, and not faster than real time."""
        end_s = self._world.now + seconds
        while self._world.now < end_s:
            self._world.run(PROBE_EVERY_S)
            self._tell_changes()
            self._probe()
            if (early_s := self._world.now - self._offset_s - self._clock()) > AHEAD_S:
                self._pause(early_s)

    def _tell_changes(self) -> None:
        fresh = [
            (at, name, effect)
            for name, host in self._hosts.items()
            for at, effect in host.effects[self._told[name] :]
        ]
        for _, name, effect in sorted(fresh, key=itemgetter(0)):
            if change := _as_change(effect):
                self.story.tell(name, describe_change(change))
        for name, host in self._hosts.items():
            self.story.hosts[name].state = host.state.value if host.engine else ""
            self._told[name] = len(host.effects)

    def _probe(self) -> None:
        answerer = ""
        if reply := self._world.ping():
            answerer = next(name for name, host in self._hosts.items() if host is reply[0])
        self.story.probed(self.story.now_s, answerer)

    def start_sidecar(self, name: str) -> None:
        """A simulated sidecar starts in no time."""
        self._world.boot(self._hosts[name].number)

    def cut_power(self, name: str) -> None:
        """The engine is gone, and the host replies to nothing."""
        self._world.crash(self._hosts[name].number)

    def return_power(self, name: str) -> None:
        """Nothing to do: a simulated host boots when its sidecar starts."""

    def hand_over(self, name: str) -> None:
        """As the command does it."""
        self._world.do(self._hosts[name].number, lambda engine, now: engine.handover(now))

    def terminate(self, name: str) -> None:
        """Close the engine, and end it when it is done."""
        number = self._hosts[name].number
        self._world.do(number, lambda engine, now: engine.close(now))
        while not self._world.engine(number).closed:
            self.sleep(PROBE_EVERY_S)
        self._world.crash(number, host=False)

    def kill(self, name: str) -> None:
        """The engine is gone, and its guardian acts."""
        self._world.kill(self._hosts[name].number)

    def cut_off(self, name: str) -> None:
        """The client stays with the other hosts."""
        number = self._hosts[name].number
        self._world.network.partition({number}, {CLIENT, *self._world.hosts} - {number})

    def reconnect(self, name: str) -> None:
        """The host reaches everybody again."""
        network = self._world.network
        network.cut = {pair for pair in network.cut if self._hosts[name].number not in pair}


def _as_change(effect: Effect) -> dict[str, object] | None:
    """The effect as a sidecar reports it to ``carp-sidecar watch``; None if it does not."""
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
