"""Marks the pods of a silent host: sets them to not ready, as Kubernetes would a minute later.

Every replica of the operator marks pods, without holding the Lease for leader election, because the
leader may run on the silent host. Each write carries the uid and the resourceVersion that were
read. So the write fails if another replica was faster, if the kubelet has updated the pod since, or
if a new pod has the same name.

Pods, Services and EndpointSlices are listed after a decision to mark, and are never watched. So
they cost nothing while all hosts answer.
"""

import asyncio
import contextlib
import logging
import random
import socket
import time
from collections.abc import AsyncIterator
from typing import NamedTuple

from carp_common.documents.json_types import Json
from carp_operator.api.group import format_time
from carp_operator.api.pod import (
    MARK_REASON,
    Endpoint,
    Pod,
    read_endpoints,
    read_local_services,
    read_pod,
    read_unready_services,
)
from carp_operator.kube import paths
from carp_operator.kube.api import Api, ApiError
from carp_operator.kube.async_api import AsyncApi, open_async_api
from carp_operator.kube.bodies import event_body
from carp_operator.marks.pods import choose_pods, marks_refused_event, pods_marked_event
from carp_operator.marks.quorum import QuorumWatch
from carp_operator.marks.silent_hosts import MarkDecision, SilenceTracker
from carp_operator.metrics import Metrics

_PARALLEL_WRITES = 16
"""The number of pods that are marked at the same time.

It is far below what an API server allows all ServiceAccounts of a cluster together.
"""
_RETRY_S = 2.0
_RECONNECT_S = 0.5
"""The pause after a broken connection. The next connection may reach another API server."""
_SLOW_READ_S = 3.0
"""If the lists take longer than this, the API server has probably delayed the watches too."""
_CATCH_UP_S = 1.0
"""How long we wait after such slow lists, so that delayed reports of the nodes can arrive."""
_AFTER_A_BUG_S = 60.0
"""The pause before marking restarts after an unexpected exception."""

_log = logging.getLogger("carp_operator.controller.marker")


class _SpecialServices(NamedTuple):
    """The Services that ``choose_pods`` treats specially, by namespace and name."""

    local: set[tuple[str, str]]
    """The Services with the traffic policy ``Local``."""
    unready: set[tuple[str, str]]
    """The Services with ``publishNotReadyAddresses``."""


@contextlib.asynccontextmanager
async def marking(api: Api, metrics: Metrics) -> AsyncIterator[None]:
    """Mark pods in the background while the block runs."""
    task = asyncio.create_task(_mark_forever(api, metrics))
    try:
        yield
    finally:
        task.cancel()
        await asyncio.wait({task}, timeout=_RETRY_S)


async def _mark_forever(api: Api, metrics: Metrics) -> None:
    while True:
        try:
            with open_async_api(api) as async_api:
                await _Marker(async_api, metrics).run()
        except Exception:  # noqa: BLE001  no virtual IP depends on marks, so we keep running
            _log.exception(
                "no pods are marked for %.0f s because of a bug; please report it", _AFTER_A_BUG_S
            )
        metrics.marking.set(0)
        await asyncio.sleep(_AFTER_A_BUG_S)


