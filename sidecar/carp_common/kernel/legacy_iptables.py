"""Reads the tables of iptables-legacy with ``getsockopt``, because netlink does not show them."""

import os
import socket
import struct
from collections.abc import Iterator
from functools import cache
from itertools import takewhile
from pathlib import Path
from typing import Any, NamedTuple

from carp_common.kernel import nft_encoding as nft

_FAMILIES = {
    nft.IPV4: ("ip_tables_names", socket.IPPROTO_IP),
    nft.IPV6: ("ip6_tables_names", socket.IPPROTO_IPV6),
}
_GET_INFO = 64
_GET_ENTRIES = 65

# Both structures hold the name of a table and its size.
_INFO = struct.Struct("=32s48xI")
_ENTRIES = struct.Struct("@32sI0Q")

# linux/netfilter/x_tables.h, linux/netfilter_ipv4/ip_tables.h, linux/netfilter_ipv6/ip6_tables.h
_RULE_HEADERS = {
    nft.IPV4: struct.Struct("=16x 16s16s16s16s HxB 4xHH20x"),
    nft.IPV6: struct.Struct("=64x 16s16s16s16s H2xB 7xHH24x"),
}
"""The header of a rule, after which come its matches and its target.

We read both interfaces and their masks, the protocol, the negation flags, and the offsets of the
target and of the next rule.
"""
_EXTENSION = struct.Struct("=H29sx")
"""The header of a match or a target: its size and its name. The data comes after it."""


class LegacyRule(NamedTuple):
    """A rule of iptables-legacy. An interface is a prefix, or a whole name with its NUL byte."""

    chain: bytes
    incoming: bytes
    outgoing: bytes
    protocol: int
    negations: int
    encoded_matches: bytes
    encoded_target: bytes = b""

    def matches(self, name: bytes) -> Iterator[bytes]:
        """Yield the data of each match with this name."""
        remaining = self.encoded_matches
        while remaining:
            size, padded_name = _EXTENSION.unpack_from(remaining)
            if padded_name.startswith(name + b"\0"):
                yield remaining[_EXTENSION.size : size]
            remaining = remaining[size:]


def legacy_chain(family: int, table: bytes, name: bytes) -> Iterator[LegacyRule]:
    """Yield the entries of one user-defined chain, without decoding the rules before it."""
    data_at = _RULE_HEADERS[family].size + _EXTENSION.size
    position = data_at - 1
    while (position := table.find(name + b"\0", position + 1)) >= 0:
        _, target = _EXTENSION.unpack_from(table, position - _EXTENSION.size)
        if target.startswith(b"ERROR\0"):
            rules = legacy_rules(family, table, start=position - data_at)
            yield from takewhile(lambda rule: rule.chain == name, rules)
            return


def legacy_rules(family: int, table: bytes, *, start: int = 0) -> Iterator[LegacyRule]:
    """Yield the rules in a result of ``legacy_table``, from the one at the offset ``start``.

    The table is one flat list. Each user-defined chain begins with a pseudo-rule whose target is
    ``ERROR``, and whose target data are the name of the chain. Built-in chains have no name here.
    """
    header = _RULE_HEADERS[family]
    chain = b""
    while start < len(table):
        fields = header.unpack_from(table, start)
        incoming, outgoing, in_mask, out_mask, protocol, negations, target_at, size = fields
        rule = table[start : start + size]
        start += max(size, header.size)
        _, target = _EXTENSION.unpack_from(rule, target_at)
        if target.startswith(b"ERROR\0"):
            chain, _, _ = rule[target_at + _EXTENSION.size :].partition(b"\0")
        interfaces = incoming[: in_mask.count(0xFF)], outgoing[: out_mask.count(0xFF)]
        matches = rule[header.size : target_at]
        yield LegacyRule(chain, *interfaces, protocol, negations, matches, rule[target_at:])


def legacy_table_names(family: int) -> list[str]:
    """Return the names of the tables that exist in an address family. Raises OSError."""
    proc_file, _ = _FAMILIES[family]
    try:
        return Path("/proc/thread-self/net", proc_file).read_text().split()
    except FileNotFoundError:
        return []


def legacy_table(family: int, name: str, largest: int | None = None) -> bytes:
    """Return the rules and chain names of a table, in the kernel's binary format.

    The result is empty if the table does not exist, or if it has more than ``largest`` bytes.
    Raises OSError.
    """
    if name not in legacy_table_names(family):
        return b""  # Requesting a missing table would make the kernel create it.
    _, level = _FAMILIES[family]
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as sock:
            info = bytearray(_INFO.pack(name.encode(), 0))
            _, size = _INFO.unpack(_getsockopt(sock, level, _GET_INFO, info))
            if largest is not None and size > largest:
                return b""
            table = bytearray(_ENTRIES.size + size)
            _ENTRIES.pack_into(table, 0, name.encode(), size)
            _getsockopt(sock, level, _GET_ENTRIES, table)
    except FileNotFoundError:
        return b""
    return bytes(memoryview(table)[_ENTRIES.size :])


def _getsockopt(sock: socket.socket, level: int, option: int, request: bytearray) -> bytearray:
    """Call getsockopt(2), which overwrites ``request`` with the result, and return that buffer.

    Python's own ``getsockopt`` cannot pass input to the kernel.
    """
    import ctypes  # Imported late, so that only hosts with iptables-legacy spend memory on it.

    start = ctypes.c_char.from_buffer(request)
    size = ctypes.c_uint(len(request))
    if _libc().getsockopt(sock.fileno(), level, option, ctypes.byref(start), ctypes.byref(size)):
        code = ctypes.get_errno()
        raise OSError(code, f"the rules of iptables-legacy cannot be read ({os.strerror(code)})")
    return request


@cache
def _libc() -> Any:
    import ctypes

    return ctypes.CDLL(None, use_errno=True)
