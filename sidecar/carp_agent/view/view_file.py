"""Writes the view file, from which the detour learns of nodes, Services and endpoints.

The detour has no access to the API server, so the agent watches the cluster for it.
``carp_common.documents.detour_view`` defines the format. The work runs in separate threads, whose
failure does not stop the rest of the agent.

While the API server is down, the file stays as it is, just like the rules of kube-proxy. But if
only the agent cannot read the objects, for example for lack of permission, the file lists no pods.
A stale list would be dangerous then, because the addresses of pods get reused.
"""

import contextlib
import math
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Collection
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple

from carp_agent import files
from carp_agent.kube.kubeapi import ApiConnection, Server
from carp_agent.kube.resource_cache import ResourceCache
from carp_agent.view.backends import Backend, Backends, backends_of, local_pods_of
from carp_agent.view.egress import (
    egress_entries,
    group_addresses_untrusted,
    node_networks_untrusted,
)
from carp_agent.view.egress_addresses import store_egress_addresses
from carp_agent.view.egress_pods import EgressPodWatch
from carp_agent.view.endpoint_hosts import EndpointHosts
from carp_agent.view.services import (
    Address,
    Service,
    Slice,
    endpoints_by_address,
    frontends,
    network_problem,
    pod_count,
    read_group_untrusted,
    read_node_untrusted,
    read_reset_after_untrusted,
    read_service_untrusted,
    read_slice_untrusted,
    without_pods,
)
from carp_common.documents.detour_view import (
    API_SERVICE,
    HEARTBEAT_FILE,
    HEARTBEAT_S,
    REWRITE_S,
    VIEW_FILE,
    Frontend,
    Host,
    Spread,
    View,
    encode,
    encode_frontend,
)
from carp_common.documents.egress import Egress
from carp_common.objects import k8s
from carp_common.runtime.logs import Log

# The API path and the label selector of each watch.
_NODES = "/api/v1/nodes", ""
_SERVICES = "/api/v1/services", ""
_SLICES = "/apis/discovery.k8s.io/v1/endpointslices", "!service.kubernetes.io/headless"
_API_SLICES = (
    "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices",
    "kubernetes.io/service-name=kubernetes",
)
_SPREAD_GROUPS = "/apis/kubecarp.io/v1alpha1/carpgroups", "kubecarp.io/spread"
_RESET_AFTER_GROUPS = "/apis/kubecarp.io/v1alpha1/carpgroups", "kubecarp.io/reset-after"
_USER_GROUPS = "/apis/kubecarp.io/v1alpha1/carpgroups", "!kubecarp.io/pool"
_PAUSE_S = 0.5
"""The minimum time between two writes of the file. kube-proxy waits 1 s between its updates."""
_LIST_PAUSE_S = 0.05
"""The pause while the first lists are loading. A pod with egress may be starting meanwhile."""
_REST_FACTOR = 50
"""The hints that do not wait for that pause may take a fiftieth of a core."""


class ViewStatus(NamedTuple):
    """What the agent reports about the view in the status of its CarpNode."""

    outdated: str = ""
    """A message that says why the view is stale. Empty if it is current."""
    without_pods: tuple[tuple[str, str], ...] = ()
    """Each Service without a ready pod, as namespace/name, with its address."""
    terminating: frozenset[str] = frozenset()
    """The addresses whose clients this node passes to terminating pods."""
    without_local_pod: frozenset[str] = frozenset()
    """The addresses with a proxy of their own and the policy ``Local`` that have no pod here."""


class _Rendered(NamedTuple):
    """The lines of one Service in the file, its addresses that lead to no pod, and its pods."""

    lines: bytes
    without_pods: tuple[str, ...]
    backends: Backends
    local_pods: frozenset[tuple[str, bool]]
    lacks_hosts: bool = False
    """Whether the node of an endpoint is unknown."""
    has_pod_for_own_proxy: bool | None = None
    """With a proxy of its own and the policy ``Local``: whether it has a ready pod on this node."""


