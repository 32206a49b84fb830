"""Counts what happens to one group, and makes events of it for the log, the hooks and ``carp-sidecar watch``."""

__all__ = ["EventReporter"]

import logging
from typing import Any

from carp_protocol.effects import (
    AddressConflict,
    DemotionChanged,
    Effect,
    PacketRejected,
    Prepare,
    ReportProblem,
    SplitBrain,
    State,
    StateChanged,
)
from carp_protocol.rate_limit import TokenBucket
from carp_sidecar.group.state import GroupState
from carp_sidecar.runtime.logs import iso_time


class EventReporter:
    """Changes nothing on the wire or in the kernel."""

    def __init__(self, group: GroupState) -> None:
        self.followed = ""
        """The last master that this member heard as a backup."""
        self._group = group
        self._measurements = group.services.measurements
        self._follows = TokenBucket(rate_per_s=0.1, burst=10)

    def note(self, effect: Effect) -> None:
        group = self._group
        match effect:
            case StateChanged():
                self._state_changed(effect)
            case PacketRejected():
                group.statistics.reject(effect.reason, effect.source, group.now())
                rejection = {
                    "group": group.config.name,
                    "reason": effect.reason,
                    "source": effect.source,
                    "detail": effect.detail,
                }
                group.services.rejected.record(interface=self._interface(), **rejection)
            case SplitBrain():
                group.statistics.split_brains += not effect.race
                self._report(
                    "race" if effect.race else "split-brain", source=effect.source, won=effect.won
                )
            case AddressConflict():
                group.statistics.conflict(effect.owner, group.now())
                self._report("address-conflict", mac=effect.owner)
            case ReportProblem():
                group.log(logging.ERROR if effect.severe else logging.WARNING, effect.sentence)
            case DemotionChanged():
                self._report("demotion", total=effect.total, excluded=effect.excluded)
            case Prepare() if group.engine.master:
                self._report("prepare", source=group.engine.master.source)

    def packet_received(self) -> None:
        """Report if this backup has another master now. In a split brain, it hears several in turn."""
        master = self._group.engine.master
        if master and master.source != self.followed:
            self.followed = master.source
            if self._follows.take(self._group.now()):
                self._report("master", source=master.source)

    def health(self, name: str, passing: bool, message: str) -> None:
        self._report("health", check=name, passing=passing, message=message)

    def serving(self, addresses_s: float, announcement_s: float) -> None:
        """A takeover is complete, and its steps took this long."""
        self._report("serving", took_s=round(addresses_s, 4))
        self._measurements.observe_takeover(self._group.config.name, addresses_s)
        self._measurements.observe_step("addresses", addresses_s)
        self._measurements.observe_step("announcement", announcement_s)

    def _state_changed(self, change: StateChanged) -> None:
        engine = self._group.engine
        self._group.statistics.transitions[change.reason.value] += 1
        master = engine.master and engine.master.source
        fields = {
            "from": change.old.value,
            "to": change.new.value,
            "reason": change.reason.value,
            "master": master,
        }
        if change.new is State.MASTER:
            self.followed = ""
        if change.new is State.MASTER and change.old is State.BACKUP:
            self._measurements.observe_step("decision", self._group.now() - engine.noticed_at)
            fields |= self._silence()
        self._report("transition", **fields)

    def _silence(self) -> dict[str, Any]:
        """Who was master before this takeover, when its last advert arrived, and since when this member has asked its host."""
        engine, now = self._group.engine, self._group.now()
        if engine.predecessor is None:
            return {}
        fields = {
            "predecessor": engine.predecessor.source,
            "silent_s": round(now - engine.predecessor.seen_at, 4),
        }
        if engine.asked_since is not None:
            fields["asked_s"] = round(now - engine.asked_since, 4)
        return fields

    def _interface(self) -> str | None:
        wanted = self._group.wanted
        return wanted.link.name if wanted else self._group.config.interface

    def _report(self, event: str, **fields: Any) -> None:
        group, config = self._group, self._group.config
        change = {
            "event": event,
            "time": iso_time(),
            "group": config.name,
            "vhid": config.vhid,
            "interface": self._interface(),
            **fields,
        }
        group.services.idle_queue.call(group.breaker.around(group.services.report, config, change))
