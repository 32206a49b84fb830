"""One term of the leader. A replica that waits for the Lease does not import this module.

A term starts with an empty cache and lasts until its watches fail, so nothing that was cached
before an outage is trusted afterwards.
"""

import asyncio
import contextlib
import logging
import random
import secrets
import time
from functools import partial

from carp_operator import __version__
from carp_operator.controller.cache import Cache
from carp_operator.controller.helm_values import HelmValues
from carp_operator.controller.node_labels import NodeLabels
from carp_operator.controller.reconciler import Reconciler
from carp_operator.controller.watch import (
    SERVICES,
    Watches,
    check_definitions,
    refresh_api_servers,
    relist,
)
from carp_operator.groups.planner import Planner
from carp_operator.kube.api import Api, ApiError
from carp_operator.metrics import Metrics
from carp_operator.services.planner import ServicePlanner
from carp_operator.settings import Settings
from carp_operator.tasks import until_one_ends
from carp_protocol.packets.auth import PASSWORD_LENGTH, STRICT_KEY_LENGTH
from carp_protocol.settings.config import Mode

_RELIST_S = 300.0
"""All objects are listed again at this interval, in case a watch has missed something."""
_RELIST_PAUSE_S = 5.0
"""The shortest time between two lists of all objects."""
_HUNG_AFTER_S = 180.0
"""The reconcile loop counts as hung after this time without progress.

It runs at least once a minute, and a request with all its retries takes less than two minutes.
"""

_log = logging.getLogger(__name__)


def make_key(mode: Mode) -> bytes:
    """Generate a key for authenticating the adverts (the CARP packets) of a group.

    In Strict mode, kubecarp's own extension of CARP, the key is 64 hexadecimal digits. For classic
    CARP it is a password of the greatest length that carp(4) allows.
    """
    if mode is Mode.STRICT:
        return secrets.token_hex(STRICT_KEY_LENGTH).encode()
    return secrets.token_urlsafe(PASSWORD_LENGTH)[:PASSWORD_LENGTH].encode()


class Term:
    """One term of the leader: a cache, the watches that fill it, and the loops that read it."""

    def __init__(self, settings: Settings, api: Api, metrics: Metrics, identity: str) -> None:
        self.cache = Cache(settings.first_vhid, settings.last_vhid)
        planner = (
            ServicePlanner(classless=settings.classless, extra_classes=settings.extra_classes)
            if settings.services
            else None
        )
        self.reconciler = Reconciler(
            api, self.cache, Planner(make_key), metrics, settings.namespace, identity, planner
        )
        self._labels = NodeLabels(api, self.cache, enabled=settings.node_labels)
        self._values = (
            [HelmValues(api, self.cache, settings.namespace, settings.values_config_map)]
            if settings.values_config_map
            else []
        )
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

    @property
    def awaits_values(self) -> bool:
        """Whether the pools and groups of the Helm values are about to be created."""
        return any(values.is_starting for values in self._values)

    async def work(self) -> None:
        """Watch and reconcile until an ApiError or a WatchError. Any other exception is a bug."""
        await check_definitions(self._api, services=self._services)
        await until_one_ends(
            self._reconcile(),
            *(watch.run() for watch in self.watches),
            *(values.run() for values in self._values),
        )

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
        for values in self._values:
            values.wake()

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
            await asyncio.sleep(_RELIST_PAUSE_S)
