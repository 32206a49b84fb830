"""Who is master, when reports are all there is: some are old, some come from nodes that are gone, and some contradict each other.

A report is as old as the last change, because an agent writes none while nothing changes. So:

- A node that Kubernetes calls not ready counts as master only while a live member receives its adverts.
- Of several that call themselves master, the one that said so last is. The others may be dead, or their report may be on its way.
- After a second the operator asks all of them (a roll call: their CarpNode's generation grows, and a living agent answers). Two that
  answer and are still master make a split brain. Who does not answer for five seconds is gone, long before Kubernetes says so.

The clocks of nodes may differ by any amount. So the operator remembers when it learnt of a claim itself, and every time that it compares
is of its own clock. What nodes say about time only orders claims that it sees for the first time, until the roll call has settled it.
"""

__all__ = [
    "ROLL_CALL_TIMEOUT_S",
    "SETTLE_S",
    "MasterClaims",
    "MasterStatus",
    "claims_from_status",
    "find_masters",
]

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from carp_operator.api.conditions import find_condition
from carp_operator.api.group import GroupStatus, parse_time
from carp_operator.api.node import CarpNode, GroupReport, Node
from carp_operator.api.reasons import ConditionType

SETTLE_S = 1.0
"""A handover overlaps by milliseconds and reports are written at most once a second: sooner a second master means nothing."""
ROLL_CALL_TIMEOUT_S = 5.0
"""A living agent answers a roll call within about a second. Until then the newest claim counts without an answer."""
_LONG_AGO = float("-inf")
_LINK_LOCAL = "fe80:"
_NO_ADDRESS = ("0.0.0.0", "::")
_STEPPED_DOWN = {"Handover", "Backup"}


@dataclass(frozen=True, slots=True, kw_only=True)
class MasterClaims:
    """Who calls itself master, and what the operator has done to find out who is. Losing it costs another roll call."""

    said: tuple[tuple[str, str], ...] = ()
    """Every node that reports that it is master, and since when by its own clock, as a text; whom the operator heard last comes first."""
    masters: tuple[str, ...] = ()
    """Those whose claims still hold."""
    changed_at: float = _LONG_AGO
    """When one was added to ``masters``, or the last one stepped down."""
    calls: Mapping[str, tuple[int, float]] = field(default_factory=dict)
    """By node: the roll call it was sent, and when."""
    answered: frozenset[str] = frozenset()
    """Who was still master afterwards."""


@dataclass(frozen=True, slots=True, kw_only=True)
class MasterStatus:
    """The outcome."""

    node: str = ""
    """The master; empty: none of the nodes."""
    rivals: tuple[str, ...] = ()
    """Others that are master too, proven."""
    unresponsive: tuple[str, ...] = ()
    """Others that called themselves master once, and did not answer the roll call: they, or their agents, are gone."""
    external: str = ""
    """If no node is master: the address of another host from which members receive adverts."""
    changing: bool = False
    """No master, and the last one has just stepped down: the report of the next one is on its way."""
    roll_calls: Mapping[str, int] = field(default_factory=dict)
    """Roll calls to raise, by node."""
    again_in_s: float | None = None
    """Look again by then, although nothing may have been reported."""
    claims: MasterClaims = field(default_factory=MasterClaims, compare=False)
    """What to remember until then."""


def claims_from_status(status: GroupStatus) -> MasterClaims:
    """What an operator before this one knew, as far as it is in the status."""
    masters = {
        member["node"]
        for member in status.raw.get("members") or ()
        if member.get("state") == "Master"
    }
    masters |= {status.master.node} if status.master else set()
    split = find_condition(status.raw, ConditionType.SPLIT_BRAIN).get("status") == "True"
    return MasterClaims(masters=tuple(masters), answered=frozenset(masters if split else ()))


def find_masters(
    reports: Mapping[str, GroupReport],
    nodes: Mapping[str, Node],
    carp_nodes: Mapping[str, CarpNode],
    now: float,
    before: MasterClaims | None = None,
) -> MasterStatus:
    """``reports`` of one group by node; ``now`` in seconds by the clock that was used for ``before``, the claims of the last outcome."""
    heard = _heard(reports, nodes)
    claims = _update(before or MasterClaims(), reports, nodes, carp_nodes, heard, now)
    settled_in_s = claims.changed_at + SETTLE_S - now
    is_settling = settled_in_s > 0
    again_in_s = settled_in_s if is_settling else None
    if not claims.masters:
        external = _stranger(heard, nodes, carp_nodes)
        # An advert without a source address may be that of a node whose report is on its way.
        may_be_a_node = external in _NO_ADDRESS and is_settling
        if external and not may_be_a_node:
            return MasterStatus(external=external, claims=claims)
        return MasterStatus(changing=is_settling, again_in_s=again_in_s, claims=claims)
    newest, *others = claims.masters
    if not others:
        return MasterStatus(node=newest, claims=claims)
    if is_settling:  # The others have probably stepped down, and their reports are on their way.
        return MasterStatus(node=newest, again_in_s=again_in_s, claims=claims)
    return _decide_by_roll_call(claims, nodes, carp_nodes, now)


