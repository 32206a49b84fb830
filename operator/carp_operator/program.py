"""The operator's main loop: wait for the Lease, list all objects, then watch and reconcile.

Several replicas of the operator may run, and the one that holds the Lease is the leader. The leader
works in terms. A term starts with an empty cache and lasts until its watches fail, so nothing that
was cached before an outage is trusted afterwards. A replica that loses the Lease waits for it
again.

The HTTP endpoints run in every replica. So does the marking of pods (``marks/marker.py``),
which sets the pods of a host to not ready when the host stops answering pings.
"""

import asyncio
import contextlib
import logging
import os
import random
import secrets
import signal
import socket
import time
from dataclasses import dataclass
from functools import partial

from carp_common.runtime.backoff import Backoff
from carp_operator import __version__
from carp_operator.controller.cache import Cache
from carp_operator.controller.node_labels import NodeLabels
from carp_operator.controller.reconciler import Reconciler
from carp_operator.controller.watch import (
    SERVICES,
    WatchError,
    Watches,
    check_definitions,
    refresh_api_servers,
    relist,
)
from carp_operator.endpoints import serve
from carp_operator.groups.planner import Planner
from carp_operator.groups.world import World
from carp_operator.kube.api import Api, ApiError
from carp_operator.kube.lease import Lease
from carp_operator.marks.marker import marking
from carp_operator.metrics import Metrics
from carp_operator.services.planner import ServicePlanner
from carp_operator.tasks import unless_stopped, until_one_ends
from carp_protocol.packets.auth import PASSWORD_LENGTH, STRICT_KEY_LENGTH
from carp_protocol.settings.config import Mode

_RELIST_S = 300.0
"""All objects are listed again at this interval, in case a watch has missed something."""
_HUNG_AFTER_S = 180.0
"""The reconcile loop counts as hung after this time without progress.

It runs at least once a minute, and a request with all its retries takes less than two minutes.
"""
_FIRST_READ_S = 15.0
"""How long a ready replica that becomes the leader stays ready while it reads the cluster."""
_NOT_READ = "the operator has not read the cluster yet"
_RETRY_S = (0.5, 5.0)
"""The first and the longest pause between two terms.

After a term that lasted longer than the longest pause, the backoff starts over.
"""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """The options of ``carp-operator run``."""

    namespace: str
    first_vhid: int = 1
    last_vhid: int = 255
    metrics_address: str = ""
    leader_election: bool = True
    services: bool = True
    """Give addresses to Services of type LoadBalancer."""
    classless: bool = True
    """Also give addresses to Services without a loadBalancerClass."""
    node_labels: bool = False
    """Label each Node with the virtual IPs that it holds."""
    mark_pods: bool = False
    """Set the pods of a host to not ready when the host stops answering pings."""


def make_key(mode: Mode) -> bytes:
    """Generate a key for authenticating the adverts (the CARP packets) of a group.

    In Strict mode, kubecarp's own extension of CARP, the key is 64 hexadecimal digits. For classic
    CARP it is a password of the greatest length that carp(4) allows.
    """
    if mode is Mode.STRICT:
        return secrets.token_hex(STRICT_KEY_LENGTH).encode()
    return secrets.token_urlsafe(PASSWORD_LENGTH)[:PASSWORD_LENGTH].encode()


