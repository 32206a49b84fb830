"""Collects the facts from which ``local_pods.py`` adapts the checks for local pods."""

import contextlib
import functools
import socket
import threading
import time
from collections import defaultdict
from collections.abc import Callable, Container, Mapping

from carp_agent.carpnode import CarpNode
from carp_agent.node_checks import kube_proxy
from carp_agent.node_checks.local_pods import (
    Address,
    Changes,
    Facts,
    PodCheck,
    change_for,
    pod_checks,
    virtual_ips,
)
from carp_agent.view.backends import Backends
from carp_agent.view.view_file import ViewFile
from carp_common.kernel.server_sockets import server_sockets

_PERIOD_S = 5.0
"""kube-proxy changes its addresses only in a restart, which a passing check tolerates for 30 s."""
_PODS_PERIOD_S = 0.5
"""The period while the agent's pods decide."""
_FIRST_VIEW_S = 10.0
"""How long a new agent waits for the pods, if they have to decide."""
_OWN_PORT_S = 10.0
"""After 10 s, an open port belongs to the Service's own proxy, and no longer to kube-proxy."""
_DISCARD_PORT = 9


class LocalPodsMonitor:
    """Calls ``on_change`` when ``changes`` has a new value. Run it in a dedicated thread.

    ``view`` is None if the agent may not read the pods.
    """

    def __init__(
        self, node: str, kube_proxy_port: int, view: ViewFile | None, on_change: Callable[[], None]
    ) -> None:
        self._node = node
        self._kube_proxy_port = kube_proxy_port
        self._view = view
        self._on_change = on_change
        self._wake = threading.Event()
        self._has_ended = False
        self._spec: object = None
        self._checks = frozenset[PodCheck]()
        self._virtual_ips = frozenset[str]()
        self._backends: Backends = {}
        self._uses_pods = False
        self._open_since: dict[int, float] = {}
        self._answering = set[int]()
        self._lacks_services = False
        """Whether the last poll needed the Services before the view had listed them."""
        if view:
            view.on_own_proxy_pods = self._wake.set
        self._view_due = time.monotonic() + _FIRST_VIEW_S
        self.changes: Changes | None = None
        """The result. It is None until the checks of the first CarpNode have been evaluated."""

    def follow(self, node: CarpNode) -> None:
        """Evaluate the checks of this CarpNode from now on. The main loop calls this."""
        if node.spec == self._spec:
            return
        self._spec = node.spec
        self._virtual_ips = frozenset[str]().union(*map(virtual_ips, node.groups))
        self._checks = pod_checks(node)
        if not self._checks:
            self.changes = {}
        self._wake.set()

    def run(self) -> None:
        """Poll while there are checks, until ``end()`` is called."""
        while not self._has_ended:
            period_s = _PODS_PERIOD_S if self._uses_pods else _PERIOD_S
            self._wake.wait(period_s if self._checks else None)
            self._wake.clear()
            if self._checks:
                self.poll(time.monotonic())

    def end(self) -> None:
        self._has_ended = True
        self._wake.set()

    def poll(self, now: float) -> None:
        """Evaluate all checks once."""
        self._uses_pods = self._lacks_services = False
        listeners = _listeners()
        self._note_own_proxies(listeners, now)
        facts = Facts(
            node=self._node,
            listeners=listeners,
            is_own=functools.cache(self._is_own),
            limit=functools.cache(lambda: kube_proxy.node_port_limit(self._kube_proxy_port)),
            backends=self._last_known_backends,
            own_proxy_pods=self._own_proxy_pods,
        )
        changes = {check: change for check in self._checks if (change := change_for(check, facts))}
        lacks_view = self._lacks_services or (self._uses_pods and not self._backends)
        awaits_view = lacks_view and now < self._view_due
        if changes != self.changes and not awaits_view:
            self.changes = changes
            self._on_change()

    def _last_known_backends(self) -> Backends:
        """Return the pods. They stay if the view fails, which can happen on all nodes together."""
        if self._view:
            self._uses_pods = True
            self._backends = self._view.backends or self._backends
        return self._backends

    def _own_proxy_pods(self) -> Mapping[int, bool]:
        pods = self._view.own_proxy_pods if self._view else {}
        self._lacks_services = pods is None
        return {port: has for port, has in (pods or {}).items() if port not in self._answering}

    def _note_own_proxies(self, listeners: Container[int], now: float) -> None:
        """Remember the proxies that open their port, so that a closed port shows their death."""
        ports = (self._view.own_proxy_pods if self._view else None) or {}
        since = self._open_since
        self._open_since = {port: since.get(port, now) for port in ports if port in listeners}
        lasting = {port for port, at in self._open_since.items() if now - at >= _OWN_PORT_S}
        self._answering = (self._answering | lasting) & ports.keys()

    def _is_own(self, address: Address) -> bool:
        return str(address) not in self._virtual_ips and _is_local(address)


def _listeners() -> dict[int, list[Address]]:
    """Return the addresses of each open TCP port, or none if the kernel does not list them."""
    listeners = defaultdict(list)
    with contextlib.suppress(OSError):
        for server in server_sockets("TCP"):
            listeners[server.port].append(server.address)
    return listeners


def _is_local(address: Address) -> bool:
    """Return whether this host has the address. A socket goes on listening at one that has left."""
    family = socket.AF_INET if address.version == 4 else socket.AF_INET6
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as udp:
            udp.connect((str(address), _DISCARD_PORT))  # This chooses a source, and sends nothing.
            return bool(udp.getsockname()[0] == udp.getpeername()[0])
    except OSError:
        return False
