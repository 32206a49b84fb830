"""Gives the guardian its orders for the case that this process is killed, and notices when the guardian is killed."""

__all__ = ["GuardianLink"]

import asyncio
import logging
import time
from collections.abc import Callable

from carp_sidecar.guardian.supervisor import Cleanup, Connection

log = logging.getLogger("carp_sidecar.guardian_link")


class GuardianLink:
    """The sidecar's end of the connection; for the loop's thread. Without a connection there is no guardian, as in unit tests."""

    def __init__(self, loop: asyncio.AbstractEventLoop, connection: Connection | None) -> None:
        self._loop = loop
        self._connection = connection
        self._cleanups: dict[str, Cleanup] = {}
        self._tables = b""
        self._hooks: dict[str, int] = {}
        self._writing = False
        self._stop_at = 0.0

    def start(self, on_death: Callable[[], object]) -> None:
        """Call ``on_death`` if the guardian dies."""
        if self._connection:
            self._loop.add_reader(self._connection.lifeline, on_death)

    def set(self, group: str, cleanup: Cleanup) -> None:
        """Set or replace what the guardian does for a group."""
        self._cleanups[group] = cleanup
        self._write_soon()

    def clear(self, group: str) -> None:
        """The guardian has nothing to do for a group any more."""
        if self._cleanups.pop(group, None):
            self._write_soon()

    def set_tables(self, transaction: bytes) -> None:
        """Set the netfilter transaction that removes the fence. The guardian sends it last."""
        self._tables = transaction
        self._write_soon()

    def set_hook(self, group: str, pid: int) -> None:
        """Set the process of a group's hook, which the guardian kills. 0: it has ended."""
        self._hooks[group] = pid
        self._write_soon()

    def allow_stop(self, for_s: float) -> None:
        """If this process has to stop, give it at least this long."""
        if self._connection:
            self._stop_at = max(self._stop_at, time.monotonic() + for_s)
            self._connection.orders.allow_stop(self._stop_at)

    def close(self) -> None:
        """This process ends. The guardian removes the addresses that the kernel has not removed yet."""
        self._hooks.clear()
        if not self._cleanups:
            self._tables = b""
        self._write()
        self.forget_guardian()

    def forget_guardian(self) -> None:
        """The guardian has ended, so there is no one to write to."""
        if self._connection:
            self._loop.remove_reader(self._connection.lifeline)
            self._connection = None

    def _write_soon(self) -> None:
        """Once for all groups that take over together."""
        if not self._writing:
            self._writing = True
            self._loop.call_soon(self._write)

    def _write(self) -> None:
        self._writing = False
        hooks = filter(None, self._hooks.values())
        if self._connection and not self._connection.orders.write(
            self._cleanups.values(), self._tables, hooks
        ):
            log.warning(
                "too many groups for the guardian: if this process is killed, some addresses stay until their lifetime ends"
            )
