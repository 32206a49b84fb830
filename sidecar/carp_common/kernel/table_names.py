"""The names of nftables tables that one program writes and another reads."""

OUR_PREFIX = "kubecarp-"
"""Begins the name of each of our tables."""
RING_TABLE = "kubecarp-older"
"""The detour's table that passes packets along the ring. It outlives an upgrade."""
