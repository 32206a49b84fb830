"""Sets the pods of a silent host to not ready, as Kubernetes would a minute later. Only a kubelet sets them to ready again.

Every replica does this without the Lease, because the leader may be on that host. Each write names the version of the pod that was
read, so it fails if another replica was faster, if the kubelet has spoken since, or if a new pod has got the name.

Pods, Services and EndpointSlices are read after a verdict and never watched, so they cost nothing while all hosts answer.
"""

__all__ = ["marking"]

import asyncio
import contextlib
import logging
import random
import socket
import time
from collections.abc import AsyncIterator
from typing import NamedTuple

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
from carp_operator.kube.api import Api, ApiError, Json
from carp_operator.kube.bodies import event_body
from carp_operator.kube.quick_api import QuickApi, open_quick_api
from carp_operator.metrics import Metrics
from carp_operator.plan.marks import choose_pods, pods_marked_event
from carp_operator.plan.silent_hosts import MarkDecision, SilenceTracker

from .jury import JuryWatch

_WRITES_AT_ONCE = 16
"""Far fewer than an API server grants to the ServiceAccounts of a cluster together."""
_RETRY_S = 2.0
_UNREACHABLE_S = 0.5
"""The pause after a broken connection. The next one may lead to another API server."""
_HUNG_S = 3.0
_CATCH_UP_S = 1.0
"""An API server that answers so late has probably held up the reports of the nodes too. They get this time to arrive."""
_AFTER_A_BUG_S = 60.0

_log = logging.getLogger(__name__)


class _Services(NamedTuple):
    """The Services that ``choose_pods`` treats specially, by namespace and name."""

    local: set[tuple[str, str]]
    unready: set[tuple[str, str]]


@contextlib.asynccontextmanager
async def marking(api: Api, metrics: Metrics, *, enabled: bool) -> AsyncIterator[None]:
    """Marks in the background while the block runs. Unless ``enabled``, it sends no request at all."""
    if not enabled:
        yield
        return
    task = asyncio.create_task(_mark_for_ever(api, metrics))
    try:
        yield
    finally:
        task.cancel()
        await asyncio.wait({task}, timeout=_RETRY_S)


async def _mark_for_ever(api: Api, metrics: Metrics) -> None:
    while True:
        try:
            async with open_quick_api(api) as quick_api:
                await _Marker(quick_api, metrics).run()
        except Exception:  # noqa: BLE001  the addresses do not depend on marks, so the operator goes on
            _log.exception(
                "no pods are marked for %.0f s because of a bug; please report it", _AFTER_A_BUG_S
            )
        metrics.marking.set(0)
        await asyncio.sleep(_AFTER_A_BUG_S)


class _Marker:
    """Runs one task for each verdict, so that the trouble of one host delays no other."""

    def __init__(self, api: QuickApi, metrics: Metrics) -> None:
        self._api = api
        self._metrics = metrics
        self._changed = asyncio.Event()
        self._watch = JuryWatch(api, self._changed.set)
        self._writes = asyncio.Semaphore(_WRITES_AT_ONCE)
        self._silences = SilenceTracker()
        self._hosts_in_work: set[str] = set()

    async def run(self) -> None:
        async with asyncio.TaskGroup() as tasks:
            tasks.create_task(self._watch.run())
            while True:
                self._changed.clear()
                jury = self._watch.jury()
                now_s = time.monotonic()
                self._metrics.marking.set(jury is not None)
                for host, verdict in self._silences.judge(jury, now_s, time.time()).items():
                    if host not in self._hosts_in_work:
                        self._hosts_in_work.add(host)
                        tasks.create_task(self._carry_out(verdict))
                with contextlib.suppress(TimeoutError):
                    async with asyncio.timeout(self._silences.wait_s(now_s)):
                        await self._changed.wait()

    def _still_holds(self, host: str) -> bool:
        return host in self._silences.judge(self._watch.jury(), time.monotonic(), time.time())

    async def _carry_out(self, verdict: MarkDecision) -> None:
        """One attempt. ``run`` starts another one while the verdict holds, which is for a minute at most."""
        try:
            await self._attempt(verdict)
        except ApiError as error:
            pause_s = max(_RETRY_S, error.retry_after_s) if error.status else _UNREACHABLE_S
            _log.warning(
                "not all pods of %s are marked, trying again in %g s: %s",
                verdict.host,
                pause_s,
                error,
            )
            await asyncio.sleep(pause_s)
        self._hosts_in_work.remove(verdict.host)
        self._changed.set()

    async def _attempt(self, verdict: MarkDecision) -> None:
        began_s = time.monotonic()
        pods, endpoints, services = await asyncio.gather(
            self._pods_on(verdict.host), self._endpoints(), self._services()
        )
        if time.monotonic() - began_s > _HUNG_S:
            await asyncio.sleep(_CATCH_UP_S)
        jury = self._watch.jury()
        # While we were reading, the host may have come back, or the reports of the nodes may have stopped arriving.
        if jury is None or not self._still_holds(verdict.host):
            return
        choice = choose_pods(
            pods,
            endpoints,
            self._silences.living_hosts(jury, time.monotonic()),
            services.local,
            services.unready,
        )
        settled = self._silences.settled_pods(verdict)
        # A pod is marked once in a silence, whichever replica did it. If it is ready again later, its kubelet is alive.
        settled.update(pod.uid for pod in pods if pod.is_marked)
        due = [pod for pod in choice.to_mark if pod.uid not in settled]
        random.shuffle(due)  # Replicas share the work if they begin with different pods.
        outcomes = await asyncio.gather(
            *(self._mark(verdict.host, pod, settled) for pod in due), return_exceptions=True
        )
        if all(pod.uid in settled for pod in due):
            self._silences.close(verdict)
        # Only a replica that has marked a pod writes the Event. Errors are raised afterwards, so that one pod cannot hide the others.
        if True in outcomes:
            await self._report(verdict, len(choice.needed))
        for outcome in outcomes:
            if isinstance(outcome, BaseException):
                raise outcome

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

    async def _services(self) -> _Services:
        services = _Services(set(), set())
        async for page in self._api.pages(paths.services()):
            services.local.update(read_local_services(page["items"]))
            services.unready.update(read_unready_services(page["items"]))
        return services

    async def _mark(self, host: str, pod: Pod, settled: set[str]) -> bool:
        """Whether this write has marked the pod."""
        async with self._writes:
            if not self._still_holds(host):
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

    async def _report(self, verdict: MarkDecision, needed: int) -> None:
        """The pods are counted in the API server, because other replicas have marked some of them."""
        try:
            marked = sum(pod.is_marked for pod in await self._pods_on(verdict.host))
            event = pods_marked_event(verdict, self._watch.uid_of(verdict.host), marked, needed)
            _log.warning("%s: %s: %s", verdict.host, event.reason, event.note)
            await self._api.create(
                paths.events("default"),
                event_body(event, "default", socket.gethostname(), time.time()),
            )
        except ApiError as error:
            if not error.is_conflict:  # Another replica has written the same Event.
                _log.warning(
                    "the Event about the marked pods of %s was not written: %s", verdict.host, error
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
