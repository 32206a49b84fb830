"""The sidecar's interface to the Linux kernel: links, addresses, routes, sysctls and nftables.

The sidecar is the CARP daemon that runs on each host.
"""
