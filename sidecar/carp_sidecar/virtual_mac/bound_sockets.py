"""Lists the server sockets of this host that are bound to an interface (SO_BINDTODEVICE)."""

from carp_common.kernel.server_sockets import ServerSocket, server_sockets


def bound_sockets() -> list[ServerSocket]:
    """Return the bound TCP and UDP sockets that wait for clients. Blocks, and raises OSError."""
    return [server for server in server_sockets("TCP") | server_sockets("UDP") if server.interface]
