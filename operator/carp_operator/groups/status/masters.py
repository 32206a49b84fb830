"""Determines the master of a group from the reports of its nodes.

A *claim* is a node's report that it is master. The master is the node with the newest credible
claim::

    credible = the claimant's Node is ready, or a ready member receives the claimant's adverts
    newest   = the claim that the operator saw last

The reports can be stale, can come from nodes that are gone, and can contradict each other. A node
reports only when something changes, so the age of a report says nothing. A node with an older claim
may be dead, or its next report may be on its way.

If several credible claims remain after a second, the operator holds a *roll call*: it raises a
counter in the CarpNode of each claimant, and waits for a fresh report that echoes the counter. A
claimant that answers then wins over one that does not. Two nodes that answer and are still master
are a split brain. A node that does not answer within five seconds is considered gone, long before
Kubernetes says so.

The clocks of the nodes may differ by any amount. So the operator records when it first saw each
claim, and compares only times from its own clock. The nodes' timestamps merely order claims that
appear at the same time, until a roll call settles the matter.
"""

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from carp_common.objects.group import GroupStatus
from carp_common.objects.group_report import GroupReport
from carp_operator.api.group import parse_time
from carp_operator.api.node import CarpNode, Node
from carp_operator.api.reasons import ConditionType

SETTLE_S = 1.0
"""How long two nodes may both claim to be master before the operator asks for fresh reports.

In a handover, two masters overlap for milliseconds, and each node reports at most once a second.
"""
SUCCESSOR_TIMEOUT_S = 10.0
"""How long to wait for the report of a new master while a backup is able to take over.

The takeover needs less than a second, but an agent delays its reports if the API server is busy.
"""
ROLL_CALL_TIMEOUT_S = 5.0
"""How long to wait for a fresh report that the operator has requested in a roll call.

A live node answers within about a second. While we wait, the node with the newest claim is
provisionally shown as master.
"""
_LONG_AGO = float("-inf")
_LINK_LOCAL = "fe80:"
_NO_ADDRESS = ("0.0.0.0", "::")


@dataclass(frozen=True, slots=True, kw_only=True)
class MasterClaims:
    """Which nodes claim to be master, and the progress of the roll call that verifies the claims.

    ``find_masters`` carries this state from one call to the next. If the state is lost, the roll
    call is repeated.
    """

    said: tuple[tuple[str, str], ...] = ()
    """Each node that reports being master, with the time since which it reports being so.

    The claim that the operator saw most recently comes first.
    """
    masters: tuple[str, ...] = ()
    """The claimants that are ready or whose adverts a ready member receives, newest first."""
    changed_at: float = _LONG_AGO
    """When a node was last added to ``masters``, or the last master stepped down."""
    calls: Mapping[str, tuple[int, float]] = field(default_factory=dict)
    """For each node in a roll call, the counter that it must echo, and when its timeout began."""
    answered: frozenset[str] = frozenset()
    """The nodes that answered the roll call and were still master."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MasterStatus:
    """Which node is master of a group, and which others claim to be.

    ``find_masters`` returns it.
    """

    node: str = ""
    """The name of the master. Empty if no node is master."""
    rivals: tuple[str, ...] = ()
    """Other nodes that have confirmed in a roll call that they are master too."""
    unresponsive: tuple[str, ...] = ()
    """Other nodes that claimed to be master, but did not answer the roll call."""
    external: str = ""
    """If no node is master, the address of a host outside the cluster that sends adverts."""
    changing: bool = False
    """True if the master has just stepped down and the report of its successor is expected."""
    roll_calls: Mapping[str, int] = field(default_factory=dict)
    """The roll call counters to write, by node."""
    again_in_s: float | None = None
    """The delay after which to evaluate again, even without a new report."""
    claims: MasterClaims = field(default_factory=MasterClaims, compare=False)
    """The state to pass to the next call of ``find_masters``."""


def claims_from_status(status: GroupStatus) -> MasterClaims:
    """Recover what the previous operator knew about the masters from the group's status."""
    masters = {member.node for member in status.members if member.state == "Master"}
    masters |= {status.master.node} if status.master else set()
    split = status.condition(ConditionType.SPLIT_BRAIN).status == "True"
    return MasterClaims(masters=tuple(masters), answered=frozenset(masters if split else ()))


