"""The names of nftables tables that one program writes and another reads."""

RING_TABLE = "kubecarp-older"
"""The detour's table that passes packets along the ring. It outlives an upgrade."""
