"""Finds the nodes whose agents no longer react to changes of their CarpNodes.

An agent confirms each new generation of its CarpNode, or says why it cannot. If it does neither, it
has lost the API server, and its last report may be outdated.

A missed heartbeat does not count here, because all nodes miss theirs in an outage of the API
server, and none should lose its share of the clients for that. Only ``kubectl carp`` reports it.
"""

from collections.abc import Mapping

from carp_common.runtime.debouncer import Debouncer
from carp_operator.api.node import CarpNode

SILENCE_S = 20.0
"""How long an agent may take to confirm a change of its CarpNode before it counts as silent.

An agent usually confirms within a second, but delays its reports while the API server is busy.
"""
_REVIEW_S = 5.0
"""How often to check whether a silent agent has confirmed in the meantime.

Polling is needed, because a confirmation that changes no report triggers no plan.
"""


class SilentAgents:
    """Tracks which agents have not confirmed a change of their CarpNode for ``SILENCE_S``."""

    def __init__(self) -> None:
        self._unconfirmed = Debouncer()
        """One timer for each pair of a node and the generation that the node last confirmed."""
        self.nodes = frozenset[str]()

    def update(self, carp_nodes: Mapping[str, CarpNode], now: float) -> frozenset[str]:
        """Recompute the set of silent agents, and return the nodes that entered or left it."""
        unconfirmed = (
            (name, node.status.observed_generation)
            for name, node in carp_nodes.items()
            if node.sidecar_running and not node.status.problems
            if 0 < node.status.observed_generation < node.generation
        )
        self._unconfirmed = self._unconfirmed.next_round()
        before = self.nodes
        self.nodes = frozenset(
            name
            for name, generation in unconfirmed
            if self._unconfirmed.has_lasted((name, generation), SILENCE_S, now)
        )
        return self.nodes ^ before

    def again_in_s(self, now: float) -> float | None:
        """Return the delay until ``update`` may find a change, or None."""
        waits_s = (
            due - now if due > now else _REVIEW_S for due in self._unconfirmed.deadlines.values()
        )
        return min(waits_s, default=None)
