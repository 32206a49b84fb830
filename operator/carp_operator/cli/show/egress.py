"""Collects what ``kubectl carp describe`` shows about egress. No IO."""

from collections.abc import Iterable, Iterator
from itertools import product
from typing import NamedTuple

from carp_common.documents.egress import Block, Grant
from carp_common.objects.detour_report import NO_DETOUR, EgressReport
from carp_operator.api.service import Service
from carp_operator.cli.model.snapshot import GroupSnapshot, Snapshot


class NodeEgress(NamedTuple):
    """One node's source port ranges at an egress address, and its report about its pods."""

    node: str
    ports: str
    report: EgressReport


class ServiceEgress(NamedTuple):
    """The condition ``kubecarp.io/Egress`` of a Service, and the nodes with its pods or ports."""

    service: str
    reason: str
    message: str
    nodes: tuple[NodeEgress, ...]


def find_egress(snapshot: Snapshot, group: GroupSnapshot) -> Iterator[ServiceEgress]:
    """Yield an entry for each Service that asks for egress at an address of the group."""
    users = {key for keys in snapshot.services_of(group).values() for key in keys}
    for service in snapshot.services:
        if service.key in users and (condition := service.egress.condition):
            nodes = tuple(_nodes(snapshot, service))
            yield ServiceEgress(service.key, condition.reason, condition.message, nodes)


def _nodes(snapshot: Snapshot, service: Service) -> Iterator[NodeEgress]:
    grant = service.egress.grant or Grant()
    ports = {
        node: ",".join(_merged(block for block in grant.blocks if block.node == node))
        for node in {block.node for block in grant.blocks}
    }
    reports = {name: node.detour for name, node in snapshot.carp_nodes.items()}
    for node, address in product(sorted({*ports, *reports}), service.addresses):
        key = service.key, str(address)
        report = reports.get(node, NO_DETOUR).egress_at(*key) or EgressReport(*key)
        if node in ports or report.reason:
            yield NodeEgress(node, ports.get(node, ""), report)


def _merged(blocks: Iterable[Block]) -> list[str]:
    """Return the ranges of the blocks, with adjacent ones joined."""
    joined: list[Block] = []
    for block in sorted(blocks):
        if joined and joined[-1].last + 1 == block.first:
            joined[-1] = joined[-1]._replace(last=block.last)
        else:
            joined.append(block)
    return [block.ports for block in joined]
