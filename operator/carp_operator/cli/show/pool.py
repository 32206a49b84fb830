"""Lays out the output of ``kubectl carp describe`` for one CarpPool. No IO."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from typing import NamedTuple

from rich.console import RenderableType
from rich.text import Text

from carp_common.documents.json_types import Json
from carp_common.status.severity import Severity
from carp_operator.api.node import Node
from carp_operator.api.pool import CarpPool
from carp_operator.api.reasons import ConditionType, Note, ServiceReason
from carp_operator.api.selector import Selector
from carp_operator.cli.health.cluster_status import ClusterStatus
from carp_operator.cli.health.findings import Finding, Kind, worst
from carp_operator.cli.health.repeats import mark_repeats, merge_by_cause
from carp_operator.cli.model.outside_pools import outside_addresses
from carp_operator.cli.model.snapshot import GroupSnapshot, Snapshot
from carp_operator.cli.show.documents import finding_documents, preference_fields
from carp_operator.cli.show.views import describe_preference, finding_table, master_cell
from carp_operator.cli.suggestions import with_options
from carp_operator.cli.terminal import compact_table, fact_table
from carp_operator.cli.text import count, listed
from carp_operator.services.pools import describe_ranges

_HOW_TO_REASSIGN = (
    "They keep these addresses. `kubectl carp reassign --all --dry-run` shows the new ones, "
    "and without --dry-run it moves the Services."
)


class Assigned(NamedTuple):
    """An address of the pool, a Service that has it, and its group if that exists."""

    address: str
    service: str
    group: GroupSnapshot | None


@dataclass(frozen=True, slots=True)
class PoolDetail:
    """Everything that ``describe`` shows about one pool."""

    pool: CarpPool
    assigned: tuple[Assigned, ...]
    findings: tuple[tuple[str, Finding], ...]
    """The findings of the pool, its groups and its Services, each with its subject."""
    nodes: Mapping[str, Node] | None = None
    """None if the user may not list Nodes."""
    outside: tuple[Assigned, ...] = ()
    """The addresses that were removed from the pool, and that Services still have."""

    @property
    def ranges(self) -> list[str]:
        return [describe_ranges([span]) for span in self.pool.ranges]

    @property
    def state(self) -> str:
        """The message of the condition Ready."""
        return self.pool.status.condition(ConditionType.READY).message or "unknown"


def find_pool_detail(pool: CarpPool, snapshot: Snapshot, status: ClusterStatus) -> PoolDetail:
    """Collect what concerns one pool. ``status`` is the evaluation of ``snapshot``."""
    groups = [group for group in status.groups if group.pool == pool.name]
    by_address = {address: group for group in groups for address in group.addresses}
    users = sorted(
        (address.version, address, service.key)
        for service in snapshot.services
        for address in service.addresses
        if address in pool
    )
    assigned = [Assigned(str(ip), key, by_address.get(str(ip))) for _, ip, key in users]
    outside = [
        Assigned(str(ip), service.key, by_address.get(str(ip)))
        for service in snapshot.services
        for ip in outside_addresses(service, snapshot.pools)
        if str(ip) in by_address or service.key in pool.status.outside
    ]
    subjects = {
        "operator",
        f"pool {pool.name}",
        *(group.name for group in groups),
        *(one.service for one in (*assigned, *outside)),
    }
    # No nodes and no writes are shown here, so their findings cannot explain the others.
    shown = mark_repeats(replace(status, node_findings={}, write_findings=()))
    findings = [
        (subject, finding)
        for subject, finding in shown.by_urgency()
        if subject in subjects or pool.name in finding.names_of(Kind.POOL)
        if finding.code != Note.OUTSIDE_POOL  # These Services have a table of their own.
    ]
    return PoolDetail(pool, tuple(assigned), tuple(findings), snapshot.nodes, tuple(outside))


def render_pool(detail: PoolDetail) -> list[RenderableType]:
    """Return the summary, the findings and the Services."""
    usage = detail.pool.status
    assigned = f"{usage.assigned} of {usage.total}"
    if outside := {one.service for one in detail.outside}:
        assigned += f", and {count(len(outside), 'Service is', 'Services are')} outside the pool"
    facts = [
        ("Pool", detail.pool.name),
        *(("Addresses", text) for text in detail.ranges),
        *_prefix_facts(detail.pool),
        ("Assigned", assigned),
        *(
            ("Avoids", f"{address}, which {mac} had")
            for address, mac in detail.pool.used_addresses.items()
        ),
        ("State", detail.state),
    ]
    if preferred := detail.pool.preferred_nodes:
        facts.append(("Prefers", describe_preference(preferred)))
        if detail.nodes is not None:
            facts.append(("Matching", _describe_matches(detail.pool, detail.nodes)))
    output: list[RenderableType] = [fact_table(facts)]
    if messages := _messages(detail):
        table = finding_table((f"  {subject}", finding) for subject, finding in messages)
        output += [Text(), Text("What to look at:"), table]
    if detail.assigned:
        output += [Text(), Text("Services:"), _service_table(detail.assigned)]
    if detail.outside:
        output += [Text(), Text("Services outside the pool:"), _service_table(detail.outside)]
        output += [Text(), Text(with_options(_HOW_TO_REASSIGN))]
    return output


def _prefix_facts(pool: CarpPool) -> list[tuple[str, str]]:
    """Return the prefix that completes the pool's ranges, or else the ranges that wait for one."""
    if pool.prefix.current:
        return [("Prefix", pool.prefix.message)]
    return [
        ("Addresses", f"{describe_ranges([span])} (waits for a prefix)")
        for span in pool.suffix_ranges
    ]


