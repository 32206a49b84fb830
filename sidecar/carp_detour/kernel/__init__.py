"""The detour's nftables rules and sockets, built with the standard library alone.

The detour is the program on each node that keeps the connections of Services working.

A comment that begins with ``nft:`` shows the next rule as ``nft list`` prints it for IPv4. Words in
capitals stand for values. A parameter named ``size`` selects the address family by the length of
its addresses in bytes, 4 or 16.
"""
