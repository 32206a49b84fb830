"""Turns the effects of a group's election into events and statistics.

The events go to the log, to the user's hooks and to ``carp-sidecar watch``.
"""

import logging
from functools import partial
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
    """Reports what happens in one group. It sends no packets and changes nothing in the kernel."""

    def __init__(self, group: GroupState) -> None:
        self.followed = ""
        """The address of the last master whose adverts this host received as a backup."""
        self._group = group
        self._measurements = group.services.measurements
        self._master_event_limit = TokenBucket(rate_per_s=0.1, burst=10)
        self._master_heard_limit = TokenBucket(rate_per_s=4, burst=10)

    def note(self, effect: Effect) -> None:
        """Count and report one effect, which is an output of the election engine."""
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
                group.services.rejected.record(interface=self._interface_name(), **rejection)
            case SplitBrain():
                group.statistics.split_brains += not effect.race
                self._emit(
                    "race" if effect.race else "split-brain", source=effect.source, won=effect.won
                )
            case AddressConflict():
                group.statistics.conflict(effect.owner, group.now())
                is_unicast = bool(group.config.peers.addresses)
                self._emit("address-conflict", mac=effect.owner, unicast=is_unicast)
            case ReportProblem():
                group.log(logging.ERROR if effect.severe else logging.WARNING, effect.sentence)
            case DemotionChanged():
                self._emit("demotion", total=effect.total, excluded=effect.excluded)
            case Prepare() if group.engine.master:
                self._emit("prepare", source=group.engine.master.source)

    def packet_received(self) -> None:
        """Emit an event if this backup now follows a different master.

        In a split brain a backup hears several masters in turn, so this event has a rate limit. The
        client list is notified with a higher limit, because it has to learn of the next split brain
        at once.
        """
        master = self._group.engine.master
        if master is None:
            # A master that has left is no rival of the next one.
            self._group.statistics.master_changes.clear()
        if master and master.source != self.followed:
            self.followed = master.source
            self._group.statistics.master_changes.append((master.source, master.seen_at))
            if self._master_heard_limit.take(self._group.now()):
                self._review_client_list(master.source)
            if self._master_event_limit.take(self._group.now()):
                self._emit("master", source=master.source)

    def health(self, name: str, passing: bool, message: str) -> None:
        """Report that a health check has started to pass or to fail."""
        self._emit("health", check=name, passing=passing, message=message)

    def probed(self, usable: list[str], in_use: dict[str, str]) -> None:
        """Report the result of the probes before a first claim. ``in_use`` has a MAC by address."""
        if usable:
            self._emit("probed", addresses=usable)
        for address, mac in in_use.items():
            self._emit("address-in-use", address=address, mac=mac)

    def serving(self, addresses_s: float, announcement_s: float) -> None:
        """Report a completed takeover, with the times to add and to announce the addresses."""
        self._emit("serving", took_s=round(addresses_s, 4))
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
            fields |= self._predecessor_fields()
        self._emit("transition", **fields)

    def _predecessor_fields(self) -> dict[str, Any]:
        """Return the event fields that describe the previous master after a takeover.

        The fields are that master's address, the age of its last advert, and for how long we have
        probed its host.
        """
        engine = self._group.engine
        now = self._group.now()
        if engine.predecessor is None:
            return {}
        fields = {
            "predecessor": engine.predecessor.source,
            "silent_s": round(now - engine.predecessor.seen_at, 4),
        }
        if engine.asked_since is not None:
            fields["asked_s"] = round(now - engine.asked_since, 4)
        return fields

    def _review_client_list(self, heard: str = "") -> None:
        """Queue an update of the client list's role, after an event or the advert of a new master.

        Unlike other follow-up work, this is not deferred during takeovers, because the election
        asks the client list whether this host is cut off.
        """
        services = self._group.services
        services.idle_queue.call(partial(services.master_heard, self._group.config.name, heard))

    def _interface_name(self) -> str | None:
        desired = self._group.desired
        return desired.link.name if desired else self._group.config.interface

    def _emit(self, event: str, **fields: Any) -> None:
        group = self._group
        config = group.config
        change = {
            "event": event,
            "time": iso_time(),
            "group": config.name,
            "vhid": config.vhid,
            "interface": self._interface_name(),
            **fields,
        }
        group.follow_up(group.breaker.around(group.services.report, config, change))
        # The event is deferred, but the client list must not wait for it.
        if group.services.deferred_work.is_on:
            self._review_client_list()
