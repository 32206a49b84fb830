"""Finds out why the pod ends. The detour and the sidecar leave their work to the next pod, and clean up if none follows."""

__all__ = ["Departure"]

import contextlib
import json
import threading
from collections.abc import Callable

from carp_agent import files
from carp_agent.errors import ApiError
from carp_agent.kubeapi import Connection
from carp_common.departure import DEPARTURE_FILE, REMOVED, REPLACED, RUNNING
from carp_common.logs import Log

_GONE = (401, 403, 404)
"""The right to read the DaemonSet goes with the release. So this also covers a rollback to a version without it."""
_ANSWER_S = 5.0


class Departure:
    """``daemon_set``: NAMESPACE/NAME. Without it, nothing is reported. ``folder`` is that of the detour, if there is one."""

    def __init__(
        self,
        folder: str,
        daemon_set: str,
        connect: Callable[[], Connection],
        log: Log,
        *,
        sidecar_folder: str = "",
    ) -> None:
        self._folder, self._daemon_set, self._connect, self._log = folder, daemon_set, connect, log
        self._sidecar_folder = sidecar_folder
        self._is_removed = self._loses_detour = self._has_announced = False

    def withdraw(self) -> None:
        """The report of an earlier agent is wrong, because only its container has ended."""
        for folder in filter(None, (self._folder, self._sidecar_folder)):
            with contextlib.suppress(OSError):
                files.remove(f"{folder}/{DEPARTURE_FILE}")
        self.announce()

    def announce(self) -> None:
        """Let the sidecar know that a report will come. Repeat this, because on a new node the sidecar has to share its folder first."""
        if self._daemon_set and self._sidecar_folder and not self._has_announced:
            with contextlib.suppress(OSError):
                files.replace(f"{self._sidecar_folder}/{DEPARTURE_FILE}", RUNNING)
                self._has_announced = True

    def report(self) -> None:
        """If the API server does not answer in time, the rules stay until their lease ends."""
        if not self._daemon_set:
            return
        self._has_announced = True  # Nothing may overwrite the report.
        asking = threading.Thread(target=self._ask, name="departure", daemon=True)
        asking.start()
        asking.join(_ANSWER_S)
        self._write(self._folder, REMOVED if self._is_removed or self._loses_detour else REPLACED)
        self._write(self._sidecar_folder, REMOVED if self._is_removed else REPLACED)

    def _write(self, folder: str, report: bytes) -> None:
        if not folder:
            return
        try:
            files.replace(f"{folder}/{DEPARTURE_FILE}", report)
        except OSError as error:
            self._log.warning(
                f"connections may break when this pod is replaced, because {folder} cannot be written: {error.strerror}"
            )

    def _ask(self) -> None:
        namespace, _, name = self._daemon_set.partition("/")
        try:
            with contextlib.closing(self._connect()) as connection:
                answer = connection.request(
                    "GET", f"/apis/apps/v1/namespaces/{namespace}/daemonsets/{name}"
                )
        except ApiError as error:
            self._is_removed = error.status in _GONE
        else:
            self._is_removed = _is_deleted_untrusted(answer)
            self._loses_detour = _lacks_detour_untrusted(answer)


def _is_deleted_untrusted(answer: bytes) -> bool:
    try:
        return "deletionTimestamp" in json.loads(answer)["metadata"]
    except (ValueError, LookupError, TypeError, RecursionError):
        return False


def _lacks_detour_untrusted(answer: bytes) -> bool:
    """Whether an upgrade has switched the detour off."""
    try:
        containers = json.loads(answer)["spec"]["template"]["spec"]["containers"]
        return all(container["name"] != "detour" for container in containers)
    except (ValueError, LookupError, TypeError, RecursionError):
        return False
