"""Keeps open connections working after kube-proxy's rules or a Node object have gone.

An open connection needs neither, but only its conntrack entry and the forwarding between the nodes.
So such a node stays in the ring, and tells the others that it takes no new clients.
"""

import contextlib
import math
from collections.abc import Iterable

from carp_common.documents.detour_view import Host, View, packed
from carp_common.kernel import conntrack
from carp_common.kernel.netfilter import Netfilter
from carp_detour.forward.ring_rules import TABLES
from carp_detour.liveness.snapshot import HostSnapshot

_RESTORE_S = 120.0
"""How long even a node without connections waits for the rules, because it forwards for others.

If kube-proxy notices a reload of the firewall, it restores them within 30 s.
"""
_COUNT_S = 10.0


def deleted_hosts(view: View, before: Iterable[Host], snapshot: HostSnapshot) -> tuple[Host, ...]:
    """Return the hosts that the view has lost but still needs: this one, and living claimants."""
    names = {host.name for host in view.hosts}
    deleted = [host for host in before if host.name not in names and view.addresses]
    in_use = {address for host in view.hosts for address in host.addresses} if deleted else set()
    return tuple(
        host
        for host in deleted
        if in_use.isdisjoint(host.addresses)
        if host.name == view.node or _has_connections(host, snapshot)
    )


def _has_connections(host: Host, snapshot: HostSnapshot) -> bool:
    claims = (snapshot.probes.claims.get(address) for address in host.addresses)
    is_claiming = any(claimed and claimed.connections for claimed in claims)
    return is_claiming and not snapshot.status_of(host.name).is_gone(None)


class ProxyAbsence:
    """Decides for how long the detour keeps its own rules without those of kube-proxy."""

    def __init__(self, netfilter: Netfilter) -> None:
        self._netfilter = netfilter
        # Other proxies translate with conntrack too, so an open connection alone proves nothing.
        self._count_at = math.inf

    def resume(self, now: float) -> None:
        """Take a ring that the previous pod has left as proof that kube-proxy has had rules."""
        with contextlib.suppress(OSError), contextlib.closing(self._netfilter):
            if any(self._netfilter.finds(table.find()) for table in TABLES.values()):
                self.reset(now)

    def reset(self, now: float) -> None:
        """Note that kube-proxy has its rules."""
        self._count_at = now + _RESTORE_S

    def keeps_rules(self, view: View, now: float) -> bool:
        """Return whether connections may still need the rules. After a no, only ``reset`` helps."""
        if now >= self._count_at and view.addresses:
            self._count_at = now + _COUNT_S if self._has_open_connection(view) else math.inf
        return now < self._count_at < math.inf

    def _has_open_connection(self, view: View) -> bool:
        addresses = set(map(packed, view.addresses))
        translated = conntrack.connections(
            self._netfilter, status=conntrack.TRANSLATED, mask=conntrack.TRANSLATED, hints=addresses
        )
        with contextlib.suppress(OSError), contextlib.closing(self._netfilter):
            return any(one.is_open and one.original.destination in addresses for one in translated)
        return False
