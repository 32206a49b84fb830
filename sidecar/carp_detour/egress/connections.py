"""Counts and deletes the conntrack entries of translated connections. Both can raise OSError."""

__all__ = ["delete_ended", "used_percent"]

from collections import Counter
from collections.abc import Iterator, Sequence

from carp_common.kernel import conntrack
from carp_common.kernel.netfilter import Netfilter
from carp_detour.egress.plan import Translation

_SOURCE_NAT = 0x10  # IPS_SRC_NAT
_STEP_PERCENT = 10
"""Usage is rounded down to this step, because each change costs a request to the API server."""


def used_percent(netfilter: Netfilter, translations: Sequence[Translation]) -> dict[bytes, int]:
    """Return for each address how much of this node's block the busiest destination takes.

    A port can have one connection to each destination, so only the busiest one matters.
    """
    sizes = {one.address: one.ports.last - one.ports.first + 1 for one in translations}
    counts = Counter(
        entry.reply._replace(destination_port=0) for entry in _translated(netfilter, set(sizes))
    )
    used: dict[bytes, int] = {}
    for reply, count in counts.most_common():
        percent = min(100, 100 * count // sizes[reply.destination])
        used.setdefault(reply.destination, percent - percent % _STEP_PERCENT)
    return used


def delete_ended(netfilter: Netfilter, ended: set[tuple[bytes, bytes]]) -> None:
    """Delete the entries of each pair of a pod and an address that it has lost.

    An entry outlives its rule, so a UDP flow would keep the address for ever, and get no replies.
    """
    entries = _translated(netfilter, {address for _, address in ended})
    conntrack.delete_connections(
        netfilter, (one for one in entries if (one.original.source, one.reply.destination) in ended)
    )


def _translated(netfilter: Netfilter, addresses: set[bytes]) -> Iterator[conntrack.Connection]:
    if addresses:
        mask = _SOURCE_NAT | conntrack.TRANSLATED
        entries = conntrack.connections(netfilter, status=_SOURCE_NAT, mask=mask, hints=addresses)
        yield from (entry for entry in entries if entry.reply.destination in addresses)
