"""Lets TCP clients that send nothing learn of a failover.

Theory of operation
===================

A client learns that its connection is lost only when it sends a packet, because the new master
answers that packet with a reset. A client that waits for an answer sends none. So the new master
makes it send one:

1. The kernel of the master reports each connection to a virtual address (``rules``, ``reports``).
   The master keeps them in a list, with their sequence numbers (``table``).
2. Each backup opens one TCP connection to the master's host, which all groups share (``follower``,
   ``server``, ``stream``). The two best backups of a group get its list (``audience``).
3. After a takeover, the new master asks the former one whether it still serves (``group``). After
   ``reset_after`` without such an answer, it sends each client a *tickle*, which looks like a
   keep-alive of the server (``tickles``). In a planned handover, the former master names the
   connections that cannot go on, and these are tickled at once.
4. The former master closes the sockets that have lost their client (``sockets``).

This package resets no client itself. The reply to a tickle is treated like any other packet of that
client, so a connection that the detour or conntrackd has kept goes on.

The election never waits for this package, which only reads the state of a group. It runs in the
event loop, in steps of about a millisecond, and a thread makes the requests that can block. An
unexpected error ends one task (``tasks``). The daemon uses only ``service``.
"""
