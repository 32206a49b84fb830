"""Which of several operators acts: a Lease, as every Kubernetes component takes one.

Two operators that act at once come to the same plan, but for the VHIDs of new groups: both may find the same one free. The data
plane never looks at the lease.
"""

__all__ = ["Lease"]

import asyncio
import contextlib
import logging
import random
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from typing import Any, TypeVar

from carp_common.times import write_time
from carp_operator.api.names import LEASE_NAME, MARKS_PODS_ANNOTATION

from . import paths
from .api import Api, ApiError, Json

DURATION_S = 15
"""How long a holder that has gone without a word keeps others waiting."""
RENEW_S = 5.0
RETRY_S = 2.0

_log = logging.getLogger(__name__)
_T = TypeVar("_T")


class Lease:
    """``acquire`` it, then ``hold`` it until it is lost, then ``release`` it."""

    def __init__(
        self, api: Api, namespace: str, identity: str, *, marks_pods: bool = False
    ) -> None:
        self._api = api
        self._namespace = namespace
        self._path = paths.lease(namespace, LEASE_NAME)
        self._identity = identity
        self._annotations = {MARKS_PODS_ANNOTATION: identity} if marks_pods else {}
        self._said = ""
        """What the log has last; an outage is one line and not one each two seconds."""
        self._seen: tuple[str, float] = ("", 0.0)
        """The resourceVersion last seen, and when: a lease is over when it has not changed for its duration, by our own clock."""
        self._thread = ThreadPoolExecutor(1, "lease")
        """Slow writes can occupy all threads of the event loop. This one finishes a cancelled renewal before it releases the lease."""
        self._is_taken = False
        """Another operator had it at the last look."""
        self._asked_s = 0.0
        """The pause that an overloaded API server asked for at the last attempt."""
        self.problem = "the lease has not been requested yet"
        """Why the API server does not give the lease to anybody; empty if it answers."""

    async def acquire(self) -> None:
        """Wait until this replica has the lease."""
        while not await self._attempt():  # noqa: ASYNC110  only the API server knows when
            await asyncio.sleep(self._asked_s + RETRY_S * random.uniform(0.8, 1.2))  # noqa: S311  jitter
        _log.info("this replica is the leader now")

    async def hold(self) -> None:
        """Renews it; returns when another operator has it, or when it could not be renewed in time, however long the API server takes."""
        ends_at = time.monotonic() + DURATION_S - RENEW_S
        while time.monotonic() < ends_at and not self._is_taken:
            # A renewal that met a dead API server is repeated soon, while there is time for it.
            await asyncio.sleep(RENEW_S / 5 if self.problem and not self._asked_s else RENEW_S)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(ends_at + RENEW_S / 2 - time.monotonic()):
                    if await self._attempt():
                        ends_at = time.monotonic() + DURATION_S - RENEW_S
        _log.error("the lease could not be renewed; another operator may be at work now")

    async def release(self) -> None:
        """Let the next one in at once."""
        try:
            await self._run(self._give_back)
        except (ApiError, KeyError) as error:
            _log.warning(
                "the lease was not released, the next operator waits %s s: %s", DURATION_S, error
            )

    def _give_back(self) -> None:
        current = self._api.get(self._path)
        if current["spec"].get("holderIdentity") == self._identity:
            current["spec"] |= {"holderIdentity": "", "leaseDurationSeconds": 1}
            self._api.replace(self._path, current)

    async def _run(self, work: Callable[[], _T]) -> _T:
        return await asyncio.get_running_loop().run_in_executor(self._thread, work)

    async def _attempt(self) -> bool:
        self._asked_s = 0.0
        try:
            taken = await self._run(self._take)
            self.problem = ""
            self._is_taken = not taken
            sentence = "" if taken else "standby: another replica is the leader"
        except ApiError as error:
            taken = False
            self._asked_s = error.retry_after_s
            # A conflict only means that another replica wrote the lease at the same moment.
            self.problem = "" if error.is_conflict else f"the lease cannot be taken: {error}"
            sentence = self.problem
        if sentence and sentence != self._said:
            _log.info("%s", sentence)
        self._said = sentence
        return taken

    def _take(self) -> bool:
        try:
            current = self._api.get(self._path)
        except ApiError as error:
            if not error.is_missing:
                raise
            metadata = {
                "name": LEASE_NAME,
                "namespace": self._namespace,
                "annotations": self._annotations,
            }
            body = {
                "apiVersion": "coordination.k8s.io/v1",
                "kind": "Lease",
                "metadata": metadata,
                "spec": self._spec({}),
            }
            self._api.create(paths.leases(self._namespace), body)
            return True
        spec = current.get("spec") or {}
        if not self._is_free(spec, current["metadata"]["resourceVersion"]):
            return False
        current["metadata"].setdefault("annotations", {}).update(self._annotations)
        self._api.replace(self._path, current | {"spec": self._spec(spec)})
        return True

    def _is_free(self, spec: Mapping[str, Any], version: str) -> bool:
        if spec.get("holderIdentity") in (None, "", self._identity):
            return True
        if self._seen[0] != version:
            self._seen = (version, time.monotonic())
        return time.monotonic() - self._seen[1] > float(
            spec.get("leaseDurationSeconds", DURATION_S)
        )

    def _spec(self, before: Mapping[str, Any]) -> Json:
        now = write_time(time.time(), "microseconds")
        ours = before.get("holderIdentity") == self._identity
        return {
            "holderIdentity": self._identity,
            "leaseDurationSeconds": DURATION_S,
            "acquireTime": before.get("acquireTime", now) if ours else now,
            "renewTime": now,
            "leaseTransitions": int(before.get("leaseTransitions", 0)) + (not ours),
        }
