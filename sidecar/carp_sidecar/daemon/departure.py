"""Finds out, during a shutdown, whether a new pod will replace this one on the same node.

If so, a master may leave its virtual IPs in the kernel for the new pod (see ``group/parking.py``).
Only the agent can ask Kubernetes. It writes the answer to a file next to the configuration, and
this module reads that file.
"""

import asyncio
from pathlib import Path

from carp_common.documents.departure import DEPARTURE_FILE, REMOVED, REPLACED, RUNNING

REPORT_LIMIT_S = 6.0
"""How long we wait for the agent's report.

Both containers get SIGTERM at about the same time, and the agent reports within 5 s.
"""
_POLL_S = 0.05
_DISK_TIMEOUT_S = 1.0


class Departure:
    """Reads the agent's report. Without a report, we assume that no pod follows."""

    def __init__(self, config_path: str) -> None:
        self._file = Path(config_path).with_name(DEPARTURE_FILE)
        self._first_report: asyncio.Task[bytes] | None = None
        self._result: asyncio.Task[bool] | None = None

    async def may_be_replaced(self) -> bool:
        """Return whether a replacement is still possible, without waiting for the final report.

        All callers share one reading of the file.
        """
        self._first_report = self._first_report or asyncio.create_task(self._read())
        return await self._first_report in (RUNNING, REPLACED)

    async def is_replaced(self) -> bool:
        """Wait for the final report, and return whether a new pod will replace this one.

        All callers share the wait.
        """
        self._result = self._result or asyncio.create_task(self._wait())
        return await self._result

    async def _wait(self) -> bool:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + REPORT_LIMIT_S
        while True:
            report = await self._read()
            if report in (REPLACED, REMOVED) or loop.time() >= deadline:
                return report == REPLACED
            await asyncio.sleep(_POLL_S)

    async def _read(self) -> bytes:
        try:
            async with asyncio.timeout(_DISK_TIMEOUT_S):
                return await asyncio.to_thread(self._file.read_bytes)
        except OSError:  # TimeoutError is a subclass of OSError.
            return b""
