"""Checks whether this node can serve the clients of Services. Start at ``forwarding.py``."""
