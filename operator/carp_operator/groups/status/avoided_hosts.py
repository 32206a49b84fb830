"""Reports, as Events on a Node, that other nodes avoid it because it does not answer.

The Node gets one Event when the first node begins to avoid it, and one when the last node has
stopped.
"""

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from carp_operator.api.node import CarpNode, Node
from carp_operator.api.reasons import EventReason
from carp_operator.groups.doubts import Effect, find_doubts, with_effect
from carp_operator.groups.status.events import Event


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


def avoidance_events(
    nodes: Mapping[str, Node], before: Mapping[str, Avoidance], now: Mapping[str, Avoidance]
) -> Iterator[Event]:
    """Yield an Event for each host that is avoided in only one of ``before`` and ``now``."""
    for host in sorted((before.keys() ^ now.keys()) & nodes.keys()):
        since, reporter, has_rules = now.get(host) or before[host]
        if host in now:
            reason = EventReason.HOST_AVOIDED
            consequence = ", so new connections avoid its pods" if has_rules else ""
            note = f"{host} has not answered {reporter} since {since}{consequence}"
        else:
            reason = EventReason.HOST_USED_AGAIN
            note = (
                f"no node avoids the pods of {host} any more"
                if has_rules
                else f"no node reports {host} as silent any more"
            )
        yield Event(
            kind="Node",
            group=host,
            uid=nodes[host].uid,
            reason=reason,
            action="Probe",
            note=note,
            when=since,
            warning=host in now,
        )
