"""Which hosts the detours avoid. A Node gets one Event when the first of them begins, and one when the last has ended."""

__all__ = ["Avoidance", "avoidance_events", "find_avoided"]

from collections.abc import Iterator, Mapping
from typing import NamedTuple

from carp_operator.api.node import CarpNode, Node
from carp_operator.api.reasons import EventReason

from .events import Event


class Avoidance(NamedTuple):
    """Since when a host is avoided, and which node was the first."""

    since: str
    first: str
    has_rules: bool = True
    """False if the first node only reports, as it does without kube-proxy."""


def find_avoided(
    nodes: Mapping[str, Node], carp_nodes: Mapping[str, CarpNode]
) -> dict[str, Avoidance]:
    """By host. The report of a node that is not ready may be old, so it does not count."""
    found: dict[str, Avoidance] = {}
    for name, carp_node in carp_nodes.items():
        for host, since in carp_node.detour.avoided.items():
            if host in nodes and name in nodes and nodes[name].ready:
                avoidance = Avoidance(since, name, has_rules=not carp_node.detour.reason)
                found[host] = min(avoidance, found.get(host, avoidance))
    return found


def avoidance_events(
    nodes: Mapping[str, Node], before: Mapping[str, Avoidance], now: Mapping[str, Avoidance]
) -> Iterator[Event]:
    for host in sorted((before.keys() ^ now.keys()) & nodes.keys()):
        since, first, has_rules = now.get(host) or before[host]
        if host in now:
            reason = EventReason.HOST_AVOIDED
            consequence = ", so new connections avoid its pods" if has_rules else ""
            note = f"{host} has not answered {first} since {since}{consequence}"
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
