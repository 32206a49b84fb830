"""The findings of ``kubectl carp`` and their summary. ``evaluation.py`` computes them."""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from enum import IntEnum

from carp_operator.api.reasons import (
    Note,
)

from .snapshot import GroupSnapshot
from .text import count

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


class Level(IntEnum):
    """How urgent a finding is."""

    NOTE = 0
    """Worth knowing, but nothing is wrong."""
    LOOK = 1
    """A warning: clients are served, but something needs attention before the next failure."""
    DOWN = 2
    """Clients are affected."""


@dataclass(frozen=True, slots=True)
class Finding:
    """One problem, or one fact that the user should know."""

    level: Level
    word: str
    """A reason code in CamelCase, for scripts and for a narrow column."""
    sentence: str
    """The message for the user."""
    is_risk: bool = False
    """Whether this note is a warning of a node's program that clients could notice."""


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
    unreported: tuple[str, ...] = ()
    """The nodes whose kubecarp pod has never reported."""
    hidden: frozenset[str] = field(default_factory=frozenset)
    """What the user may not read. The only possible entry is ``nodes``."""

    @property
    def wrong_groups(self) -> list[str]:
        """The names of the groups that need attention."""
        return [
            group.name
            for group in self.groups
            if worst(self.group_findings[group.name]) > Level.NOTE
        ]

    def by_urgency(self) -> list[tuple[str, Finding]]:
        """Return each finding with its subject, causes before their effects, and notes last."""
        subjects = [
            *self.pod_findings.items(),
            ("API server", self.write_findings),
            ("operator", self.operator_findings),
            *self.node_findings.items(),
            *((f"pool {name}", findings) for name, findings in self.pool_findings.items()),
            *self.group_findings.items(),
            *self.service_findings.items(),
        ]
        pairs = [(subject, finding) for subject, findings in subjects for finding in findings]
        return sorted(pairs, key=lambda pair: pair[1].level is Level.NOTE)

    @property
    def level(self) -> Level:
        return worst(finding for findings in self._all_findings() for finding in findings)

    @property
    def healthy(self) -> bool:
        return self.level is Level.NOTE

    @property
    def headline(self) -> str:
        """A summary in one line, such as ``3 groups, all is well``."""
        groups = len(self.groups)
        parts = []
        if wrong := len(self.wrong_groups):
            subject = str(wrong) if groups > 1 else "it"
            verb = "needs" if wrong == 1 else "need"
            parts.append(f"{subject} {verb} attention")
        if any(worst(findings) > Level.NOTE for findings in self.pod_findings.values()):
            parts.append("pods of kubecarp do not start")
        if worst(self.write_findings) > Level.NOTE:
            parts.append("the API server refuses writes of kubecarp")
        failing_nodes = sum(
            worst(findings) > Level.NOTE for findings in self.node_findings.values()
        )
        if failing_nodes:
            parts.append(f"{count(failing_nodes, 'node')} in trouble")
        if self.pool_findings:
            parts.append(f"{count(len(self.pool_findings), 'pool')} in trouble")
        parts += self._summarize_services()
        parts += [_OPERATOR_HEADLINES[finding.word] for finding in self.operator_findings]
        codes = {finding.word for findings in self.node_findings.values() for finding in findings}
        parts += [text for code, text in _NOTE_HEADLINES.items() if code in codes]
        if any(group.is_unseen for group in self.groups):
            parts.append("the static pods were not checked")
        if not parts and any(one.is_risk for found in self.node_findings.values() for one in found):
            parts.append("a node has a warning")
        if not groups:
            return ", ".join(["no CarpGroups", *parts])
        summary = ", ".join(parts) or "all is well"
        return f"{count(groups, 'group')}, {summary}"

    def _summarize_services(self) -> list[str]:
        failing = {
            name for name, findings in self.service_findings.items() if worst(findings) > Level.NOTE
        }
        waiting = len(failing & self.without_address)
        counts = (
            (waiting, "Service waits for an address", "Services wait for an address"),
            (len(failing) - waiting, "Service needs attention", "Services need attention"),
            (self.not_spread, "Service is not spread", "Services are not spread"),
        )
        return [count(number, singular, plural) for number, singular, plural in counts if number]

    def _all_findings(self) -> Iterable[tuple[Finding, ...]]:
        yield from self.group_findings.values()
        yield from self.node_findings.values()
        yield from self.service_findings.values()
        yield from self.pool_findings.values()
        yield from self.pod_findings.values()
        yield self.write_findings
        yield self.operator_findings


def worst(findings: Iterable[Finding]) -> Level:
    """Return the highest level among the findings, or NOTE if there are none."""
    return max((finding.level for finding in findings), default=Level.NOTE)
