"""Decides when the hook and the ``prepare`` program of a group are called. ``HookRunner`` runs them."""

__all__ = ["HookCalls"]

import asyncio
import logging
from collections.abc import Mapping
from functools import partial
from typing import Any

from carp_common.logs import log_event
from carp_protocol.config import GroupConfig
from carp_protocol.effects import State
from carp_protocol.preparation import PREPARE_LIMIT_S
from carp_sidecar.group.hooks import QUEUE_LIMIT_S, HookRunner
from carp_sidecar.group.runner import GroupRunner
from carp_sidecar.guardian.link import GuardianLink
from carp_sidecar.guardian.supervisor import STOP_LIMIT_S
from carp_sidecar.runtime.logs import iso_time

_log = logging.getLogger("carp_sidecar.hooks")

_QUICK_S = 2.0
"""At a stop, the control socket stays open for this long, because a hook may ask for the status."""
_REPEAT_S = 1.0
"""After another master gave way, the hook of this one runs again. By then the other host's call has ended, which named the other host.
A group whose interface is missing or down after this time calls its hook, too."""
_CALLED_OFF_S = 2.0
"""A successor that is still a backup this long after it has prepared will not take over."""


class HookCalls:
    """Turns the events of all groups of a sidecar into calls of their programs."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        runners: Mapping[str, GroupRunner],
        guardian: GuardianLink,
    ) -> None:
        self._loop = loop
        self._runners = runners
        self._guardian = guardian
        self._rival_timers: dict[str, asyncio.TimerHandle] = {}
        self._programs = HookRunner(on_process=guardian.set_hook)

    def on_start(self, runner: GroupRunner) -> None:
        """Watch a group that has just started, so that its hook learns if it has no interface."""
        self._loop.call_later(_REPEAT_S, self._report_missing_link, runner)

    def on_event(self, group: GroupConfig, event: Mapping[str, Any]) -> None:
        """Call the program that an event of the group asks for, if any."""
        if event["event"] == "transition":
            self._programs.fire(group.hook, event)
        elif event["event"] == "prepare":
            call = {
                **event,
                "from": "BACKUP",
                "to": "MASTER",
                "reason": "prepare",
                "master": event["source"],
            }
            self._programs.fire(group.prepare, call, partial(self._prepared, group.name))
        elif event.get("won"):
            self._repeat_after_rival(group.name, event["event"], self._loop.time() + _REPEAT_S)

    def repeat(self, name: str, reason: str, state: State = State.MASTER) -> None:
        """Run the hook without a transition, if the group is in this state.

        That of a master runs again, so that the last call on any host is that of the host that has the address.
        """
        runner = self._runners.get(name)
        if runner and runner.engine.state is state:
            master = runner.engine.master and runner.engine.master.source
            place = {
                "group": name,
                "vhid": runner.config.vhid,
                "interface": runner.link.name if runner.link else None,
                "master": master,
            }
            self._programs.fire(
                runner.config.hook,
                {
                    **place,
                    "from": state.value,
                    "to": state.value,
                    "reason": reason,
                    "time": iso_time(),
                },
            )

    async def wait_briefly(self) -> None:
        """Give quick programs the time to end while the sidecar still answers requests."""
        await self._programs.wait(_QUICK_S)

    async def close(self) -> None:
        """Wait for the programs that run or are queued, each of which has its usual time.

        Call this when the addresses have moved and the host is clean, because a container runtime
        may kill the sidecar before the programs have ended.
        """
        if await self._programs.wait(0):
            return
        log_event(_log, logging.INFO, "stopping: waiting for hooks")
        self._guardian.allow_stop(QUEUE_LIMIT_S + STOP_LIMIT_S)
        await self._programs.close(grace_s=QUEUE_LIMIT_S)

    def _repeat_after_rival(self, name: str, reason: str, at: float) -> None:
        """Plan the call that follows another master. A later report replaces an earlier one."""
        if timer := self._rival_timers.get(name):
            timer.cancel()
        self._rival_timers[name] = self._loop.call_at(
            at, self._repeat_if_rival_left, name, reason, at
        )

    def _repeat_if_rival_left(self, name: str, reason: str, due: float) -> None:
        """A rival that does not receive our adverts stays master. Its hook runs when it has left."""
        del self._rival_timers[name]
        runner = self._runners.get(name)
        if not (runner and runner.engine.rival):
            return
        at = max(runner.engine.overlap_ends_at, runner.engine.rival.seen_at + _REPEAT_S)
        if at > due:
            self._repeat_after_rival(name, reason, at)
        else:
            self.repeat(name, reason)

    def _report_missing_link(self, runner: GroupRunner) -> None:
        """Call the hook of a group that cannot start. One that only listens for routers or tests its MAC has no fault to report."""
        if runner.engine.state is not State.INIT or runner.engine.closed:
            return
        if runner.placement.lacks_link:
            self.repeat(runner.config.name, "started", State.INIT)
        else:
            self._loop.call_later(_REPEAT_S, self._report_missing_link, runner)

    def _prepared(self, name: str, ready: bool) -> None:
        """``prepare`` has ended. If the handover is called off, the hook can undo what it did."""
        if runner := self._runners.get(name):
            runner.engine.prepared(ready=ready)
            others_s = (
                PREPARE_LIMIT_S if runner.config.sync_group else 0.0
            )  # The master waits for the other groups, too.
            self._loop.call_later(
                _CALLED_OFF_S + others_s, self.repeat, name, "called-off", State.BACKUP
            )
