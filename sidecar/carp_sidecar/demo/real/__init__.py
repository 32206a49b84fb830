"""Runs the demo with real daemons, on hosts that are network namespaces. Linux only."""
