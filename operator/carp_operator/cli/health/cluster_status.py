"""Defines ``ClusterStatus``, the findings of a whole cluster, and writes its headline."""

from collections.abc import Container, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import NamedTuple, Self

from carp_common.status.severity import Severity
from carp_operator.api.reasons import Note
from carp_operator.cli.health.findings import Finding, worst
from carp_operator.cli.model.snapshot import GroupSnapshot
from carp_operator.cli.text import count, named

_OPERATOR_HEADLINES: dict[str, str] = {
    Note.OPERATOR_SILENT: "the operator is silent",
    Note.UNINSTALLED: "kubecarp is not installed",
}
_NOTE_HEADLINES: dict[str, str] = {
    Note.RESETS_IN_HANDOVER: "a handover would reset open connections",
    Note.CLIENTS_WOULD_HANG: "waiting clients could hang after a failover",
    Note.NO_PING: "a dead node could go unnoticed",
    Note.DETOUR_PROBLEM: "the detour has a problem",
}
"""These findings are only notes, but the headline must not say that all is well."""


class Answer(NamedTuple):
    """The phrases of the status headline that say which groups and Services are served."""

    faults: tuple[str, ...] = ()
    """Which groups and Services are not served, or may not be."""
    served: str = ""
    """The statement that the remaining groups have a master. Empty if none remain."""
    failing: frozenset[str] = frozenset()
    """The groups that ``faults`` are about."""


class LostNode(NamedTuple):
    """A node that has stopped responding. ``state`` is the word for that, such as "down"."""

    name: str
    state: str
    duration: str = ""


