"""Looks up the routes of egress traffic, and sends the egress probes. Both can raise OSError."""

import contextlib
import socket
from collections.abc import Collection, Container, Iterable
from functools import cache, lru_cache
from ipaddress import ip_address, ip_network

from carp_common.documents.detour_view import Subnet
from carp_common.family import Family
from carp_common.kernel.priorities import TICKLE_PRIORITY, TRACKED_PRIORITY
from carp_common.kernel.routes import next_hop
from carp_detour.egress import probes
from carp_detour.egress.plan import Translation
from carp_detour.egress.probes import Answer, Way
from carp_detour.kernel.uplink import find_uplink, local_addresses
from carp_detour.liveness.probe_rules import FOREIGN

_MAX_WITNESSES = 3
_NO_ROUTE = 0, b""


class Network:
    """A snapshot of this node's addresses and routes, in the family of its InternalIP ``own``."""

    def __init__(self, family: Family, own: bytes, subnets: tuple[Subnet, ...]) -> None:
        self._family = family
        self._own = own
        self._subnets = subnets
        self._addresses = local_addresses()
        self._route = cache(_route)
        self.held = frozenset(address for _, address in self._addresses)
        self._uplink = find_uplink(own, self._addresses)
        self.is_strict = self._uplink.is_strict

    def devices(self, address: bytes) -> frozenset[int]:
        """Return the indexes of the interfaces that are in the network of a virtual IP.

        If the node has no address there, we take those of the InternalIP and of the default route.
        """
        if beside := self._subnets_containing(address):
            return self._devices_with({subnet.address for subnet in beside})
        default, _ = self._route(FOREIGN[self._family])
        return self._devices_with({self._own}) | ({default} if default else set())

    def leaves(self, destination: bytes, address: bytes, nodes: Container[bytes]) -> bool:
        """Return whether a route leaves the cluster through the network of a virtual IP."""
        device, neighbor = self._route(destination)
        return self._is_in_network(device, address) and neighbor not in nodes

    def misrouted(self, translation: Translation, nodes: Container[bytes] = ()) -> str:
        """Return an egress destination whose route avoids the virtual IP's network, or "".

        A route through another node counts too. The rules would not translate connections to such a
        destination.
        """
        for destination in translation.destinations:
            host = _host_in(destination)
            device, neighbor = self._route(host, min(translation.pods))
            if not device or host in self.held or host in nodes:
                continue
            if neighbor in nodes or not self._is_in_network(device, translation.address):
                return destination
        return ""

    def exits(
        self, destinations: Iterable[str], pod: bytes, nodes: Container[bytes]
    ) -> frozenset[int]:
        """Return the devices through which a pod's routes to these networks leave the cluster."""
        routes = (self._route(_host_in(destination), pod) for destination in destinations)
        return frozenset(device for device, neighbor in routes if device and neighbor not in nodes)

    def refuses_replies(self, address: bytes) -> bool:
        """Return whether ``rp_filter`` would drop the replies that the master passes to this node.

        They arrive at the InternalIP, but the route to their source uses the network of the
        address. The probes do not show that, because they return from another source.
        """
        if address in self.held or not self.is_strict:
            return False
        return self.devices(address).isdisjoint(self._uplink.indexes)

    def way(self, translation: Translation, peers: Iterable[bytes]) -> Way:
        """Choose the nodes or the router to probe, to test whether replies reach this node.

        ``peers`` are the other nodes whose detours answer.
        """
        address = translation.address
        beside = self._subnets_containing(address)
        if address in self.held:
            if not beside:
                return self._by_router(translation)
            on_link = [peer for peer in peers if any(subnet.has(peer) for subnet in beside)]
            witnesses = tuple(sorted(on_link)[:_MAX_WITNESSES])
            return (
                self._by_router(translation)._replace(witnesses=witnesses) if witnesses else Way()
            )
        device, neighbor = self._route(address)
        is_on_link = bool(beside) or (neighbor == address and device in self.devices(address))
        routed = Way() if is_on_link else self._by_router(translation)
        return routed if routed.router else Way((address,))

    def send_probes(
        self, address: bytes, port: int, way: Way, answers: Collection[Answer], other_port: int = 0
    ) -> None:
        """Send the probes that test one block of source ports at the virtual IP ``address``.

        ``port`` and ``other_port`` both lie in the block. ``answers`` are the kinds of probe that
        have returned lately.
        """
        kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
        with socket.socket(self._family.af, kind, socket.IPPROTO_RAW) as sender:

            def send(packet: bytes, neighbor: bytes, priority: bytes, device: int = 0) -> None:
                sender.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, priority)
                scope = (0, device) if self._family is Family.IPV6 else ()
                with contextlib.suppress(OSError):  # It then counts as lost.
                    sender.sendto(packet, (str(ip_address(neighbor)), 0, *scope))

            for witness in way.witnesses:
                openers = probes.for_witness(address, other_port or port, port)
                for answer in (Answer.TCP, Answer.UDP):
                    send(openers[answer], witness, TRACKED_PRIORITY)
                for answer, packet in probes.for_witness(address, port, other_port).items():
                    is_tracked = answer is not Answer.ICMP
                    send(packet, witness, TRACKED_PRIORITY if is_tracked else TICKLE_PRIORITY)
            if way.router and Answer.ICMP not in answers:
                packet = probes.for_router(address, port, way.router)
                send(packet, way.router, TICKLE_PRIORITY, way.router_device)

    def _by_router(self, translation: Translation) -> Way:
        """Return the router that gets the translated packets as a probe target, if there is one."""
        address = translation.address
        for host in (*map(_host_in, translation.destinations), FOREIGN[self._family], address):
            device, neighbor = self._route(host, min(translation.pods))
            if neighbor != host and self._is_in_network(device, address):
                return Way(router=neighbor, router_device=device)
        return Way()

    def _subnets_containing(self, address: bytes) -> list[Subnet]:
        return [subnet for subnet in self._subnets if subnet.has(address)]

    def _devices_with(self, addresses: Container[bytes]) -> frozenset[int]:
        return frozenset(index for index, local in self._addresses if local in addresses)

    def _is_in_network(self, device: int, address: bytes) -> bool:
        return device in self.devices(address) or (device, address) in self._addresses


def _route(destination: bytes, pod: bytes = b"") -> tuple[int, bytes]:
    """Return the device and the neighbor that get a packet, or ``_NO_ROUTE``.

    Routing rules can give pods other routes than the node has. A pod that has no interface at the
    moment gets the answer for the node.
    """
    try:
        return next_hop(destination, pod)
    except OSError:
        return _route(destination) if pod else _NO_ROUTE


@lru_cache(1024)
def _host_in(text: str) -> bytes:
    """Return a representative address in a network, with which to look up the network's route."""
    network = ip_network(text)
    middle = network[network.num_addresses // 2].packed
    return middle if network.prefixlen else FOREIGN[Family.of(middle)]
