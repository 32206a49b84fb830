"""Sends and receives the daemon's packets: CARP adverts, probes and gratuitous ARP."""
