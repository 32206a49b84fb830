"""Runs the real election code on simulated hosts and a simulated network.

It needs only the standard library, so the demo works on any operating system. The simulation tests
use it too.
"""
