"""Constants of the rate limit for status reports, which the agent and the operator share."""

SMALL_CLUSTER_NODES = 10
"""The largest cluster in which all nodes report every change at once, without a rate limit."""
LONGEST_TURN_S = 2.0
"""The most that each node adds to the period of the rate limit (``carp_agent.report.pacing``).

So in a cluster of n nodes, each node gets a slot for its deferred changes every n * LONGEST_TURN_S
seconds or sooner.
"""
