"""Finds the hosts that other nodes avoid, because they do not answer pings."""

from collections.abc import Mapping
from typing import NamedTuple

from carp_operator.api.node import CarpNode, Node
from carp_operator.groups.doubts import Effect, find_doubts, with_effect


class Avoidance(NamedTuple):
    """The earliest report that a host is avoided."""

    since: str
    first: str
    """The node that was the first to avoid the host."""
    has_rules: bool = True
    """Whether that node has firewall rules that redirect connections. Without kube-proxy, for
    example, it has none and only reports the host."""


def find_avoided(
    nodes: Mapping[str, Node], carp_nodes: Mapping[str, CarpNode]
) -> dict[str, Avoidance]:
    """Return the avoided hosts by name. Reports that may be stale are ignored."""
    avoided: dict[str, Avoidance] = {}
    for name, carp_node in carp_nodes.items():
        if not carp_node.detour.avoided:
            continue
        if with_effect(find_doubts(nodes.get(name), carp_node), Effect.NO_OTHER_FINDINGS):
            continue
        for host, since in carp_node.detour.avoided.items():
            if host in nodes:
                avoidance = Avoidance(since, name, has_rules=not carp_node.detour.reason)
                avoided[host] = min(avoidance, avoided.get(host, avoidance))
    return avoided
