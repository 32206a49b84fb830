"""The part of the detour that routes new connections to living pods.

``translation.py`` decides what to translate, and ``translation_rules.py`` builds the rules. While
all hosts answer, the part has no rules in the kernel.
"""

import contextlib
import time

from carp_common.detour_view import Frontend, View
from carp_common.kernel import conntrack
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.nft_decoding import read_elements
from carp_common.status.detour import DetourFields
from carp_detour.avoid import translation_rules as rules
from carp_detour.avoid.proxy_pods import ProxyReader
from carp_detour.avoid.translation import PROXY_LAG_S, Plan, Planner, Target, stale_flows
from carp_detour.kernel.access import LINUX, Kernel
from carp_detour.kernel.forward_mark import forward_mark
from carp_detour.kernel.table import KernelTable
from carp_detour.liveness.snapshot import HostSnapshot

_NO_FIB = (
    "connections to ClusterIPs do not avoid dead hosts, because the kernel refuses the rules; "
    "use one that has CONFIG_NFT_FIB_INET"
)
_READ_PROXY_S = PROXY_LAG_S / 3
"""How often the rules of kube-proxy are searched.

The translation ends ``PROXY_LAG_S`` after a dead pod was last seen in those rules. Searching three
times within that period allows for a search that fails or is slow.
"""


class Translator:
    """The ``Part`` that translates new connections.

    Open TCP connections are left to ``Resetter``.
    """

    def __init__(self, kernel: Kernel = LINUX) -> None:
        self._netfilter = kernel.connect()
        self._table = KernelTable(self._netfilter, rules.TABLE)
        self._planner = Planner()
        self._proxy = ProxyReader(kernel, _READ_PROXY_S)
        self._view = View("")
        self._snapshot = HostSnapshot()
        self._applied = Plan()
        self._lacks_fib = False
        self._lost: list[conntrack.Connection] = []

    @property
    def plan(self) -> Plan:
        """The plan that was last carried out."""
        return self._applied

    def take_lost(self) -> list[conntrack.Connection]:
        """Return the connections to rebooted hosts that were deleted since the last call."""
        lost = self._lost
        self._lost = []
        return lost

    def update(self, view: View, verdicts: HostSnapshot) -> None:
        """Apply a new view or new states of the hosts."""
        self._view = view
        self._snapshot = verdicts
        self.renew()

    def renew(self) -> None:
        """Plan again, update or renew the rules, and delete outdated conntrack entries."""
        now = time.monotonic()
        # If the rules cannot be read, the translation ends after ``PROXY_LAG_S``.
        if result := self._proxy.poll(self._applied.dropped, now):
            self._planner.proxy_still_uses(result.found, now)
        plan = self._planner.plan(self._view, self._snapshot, now)
        # The rules are written first. Otherwise kube-proxy could give a deleted connection the same
        # pod again.
        self._write(plan.translated, plan.unbound)
        self._delete_connections(plan.retried - self._applied.retried, unless=conntrack.SEEN_REPLY)
        self._delete_connections(
            frozenset(target for target in plan.reset - self._applied.reset if not target.is_tcp)
        )
        self._lost += self._delete_connections(plan.lost - self._applied.lost)
        if plan.translated != self._applied.translated:
            self._delete_connections(stale_flows(self._applied.translated, self._view))
        self._applied = plan

    def status(self) -> DetourFields:
        """Return how many Services are translated, and which ones cannot be."""
        skipped = dict(self._applied.skipped).items()
        status: DetourFields = {
            "translatedServices": len({frontend.service for frontend in self._applied.translated}),
            "skippedServices": [{"name": name, "reason": reason.value} for name, reason in skipped],
        }
        if self._lacks_fib and self._applied.translated:
            status["problems"] = [_NO_FIB]
        return status

    def close(self, view: View | None) -> None:  # noqa: ARG002
        """Remove the rules."""
        with contextlib.closing(self._netfilter):
            self._write((), frozenset())

    def _write(self, frontends: tuple[Frontend, ...], unbound: frozenset[Target]) -> None:
        if frontends and self._table.has((frontends, unbound)):
            address_lengths = {len(frontend.address) for frontend in frontends}
            for lease in rules.leases():
                lease.renew(self._netfilter, address_lengths)
        elif frontends:
            self._build(frontends, unbound)
        elif self._table.exists():
            # The table is removed in two steps, so that a packet that has just been translated is
            # still masqueraded.
            with contextlib.suppress(FileNotFoundError):
                self._netfilter.commit(rules.end_lease())
            self._table.remove()

    def _build(self, frontends: tuple[Frontend, ...], unbound: frozenset[Target]) -> None:
        """Write the table.

        ClusterIPs need the kernel's ``fib`` expression. Without it, only the virtual IPs are
        translated.
        """
        mark = forward_mark(self._netfilter)
        failed = {target.address for target in unbound}
        moved = self._moved_clients(unbound)
        content = frontends, unbound
        try:
            self._table.write(content, rules.build(frontends, self._view.node, mark, failed, moved))
        except FileNotFoundError:
            external = [frontend for frontend in frontends if frontend.external]
            self._table.write(content, rules.build(external, self._view.node, mark, failed, moved))
            self._lacks_fib = True
        else:
            self._lacks_fib = False

    def _moved_clients(self, unbound: frozenset[Target]) -> set[bytes]:
        """Return the clients with session affinity that are known to need another pod.

        The rules would find each client by themselves, but at the cost of its first packet.
        """
        moved = set[bytes]()
        for name in rules.MOVED if unbound else ():
            moved.update(read_elements(self._netfilter, rules.TABLE, name))
        for connection in connections_to(self._netfilter, unbound - self._applied.unbound):
            moved.add(connection.original.source + rules.encode_key(target_of(connection).frontend))
        return moved

    def _delete_connections(
        self, targets: frozenset[Target], *, unless: int = 0
    ) -> list[conntrack.Connection]:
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
