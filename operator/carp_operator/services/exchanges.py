"""Finds Services that request each other's addresses.

Each of them would wait forever for another one to release its address, so they have to move in a
single step.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address

from carp_operator.api.service import Service
from carp_operator.services.sharing import why_not_allowed

Address = IPv4Address | IPv6Address


@dataclass(frozen=True, slots=True)
class Move:
    """One Service's request for new addresses, which nothing but other Services can block."""

    service: Service
    leaves: frozenset[Address]
    """The addresses that the Service would release."""
    wants: frozenset[Address]
    """The addresses that the Service requests."""


def find_exchanges(moves: Sequence[Move], users: Mapping[Address, Sequence[Service]]) -> list[Move]:
    """Return the moves that are possible together, but not one after the other.

    ``moves`` is sorted with the oldest Service first. ``users`` lists the Services that use each
    address.
    """
    blockers = {move.service.key: _blockers(move, users) for move in moves}
    # A move that nothing blocks needs no exchange. It is handled later, like any other request.
    cycle = [move for move in moves if blockers[move.service.key]]
    while True:
        # A move is part of a cycle if all Services that block it move away, and if another move
        # waits for it. Dropping a move that fails this test can break the cycle of others, so we
        # repeat the test until all moves pass.
        released = {(move.service.key, address) for move in cycle for address in move.leaves}
        awaited = {key for move in cycle for key, _ in blockers[move.service.key]}
        remaining = [
            move
            for move in cycle
            if blockers[move.service.key] <= released and move.service.key in awaited
        ]
        if len(remaining) == len(cycle):
            remaining = _without_competing_moves(cycle)
        if len(remaining) == len(cycle):
            return cycle
        cycle = remaining


def _blockers(move: Move, users: Mapping[Address, Sequence[Service]]) -> set[tuple[str, Address]]:
    """Return each Service that blocks the move, with the address that it would have to release."""
    return {
        (other.key, address)
        for address in move.wants
        for other in users.get(address, ())
        if why_not_allowed(move.service, other)
    }


def _without_competing_moves(moves: Sequence[Move]) -> list[Move]:
    """If two Services request one address and cannot share it, keep only the older one's move."""
    chosen: list[Move] = []
    for move in moves:
        if all(
            move.wants.isdisjoint(other.wants) or not why_not_allowed(move.service, other.service)
            for other in chosen
        ):
            chosen.append(move)
    return chosen
