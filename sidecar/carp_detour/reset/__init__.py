"""Resets the connections that depend on a dead host."""