class ViewFile:
    """Watches the cluster, and rewrites the view file in ``folder`` when something changes.

    The file lists these frontends (a frontend is one port at one address of a Service):

    * The frontends at the addresses that kubecarp has assigned, unless their Service has a proxy
      of its own.
    * The frontends at all ClusterIPs, if ``cluster_ips`` is set.
    * The frontend of the Service ``kubernetes``, if the cluster has several API servers.

    It lists the nodes if any of these applies, or if ``always_probe`` is set. With
    ``watches_pods``, it knows of the pods with egress before they start.
    """

    def __init__(
        self,
        folder: str,
        node: str,
        connect: Callable[[], ApiConnection],
        log: Log,
        *,
        cluster_ips: bool,
        always_probe: bool = False,
        watches_pods: bool = False,
        sidecar_folder: str = "",
        on_change: Callable[[ViewStatus], None] = lambda _: None,
        server: Server | None = None,
        on_local_pods: Callable[[dict[str, bool]], None] = lambda _: None,
    ) -> None:
        self._on_local_pods = on_local_pods
        self._on_change = on_change
        self._server = server
        """The agent's way to the API, which gets the addresses of the API servers."""
        self._status = ViewStatus()
        self._path = f"{folder}/{VIEW_FILE}"
        self._heartbeat = Path(folder, HEARTBEAT_FILE)
        self._sidecar_folder = sidecar_folder
        self._egress: tuple[Egress, ...] = ()
        self._node = node
        self._log = log
        self._cluster_ips = cluster_ips
        self._always_probe = always_probe
        self._changed = threading.Event()
        self._ended = threading.Event()
        self._urgent = threading.Event()
        """Ends the pause between two writes."""
        self._watches_pods = watches_pods
        self._egress_pods = EgressPodWatch(node, connect, self._start_thread, self._write_at_once)
        self._services = ResourceCache(
            connect(), *_SERVICES, read_service_untrusted, self._services_changed
        )
        self._slices = ResourceCache(
            connect(), *_SLICES, partial(read_slice_untrusted, node), self._changed.set
        )
        self._api_slices = ResourceCache(
            connect(), *_API_SLICES, partial(read_slice_untrusted, node), self._changed.set
        )
        self._nodes = ResourceCache(
            connect(), *_NODES, self._read_node_untrusted, self._changed.set
        )
        self._spread_groups = ResourceCache(
            connect(), *_SPREAD_GROUPS, read_group_untrusted, self._changed.set
        )
        self._reset_after = ResourceCache(
            connect(), *_RESET_AFTER_GROUPS, read_reset_after_untrusted, self._changed.set
        )
        self._user_groups = ResourceCache(
            connect(), *_USER_GROUPS, group_addresses_untrusted, self._changed.set
        )
        self._local_groups = frozenset[str]()
        self._has_api = True
        self._started_watches: set[str] = set()

        self._covers_api = False
        """Whether the cluster has had several API servers.

        This never goes back to False, because the detour is needed most just after a server has
        been removed from the endpoints.
        """
        self._rendered: dict[tuple[str, Service, tuple[Slice, ...], str], _Rendered] = {}
        """A cache of each Service's lines, keyed by all inputs except ``_endpoint_hosts``."""
        self._endpoint_hosts = EndpointHosts()
        self._written: list[bytes] | None = None
        self._crash_message = self._last_warning = ""
        self.backends: Backends | None = None
        """The pods behind each virtual IP. None until they are listed, and empty if that fails."""
        self.own_proxy_pods: dict[int, bool] | None = None
        """Whether this node has a ready pod, by healthCheckNodePort, for Services with a proxy of
        their own. It is None until they are listed, and stays as it is if the view fails."""
        self.on_own_proxy_pods: Callable[[], None] = lambda: None
        """Called when ``own_proxy_pods`` has changed."""
        self.network_problem = ""
        """What this node's Node object says against its pod network."""

    def start(self) -> None:
        """Start the writer and the watch of Services. Other watches start when they are needed."""
        self._start_thread("the writer of the view", self._run_writer)
        self._start_thread("the watch of Services", self._services.run)

    def follow(self, own_groups: frozenset[str]) -> None:
        """Set the names of the CARP groups that run on this node.

        A group can spread the traffic of an address over several nodes. Only the group's members
        have to prepare for that, so the file lists the spread addresses of local groups only.
        """
        if own_groups != self._local_groups:
            self._local_groups = own_groups
            self._changed.set()

    def follow_api(self, *, is_answered: bool) -> None:
        """Note whether the API server answers this node, which a silent watch cannot show."""
        if is_answered != self._has_api:
            self._has_api = is_answered
            self._changed.set()

    def end(self) -> None:
        """Ask all threads to stop."""
        self._ended.set()
        self._write_at_once()

    def _write_at_once(self) -> None:
        self._urgent.set()
        self._changed.set()

    def _services_changed(self) -> None:
        if self._watches_pods:
            self._egress_pods.follow(self._services.summaries() or {})
        self._changed.set()

    def _read_node_untrusted(self, body: Any) -> tuple[Host, tuple[str, ...]]:
        node = k8s.read_object(k8s.Node, body)
        host = read_node_untrusted(node)
        if host.name == self._node:
            self.network_problem = network_problem(node)
        return host, node_networks_untrusted(node)

    def _ensure_watch(self, name: str, run: Callable[[threading.Event], None]) -> None:
        """Start a watch on first use, so that clusters that do not need it do not pay for it."""
        if name not in self._started_watches:
            self._started_watches.add(name)
            self._start_thread(f"the watch of {name}", run)

    def _start_thread(self, name: str, run: Callable[[threading.Event], None]) -> None:
        def guarded() -> None:
            try:
                run(self._ended)
            except Exception as error:  # noqa: BLE001 - the CARP groups still need the agent
                self._log.crash(name, error)
                self._crash_message = (
                    f"{name} failed because of an internal error; "
                    "read the log of the agent, and restart it"
                )
                self._changed.set()

        threading.Thread(target=guarded, name=name, daemon=True).start()

    def _run_writer(self, ended: threading.Event) -> None:
        """Run the only thread that touches the file. If it crashes, no stale view stays behind."""
        try:
            self._write_until(ended)
        except Exception:
            self.backends = {}
            self._on_local_pods({})
            self._remove()
            raise

    def _write_until(self, ended: threading.Event) -> None:
        rewrite_at = 0.0
        while True:
            self._urgent.clear()
            self._changed.clear()
            if ended.is_set():
                return
            problem = (
                self._crash_message
                or self._services.problem
                or self._slices.problem
                or self._nodes.problem
            )
            lines = [encode(View(self._node, problem=problem))] if problem else self._render()
            # Rewrite even an unchanged file now and then. Otherwise the detour assumes that the
            # agent is dead, and discards the view.
            is_due = lines != self._written or time.monotonic() >= rewrite_at
            try:
                if lines is not None and is_due:
                    files.replace(self._path, b"".join(lines))
                    self._written = lines
                    rewrite_at = time.monotonic() + REWRITE_S
            except OSError as error:
                problem = f"{self._path} cannot be written: {error.strerror}"
                self._remove()
            if lines is not None and not problem and self._sidecar_folder:
                store_egress_addresses(self._sidecar_folder, self._egress)
            self._log_problem(problem)
            if lines is not None:
                self.backends = {} if problem else self._all_backends()
            if lines is not None and not problem:
                self._follow_own_proxies()
            self._report(problem)
            # The pause gathers a burst of changes into one version of the file.
            pause_ends_at = time.monotonic() + (_LIST_PAUSE_S if lines is None else _PAUSE_S)
            if self._send_hints(is_listed=lines is not None):
                self._follow_local_pods(pause_ends_at)
            if not self._urgent.wait(pause_ends_at - time.monotonic()):
                self._wait_for_change()

    def _follow_own_proxies(self) -> None:
        pods = {
            service.health_port: rendered.has_pod_for_own_proxy
            for (_, service, *_), rendered in self._rendered.items()
            if rendered.has_pod_for_own_proxy is not None
        }
        if pods != self.own_proxy_pods:
            self.own_proxy_pods = pods
            self.on_own_proxy_pods()

    def _send_hints(self, *, is_listed: bool) -> bool:
        """Say which addresses have a local pod, and return whether that is known of any."""
        is_current = is_listed and self._has_api and not self._status.outdated
        pods = self._local_pods() if is_current else {}
        self._on_local_pods(pods)
        return bool(pods)

    def _follow_local_pods(self, until: float) -> None:
        """Send hints during a pause. In a rollout, the old pod ends just after another change."""
        has_changed = False
        while (left_s := until - time.monotonic()) > 0 and self._changed.wait(left_s):
            if self._urgent.is_set():
                return
            self._changed.clear()
            has_changed = True
            began_s = time.thread_time()
            self._send_hints(is_listed=self._render() is not None)
            rest_s = _REST_FACTOR * (time.thread_time() - began_s)
            if self._urgent.wait(min(rest_s, until - time.monotonic())):
                return
        if has_changed:
            self._changed.set()  # The file still lacks that change.

    def _wait_for_change(self) -> None:
        """Wait for at most ``REWRITE_S``, with a heartbeat if an address is spread."""
        if not self._local_spread():
            self._changed.wait(REWRITE_S)
            return
        for _ in range(math.ceil(REWRITE_S / HEARTBEAT_S)):
            with contextlib.suppress(OSError):  # The next write of the view reports the error.
                self._heartbeat.touch()
            if self._changed.wait(HEARTBEAT_S):
                return

    def _log_problem(self, problem: str) -> None:
        is_fatal = bool(problem)
        consequence = (
            "the pods of dead nodes are not avoided" if is_fatal else "no address is spread"
        )
        problem = problem or self._spread_groups.problem
        if problem and problem != self._last_warning:
            self._log.warning(f"{consequence}, because {problem}", in_status=is_fatal)
        self._last_warning = problem

    def _all_backends(self) -> Backends:
        """Merge the pods of all Services, of which several may share an address."""
        merged: dict[str, frozenset[Backend]] = {}
        for rendered in self._rendered.values():
            for address, pods in rendered.backends.items():
                merged[address] = merged[address] | pods if address in merged else pods
        return merged

    def _local_pods(self) -> dict[str, bool]:
        """Return whether each address has a pod here, unless its Services or ports differ."""
        pairs = {pair for rendered in self._rendered.values() for pair in rendered.local_pods}
        return {address: has for address, has in pairs if (address, not has) not in pairs}

    def _report(self, problem: str) -> None:
        # A stale view may lack pods that have started since, so it blames no Service.
        services = {} if problem else self._rendered
        unserved = tuple(
            (name, address)
            for (name, *_), rendered in services.items()
            for address in rendered.without_pods
        )
        terminating = frozenset(
            address
            for address, pods in (self.backends or {}).items()
            if any(pod.is_terminating for pod in pods)
        )
        without_local_pod = frozenset(
            address
            for rendered in services.values()
            if rendered.has_pod_for_own_proxy is False
            for address in rendered.backends
        )
        status = ViewStatus(
            problem or self._services.delay or self._slices.delay or self._nodes.delay,
            unserved,
            terminating,
            without_local_pod,
        )
        if status != self._status:
            self._status = status
            self._on_change(status)

    def _remove(self) -> None:
        """Remove the file, because a stale view is more dangerous than none."""
        with contextlib.suppress(OSError):
            files.remove(self._path)
        self._written = None
        self._changed.set()

    def _render(self) -> list[bytes] | None:
        """Return the chunks of the file, or None while a list that it needs is still loading.

        A watch of all EndpointSlices or Nodes from every node is expensive for the API server. So
        this function works in stages, and starts each watch only when the previous stage shows that
        it is needed:

        1. The Services show whether there is any address to protect.
        2. If there is, we watch all EndpointSlices. If not, we watch only those of the API servers,
           to learn whether there are several.
        3. If any frontend will be listed, or ``always_probe`` is set, we watch the Nodes. Otherwise
           the file is empty apart from its header, and the detour stays idle.

        We never write a partial view. The detour would mistake missing pods for deleted ones, so
        the previous file stays until all lists are complete.
        """
        self._egress = ()
        all_services = self._services.summaries()
        if all_services is None:
            return None
        services = {name: one for name, one in all_services.items() if not one.has_own_proxy}
        ours = {packed for one in all_services.values() for packed, _ in one.assigned}
        assigned = dict(address for service in services.values() for address in service.assigned)
        grants = [service.grant for service in services.values() if service.grant]
        needs_pods = bool(ours or grants) or self._cluster_ips
        slices = self._read_slices(needs_pods=needs_pods, has_api_service=API_SERVICE in services)
        api_slices = [entry for entry in (slices or {}).values() if entry.service == API_SERVICE]
        self._covers_api = self._covers_api or pod_count(api_slices) > 1
        if self._server and api_slices and API_SERVICE in services:
            self._server.behind_service = endpoints_by_address(services[API_SERVICE], api_slices)
        if not (needs_pods or self._covers_api or self._always_probe):
            self._rendered = {}
            return [encode(View(self._node))]
        self._ensure_watch("Nodes", self._nodes.run)
        hosts = self._nodes.summaries()
        if slices is None or hosts is None:
            return None
        reachable_hosts = tuple(sorted(host for host, _ in hosts.values() if host.addresses))
        self._index_hosts(hosts.values(), all_services, slices.values())
        lines = self._frontends(all_services, slices, ours)
        lacking_hosts = (name for (name, *_), one in self._rendered.items() if one.lacks_hosts)
        header = View(
            self._node,
            reachable_hosts,
            addresses=tuple(sorted(assigned.values())),
            spread=self._local_spread(),
            reset_after=self._reset_limits(),
            unknown_nodes=tuple(lacking_hosts),
            is_current=self._has_api and not (self._services.delay or self._slices.delay),
        )
        if grants:
            self._ensure_watch("the CarpGroups of users", self._user_groups.run)
            groups = self._user_groups.summaries() or {}
            inside = set[str]().union(*groups.values(), *(own for _, own in hosts.values()))
            inside.update(*(grant.inside for grant in grants))
            pods = self._egress_pods.pods
            self._egress = tuple(egress_entries(services, slices.values(), pods))
            header = header._replace(
                egress=self._egress, inside=tuple(sorted(inside)), known_pods=pods.known
            )
        return [encode(header), *lines]

    def _read_slices(self, *, needs_pods: bool, has_api_service: bool) -> dict[str, Slice] | None:
        """Return the EndpointSlices that the view may need, or None until they are listed."""
        if needs_pods:
            self._ensure_watch("EndpointSlices", self._slices.run)
            self._ensure_watch("CarpGroups", self._spread_groups.run)
            self._ensure_watch("CarpGroups with resetAfter", self._reset_after.run)
            return self._slices.summaries()
        if has_api_service:
            self._ensure_watch("the API servers", self._api_slices.run)
        return {} if self._api_slices.problem else self._api_slices.summaries() or {}

    def _index_hosts(
        self,
        nodes: Collection[tuple[Host, tuple[str, ...]]],
        services: dict[str, Service],
        slices: Collection[Slice],
    ) -> None:
        index = EndpointHosts.of(sorted(host for host, _ in nodes))
        unnamed = {one.service for one in slices if one.lacks_node_names} - {API_SERVICE}
        if any(self._cluster_ips or services[name].assigned for name in unnamed & services.keys()):
            cidrs = ((host.name, text) for host, texts in nodes for text in texts if "/" in text)
            index = index.with_pod_networks(cidrs, slices)
        if index != self._endpoint_hosts:
            self._endpoint_hosts = index
            # Any cached line may name the node that had an address before.
            self._rendered = {}

    def _local_spread(self) -> tuple[Spread, ...]:
        """Return the spread addresses of the groups that run on this node.

        If the CarpGroups cannot be read, each master serves its addresses alone, and the rest of
        the detour keeps working.
        """
        groups = {} if self._spread_groups.problem else self._spread_groups.summaries() or {}
        return tuple(
            spread
            for key, spread in sorted(groups.items())
            if key.removeprefix("/") in self._local_groups
        )

    def _reset_limits(self) -> tuple[tuple[str, float], ...]:
        """Return the addresses whose groups set ``resetAfter``, with the seconds.

        This includes the groups of other nodes, because the pods of any node can be clients.
        """
        groups = self._reset_after.summaries() or {}
        return tuple(sorted(limit for limits in groups.values() for limit in limits))

    def _frontends(
        self, services: dict[str, Service], slices: dict[str, Slice], assigned: set[bytes]
    ) -> list[bytes]:
        """Return the lines of each listed Service."""
        # We learn this node's zone from its pods. Slices without a local pod have an empty zone.
        zone = max((endpoint_slice.own_zone for endpoint_slice in slices.values()), default="")
        slices_of = defaultdict(list)
        for endpoint_slice in slices.values():
            slices_of[endpoint_slice.service].append(endpoint_slice)
        # Few Services change at a time, so we reuse the lines of those whose inputs are the same.
        previous = self._rendered
        self._rendered = {}
        for name, service in sorted(services.items()):
            addresses = tuple(
                address for address in service.addresses if self._is_listed(name, address, assigned)
            )
            if not addresses or (service.has_own_proxy and not service.assigned):
                continue
            inputs = name, service._replace(addresses=addresses), tuple(slices_of[name]), zone
            self._rendered[inputs] = (
                previous.pop(inputs) if inputs in previous else self._render_service(*inputs)
            )
        return [rendered.lines for rendered in self._rendered.values()]

    def _is_listed(self, service: str, address: Address, assigned: set[bytes]) -> bool:
        """Return whether to list an address. Those of other load balancers are never listed."""
        if address.external:
            return address.packed in assigned
        return self._cluster_ips or (service == API_SERVICE and self._covers_api)

    def _render_service(
        self, name: str, service: Service, slices: tuple[Slice, ...], zone: str
    ) -> _Rendered:
        found = list(frontends(name, service, slices, self._node, zone))
        if service.has_own_proxy:
            return self._render_with_own_proxy(service, slices, found)
        # For kube-proxy, an endpoint without a node name is local to no node.
        resolved = [
            one if one.policy_local else self._endpoint_hosts.complete(one) for one in found
        ]
        pods = (pod for frontend in resolved if frontend.external for pod in frontend.endpoints)
        return _Rendered(
            b"".join(map(encode_frontend, resolved)),
            without_pods(service, slices, resolved),
            backends_of(resolved, self._node, self._endpoint_hosts.by_address),
            local_pods_of(resolved, self._node),
            lacks_hosts=not all(pod.host for pod in pods),
        )

    def _render_with_own_proxy(
        self, service: Service, slices: tuple[Slice, ...], found: list[Frontend]
    ) -> _Rendered:
        """Return no lines and no pods, because we do not know how that proxy reaches the pods."""
        local_pods = local_pods_of(map(self._endpoint_hosts.complete, found), self._node)
        return _Rendered(
            b"",
            without_pods(service, slices, found),
            {address: frozenset() for _, address in service.assigned},
            frozenset(),
            has_pod_for_own_proxy=any(has_pod for _, has_pod in local_pods) if local_pods else None,
        )
