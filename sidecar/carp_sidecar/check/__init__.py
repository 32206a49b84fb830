"""``carp-sidecar check``, which validates a configuration file against this host.

It shows which groups would run, and what would keep the systemd service from starting.
Start with ``command``.
"""
