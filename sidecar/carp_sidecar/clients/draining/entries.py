"""Lists the conntrack entries at virtual IPs, and deletes the stale ones. All functions block.

A busy server has far more entries than open connections, because each entry outlives its connection
by two minutes. So the entries are read as a stream, and only one batch is in memory at a time.
"""

import contextlib
import socket
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice

from carp_common.family import Family
from carp_common.kernel import conntrack
from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.table_names import RING_TABLE
from carp_sidecar.clients.draining import stale
from carp_sidecar.clients.inspector import key_of
from carp_sidecar.clients.kernel import sockets
from carp_sidecar.clients.table import MAX_CONNECTIONS, server_of

_BATCH_SIZE = 4096


@dataclass(eq=False)
class Cleanup:
    """A request to delete stale entries at some virtual IPs."""

    addresses: Collection[bytes]
    decide: Callable[[bytes, conntrack.Connection], stale.Action]
    """The callback that decides whether to delete an entry. It runs in a worker thread.

    It gets the key and the conntrack entry of a connection.
    """
    link: int = 0
    """On a master, the index of the interface that has the virtual IPs."""
    is_cancelled: bool = False
    """Set when this host changes its role, because ``decide`` then no longer applies."""


def entries_at(
    kernel: Netfilter, addresses: Collection[bytes], status: int = conntrack.SEEN_REPLY
) -> Iterator[tuple[bytes, conntrack.Connection]]:
    """Yield the key and the entry of each TCP connection to or from these addresses.

    The kernel skips the entries that lack one of the bits in ``status``.
    """
    for entry in conntrack.connections(
        kernel, status=status, mask=status, hints=addresses, protocols=[socket.IPPROTO_TCP]
    ):
        if entry.original.destination in addresses:
            yield key_of(entry.original), entry
        elif entry.original.source in addresses and entry.reply.destination in addresses:
            yield key_of(entry.reply), entry


def has_services(kernel: Netfilter, address: bytes) -> bool:
    """Return whether the detour forwards packets for this address between the nodes."""
    ring = nft.Table(ip.VERSIONS[Family.of(address)].nft_family, RING_TABLE)
    return kernel.finds(ring.find_elements("services", [address]))


def delete_stale(cleanups: Sequence[Cleanup]) -> None:
    """Delete the stale conntrack entries for these requests, in one pass over the table.

    An entry that has a socket always stays. An error of the kernel ends the pass, and leaves the
    remaining entries to the next one.
    """
    with (
        contextlib.suppress(OSError),
        contextlib.closing(Netfilter()) as reader,
        contextlib.closing(Netfilter()) as writer,
    ):
        by_address: dict[bytes, list[Cleanup]] = defaultdict(list)
        for cleanup in cleanups:
            for address in cleanup.addresses:
                if not (cleanup.is_cancelled or has_services(reader, address)):
                    by_address[address].append(cleanup)
        candidates = _candidates(reader, by_address) if by_address else iter(())
        open_sockets: Collection[bytes] | None = None
        while batch := list(islice(candidates, _BATCH_SIZE)):
            # An entry that has not ended may belong to a socket that is newer than the last list.
            if open_sockets is None or not all(entry.has_ended for _, entry, _, _ in batch):
                open_sockets = sockets.find_sockets(by_address, with_transparent=True)
            if len(open_sockets) >= MAX_CONNECTIONS:  # The list is incomplete.
                return
            without_socket = [one for one in batch if one[0] not in open_sockets]
            conntrack.delete_connections(writer, _confirmed(without_socket))


_Candidate = tuple[bytes, conntrack.Connection, Cleanup, stale.Action]


def _candidates(kernel: Netfilter, by_address: dict[bytes, list[Cleanup]]) -> Iterator[_Candidate]:
    """Yield each entry that a request wants deleted, until all requests are cancelled."""
    cleanups = {cleanup for of_address in by_address.values() for cleanup in of_address}
    for key, entry in entries_at(kernel, by_address):
        # An outgoing connection that is open may be one of the master, which this host routes.
        is_incoming = entry.original.destination == server_of(key)
        if not (is_incoming or entry.has_ended or entry.is_liberal):
            continue
        for cleanup in by_address[server_of(key)]:
            if cleanup.is_cancelled:
                cleanups.discard(cleanup)
            elif (action := cleanup.decide(key, entry)) is not stale.Action.KEEP:
                yield key, entry, cleanup, action
        if not cleanups:
            return


def _confirmed(candidates: Sequence[_Candidate]) -> Iterator[conntrack.Connection]:
    """Yield the conntrack entries that are really to be deleted.

    This skips those of cancelled requests, and those that fail the test of ``DELETE_IF_SERVED``.
    """
    origins = stale.Origins()
    for _, entry, cleanup, action in candidates:
        if not cleanup.is_cancelled and (
            action is stale.Action.DELETE or origins.was_served_here(entry, cleanup.link)
        ):
            yield entry
