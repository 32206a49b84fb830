"""Forwards packets to the node that serves their connection.

Only the node that accepted a connection has its conntrack entry. After a virtual IP has moved, the
packets of such *draining* connections arrive at the new master, and are passed from node to node
until one recognizes them. The nodes that do this form the *ring*. A packet visits only the
*claimants* of its address, the nodes that report connections there.

A *spread* address is served by several nodes. Its master hashes each client to one of 512 *slots*,
and forwards the packet to the node that owns that slot.

Read ``ring_rules.py`` first, and then ``slot_rules.py``.
"""
