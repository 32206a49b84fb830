"""Finds the gateways of this host's default routes.

Gateways are in the same subnets as the nodes, so an address pool may contain one by mistake. The
agent reports them, and the operator then never assigns them to a Service.
"""

import time

from carp_common.kernel.routes import default_gateways

_PAUSE_FACTOR = 200
"""The pause after a scan, as a multiple of its CPU time.

A scan can be expensive, because a node that speaks BGP may have a million routes.
"""


class Gateways:
    """A cache of the default gateways."""

    def __init__(self) -> None:
        self.addresses: list[str] = []
        self._due = 0.0
        self.problem = ""
        """A message that says why the last scan failed. Empty if it succeeded."""

    def refresh(self) -> None:
        """Scan the routes again, unless the pause after the last scan is still running."""
        if time.monotonic() < self._due:
            return
        started = time.thread_time()
        try:
            self.addresses = default_gateways()
            self.problem = ""
        except OSError as error:
            self.problem = (
                f"netlink does not show the routes of this node ({error}); "
                "keep its gateways out of your pools"
            )
        self._due = time.monotonic() + _PAUSE_FACTOR * (time.thread_time() - started)
