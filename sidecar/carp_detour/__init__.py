"""``carp-detour``, the program on each node that keeps the connections of Services working.

It routes new connections around the pods of dead hosts, resets the connections that depend on such
hosts, and forwards open connections to their old node after a virtual IP has moved. ``loop.py``
explains how the pieces fit together.
"""

__all__ = ["STATUS_FILE"]

import carp_compat  # noqa: F401 - old imports keep working
from carp_common.detour_view import STATUS_FILE

__version__ = "0.4.0"
