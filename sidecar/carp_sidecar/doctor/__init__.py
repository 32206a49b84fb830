"""``carp-sidecar doctor``, which tests whether the network between several hosts can carry CARP.

``exchange`` sends and receives the test frames, and ``diagnosis`` explains the results. The
*members* are the hosts under test, which will serve a *group* of virtual IPs. The group's *VHID* is
its number on the network, and determines its *virtual MAC*, which moves with the addresses.
"""
