"""The CARP protocol as a library that does no input or output.

CARP (Common Address Redundancy Protocol) lets a group of hosts share virtual IP addresses. One
member, the master, has the addresses and sends adverts (periodic advertisement packets). The others
are backups, and one of them takes over when the adverts stop.

The caller passes in received bytes and the current time. It gets back packets to send, effects to
carry out and the next deadline. Start with ``engine.Engine``. References such as "CARP.md 3.2"
point to the notes on the protocol in this package.
"""

import carp_compat  # noqa: F401 - old imports keep working