@dataclass(frozen=True, slots=True, kw_only=True)
class ClusterStatus:
    """The evaluation of a whole cluster."""

    groups: tuple[GroupSnapshot, ...]
    """The groups, sorted by urgency and then by name, with the corrections from the nodes."""
    group_findings: Mapping[str, tuple[Finding, ...]]
    node_findings: Mapping[str, tuple[Finding, ...]]
    """Only the nodes that have findings."""
    operator_findings: tuple[Finding, ...]
    service_findings: Mapping[str, tuple[Finding, ...]] = field(default_factory=dict)
    """Only the Services that do not get what they ask for, by namespace/name."""
    without_address: frozenset[str] = frozenset()
    """The Services that have no address."""
    not_spread: int = 0
    """How many Services should be served by several nodes, but are not because of a fault.

    One finding may cover several of them.
    """
    pool_findings: Mapping[str, tuple[Finding, ...]] = field(default_factory=dict)
    """Only the CarpPools that have findings."""
    pod_findings: Mapping[str, tuple[Finding, ...]] = field(default_factory=dict)
    """Why pods of kubecarp do not start, by the name of their Deployment or DaemonSet."""
    write_findings: tuple[Finding, ...] = ()
    """The writes of kubecarp that the API server refuses."""
    control_plane_findings: tuple[Finding, ...] = ()
    """The note that kubecarp does not serve the API's address, which the user has bypassed."""
    unreported: tuple[str, ...] = ()
    """The nodes whose kubecarp pod has never reported."""
    hidden: frozenset[str] = field(default_factory=frozenset)
    """What the user may not read. The only possible entry is ``nodes``."""
    answer: Answer = field(default_factory=Answer)
    lost_nodes: tuple[LostNode, ...] = ()

    @property
    def wrong_groups(self) -> list[str]:
        """The names of the groups that need attention."""
        return [
            group.name
            for group in self.groups
            if worst(self.group_findings[group.name]) > Severity.INFO
        ]

    def by_urgency(self) -> list[tuple[str, Finding]]:
        """Return each finding with the name of what it is about, in the order for printing.

        Likely causes, such as nodes, come before their effects, such as groups. Findings of the
        severity ``INFO`` come last.
        """
        subjects = [
            *self.pod_findings.items(),
            ("API server", self.write_findings),
            ("control plane", self.control_plane_findings),
            ("operator", self.operator_findings),
            *self.node_findings.items(),
            *((f"pool {name}", findings) for name, findings in self.pool_findings.items()),
            *self.group_findings.items(),
            *self.service_findings.items(),
        ]
        pairs = [(subject, finding) for subject, findings in subjects for finding in findings]
        return sorted(pairs, key=lambda pair: pair[1].severity is Severity.INFO)

    @property
    def severity(self) -> Severity:
        return worst(finding for findings in self._all_findings() for finding in findings)

    @property
    def healthy(self) -> bool:
        return self.severity is Severity.INFO

    def without_repeats(self) -> Self:
        """Return a copy that shortens or drops each finding that another finding explains."""
        return replace(
            self,
            group_findings=_drop_repeats(self.group_findings),
            node_findings=_drop_repeats(self.node_findings),
            pool_findings=_drop_repeats(self.pool_findings),
            service_findings=_drop_repeats(self.service_findings),
            write_findings=_drop_repeats({"": self.write_findings})[""],
        )

    @property
    def headline(self) -> str:
        """One line that says whether the addresses are served, and then what is wrong.

        An example is ``node-1 is down for 23s; both groups have a master``.
        """
        # Beside working groups, a Service without a pool comes last, because kubecarp may not be
        # meant to serve it.
        relevant = _failing(self.service_findings) if self.groups else self.service_findings
        waiting = sorted(self.without_address.intersection(relevant))
        faults = [
            *self._describe_lost_nodes(),
            *self.answer.faults,
            *_statement(waiting, "Service", "{} has no address", "{} have no address"),
        ]
        causes = list(self._describe_causes())
        if not self.groups:
            return "; ".join([*faults, "no CarpGroups", *causes])
        without_pool = sorted(self.without_address.intersection(self.service_findings) - {*waiting})
        causes += _statement(without_pool, "Service", "{} has no address", "{} have no address")
        if not (faults or causes):
            findings = (one for found in self.node_findings.values() for one in found)
            has_risk = any(one.is_risk for one in findings)
            causes = ["a node has a warning" if has_risk else "all is well"]
        return "; ".join(filter(None, [*faults, self.answer.served, *causes]))

    def _describe_lost_nodes(self) -> Iterator[str]:
        by_state: dict[str, list[LostNode]] = {}
        for node in self.lost_nodes:
            by_state.setdefault(node.state, []).append(node)
        for state, nodes in by_state.items():
            duration = f" for {nodes[0].duration}" if nodes[0].duration else ""
            names = [node.name for node in nodes]
            yield from _statement(names, "node", f"{{}} is {state}{duration}", f"{{}} are {state}")

    def _describe_causes(self) -> Iterator[str]:
        """Yield a headline phrase for each fault other than unserved addresses and lost nodes.

        Likely causes come before their effects. A node, group or Service that the beginning of the
        headline names is not named again. The phrases at the end are about notes, which fail no
        check, but beside which "all is well" would be untrue.
        """
        if self.control_plane_findings:
            yield "kubecarp does not serve the API's address"
        if _failing(self.pod_findings):
            yield "pods of kubecarp do not start"
        if worst(self.write_findings) > Severity.INFO:
            yield "the API server refuses writes of kubecarp"
        yield from (_OPERATOR_HEADLINES[finding.code] for finding in self.operator_findings)
        nodes = _failing(self.node_findings, {node.name for node in self.lost_nodes})
        stopped = [
            name
            for name in nodes
            if any(one.code == Note.SIDECAR_NOT_RUNNING for one in self.node_findings[name])
        ]
        if stopped:
            yield f"kubecarp does not run on {named(stopped, 'node')}"
        for kind, names in (
            ("node", [name for name in nodes if name not in stopped]),
            ("pool", [f"pool {name}" for name in self.pool_findings]),
            ("group", _failing(_drop_repeats(self.group_findings), self.answer.failing)),
            ("Service", _failing(self.service_findings, self.without_address)),
        ):
            yield from _statement(names, kind, "{} needs attention", "{} need attention")
        if self.not_spread:
            yield count(self.not_spread, "Service is not spread", "Services are not spread")
        notes = [one.code for findings in self.service_findings.values() for one in findings]
        if outside := notes.count(Note.OUTSIDE_POOL):
            yield count(outside, "Service is outside its pool", "Services are outside their pool")
        codes = {finding.code for findings in self.node_findings.values() for finding in findings}
        yield from (text for code, text in _NOTE_HEADLINES.items() if code in codes)
        if any(group.is_unseen for group in self.groups):
            yield "the static pods were not checked"

    def _all_findings(self) -> Iterable[tuple[Finding, ...]]:
        yield from self.group_findings.values()
        yield from self.node_findings.values()
        yield from self.service_findings.values()
        yield from self.pool_findings.values()
        yield from self.pod_findings.values()
        yield self.write_findings
        yield self.control_plane_findings
        yield self.operator_findings


def _failing(findings: Mapping[str, Iterable[Finding]], skipped: Container[str] = ()) -> list[str]:
    """Return the sorted names in ``findings`` that have a finding above the severity ``INFO``."""
    return sorted(
        name
        for name, found in findings.items()
        if worst(found) > Severity.INFO and name not in skipped
    )


def _drop_repeats(findings: Mapping[str, Iterable[Finding]]) -> dict[str, tuple[Finding, ...]]:
    """Shorten or drop the findings that another finding explains, as their ``brief`` says."""
    return {
        name: tuple(one.shortened() for one in found if one.brief != "")
        for name, found in findings.items()
    }


def _statement(names: Sequence[str], kind: str, one: str, several: str) -> list[str]:
    """Format ``names`` into the template ``one`` or ``several``. Return [] without names."""
    return [(several if names[1:] else one).format(named(names, kind))] if names else []
