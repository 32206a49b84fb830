"""Forwards packets to the node that serves their connection.

Only the node that accepted a connection has its conntrack entry. After a virtual IP has moved, the
packets of such *draining* connections arrive at the new master, and are passed from node to node
until one recognizes them. The nodes that do this form the *ring*. A packet visits only the
*claimants* of its address, the nodes that report connections there.

A *spread* address is served by several nodes. Its master hashes each client to one of 512 *slots*,
and forwards the packet to the node that owns that slot.

Read ``ring_rules.py`` first, and then ``slot_rules.py``.

A handover has these limits:

- A former master that ignores pings gets no packets, so its clients are reset after ``resetAfter``.
- A client that is 32 or more routers away may be reset. For a client that sends with a TTL of 255
  instead of Linux's 64, the limit is 23 routers.
- Outside a handover too, a stray segment outside the TCP window can reset a connection in the
  minute after the death of a node.
- A second handover within two minutes can reset a connection whose source port a NAT has reused. If
  the second move is a failover with ``resetAfter: Never``, the client of such a connection can hang
  for those two minutes.

A node whose Node object is deleted keeps its connections until Kubernetes deletes its pods. A flush
of all nftables rules can break connections until the detour has restored its own. A node whose
detour is shut down gets no new clients until the detour is back.
"""
