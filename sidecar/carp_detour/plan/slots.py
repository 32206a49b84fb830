"""Decides which node serves which clients of a spread address.

The kernel hashes each client to one of ``SLOTS`` slots. Each node bids for each slot with a number
that follows from its name alone, and the highest bid wins (rendezvous hashing). So all members
compute the same table without a word between them, and a node that comes or goes moves only its own
slots.
"""

__all__ = [
    "MAX_HOPS",
    "ExclusionReason",
    "SlotAssignment",
    "SpreadCandidates",
    "assign_slots",
    "owners",
    "spread_candidates",
]

from array import array
from collections import defaultdict
from collections.abc import Iterator, Mapping
from enum import StrEnum
from functools import lru_cache
from typing import NamedTuple

from carp_common.detour_view import (
    PROTOCOLS,
    SLOTS,
    Frontend,
    FrontendKey,
    Rank,
    SkipReason,
    View,
    packed,
)
from carp_detour.plan.snapshot import Verdicts

MAX_HOPS = 100
"""The connection of a slot that has moved may be on any node, and its packets visit one after the
other.
"""
_PRIME = (1 << 61) - 1
_WORD = (1 << 64) - 1


class ExclusionReason(StrEnum):
    """Why a node that could serve has no slots. The values are the words of the status."""

    AVOIDED = "Avoided"
    NO_DETOUR = "NoDetour"
    FILTERED = "Filtered"


class SpreadCandidates(NamedTuple):
    """A spread address, and the nodes that could serve it as far as Kubernetes knows."""

    address: str
    frontends: tuple[FrontendKey, ...] = ()
    nodes: tuple[str, ...] = ()
    has_affinity: bool = False
    problem: str = ""


class SlotAssignment(NamedTuple):
    """Who serves an address."""

    nodes: tuple[str, ...] = ()
    """They own the slots. Without any, the master serves alone."""
    left_out: tuple[tuple[str, ExclusionReason], ...] = ()
    problem: str = ""


def spread_candidates(view: View) -> Iterator[SpreadCandidates]:
    spread = {
        packed(address): (address, one.nodes) for one in view.spread for address in one.addresses
    }
    found: defaultdict[bytes, list[Frontend]] = defaultdict(list)
    for frontend in view.frontends if spread else ():
        if frontend.address in spread:
            found[frontend.address].append(frontend)
    for key, frontends in found.items():
        yield _offer(*spread[key], frontends)


def _offer(address: str, nodes: tuple[str, ...], frontends: list[Frontend]) -> SpreadCandidates:
    """SCTP stays with the master, because the ring could not follow its connections when a slot
    moves.
    """
    frontends = [frontend for frontend in frontends if frontend.protocol != PROTOCOLS["SCTP"]]
    if not frontends:
        return SpreadCandidates(
            address, problem="it has only SCTP ports, and only TCP and UDP can be spread"
        )
    for frontend in frontends:
        if frontend.policy_local and frontend.obstacle is SkipReason.TOO_LARGE:
            return SpreadCandidates(
                address,
                problem=(
                    f"{frontend.service} has too many endpoints to follow; use "
                    "externalTrafficPolicy: Cluster"
                ),
            )
    keys = tuple(frontend.key for frontend in frontends)
    return SpreadCandidates(
        address,
        keys,
        _with_pods(nodes, frontends),
        any(frontend.has_affinity for frontend in frontends),
    )


def _with_pods(nodes: tuple[str, ...], frontends: list[Frontend]) -> tuple[str, ...]:
    """A pod that terminates still serves, so its node gives up its slots in time.

    A port that no pod offers excludes no node.
    """
    if not any(frontend.policy_local for frontend in frontends):
        return nodes
    hosts = [
        {pod.host for pod in frontend.endpoints if pod.rank is not Rank.TERMINATING}
        for frontend in frontends
    ]
    offered = [ready for ready in hosts if ready] or [set()]
    return tuple(sorted(set(nodes).intersection(*offered)))


def assign_slots(
    offer: SpreadCandidates, node: str, addresses: Mapping[str, str], verdicts: Verdicts
) -> SlotAssignment:
    """As ``node`` sees it. ``addresses``: that of each node, in the IP version of the offer."""
    answers = verdicts.answers
    avoided = verdicts.avoided
    if offer.problem:
        return SlotAssignment(problem=offer.problem)
    if node not in addresses:
        return SlotAssignment(
            problem=f"{node} has no InternalIP in the IP version of the address; give the nodes one"
        )
    # Only the nodes of the ring count. The first test spares small clusters the work of the second.
    if (
        len(addresses) > MAX_HOPS
        and len(answers.in_ring.intersection(addresses.values())) > MAX_HOPS
    ):
        return SlotAssignment(
            problem=(
                f"the network has more than {MAX_HOPS + 1} nodes, so open connections would "
                "break when a slot moves"
            )
        )
    serving = []
    left_out = []
    for name in offer.nodes:
        address = addresses.get(name)
        # A host that has answered and is no longer alive need not be avoided: it may ignore pings,
        # or this node may be cut off.
        has_stopped_answering = address in answers.in_ring and name not in verdicts.alive
        if name == node:
            serving.append(name)
        elif name in avoided or has_stopped_answering:
            left_out.append((name, ExclusionReason.AVOIDED))
        elif address not in answers.in_ring:
            left_out.append((name, ExclusionReason.NO_DETOUR))
        elif address in answers.filtered:
            left_out.append((name, ExclusionReason.FILTERED))
        elif address in answers.reached:
            # Until its first trial has ended, a node is in neither list.
            serving.append(name)
    return SlotAssignment(tuple(serving), tuple(left_out))


@lru_cache(1024)
def owners(nodes: tuple[str, ...]) -> bytes:
    """For each slot, the place of its owner in ``nodes``."""
    return bytes(bids.index(max(bids)) for bids in zip(*map(_bids, nodes), strict=True))


@lru_cache(256)
def _bids(node: str) -> "array[int]":
    """The generator SplitMix64.

    Nodes with different versions of kubecarp or Python have to get the same numbers.
    """
    state = int.from_bytes(node.encode()) % _PRIME
    bids = array("Q")
    for _ in range(SLOTS):
        state = bid = state + 0x9E3779B97F4A7C15 & _WORD
        bid = (bid ^ bid >> 30) * 0xBF58476D1CE4E5B9 & _WORD
        bid = (bid ^ bid >> 27) * 0x94D049BB133111EB & _WORD
        bids.append(bid ^ bid >> 31)
    return bids
