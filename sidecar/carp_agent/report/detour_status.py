"""Follows the status file of ``carp-detour``, and detects when that process stops writing it.

The detour has no access to the API server, so the agent copies its status into the node's CarpNode
object.
"""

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
from carp_common.family import Family
from carp_common.objects.detour_report import NO_DETOUR, DetourFile, DetourReport
from carp_common.runtime.file_changes import changes
from carp_common.status.codes import Code

_STALE_AFTER_S = 15.0
"""After this time without a new status, we report that the detour does not run.

The detour touches its status file every second, unless it is waiting for the kernel.
"""
_POLL_S = _STALE_AFTER_S / 10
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
        self._parsed: tuple[bytes | None, bool] | None = None
        """The content of the file and the result of ``_runs_cilium``, while the status has them."""
        self._read_at = self._looked_at = time.monotonic()
        self.without_rules = frozenset[Family]()
        """The families in which kube-proxy's rules are missing."""

    def run(self) -> None:
        """Follow the file until ``end()`` is called.

        A change counts at once, because the operator waits for this status before it sets the pods
        of a dead node to not ready. Clients behind an ingress controller get errors until then.
        """
        for _ in changes(Path(self._path), _POLL_S):
            if self._ended.is_set():
                return
            self.poll(time.monotonic())

    def end(self) -> None:
        self._ended.set()

    def poll(self, now: float) -> None:
        """Read the file if it has changed."""
        status = self._status
        if (written_at := files.written_at(self._path)) != self._written_at:
            self._written_at = written_at
            inputs = files.read(self._path), _runs_cilium()
            if inputs == self._parsed:
                # A touch causes no event, so it may be nearly as old as the last look.
                self._read_at = max(self._looked_at, now - _POLL_S)
            elif parsed := self._parse(*inputs):
                status = parsed
                self._parsed = inputs
                self._read_at = now
        self._looked_at = now
        if now - self._read_at > _STALE_AFTER_S:
            status = _NOT_RUNNING
            self._parsed = None
            self.without_rules = frozenset()
        if status != self._status:
            self._status = status
            self._on_change(status)

    def _parse(self, data: bytes | None, runs_cilium: bool) -> DetourReport | None:
        """Return the status in a file. A malformed file is treated like a missing one."""
        try:
            content = json.loads(data or b"")
            self.without_rules = frozenset(read(DetourFile, content).without_rules)
            report = read(DetourReport, content)
        except PARSE_ERRORS:
            return None
        return within_limits(
            structs.replace(report, cluster_ips=self._cluster_ips, cilium=runs_cilium)
        )


def _runs_cilium() -> bool:
    try:
        return bool(socket.if_nametoindex("cilium_host"))
    except OSError:
        return False
