"""Moves work that grows with the node or the cluster out of the detour's main loop.

Reading a large conntrack table takes seconds. In that time, the main loop has to react to the next
dead host, and to renew the leases of its rules.
"""

from collections.abc import Callable, Sequence

from carp_common.documents.detour_view import View
from carp_common.objects.detour_report import DetourReport, merge
from carp_detour.liveness.snapshot import HostSnapshot
from carp_detour.part import Part
from carp_detour.worker import Worker

_STOP_TIMEOUT_S = 10.0
"""How long to wait for the thread to stop.

A scan of a very large conntrack table ends within this time, and the pod is not killed yet.
"""


class BackgroundJob:
    """Runs a function in a background thread on request.

    All requests that arrive during a run are coalesced into one further run.
    """

    def __init__(self, name: str, job: Callable[[], None]) -> None:
        self._job = job
        self._error: Exception | None = None
        self._is_running = False
        self._worker = Worker(name, self._step)

    def request(self) -> None:
        """Schedule another run.

        If the last run failed, raise its error for the caller to report.
        """
        self._worker.wake()
        if error := self._error:
            raise error

    @property
    def is_idle(self) -> bool:
        """Whether no run is in progress, and ``request`` has no error to raise."""
        return not (self._is_running or self._error)

    def stop(self) -> None:
        """End the thread, after the current run."""
        self._worker.stop(_STOP_TIMEOUT_S)

    def _step(self) -> None:
        self._is_running = True
        try:
            self._job()
        except Exception as error:  # noqa: BLE001 - ``request`` raises it
            self._error = error
        else:
            self._error = None
        self._is_running = False


class BackgroundParts:
    """Runs several features of the detour, each a ``Part``, in one background thread.

    This object is itself a ``Part``. Its ``tick`` calls each feature's ``update``, so that method
    also has to renew the timeouts of the feature's nftables rules.
    """

    def __init__(self, name: str, parts: Sequence[Part]) -> None:
        self._parts = parts
        self._inputs = View(""), HostSnapshot()
        self._job = BackgroundJob(name, self._update_parts)

    def update(self, view: View, snapshot: HostSnapshot) -> None:
        """Have the thread update each feature with this view of the cluster and its hosts."""
        self._inputs = view, snapshot
        self._job.request()

    def tick(self) -> None:
        """Have the thread update each feature again, which renews the timeouts of its rules."""
        self._job.request()

    @property
    def is_idle(self) -> bool:
        """Whether each feature is idle, and its last update has succeeded."""
        return self._job.is_idle and all(part.is_idle for part in self._parts)

    def status(self) -> DetourReport:
        """Return the fields that the features in this thread add to the detour's status."""
        return merge(part.status() for part in self._parts)

    def close(self, view: View | None) -> None:
        """Stop the background thread, and close each feature that it ran."""
        self._job.stop()
        for part in self._parts:
            part.close(view)

    def _update_parts(self) -> None:
        view, snapshot = self._inputs
        errors = []
        for part in self._parts:
            try:
                part.update(view, snapshot)
            except OSError as error:  # As in the main loop, that does not stop the next part.
                errors.append(error)
        if errors:
            raise errors[0]
