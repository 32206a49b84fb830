"""Keeps a snapshot of settings under /proc/sys/net.

The kernel sends no notification when most of them change, so callers have to poll.
"""

from carp_common.kernel.sysctl import read_sysctl
from carp_sidecar.kernel.poll import Poll


class Sysctls(dict[str, int | None]):
    """A snapshot of settings by path. Each is read on its first lookup, and then cached."""

    def __missing__(self, path: str) -> int | None:
        self[path] = read_sysctl(path)
        return self[path]

    def is_outdated(self, poll: Poll | None = None) -> bool:
        """Return whether any setting that was looked up has changed since then."""
        poll = poll or Poll()
        return any(poll.read(read_sysctl, path) != value for path, value in self.items())
