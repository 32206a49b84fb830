"""Gives LoadBalancer Services their addresses from the CarpPools."""
