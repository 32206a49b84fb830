"""Follows the status file of carp-detour, and notices when that process no longer writes it."""

__all__ = ["DetourStatus"]

import contextlib
import json
import threading
import time
from collections.abc import Callable
from typing import Any

from carp_agent import files
from carp_common.detour_view import STATUS_FILE

_LOOK_S = 0.1
"""Clients behind an ingress controller wait for the operator, and the operator waits for this report."""
_SILENT_S = 15.0
"""The detour writes its status every second, unless it waits for the kernel."""
_GONE = {
    "active": False,
    "reason": "carp-detour hangs or does not run; look at the container detour of the node's pod",
}


class DetourStatus:
    """``run`` it in a thread of its own."""

    def __init__(self, folder: str, on_change: Callable[[dict[str, Any]], None]) -> None:
        self._path = f"{folder}/{STATUS_FILE}"
        self._on_change = on_change
        self._ended = threading.Event()
        self._status: dict[str, Any] = {}
        self._written_at = 0.0
        self._read_at = time.monotonic()

    def run(self) -> None:
        while not self._ended.wait(_LOOK_S):
            self.look(time.monotonic())

    def end(self) -> None:
        self._ended.set()

    def look(self, now: float) -> None:
        status = self._status
        if (written_at := files.written_at(self._path)) != self._written_at:
            self._written_at = written_at
            with contextlib.suppress(ValueError, TypeError, RecursionError):  # the same as no file
                status, self._read_at = dict(json.loads(files.read(self._path) or b"")), now
        if now - self._read_at > _SILENT_S:
            status = _GONE
        if status != self._status:
            self._status = status
            self._on_change(status)
