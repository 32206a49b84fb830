"""Translates where a pool is announced: on which nodes and interfaces, and for which Services.

MetalLB and Cilium have separate objects for that, and several can apply to one pool. A CarpPool has
one set of nodes and one interface for all its addresses.
"""

import re
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import combinations, groupby

from carp_operator.api.group_schema import GROUP_FIELDS
from carp_operator.api.selector import Selector
from carp_operator.cli.importer.draft import PoolDraft
from carp_operator.cli.importer.report import Report
from carp_operator.cli.importer.selectors import (
    EVERYTHING,
    all_of,
    alternatives,
    any_of,
    common_part,
    exclude_each_other,
    includes,
)
from carp_operator.cli.text import listed
from carp_protocol.settings.reader import pattern_problem

NO_BGP = "kubecarp has no BGP; keep the old program for the addresses that routers learn this way"
ONLY_ONE_CLASS = (
    "kubecarp also serves the Services without a loadBalancerClass; if another program does that, "
    "set the Helm value loadBalancer.classless=false"
)
_MAX_PREFERENCES = GROUP_FIELDS["preferredNodes"]["maxItems"]


@dataclass(frozen=True, slots=True, kw_only=True)
class Announcement:
    """An object that lets nodes answer ARP and NDP. An empty list sets no limit."""

    place: str
    services: Sequence[Selector] = ()
    nodes: Sequence[Selector] = ()
    interfaces: Sequence[str] = ()
    patterns: Sequence[str] = ()
    """Regular expressions for the names of interfaces."""
    preferences: Sequence[tuple[Selector, int]] = ()
    """Selectors for nodes, each with its weight."""

    def may_apply_to(self, services: Selector) -> bool:
        """Return whether it can select a Service that ``services`` selects."""
        return not all(exclude_each_other(one, services) for one in self.services or [EVERYTHING])


def announce(
    pool: PoolDraft, services: Selector, announcements: Sequence[Announcement], report: Report
) -> None:
    """Set the nodes and the interface of a pool, whose Services ``services`` selects."""
    _check_services(pool, services, announcements, report)
    nodes = [selector for one in announcements for selector in one.nodes or [EVERYTHING]]
    exact = any_of(nodes)
    pool.nodes = exact or common_part(nodes)
    if exact is None:
        report.differs(
            pool.place,
            f"is announced by the nodes with {alternatives(nodes)}, but a CarpPool has one "
            "selector, so other nodes may serve it too; give those nodes a common label, and "
            "write it into group.nodeSelector",
        )
    pool.interface = _interface(pool, announcements, report)
    pool.preferred_nodes = _preferred_nodes(pool, announcements, report)


def _interface(
    pool: PoolDraft, announcements: Sequence[Announcement], report: Report
) -> dict[str, str]:
    """Return ``group.interface``. Among the matches of a pattern, kubecarp goes by the subnet."""
    if not announcements or not all(one.interfaces or one.patterns for one in announcements):
        return {}
    names = sorted({name for one in announcements for name in one.interfaces})
    patterns = sorted({pattern for one in announcements for pattern in one.patterns})
    if len(names + patterns) > 1:
        report.differs(
            pool.place,
            f"is announced on {listed(names + patterns)}, but a node of kubecarp uses one of them, "
            "preferably that in the subnet of the address; check that your clients are there",
        )
    return interface_among(pool, names, patterns, report)


def interface_among(
    pool: PoolDraft, names: Sequence[str], patterns: Sequence[str], report: Report
) -> dict[str, str]:
    """Return the ``group.interface`` that allows these names and patterns, if there is one."""
    if len(names) == 1 and not patterns:
        return {"name": names[0]}
    pattern = "|".join([*(f"^{re.escape(name)}$" for name in names), *patterns])
    if problem := pattern_problem(pattern):
        report.differs(
            pool.place,
            "group.interface is left out, so each node uses the interface in the subnet of the "
            f"address; the pattern {problem}",
        )
        return {}
    return {"pattern": pattern}


def _check_services(
    pool: PoolDraft, services: Selector, announcements: Sequence[Announcement], report: Report
) -> None:
    """Report the announcements that make a difference between the Services of one pool."""
    partial = [
        one
        for one in announcements
        if not any(includes(selector, services) for selector in one.services or [EVERYTHING])
    ]
    for one in partial:
        report.differs(
            one.place,
            f"applies only to Services with {alternatives(one.services)}, but kubecarp announces "
            f"all Services of CarpPool {pool.name} alike; to tell them apart, give each kind a "
            "pool with a serviceSelector",
        )


def _preferred_nodes(
    pool: PoolDraft, announcements: Sequence[Announcement], report: Report
) -> list[Selector]:
    """Order the preferences by weight.

    MetalLB adds the weights of all preferences that a node matches, whereas in a CarpPool only the
    first match counts. So each combination of preferences gets an entry of its own.
    """
    weights: Counter[Selector] = Counter()
    for announcement in announcements:
        for selector, weight in announcement.preferences:
            weights[selector] += weight
    del weights[EVERYTHING]
    if not weights:
        return []
    report.note(
        "An address returns to a preferred node by itself only if its pool has group.preemption."
    )
    if len(weights) <= _MAX_PREFERENCES:
        sums = {
            all_of(chosen): sum(weights[one] for one in chosen)
            for size in range(1, len(weights) + 1)
            for chosen in combinations(weights, size)
            if not any(exclude_each_other(*pair) for pair in combinations(chosen, 2))
        }
        if len(ordered := _by_weight(Counter(sums))) <= _MAX_PREFERENCES:
            return ordered
    report.differs(
        pool.place,
        f"the weights of its preferred nodes no longer add up, because a CarpPool has at most "
        f"{_MAX_PREFERENCES} preferences; check the order in group.preferredNodes",
    )
    return _by_weight(weights)[:_MAX_PREFERENCES]


def _by_weight(weights: Counter[Selector]) -> list[Selector]:
    """Sort the selectors, the heaviest first. Those of equal weight are joined where possible."""
    ordered = []
    for _, pairs in groupby(weights.most_common(), key=lambda pair: pair[1]):
        equal = [selector for selector, _ in pairs]
        joined = any_of(equal)
        ordered += [joined] if joined else equal
    return ordered
