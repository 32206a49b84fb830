"""Allocates VHIDs and addresses to CarpGroups, and resolves conflicts between groups.

The invariant is that no group gets an address that another group has, or a VHID that another group
has on the same network. A group always keeps the VHID and the addresses that it already runs with.
If several groups newly ask for the same one, the oldest group gets it (by creation time, then by
UID). The result therefore depends only on the objects in the cluster, and two operators reach the
same result.
"""

import zlib
from collections import defaultdict
from collections.abc import Iterable, Mapping, Sequence
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field

from carp_operator.api.group import CarpGroup
from carp_operator.api.reasons import Reason
from carp_operator.groups.world import Refusal, World


@dataclass(frozen=True, slots=True)
class CurrentAllocation:
    """The VHID, addresses and networks that a group already uses."""

    vhid: int | None = None
    """The group's VHID, which stays reserved even while no node can run the group."""
    addresses: frozenset[str] = frozenset()
    networks: frozenset[str] = frozenset()
    """The networks on which the group runs. Empty if it runs nowhere."""


@dataclass(frozen=True, slots=True)
class AllocationRequest:
    """The request of one group for a VHID and its addresses."""

    group: CarpGroup
    networks: frozenset[str]
    """The networks on which the group needs its VHID."""
    running: CurrentAllocation = CurrentAllocation()


@dataclass(frozen=True, slots=True)
class VhidCandidates:
    """The VHIDs from which the operator chooses for a group whose spec sets no VHID."""

    order: Sequence[int]
    """All VHIDs of the configured range, in the order in which they are tried."""
    in_use: Mapping[str, AbstractSet[int]] = field(default_factory=dict)
    """For each network, the VHIDs that foreign routers or other clusters advertise there."""


