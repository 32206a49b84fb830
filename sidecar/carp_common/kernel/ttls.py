"""The TTLs, or hop limits, that carry a meaning in the packets that our nftables rules forward.

Hosts of different releases exchange these packets, so the numbers are a wire format and must not
change. Clients start with 64, 128 or 255, so their packets arrive outside of the ranges below,
unless they have passed more than 21 routers.

The ranges of the ring and of connection draining overlap. Each mechanism acts only on its own
addresses: the ring on those of Services, and draining on those of a group with ``drain_for``. A
rule that sends a copy of a packet lowers its TTL by one.
"""

# ---- the ring and the slots of the detour (carp_detour/forward) ----
#
#   234 and more, 33 to 128   from a client
#   233                       load-balanced by the master; a round may begin
#   232                       in a round
#   129 to 231                routed by a node without rules, or from a distant client;
#                             it wraps around, and counts down to 132
#   32 and less               unknown to all nodes, and on its way back to the master

RING_CLIENT = 234
"""The lowest of the high TTLs that identify a packet as coming straight from a client."""
SLOT_OWNER = 233
"""The TTL of a packet that the master has load-balanced to another node."""
SLOT_ASSIGNED = (SLOT_OWNER, SLOT_OWNER + 1)
"""The TTLs of a packet at the owner of its slot: at another node, and at the master itself."""
RING_ROUND = 232
"""The TTL of a packet that visits the nodes which may know its connection."""
RING_LAST_COUNTED = 132
"""The TTL at which a packet that counts down stops visiting nodes."""
RING_ROUND_RANGE = range(RING_LAST_COUNTED - 3, RING_ROUND + 1)
"""The TTLs that a packet can have during a round.

The range extends three below the end of the countdown, because a node that has just lost its rules
routes the packet normally, which lowers the TTL further.
"""
RING_RETURN = 32
"""The TTL of a packet that no node knows, on its way back to the master."""

# ---- connection draining of the sidecar (carp_sidecar/clients/draining) ----
#
#   33 and more   from a client
#   31, 28, ...   at the first, second, ... former master
#   30, 27, ...   back at the master, because that former master does not know it
#   5             a probe that the master has passed for the second time

DRAINING_TURNS = range(32, 8, -3)
"""The TTL that the master sets for each former master."""
DRAINING_PROBE_END = 6
"""The TTL that the master sets when it passes a probe for the second time."""

# ---- probes of the detour (carp_detour/liveness and carp_detour/egress) ----

NODE_PROBE = 255
"""The TTL of a probe to another node.

A probe that arrives with a lower TTL has passed a router. It is not acknowledged, because the
detour can forward packets only to a node on the same link.
"""
EGRESS_ROUTER_PROBE = 64
"""The TTL of an egress probe to the router."""
EGRESS_PROBE_REPLY = 16
"""The TTL with which a witness returns an egress probe."""
EGRESS_WITNESS_PROBE = 1
"""The TTL of an egress probe to a witness. It keeps a node without our rules from routing it on."""
