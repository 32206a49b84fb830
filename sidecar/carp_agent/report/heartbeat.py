"""Decides how often an agent writes its status although nothing has changed. It does no IO.

Each write makes the API server validate the whole CarpNode, and etcd store it again. So the
heartbeats of a cluster share one budget of bytes. Each agent takes an equal part of it, for which
it needs to know only the number of CarpNodes and the size of its own.

A longer period has a price: ``kubectl carp status`` names an agent that is cut off that much
later. No failover waits for a heartbeat.

With a spread pool, the period is about a minute on 30 nodes, and 7 minutes on 100.
"""

import random
from dataclasses import dataclass

from carp_common.documents.large_clusters import SMALL_CLUSTER_NODES

_BUDGET_BYTES_PER_S = 25_000
_SHORTEST_PERIOD_S = 20
_LONGEST_PERIOD_S = 900
"""This limit wins over the budget, so that a cut-off agent is named in a cluster of any size."""
_GROUPS_PER_S = 2
"""A node with many groups has a slower heartbeat even in a small cluster."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Heartbeat:
    """The heartbeat of one node, which depends on its groups and on the number of CarpNodes."""

    groups: int
    nodes: int
    size_bytes: int
    """The size of this node's CarpNode."""

    @property
    def period_s(self) -> int:
        """The longest time between two reports."""
        if self.nodes <= SMALL_CLUSTER_NODES:
            return self._shortest_s
        budgeted_s = self.nodes * self.size_bytes // _BUDGET_BYTES_PER_S
        return max(self._shortest_s, min(budgeted_s, _LONGEST_PERIOD_S))

    def first_wait_s(self, node: str) -> float:
        """Return the time from the report of a change to the first heartbeat.

        All nodes report some changes together, such as a new group or a dead node. If each then
        waited for a whole period, their heartbeats would keep arriving in bursts. So each node
        waits for its own fraction of the period.
        """
        fraction = random.Random(node).random()  # noqa: S311 - not a secret
        return self._shortest_s + fraction * (self.period_s - self._shortest_s)

    @property
    def _shortest_s(self) -> int:
        return max(_SHORTEST_PERIOD_S, self.groups // _GROUPS_PER_S)
