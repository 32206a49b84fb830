"""Follows the status file of ``carp-detour``, and detects when that process stops writing it.

The detour has no access to the API server, so the agent copies its status into the node's CarpNode
object.
"""

import contextlib
import json
import socket
import threading
import time
from collections.abc import Callable
from pathlib import Path

from msgspec import structs

from carp_agent import files
from carp_common.documents.detour_view import STATUS_FILE
from carp_common.documents.schema import PARSE_ERRORS, read, within_limits
from carp_common.objects.detour_report import NO_DETOUR, DetourFile, DetourReport
from carp_common.runtime.file_changes import changes
from carp_common.status.codes import Code

_STALE_AFTER_S = 15.0
"""After this time without a new status, we report that the detour does not run.

The detour writes its status every second, unless it is waiting for the kernel.
"""
_NOT_RUNNING = DetourReport(
    active=False,
    reason="carp-detour hangs or does not run; look at the container detour of the node's pod",
    reason_code=Code.NOT_RUNNING.value,
)


class DetourStatus:
    """Calls ``on_change`` with each new status of the detour. Run it in a dedicated thread."""

    def __init__(
        self, folder: str, on_change: Callable[[DetourReport], None], *, cluster_ips: bool = False
    ) -> None:
        # The agent chooses which Services the detour sees, so the detour cannot report this.
        self._cluster_ips = cluster_ips
        self._path = f"{folder}/{STATUS_FILE}"
        self._on_change = on_change
        self._ended = threading.Event()
        self._status = NO_DETOUR
        self._written_at = 0.0
        self._read_at = time.monotonic()
        self.without_rules = frozenset[int]()
        """The address lengths of the families in which kube-proxy's rules are missing."""

    def run(self) -> None:
        """Follow the file until ``end()`` is called.

        A change counts at once, because the operator waits for this status before it sets the pods
        of a dead node to not ready. Clients behind an ingress controller get errors until then.
        """
        for _ in changes(Path(self._path), _STALE_AFTER_S / 10):
            if self._ended.is_set():
                return
            self.look(time.monotonic())

    def end(self) -> None:
        self._ended.set()

    def look(self, now: float) -> None:
        """Read the file if it has changed."""
        status = self._status
        if (written_at := files.written_at(self._path)) != self._written_at:
            self._written_at = written_at
            # A malformed file is treated like a missing one.
            with contextlib.suppress(*PARSE_ERRORS):
                content = json.loads(files.read(self._path) or b"")
                self.without_rules = frozenset(read(DetourFile, content).without_rules)
                added = {"cluster_ips": self._cluster_ips, "cilium": _runs_cilium()}
                status = within_limits(structs.replace(read(DetourReport, content), **added))
                self._read_at = now
        if now - self._read_at > _STALE_AFTER_S:
            status = _NOT_RUNNING
            self.without_rules = frozenset()
        if status != self._status:
            self._status = status
            self._on_change(status)


def _runs_cilium() -> bool:
    try:
        return bool(socket.if_nametoindex("cilium_host"))
    except OSError:
        return False