def _service_table(entries: Iterable[Assigned]) -> RenderableType:
    rows = [
        (f"  {address}", service, group and group.name, group and master_cell(group))
        for address, service, group in entries
    ]
    return compact_table(("  ADDRESS", "SERVICE", "GROUP", "MASTER"), rows)


def _describe_matches(pool: CarpPool, nodes: Mapping[str, Node]) -> str:
    """List the pool's nodes that each of its ``preferredNodes`` is the first to match."""
    allowed = Selector.from_spec(pool.group_spec.node_selector)
    remaining = {name for name, node in nodes.items() if allowed.matches(node.labels)}
    tiers = []
    for selector in pool.preferred_nodes:
        tiers.append({name for name in remaining if selector.matches(nodes[name].labels)})
        remaining -= tiers[-1]
    if any(tiers):
        return ", then ".join(listed(sorted(tier)) or "no node" for tier in tiers)
    none = "no node that `nodeSelector` allows" if allowed.requirements else "no node"
    return f"{none}; correct `preferredNodes`, or label a node"


def _messages(detail: PoolDetail) -> list[tuple[str, Finding]]:
    """Return the findings to print for a pool, one for each cause.

    Causes that the output's line "State" already shows are left out.
    """
    own = (finding for subject, finding in detail.findings if subject == f"pool {detail.pool.name}")
    in_state = {finding.cause: finding.code for finding in own if finding.code != Note.NOT_SEEN}
    usage = detail.pool.status
    # A full pool has no finding. Its state says that it is full, unless it has a fault.
    is_full = not in_state and usage.assigned >= usage.total > 0
    reasons = {ServiceReason.POOL_EXHAUSTED} if is_full else set(in_state.values())
    messages = []
    for subject, finding in detail.findings:
        pools = finding.names_of(Kind.POOL)
        if detail.pool.name in pools and finding.code in reasons:
            waiting = f"it waits for an address of CarpPool {' or '.join(pools)}"
            messages.append((subject, replace(finding, brief=waiting).shortened()))
        elif finding.cause not in in_state and finding.brief != "":
            messages.append((subject, finding.shortened()))
    return merge_by_cause(messages)


def pool_document(detail: PoolDetail) -> Json:
    """Build the document for ``-o json`` and ``-o yaml``."""
    findings = [finding for _, finding in detail.findings]
    return {
        "kind": "CarpPool",
        "name": detail.pool.name,
        "healthy": worst(findings) is Severity.INFO,
        "addresses": detail.ranges,
        "total": detail.pool.status.total,
        "assigned": detail.pool.status.assigned,
        "message": detail.state,
        **preference_fields(detail.pool.preferred_nodes),
        "services": _service_documents(detail.assigned),
        "outside": _service_documents(detail.outside),
        "findings": finding_documents(findings),
    }


def _service_documents(entries: Iterable[Assigned]) -> list[Json]:
    return [
        {"address": address, "name": service, "group": group.name if group else None}
        for address, service, group in entries
    ]
