"""Lets idle TCP clients, which send nothing, learn of a failover of their virtual IP.

Theory of operation
===================

A client learns that its connection is lost only when it sends a packet, because the new master
answers that packet with a reset. A client that is waiting for data sends no packet. So the new
master *wakes* it, which means making it send one:

1. The kernel of the master reports each connection to a virtual address (``rules``, ``reports``).
   The master keeps them in a list, with their sequence numbers (``table``).
2. Each backup opens one TCP connection to the master's host, which all CARP groups share
   (``follower``, ``server``, ``stream``). The two backups that would take over first get the
   group's list (``audience``).
3. The list says on which host each connection depends. When that host has been gone for the time in
   the setting ``reset_after``, or has given the addresses up, the master sends the client a
   *tickle*, which looks like a keep-alive of the server (``waker``, ``tickles``). ``group``
   describes the phases in which members find that out, and ``partition`` how a master makes sure
   that it is not the host that is cut off.
4. A former master closes the sockets that have lost their client (``leftovers``, ``sockets``).
   With the setting ``drain_for``, it finishes their connections first (``draining``).

This package resets no client itself. The reply to a tickle is treated like any other packet of that
client, so a connection continues if conntrackd or the detour has preserved it.

The election never waits for this package, which only reads the state of a group. It runs in the
event loop, in steps of about a millisecond, and a thread makes the requests that can block. An
unexpected error ends one task (``tasks``). The daemon uses only ``service``.

Read ``group.py`` first.

Terms
=====

key       The client's address, the virtual IP, the client's port and the server's port.
numbers   The sequence number and the acknowledgement number of one of the client's segments.
record    The key of a connection with its numbers.
home      The host on which a connection depends. That is the master, unless the connection has
          stayed with a former master, whose packed address is then its home.
channel   One group's encrypted stream of messages within a TCP connection between two daemons.
rank      The sort key of a backup. The backup with the lowest rank takes over first.
rival     A second master, which a backup hears although this master does not.
"""
