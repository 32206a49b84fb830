"""Requests to the kernel, with the standard library alone.

A comment that begins with ``nft:`` shows the next rule as ``nft list`` prints it for IPv4. Capitals
in it stand for values.
"""
