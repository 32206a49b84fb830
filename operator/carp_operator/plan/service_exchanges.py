"""Services that ask for each other's addresses. Each would wait for another forever, so they move together."""

__all__ = ["Move", "find_exchanges"]

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address

from carp_operator.api.service import Service

from .service_sharing import can_share

Address = IPv4Address | IPv6Address


@dataclass(frozen=True, slots=True)
class Move:
    """A Service asks for other addresses, and only Services that have them can be in its way."""

    service: Service
    leaves: frozenset[Address]
    wants: frozenset[Address]


def find_exchanges(moves: Sequence[Move], users: Mapping[Address, Sequence[Service]]) -> list[Move]:
    """The moves that are possible together, but not one after the other. ``moves``: the oldest Service first."""
    obstacles = {move.service.key: _obstacles(move, users) for move in moves}
    # A move with no Service in its way needs no exchange. It happens in the next step, like any other request.
    circle = [move for move in moves if obstacles[move.service.key]]
    while True:
        # A move is part of a circle if all that are in its way leave, and if another move waits for it. Each move that fails this test
        # can break the circle of others, so we repeat it until all pass.
        left = {(move.service.key, address) for move in circle for address in move.leaves}
        awaited = {key for move in circle for key, _ in obstacles[move.service.key]}
        rest = [
            move
            for move in circle
            if obstacles[move.service.key] <= left and move.service.key in awaited
        ]
        if len(rest) == len(circle):
            rest = _without_rivals(circle)
        if len(rest) == len(circle):
            return circle
        circle = rest


def _obstacles(move: Move, users: Mapping[Address, Sequence[Service]]) -> set[tuple[str, Address]]:
    """Each Service that is in its way, with the address that it would have to leave."""
    return {
        (user.key, address)
        for address in move.wants
        for user in users.get(address, ())
        if not can_share(move.service, user)
    }


def _without_rivals(moves: Sequence[Move]) -> list[Move]:
    """Of two Services that want one address and cannot share it, the older one stays."""
    chosen: list[Move] = []
    for move in moves:
        if all(
            move.wants.isdisjoint(other.wants) or can_share(move.service, other.service)
            for other in chosen
        ):
            chosen.append(move)
    return chosen
