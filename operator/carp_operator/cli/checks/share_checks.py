"""Connects to a spread address through each node that has a share of its clients.

The master chooses the node by a hash of the client's address and port, so we can choose it by our
source port. Behind a NAT, that choice has no effect, and the connections are a random sample.
"""

import contextlib
import errno
import math
import random
import socket
from collections.abc import Iterator, Mapping
from concurrent.futures import Executor
from ipaddress import ip_address
from typing import NamedTuple

from carp_common.documents.slots import slot_of, weighted_owners

TIMEOUT_S = 2.5
"""The connect timeout, which allows for one retransmission of a lost SYN."""
_MIN_CONNECTIONS = 12
"""Even a random sample of this size misses one of three nodes in less than 1 % of the runs."""
_CONFIRMATIONS = 6
"""A node is named only if this many further connections fail too, which rules out chance."""
_SOURCE_PORTS = range(32768, 61000)


class ConnectResults(NamedTuple):
    """The results of the test connections to one spread address."""

    errors: list[int]
    """The error number of each connection, or 0 if it was answered."""
    failing_nodes: tuple[str, ...] = ()
    """The nodes through which no connection was answered, although others were."""


def try_shares(
    address: str, port: int, slots: Mapping[str, int], threads: Executor
) -> ConnectResults:
    """Connect through each node. ``slots`` has the hash slots that the master gives to each."""
    nodes = tuple(slots)
    owners = [nodes[index] for index in weighted_owners(nodes, tuple(slots.values()))]

    def attempt(node: str) -> int:
        share = {slot for slot, owner in enumerate(owners) if owner == node}
        return connect_in_slots(address, port, share)

    sample = nodes * math.ceil(_MIN_CONNECTIONS / len(nodes))
    errors = list(threads.map(attempt, sample))
    if all(errors):
        return ConnectResults(errors)
    suspects = set(nodes) - {node for node, error in zip(sample, errors, strict=True) if not error}
    repeated = {node: threads.map(attempt, [node] * _CONFIRMATIONS) for node in sorted(suspects)}
    return ConnectResults(errors, tuple(node for node, results in repeated.items() if all(results)))


def connect_in_slots(address: str, port: int, slots: set[int]) -> int:
    """Connect from a source port that hashes to these slots. Return 0, or else the errno."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    try:
        with socket.socket(family, socket.SOCK_DGRAM) as route_lookup:
            route_lookup.connect(
                (address, port)
            )  # This selects the source address, and sends nothing.
            source = route_lookup.getsockname()[0]
        with socket.socket(family) as connection:
            for source_port in _ports_in(slots, source):
                with contextlib.suppress(OSError):  # The port is in use.
                    connection.bind((source, source_port))
                    break
            connection.settimeout(TIMEOUT_S)
            connection.connect((address, port))
    except OSError as error:
        return error.errno or errno.ETIMEDOUT
    return 0


def _ports_in(slots: set[int], source: str) -> Iterator[int]:
    packed = ip_address(source).packed
    ports = (random.choice(_SOURCE_PORTS) for _ in _SOURCE_PORTS)  # noqa: S311
    return (port for port in ports if slot_of(packed, port) in slots)
