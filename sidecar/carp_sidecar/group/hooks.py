"""Runs the programs of a group: its hook on each transition, and ``prepare`` before a planned handover. Slow hooks do not pile up."""

__all__ = ["HOOK_TIMEOUT_S", "QUEUE_LIMIT_S", "HookRunner"]

import asyncio
import logging
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from carp_common.logs import log_event
from carp_sidecar.runtime.subprocesses import Outcome, run_program

HOOK_TIMEOUT_S = 30.0
"""Seconds after which a hook is killed: long enough to restart a service, short enough not to miss the next transition."""
_PENDING_PER_GROUP = 4
"""How many transitions wait for a running hook. Further ones are merged into the newest."""
QUEUE_LIMIT_S = (1 + _PENDING_PER_GROUP) * HOOK_TIMEOUT_S
"""The longest time that the running hook of a group and those behind it can take."""
_AT_ONCE = 16
"""How many hooks run at the same time. To start a process takes about a millisecond of the thread that elects."""

_log = logging.getLogger("carp_sidecar.hooks")


class _Job(NamedTuple):
    program: tuple[str, ...]
    change: dict[str, Any]
    done: Callable[[bool], object] | None


class HookRunner:
    """The hooks of all groups. Those of one group run one after the other, and the last call is always for the newest transition."""

    def __init__(
        self,
        *,
        timeout_s: float = HOOK_TIMEOUT_S,
        on_process: Callable[[str, int], object] = lambda *_: None,
    ) -> None:
        """``on_process`` gets a group, and the process id of its hook when it starts, or 0 when it has ended."""
        self._timeout_s = timeout_s
        self._on_process = on_process
        self._pending: dict[str, deque[_Job]] = {}
        self._workers: dict[str, asyncio.Task[None]] = {}
        self._slots = asyncio.Semaphore(_AT_ONCE)

    def fire(
        self,
        hook: Sequence[str],
        change: Mapping[str, Any],
        done: Callable[[bool], object] | None = None,
    ) -> None:
        """Queue ``hook`` for a transition (the document of the change stream); returns at once.

        ``done``: another program waits for this one, which is not for a transition. Gets whether it ended with exit code 0.
        """
        if not hook:
            return
        group = str(change["group"])
        queue = self._pending.setdefault(group, deque())
        job = _Job(tuple(hook), dict(change), done)
        if len(queue) >= _PENDING_PER_GROUP and done:
            done(False)  # a transition must not be skipped for it
            return
        if len(queue) >= _PENDING_PER_GROUP:
            # A hook can rely on it that FROM is the TO of the call before.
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

    async def wait(self, timeout_s: float) -> bool:
        """Wait until the hooks that run or are queued have ended. Return whether they have."""
        if self._workers:
            await asyncio.wait(list(self._workers.values()), timeout=timeout_s)
        return not self._workers

    async def close(self, *, grace_s: float) -> None:
        """Let hooks finish for at most ``grace_s``, then kill them."""
        await self.wait(grace_s)
        late = list(self._workers.values())
        for worker in late:
            worker.cancel()
        await asyncio.gather(*late, return_exceptions=True)

    async def _work(self, group: str) -> None:
        try:
            while queue := self._pending[group]:
                async with self._slots:
                    hook, change, done = queue.popleft()
                    outcome = await run_program(
                        _arguments(hook, change),
                        timeout_s=self._timeout_s,
                        environment=_environment(change),
                        on_start=partial(self._on_process, group),
                    )
                self._on_process(group, 0)
                _report(hook, change, outcome)
                if done:
                    done(not outcome.problem)
        finally:
            del self._pending[group], self._workers[group]


def _text(value: object) -> str:
    return "" if value is None else str(value)


def _arguments(hook: tuple[str, ...], change: Mapping[str, Any]) -> list[str]:
    return [
        *hook,
        *(
            _text(change.get(name))
            for name in ("group", "vhid", "interface", "from", "to", "reason")
        ),
    ]


def _environment(change: Mapping[str, Any]) -> dict[str, str]:
    names = ("group", "vhid", "interface", "from", "to", "reason", "master", "time")
    return {f"KUBECARP_{name.upper()}": _text(change.get(name)) for name in names}


def _report(hook: tuple[str, ...], change: Mapping[str, Any], outcome: Outcome) -> None:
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
