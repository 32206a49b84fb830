"""Reads the tables of iptables-legacy, which netlink does not show."""

__all__ = ["legacy_table", "legacy_table_names"]

import os
import socket
import struct
from functools import cache
from pathlib import Path
from typing import Any

from carp_common.kernel import nft_encoding as nft

_FAMILIES = {
    nft.IPV4: ("ip_tables_names", socket.IPPROTO_IP),
    nft.IPV6: ("ip6_tables_names", socket.IPPROTO_IPV6),
}
_GET_INFO, _GET_ENTRIES = 64, 65
_INFO, _ENTRIES = (
    struct.Struct("=32s48xI"),
    struct.Struct("@32sI0Q"),
)  # the name of a table and its size


def legacy_table_names(family: int) -> list[str]:
    """The tables that exist. Raises OSError."""
    listing, _ = _FAMILIES[family]
    try:
        return Path("/proc/thread-self/net", listing).read_text().split()
    except FileNotFoundError:
        return []


def legacy_table(family: int, name: str, largest: int | None = None) -> bytes:
    """Its rules and the names of its chains, in the kernel's format. Raises OSError.

    The result is empty if there is no such table, or if it has more than ``largest`` bytes.
    """
    if name not in legacy_table_names(family):
        return b""  # Asking for the table would create it.
    _, level = _FAMILIES[family]
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as channel:
            _, size = _INFO.unpack(
                _ask(channel, level, _GET_INFO, bytearray(_INFO.pack(name.encode(), 0)))
            )
            if largest is not None and size > largest:
                return b""
            table = bytearray(_ENTRIES.size + size)
            _ENTRIES.pack_into(table, 0, name.encode(), size)
            _ask(channel, level, _GET_ENTRIES, table)
    except FileNotFoundError:
        return b""
    return bytes(memoryview(table)[_ENTRIES.size :])


def _ask(channel: socket.socket, level: int, option: int, request: bytearray) -> bytearray:
    """The answer replaces the request. Python's own ``getsockopt`` cannot pass one."""
    import ctypes  # Only hosts with iptables-legacy need its memory.

    start, size = ctypes.c_char.from_buffer(request), ctypes.c_uint(len(request))
    if _libc().getsockopt(channel.fileno(), level, option, ctypes.byref(start), ctypes.byref(size)):
        number = ctypes.get_errno()
        raise OSError(
            number, f"the rules of iptables-legacy cannot be read ({os.strerror(number)})"
        )
    return request


@cache
def _libc() -> Any:
    import ctypes

    return ctypes.CDLL(None, use_errno=True)
