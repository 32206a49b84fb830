"""Finds the nodes whose agents no longer react to changes of their CarpNodes.

An agent confirms each new generation of its CarpNode, or says why it cannot. If it does neither, it
has lost the API server, and its last report may be outdated.

A missed heartbeat does not count here, because all nodes miss theirs in an outage of the API
server, and none should lose its share of the clients for that. Only ``kubectl carp`` reports it.
"""

from collections.abc import Mapping

from carp_common.debouncer import Debouncer
from carp_operator.api.node import CarpNode

SILENCE_S = 20.0
"""An agent confirms within a second, but spaces out its reports while the API server is busy."""
_REVIEW_S = 5.0
"""A confirmation that changes no report starts no plan, so a silent node is reviewed this often."""


class SilentAgents:
    """Remembers since when each node has owed a confirmation."""

    def __init__(self) -> None:
        self._owing = Debouncer()
        """Its conditions are a node and the generation that the node last confirmed."""
        self.nodes = frozenset[str]()

    def update(self, carp_nodes: Mapping[str, CarpNode], now: float) -> frozenset[str]:
        """Bring ``nodes`` up to date, and return the nodes that have entered or left it."""
        owing = (
            (name, node.observed_generation)
            for name, node in carp_nodes.items()
            if node.sidecar_running and not node.problems
            if 0 < node.observed_generation < node.generation
        )
        self._owing = self._owing.next_round()
        before = self.nodes
        self.nodes = frozenset(
            name
            for name, generation in owing
            if self._owing.has_lasted((name, generation), SILENCE_S, now)
        )
        return self.nodes ^ before

    def again_in_s(self, now: float) -> float | None:
        """Return the delay until ``update`` may find a change, or None."""
        waits_s = (due - now if due > now else _REVIEW_S for due in self._owing.deadlines.values())
        return min(waits_s, default=None)
