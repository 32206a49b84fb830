"""Keeps the connections of Services alive: leads new ones around dead hosts, and passes older ones
back after a handover.
"""

__all__ = ["STATUS_FILE"]

import carp_compat  # noqa: F401 - old imports keep working
from carp_common.detour_view import STATUS_FILE

__version__ = "0.4.0"
