"""Finds out whether this node has contact with the network while no other node answers.

Either the other nodes have died, or this node is cut off. A *bystander* distinguishes the cases.
It is the gateway, or another neighbor in the network of the nodes, and gets a neighbor probe.
"""

import contextlib
import math
from collections.abc import Iterator
from ipaddress import ip_address
from itertools import islice

from carp_common.documents.detour_view import View, packed
from carp_common.kernel.routes import next_hop
from carp_detour.kernel.uplink import known_neighbors, local_addresses
from carp_detour.liveness.probe_rules import FOREIGN
from carp_detour.liveness.probes import NeighborProbes

_LIST_S = 3.0
"""How often bystanders are noted in advance. The kernel forgets them when the carrier is lost."""
_LIST_WITH_GATEWAY_S = 30.0
"""The same if a gateway is among them, which is unlikely to leave."""
_ASK_S = 0.3
_CONTACT_S = 0.7
"""How long an answer counts. One probe may be lost."""
_AT_ONCE = 2
"""How many bystanders are asked together. Some switches allow only 15 ARP packets a second."""
_MAX_BYSTANDERS = 16
_MAX_DOUBT_S = 900.0
"""How long silent bystanders count as a fault of this node. Linux gives up a connection by then."""
_MAX_WEAK_DOUBT_S = 60.0
"""The same for one of two nodes without a gateway. Its bystanders may have left long ago."""


class Bystanders:
    """Asks the bystanders in turn, and stays with one that answers. No call blocks."""

    def __init__(self) -> None:
        self._probes = NeighborProbes()
        self._known: dict[str, int] = {}
        """The device of each bystander, by its address. The first ones are asked next."""
        self._last_found: dict[str, int] = {}
        """The bystanders that the kernel had at the last listing while other nodes answered."""
        self.list_at = 0.0
        """When ``step`` has to run again while this node is not alone."""
        self._ask_at = 0.0
        self._contact_until = 0.0
        self._has_gateway = False
        self._alone_since = math.inf
        self.has_asked = False
        """Whether the last step has sent a probe."""

    def step(self, view: View, now: float, *, is_alone: bool) -> bool:
        """Probe if this node ``is_alone``, and return whether it has contact with the network.

        The bystanders are listed while other nodes still answer, because a lost carrier empties the
        kernel's neighbor table. If none of them answers for long, that counts as contact too, so
        that the clients of dead nodes are reset in the end.
        """
        self.has_asked = is_alone and now >= self._ask_at
        if self.has_asked or now >= self.list_at:
            self._list(view, keeps_old=is_alone)
            # A gateway that is only remembered may have left, so look again soon.
            is_lasting = self._has_gateway and self._last_found
            self.list_at = now + (_LIST_WITH_GATEWAY_S if is_lasting else _LIST_S)
        if not is_alone:
            self._probes.close()
            self._alone_since = math.inf
            return True
        self._alone_since = min(self._alone_since, now)
        for address in self._probes.answers_untrusted():
            self._contact_until = now + _CONTACT_S
            if address in self._known:
                self._known = {address: self._known[address]} | self._known
        if self.has_asked:
            self._ask(now)
        return now < self._contact_until or now >= self._alone_since + self._doubt_s(view)

    def _doubt_s(self, view: View) -> float:
        """Return after which time without an answer we assume that the other nodes have died."""
        if len(view.hosts) > 2 or self._has_gateway:
            return _MAX_DOUBT_S
        return _MAX_WEAK_DOUBT_S if self._known else 0.0

    def _ask(self, now: float) -> None:
        self._ask_at = now + _ASK_S
        for address in list(self._known)[: 1 if now < self._contact_until else _AT_ONCE]:
            self._known[address] = self._known.pop(address)
            self._probes.ask_on_link(address, self._known[address])

    def _list(self, view: View, *, keeps_old: bool) -> None:
        # A Node may list any text as its address.
        with contextlib.suppress(OSError, ValueError):
            gateways = _gateways()
            found = dict(islice(_candidates(view, gateways), _MAX_BYSTANDERS))
            if keeps_old:
                self._known = self._known | found
            else:  # The carrier may be gone already, although no node has been missed yet.
                self._known = found or self._last_found
                self._last_found = dict(found)
            self._has_gateway = any(str(ip_address(one)) in self._known for _, one in gateways)


def _gateways() -> list[tuple[int, bytes]]:
    gateways = []
    for remote in FOREIGN.values():
        with contextlib.suppress(OSError):
            gateways.append(next_hop(remote))
    return gateways


def _candidates(view: View, gateways: list[tuple[int, bytes]]) -> Iterator[tuple[str, int]]:
    """Yield the address and the device of each bystander, the gateways first. Raises OSError."""
    addresses = {host.name: host.addresses for host in view.hosts}
    own = set(map(packed, addresses.get(view.node, ())))
    ours = set(view.addresses).union(*addresses.values())
    uplinks = {index for index, address in local_addresses() if address in own}
    subnets = [subnet for subnet in view.subnets if subnet.address in own]
    for neighbor in sorted(known_neighbors(), key=lambda neighbor: neighbor not in gateways):
        index, address = neighbor
        is_near = index in uplinks and any(subnet.has(address) for subnet in subnets)
        if (is_near or neighbor in gateways) and (text := str(ip_address(address))) not in ours:
            yield text, index
