"""Measures how many egress source ports this node's pods use, for the rules and for the reports.

From Linux 6.5 on, a node without a free port takes that of a closed TCP connection, so it carries
more connections than the timeouts of conntrack suggest.
"""

import time
from collections.abc import Container, Mapping, Sequence
from dataclasses import dataclass, field

from carp_common.kernel.netfilter import Netfilter
from carp_detour.egress import connections
from carp_detour.egress.connections import Count
from carp_detour.egress.plan import PortReport, Source, Translation
from carp_detour.egress.ports import Peak, Share, Shares, desired_ports, has_changed, percent_of

_COUNT_S = 2.0
_PAUSE_FACTOR = 25
"""The pause between two counts of conntrack, as a multiple of the CPU time of a count."""
_HURRIED_PAUSE_FACTOR = 3
"""The shorter pause while a port range fills or empties. A stale count could let it overflow."""
_KEEP_DESIRED_S = 600.0
"""A node keeps asking for the ports of its last peak for this long, because peaks recur."""
_KEEP_PERCENT_S = 10.0


@dataclass(slots=True)
class _History:
    shares: Shares = field(default_factory=Shares)
    desired: Peak = field(default_factory=lambda: Peak(_KEEP_DESIRED_S))
    percent: Peak = field(default_factory=lambda: Peak(_KEEP_PERCENT_S))


class PortMeter:
    """Periodically counts the egress source ports in use in one address family, and caches that."""

    def __init__(self, netfilter: Netfilter) -> None:
        self._netfilter = netfilter
        self._counts: dict[bytes, Count] = {}
        self._count_at = 0.0
        self._histories: dict[tuple[str, bytes], _History] = {}
        self._reports: dict[tuple[str, bytes], PortReport] = {}

    def shares(self, translation: Translation, proven: Container[Source]) -> tuple[Share, ...]:
        """Return the port ranges for a Service's new connections, each with its weight.

        There are none until the probes of a block have returned.
        """
        history = self._histories.setdefault(translation.key, _History())
        count = self._counts.get(translation.address, Count())
        return history.shares.update(translation.usable(proven).values(), count.taken)

    def reports(
        self, translations: Sequence[Translation], proven: Container[Source]
    ) -> Mapping[tuple[str, bytes], PortReport]:
        """Return the port usage of each Service, after a new count if one is due. Raises OSError.

        Write the rules first, so that a block which is found empty gets no further connection.
        """
        if time.monotonic() >= self._count_at:
            began = time.thread_time()
            before = self._counts
            self._counts = connections.count(self._netfilter, {one.address for one in translations})
            self._histories = {
                one.key: self._histories.get(one.key) or _History() for one in translations
            }
            self._reports = {one.key: self._report(one, proven) for one in translations}
            is_changing = any(
                has_changed(
                    one.usable(proven).values(),
                    before.get(one.address, Count()).taken,
                    self._counts[one.address].taken,
                )
                for one in translations
            )
            factor = _HURRIED_PAUSE_FACTOR if is_changing else _PAUSE_FACTOR
            pause_s = max(_COUNT_S, factor * (time.thread_time() - began))
            self._count_at = time.monotonic() + pause_s
        return self._reports

    def _report(self, translation: Translation, proven: Container[Source]) -> PortReport:
        now = time.monotonic()
        history = self._histories[translation.key]
        taken, blocking = self._counts[translation.address]
        usable = translation.usable(proven)
        unused = translation.draining.difference(usable)
        return PortReport(
            used_percent=history.percent.update(percent_of(usable.values(), blocking), now),
            desired=history.desired.update(
                desired_ports(taken.busiest(translation.ports.values())), now
            ),
            empty=frozenset(source for source in unused if not taken.busiest([source.block])),
        )
