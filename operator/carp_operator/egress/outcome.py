"""Summarizes the nodes' reports about the egress of one Service in one condition."""

from collections.abc import Container, Iterator, Mapping, Sequence
from typing import NamedTuple

from carp_common.documents.egress import EgressReason
from carp_common.objects.detour_report import DetourReport, EgressReport
from carp_common.runtime.enumerations import join_names
from carp_operator.api.group import CarpGroup
from carp_operator.api.names import ASSIGNED_CONDITION
from carp_operator.egress.blocks import LAYOUT
from carp_operator.groups.doubts import doubt_about, unheard_members
from carp_operator.groups.world import World

_URGENCY = {reason.value: rank for rank, reason in enumerate(EgressReason)}
_NO_DETOUR = DetourReport()
_NO_REPORT = EgressReport("", "")


class Outcome(NamedTuple):
    """The reason and the message of the condition ``kubecarp.io/Egress``."""

    reason: EgressReason
    message: str
    has_lasted: bool = False
    """Whether the cause has lasted too long to be part of a handover or a restart."""


class ServiceReports:
    """What all nodes report about the egress of one Service.

    ``masters`` maps each of the Service's addresses to its master, or to "". ``groups`` are the
    CarpGroups that serve those addresses.
    """

    def __init__(
        self,
        world: World,
        service: str,
        masters: Mapping[str, str],
        groups: Sequence[CarpGroup] = (),
    ) -> None:
        self._groups = groups
        self._world = world
        self._masters = masters
        self._reports: dict[tuple[str, str], EgressReport] = {
            (name, address): report
            for name, node in world.carp_nodes.items()
            for address in masters
            if (report := node.detour.egress_at(service, address)) and name in world.nodes
        }
        self.with_pods = {node for (node, _), report in self._reports.items() if report.reason}
        """The nodes that have pods of the Service.

        An unreachable node counts, as it may still run.
        """
        self.waiting = {
            node for (node, _), one in self._reports.items() if one.reason == EgressReason.PENDING
        }
        self.unlisted: list[str] = []
        """The addresses whose master has not listed the nodes with pods."""
        for address, master in masters.items():
            report = self._reports.get((master, address))
            if report and report.master:
                self.with_pods.update(node for node in report.nodes if node in world.nodes)
            else:
                self.unlisted.append(address)

    def ports_of(self, node: str) -> tuple[int, set[int]]:
        """Return how many source ports a node asks for, and the first port of each unused block.

        A Service has the same blocks at all its addresses. The number is 0 until the node has
        measured its use of ports.
        """
        reports = [self._reports.get((node, address), _NO_REPORT) for address in self._masters]
        reports = reports or [_NO_REPORT]
        empty = set.intersection(*(set(report.empty_blocks) for report in reports))
        return max(report.ports_desired for report in reports), empty

    def outcome(self, with_blocks: Container[str], destinations: Sequence[str] = ()) -> Outcome:
        """Return the content of the egress condition: the most urgent problem, or success.

        ``with_blocks`` are the nodes that have source ports. Nodes that are not ready are ignored.
        """
        if not self._masters:
            message = (
                "it has no address, so the connections of its pods are refused; "
                f"the condition {ASSIGNED_CONDITION} says why"
            )
            return Outcome(EgressReason.PENDING, message)
        nodes = sorted(name for name in self.with_pods if self._world.nodes[name].ready)
        problems = [
            (node, problem)
            for node in nodes
            for address in self._masters
            if (problem := self._problem(node, address, has_block=node in with_blocks))
        ]
        for address in self.unlisted:
            if not (master := self._masters[address]):
                return Outcome(EgressReason.PENDING, f"waiting for {address} to have a master")
            problems.append((master, self._why_no_report(master)))
        problems += self._problems_of_groups({*nodes, *filter(None, self._masters.values())})
        if problems:
            node, worst = min(problems, key=lambda problem: _URGENCY[problem[1].reason])
            others = {other for other, one in problems if one.reason is worst.reason} - {node}
            return worst._replace(message=f"node {join_names([node, *others], 1)}: {worst.message}")
        if not nodes:
            return Outcome(EgressReason.NO_PODS, "it selects no pod on a ready node")
        where = f"{len(nodes)} nodes" if len(nodes) > 1 else "1 node"
        message = f"its pods connect from {' and '.join(self._masters)} on {where}"
        for family in self._lacking_families(nodes, destinations):
            message += (
                f"; over {family} their connections are refused, because the Service has no such "
                "address (see spec.ipFamilyPolicy)"
            )
        return Outcome(EgressReason.TRANSLATED, message)

    def _problems_of_groups(self, nodes: set[str]) -> Iterator[tuple[str, Outcome]]:
        """Yield each node whose egress may fail although it reports success, with the problem.

        Its report may be stale, or it has seen another host answer for an address of the group.
        """
        carp_nodes = self._world.carp_nodes
        for group in self._groups:
            unheard = unheard_members(group.status)
            for node in sorted(nodes & carp_nodes.keys()):
                report = carp_nodes[node].groups.get(group.name)
                if doubt := doubt_about(node, unheard, carp_nodes):
                    yield node, Outcome(EgressReason.PENDING, doubt, has_lasted=node in unheard)
                elif report and (mac := report.address_conflict.mac):
                    message = (
                        f"another host, with the MAC {mac}, has an address of "
                        f"CarpGroup {group.name} and may get the replies; remove the address there"
                    )
                    yield node, Outcome(EgressReason.NO_REPLIES, message)

    def _lacking_families(self, nodes: Sequence[str], destinations: Sequence[str]) -> set[str]:
        """Return the address families that the nodes and destinations use but the Service lacks."""
        used = {_family(one) for node in nodes for one in self._world.nodes[node].addresses}
        if destinations:
            used &= set(map(_family, destinations))
        return used - set(map(_family, self._masters))

    def _problem(self, node: str, address: str, *, has_block: bool) -> Outcome | None:
        report = self._reports.get((node, address))
        if not (report and report.reason) or self._detour(node).reason:
            return self._why_no_report(node)
        if report.reason == EgressReason.TRANSLATED:
            return None
        if report.reason == EgressReason.PENDING and not has_block:
            message = (
                f"all {len(LAYOUT)} blocks of ports are taken, so it refuses the connections of "
                "its pods; run the pods on fewer nodes"
            )
            return Outcome(EgressReason.NO_FREE_PORTS, message)
        # The node may run a later release, which has more reasons.
        reason = report.reason if report.reason in _URGENCY else EgressReason.UNSUPPORTED
        return Outcome(EgressReason(reason), report.message)

    def _why_no_report(self, node: str) -> Outcome:
        detour = self._detour(node)
        if not detour.reported:
            message = "it runs no detour; run kubecarp's pod there, with detour.enabled=true"
            return Outcome(EgressReason.UNSUPPORTED, message)
        if detour.reason:
            return Outcome(EgressReason.UNSUPPORTED, detour.reason)
        message = "waiting for its report; if this lasts, read its agent's log and upgrade the CRDs"
        return Outcome(EgressReason.PENDING, message)

    def _detour(self, node: str) -> DetourReport:
        carp_node = self._world.carp_nodes.get(node)
        return carp_node.detour if carp_node else _NO_DETOUR


def _family(address: str) -> str:
    return "IPv6" if ":" in address else "IPv4"
