"""One run of the operator: wait for the lease, learn the world, then watch and reconcile. If the watches end, learn again."""

__all__ = ["Settings", "run"]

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

from carp_common.backoff import Backoff
from carp_operator import __version__
from carp_operator.controller.cache import Cache
from carp_operator.controller.marker import marking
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
from carp_operator.kube.api import Api, ApiError
from carp_operator.kube.lease import Lease
from carp_operator.metrics import Metrics
from carp_operator.plan.planner import Planner
from carp_operator.plan.services import ServicePlanner
from carp_operator.plan.world import World
from carp_operator.tasks import unless_stopped, until_one_ends
from carp_protocol.auth import PASSWORD_LENGTH, STRICT_KEY_LENGTH
from carp_protocol.config import Mode

_RELIST_S = 300.0
"""What a broken watch may have missed is made good by then."""
_HANGS_S = 180.0
"""The loop goes round at least each minute, and a request with its pauses takes less than two."""
_RETRY_S = (0.5, 5.0)
"""First and longest pause between two terms. After a term that was longer than the longest pause, the next pause is short again."""

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True, kw_only=True)
class Settings:
    """What the command line says."""

    namespace: str
    first_vhid: int = 1
    last_vhid: int = 255
    metrics_address: str = ""
    leader_election: bool = True
    services: bool = True
    """Give addresses to Services of type LoadBalancer."""
    classless: bool = True
    """Also to those without a loadBalancerClass."""
    node_labels: bool = False
    mark_pods: bool = False


def make_key(mode: Mode) -> bytes:
    """A new key as a ring holds it: 64 hexadecimal digits, or a password as long as carp(4) allows."""
    if mode is Mode.STRICT:
        return secrets.token_hex(STRICT_KEY_LENGTH).encode()
    return secrets.token_urlsafe(PASSWORD_LENGTH)[:PASSWORD_LENGTH].encode()


class _Term:
    """From the first list to the end of the watches: what was learned before is not used afterwards."""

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
        self.learnt = False
        """The world is known: from then on the loop is to turn."""
        self._namespace = settings.namespace
        self._api = api

    def trouble(self) -> str:
        """Why the process should be started again; empty if it should not."""
        silent_s = time.monotonic() - self.reconciler.last_step_s
        return f"the loop hangs for {silent_s:.0f} s" if self.learnt and silent_s > _HANGS_S else ""

    async def work(self) -> None:
        """Until the API server refuses what it needs: ApiError or WatchError. Raises what a bug raises."""
        await check_definitions(self._api, services=self._services)
        await until_one_ends(self._reconcile(), *(one.run() for one in self.watches))

    async def _reconcile(self) -> None:
        if self._services:
            await refresh_api_servers(self._api, self.cache)
        # A plan before the first lists would take "not seen yet" for "gone", and remove groups from their nodes.
        for one in self.watches:
            await one.has_listed.wait()
        world = self.cache.world
        _log.info(
            "carp-operator %s knows %d groups and %d nodes",
            __version__,
            len(world.groups),
            len(world.nodes),
        )
        self.reconciler.last_step_s = time.monotonic()
        self.learnt = True
        await until_one_ends(self.reconciler.run(), self._labels.run(), self._relist_now_and_then())

    def _wake(self) -> None:
        self.reconciler.wake()
        self._labels.wake()

    async def _relist_now_and_then(self) -> None:
        """When the watches may have missed something, and from time to time."""
        while True:
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(_RELIST_S * random.uniform(0.9, 1.1)):  # noqa: S311  jitter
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
    """What this operator does while it has the lease. When the watches end, so does the term, and the next one begins."""

    def __init__(self, settings: Settings, api: Api, metrics: Metrics) -> None:
        self._identity = f"{socket.gethostname()}_{os.getpid()}_{secrets.token_hex(4)}"
        self.lease = (
            Lease(api, settings.namespace, self._identity, marks_pods=settings.mark_pods)
            if settings.leader_election
            else None
        )
        self._new_term = partial(_Term, settings, api, metrics, self._identity)
        self._term: _Term | None = None
        self._problem = ""

    def trouble(self) -> str:
        """Why the process should be restarted; empty if it should not."""
        return self._term.trouble() if self._term else ""

    def world(self) -> World | None:
        """What it acts on; None if it does not act."""
        term = self._term
        if term and term.learnt and all(one.are_open for one in term.watches):
            return term.cache.world
        return None

    def problem(self) -> str:
        """Why changes wait; empty if they do not, or if another operator acts on them."""
        if self.world() is not None:
            return ""
        return self._problem or (self.lease.problem if self.lease else "")

    async def lead(self) -> None:
        """Until the lease is lost. Raises what a bug raises."""
        await until_one_ends(self._work(), *([self.lease.hold()] if self.lease else []))

    async def _work(self) -> None:
        backoff = Backoff(*_RETRY_S)
        self._problem = "the operator has not read the cluster yet"
        try:
            while True:
                began_s = time.monotonic()
                retry_after_s = await self._serve_term()
                if time.monotonic() - began_s > _RETRY_S[1]:
                    backoff.reset()
                await asyncio.sleep(retry_after_s + backoff.next_s())
        finally:
            self._problem = ""

    async def _serve_term(self) -> float:
        """Until the watches end. Returns the seconds for which an overloaded API server has asked us to wait."""
        term = self._new_term()
        self._term = term
        try:
            await term.work()
        except (ApiError, WatchError) as error:
            is_same_outage = not term.learnt and str(error) == self._problem
            if not is_same_outage:
                _log.warning("changes wait until the operator can watch the cluster: %s", error)
            self._problem = str(error)
            if isinstance(error, ApiError):
                return error.retry_after_s
        finally:
            self._term = None
        return 0.0


async def run(settings: Settings, api: Api) -> int:
    """Until SIGTERM or SIGINT (0), or a bug (1). A lease that is lost, as when the API server is away, is waited for again."""
    metrics = Metrics()
    stop = asyncio.Event()
    for number in (signal.SIGTERM, signal.SIGINT):
        asyncio.get_running_loop().add_signal_handler(number, stop.set)
    leader = _Leader(settings, api, metrics)
    lease = leader.lease
    async with (
        serve(
            settings.metrics_address,
            lambda: metrics.text(leader.world()),
            leader.trouble,
            leader.problem,
        ),
        marking(api, metrics, enabled=settings.mark_pods),
    ):
        while not lease or await unless_stopped(lease.acquire(), stop):
            try:
                lease_is_lost = await unless_stopped(leader.lead(), stop)
            except Exception:  # noqa: BLE001  what is left is to say so, and to let the next one in
                _log.exception("the operator ends because of a bug; please report it")
                return 1
            finally:
                if lease:
                    await lease.release()
            if not lease_is_lost:
                break
    return 0
