"""Reads numeric settings under /proc/sys/net.

The kernel sends no notification when most of them change, so callers have to poll.
"""

import os

from carp_sidecar.kernel.poll import Poll

_LONGEST_NUMBER = 32  # bytes


def read_sysctl(path: str) -> int | None:
    """Return a setting such as ``ipv4/conf/eth0/arp_ignore``, or None if it cannot be read."""
    try:
        file = os.open(f"/proc/sys/net/{path}", os.O_RDONLY)
        try:
            return int(os.read(file, _LONGEST_NUMBER))
        finally:
            os.close(file)
    except (OSError, ValueError):
        return None


class Sysctls(dict[str, int | None]):
    """A snapshot of settings by path. Each is read on its first lookup, and then cached."""

    def __missing__(self, path: str) -> int | None:
        self[path] = read_sysctl(path)
        return self[path]

    def is_outdated(self, poll: Poll | None = None) -> bool:
        """Return whether any setting that was looked up has changed since then."""
        poll = poll or Poll()
        return any(poll.read(read_sysctl, path) != value for path, value in self.items())
