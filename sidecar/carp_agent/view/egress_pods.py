"""Follows the pods of this node while a Service has egress, to know of a pod before it can send.

An EndpointSlice lists a pod only a second after the pod has begun to run. But a pod is bound to its
node before it has an address. From then on, the detour holds the connections of unknown sources
(``carp_detour.egress.hold_rules``), until the pod's address is published.
"""

import threading
from collections.abc import Callable, Iterable, Mapping
from ipaddress import ip_address
from typing import Any, NamedTuple

from carp_agent.kube.kubeapi import ApiConnection
from carp_agent.kube.resource_cache import ResourceCache
from carp_agent.view.services import Service
from carp_common.documents.schema import read
from carp_common.objects import k8s

_Labels = frozenset[tuple[str, str]]


class Pod(NamedTuple):
    """A pod with a network of its own that has not ended."""

    namespace: str
    labels: _Labels
    addresses: tuple[str, ...]
    """Empty while the pod starts, and while the kubelet replaces its sandbox."""


class EgressPods(NamedTuple):
    """The pods of this node, as far as egress depends on them."""

    selected: frozenset[tuple[str, str]] = frozenset()
    """Each address of a pod, with a Service that has egress and selects the pod."""
    starting: frozenset[str] = frozenset()
    """The Services that select a pod whose address is unknown."""
    known: tuple[str, ...] = ()
    """The addresses of all pods, but only while one is ``starting``."""
    problem: str = ""


NO_PODS = EgressPods()


def read_pod_untrusted(body: Any) -> Pod | None:
    """Summarize a pod, or return None if it cannot send from an address of its own."""
    pod = read(k8s.Pod, body)
    if pod.spec.host_network or pod.status.phase in ("Succeeded", "Failed"):
        return None
    has_sandbox = pod.status.condition("PodReadyToStartContainers").status != "False"
    addresses = tuple(str(ip_address(one.ip)) for one in pod.status.pod_ips if has_sandbox)
    return Pod(pod.metadata.namespace, frozenset(pod.metadata.labels.items()), addresses)


def select_pods(selectors: Mapping[str, _Labels], pods: Iterable[Pod]) -> EgressPods:
    """Match the pods with the selectors of the Services, whose keys are namespace/name."""
    pods = list(pods)
    matches = [
        (service, pod)
        for service, selector in selectors.items()
        for pod in pods
        if selector <= pod.labels and service.startswith(f"{pod.namespace}/")
    ]
    starting = frozenset(service for service, pod in matches if not pod.addresses)
    return EgressPods(
        frozenset((service, address) for service, pod in matches for address in pod.addresses),
        starting,
        tuple(sorted({address for pod in pods for address in pod.addresses})) if starting else (),
    )


class EgressPodWatch:
    """Keeps ``pods`` current, and calls ``changed`` when they change. Any thread may read them.

    ``start_thread`` runs a function in a thread, and passes it the event that ends the agent.
    """

    def __init__(
        self,
        node: str,
        connect: Callable[[], ApiConnection],
        start_thread: Callable[[str, Callable[[threading.Event], None]], None],
        changed: Callable[[], None],
    ) -> None:
        self.pods = NO_PODS
        self._fields = f"spec.nodeName={node}"
        self._connect = connect
        self._start_thread = start_thread
        self._changed = changed
        self._selectors: dict[str, _Labels] = {}
        self._cache: ResourceCache[Pod | None] | None = None
        self._lock = threading.RLock()

    def follow(self, services: Mapping[str, Service]) -> None:
        """Take the current Services. The watch runs only while one of them has egress."""
        selectors = {
            name: one.egress_selector for name, one in services.items() if one.egress_selector
        }
        with self._lock:
            if selectors == self._selectors:
                return
            self._selectors = selectors
            if selectors and not self._cache:
                self._cache = ResourceCache(
                    self._connect(),
                    "/api/v1/pods",
                    "",
                    read_pod_untrusted,
                    self._update,
                    fields=self._fields,
                )
                self._start_thread("the watch of pods", self._cache.run)
            elif self._cache and not selectors:
                self._cache.stop()
                self._cache = None
            self._update()

    def _update(self) -> None:
        with self._lock:
            if self._cache and self._cache.problem:
                pods = EgressPods(problem=self._cache.problem)
            else:
                summaries = (self._cache.summaries() if self._cache else None) or {}
                pods = select_pods(self._selectors, filter(None, summaries.values()))
            if pods != self.pods:
                self.pods = pods
                self._changed()
