"""Whether another sidecar will follow this one on its host. Only the agent of a pod can find that out."""

__all__ = ["REPORT_LIMIT_S", "Departure"]

import asyncio
from pathlib import Path

from carp_common.departure import DEPARTURE_FILE, REMOVED, REPLACED, RUNNING

REPORT_LIMIT_S = 6.0
"""Both containers get SIGTERM at about the same time, and the agent reports within 5 s."""
_LOOK_S = 0.05
_DISK_LIMIT_S = 1.0


class Departure:
    """Reads the report beside the configuration. Without one, no sidecar follows, so that nothing stays behind."""

    def __init__(self, config_path: str) -> None:
        self._file = Path(config_path).with_name(DEPARTURE_FILE)
        self._verdict: asyncio.Task[bool] | None = None

    async def may_be_replaced(self) -> bool:
        """This does not wait for the report."""
        return await self._read() in (RUNNING, REPLACED)

    async def is_replaced(self) -> bool:
        """All groups share one wait for the report."""
        self._verdict = self._verdict or asyncio.create_task(self._wait())
        return await self._verdict

    async def _wait(self) -> bool:
        loop = asyncio.get_running_loop()
        deadline = loop.time() + REPORT_LIMIT_S
        while (report := await self._read()) not in (REPLACED, REMOVED) and loop.time() < deadline:  # noqa: ASYNC110
            await asyncio.sleep(_LOOK_S)
        return report == REPLACED

    async def _read(self) -> bytes:
        try:
            async with asyncio.timeout(_DISK_LIMIT_S):
                return await asyncio.to_thread(self._file.read_bytes)
        except OSError:  # This includes the timeout.
            return b""
