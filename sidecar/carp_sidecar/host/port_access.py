"""Limits the probe port, for both UDP and TCP, to the other members of the groups.

A packet passes if it is for an own address of an interface that has a group, and comes from a
subnet of such an interface, from a listed peer, or from a host whose signed packets we have
received. The last rule finds the members of a multicast group that spans several subnets.

A socket filter drops all other packets, so a scanner gets no answer at all, and the host needs no
nftables. A closed port would not do, because backups take that for the death of the sidecar.

In two cases we cannot know the address of a member. A backup in Compatible mode sends no adverts,
and a member that we route to through another interface may connect from its address there. Such an
interface also admits the hosts that are only a few routers away.
"""

import asyncio
import contextlib
import logging
import math
import socket
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from ipaddress import ip_address, ip_network
from typing import NamedTuple
from weakref import WeakSet

from carp_common.kernel.routes import next_hop
from carp_protocol.settings.config import GroupConfig, Mode, PeerMode
from carp_sidecar.kernel.links import Links
from carp_sidecar.kernel.socket_options import Admitted, attach, member_filter
from carp_sidecar.packets.probe import REPLY_PATTERN

_log = logging.getLogger("carp_sidecar.ports")

_MAX_SENDERS = 1024
_ROUTES_S = 30.0
"""How often the routes to the members are looked up again."""


class Placed(NamedTuple):
    """A group that has its interfaces, which are given by their index."""

    config: GroupConfig
    link: int
    advert_link: int


class PortAccess:
    """Keeps the filters of the sockets that were passed to ``protect`` up to date.

    ``groups`` returns the running groups, and ``own_addresses`` the addresses of the host without
    the virtual IPs. ``listening`` has the indices of the interfaces on which the daemon listens.
    """

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        links: Links,
        groups: Callable[[], Iterable[Placed]],
        own_addresses: Callable[[], frozenset[str]],
        listening: Mapping[int, object],
    ) -> None:
        self._loop = loop
        self._links = links
        self._groups = groups
        self._own_addresses = own_addresses
        self._listening = listening
        self._sockets: WeakSet[socket.socket] = WeakSet()
        self._senders: dict[str, int] = {}
        """The sources of signed packets, oldest first, with the interface of their adverts."""
        self._admitted = Admitted()
        self._inputs: tuple[object, ...] = ()
        self._own: frozenset[str] = frozenset()
        self._expires_at = -math.inf
        self._is_scheduled = False

    def protect(self, sock: socket.socket) -> None:
        """Filter the packets of this socket, until it is closed."""
        self._sockets.add(sock)
        self._attach(sock)

    def member_heard(self, source: str, advert_link: int) -> None:
        """Admit the sender of a signed packet."""
        if source in self._senders:
            return
        if len(self._senders) >= _MAX_SENDERS:
            del self._senders[next(iter(self._senders))]
        self._senders[source] = advert_link
        address = ip_address(source)
        if not (address.is_link_local or any(address in one for one in self._admitted.sources)):
            self._expires_at = -math.inf
            self.review_soon()

    def review_soon(self) -> None:
        """Call ``review`` in the next iteration of the event loop, once for all callers."""
        if not self._is_scheduled:
            self._is_scheduled = True
            self._loop.call_soon(self.review)

    def review(self) -> None:
        """Replace the filters if the groups or the addresses of the host have changed."""
        self._is_scheduled = False
        groups = list(self._groups())
        inputs = groups, list(self._listening)
        # The set is a new object after each change of an address, even only of its prefix length.
        own = self._own_addresses()
        if inputs == self._inputs and own is self._own and self._loop.time() < self._expires_at:
            return
        self._inputs = inputs
        self._own = own
        self._expires_at = self._loop.time() + _ROUTES_S
        admitted = self._evaluate(groups)
        if admitted != self._admitted:
            self._admitted = admitted
            for sock in self._sockets:
                if sock.fileno() >= 0:
                    self._attach(sock)

    def _evaluate(self, groups: Sequence[Placed]) -> Admitted:
        used = {index for group in groups for index in (group.link, group.advert_link)}
        entries = [
            entry
            for index in used
            for entry in self._links.host_addresses(index)
            if entry.address in self._own
        ]
        subnets = {ip_network((entry.address, entry.prefix), strict=False) for entry in entries}
        members = {source: index for source, index in self._senders.items() if index in used}
        lists = {(group.config.peers.addresses, group.advert_link) for group in groups}
        members |= {peer.partition("%")[0]: index for peers, index in lists for peer in peers}
        # Each link has the subnet fe80::/64, so the filter admits it by the interface.
        sources = {one for one in subnets if not (one.version == 6 and one.is_link_local)}
        nearby = {group.advert_link for group in groups if _has_silent_backups(group.config)}
        for member, index in members.items():
            address = ip_address(member)
            if address.is_unspecified or any(address in subnet for subnet in subnets):
                continue
            sources.add(ip_network(address))
            with contextlib.suppress(OSError):
                nearby |= {next_hop(address.packed)[0]} - {index}
        return Admitted(
            destinations=frozenset(ip_address(entry.address) for entry in entries),
            sources=frozenset(sources),
            links=frozenset(self._with_vrfs({*used, *self._listening})),
            nearby_links=frozenset(self._with_vrfs(nearby)),
        )

    def _with_vrfs(self, indices: Collection[int]) -> Iterator[int]:
        """Also yield the VRF of each interface, on which a socket sees its packets arrive."""
        for link in filter(None, map(self._links.get, indices)):
            yield from filter(None, (link.index, link.vrf))

    def _attach(self, sock: socket.socket) -> None:
        # The replies to our own search for members cause no answer, and may come from anywhere.
        exempt = REPLY_PATTERN if sock.type == socket.SOCK_DGRAM else None
        try:
            attach(sock, member_filter(self._admitted, exempt))
        except OSError as error:
            _log.warning(
                "the probe port cannot be limited to the current members (%s); "
                "raise the sysctl net.core.optmem_max, and restart the sidecar",
                error.strerror,
            )


def _has_silent_backups(config: GroupConfig) -> bool:
    return config.authentication.mode is Mode.COMPATIBLE and config.peers.mode is PeerMode.MULTICAST