def find_masters(
    reports: Mapping[str, GroupReport],
    nodes: Mapping[str, Node],
    carp_nodes: Mapping[str, CarpNode],
    now: float,
    before: MasterClaims | None = None,
) -> MasterStatus:
    """Determine the master of one group from ``reports``, which has the last report of each node.

    ``before`` is the ``claims`` field of the previous result. ``now`` is in seconds, and must come
    from the same clock as in the previous call.
    """
    advert_sources = _advert_sources(reports, nodes)
    claims = _update_claims(
        before or MasterClaims(), reports, nodes, carp_nodes, advert_sources, now
    )
    settled_in_s = claims.changed_at + SETTLE_S - now
    is_settling = settled_in_s > 0
    again_in_s = settled_in_s if is_settling else None
    if not claims.masters:
        external = _external_master(advert_sources, nodes, carp_nodes)
        # A member that has no address of its own on the interface sends adverts from ``0.0.0.0`` or
        # ``::``. The sender may thus be a node whose report has not arrived yet.
        may_be_a_node = external in _NO_ADDRESS and is_settling
        if external and not may_be_a_node:
            return MasterStatus(external=external, claims=claims)
        remaining_s = claims.changed_at + SUCCESSOR_TIMEOUT_S - now
        if remaining_s > 0 and _expects_successor(reports, nodes):
            # An advert without a source has to be evaluated again as soon as the claims settle.
            return MasterStatus(changing=True, again_in_s=again_in_s or remaining_s, claims=claims)
        return MasterStatus(claims=claims)
    newest, *others = claims.masters
    if not others:
        return MasterStatus(node=newest, claims=claims)
    # The others have probably stepped down, and their reports are on their way.
    if is_settling:
        return MasterStatus(node=newest, again_in_s=again_in_s, claims=claims)
    return _decide_by_roll_call(claims, nodes, carp_nodes, now)


def _expects_successor(reports: Mapping[str, GroupReport], nodes: Mapping[str, Node]) -> bool:
    """Return whether the reports show a member on a ready Node that will become master.

    The result is false while the addresses are parked, because the backups then wait.
    """
    live = [report for name, report in reports.items() if _is_ready(name, nodes)]
    if any(report.parked for report in live):
        return False
    return any(
        report.state in ("Backup", "Handover") and not report.demotion.excluded for report in live
    )


def _decide_by_roll_call(
    claims: MasterClaims, nodes: Mapping[str, Node], carp_nodes: Mapping[str, CarpNode], now: float
) -> MasterStatus:
    """Request fresh reports from the nodes that all claim to be master, and choose among them.

    The choice rests on the answers so far. The result says when to evaluate again.
    """
    newest = claims.masters[0]
    # A roll call is written into a CarpNode, which the operator does only if the Node exists.
    reachable = [name for name in claims.masters if name in carp_nodes and name in nodes]
    claims = _advance_roll_call(claims, {name: carp_nodes[name] for name in reachable}, now)
    # The write may fail, so each evaluation requests it again until the CarpNode shows the counter.
    roll_calls = {
        name: counter
        for name, (counter, _) in claims.calls.items()
        if carp_nodes[name].roll_call < counter
    }
    waits_s = {
        name: called_at + ROLL_CALL_TIMEOUT_S - now
        for name, (_, called_at) in claims.calls.items()
        if name not in claims.answered
    }
    newest_may_still_answer = waits_s.get(newest, 0.0) > 0
    if newest_may_still_answer:
        return MasterStatus(
            node=newest, roll_calls=roll_calls, again_in_s=waits_s[newest], claims=claims
        )
    confirmed = [name for name in claims.masters if name in claims.answered]
    # If no node answers, the newest claim is still the best guess.
    master = confirmed[0] if confirmed else newest
    rivals = tuple(sorted(name for name in confirmed if name != master))
    unresponsive = tuple(
        sorted(name for name, wait_s in waits_s.items() if wait_s <= 0 and name != master)
    )
    again_in_s = min((wait_s for wait_s in waits_s.values() if wait_s > 0), default=None)
    return MasterStatus(
        node=master,
        rivals=rivals,
        unresponsive=unresponsive,
        roll_calls=roll_calls,
        again_in_s=again_in_s,
        claims=claims,
    )


