"""Warns while the conntrack table of this node is nearly full.

The kernel then drops new connections, which looks like a firewall or a dead pod to every other
check. The addresses stay, because their clients would fill the table of the next master too.
"""

from pathlib import Path

from carp_common.kernel.conntrack_limit import SYSCTLS, ConntrackLimit
from carp_common.runtime.logs import Log


class ConntrackTable:
    """Logs when the table fills and when it has room again. Call ``review`` every few seconds."""

    def __init__(self, log: Log, folder: Path = SYSCTLS) -> None:
        self._log = log
        self._limit = ConntrackLimit("raise conntrack.maxPerCore of kube-proxy", folder)

    def review(self) -> None:
        """Compare the number of entries with the limit."""
        if not self._limit.review():
            return
        if self._limit.warning:
            self._log.warning(self._limit.warning, condition="conntrack")
        else:
            self._log.info("the conntrack table has room again", condition="conntrack")