class _Term:
    """One term of the leader: a cache, the watches that fill it, and the loops that read it."""

    def __init__(self, settings: Settings, api: Api, metrics: Metrics, identity: str) -> None:
        self.cache = Cache(settings.first_vhid, settings.last_vhid)
        planner = ServicePlanner(classless=settings.classless) if settings.services else None
        self.reconciler = Reconciler(
            api, self.cache, Planner(make_key), metrics, settings.namespace, identity, planner
        )
        self._labels = NodeLabels(api, self.cache, enabled=settings.node_labels)
        self._needs_list = asyncio.Event()
        watches = partial(Watches, api, self.cache, self._wake, self._needs_list.set)
        self.watches = [watches(settings.namespace)]
        if settings.services:
            self.watches.append(watches(None, SERVICES))
        self._services = settings.services
        self.is_synced = False
        """Whether every kind has been listed once. The reconcile loop waits for that."""
        self._namespace = settings.namespace
        self._api = api

    def liveness_error(self) -> str:
        """Return why the process should be restarted, or an empty string for ``/healthz``."""
        idle_s = time.monotonic() - self.reconciler.last_step_s
        is_hung = self.is_synced and idle_s > _HUNG_AFTER_S
        return f"the loop hangs for {idle_s:.0f} s" if is_hung else ""

    async def work(self) -> None:
        """Watch and reconcile until an ApiError or a WatchError. Any other exception is a bug."""
        await check_definitions(self._api, services=self._services)
        await until_one_ends(self._reconcile(), *(watch.run() for watch in self.watches))

    async def _reconcile(self) -> None:
        if self._services:
            await refresh_api_servers(self._api, self.cache)
        # A plan before the first lists would take an object that has not arrived yet for a deleted
        # one, and remove groups from their nodes.
        for watch in self.watches:
            await watch.has_listed.wait()
        world = self.cache.world
        _log.info(
            "carp-operator %s knows %d groups and %d nodes",
            __version__,
            len(world.groups),
            len(world.nodes),
        )
        self.reconciler.last_step_s = time.monotonic()
        self.is_synced = True
        await until_one_ends(self.reconciler.run(), self._labels.run(), self._relist_periodically())

    def _wake(self) -> None:
        self.reconciler.wake()
        self._labels.wake()

    async def _relist_periodically(self) -> None:
        """List all objects at an interval, and whenever a watch may have missed something."""
        while True:
            with contextlib.suppress(TimeoutError):
                interval_s = _RELIST_S * random.uniform(0.9, 1.1)  # noqa: S311  jitter
                async with asyncio.timeout(interval_s):
                    await self._needs_list.wait()
            self._needs_list.clear()
            try:
                await relist(self._api, self.cache, self._namespace, services=self._services)
            except ApiError as error:
                _log.warning("the periodic check of the watches failed: %s", error)
                self._needs_list.set()
                await asyncio.sleep(error.retry_after_s)
            else:
                self._wake()
            await asyncio.sleep(_RETRY_S[1])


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
        self._new_term = partial(_Term, settings, api, metrics, self._identity)
        self._term: _Term | None = None
        self._readiness_error = ""
        self._has_been_ready = False
        self._leads_since = 0.0

    def liveness_error(self) -> str:
        """Return why the process should be restarted, or an empty string for ``/healthz``."""
        return self._term.liveness_error() if self._term else ""

    def world(self) -> World | None:
        """Return the cached objects, or None if this replica does not act on changes now."""
        term = self._term
        if term and term.is_synced and all(watch.are_open for watch in term.watches):
            return term.cache.world
        return None

    def readiness_error(self) -> str:
        """Return why no replica acts on changes, or an empty string for ``/readyz``."""
        if self.world() is not None:
            return ""
        error = self._readiness_error or (self.lease.problem if self.lease else "")
        # A failed probe is a warning Event, and a change of the leader is no fault.
        if error == _NOT_READ and self._has_been_ready:
            return error if time.monotonic() > self._leads_since + _FIRST_READ_S else ""
        self._has_been_ready |= not error
        return error

    async def lead(self) -> None:
        """Work until the Lease is lost. An exception means a bug."""
        await until_one_ends(self._work(), *([self.lease.hold()] if self.lease else []))

    async def _work(self) -> None:
        backoff = Backoff(*_RETRY_S)
        self._leads_since = time.monotonic()
        self._readiness_error = _NOT_READ
        try:
            while True:
                began_s = time.monotonic()
                retry_after_s = await self._run_term()
                if time.monotonic() - began_s > _RETRY_S[1]:
                    backoff.reset()
                await asyncio.sleep(retry_after_s + backoff.next_s())
        finally:
            self._readiness_error = ""

    async def _run_term(self) -> float:
        """Run one term. Return the pause that an overloaded API server has asked for, or 0."""
        term = self._new_term()
        self._term = term
        try:
            await term.work()
        except (ApiError, WatchError) as error:
            is_same_outage = not term.is_synced and str(error) == self._readiness_error
            if not is_same_outage:
                _log.warning("changes wait until the operator can watch the cluster: %s", error)
            self._readiness_error = str(error)
            if isinstance(error, ApiError):
                return error.retry_after_s
        finally:
            self._term = None
        return 0.0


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
        marking(api, metrics, enabled=settings.mark_pods),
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
