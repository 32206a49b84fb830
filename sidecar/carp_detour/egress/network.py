"""Finds the way from this node to the outside, and sends the probes. Both can raise OSError."""

__all__ = ["Network"]

import contextlib
import socket
import struct
from collections.abc import Container, Iterable
from functools import lru_cache
from ipaddress import ip_address, ip_network

from carp_common.detour_view import Subnet, packed
from carp_common.kernel.ip_rules import VERSIONS
from carp_common.kernel.priorities import TICKLE_PRIORITY
from carp_detour.egress.plan import Translation
from carp_detour.kernel.uplink import find_uplink, local_addresses, next_hop
from carp_detour.liveness.probe_rules import FOREIGN
from carp_protocol.packet import checksum

_FAMILIES = {4: socket.AF_INET, 16: socket.AF_INET6}
_DISCARD_PORT = 9
_ECHO = struct.Struct("!BxHH2x")  # type, checksum, ID
_IPV4 = struct.Struct("!B7xBB2x4s4s")  # The kernel fills in the length and the checksum.
_IPV6 = struct.Struct("!B3xHBB16s16s")
_ROUTED_TTL = 8


class Network:
    """The current addresses and routes of this node, in the family of its InternalIP ``own``."""

    def __init__(self, size: int, own: bytes, subnets: tuple[Subnet, ...]) -> None:
        self._size = size
        self._own = own
        self._subnets = subnets
        self._addresses = local_addresses()
        self._sources: dict[str, bytes] = {}
        self.held = frozenset(address for _, address in self._addresses)
        self.is_strict = find_uplink(own, self._addresses).is_strict

    def devices(self, address: bytes) -> frozenset[int]:
        """Return the devices in the network of a virtual IP.

        If the node has no address there, we take those of the InternalIP and of the default route.
        """
        own = self._own_beside(address) or {self._own, self._source_for("::/0")}
        return frozenset(index for index, local in self._addresses if local in own)

    def leaves(self, destination: bytes, address: bytes, nodes: Container[bytes]) -> bool:
        """Return whether a route leaves the cluster through the network of a virtual IP."""
        try:
            device, neighbor = next_hop(destination)
        except OSError:
            return False
        is_in_network = device in self.devices(address) or (device, address) in self._addresses
        return is_in_network and neighbor not in nodes

    def misrouted(self, translation: Translation) -> str:
        """Return a destination whose route avoids the network of the address, if there is one."""
        devices = self.devices(translation.address)
        right = {local for index, local in self._addresses if index in devices}
        wrong = {subnet.address for subnet in self._subnets} - right
        return next((one for one in translation.destinations if self._source_for(one) in wrong), "")

    def send_probes(self, translations: Iterable[Translation]) -> None:
        """Send one probe to the master of each address."""
        kind = socket.SOCK_RAW | socket.SOCK_NONBLOCK
        with socket.socket(_FAMILIES[self._size], kind, socket.IPPROTO_RAW) as sender:
            sender.setsockopt(socket.SOL_SOCKET, socket.SO_PRIORITY, TICKLE_PRIORITY)
            for _, _, address, ports in translations:
                probe = _probe(address, ports.first, is_on_link=bool(self._own_beside(address)))
                with contextlib.suppress(OSError):  # It then counts as lost.
                    sender.sendto(probe, (str(ip_address(address)), 0))

    def _own_beside(self, address: bytes) -> set[bytes]:
        return {subnet.address for subnet in self._subnets if subnet.has(address)}

    def _source_for(self, destination: str) -> bytes:
        """Return the address from which this node would reach a network. Nothing is sent."""
        if destination not in self._sources:
            network = ip_network(destination)
            host = network[network.num_addresses // 2] if network.prefixlen else FOREIGN[self._size]
            with socket.socket(_FAMILIES[self._size], socket.SOCK_DGRAM) as lookup:
                has_route = not lookup.connect_ex((str(ip_address(host)), _DISCARD_PORT))
                self._sources[destination] = packed(lookup.getsockname()[0]) if has_route else b""
        return self._sources[destination]


@lru_cache(1024)
def _probe(address: bytes, port: int, *, is_on_link: bool) -> bytes:
    """Return the IP packet of a probe (``rules.py``).

    On the link, its TTL of 1 keeps a master without our rules from routing it on. A router would
    not take it to the master, so there we send the reply into which the master would turn it.
    """
    version = VERSIONS[len(address)]
    foreign = FOREIGN[len(address)]
    ends = (address, foreign) if is_on_link else (foreign, address)
    ttl = 1 if is_on_link else _ROUTED_TTL
    if len(address) == 4:
        header = _IPV4.pack(0x45, ttl, version.icmp, *ends)
        pseudo_header = b""
    else:
        header = _IPV6.pack(0x60, _ECHO.size, version.icmp, ttl, *ends)
        pseudo_header = b"".join(ends) + struct.pack("!HH", _ECHO.size, version.icmp)
    echo_checksum = checksum(pseudo_header + _ECHO.pack(version.echo_reply, 0, port))
    return header + _ECHO.pack(version.echo_reply, echo_checksum, port)
