"""The picture that ``status`` shows, and the lines that ``status --watch`` prints: from verdicts to tables and sentences. No IO."""

__all__ = ["LEVEL_STYLES", "addresses", "differences", "group_line", "render_status"]

from collections.abc import Iterable, Iterator, Sequence
from itertools import chain

from rich.console import RenderableType
from rich.text import Text

from carp_operator.api.node import CarpNode, Node
from carp_operator.api.reasons import ConditionType, SpreadReason

from .findings import ClusterStatus, Finding, Level, worst
from .protections import find_protections
from .snapshot import GroupSnapshot, Snapshot
from .terminal import CompactTable, compact_table, message_table, styled
from .text import age, clean, listed

LEVEL_STYLES = {Level.NOTE: "", Level.LOOK: "yellow", Level.DOWN: "bold red"}
_HEADERS = ("GROUP", "VHID", "ADDRESSES", "MASTER", "SINCE", "SUCCESSOR", "MEMBERS")
_WIDE_HEADERS = (*_HEADERS, "INTERFACE", "MODE", "INTERVAL", "TRANSITIONS")
_HOW_TO_BEGIN = "Services get their groups from a CarpPool. For any other address, create a CarpGroup: `kubectl explain carp.spec`"
_NODE_HEADERS = ("NODE", "STATE", "HAS", "NOTE")


def render_status(
    verdict: ClusterStatus, snapshot: Snapshot, now: float, *, wide: bool = False
) -> list[RenderableType]:
    """Verdict, groups, what is wrong in sentences, nodes about which there is something to say."""
    picture: list[RenderableType] = [
        Text(clean(verdict.headline), style=LEVEL_STYLES[verdict.level] or "green")
    ]
    if verdict.groups:
        picture += [Text(), _groups(verdict, snapshot, now, wide=wide)]
    elif not snapshot.groups and not snapshot.pools:
        picture += [Text(), Text(_HOW_TO_BEGIN)]
    said = [*_wrong(verdict)]
    if said:
        picture += [Text(), message_table(said)]
    if verdict.node_findings:
        picture += [Text(), *_nodes(verdict, snapshot)]
    return picture + _asides(verdict, snapshot)


def addresses(group: GroupSnapshot, *, wide: bool = False) -> str:
    """The addresses of a group, shortened unless there is room."""
    return _shorten(group.addresses, wide=wide)


def _shorten(words: Sequence[str], *, wide: bool) -> str:
    return ",".join(words) if wide or len(words) <= 1 else f"{words[0]} +{len(words) - 1}"


def _groups(verdict: ClusterStatus, snapshot: Snapshot, now: float, *, wide: bool) -> CompactTable:
    """The table of groups, with columns for Services and spread addresses if there are any."""
    headers = _WIDE_HEADERS if wide else _HEADERS
    cells = [
        _row(group, verdict.group_findings[group.name], now, wide=wide) for group in verdict.groups
    ]
    services = [
        list(dict.fromkeys(chain(*snapshot.services_of(group).values())))
        for group in verdict.groups
    ]
    if any(services):
        headers = (*headers, "SERVICES")
        cells = [
            [*row[:-1], _shorten(names, wide=wide), row[-1]]
            for row, names in zip(cells, services, strict=True)
        ]
    spread = [_spread(group, snapshot) for group in verdict.groups]
    if any(spread):
        headers = (*headers, "SPREAD")
        cells = [[*row[:-1], nodes, row[-1]] for row, nodes in zip(cells, spread, strict=True)]
    return compact_table((*headers, "NOTE"), cells)


def _spread(group: GroupSnapshot, snapshot: Snapshot) -> str:
    """How many nodes serve its spread addresses. It is empty if the master serves all addresses alone."""
    spread = [
        one for one in snapshot.sharing_of(group).values() if one.reason is SpreadReason.SPREAD
    ]
    counts = sorted({sum(share.percent > 0 for share in one.shares) for one in spread})
    if not counts:
        return ""
    nodes = f"{counts[0]}-{counts[-1]} nodes" if counts[1:] else f"{counts[0]} nodes"
    return (
        nodes
        if len(spread) == len(group.addresses)
        else f"{nodes} ({len(spread)} of {len(group.addresses)} addresses)"
    )


def _row(
    group: GroupSnapshot, findings: tuple[Finding, ...], now: float, *, wide: bool
) -> list[object]:
    level = worst(findings)
    row: list[object] = [
        styled(group.name, LEVEL_STYLES[level]),
        group.vhid,
        addresses(group, wide=wide),
        styled(
            group.master, "green" if group.master and level < Level.DOWN else LEVEL_STYLES[level]
        ),
        age(group.since if group.master else _down_since(group), now),
        group.successor,
        f"{group.ready_count}/{group.member_count}",
    ]
    if wide:
        row += [group.interface, group.mode.value, group.interval, group.transitions]
    return [*row, styled(",".join(finding.word for finding in findings), LEVEL_STYLES[level])]


def _down_since(group: GroupSnapshot) -> str:
    """Since when no node has had the addresses."""
    ready = group.conditions.get(ConditionType.READY)
    return ready.since if ready is not None and ready.status == "False" else ""