class _Marker:
    """Runs one task for each silent host, so that an error with one host delays no other."""

    def __init__(self, api: AsyncApi, metrics: Metrics) -> None:
        self._api = api
        self._metrics = metrics
        self._changed = asyncio.Event()
        self._watch = QuorumWatch(api.blocking, self._changed.set)
        self._write_slots = asyncio.Semaphore(_PARALLEL_WRITES)
        self._silences = SilenceTracker()
        self._active_hosts: set[str] = set()
        self._refused_since: dict[str, str] = {}

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._watch.run())
            while True:
                self._changed.clear()
                quorum = self._watch.quorum()
                now_s = time.monotonic()
                self._metrics.marking.set(quorum is not None)
                for host, decision in self._silences.evaluate(quorum, now_s, time.time()).items():
                    if host not in self._active_hosts:
                        self._active_hosts.add(host)
                        tasks.create_task(self._mark_host(decision))
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(self._silences.wait_s(now_s)):
                        await self._changed.wait()

    def _is_still_silent(self, host: str) -> bool:
        return host in self._silences.evaluate(self._watch.quorum(), time.monotonic(), time.time())

    async def _mark_host(self, decision: MarkDecision) -> None:
        """Make one attempt. ``run`` starts another while the decision holds, for up to a minute."""
        try:
            await self._attempt(decision)
        except ApiError as error:
            pause_s = max(_RETRY_S, error.retry_after_s) if error.status else _RECONNECT_S
            _log.warning(
                "not all pods of %s are marked, trying again in %g s: %s",
                decision.host,
                pause_s,
                error,
            )
            await asyncio.sleep(pause_s)
        self._active_hosts.remove(decision.host)
        self._changed.set()

    async def _attempt(self, decision: MarkDecision) -> None:
        """Read the pods and Services, choose the pods to mark, and mark them."""
        began_s = time.monotonic()
        pods, endpoints, services = await asyncio.gather(
            self._pods_on(decision.host), self._endpoints(), self._services()
        )
        if time.monotonic() - began_s > _SLOW_READ_S:
            await asyncio.sleep(_CATCH_UP_S)
        quorum = self._watch.quorum()
        # While we were reading, the host may have come back, or the watches may have broken.
        if quorum is None or not self._is_still_silent(decision.host):
            return
        choice = choose_pods(
            pods,
            endpoints,
            self._silences.living_hosts(quorum, time.monotonic()),
            services.local,
            services.unready,
        )
        settled = self._silences.settled_pods(decision)
        # A pod is marked only once while its host is silent, whichever replica does it. If it
        # becomes ready again, its kubelet is alive.
        settled.update(pod.uid for pod in pods if pod.is_marked)
        due = [pod for pod in choice.to_mark if pod.uid not in settled]
        # The replicas share the work if they begin with different pods.
        random.shuffle(due)
        outcomes = await asyncio.gather(
            *(self._mark_pod(decision.host, pod, settled) for pod in due), return_exceptions=True
        )
        if all(pod.uid in settled for pod in due):
            self._silences.close(decision)
        # Only a replica that has marked a pod writes the Event. Errors are raised afterwards, so
        # that one failed pod does not suppress the Event about the others.
        if True in outcomes:
            await self._write_event(decision, len(choice.needed))
        for outcome in outcomes:
            if isinstance(outcome, ApiError) and outcome.is_refusal:
                await self._report_refusal(decision, outcome)
            if isinstance(outcome, BaseException):
                raise outcome

    async def _report_refusal(self, decision: MarkDecision, error: ApiError) -> None:
        """Say in one Event for each silence that the API server refuses the marks."""
        if self._refused_since.get(decision.host) == decision.since:
            return
        self._refused_since[decision.host] = decision.since
        event = marks_refused_event(decision, self._watch.uid_of(decision.host), str(error))
        body = event_body(event, "default", socket.gethostname(), time.time())
        with contextlib.suppress(ApiError):  # The caller logs the refusal.
            await self._api.create(paths.events("default"), body)

    async def _pods_on(self, host: str) -> list[Pod]:
        return [
            read_pod(body)
            async for page in self._api.pages(paths.all_pods(), f"spec.nodeName={host}")
            for body in page["items"]
        ]

    async def _endpoints(self) -> list[Endpoint]:
        endpoints: list[Endpoint] = []
        async for page in self._api.pages(paths.endpoint_slices()):
            for body in page["items"]:
                endpoints += read_endpoints(body)
        return endpoints

    async def _services(self) -> _SpecialServices:
        services = _SpecialServices(set(), set())
        async for page in self._api.pages(paths.services()):
            services.local.update(read_local_services(page["items"]))
            services.unready.update(read_unready_services(page["items"]))
        return services

    async def _mark_pod(self, host: str, pod: Pod, settled: set[str]) -> bool:
        """Mark one pod, and return whether it was our write that did it.

        The pod is added to ``settled`` if it needs no further attempt.
        """
        async with self._write_slots:
            if not self._is_still_silent(host):
                return False
            try:
                await self._api.merge_strategic(
                    f"{paths.pods(pod.namespace)}/{pod.name}/status", _mark_body(host, pod)
                )
            except ApiError as error:
                if error.is_conflict or error.is_missing:
                    settled.add(pod.uid)
                    return False
                self._metrics.pod_marks.labels("error").inc()
                raise
        settled.add(pod.uid)
        self._metrics.pod_marks.labels("ok").inc()
        return True

    async def _write_event(self, decision: MarkDecision, spared: int) -> None:
        """Report the marks in an Event.

        ``spared`` pods were left ready because a Service needs them.

        We list the pods again to count them, because other replicas have marked some.
        """
        try:
            marked = sum(pod.is_marked for pod in await self._pods_on(decision.host))
            event = pods_marked_event(decision, self._watch.uid_of(decision.host), marked, spared)
            _log.warning("%s: %s: %s", decision.host, event.reason, event.note)
            await self._api.create(
                paths.events("default"),
                event_body(event, "default", socket.gethostname(), time.time()),
            )
        except ApiError as error:
            if not error.is_conflict:  # Another replica has written the same Event.
                _log.warning(
                    "the Event about the marked pods of %s was not written: %s",
                    decision.host,
                    error,
                )


def _mark_body(host: str, pod: Pod) -> Json:
    condition = {
        "type": "Ready",
        "status": "False",
        "reason": MARK_REASON,
        "message": f"{host} does not answer the pings of most other nodes",
        "lastTransitionTime": format_time(time.time()),
    }
    return {
        "metadata": {"uid": pod.uid, "resourceVersion": pod.version},
        "status": {"conditions": [condition]},
    }
