"""Reads numeric settings under /proc/sys/net."""

import os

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