def _update_claims(
    before: MasterClaims,
    reports: Mapping[str, GroupReport],
    nodes: Mapping[str, Node],
    carp_nodes: Mapping[str, CarpNode],
    advert_sources: set[str],
    now: float,
) -> MasterClaims:
    """Update the list of nodes that claim to be master. A new claim restarts the roll call."""
    master_since = {
        name: report.since for name, report in reports.items() if report.state == "Master"
    }
    # Unchanged claims keep their order, and new ones go in front. So the clocks of the nodes order
    # only the new claims.
    unchanged = [(name, since) for name, since in before.said if master_since.get(name) == since]
    new = sorted(master_since.items() - set(unchanged), key=_latest_first)
    ordered = (*new, *unchanged)
    masters = _credible_claimants([name for name, _ in ordered], nodes, carp_nodes, advert_sources)
    became_master_again = {name for name, _ in new} & {name for name, _ in before.said}
    has_new_claim = set(masters) - set(before.masters) or became_master_again.intersection(masters)
    if has_new_claim:
        return MasterClaims(said=ordered, masters=masters, changed_at=now)
    # No remembered time may lie in the future. Otherwise a clock that is set back would prolong the
    # waits.
    changed_at = min(before.changed_at, now)
    calls = {
        name: (counter, min(called_at, now))
        for name, (counter, called_at) in before.calls.items()
        if name in masters
    }
    if before.masters and not masters:
        # If the master has stepped down or its sidecar has stopped, we wait for the report of its
        # successor. Kubernetes needs so long to notice a dead node that such a report is overdue.
        stepped_down = any(_is_ready(name, nodes) for name in before.masters)
        changed_at = now if stepped_down else _LONG_AGO
    return MasterClaims(
        said=ordered,
        masters=masters,
        changed_at=changed_at,
        calls=calls,
        answered=before.answered.intersection(masters),
    )


def _latest_first(claim: tuple[str, str]) -> tuple[float, str]:
    name, since = claim
    return -(parse_time(since) or 0.0), name


def _credible_claimants(
    claimants: list[str],
    nodes: Mapping[str, Node],
    carp_nodes: Mapping[str, CarpNode],
    advert_sources: set[str],
) -> tuple[str, ...]:
    """Return the claimed masters whose Node is ready, or whose adverts a ready member receives."""
    credible = tuple(
        name
        for name in claimants
        if _is_ready(name, nodes) or advert_sources & _node_addresses(name, nodes, carp_nodes)
    )
    # IPv6 adverts come from link-local addresses, which we cannot match to a node. So we assume
    # that they come from a claimant.
    if not credible and any(source.startswith(_LINK_LOCAL) for source in advert_sources):
        return tuple(claimants)
    return credible


def _advance_roll_call(
    claims: MasterClaims, carp_nodes: Mapping[str, CarpNode], now: float
) -> MasterClaims:
    """Request a fresh report from each of these nodes once, and record which have answered."""
    calls = dict(claims.calls)
    for name in carp_nodes.keys() - claims.answered:
        stored_counter = carp_nodes[name].roll_call
        if name not in calls:
            calls[name] = (max(int(now * 1000), stored_counter + 1), now)
        counter, _ = calls[name]
        if stored_counter < counter:
            # The timeout starts only when the counter has been written.
            calls[name] = (counter, now)
    answered = {
        name
        for name, (counter, _) in calls.items()
        if name in carp_nodes
        and carp_nodes[name].roll_call >= counter
        and carp_nodes[name].answered_roll_call >= counter
    }
    return replace(claims, calls=calls, answered=claims.answered | answered)


def _external_master(
    advert_sources: set[str], nodes: Mapping[str, Node], carp_nodes: Mapping[str, CarpNode]
) -> str | None:
    """Return the address of a master outside the cluster: an advert source that is no node's."""
    foreign = {source for source in advert_sources if not source.startswith(_LINK_LOCAL)}
    if not foreign:
        return None
    for name in nodes.keys() | carp_nodes.keys():
        foreign -= _node_addresses(name, nodes, carp_nodes)
    return min(foreign, default=None)


def _is_ready(name: str, nodes: Mapping[str, Node]) -> bool:
    return name in nodes and nodes[name].ready


def _advert_sources(reports: Mapping[str, GroupReport], nodes: Mapping[str, Node]) -> set[str]:
    """Return the addresses from which live members receive the adverts of a master."""
    return {
        report.master.source.partition("%")[0]
        for name, report in reports.items()
        if _is_ready(name, nodes) and report.master.source and not report.master.local
    }


def _node_addresses(
    name: str, nodes: Mapping[str, Node], carp_nodes: Mapping[str, CarpNode]
) -> set[str]:
    internal_ips = set(nodes[name].addresses) if name in nodes else set()
    interfaces = carp_nodes[name].interfaces if name in carp_nodes else ()
    return internal_ips | {
        str(address.ip) for interface in interfaces for address in interface.addresses
    }
