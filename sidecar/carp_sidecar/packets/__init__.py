"""Sends and receives the daemon's packets: CARP adverts, probes and gratuitous ARP.

An *advert* is the packet that a master sends periodically. ``carp_protocol`` defines its content,
the modes Strict and Compatible, and the other terms of the election. Start with ``sockets``.
"""
