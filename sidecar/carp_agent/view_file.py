"""Keeps the view of the detour up to date. It has its own threads, whose errors stop nothing else.

The file stays as it is while the API server is down, as do the rules of kube-proxy. But if only we cannot follow the pods, it lists none,
because their addresses will be given to other pods.
"""

__all__ = ["ViewFile", "ViewStatus"]

import contextlib
import threading
import time
from collections import defaultdict
from collections.abc import Callable
from functools import partial
from ipaddress import ip_address
from typing import NamedTuple

from carp_agent import files
from carp_agent.kubeapi import Connection
from carp_agent.resource_cache import ResourceCache
from carp_agent.services import (
    Address,
    Service,
    Slice,
    frontends,
    pod_count,
    read_group_untrusted,
    read_node_untrusted,
    read_service_untrusted,
    read_slice_untrusted,
    with_hosts,
    without_pods,
)
from carp_common.detour_view import (
    API_SERVICE,
    REWRITE_S,
    VIEW_FILE,
    Host,
    Spread,
    View,
    encode,
    encode_frontend,
)
from carp_common.logs import Log

_NODES = "/api/v1/nodes", ""
_SERVICES = "/api/v1/services", "!service.kubernetes.io/service-proxy-name"
_SLICES = "/apis/discovery.k8s.io/v1/endpointslices", "!service.kubernetes.io/headless"
_API_SLICES = (
    "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices",
    "kubernetes.io/service-name=kubernetes",
)
_SPREAD_GROUPS = "/apis/kubecarp.io/v1alpha1/carpgroups", "kubecarp.io/spread"
_PAUSE_S = 0.5
"""Between two versions of the file. kube-proxy waits for 1 s."""


class ViewStatus(NamedTuple):
    """What the agent reports about its view."""

    outdated: str = ""
    """Why it is old."""
    without_pods: tuple[tuple[str, str], ...] = ()
    """Each Service without a ready pod, as namespace/name, with its address."""


class _Rendered(NamedTuple):
    """One Service."""

    lines: bytes
    without_pods: tuple[str, ...]


