"""``carp-sidecar check``, which validates a configuration file against this host.

It shows which groups would run, and what would keep the systemd service from starting. The *unit*
is that service, and its *sandbox* is the set of restrictions under which it runs the daemon. A
*problem* would keep the daemon from starting, and a *note* is a warning. Start with ``command``.
"""
