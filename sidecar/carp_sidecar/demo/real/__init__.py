"""Runs the demo with real daemons, on hosts that are network namespaces. Linux only.

``carp_sidecar.demo`` defines the terms.
"""
