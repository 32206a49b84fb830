"""The part of the detour that routes new connections to living pods.

``translation.py`` decides what to translate, and ``translation_rules.py`` builds the rules. While
all hosts answer, the part has no rules in the kernel.
"""

import contextlib
import time

from carp_common.documents.detour_view import Frontend, SkipReason, View
from carp_common.family import Family
from carp_common.kernel import conntrack
from carp_common.kernel.nft_decoding import read_elements
from carp_common.objects.detour_report import DetourReport, SkippedService
from carp_detour.avoid import translation_rules as rules
from carp_detour.avoid.cleaner import ConnectionCleaner
from carp_detour.avoid.proxy_pods import ProxyReader
from carp_detour.avoid.translation import PROXY_LAG_S, Plan, Planner, Target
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
times within that period allows for a search that fails, is slow, or skips the pod.
"""


class Translator:
    """The ``Part`` that translates new connections.

    Its ``cleaner`` deletes outdated conntrack entries. That can take long, so with ``cleans=False``
    the caller drives it as a part of its own. Open TCP connections are left to ``Resetter``.
    """

    def __init__(self, kernel: Kernel = LINUX, *, cleans: bool = True) -> None:
        self._netfilter = kernel.connect()
        self._table = KernelTable(self._netfilter, rules.TABLE)
        self._planner = Planner()
        self._proxy = ProxyReader(kernel, _READ_PROXY_S)
        self._view = View("")
        self._snapshot = HostSnapshot()
        self._applied = Plan(), self._view
        self._lacks_fib = False
        self._cleans = cleans
        self.cleaner = ConnectionCleaner(lambda: self._applied, kernel)

    @property
    def plan(self) -> Plan:
        """The plan whose rules are in the kernel. Any thread may read this."""
        plan, _ = self._applied
        return plan

    def take_lost(self) -> list[conntrack.Connection]:
        """Return the connections to rebooted hosts that were deleted since the last call."""
        return self.cleaner.take_lost()

    def update(self, view: View, snapshot: HostSnapshot) -> None:
        """Apply a new view or new states of the hosts."""
        self._view = view
        self._snapshot = snapshot
        self.tick()

    def tick(self) -> None:
        """Plan again, and update or renew the rules."""
        now = time.monotonic()
        if result := self._proxy.poll(self.plan.dropped, now):
            self._planner.proxy_still_uses(result.found, now)
        plan = self._planner.plan(self._view, self._snapshot, now)
        self._write(plan.translated, plan.unbound)
        self._applied = plan, self._view
        if self._cleans:
            self.cleaner.tick()

    @property
    def is_idle(self) -> bool:
        """Whether no host is avoided."""
        return not self._planner.is_avoiding and (not self._cleans or self.cleaner.is_idle)

    def status(self) -> DetourReport:
        """Return how many Services are translated, and which ones cannot be."""
        reasons = dict(self.plan.skipped)
        for name in self._view.unknown_nodes:
            reasons.setdefault(name, SkipReason.UNKNOWN_NODE)
        skipped = reasons.items()
        return DetourReport(
            translated_services=len({frontend.service for frontend in self.plan.translated}),
            skipped_services=tuple(SkippedService(name, reason.value) for name, reason in skipped),
            problems=(_NO_FIB,) if self._lacks_fib and self.plan.translated else (),
        )

    def close(self, view: View | None) -> None:
        """Remove the rules."""
        if self._cleans:
            self.cleaner.close(view)
        with contextlib.closing(self._netfilter):
            self._write((), frozenset())

    def _write(self, frontends: tuple[Frontend, ...], unbound: frozenset[Target]) -> None:
        if frontends and self._table.has((frontends, unbound)):
            families = {Family.of(frontend.address) for frontend in frontends}
            for lease in rules.leases():
                lease.renew(self._netfilter, families)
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
        moved = self._moved_clients() if unbound else set()
        content = frontends, unbound
        try:
            self._table.write(content, rules.build(frontends, self._view.node, mark, failed, moved))
        except FileNotFoundError:
            external = [frontend for frontend in frontends if frontend.external]
            self._table.write(content, rules.build(external, self._view.node, mark, failed, moved))
            self._lacks_fib = True
        else:
            self._lacks_fib = False

    def _moved_clients(self) -> set[bytes]:
        """Return the clients with session affinity that have got another pod."""
        return {
            key for name in rules.MOVED for key in read_elements(self._netfilter, rules.TABLE, name)
        }
