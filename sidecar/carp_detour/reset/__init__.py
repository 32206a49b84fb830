"""Resets the connections that depend on a dead host.

A client gets a reset only in reply to a packet of its own. To *wake* a silent client, we send it a
*tickle*, a segment like a keep-alive (``carp_common.kernel.segments``). Read ``resetter.py`` first,
which handles dead pods. ``waker.py`` handles the connections that were lost with another node.
"""
