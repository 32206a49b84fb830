"""Sends and receives the daemon's packets: CARP adverts, probes of other hosts and gratuitous
ARP.
"""
