"""Tests whether this host could fetch the list of clients from the other members."""

__all__ = ["check_client_port"]

import socket
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor

from carp_protocol.config import SidecarConfig

_PORT = SidecarConfig.probe_port
_CONNECT_S = 2.0
"""Long enough for TCP to repeat a lost SYN."""


def check_client_port(members: Mapping[str, str]) -> list[str]:
    """Return a note if a firewall closes the port. ``members`` has the address of each other host, by its name.

    That is no problem of the network, because a group works without the list.
    """
    with ThreadPoolExecutor(max(1, len(members))) as threads:
        filtered = [
            name
            for name, is_filtered in zip(
                members, threads.map(_is_filtered, members.values()), strict=True
            )
            if is_filtered
        ]
    if not filtered:
        return []
    consequence = "As a backup, this host would lack the list of clients, and those that only listen would not learn of a failover"
    return [
        f"TCP port {_PORT} of {', '.join(sorted(filtered))} cannot be reached. {consequence}. Allow the port in the firewall."
    ]


def _is_filtered(address: str) -> bool:
    try:
        socket.create_connection((address, _PORT), _CONNECT_S).close()
    except ConnectionRefusedError:  # The packet has arrived, and no sidecar runs there yet.
        return False
    except OSError:
        return True
    return False
