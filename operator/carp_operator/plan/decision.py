"""What one group should run: on which nodes, with which ranks and keys. Or, when its newest version is refused, what goes on running."""

__all__ = ["Decision", "decide", "keep_running_version"]

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any

from carp_operator.api.group import CarpGroup
from carp_operator.api.reasons import Reason
from carp_protocol.config import Mode

from .continuity import choose_members, substitute_members
from .entries import (
    Entry,
    demotion_of,
    entries_for,
    has_valid_version,
    refresh_entry,
    with_addresses,
    with_members,
)
from .keys import next_ring, source_key
from .membership import Membership
from .networks import find_interface, placement_of_entry
from .ranks import RankBalancer, rank_members
from .world import KeyRing, Member, Refusal, World


@dataclass(frozen=True, slots=True)
class Decision:
    """What was decided for one group."""

    refusal: Refusal | None
    members: Mapping[str, Member]
    """Best rank first."""
    entries: Mapping[str, Entry]
    """What each member's CarpNode should hold; empty: nothing runs."""
    ring: KeyRing | None
    """The key ring to have; None: none is needed."""
    stored: Mapping[str, int] = field(default_factory=dict)
    """The ranks that stood in the CarpNodes when this was decided."""

    @property
    def rotating(self) -> bool:
        return self.ring is not None and len(self.ring.keys) > 1


def decide(
    world: World,
    group: CarpGroup,
    vhid: int,
    membership: Membership,
    before: Decision | None,
    make_key: Callable[[Mode], bytes],
    balance: RankBalancer | None,
    leader: Decision | None = None,
) -> Decision:
    """For a group that is accepted. ``before``: what was decided last, to restore what a person has changed or deleted.

    ``leader``: the decision for the group whose ranks this one has to have, because both are in one sync group.
    """
    held = world.entries(group)
    stored = {node: entry["advskew"] for node, entry in held.items() if "advskew" in entry}
    known = _known_ranks(stored, held, before)
    priorities = group.priorities
    if leader:
        # The advskew of a node with a priority is 255 minus that priority, so this gives each node the rank that it has there.
        priorities = {node: 255 - member.advskew for node, member in leader.members.items()}
    # A node with a priority gets a place even if the group limits its members. Not so with priority 0, which never becomes master.
    named = [node for node, priority in priorities.items() if priority]
    chosen = choose_members(
        world, group, membership.nodes, [*known, *named], balance or RankBalancer()
    )
    ranks = rank_members(
        group.name, chosen, priorities, before=known, waiting=membership.waiting, balance=balance
    )
    members = {
        node: Member(
            node=node,
            advskew=advskew,
            demotion=demotion_of(group, world.nodes.get(node)),
            interface=membership.nodes[node],
        )
        for node, advskew in ranks.items()
    }
    last_ring = before.ring if before else None
    ring = world.rings.get(group.name, last_ring)
    # A rotation takes its next step only when all members run the present ring. So the entries are made with that one first.
    entries = (
        entries_for(group, vhid, members, ring, world.nodes, held, world.node_ports) if ring else {}
    )
    # This is the key of the user's Secret, or None if we make the key. A Refusal would have kept the group from being accepted.
    source = source_key(group, world.secrets)
    changed_ring = next_ring(
        group,
        ring,
        source if isinstance(source, bytes) else None,
        known=_known_keys(world, group.name),
        settled=_settled(world, group.name, entries),
        make=lambda: make_key(group.mode),
    )
    if changed_ring is not None:
        ring = changed_ring
        entries = entries_for(group, vhid, members, ring, world.nodes, held, world.node_ports)
    return Decision(None, members, entries, ring, stored)


def _known_ranks(
    stored: Mapping[str, int], held: Mapping[str, Mapping[str, Any]], before: Decision | None
) -> dict[str, int]:
    """The ranks that the group has. Those that another operator has written count, and those that a person has are undone."""
    if before is None:
        return dict(stored)
    known = {node: member.advskew for node, member in before.members.items()}
    news = {
        node: rank
        for node, rank in stored.items()
        if rank not in (known.get(node), before.stored.get(node))
    }
    return {
        **stored,
        **known,
        **{node: rank for node, rank in news.items() if has_valid_version(held[node])},
    }


def keep_running_version(
    world: World,
    group: CarpGroup,
    refusal: Refusal,
    membership: Membership,
    before: Decision | None,
    balance: RankBalancer | None,
) -> Decision:
    """For a group whose newest version is refused: what runs goes on as it is."""
    entries, members = {}, {}
    for node, entry in _running_entries(world, group).items():
        demotion = demotion_of(group, world.nodes[node])
        entries[node] = refresh_entry(entry, demotion, group.uid, world.rings.get(group.name))
        members[node] = Member(
            node=node,
            advskew=entry.get("advskew", 0),
            demotion=demotion,
            interface=membership.nodes.get(node),
        )
    ranked = dict(sorted(members.items(), key=lambda item: (item[1].advskew, item[0])))
    if balance is not None:
        balance.note(group.name, *[*ranked, "", ""][:2])
    lost = before.ring if before and entries and refusal.reason is not Reason.SECRET_TAKEN else None
    return Decision(
        refusal, ranked, entries, world.rings.get(group.name, lost) if entries else None
    )


def _running_entries(world: World, group: CarpGroup) -> Mapping[str, Mapping[str, Any]]:
    """The entries of the version that runs, for its members and for nodes that stand in for them."""
    held = world.entries(group)
    if group.is_ours:
        # An address is missing here only if its Service is gone or its next group waits for it.
        held = {
            node: rest
            for node, entry in held.items()
            if (rest := with_addresses(entry, group.addresses))
        }
    joining = substitute_members(world, group, held) if group.name in world.rings else set()
    if not joining:
        return held
    place = placement_of_entry(held[min(held)])
    priorities = {node: 255 - entry.get("advskew", 0) for node, entry in held.items()}
    members = {
        node: Member(
            node=node,
            advskew=advskew,
            interface=find_interface(place, world.carp_nodes[node].interfaces),
        )
        for node, advskew in rank_members(group.name, [*held, *joining], priorities).items()
    }
    return with_members(replace(group, addresses=place.addresses), held, members, world.nodes)


def _known_keys(world: World, group: str) -> frozenset[str]:
    """Names of keys that some node may still have."""
    entries: list[Mapping[str, Any]] = [
        one.spec_groups[group] for one in world.carp_nodes.values() if group in one.spec_groups
    ]
    found: set[str] = set()
    for entry in entries:
        authentication = entry.get("authentication") or {}
        found |= {authentication.get("sign", ""), *(authentication.get("accept") or ())}
    return frozenset(found)


def _settled(world: World, group: str, entries: Mapping[str, Entry]) -> bool:
    """Whether every member runs exactly its entry, and no other node runs the group."""
    reports = {
        name: one.groups[group]
        for name, one in world.carp_nodes.items()
        if name in world.nodes and group in one.groups
    }
    return reports.keys() == entries.keys() and all(
        report.version == entries[name]["version"] for name, report in reports.items()
    )