def _wrong(verdict: ClusterStatus) -> Iterator[tuple[str, str, str]]:
    for name, findings in {**verdict.pod_findings, "operator": verdict.operator_findings}.items():
        for finding in findings:
            yield name, finding.sentence, LEVEL_STYLES[finding.level]
    for group in verdict.groups:
        for finding in verdict.group_findings[group.name]:
            yield group.name, finding.sentence, LEVEL_STYLES[finding.level]
    pools = {f"pool {name}": findings for name, findings in verdict.pool_findings.items()}
    for name, findings in (pools | dict(verdict.service_findings)).items():
        for finding in findings:
            yield name, finding.sentence, LEVEL_STYLES[finding.level]


def _nodes(verdict: ClusterStatus, snapshot: Snapshot) -> list[RenderableType]:
    cells: list[tuple[object, ...]] = []
    said: list[tuple[str, str, str]] = []
    silent = snapshot.silent_hosts()
    for name, findings in verdict.node_findings.items():
        node, style = (snapshot.nodes or {})[name], LEVEL_STYLES[worst(findings)]
        has = [group.name for group in verdict.groups if group.master == name]
        state = _state(node, snapshot.carp_nodes.get(name)) + (
            f",{silent[name]}" if name in silent else ""
        )
        cells.append(
            (styled(name, style), state, ",".join(has), ",".join(one.word for one in findings))
        )
        said += [
            (name, one.sentence, LEVEL_STYLES[one.level])
            for one in findings
            if one.word not in ("Maintenance", "Cordoned")
        ]
    table: list[RenderableType] = [compact_table(_NODE_HEADERS, cells)]
    return [*table, Text(), message_table(said)] if said else table


def _state(node: Node, carp_node: CarpNode | None) -> str:
    """As ``kubectl get nodes`` says it, and what of kubecarp is missing there."""
    state = "Ready" if node.ready else "NotReady"
    cordoned = ",SchedulingDisabled" if node.cordoned else ""
    silent = (
        ""
        if carp_node is None or not carp_node.reported or carp_node.sidecar_running
        else ",NoSidecar"
    )
    return f"{state}{cordoned}{silent}"


def _asides(verdict: ClusterStatus, snapshot: Snapshot) -> list[RenderableType]:
    """What explains the picture without being part of it."""
    lines = []
    if verdict.wrong_groups:
        lines.append(f"`kubectl carp describe {verdict.wrong_groups[0]}` says more")
    if verdict.unreported:
        lines.append(
            f"no agent has ever reported from {listed(verdict.unreported)}: no group runs there"
        )
    if "nodes" in verdict.hidden:
        lines.append("you may not list Nodes: their state is not shown")
    if control_plane := snapshot.control_plane:
        nodes = listed(sorted(control_plane.static_pods))
        server = (
            f"static pods of kubecarp run on {nodes}"
            if nodes
            else "no static pod of kubecarp serves it"
        )
        lines.append(f"the control plane has the address {control_plane.endpoint}; {server}")
    protections = find_protections(snapshot)
    if protections.is_relevant:
        lines.append(protections.line)
    return [Text(), *(Text(clean(line), style="dim") for line in lines)] if lines else []


# ---- changes --------------------------------------------------------------------------------------------------


def group_line(group: GroupSnapshot, findings: Iterable[Finding]) -> str:
    """A group on one line, for a log."""
    has = (
        f"{group.master} has {addresses(group)}"
        if group.master
        else f"no node has {addresses(group)}"
    )
    notes = "; ".join(finding.sentence for finding in findings if finding.level > Level.NOTE)
    return f"{group.name}: {has}{f' ({notes})' if notes else ''}"


def differences(before: ClusterStatus, now: ClusterStatus) -> list[str]:
    """What happened between two pictures, a line each."""
    old = {group.name: group for group in before.groups}
    lines = []
    for group in sorted(now.groups, key=lambda one: one.name):
        was = old.pop(group.name, None)
        findings = now.group_findings[group.name]
        if was is None:
            lines.append(f"{group.name}: new; {group_line(group, findings).partition(': ')[2]}")
            continue
        if group.master != was.master:
            after = f", after {was.master}" if was.master else ""
            lines.append(
                f"{group.name}: {f'{group.master} has' if group.master else 'nobody has'} {addresses(group)}{after}"
            )
        lines += _changed(group.name, before.group_findings[group.name], findings)
    lines += [f"{name}: gone" for name in sorted(old)]
    for kind, earlier, later in (
        ("node", before.node_findings, now.node_findings),
        ("Service", before.service_findings, now.service_findings),
        ("pool", before.pool_findings, now.pool_findings),
        ("pods of", before.pod_findings, now.pod_findings),
    ):
        for name in sorted(earlier.keys() | later.keys()):
            lines += _changed(f"{kind} {name}", earlier.get(name, ()), later.get(name, ()))
    return lines + _changed("operator", before.operator_findings, now.operator_findings)


def _changed(name: str, before: Iterable[Finding], now: Iterable[Finding]) -> list[str]:
    """Findings that came, by word, and whether all is well again."""
    words, found = {finding.word for finding in before}, list(now)
    lines = [
        f"{name}: {finding.word}: {finding.sentence}"
        for finding in found
        if finding.word not in words
    ]
    over = sorted(words - {finding.word for finding in found})
    return lines + ([f"{name}: no more {', '.join(over)}"] if over else [])
