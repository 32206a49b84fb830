"""Runs the health checks of a group. Read ``monitor.py`` first.

A check has the same fields and thresholds as a Kubernetes probe. Its *action* runs a program, opens
a TCP connection, sends an HTTP request, a DNS query or a ping, or reads the state of a link. An
*attempt* is one run of the action. ``carp_protocol.election.health`` turns the results into
demotions.
"""
