"""Chooses the interface for a pool that has addresses outside the subnets of the nodes. No IO.

The other programs answer ARP for any address. kubecarp looks for the interface in the subnet of the
address, unless the pool names one. So such a pool gets the interface that is in the subnet of its
other addresses, or else the one towards the default gateway.
"""

from collections.abc import Sequence

from carp_operator.api.group import read_addresses
from carp_operator.api.node import CarpNode, Interface, Node, read_carp_node, read_node
from carp_operator.api.pool import AddressRange
from carp_operator.cli.importer.announcements import interface_among
from carp_operator.cli.importer.draft import PoolDraft
from carp_operator.cli.importer.ranges import parse_range
from carp_operator.cli.importer.reading import Input
from carp_operator.cli.importer.report import Report
from carp_operator.cli.text import listed
from carp_operator.services.pools import describe_ranges
from carp_operator.services.subnets import Subnets


def choose_interfaces(drafts: Sequence[PoolDraft], source: Input, report: Report) -> None:
    """Set the interface of each pool that needs one. That takes the reports of the nodes.

    MetalLB answers for an address in any subnet, but kubecarp finds the interface by the subnet.
    So a pool needs one if a part of it is outside the subnets of the nodes.
    """
    nodes = {node.name: node for node in source.parsed("Node", read_node)}
    reports = [one for one in source.parsed("CarpNode", read_carp_node) if one.interfaces]
    subnets = Subnets(reports).ranges
    for draft in drafts:
        outside = draft.ranges
        for subnet in subnets:
            outside = [rest for span in outside for rest in span.without(subnet)]
        if not outside or draft.interface:
            continue
        members = [(nodes.get(one.name, Node(name=one.name)), one) for one in reports]
        if members := [pair for pair in members if draft.nodes.matches(pair[0].labels)]:
            _choose(draft, outside, members, report)


def _choose(
    draft: PoolDraft,
    outside: Sequence[AddressRange],
    members: Sequence[tuple[Node, CarpNode]],
    report: Report,
) -> None:
    cause = f"{describe_ranges(outside)} is in no subnet of the nodes"
    choices = [_in_subnet_of(draft.ranges, carp_node) for _, carp_node in members]
    if any(choices):
        # The pool's other addresses work without an interface, and must not get the wrong one.
        can_choose = all(len(choice) == 1 for choice in choices)
    else:
        choices = [_uplinks(*member) for member in members]
        can_choose = all(choices)
    names = sorted({choice[0].name for choice in choices if choice})
    if (
        can_choose
        # Nodes in different networks do not hear each other, and each network would elect a master.
        and frozenset.intersection(*(choice[0].networks for choice in choices))
        and all(len(_named(names, carp_node)) == 1 for _, carp_node in members)
    ):
        draft.interface = interface_among(draft, names, (), report)
    if not draft.interface:
        report.differs(
            draft.place,
            f"{cause}, which have no common interface for it; give these addresses a pool with "
            "group.interface, and with a group.nodeSelector for the nodes of one network",
        )
        return
    advice = "if clients arrive on another interface, change group.interface"
    if others := sorted({one.name for choice in choices for one in choice[1:]}):
        report.differs(
            draft.place,
            f"{cause}, so it uses {listed(names)}, which has the default route, and not "
            f"{listed(others)}; {advice}",
        )
    else:
        report.note(f"CarpPool {draft.name} uses {listed(names)}, because {cause}; {advice}.")


def _in_subnet_of(ranges: Sequence[AddressRange], carp_node: CarpNode) -> list[Interface]:
    return [
        interface
        for interface in carp_node.interfaces
        if any(span.overlap(parse_range(one, "")) for one in interface.networks for span in ranges)
    ]


def _uplinks(node: Node, carp_node: CarpNode) -> list[Interface]:
    """Return the interfaces towards the default gateways, and then those with the InternalIPs."""
    found = {
        interface.name: interface
        for address in (*carp_node.gateways, *read_addresses(node.addresses))
        for interface in carp_node.interfaces
        if not address.is_link_local and interface.prefix_holding(address) >= 0
    }
    return list(found.values())


def _named(names: Sequence[str], carp_node: CarpNode) -> list[Interface]:
    return [one for one in carp_node.interfaces if one.name in names and one.addresses]
