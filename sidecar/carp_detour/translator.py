"""The part that leads new connections to living pods.

While no host is avoided, it has nothing in the kernel.
"""

__all__ = ["Translator", "connections_to", "target_of"]

import contextlib
import threading
import time
from typing import Any

from carp_common.detour_view import Frontend, View
from carp_common.kernel import conntrack
from carp_common.kernel.netfilter import Netfilter
from carp_detour.kernel import translation_rules as rules
from carp_detour.kernel.forward_mark import forward_mark
from carp_detour.kernel.leases import fingerprint
from carp_detour.kernel.proxy_pods import pods_in_rules
from carp_detour.kernel.uplink import local_addresses
from carp_detour.plan.snapshot import Verdicts
from carp_detour.plan.translation import PROXY_LAG_S, Plan, Planner, Target, stale_flows

_MOST_SKIPPED = 16
_NO_FIB = (
    "connections to ClusterIPs do not avoid dead hosts, because the kernel refuses the rules; "
    "use one that has CONFIG_NFT_FIB_INET"
)
_READ_PROXY_S = PROXY_LAG_S / 3
"""Between two readings of the rules of kube-proxy. One may fail, or take long."""


class Translator:
    """A ``Part``. It leaves open TCP connections to the ``Resetter``."""

    def __init__(self) -> None:
        self._netfilter = Netfilter()
        self._planner = Planner()
        self._proxy = _ProxyReader()
        self._view = View("")
        self._verdicts = Verdicts()
        self._done = Plan()
        self._in_kernel: tuple[Frontend, ...] | None = None
        """None if that is unknown: at the start, and after an error."""
        self._fingerprint: list[bytes] = []
        self._lacks_fib = False

    @property
    def plan(self) -> Plan:
        """As it was last carried out."""
        return self._done

    def update(self, view: View, verdicts: Verdicts) -> None:
        self._view = view
        self._verdicts = verdicts
        self.renew()

    def renew(self) -> None:
        now = time.monotonic()
        if pods := self._proxy.poll(self._done.dropped, now):
            self._planner.proxy_still_uses(pods, now)
        may_have_taken_over = self._view.spread and self._verdicts.silences.overdue
        held = frozenset(
            address for _, address in (local_addresses() if may_have_taken_over else ())
        )
        plan = self._planner.plan(self._view, self._verdicts, now, held)
        # The rules come first, or kube-proxy could give a forgotten connection the same pod again.
        self._write(plan.translated)
        self._forget(plan.retried - self._done.retried, unless=conntrack.SEEN_REPLY)
        self._forget(
            frozenset(target for target in plan.reset - self._done.reset if not target.is_tcp)
        )
        self._forget(plan.lost - self._done.lost)
        if plan.translated != self._done.translated:
            self._forget(stale_flows(self._done.translated, self._view))
        self._done = plan

    def status(self) -> dict[str, Any]:
        skipped = list(dict(self._done.skipped).items())[:_MOST_SKIPPED]
        return {
            "translatedServices": len({frontend.service for frontend in self._in_kernel or ()}),
            "skippedServices": [
                {"name": name, "reason": obstacle.value} for name, obstacle in skipped
            ],
        } | ({"problems": [_NO_FIB]} if self._lacks_fib and self._in_kernel else {})

    def close(self, view: View | None) -> None:  # noqa: ARG002  these rules never outlast the process
        with contextlib.closing(self._netfilter):
            self._write(())

    def _write(self, frontends: tuple[Frontend, ...]) -> None:
        before = self._in_kernel
        self._in_kernel = None
        if (
            frontends
            and frontends == before
            and fingerprint(self._netfilter, rules.TABLE) == self._fingerprint
        ):
            sizes = {len(frontend.address) for frontend in frontends}
            for lease in rules.leases():
                lease.renew(self._netfilter, sizes)
        elif frontends:
            self._build(frontends)
            self._fingerprint = fingerprint(self._netfilter, rules.TABLE)
        elif before != ():
            # In two steps, so that a packet that has just been translated is still masqueraded.
            with contextlib.suppress(FileNotFoundError):
                self._netfilter.commit(rules.end_lease())
            self._netfilter.commit(rules.TABLE.remove())
        self._in_kernel = frontends

    def _build(self, frontends: tuple[Frontend, ...]) -> None:
        """ClusterIPs need one more option of the kernel.

        If it is missing, the addresses of kubecarp are still translated.
        """
        mark = forward_mark(self._netfilter)
        try:
            self._netfilter.commit(rules.build(frontends, self._view.node, mark))
        except FileNotFoundError:
            external = [frontend for frontend in frontends if frontend.external]
            self._netfilter.commit(rules.build(external, self._view.node, mark))
            self._lacks_fib = True
        else:
            self._lacks_fib = False

    def _forget(self, targets: frozenset[Target], *, unless: int = 0) -> None:
        """Connections with the status bit ``unless`` are kept."""
        if not targets:
            return
        conntrack.delete_connections(
            self._netfilter, connections_to(self._netfilter, targets, unless=unless)
        )


class _ProxyReader:
    """Searches the rules of kube-proxy now and then.

    It uses a thread, because a lease could end during the search.
    """

    def __init__(self) -> None:
        self._read_at = 0.0
        self._thread: threading.Thread | None = None
        self._found = frozenset[bytes]()

    def poll(self, pods: frozenset[bytes], now: float) -> frozenset[bytes]:
        """Starts a search for these pods if one is due.

        Returns the pods that the last one has found, once.
        """
        if self._thread and self._thread.is_alive():
            return frozenset()
        found = self._found
        self._found = frozenset()
        if not pods:
            self._read_at = now + _READ_PROXY_S
        elif now >= self._read_at:
            self._read_at = now + _READ_PROXY_S
            self._thread = threading.Thread(
                target=self._search, args=(pods,), name="proxy", daemon=True
            )
            self._thread.start()
        return found

    def _search(self, pods: frozenset[bytes]) -> None:
        # If the rules cannot be read, the translation ends after its usual time.
        with contextlib.closing(Netfilter()) as netfilter, contextlib.suppress(OSError):
            self._found = pods_in_rules(netfilter, pods)


def connections_to(
    netfilter: Netfilter, targets: frozenset[Target], *, unless: int = 0
) -> list[conntrack.Connection]:
    """Without those that have the status bit ``unless``. Raises OSError."""
    pods = {target.address for target in targets}
    found = conntrack.connections(
        netfilter, status=conntrack.TRANSLATED, mask=conntrack.TRANSLATED | unless, hints=pods
    )
    return [connection for connection in found if target_of(connection) in targets]


def target_of(connection: conntrack.Connection) -> Target:
    """Returns the frontend and the pod of a connection."""
    original = connection.original
    reply = connection.reply
    return Target(
        (original.destination, original.protocol, original.destination_port),
        reply.source,
        reply.source_port,
    )
