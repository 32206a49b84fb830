"""Reads the configuration again while the daemon runs. An invalid one changes nothing."""

import asyncio
import contextlib
import logging
from collections.abc import Awaitable, Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from typing import Any

from carp_common.runtime.logs import log_event
from carp_common.status.sidecar import ConfigStatus
from carp_protocol.errors import ConfigError, Problem
from carp_protocol.settings.agent import AgentConfigResult
from carp_protocol.settings.config import SidecarConfig
from carp_sidecar.daemon.config_changes import config_changes
from carp_sidecar.daemon.config_file import load, load_from_agent
from carp_sidecar.daemon.group_index import GroupIndex
from carp_sidecar.runtime.logs import iso_time
from carp_sidecar.runtime.timers import in_slices

_log = logging.getLogger("carp_sidecar.daemon")

_RELOAD_GRACE_S = 5.0
"""How long a stop waits for a reload, which may be stuck on a disk that hangs."""


class Reloader:
    """Holds the running configuration and reloads it. Reloads run one after another."""

    def __init__(
        self,
        path: str,
        config: SidecarConfig,
        problems: Sequence[Problem],
        *,
        has_agent: bool,
        allow_exec: bool,
        apply: Callable[[SidecarConfig, GroupIndex], Awaitable[None]],
        report: Callable[[Mapping[str, Any]], None],
    ) -> None:
        """Create the reloader. The callback ``apply`` puts a new configuration into effect.

        It gets the former configuration and the ``GroupIndex`` of the new one.
        """
        self._loop = asyncio.get_running_loop()
        self._path = path
        self.config = config
        self._has_agent = has_agent
        self._apply = apply
        self._report = report
        self._allow_exec = allow_exec
        self.problems = list(problems)
        self._refused: tuple[str, ...] = ()
        """The names of the groups in the agent's configuration that could not be applied."""
        self._changes: list[str] | None = None
        """What the last reload has changed, for the status. None if the agent writes the file."""
        self._loaded = iso_time()
        self._generation = config.generation
        """The version number of the last configuration that has been applied to all groups."""
        self.lock = asyncio.Lock()
        """Keeps the start, the reloads and the stop from overlapping."""
        self._thread = ThreadPoolExecutor(1, "configuration")
        self._reloads: set[asyncio.Task[Any]] = set()
        self._next_reload: asyncio.Task[list[str]] | None = None

    def request(self) -> asyncio.Future[list[str]]:
        """Read the configuration again, and apply what differs.

        The future's result lists the errors for which the configuration was rejected, in which case
        nothing has changed. The reload continues even if the caller is cancelled, because otherwise
        half of the groups would keep the old configuration.
        """
        if not self._next_reload:  # A reload that has not begun yet will read the same file.
            self._next_reload = self._loop.create_task(self._reload())
            self._reloads.add(self._next_reload)
            self._next_reload.add_done_callback(self._reloads.discard)
        return asyncio.shield(self._next_reload)

    async def close(self) -> None:
        """Wait briefly for a running reload, and cancel all others.

        The reload lock is never released, because a later reload could start groups that nothing
        would stop.
        """
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(_RELOAD_GRACE_S):
                await self.lock.acquire()
        for reload in self._reloads:
            reload.cancel()
        self._thread.shutdown(wait=False)

    def status(self) -> ConfigStatus:
        """Return the field ``config`` of the status document."""
        status: ConfigStatus = {
            "path": self._path,
            "generation": self._generation,
            "loaded": self._loaded,
            "problems": [str(problem) for problem in self.problems],
            "refused": self._refused,
            "notices": [str(notice) for notice in self.config.notices],
        }
        if self._changes is not None:
            status["changes"] = self._changes
        return status

    def log_notices(self) -> None:
        """Log the warnings about the running configuration."""
        for notice in self.config.notices:
            log_event(_log, logging.WARNING, str(notice), config=self._path)

    async def _reload(self) -> list[str]:
        async with self.lock:
            self._next_reload = None
            try:
                loaded = await self._loop.run_in_executor(
                    self._thread, in_slices, self._loop, self._read
                )
            except ConfigError as error:
                errors = [str(problem) for problem in error.problems]
                self.problems = error.problems
            else:
                errors = self._restart_errors(loaded.config)
                self.problems = [Problem("", error) for error in errors]
                if not errors:
                    await self._use(loaded)
            change = {
                "event": "config",
                "generation": self.config.generation,
                "runs": not errors,
                "problems": [str(problem) for problem in self.problems],
            }
            self._report(change)
            return errors

    async def _use(self, loaded: AgentConfigResult) -> None:
        index = await self._loop.run_in_executor(
            self._thread, in_slices, self._loop, GroupIndex, loaded.config.groups
        )
        old = self.config
        if not self._has_agent:
            self._changes = await self._loop.run_in_executor(
                self._thread, in_slices, self._loop, config_changes, old, loaded.config
            )
        self.config = loaded.config
        await self._apply(old, index)
        self.log_notices()
        self._loaded = iso_time()
        self._generation = loaded.config.generation
        self.problems = list(loaded.problems)
        self._refused = loaded.refused

    def _read(self) -> AgentConfigResult:
        """Read the configuration. This runs in a thread, because a disk may hang."""
        if self._has_agent:
            return load_from_agent(self._path, self.config.groups, allow_exec=self._allow_exec)
        return AgentConfigResult(config=load(self._path))

    def _restart_errors(self, config: SidecarConfig) -> list[str]:
        """Return an error for each changed setting that needs a restart of the daemon."""
        fixed = ("state_dir", "control_socket")
        changed = [name for name in fixed if getattr(config, name) != getattr(self.config, name)]
        return [
            f"{name}: cannot change while the sidecar runs; restart it for that, "
            "or put the old value back"
            for name in changed
        ]