class ViewFile:
    """It lists the Services at the addresses of kubecarp, and with ``cluster_ips`` all ClusterIPs.

    It always lists the Service ``kubernetes`` if the cluster has several API servers.

    It lists all nodes if it has such a Service, and with ``always_probe`` also if it has none.
    """

    def __init__(
        self,
        folder: str,
        node: str,
        connect: Callable[[], Connection],
        log: Log,
        *,
        cluster_ips: bool,
        always_probe: bool = False,
        on_change: Callable[[ViewStatus], None] = lambda _: None,
    ) -> None:
        self._on_change = on_change
        self._news = ViewStatus()
        self._path = f"{folder}/{VIEW_FILE}"
        self._node = node
        self._log = log
        self._cluster_ips = cluster_ips
        self._always_probe = always_probe
        self._changed, self._ended = threading.Event(), threading.Event()
        self._services = ResourceCache(
            connect(), *_SERVICES, read_service_untrusted, self._changed.set
        )
        self._slices = ResourceCache(
            connect(), *_SLICES, partial(read_slice_untrusted, node), self._changed.set
        )
        self._api_slices = ResourceCache(
            connect(), *_API_SLICES, partial(read_slice_untrusted, node), self._changed.set
        )
        self._hosts = ResourceCache(connect(), *_NODES, read_node_untrusted, self._changed.set)
        self._spread = ResourceCache(
            connect(), *_SPREAD_GROUPS, read_group_untrusted, self._changed.set
        )
        self._own_groups = frozenset[str]()
        self._watched: set[str] = set()
        """The names of the watches that have begun."""
        self._covers_api = False
        """The cluster has had several API servers. This stays true, because the detour is needed most when one has just been dropped."""
        self._lines: dict[tuple[str, Service, tuple[Slice, ...], str], _Rendered] = {}
        """The lines of each Service, by all that they depend on apart from ``_owners``."""
        self._owners: dict[bytes, str] = {}
        """The node of each InternalIP."""
        self._written: list[bytes] | None = None
        self._defect = self._complaint = ""

    def start(self) -> None:
        self._start("the writer of the view", self._run)
        self._start("the watch of Services", self._services.run)

    def follow(self, own_groups: frozenset[str]) -> None:
        """Only a member of a group prepares to spread its addresses."""
        if own_groups != self._own_groups:
            self._own_groups = own_groups
            self._changed.set()

    def end(self) -> None:
        self._ended.set()
        self._changed.set()

    def _watch(self, what: str, run: Callable[[threading.Event], None]) -> None:
        """A watch begins only when it is needed, so that other clusters do not pay for it."""
        if what not in self._watched:
            self._watched.add(what)
            self._start(f"the watch of {what}", run)

    def _start(self, name: str, run: Callable[[threading.Event], None]) -> None:
        def guarded() -> None:
            try:
                run(self._ended)
            except Exception as error:  # noqa: BLE001  the groups need the agent more than this does
                self._log.crash(name, error)
                self._defect = f"{name} failed because of an internal error; read the log of the agent, and restart it"
                self._remove()

        threading.Thread(target=guarded, name=name, daemon=True).start()

    def _run(self, ended: threading.Event) -> None:
        rewrite_at = 0.0
        while not ended.is_set():
            self._changed.clear()
            problem = (
                self._defect
                or self._services.problem
                or self._slices.problem
                or self._hosts.problem
            )
            lines = [encode(View(self._node, problem=problem))] if problem else self._render()
            # The detour drops a view that is not written now and then, because it takes the agent for dead.
            is_due = lines != self._written or time.monotonic() >= rewrite_at
            try:
                if lines is not None and is_due:
                    files.replace(self._path, b"".join(lines))
                    self._written = lines
                    rewrite_at = time.monotonic() + REWRITE_S
            except OSError as error:
                problem = f"{self._path} cannot be written: {error.strerror}"
                self._remove()
            self._complain(problem)
            self._report(problem)
            # The pause gathers a burst of changes into one version of the file.
            if not ended.wait(_PAUSE_S):
                self._changed.wait(REWRITE_S)

    def _complain(self, problem: str) -> None:
        loss = "the pods of dead nodes are not avoided" if problem else "no address is spread"
        problem = problem or self._spread.problem
        if problem and problem != self._complaint:
            self._log.warning(f"{loss}, because {problem}")
        self._complaint = problem

    def _report(self, problem: str) -> None:
        services = {} if problem else self._lines
        empty = tuple(
            (name, address)
            for (name, *_), rendered in services.items()
            for address in rendered.without_pods
        )
        news = ViewStatus(
            problem or self._services.delay or self._slices.delay or self._hosts.delay, empty
        )
        if news != self._news:
            self._news = news
            self._on_change(news)

    def _remove(self) -> None:
        """No view is better than one that is out of date."""
        with contextlib.suppress(OSError):
            files.remove(self._path)
        self._written = None
        self._changed.set()

    def _render(self) -> list[bytes] | None:
        """The pieces of the file. None until the API server has listed all that it needs."""
        services = self._services.summaries()
        if services is None:
            return None
        ours = dict(address for service in services.values() for address in service.assigned)
        needs_pods = bool(ours) or self._cluster_ips
        slices = self._read_slices(needs_pods=needs_pods, has_api_service=API_SERVICE in services)
        if slices and not self._covers_api:
            self._covers_api = (
                pod_count(part for part in slices.values() if part.service == API_SERVICE) > 1
            )
        if not (needs_pods or self._covers_api or self._always_probe):
            self._lines = {}
            return [encode(View(self._node))]
        self._watch("Nodes", self._hosts.run)
        hosts = self._hosts.summaries()
        if slices is None or hosts is None:
            return None
        with_address = tuple(sorted(host for host in hosts.values() if host.addresses))
        self._note_owners(with_address)
        head = View(
            self._node,
            with_address,
            addresses=tuple(sorted(ours.values())),
            spread=self._own_spread(),
        )
        return [encode(head), *self._frontends(services, slices, set(ours))]

    def _read_slices(self, *, needs_pods: bool, has_api_service: bool) -> dict[str, Slice] | None:
        """Returns the EndpointSlices that the view may need, or None until they are listed."""
        if needs_pods:
            self._watch("EndpointSlices", self._slices.run)
            self._watch("CarpGroups", self._spread.run)
            return self._slices.summaries()
        if has_api_service:
            self._watch("the API servers", self._api_slices.run)
        return {} if self._api_slices.problem else self._api_slices.summaries() or {}

    def _note_owners(self, hosts: tuple[Host, ...]) -> None:
        # If a new node has got the address of a lost one, the new one comes last and wins.
        by_readiness = sorted(hosts, key=lambda host: host.ready)
        owners = {
            ip_address(address).packed: host.name
            for host in by_readiness
            for address in host.addresses
        }
        if owners != self._owners:
            self._owners = owners
            self._lines = {}  # Each of them may name the former owner of an address.

    def _own_spread(self) -> tuple[Spread, ...]:
        """If the groups cannot be read, masters serve alone, and the rest of the detour works on."""
        groups = {} if self._spread.problem else self._spread.summaries() or {}
        return tuple(
            spread
            for key, spread in sorted(groups.items())
            if key.removeprefix("/") in self._own_groups
        )

    def _frontends(
        self, services: dict[str, Service], slices: dict[str, Slice], ours: set[bytes]
    ) -> list[bytes]:
        # We learn the zone of this node from its pods. A slice that has none of them has an empty one.
        zone = max((part.own_zone for part in slices.values()), default="")
        slices_of = defaultdict(list)
        for part in slices.values():
            slices_of[part.service].append(part)
        # Few Services change at a time, so we keep the lines of those whose inputs are the same as before.
        known = self._lines
        self._lines = {}
        for name, whole in sorted(services.items()):
            addresses = tuple(
                address for address in whole.addresses if self._is_listed(name, address, ours)
            )
            if not addresses:
                continue
            inputs = name, whole._replace(addresses=addresses), tuple(slices_of[name]), zone
            self._lines[inputs] = (
                known.pop(inputs) if inputs in known else self._render_service(*inputs)
            )
        return [rendered.lines for rendered in self._lines.values()]

    def _is_listed(self, service: str, address: Address, ours: set[bytes]) -> bool:
        """The addresses of other load balancers are never listed, and most ClusterIPs only on request."""
        if address.external:
            return address.packed in ours
        return self._cluster_ips or (service == API_SERVICE and self._covers_api)

    def _render_service(
        self, name: str, service: Service, parts: tuple[Slice, ...], zone: str
    ) -> _Rendered:
        found = [
            with_hosts(frontend, self._owners)
            for frontend in frontends(name, service, parts, self._node, zone)
        ]
        return _Rendered(b"".join(map(encode_frontend, found)), without_pods(service, found))