def _decide_by_roll_call(
    claims: MasterClaims, nodes: Mapping[str, Node], carp_nodes: Mapping[str, CarpNode], now: float
) -> MasterStatus:
    """Several nodes have claimed to be master for too long. Ask them, and judge by the answers so far."""
    newest = claims.masters[0]
    # A roll call is written into the CarpNode, and the operator writes none whose Node is gone.
    reachable = [name for name in claims.masters if name in carp_nodes and name in nodes]
    claims = _call(claims, {name: carp_nodes[name] for name in reachable}, now)
    # A call is raised again in every plan until the CarpNode shows it, because writing may fail.
    roll_calls = {
        name: call for name, (call, _) in claims.calls.items() if carp_nodes[name].roll_call < call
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
    proven = [name for name in claims.masters if name in claims.answered]
    master = (
        proven[0] if proven else newest
    )  # If no node answers, the newest claim is still the best guess.
    rivals = tuple(sorted(name for name in proven if name != master))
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


def _update(
    before: MasterClaims,
    reports: Mapping[str, GroupReport],
    nodes: Mapping[str, Node],
    carp_nodes: Mapping[str, CarpNode],
    heard: set[str],
    now: float,
) -> MasterClaims:
    """The claims as the reports are now. One that is new makes it a new question, which everybody has to answer."""
    master_since = {
        name: report.since for name, report in reports.items() if report.state == "Master"
    }
    # Known claims keep their order, and new ones go before them. So the clocks of the nodes order only the new ones.
    known = [(name, since) for name, since in before.said if master_since.get(name) == since]
    new = sorted(master_since.items() - set(known), key=_latest_first)
    said = (*new, *known)
    masters = _credible([name for name, _ in said], nodes, carp_nodes, heard)
    became_master_again = {name for name, _ in new} & {name for name, _ in before.said}
    has_new_claim = set(masters) - set(before.masters) or became_master_again.intersection(masters)
    if has_new_claim:
        return MasterClaims(said=said, masters=masters, changed_at=now)
    # No remembered time may lie in the future. Otherwise a clock that is set back would prolong the waits.
    changed_at = min(before.changed_at, now)
    calls = {
        name: (call, min(called_at, now))
        for name, (call, called_at) in before.calls.items()
        if name in masters
    }
    if before.masters and not masters:
        # After a master that has stepped down, the report of its successor is on its way. We do not wait after one that is gone.
        stepped_down = any(
            name in reports and reports[name].state in _STEPPED_DOWN and _alive(name, nodes)
            for name in before.masters
        )
        changed_at = now if stepped_down else _LONG_AGO
    return MasterClaims(
        said=said,
        masters=masters,
        changed_at=changed_at,
        calls=calls,
        answered=before.answered.intersection(masters),
    )


def _latest_first(claim: tuple[str, str]) -> tuple[float, str]:
    name, since = claim
    return -(parse_time(since) or 0.0), name


def _credible(
    claimants: list[str],
    nodes: Mapping[str, Node],
    carp_nodes: Mapping[str, CarpNode],
    heard: set[str],
) -> tuple[str, ...]:
    """Those whose node is ready, or whose adverts a live member receives."""
    credible = tuple(
        name
        for name in claimants
        if _alive(name, nodes) or heard & _sources(name, nodes, carp_nodes)
    )
    # IPv6 adverts come from link-local addresses, which no report lists: so the node that claims it counts.
    if not credible and any(source.startswith(_LINK_LOCAL) for source in heard):
        return tuple(claimants)
    return credible


def _call(claims: MasterClaims, carp_nodes: Mapping[str, CarpNode], now: float) -> MasterClaims:
    """Asks everybody once, and notes who has answered. A question counts from when it was written."""
    calls = dict(claims.calls)
    for name in carp_nodes.keys() - claims.answered:
        call, at = calls.get(name) or (max(int(now * 1000), carp_nodes[name].roll_call + 1), now)
        calls[name] = call, at if carp_nodes[name].roll_call >= call else now
    answered = {
        name
        for name, (call, _) in calls.items()
        if name in carp_nodes
        and carp_nodes[name].roll_call >= call
        and carp_nodes[name].has_answered(call)
    }
    # Every change of a CarpNode is another question, so who has answered once need not do it again.
    return replace(claims, calls=calls, answered=claims.answered | answered)


def _stranger(
    heard: set[str], nodes: Mapping[str, Node], carp_nodes: Mapping[str, CarpNode]
) -> str:
    """An address that is heard and belongs to no node."""
    unknown = {source for source in heard if not source.startswith(_LINK_LOCAL)}
    for name in nodes.keys() | carp_nodes.keys() if unknown else ():
        unknown -= _sources(name, nodes, carp_nodes)
    return min(unknown, default="")


def _alive(name: str, nodes: Mapping[str, Node]) -> bool:
    return name in nodes and nodes[name].ready


def _heard(reports: Mapping[str, GroupReport], nodes: Mapping[str, Node]) -> set[str]:
    """Addresses from which live members receive the adverts of a master."""
    return {
        report.master_source.partition("%")[0]
        for name, report in reports.items()
        if _alive(name, nodes) and report.master_source and not report.master_is_local
    }


def _sources(name: str, nodes: Mapping[str, Node], carp_nodes: Mapping[str, CarpNode]) -> set[str]:
    found = set(nodes[name].addresses) if name in nodes else set()
    interfaces = carp_nodes[name].interfaces if name in carp_nodes else ()
    return found | {str(address.ip) for interface in interfaces for address in interface.addresses}
