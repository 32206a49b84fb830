"""Basic services for all layers of the daemon: timers, logging, subprocesses and measurements.

Nothing in this package imports the code for groups, packets or netlink. Start with ``timers``.
"""
