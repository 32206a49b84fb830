"""The sidecar's interface to the Linux kernel: links, addresses, routes, sysctls and hostPorts.

A *link* is any network device, and the *snapshot* is our copy of all links and their addresses.
Read ``netlink.py`` first, and then ``address_plan.py``.
"""
