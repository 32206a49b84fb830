"""Finds out whether a virtual MAC works on this host and network.

A *virtual MAC* moves from host to host together with the virtual IPs of a group. Its traffic
arrives on a macvlan instead of the interface itself, so the servers and firewall rules that are
tied to the interface miss it. Read ``servers.py`` first. ``mac_test.py`` tests the network.
"""
