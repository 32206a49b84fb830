"""Tests whether this host can reach the TCP port at which other members share their client list.

The master keeps a list of its clients' TCP connections, and the backups fetch a copy. After a
failover, the new master uses the copy to tell idle clients that their connection is dead.
"""

import socket
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor

from carp_protocol.settings.config import SidecarConfig

_PORT = SidecarConfig.probe_port
_CONNECT_TIMEOUT_S = 2.0
"""The timeout of a connection attempt. It is long enough for TCP to retransmit a lost SYN."""


def check_client_port(members: Sequence[tuple[str, str]]) -> list[str]:
    """Return a note if a firewall blocks the port on any member, and otherwise an empty list.

    ``members`` contains the name and the address of each other host. A blocked port is only a note
    and not a problem, because a group also works without the client list.
    """
    with ThreadPoolExecutor(max(1, len(members))) as threads:
        results = list(threads.map(_is_filtered, [address for _, address in members]))
    unreachable = sorted(
        f"{name} ({address})"
        for (name, address), is_filtered in zip(members, results, strict=True)
        if is_filtered
    )
    if not unreachable:
        return []
    note = (
        f"TCP port {_PORT} of {', '.join(unreachable)} cannot be reached. "
        "As a backup, this host would lack the list of clients, and those that only listen "
        "would not learn of a failover. Allow the port in the firewall. A running sidecar also "
        "ignores this port in networks in which it has no group."
    )
    return [note]


def _is_filtered(address: str) -> bool:
    try:
        socket.create_connection((address, _PORT), _CONNECT_TIMEOUT_S).close()
    except ConnectionRefusedError:  # The packet has arrived, but no daemon runs there yet.
        return False
    except OSError:
        return True
    return False
