"""Forwards packets to the node that serves their connection."""
