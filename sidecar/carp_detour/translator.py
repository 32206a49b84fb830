"""The part that leads new connections to living pods. While no host is avoided, it has nothing in the kernel."""

__all__ = ["Translator", "connections_to"]

import contextlib
import time
from typing import Any

from carp_common.detour_view import Frontend, View
from carp_common.kernel import conntrack
from carp_common.kernel.netfilter import Netfilter
from carp_detour.kernel import translation_rules as rules
from carp_detour.kernel.forward_mark import forward_mark
from carp_detour.kernel.leases import fingerprint
from carp_detour.plan.translation import Plan, Planner, Target, stale_flows
from carp_detour.plan.verdicts import Verdicts

_MOST_SKIPPED = 16


class Translator:
    """A ``Part``. It leaves open TCP connections to the ``Resetter``."""

    def __init__(self) -> None:
        self._netfilter = Netfilter()
        self._planner = Planner()
        self._view, self._verdicts = View(""), Verdicts()
        self._done = Plan()
        self._in_kernel: tuple[Frontend, ...] | None = None
        """None if that is unknown: at the start, and after an error."""
        self._fingerprint: list[bytes] = []

    @property
    def plan(self) -> Plan:
        """As it was last carried out."""
        return self._done

    def update(self, view: View, verdicts: Verdicts) -> None:
        self._view, self._verdicts = view, verdicts
        self.renew()

    def renew(self) -> None:
        plan = self._planner.plan(self._view, self._verdicts, time.monotonic())
        # The rules come first, or kube-proxy could give a forgotten connection the same pod again.
        self._write(plan.translated)
        self._forget(plan.retried - self._done.retried, unless=conntrack.SEEN_REPLY)
        self._forget(frozenset(target for target in plan.reset - self._done.reset if not target.is_tcp))
        self._forget(plan.lost - self._done.lost)
        if plan.translated != self._done.translated:
            self._forget(stale_flows(self._done.translated, self._view))
        self._done = plan

    def status(self) -> dict[str, Any]:
        skipped = list(dict(self._done.skipped).items())[:_MOST_SKIPPED]
        return {
            "translatedServices": len({frontend.service for frontend in self._in_kernel or ()}),
            "skippedServices": [{"name": name, "reason": obstacle.value} for name, obstacle in skipped],
        }

    def close(self, view: View | None) -> None:  # noqa: ARG002  these rules never outlast the process
        with contextlib.closing(self._netfilter):
            self._write(())

    def _write(self, frontends: tuple[Frontend, ...]) -> None:
        before, self._in_kernel = self._in_kernel, None
        if frontends and frontends == before and fingerprint(self._netfilter, rules.TABLE) == self._fingerprint:
            sizes = {len(frontend.address) for frontend in frontends}
            for lease in rules.leases():
                lease.renew(self._netfilter, sizes)
        elif frontends:
            self._netfilter.commit(rules.build(frontends, self._view.node, forward_mark(self._netfilter)))
            self._fingerprint = fingerprint(self._netfilter, rules.TABLE)
        elif before != ():
            # In two steps, so that a packet that has just been translated is still masqueraded.
            with contextlib.suppress(FileNotFoundError):
                self._netfilter.commit(rules.end_lease())
            self._netfilter.commit(rules.TABLE.remove())
        self._in_kernel = frontends

    def _forget(self, targets: frozenset[Target], *, unless: int = 0) -> None:
        """Connections with the status bit ``unless`` are kept."""
        if not targets:
            return
        conntrack.forget(self._netfilter, connections_to(self._netfilter, targets, unless=unless))


def connections_to(netfilter: Netfilter, targets: frozenset[Target], *, unless: int = 0) -> list[conntrack.Connection]:
    """Without those that have the status bit ``unless``. Raises OSError."""
    pods = {target.address for target in targets}
    found = conntrack.connections(netfilter, status=conntrack.TRANSLATED, mask=conntrack.TRANSLATED | unless, hints=pods)
    return [connection for connection in found if _target(connection) in targets]


def _target(connection: conntrack.Connection) -> Target:
    original, reply = connection.original, connection.reply
    return Target((original.destination, original.protocol, original.destination_port), reply.source, reply.source_port)
