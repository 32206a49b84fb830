"""Parses HOST:PORT, the address on which a program serves its HTTP endpoints."""

import re
from ipaddress import IPv6Address

_NOT_IN_A_HOST = re.compile(r"[][\s]")
_LAST_PORT = 65_535


def parse_host_port(text: str) -> tuple[str, int]:
    """Return the host and the port, or raise ValueError.

    An empty host, as in ``:10112``, means all IPv4 and IPv6 addresses.
    """
    written_host, colon, written_port = text.rpartition(":")
    host = written_host.strip("[]")
    port = int(written_port)
    if not colon or _NOT_IN_A_HOST.search(host) or not 0 <= port <= _LAST_PORT:
        raise ValueError(f"{text!r} is not HOST:PORT")
    if ":" in host and not written_host.startswith("["):
        # This raises for an IPv6 address without a port, whose last group was mistaken for the port
        # above.
        IPv6Address(host)
    return host, port
