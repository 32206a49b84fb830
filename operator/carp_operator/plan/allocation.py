"""Who gets which VHID and which addresses, when several groups want the same.

What runs goes on running: a group keeps the VHID and the addresses it runs with against everybody. What is new goes to the older
object (creation time, then uid). So the outcome depends on nothing but the objects, and two operators come to the same.
"""

__all__ = ["Claim", "CurrentAllocation", "VhidCandidates", "allocate", "vhid_candidates"]

import zlib
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field

from carp_operator.api.group import CarpGroup
from carp_operator.api.reasons import Reason

from .world import Refusal, World


@dataclass(frozen=True, slots=True)
class CurrentAllocation:
    """What a group has already."""

    vhid: int | None = None
    """It stays reserved while no node can run the group."""
    addresses: frozenset[str] = frozenset()
    networks: frozenset[str] = frozenset()
    """Where it runs; empty if it runs nowhere."""


@dataclass(frozen=True, slots=True)
class Claim:
    """What one group wants, and where."""

    group: CarpGroup
    networks: frozenset[str]
    running: CurrentAllocation = CurrentAllocation()


@dataclass(frozen=True, slots=True)
class VhidCandidates:
    """The VHIDs for groups that name none."""

    order: Sequence[int]
    in_use: Mapping[str, AbstractSet[int]] = field(default_factory=dict)
    """By network: those that nodes receive adverts for, such as from a router or another cluster."""


