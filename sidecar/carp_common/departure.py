"""The agent reports to the other containers of its pod whether another pod will take its place when it ends."""

__all__ = ["DEPARTURE_FILE", "REMOVED", "REPLACED", "RUNNING"]

DEPARTURE_FILE = "departure"
REPLACED, REMOVED = b"replaced\n", b"removed\n"
RUNNING = b"running\n"
"""The pod does not end yet, and the agent will report when it does."""
