"""Runs the user's programs: the ``hook`` after each state transition, and ``prepare``.

``prepare`` runs on the successor before a planned handover. Each group has a short queue, so that
slow programs do not pile up.
"""

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from carp_common.runtime.logs import log_event
from carp_sidecar.runtime.subprocesses import Outcome, run_program

HOOK_TIMEOUT_S = 30.0
"""A hook is killed after this time.

It is long enough to restart a service, and short enough not to miss the next transition.
"""
_MAX_QUEUED = 4
"""How many transitions of a group can wait for its running hook.

A further transition replaces the newest one in the queue.
"""
QUEUE_LIMIT_S = (1 + _MAX_QUEUED) * HOOK_TIMEOUT_S
"""The longest time that a group's running hook and all its queued ones can take together."""
_MAX_CONCURRENT = 16
"""How many hooks of all groups run at once.

Starting a process blocks the event loop, and with it the elections, for about a millisecond.
"""

_log = logging.getLogger("carp_sidecar.hooks")


class _Job(NamedTuple):
    program: tuple[str, ...]
    change: dict[str, Any]
    done: Callable[[bool], object] | None
    after_s: float


class HookRunner:
    """Runs the hooks of all groups.

    The hooks of one group run one after the other, and the last call is always for the newest
    transition.
    """

    def __init__(
        self,
        *,
        timeout_s: float = HOOK_TIMEOUT_S,
        on_process: Callable[[str, int], object] = lambda *_: None,
        on_call: Callable[[Mapping[str, Any], bool], object] = lambda *_: None,
    ) -> None:
        """``on_process`` receives a group's name, and its hook's PID or 0 after the exit.

        ``on_call`` receives the event, with True before the hook starts and False after the exit.
        """
        self._on_call = on_call
        self._timeout_s = timeout_s
        self._on_process = on_process
        self._pending: dict[str, deque[_Job]] = {}
        self._workers: dict[str, asyncio.Task[None]] = {}
        self._concurrency = asyncio.Semaphore(_MAX_CONCURRENT)
        self._failures: dict[str, tuple[tuple[str, ...], str]] = {}
        """By group, the hook whose last call has failed, and a message."""

    def fire(
        self,
        hook: Sequence[str],
        change: Mapping[str, Any],
        done: Callable[[bool], object] | None = None,
        *,
        after_s: float = 0.0,
    ) -> None:
        """Queue the command ``hook`` for the event ``change``, and return at once.

        Pass ``done`` if the call is not for a transition, and something waits for its result.
        ``done`` receives whether the program exited with code 0. ``after_s`` delays the call.
        """
        if not hook:
            return
        group = str(change["group"])
        queue = self._pending.setdefault(group, deque())
        job = _Job(tuple(hook), dict(change), done, after_s)
        if len(queue) >= _MAX_QUEUED and done:
            done(False)  # We would have to skip a transition to make room.
            return
        if len(queue) >= _MAX_QUEUED:
            # Hooks rely on "from" being the "to" of the previous call, so keep the skipped "from".
            skipped = queue.pop()
            job.change["from"] = skipped.change["from"]
            log_event(
                _log,
                logging.WARNING,
                "hook is slower than the transitions; one was skipped",
                group=group,
                to=skipped.change["to"],
            )
            if skipped.done:
                skipped.done(False)
        queue.append(job)
        if group not in self._workers:
            self._workers[group] = asyncio.create_task(self._work(group), name=f"hooks of {group}")

    def failure(self, group: str, hook: tuple[str, ...]) -> str:
        """Return why the group's last call has failed, unless that was a call of another hook."""
        failed_hook, message = self._failures.get(group, ((), ""))
        return message if failed_hook == hook else ""

    async def wait(self, timeout_s: float) -> bool:
        """Wait until all running and queued hooks have exited. Return False after a timeout."""
        if self._workers:
            await asyncio.wait(list(self._workers.values()), timeout=timeout_s)
        return not self._workers

    async def close(self, *, grace_s: float) -> None:
        """Let hooks finish for at most ``grace_s``, then kill them."""
        await self.wait(grace_s)
        unfinished = list(self._workers.values())
        for worker in unfinished:
            worker.cancel()
        await asyncio.gather(*unfinished, return_exceptions=True)

    async def _work(self, group: str) -> None:
        try:
            while queue := self._pending[group]:
                if queue[0].after_s:
                    await asyncio.sleep(queue[0].after_s)
                async with self._concurrency:
                    hook, change, done, _ = queue.popleft()
                    self._on_call(change, True)
                    outcome = await run_program(
                        _arguments(hook, change),
                        timeout_s=self._timeout_s,
                        environment=_environment(change),
                        on_start=partial(self._on_process, group),
                    )
                self._on_process(group, 0)
                self._on_call(change, False)
                _log_outcome(hook, change, outcome)
                if done:
                    done(not outcome.problem)
                elif outcome.problem:
                    message = f"the hook for {change.get('to')} failed: {outcome.failure}"
                    self._failures[group] = hook, message
                else:
                    self._failures.pop(group, None)
        finally:
            del self._pending[group], self._workers[group]


def _text(value: object) -> str:
    return "" if value is None else str(value)


def _arguments(hook: tuple[str, ...], change: Mapping[str, Any]) -> list[str]:
    names = ("group", "vhid", "interface", "from", "to", "reason")
    return [*hook, *(_text(change.get(name)) for name in names)]


def _environment(change: Mapping[str, Any]) -> dict[str, str]:
    names = ("group", "vhid", "interface", "from", "to", "reason", "master", "time")
    return {f"KUBECARP_{name.upper()}": _text(change.get(name)) for name in names}


def _log_outcome(hook: tuple[str, ...], change: Mapping[str, Any], outcome: Outcome) -> None:
    name = "prepare" if change.get("event") == "prepare" else "hook"
    fields = {
        "group": change["group"],
        "to": change.get("to"),
        name: hook[0],
        "exit_code": outcome.exit_code,
    }
    if outcome.last_line:
        fields["output"] = outcome.last_line
    if outcome.problem:
        log_event(_log, logging.WARNING, f"{name} failed: {outcome.problem}", **fields)
    else:
        log_event(_log, logging.INFO, f"{name} ran", **fields)
