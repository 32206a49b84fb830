"""The file in which the agent reports, when the pod ends, whether another pod will take its
place.
"""

__all__ = ["DEPARTURE_FILE", "REMOVED", "REPLACED", "is_replaced"]

import time
from pathlib import Path

from carp_common.departure import DEPARTURE_FILE, REMOVED, REPLACED

_WAIT_S = 8.0
"""Both containers get SIGTERM at about the same time, and the agent reports within 5 s."""


def is_replaced(folder: Path) -> bool:
    """Without a report, the answer is no, so that nothing stays behind."""
    deadline = time.monotonic() + _WAIT_S
    while time.monotonic() < deadline:
        try:
            return (folder / DEPARTURE_FILE).read_bytes() == REPLACED
        except FileNotFoundError:
            time.sleep(0.05)
    return False
