"""Runs rounds on one set of hosts: injects the planned faults on time, and passes the timeline to the checker."""

import contextlib
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from types import TracebackType
from typing import Self

from chaos import faults
from chaos.bounds import Bounds
from chaos.effects import EFFECTS
from chaos.invariants import OBSERVED_S, RESOLUTION_S, UNREPORTED, UNREPORTED_S, Violation, check
from chaos.plan import Round, Scenery, Strike
from chaos.timeline import Happening, Timeline
from chaos.world import Member, World
from lab.traffic.capture import Capture

REMAKING = ("unplug", "device", "carrier", "bridge")
Show = Callable[[str], None]


@dataclass(frozen=True, slots=True)
class Result:
    """One round as it went."""

    scenery: Scenery
    number: int
    seen: Timeline
    bounds: Bounds
    violations: tuple[Violation, ...]
    errors: tuple[str, ...]
    """What is wrong that the wire does not show: logs, exits, counters."""
    effective: tuple[str, ...]
    """The faults that were seen to take effect."""


class Scene:
    """A world with everybody started, between ``with`` and its end; ``keep`` is where captures of violations go."""

    def __init__(self, scenery: Scenery, keep: Path, bug: str = "none") -> None:
        self.scenery, self._keep = scenery, keep
        self._stack = contextlib.ExitStack()
        self._world = self._stack.enter_context(World(scenery, bug))
        self._told: set[str] = set()
        self._effective: list[str] = []

    def __enter__(self) -> Self:
        try:
            self._world.start_all()
        except BaseException:
            self._stack.close()
            raise
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self._stack.close()

    def end(self) -> tuple[str, ...]:
        """Stop everybody; messages about what is wrong then."""
        return (*self._new_errors(), *self._world.stop_all())

    def play(self, plan: Round, where: str, tell: Show) -> Result:
        """Runs one round, from the first fault until the hosts have had time to recover.

        ``tell`` is called with ``where`` and the current step.
        """

        def show(what: str) -> None:
            tell(f"{where}: {what}")

        world = self._world
        first = world.master
        order = [world.members[first], *(one for number, one in enumerate(world.members) if number != first)]
        slowest_s, could_preempt = world.settings["interval_s"], world.settings["preemption"]
        world.watch.forget()
        began_s = time.monotonic()
        self._effective = []
        with Capture(world.watcher.namespace, "eth0") as capture, contextlib.ExitStack() as observers:
            happened = self._strike(plan, order, show, observers)
            bounds = world.bounds(slowest_s, remade=any(one.word in REMAKING for one in happened))
            last_s = max((one.ended_s + UNREPORTED_S * (one.word in UNREPORTED) for one in happened), default=began_s)
            show("healing")
            time.sleep(max(0.0, last_s + bounds.healed_s + OBSERVED_S + RESOLUTION_S - time.monotonic()))
            members = tuple(one.host.name for one in world.members)
            asked, answers, pauses = world.watch.seen()
            may_preempt = could_preempt or world.may_preempt
            seen = Timeline(began_s, asked[-1], members, asked, answers, pauses, happened, world.best, may_preempt)
            seen.arp_frames = {host: [*times] for host, times in world.watch.arp_frames.items()}
            violations = tuple(check(seen, bounds))
            errors = (*self._new_errors(), *world.splits())
        if violations or errors:
            capture.write_pcap(self._keep / f"round-{plan.number}.pcap")
            for member in world.members:
                (self._keep / f"round-{plan.number}-{member.host.name}.log").write_text(member.sidecar.log())
        return Result(self.scenery, plan.number, seen, bounds, violations, errors, tuple(self._effective))

    def _new_errors(self) -> list[str]:
        found = [one for one in self._world.errors() if one not in self._told]
        self._told.update(found)
        return found

    def _strike(self, plan: Round, order: list[Member], show: Show, observers: contextlib.ExitStack) -> list[Happening]:
        """Runs each step of each fault at its planned time.

        A slow step delays the later ones, so the result has the actual times.
        """
        start_s = time.monotonic()
        happened: list[Happening] = []
        waiting: list[tuple[float, int, Callable[[], None]]] = []
        count = 0

        def strike_now(strike: Strike) -> None:
            nonlocal count
            members = [order[victim] for victim in strike.victims]
            has_effect = observers.enter_context(EFFECTS[strike.word](self._world, members[0]))
            began_s = time.monotonic()
            show(strike.word)
            steps = faults.begin(self._world, members, strike)
            names = tuple(member.host.name for member in members)
            place = len(happened)
            happened.append(Happening(strike.word, names, began_s, time.monotonic()))

            def extend(action: Callable[[], None]) -> None:
                action()
                happened[place] = Happening(strike.word, names, began_s, time.monotonic())

            def observe() -> None:
                if has_effect():
                    self._effective.append(strike.word)

            if steps:
                steps.insert(-1, (1.0, observe))
            else:
                observers.callback(observe)
            for share, action in steps:
                count += 1
                waiting.append((strike.at_s + share * strike.lasts_s, count, lambda action=action: extend(action)))

        for strike in plan.strikes:
            count += 1
            waiting.append((strike.at_s, count, lambda strike=strike: strike_now(strike)))
        while waiting:
            waiting.sort(key=lambda one: one[:2])
            at_s, _, action = waiting.pop(0)
            time.sleep(max(0.0, start_s + at_s - time.monotonic()))
            action()
        return happened