def vhid_candidates(world: World) -> VhidCandidates:
    """Return the VHIDs to choose from, in an order that makes collisions unlikely.

    Routers are usually numbered upwards from 1, so the operator counts downwards from a starting
    point in the upper half of its range. That point is derived from the UIDs of the Nodes. Two
    clusters on one network therefore most likely differ, even if neither has sent an advert yet.
    """
    in_use: defaultdict[str, set[int]] = defaultdict(set)
    for carp_node in world.carp_nodes.values():
        for interface in carp_node.interfaces:
            for network in interface.networks or [f"interface {interface.name}"]:
                in_use[network] |= interface.vhids_in_use
    upwards = range(world.first_vhid, world.last_vhid + 1)
    uid = min((node.uid for node in world.nodes.values()), default="")
    # `kubectl carp render` has no cluster, and must choose the same VHIDs in every release.
    if not uid:
        return VhidCandidates(upwards, in_use)
    downwards = upwards[::-1]
    start = zlib.crc32(uid.encode()) % ((len(downwards) + 1) // 2)
    return VhidCandidates([*downwards[start:], *downwards[:start]], in_use)


def allocate(
    claims: Iterable[AllocationRequest],
    node_addresses: Mapping[str, str],
    supply: VhidCandidates,
    refused: Mapping[str, Refusal],
    gateways: Mapping[str, str],
) -> dict[str, int | Refusal]:
    """Return the VHID of each group by name, or the reason why the group is refused.

    ``node_addresses`` maps the nodes' own addresses to their names. ``supply`` lists the VHIDs to
    choose from. ``refused`` contains the groups that are already refused for another reason. They
    get nothing new, but keep the VHID and the addresses that they already use. ``gateways`` maps
    each default gateway to a node that uses it.
    """
    ordered = sorted(
        claims, key=lambda claim: (claim.group.created, claim.group.uid, claim.group.name)
    )
    addresses = _running_addresses(ordered)
    groups = {claim.group.name: claim.group for claim in ordered}
    vhids = _VhidTable(ordered)
    result: dict[str, int | Refusal] = {}
    for claim in ordered:
        group = claim.group
        conflict = _address_refusal(claim, addresses, node_addresses, groups)
        conflict = conflict or _gateway_refusal(claim, gateways)
        if group.name in refused:
            outcome: int | Refusal = refused[group.name]
        elif group.is_ours:
            # A group that the operator generated for Services reserves its VHID even if another
            # group has its address. An address conflict then means that the group will run as soon
            # as that address is released.
            vhid = vhids.take(claim, supply)
            outcome = vhid if isinstance(vhid, Refusal) else conflict or vhid
        else:
            outcome = conflict or vhids.take(claim, supply)
        if not isinstance(outcome, Refusal):
            addresses.update(dict.fromkeys(group.address_texts, group.name))
        result[group.name] = outcome
    return result


def _running_addresses(ordered: Sequence[AllocationRequest]) -> dict[str, str]:
    """Map each address in use to its group. If two groups list an address, the older group wins."""
    running: dict[str, str] = {}
    for claim in ordered:
        for address in claim.running.addresses:
            running.setdefault(address, claim.group.name)
    for claim in ordered:
        # A user's group must not take the address of a Service while that address moves between two
        # generated groups.
        if claim.group.is_ours:
            for address in claim.group.address_texts:
                running.setdefault(address, claim.group.name)
    return running


def _address_refusal(
    claim: AllocationRequest,
    addresses: Mapping[str, str],
    node_addresses: Mapping[str, str],
    groups: Mapping[str, CarpGroup],
) -> Refusal | None:
    """Refuse the group if one of its addresses belongs to another group or to a node."""
    group = claim.group
    for address in sorted(group.address_texts):
        owner = addresses.get(address, group.name)
        if owner != group.name:
            return Refusal(
                Reason.ADDRESS_CONFLICT, _describe_conflict(address, group, groups[owner])
            )
        # Cloud controllers list the virtual addresses of a master among the addresses of its Node,
        # so only new addresses are checked. Services never get a node's address anyway.
        is_new = address not in claim.running.addresses and not group.is_ours
        if is_new and (node := node_addresses.get(address)) is not None:
            return Refusal(
                Reason.NODE_ADDRESS,
                f"{address} is the own address of node {node}; a virtual address must be one that "
                "no host has",
            )
    return None


def _gateway_refusal(claim: AllocationRequest, gateways: Mapping[str, str]) -> Refusal | None:
    """Refuse a group that would take the address of the nodes' router.

    A CARP router can share its address with the group. That needs its VHID and its key, and a user
    who has written both has not mistyped an address.
    """
    group = claim.group
    if group.is_ours or (group.vhid and group.secret):
        return None
    address = min((group.address_texts - claim.running.addresses) & gateways.keys(), default=None)
    if address is None:
        return None
    return Refusal(
        Reason.NODE_ADDRESS,
        f"{address} is the default gateway of node {gateways[address]}; choose an address that no "
        "host has. To share it with a CARP router, set vhid and authentication.secretRef",
    )


def _describe_conflict(address: str, group: CarpGroup, owner: CarpGroup) -> str:
    """Return why ``group`` cannot have an address of ``owner``, and what to do."""
    fault = f"{address} belongs to CarpGroup {owner.name}"
    if group.is_ours:
        return f"{fault}; it moves here when that group has released it"
    if owner.made is None or not owner.is_ours:
        return f"{fault}; remove it from one of the two"
    # The operator would undo an edit of a group that it has generated.
    service = owner.services[0] if len(owner.services) == 1 else "SERVICE"
    return (
        f"{fault}, which serves it for a Service; choose another address, or remove it from "
        f"CarpPool {owner.made.pool}, and run `kubectl carp reassign {service}`"
    )


class _VhidTable:
    """Records which group has which VHID on each network.

    It starts with the VHIDs of running groups, followed by those of groups that ran earlier.
    """

    def __init__(self, ordered: Iterable[AllocationRequest]) -> None:
        self._taken: defaultdict[str, dict[int, str]] = defaultdict(dict)
        for claim in sorted(ordered, key=lambda claim: not claim.running.networks):
            if claim.running.vhid is None:
                continue
            for network in claim.running.networks or claim.networks:
                self._taken[network].setdefault(claim.running.vhid, claim.group.name)

    def take(self, claim: AllocationRequest, candidates: VhidCandidates) -> int | Refusal:
        """Reserve a VHID for a group on its networks, or return why the group cannot have one.

        The VHID is the one in the spec, or else the group's current one, or else the first free
        one.
        """
        requested = claim.group.vhid
        current = claim.running.vhid
        if requested and current and requested != current:
            message = (
                f"the group runs with VHID {current}, which cannot change to {requested}; delete "
                "the group and create it again"
            )
            return Refusal(Reason.VHID_CHANGED, message)
        vhid = requested or current
        other_group = self._conflicting_group(claim, vhid) if vhid else None
        is_only_reserved = not requested and not claim.running.networks
        if other_group and is_only_reserved:
            # The group runs nowhere, so a different VHID disturbs no client.
            vhid = None
            other_group = None
        if vhid is None:
            vhid = self._first_free(claim, candidates)
        if vhid is None:
            message = (
                f"every VHID from {min(candidates.order)} to {max(candidates.order)} is taken on "
                f"{', '.join(sorted(claim.networks))}; put further addresses into an existing "
                "group (it holds 32), or use another network"
            )
            return Refusal(Reason.VHIDS_EXHAUSTED, message)
        if other_group:
            shared = [
                network
                for network in sorted(claim.networks)
                if self._taken[network].get(vhid) == other_group
            ]
            conflict = f"VHID {vhid} belongs to CarpGroup {other_group} on {', '.join(shared)}"
            if current:
                remedy = "delete one of the two groups and create it again"
            else:
                remedy = "create it again without vhid to get a free one"
            return Refusal(Reason.VHID_CONFLICT, f"{conflict}; {remedy}")
        for network in claim.networks:
            self._taken[network][vhid] = claim.group.name
        return vhid

    def _first_free(self, claim: AllocationRequest, candidates: VhidCandidates) -> int | None:
        """Return a VHID that no other group and no foreign router uses on the claim's networks."""
        in_use = {vhid for network in claim.networks for vhid in candidates.in_use.get(network, ())}
        for vhid in candidates.order:
            if vhid not in in_use and not self._conflicting_group(claim, vhid):
                return vhid
        return None

    def _conflicting_group(self, claim: AllocationRequest, vhid: int) -> str | None:
        """Return the name of another group that has this VHID on one of the claim's networks."""
        groups = {self._taken[network].get(vhid) for network in claim.networks}
        groups.discard(claim.group.name)
        return min(filter(None, groups), default=None)
