"""Tells the other containers of the pod whether a new pod will replace this one.

During an upgrade, the sidecar and the detour leave their addresses and firewall rules for the next
pod, so that connections survive. When kubecarp is uninstalled, they must clean up instead. SIGTERM
looks the same in both cases, and only the agent can ask the API server. So the agent checks whether
its DaemonSet still exists, and writes the answer, which we call the report, into a "departure file"
in each container's directory.

The report "removed" costs little if it is wrong, because the next pod starts from the files on the
node. The agent deletes these files, which contain keys, only on the stronger evidence of
``is_uninstalled``.
"""

import contextlib
import json
import threading
from collections.abc import Callable
from http import HTTPStatus

from carp_agent import files
from carp_agent.errors import ApiError
from carp_agent.kube.api_probe import PROBE_URL
from carp_agent.kube.kubeapi import ApiConnection
from carp_common.documents.departure import DEPARTURE_FILE, REMOVED, REPLACED, RUNNING
from carp_common.documents.schema import PARSE_ERRORS, read
from carp_common.objects import k8s
from carp_common.runtime.logs import Log

_REFUSED = (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN)
"""These mean that the DaemonSet is gone, unless this agent was cut off before it was stopped.

Uninstalling the Helm release also removes the permission to read the DaemonSet. So does a rollback
to a version that lacks this permission.
"""
_API_TIMEOUT_S = 5.0


class Departure:
    """Writes the departure files of the detour and the sidecar.

    ``folder`` is the detour's directory, and is empty if there is no detour. ``daemon_set`` has the
    form NAMESPACE/NAME. If it is empty, nothing is reported.
    """

    def __init__(
        self,
        folder: str,
        daemon_set: str,
        connect: Callable[[], ApiConnection],
        log: Log,
        *,
        sidecar_folder: str = "",
    ) -> None:
        self._detour_folder = folder
        self._daemon_set = daemon_set
        self._connect = connect
        self._log = log
        self._sidecar_folder = sidecar_folder
        self._is_removed = self._loses_detour = self._has_announced = False
        self._is_uninstalled = False

    def withdraw(self) -> None:
        """Remove the files that an earlier agent container of this pod wrote when it stopped."""
        for folder in filter(None, (self._detour_folder, self._sidecar_folder)):
            with contextlib.suppress(OSError):
                files.remove(f"{folder}/{DEPARTURE_FILE}")
        self.announce()

    def announce(self) -> None:
        """Tell the sidecar to expect a report when the pod stops.

        Call this repeatedly. On a new node, it fails until the sidecar has made its directory
        writable for the agent.
        """
        if self._daemon_set and self._sidecar_folder and not self._has_announced:
            with contextlib.suppress(OSError):
                files.replace(f"{self._sidecar_folder}/{DEPARTURE_FILE}", RUNNING)
                self._has_announced = True

    def report(self, *, was_cut_off: bool = False) -> None:
        """Find out whether the pod will be replaced, and write the answer.

        If the API server does not respond in time, we report a replacement. The firewall rules then
        stay until they expire. ``was_cut_off`` says that the API server has refused this agent or
        ignored it for a while, so that another refusal is no sign of an uninstallation.
        """
        if not self._daemon_set:
            return
        self._has_announced = True  # Nothing may overwrite the report.
        thread = threading.Thread(
            target=self._check_daemon_set, args=(was_cut_off,), name="departure", daemon=True
        )
        thread.start()
        thread.join(_API_TIMEOUT_S)
        self._write(
            self._detour_folder, REMOVED if self._is_removed or self._loses_detour else REPLACED
        )
        self._write(self._sidecar_folder, REMOVED if self._is_removed else REPLACED)

    def is_uninstalled(self) -> bool:
        """Return whether kubecarp has left this node for good. Call it last, after ``report()``.

        A pod that is deleted by force loses its token as in an uninstallation. But the kubelet
        soon kills that pod, or starts the next one, whose agent withdraws the report.
        """
        report = files.read(f"{self._sidecar_folder}/{DEPARTURE_FILE}")
        return self._is_uninstalled and report == REMOVED

    def _write(self, folder: str, report: bytes) -> None:
        if not folder:
            return
        try:
            files.replace(f"{folder}/{DEPARTURE_FILE}", report)
        except OSError as error:
            self._log.warning(
                "connections may break when this pod is replaced, "
                f"because {folder} cannot be written: {error.strerror}",
                condition="departure",
            )

    def _check_daemon_set(self, was_cut_off: bool) -> None:
        namespace, _, name = self._daemon_set.partition("/")
        status, response = self._get(f"/apis/apps/v1/namespaces/{namespace}/daemonsets/{name}")
        if status in _REFUSED:
            self._is_removed = not was_cut_off
            self._is_uninstalled = self._is_removed and self._has_lost_all_rights()
        else:
            self._is_removed = status == HTTPStatus.NOT_FOUND or _is_deleted_untrusted(response)
            self._is_uninstalled = self._is_removed
            self._loses_detour = _lacks_detour_untrusted(response)

    def _has_lost_all_rights(self) -> bool:
        """Return whether the agent's role or its ServiceAccount has been deleted.

        After a rollback, the agent may still read CarpNodes. An API server that has not loaded
        the roles yet refuses everything too, but is not ready.
        """
        if self._get(PROBE_URL)[0] not in _REFUSED:
            return False
        return self._get("/readyz")[0] in (HTTPStatus.OK, HTTPStatus.UNAUTHORIZED)

    def _get(self, path: str) -> tuple[int, bytes]:
        """Return the status of the response, which is 0 without one, and the body of a success."""
        try:
            with contextlib.closing(self._connect()) as connection:
                return HTTPStatus.OK, connection.request("GET", path)
        except ApiError as error:
            return error.status, b""


def _is_deleted_untrusted(response: bytes) -> bool:
    try:
        return "deletionTimestamp" in json.loads(response)["metadata"]
    except PARSE_ERRORS:
        return False


def _lacks_detour_untrusted(response: bytes) -> bool:
    """Return whether the DaemonSet has no detour container, because an upgrade turned it off."""
    try:
        containers = read(k8s.Workload, json.loads(response)).spec.template.spec.containers
    except PARSE_ERRORS:
        return False
    return bool(containers) and all(container.name != "detour" for container in containers)
