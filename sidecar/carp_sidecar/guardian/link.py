"""The daemon's side of its connection to the guardian.

This module keeps the guardian's cleanup instructions up to date, and notices when the guardian
itself dies. ``GuardianConnection.orders`` is the shared memory that holds those instructions.
"""

import asyncio
import logging
import time
from collections.abc import Callable

from carp_sidecar.guardian.supervisor import Cleanup, GuardianConnection

log = logging.getLogger("carp_sidecar.guardian_link")


class GuardianLink:
    """Publishes cleanup instructions to the guardian. Use it only from the event loop's thread.

    If ``connection`` is None, as in unit tests, there is no guardian and nothing is published.
    """

    def __init__(
        self, loop: asyncio.AbstractEventLoop, connection: GuardianConnection | None
    ) -> None:
        self._loop = loop
        self._connection = connection
        self._cleanups: dict[str, Cleanup] = {}
        self._tables = b""
        self._hooks: dict[str, int] = {}
        self._is_full = False
        self._is_write_scheduled = False
        self._stop_deadline = 0.0

    def start(self, on_death: Callable[[], object]) -> None:
        """Call ``on_death`` if the guardian dies."""
        if self._connection:
            self._loop.add_reader(self._connection.lifeline, on_death)

    def set(self, group: str, cleanup: Cleanup) -> None:
        """Set or replace what the guardian does for a group."""
        self._cleanups[group] = cleanup
        self._write_soon()

    def clear(self, group: str) -> None:
        """Remove the cleanup instructions of a group."""
        if self._cleanups.pop(group, None):
            self._write_soon()

    def set_tables(self, transaction: bytes) -> None:
        """Set the netfilter transaction that removes our nftables tables.

        The guardian sends it after it has removed the addresses.
        """
        self._tables = transaction
        self._write_soon()

    def set_hook(self, group: str, pid: int) -> None:
        """Record the process ID of a group's running hook program, for the guardian to kill.

        A ``pid`` of 0 means that the hook has exited.
        """
        self._hooks[group] = pid
        self._write_soon()

    def beat(self) -> None:
        """Show that the event loop runs. The guardian kills a sidecar that stops calling this."""
        if self._connection:
            self._connection.orders.beat()

    def allow_stop(self, for_s: float) -> None:
        """Ask the guardian not to kill this process in the next ``for_s`` seconds of a shutdown."""
        if self._connection:
            self._stop_deadline = max(self._stop_deadline, time.monotonic() + for_s)
            self._connection.orders.allow_stop(self._stop_deadline)

    def close(self) -> None:
        """Write the final instructions before this process exits.

        If a group still has instructions, the kernel has not confirmed the removal of its
        addresses, and the guardian removes them.
        """
        self._hooks.clear()
        if not self._cleanups:
            self._tables = b""
        self._write()
        self.forget_guardian()

    def forget_guardian(self) -> None:
        """Stop watching the guardian and writing to it."""
        if self._connection:
            self._loop.remove_reader(self._connection.lifeline)
            self._connection = None

    def _write_soon(self) -> None:
        """Schedule a write. All groups that take over in one loop iteration share it."""
        if not self._is_write_scheduled:
            self._is_write_scheduled = True
            self._loop.call_soon(self._write)

    def _write(self) -> None:
        self._is_write_scheduled = False
        hooks = filter(None, self._hooks.values())
        if not self._connection:
            return
        was_full = self._is_full
        orders = self._connection.orders
        self._is_full = not orders.write(self._cleanups.values(), self._tables, hooks)
        condition = {"fields": {"condition": "guardian-full"}}
        if self._is_full:
            log.warning(
                "too many groups for the guardian: if this process is killed, "
                "some addresses stay until their lifetime ends",
                extra=condition,
            )
        elif was_full:
            log.info("the guardian has room for all groups again", extra=condition)
