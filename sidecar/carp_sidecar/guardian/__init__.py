"""The guardian: a small parent process that cleans up if the daemon is killed.

``supervisor`` is the guardian itself, and ``link`` is the daemon's side of their connection.
"""
