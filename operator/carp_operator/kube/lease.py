"""Leader election among the replicas of the operator, with a Kubernetes Lease.

Two replicas that act at the same time would compute the same plan, with one exception: they could
give the same free VHID to two new groups. The Lease prevents that. The failover of virtual IPs
never depends on it.
"""

import asyncio
import contextlib
import logging
import random
import time
from collections.abc import Callable, Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from typing import TypeVar

from carp_common.documents.json_types import Json
from carp_common.documents.schema import salvage
from carp_common.objects import k8s
from carp_common.runtime.times import write_time
from carp_operator.api.names import LEASE_NAME, MARKS_PODS_ANNOTATION, REFUSED_WRITES_ANNOTATION
from carp_operator.api.refused_writes import WriteTarget, write_annotation
from carp_operator.kube import paths
from carp_operator.kube.api import Api, ApiError

DURATION_S = 15
"""How long the other replicas wait after a leader has vanished without releasing the Lease."""
RENEW_S = 5.0
"""The interval at which the leader renews the Lease."""
RETRY_S = 2.0
"""The interval at which the other replicas try to acquire the Lease."""

_log = logging.getLogger(__name__)
_T = TypeVar("_T")


class Lease:
    """The operator's Lease. Call ``acquire``, then ``hold`` until that returns, then ``release``.

    With ``marks_pods``, an annotation tells ``kubectl carp`` that the leader runs with
    ``--mark-pods``, and so sets the pods of unreachable hosts to not ready. Another annotation
    lists the writes in ``refused``.
    """

    def __init__(
        self,
        api: Api,
        namespace: str,
        identity: str,
        *,
        marks_pods: bool = False,
        refused: Callable[[], Mapping[WriteTarget, str]] = dict,
    ) -> None:
        self._refused = refused
        self._api = api
        self._namespace = namespace
        self._path = paths.lease(namespace, LEASE_NAME)
        self._identity = identity
        self._annotations = {MARKS_PODS_ANNOTATION: identity} if marks_pods else {}
        self._last_message = ""
        """The last message. Only a different one is logged, so that an outage takes one line."""
        self._last_change: tuple[str, float] = ("", 0.0)
        """The last resourceVersion that we read, and when we first read it (monotonic).

        The Lease has expired when it has not changed for its duration. We measure that with our own
        clock, because the leader's clock may differ.
        """
        self._thread = ThreadPoolExecutor(1, "lease")
        """The thread for all requests about the Lease.

        Slow writes can occupy all threads of the event loop. A single thread also ensures that a
        cancelled renewal has finished before the Lease is released.
        """
        self._is_held_by_other = False
        self.has_seen_leader = False
        """Whether another replica has renewed the Lease. One that was uninstalled does not."""
        self._retry_after_s = 0.0
        """The pause that an overloaded API server asked for at the last attempt."""
        self.problem = "the lease has not been requested yet"
        """Why the last request for the Lease failed. It is empty if the API server answered."""

    async def acquire(self) -> None:
        """Wait until this replica holds the Lease."""
        while not await self._attempt():
            pause_s = RETRY_S * random.uniform(0.8, 1.2)  # noqa: S311  jitter
            await asyncio.sleep(self._retry_after_s + pause_s)
        _log.info("this replica is the leader now")

    async def hold(self) -> None:
        """Renew the Lease until another replica has it, or until a renewal is overdue.

        This returns before the Lease expires, even if a request to the API server hangs.
        """
        deadline_s = time.monotonic() + DURATION_S - RENEW_S
        while time.monotonic() < deadline_s and not self._is_held_by_other:
            # A renewal that reached a dead API server is retried soon, while there is still time.
            retry_soon = self.problem and not self._retry_after_s
            await asyncio.sleep(RENEW_S / 5 if retry_soon else RENEW_S)
            with contextlib.suppress(TimeoutError):
                async with asyncio.timeout(deadline_s + RENEW_S / 2 - time.monotonic()):
                    if await self._attempt():
                        deadline_s = time.monotonic() + DURATION_S - RENEW_S
        _log.error("the lease could not be renewed; another operator may be at work now")

    async def release(self) -> None:
        """Give up the Lease, so that another replica can take it without waiting."""
        try:
            await self._run(self._clear_holder)
        except (ApiError, KeyError) as error:
            _log.warning(
                "the lease was not released, the next operator waits %s s: %s", DURATION_S, error
            )

    def _clear_holder(self) -> None:
        current = self._api.get(self._path)
        if salvage(k8s.Lease, current).spec.holder_identity == self._identity:
            current["spec"] |= {"holderIdentity": "", "leaseDurationSeconds": 1}
            self._api.replace(self._path, current)

    async def _run(self, function: Callable[[], _T]) -> _T:
        return await asyncio.get_running_loop().run_in_executor(self._thread, function)

    async def _attempt(self) -> bool:
        """Try once to take or renew the Lease. Return whether this replica holds it now."""
        self._retry_after_s = 0.0
        fields = {}
        refused = write_annotation(self._identity, self._refused())
        try:
            is_leader = await self._run(partial(self._take_or_renew, refused))
            self.problem = ""
            self._is_held_by_other = not is_leader
            message = "" if is_leader else "standby: another replica is the leader"
        except ApiError as error:
            is_leader = False
            self._retry_after_s = error.retry_after_s
            # A conflict only means that another replica wrote the lease at the same moment.
            self.problem = "" if error.is_conflict else f"the lease cannot be taken: {error}"
            message = self.problem
            fields["refusal"] = str(error)  # `kubectl carp status` reads this from the log.
        if message and message != self._last_message:
            _log.info("%s", message, extra={"fields": fields})
        self._last_message = message
        return is_leader

    def _take_or_renew(self, refused: str) -> bool:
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
                "spec": self._spec(k8s.LeaseSpec()),
            }
            self._api.create(paths.leases(self._namespace), body)
            return True
        spec = salvage(k8s.Lease, current).spec
        if not self._is_free(spec, current["metadata"]["resourceVersion"]):
            return False
        annotations = current["metadata"].setdefault("annotations", {})
        annotations.update(self._annotations)
        annotations.pop(REFUSED_WRITES_ANNOTATION, None)
        if refused:
            annotations[REFUSED_WRITES_ANNOTATION] = refused
        self._api.replace(self._path, current | {"spec": self._spec(spec)})
        return True

    def _is_free(self, spec: k8s.LeaseSpec, version: str) -> bool:
        if spec.holder_identity in ("", self._identity):
            return True
        if self._last_change[0] != version:
            self.has_seen_leader = bool(self._last_change[0])
            self._last_change = (version, time.monotonic())
        unchanged_s = time.monotonic() - self._last_change[1]
        return unchanged_s > (spec.lease_duration_seconds or DURATION_S)

    def _spec(self, old_spec: k8s.LeaseSpec) -> Json:
        now = write_time(time.time(), "microseconds")
        is_ours = old_spec.holder_identity == self._identity
        return {
            "holderIdentity": self._identity,
            "leaseDurationSeconds": DURATION_S,
            "acquireTime": (old_spec.acquire_time or now) if is_ours else now,
            "renewTime": now,
            "leaseTransitions": old_spec.lease_transitions + (not is_ours),
        }
