"""Runs the real election code on simulated hosts and a simulated network.

It needs only the standard library, so the demo works on any operating system. The simulation tests
use it too. The *engine* is the state machine that elects the master. ``carp_protocol`` defines its
terms, and ``carp_sidecar.demo`` those of the demo.
"""
