"""Egress: the pods of a Service connect to the outside from its virtual IP, on whichever node.

Each node with such pods has *blocks*, ranges of source ports at the address that the operator
assigns to it alone. The node translates (SNAT) its own pods to the address and those ports, and
sends their packets directly. The replies arrive at the master, which forwards each to the node that
owns its port:

    pod ──► its node ── from 192.0.2.50:40960 ──► server
               ▲                                    │
               └── master ◄── to 192.0.2.50:40960 ──┘

Only the pod's node has state for the connection, and every node has the rules that forward replies.
So a move of the address changes no rule, needs no API server and loses no connection.

A node sends probes from each block, which have to return by the same path as a real reply. It uses
a block only while they do, and such a block is *proven*. A connection that should have the address
but cannot get it is refused, so that it never leaves with the node's address. The rules for that
are the *guard*. ``hold_rules.py`` extends it to pods whose address is not known yet.

A node reports how many ports it needs, and the operator adds blocks. A block that the node no
longer needs is *draining*: it gets no new connections, and is released once it is empty.

Read ``plan.py`` first, which decides from the view what this node should do. ``probes.py`` and
``proofs.py`` decide which blocks are proven, and ``ports.py`` how they are used. ``rules.py``
and ``guard_rules.py`` build the nftables rules, and ``outdated.py`` finds the open connections that
contradict them. ``part.py`` does the IO, with the help of ``network.py``, ``guards.py``,
``port_meter.py`` and ``connections.py``.

These limits are known, besides those in the manual:

- The probes test neither the forwarding rules of the routers nor the destination.
- A master that has rebooted, and whose agent has not reached the API server, sends no reset for an
  unknown connection at a port from 1024 up. That lasts for up to ten minutes.
- Each connection needs a conntrack entry on its node, as it does without egress. A full table also
  stops the probes.
- In a group with the MAC of the interface, the fence of a hung master also holds up the replies for
  that node's pods, until the sidecar is restarted after a minute.
- On the newest kernels, an IPv4 datagram that fits the MTU of the nodes but not that of the pods is
  refused with an ICMP error, instead of being fragmented.
"""
