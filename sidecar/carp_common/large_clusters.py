"""What the agent and the operator agree on to spare the API server of a large cluster."""

SMALL_CLUSTER_NODES = 10
"""Up to this many nodes can all report everything at once."""
LONGEST_TURN_S = 2.0
"""In a larger cluster, the nodes take turns to report what all of them see (``carp_agent.pacing``).

All have had their turn after at most this time for each node.
"""
