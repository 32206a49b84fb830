"""The order in which nodes pass on a packet whose connection they do not know. Each IP version has its own ring."""

__all__ = ["MOST_HOPS", "Ring", "ring_of"]

from typing import NamedTuple

from carp_detour.plan.verdicts import Verdicts
from carp_detour.plan.view import View, packed, size_of

MOST_HOPS = 100
_MOST_DOUBTFUL = 8
"""Each gets a copy of each packet, which a node that has lost all others could not afford."""


class Ring(NamedTuple):
    """As one node sees it. All addresses are packed."""

    own: bytes
    services: frozenset[bytes]
    hops: int = 0
    """A round has one for each other node, in the ring or not. So it is long enough, even if the nodes disagree about who is."""
    answering: tuple[bytes, ...] = ()
    """The other nodes of the ring that answer now, beginning with the one that follows this node."""
    doubtful: tuple[bytes, ...] = ()
    """The nodes before the first of these. They are silent or filtered, but may live and know a connection."""

    @property
    def neighbor(self) -> bytes | None:
        return self.answering[0] if self.answering else None


def ring_of(view: View, verdicts: Verdicts, size: int) -> Ring | None:
    """For addresses of this size. The order is that of the nodes' addresses, so it is the same on every node and for every master."""
    services = frozenset(packed(address) for address in view.addresses if size_of(address) == size)
    addresses = view.node_addresses(size)
    if not services or view.node not in addresses:
        return None
    own = packed(addresses.pop(view.node))
    # Where our pings prove nothing, Kubernetes decides.
    gone = verdicts.certain | ({host.name for host in view.hosts if not host.ready} - verdicts.alive - verdicts.dead)
    members = {packed(address): node for node, address in addresses.items() if address in verdicts.answers.in_ring and node not in gone}
    following = sorted(members.keys() - {own}, key=lambda address: (address < own, address))
    filtered = set(map(packed, verdicts.answers.filtered))
    answering = tuple(address for address in following if members[address] in verdicts.alive and address not in filtered)
    doubtful = following[: following.index(answering[0])] if answering else following
    return Ring(own, services, min(len(addresses), MOST_HOPS), answering, tuple(doubtful[:_MOST_DOUBTFUL]))
