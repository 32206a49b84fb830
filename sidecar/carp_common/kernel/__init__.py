"""Generic clients and encoders for netlink, nftables and conntrack.

The rules that kubecarp installs are not defined here, but in the programs that need them.
"""
