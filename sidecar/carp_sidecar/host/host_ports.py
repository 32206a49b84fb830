"""Keeps the list of the hostPorts on a node up to date, so that the operator can report those that answer at a virtual address."""

__all__ = ["HostPorts"]

import asyncio
import contextlib
from typing import Any

from carp_sidecar.kernel.host_ports import HostPort, read_host_ports

_LOOK_S = 5.0


class HostPorts:
    """Empty until ``start``."""

    def __init__(self) -> None:
        self._found: list[HostPort] = []
        self._task: asyncio.Task[None] | None = None

    def start(self) -> None:
        self._task = asyncio.create_task(self._follow(), name="hostPorts")

    def close(self) -> None:
        if self._task:
            self._task.cancel()

    def status(self) -> list[dict[str, Any]]:
        """``host_ports`` of the status document."""
        return [
            {"port": one.port, "protocol": one.protocol, "legacy": one.is_legacy}
            for one in self._found
        ]

    async def _follow(self) -> None:
        while True:
            with contextlib.suppress(
                OSError
            ):  # Another program may just be replacing the rules. The fence reports a lack of nftables.
                self._found = await asyncio.to_thread(read_host_ports)
            await asyncio.sleep(_LOOK_S)
