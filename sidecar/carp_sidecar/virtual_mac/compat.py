"""Adapters for functions of the search for servers that earlier releases exported.

Only the table in ``carp_compat.old_imports`` refers to this module. New code does not use it.
"""

from collections.abc import Iterator

from carp_sidecar.virtual_mac.servers import HARMLESS_PORTS
from carp_sidecar.virtual_mac.udp_servers import ClientPorts, udp_servers


def udp_ports(table: str) -> Iterator[int]:
    """Yield the ports of the wildcard servers in the text of /proc/net/udp or udp6.

    This assumes the default range of ephemeral ports.
    """
    for server in udp_servers(table, ClientPorts()):
        if server.address.is_unspecified and server.port not in HARMLESS_PORTS:
            yield server.port
