"""The resources that all CARP groups of a host share.

These are the open interfaces, the state file, and what the daemon knows about other programs on the
host and other routers on its networks. Start with ``host_services``, which bundles them. A *foreign
router* is a VRRP router, or a CARP host that does not have our group's key.
"""
