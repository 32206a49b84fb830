"""Checks whether this node can serve the clients of a Service."""
