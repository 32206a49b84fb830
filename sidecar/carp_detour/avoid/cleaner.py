"""The part of the detour that deletes the conntrack entries which lead to avoided pods."""

import contextlib
from collections.abc import Callable

from carp_common.documents.detour_view import View
from carp_common.kernel import conntrack
from carp_common.kernel.netfilter import Netfilter
from carp_common.objects.detour_report import NO_DETOUR, DetourReport
from carp_detour.avoid import translation_rules as rules
from carp_detour.avoid.translation import Plan, Target, stale_flows
from carp_detour.kernel.access import Kernel
from carp_detour.liveness.snapshot import HostSnapshot


class ConnectionCleaner:
    """The ``Part`` that makes existing connections follow the translator's plan.

    ``applied`` returns the plan whose rules are in the kernel, with its view. The rules have to
    come first, or kube-proxy could give a deleted connection the same pod again.
    """

    def __init__(self, applied: Callable[[], tuple[Plan, View]], kernel: Kernel) -> None:
        self._applied = applied
        self._netfilter = kernel.connect()
        self._cleaned = Plan()
        self._lost: list[conntrack.Connection] = []

    def take_lost(self) -> list[conntrack.Connection]:
        """Return the connections to rebooted hosts that were deleted since the last call."""
        lost = self._lost
        self._lost = []
        return lost

    def update(self, view: View, snapshot: HostSnapshot) -> None:  # noqa: ARG002
        """Do the same as ``tick``, because the plan has all inputs."""
        self.tick()

    def tick(self) -> None:
        """Delete the entries of the targets that are new in the plan."""
        plan, view = self._applied()
        before = self._cleaned
        self._move_clients(plan.unbound - before.unbound)
        self._delete(plan.retried - before.retried, unless=conntrack.SEEN_REPLY)
        self._delete(frozenset(target for target in plan.reset - before.reset if not target.is_tcp))
        self._lost += self._delete(plan.lost - before.lost)
        if plan.translated != before.translated:
            self._delete(stale_flows(before.translated, view))
        self._cleaned = plan

    @property
    def is_idle(self) -> bool:
        """Whether the entries of the current plan have been deleted."""
        return self._applied()[0] == self._cleaned

    def status(self) -> DetourReport:
        """Return nothing, because the translator reports the plan."""
        return NO_DETOUR

    def close(self, view: View | None) -> None:  # noqa: ARG002
        """Close the connection to the kernel."""
        self._netfilter.close()

    def _move_clients(self, unbound: frozenset[Target]) -> None:
        """Give another pod to the clients with session affinity that are bound to these targets.

        The rules would find each client by themselves, but at the cost of its first packet. So it
        does little harm if the set is full, or has just been removed.
        """
        clients = {
            connection.original.source + rules.encode_key(target_of(connection).frontend)
            for connection in connections_to(self._netfilter, unbound)
        }
        if clients:
            with contextlib.suppress(OSError):
                self._netfilter.commit(rules.add_moved(clients))

    def _delete(self, targets: frozenset[Target], *, unless: int = 0) -> list[conntrack.Connection]:
        """Delete and return the targets' connections, except those with the status ``unless``."""
        connections = connections_to(self._netfilter, targets, unless=unless)
        conntrack.delete_connections(self._netfilter, connections)
        return connections


def connections_to(
    netfilter: Netfilter, targets: frozenset[Target], *, unless: int = 0
) -> list[conntrack.Connection]:
    """Return the connections of the targets, except those with the conntrack status bit ``unless``.

    Raises OSError.
    """
    if not targets:
        return []
    pods = {target.address for target in targets}
    found = conntrack.connections(
        netfilter, status=conntrack.TRANSLATED, mask=conntrack.TRANSLATED | unless, hints=pods
    )
    return [connection for connection in found if target_of(connection) in targets]


def target_of(connection: conntrack.Connection) -> Target:
    """Return the frontend and the pod of a connection."""
    original = connection.original
    reply = connection.reply
    return Target(
        (original.destination, original.protocol, original.destination_port),
        reply.source,
        reply.source_port,
    )
