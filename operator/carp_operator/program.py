"""The operator's main loop: wait for the Lease, list all objects, then watch and reconcile.

Several replicas of the operator may run, and the one that holds the Lease is the leader. The leader
works in terms (``term.py``). A replica that loses the Lease waits for it again. A replica stays
small until it leads for the first time, because only then does it import kopf and the planners.

The HTTP endpoints run in every replica. So does the marking of pods (``marks/marker.py``),
which sets the pods of a host to not ready when the host stops answering pings.
"""

import asyncio
import contextlib
import logging
import os
import secrets
import signal
import socket
import time
from importlib import import_module
from typing import TYPE_CHECKING

from carp_common.runtime.backoff import Backoff
from carp_operator.endpoints import serve
from carp_operator.kube.api import Api, ApiError
from carp_operator.kube.lease import Lease
from carp_operator.metrics import Metrics
from carp_operator.settings import LEADER_MODULE, Settings
from carp_operator.tasks import unless_stopped, until_one_ends

if TYPE_CHECKING:
    from carp_operator.groups.world import World
    from carp_operator.term import Term

_FIRST_READ_S = 15.0
"""How long a ready replica that becomes the leader stays ready while it reads the cluster."""
_NOT_READ = "the operator has not read the cluster yet"
_RETRY_S = (0.5, 5.0)
"""The first and the longest pause between two terms.

After a term that lasted longer than the longest pause, the backoff starts over.
"""

_log = logging.getLogger(__name__)


class _Leader:
    """Runs one term after the other while this replica holds the Lease."""

    def __init__(self, settings: Settings, api: Api, metrics: Metrics) -> None:
        self._identity = f"{socket.gethostname()}_{os.getpid()}_{secrets.token_hex(4)}"
        self.lease = (
            Lease(
                api,
                settings.namespace,
                self._identity,
                marks_pods=settings.mark_pods,
                refused=lambda: self._term.cache.world.refused if self._term else {},
            )
            if settings.leader_election
            else None
        )
        self._settings = settings
        self._api = api
        self._metrics = metrics
        self._term: Term | None = None
        self._term_error = ""
        self._has_been_ready = False
        self._leads_since: float | None = None

    def liveness_error(self) -> str:
        """Return why the process should be restarted, or an empty string for ``/healthz``."""
        return self._term.liveness_error() if self._term else ""

    def world(self) -> "World | None":
        """Return the cached objects, or None if this replica does not act on changes now."""
        term = self._term
        if term and term.is_synced and all(watch.are_open for watch in term.watches):
            return term.cache.world
        return None

    def readiness_error(self) -> str:
        """Return why no replica acts on changes, or an empty string for ``/readyz``."""
        # After `helm install --wait`, users expect the objects of the values.
        if self.world() is not None and not (self._term and self._term.awaits_values):
            return ""
        if self._leads_since is not None and not self._term_error:
            # A failed probe is a warning Event, and a change of the leader is no fault.
            is_new = time.monotonic() <= self._leads_since + _FIRST_READ_S
            return "" if self._has_been_ready and is_new else _NOT_READ
        error = self._term_error or (self.lease.problem if self.lease else "")
        if self._settings.values_config_map and self.lease and not self.lease.has_seen_leader:
            error = error or "no replica is known to have applied the Helm values"
        self._has_been_ready |= not error
        return error

    async def lead(self) -> None:
        """Work until the Lease is lost. An exception means a bug."""
        await until_one_ends(self._work(), *([self.lease.hold()] if self.lease else []))

    async def _work(self) -> None:
        backoff = Backoff(*_RETRY_S)
        self._leads_since = time.monotonic()
        try:
            # In a thread, so that the event loop renews the Lease and answers probes meanwhile.
            await asyncio.to_thread(import_module, LEADER_MODULE)
            while True:
                began_s = time.monotonic()
                retry_after_s = await self._run_term()
                if time.monotonic() - began_s > _RETRY_S[1]:
                    backoff.reset()
                await asyncio.sleep(retry_after_s + backoff.next_s())
        finally:
            self._leads_since = None
            self._term_error = ""

    async def _run_term(self) -> float:
        """Run one term. Return the pause that an overloaded API server has asked for, or 0."""
        from carp_operator.controller.watch import WatchError
        from carp_operator.term import Term

        term = Term(self._settings, self._api, self._metrics, self._identity)
        self._term = term
        try:
            await term.work()
        except (ApiError, WatchError) as error:
            is_same_outage = not term.is_synced and str(error) == self._term_error
            if not is_same_outage:
                _log.warning("changes wait until the operator can watch the cluster: %s", error)
            self._term_error = str(error)
            if isinstance(error, ApiError):
                return error.retry_after_s
        finally:
            self._term = None
        return 0.0


def _marking(api: Api, metrics: Metrics) -> contextlib.AbstractAsyncContextManager[None]:
    """Import the marking of pods only if it is used, because it watches the nodes with kopf."""
    from carp_operator.marks.marker import marking

    return marking(api, metrics)


async def run(settings: Settings, api: Api) -> int:
    """Run the operator, and return the exit code: 0 after SIGTERM or SIGINT, 1 after a bug.

    If the Lease is lost, as during an outage of the API server, the operator waits for it again.
    """
    metrics = Metrics()
    stop = asyncio.Event()
    for signal_number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(signal_number, stop.set)
    leader = _Leader(settings, api, metrics)
    lease = leader.lease
    async with (
        serve(
            settings.metrics_address,
            lambda: metrics.text(leader.world()),
            leader.liveness_error,
            leader.readiness_error,
        ),
        _marking(api, metrics) if settings.mark_pods else contextlib.nullcontext(),
    ):
        while not lease or await unless_stopped(lease.acquire(), stop):
            try:
                lease_is_lost = await unless_stopped(leader.lead(), stop)
            except Exception:  # noqa: BLE001  log it, and let another replica take over
                _log.exception("the operator exits because of a bug; please report it")
                return 1
            finally:
                if lease:
                    await lease.release()
            if not lease_is_lost:
                break
    return 0
