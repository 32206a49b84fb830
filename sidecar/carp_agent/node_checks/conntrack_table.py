"""Warns while the conntrack table of this node is nearly full.

The kernel then drops new connections, which looks like a firewall or a dead pod to every other
check. The addresses stay, because their clients would fill the table of the next master too.
"""

from pathlib import Path

from carp_common.logs import Log

_WARN_FROM = 0.95
_WARN_UNTIL = 0.9


class ConntrackTable:
    """Logs when the table fills and when it has room again. Call ``review`` every few seconds."""

    def __init__(self, log: Log, folder: Path = Path("/proc/sys/net/netfilter")) -> None:
        self._log = log
        self._folder = folder
        self._is_full = False

    def review(self) -> None:
        """Compare the number of entries with the limit."""
        limit = self._read("nf_conntrack_max")
        share = _WARN_UNTIL if self._is_full else _WARN_FROM
        is_full = limit > 0 and self._read("nf_conntrack_count") >= share * limit
        if is_full and not self._is_full:
            self._log.warning(
                f"the conntrack table is nearly at its limit of {limit} entries, beyond which new "
                "connections fail; raise conntrack.maxPerCore of kube-proxy, or find the flood",
                condition="conntrack",
            )
        elif self._is_full and not is_full:
            self._log.info("the conntrack table has room again", condition="conntrack")
        self._is_full = is_full

    def _read(self, name: str) -> int:
        """Return a sysctl, or 0 on a node without conntrack."""
        try:
            return int((self._folder / name).read_text())
        except (OSError, ValueError):
            return 0