def vhid_candidates(world: World) -> VhidCandidates:
    """Routers count up from 1, so the operator counts down, from a number in the upper half of its range.

    That number follows from the uids of the Nodes. So two clusters most likely differ even if neither has advertised yet.
    """
    in_use: defaultdict[str, set[int]] = defaultdict(set)
    for carp_node in world.carp_nodes.values():
        for interface in carp_node.interfaces:
            for network in interface.networks or [f"interface {interface.name}"]:
                in_use[network] |= interface.vhids_in_use
    upwards = range(world.first_vhid, world.last_vhid + 1)
    uid = min((node.uid for node in world.nodes.values()), default="")
    if (
        not uid
    ):  # `kubectl carp render` has no cluster, and has to give the same numbers in every release.
        return VhidCandidates(upwards, in_use)
    downwards = upwards[::-1]
    start = zlib.crc32(uid.encode()) % ((len(downwards) + 1) // 2)
    return VhidCandidates([*downwards[start:], *downwards[:start]], in_use)


def allocate(
    claims: Iterable[Claim],
    node_addresses: Mapping[str, str],
    supply: VhidCandidates,
    refused: Mapping[str, Refusal],
) -> dict[str, int | Refusal]:
    """The VHID of each group, or why it gets none.

    ``node_addresses``: nodes by their own addresses. ``refused``: groups that get nothing for another reason; what they run with
    stays theirs.
    """
    ordered = sorted(
        claims, key=lambda claim: (claim.group.created, claim.group.uid, claim.group.name)
    )
    addresses = _running_addresses(ordered)
    vhids = _Vhids(ordered)
    result: dict[str, int | Refusal] = {}
    for claim in ordered:
        group = claim.group
        conflict = _address_refusal(claim, addresses, node_addresses)
        if group.name in refused:
            outcome: int | Refusal = refused[group.name]
        elif group.is_ours:
            # It reserves its VHID first. So a conflict means that it will run as soon as the former group releases the address.
            vhid = vhids.take(claim, supply)
            outcome = vhid if isinstance(vhid, Refusal) else conflict or vhid
        else:
            outcome = conflict or vhids.take(claim, supply)
        if not isinstance(outcome, Refusal):
            addresses.update(dict.fromkeys(group.address_texts, group.name))
        result[group.name] = outcome
    return result


def _running_addresses(ordered: Sequence[Claim]) -> dict[str, str]:
    """Groups by the addresses they run with; the oldest first, should two say the same."""
    running: dict[str, str] = {}
    for claim in ordered:
        for address in claim.running.addresses:
            running.setdefault(address, claim.group.name)
    for claim in ordered:
        if (
            claim.group.is_ours
        ):  # No user's group takes the address of a Service while it is between two groups.
            for address in claim.group.address_texts:
                running.setdefault(address, claim.group.name)
    return running


def _address_refusal(
    claim: Claim, addresses: Mapping[str, str], node_addresses: Mapping[str, str]
) -> Refusal | None:
    group = claim.group
    for address in sorted(group.address_texts):
        holder = addresses.get(address)
        if holder not in (None, group.name):
            remedy = (
                "it moves here when that group has released it"
                if group.is_ours
                else "remove it from one of the two"
            )
            return Refusal(
                Reason.ADDRESS_CONFLICT, f"{address} belongs to CarpGroup {holder}; {remedy}"
            )
        # Cloud controllers list the virtual addresses of a master among those of its Node. Services never get a node's own.
        is_new = address not in claim.running.addresses and not group.is_ours
        if is_new and (node := node_addresses.get(address)) is not None:
            return Refusal(
                Reason.NODE_ADDRESS,
                f"{address} is the own address of node {node}; a virtual address must be one that no host has",
            )
    return None


class _Vhids:
    """Which VHIDs are taken on which network: from the start those that run, then those that ran."""

    def __init__(self, ordered: Iterable[Claim]) -> None:
        self._taken: defaultdict[str, dict[int, str]] = defaultdict(dict)
        had = [(claim, claim.running.vhid) for claim in ordered if claim.running.vhid is not None]
        for claim, vhid in sorted(had, key=lambda item: not item[0].running.networks):
            for network in claim.running.networks or claim.networks:
                self._taken[network].setdefault(vhid, claim.group.name)

    def take(self, claim: Claim, supply: VhidCandidates) -> int | Refusal:
        """Take the VHID that the group names, else the one that it had, else the first free one. Or say why it gets none."""
        given = claim.group.vhid
        had = claim.running.vhid
        if given and had and given != had:
            message = f"the group runs with VHID {had}, which cannot change to {given}; delete the group and create it again"
            return Refusal(Reason.VHID_CHANGED, message)
        wanted = given or had
        holder = self._other_holder(claim, wanted) if wanted else None
        is_only_reserved = not given and not claim.running.networks
        if holder and is_only_reserved:
            wanted = holder = None  # The group runs nowhere, so another VHID disturbs no client.
        if wanted is None:
            wanted = self._first_free(claim, supply)
        if wanted is None:
            message = (
                f"every VHID from {min(supply.order)} to {max(supply.order)} is taken on {', '.join(sorted(claim.networks))}; "
                "put further addresses into an existing group (it holds 32), or use another network"
            )
            return Refusal(Reason.VHIDS_EXHAUSTED, message)
        if holder:
            shared = ", ".join(
                sorted(
                    network
                    for network in claim.networks
                    if self._taken[network].get(wanted) == holder
                )
            )
            cure = (
                "delete one of the two groups and create it again"
                if had
                else "create it again without vhid to get a free one"
            )
            return Refusal(
                Reason.VHID_CONFLICT,
                f"VHID {wanted} belongs to CarpGroup {holder} on {shared}; {cure}",
            )
        for network in claim.networks:
            self._taken[network][wanted] = claim.group.name
        return wanted

    def _first_free(self, claim: Claim, supply: VhidCandidates) -> int | None:
        """One that no other group has on the networks of the claim, and that no router or other cluster advertises there."""
        in_use = {vhid for network in claim.networks for vhid in supply.in_use.get(network, ())}
        return next(
            (
                vhid
                for vhid in supply.order
                if vhid not in in_use and not self._other_holder(claim, vhid)
            ),
            None,
        )

    def _other_holder(self, claim: Claim, vhid: int) -> str | None:
        """Another group that has it on a network of the claim."""
        holders = {self._taken[network].get(vhid) for network in claim.networks} - {
            None,
            claim.group.name,
        }
        return min(filter(None, holders), default=None)
