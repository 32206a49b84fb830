"""Sends and receives the daemon's packets: CARP adverts, probes and gratuitous ARP.

Start with ``sockets``. ``carp_protocol`` defines what an advert contains.
"""
