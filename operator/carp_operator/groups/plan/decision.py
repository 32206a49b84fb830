"""Decides what one group should run: on which nodes, with which ranks and with which keys.

If the newest version of a group is refused, the entries of the previous version stay in place. The
members of that version are not chosen anew, so if they fail, further nodes are added as
*substitutes*.
"""

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

from carp_common.documents.group_entry import GroupEntry
from carp_operator.api.group import CarpGroup
from carp_operator.api.reasons import Reason
from carp_operator.groups.plan.continuity import choose_members, substitute_members
from carp_operator.groups.plan.entries import (
    demotion_of,
    entries_for,
    has_valid_version,
    refresh_entry,
    with_addresses,
    with_members,
    with_rank,
)
from carp_operator.groups.plan.keys import next_ring, source_key
from carp_operator.groups.plan.membership import Membership
from carp_operator.groups.plan.networks import find_interface, placement_of_entry
from carp_operator.groups.plan.preference import order_by_tier, tiers_of
from carp_operator.groups.plan.ranks import RankBalancer, rank_members
from carp_operator.groups.plan.waiting import with_waiting
from carp_operator.groups.world import KeyRing, PlannedMember, Refusal, World
from carp_protocol.settings.config import Mode


@dataclass(frozen=True, slots=True)
class Decision:
    """The desired members, entries and keys of one group."""

    refusal: Refusal | None
    """Why the newest version is refused, or None if it is accepted."""
    members: Mapping[str, PlannedMember]
    """The members by node, best rank first."""
    entries: Mapping[str, GroupEntry]
    """The desired entry of each member. Empty if the group runs nowhere."""
    ring: KeyRing | None
    """The desired keys, or None if the group needs none."""
    stored: Mapping[str, int] = field(default_factory=dict)
    """The ranks that were stored in the CarpNodes when this decision was made."""
    tiers: Mapping[str, int] = field(default_factory=dict)
    """The tier of each preferred node that could be a member."""

    @property
    def rotating(self) -> bool:
        """Whether a key rotation is in progress."""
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
    """Decide what an accepted group should run.

    ``before`` is the previous decision, which is used to restore what a person has edited or
    deleted. ``leader`` is the decision for another group of the same sync group. The groups of a
    sync group fail over together, so this group copies the leader's ranks. ``balance`` counts how
    often each node ranks first or second in a group, so that the masters can be distributed evenly.
    """
    if world.cilium_replaces_kube_proxy:
        group = with_waiting(group, world.control_plane.addresses)
    actual = world.entries(group)
    stored = {node: entry["advskew"] for node, entry in actual.items() if "advskew" in entry}
    current_ranks = _known_ranks(stored, actual, before)
    priorities = group.priorities
    tiers: Mapping[str, int] = tiers_of(group, membership.nodes, world.nodes)
    balance = balance or RankBalancer()
    if leader:
        tiers = leader.tiers
        # An advskew is 255 minus the priority, so these priorities reproduce the leader's ranks.
        priorities = {node: 255 - member.advskew for node, member in leader.members.items()}
    # A user can give nodes a priority, and can limit the number of members. A node with a priority
    # is a member despite that limit, unless the priority is 0 (never become master).
    prioritized = [node for node, priority in priorities.items() if priority]
    present = [*current_ranks, *prioritized]
    chosen = choose_members(world, group, membership.nodes, present, balance, tiers)
    ranks = rank_members(
        group.name,
        chosen,
        priorities,
        before=current_ranks,
        waiting=membership.waiting,  # Nodes that have not reported their interfaces yet.
        balance=balance,
    )
    if tiers:
        # Nodes get their labels one after the other, and the first must not keep all groups. The
        # health of a node is not among the causes, and neither is a restart of the operator.
        rebalance = not current_ranks or (before is not None and before.tiers != tiers)
        ranks = order_by_tier(group.name, ranks, tiers, priorities, balance, rebalance=rebalance)
    members = {
        node: PlannedMember(
            node=node,
            advskew=advskew,
            demotion=demotion_of(group, world.nodes.get(node)),
            interface=membership.nodes[node],
            tier=tiers.get(node),
        )
        for node, advskew in ranks.items()
    }
    last_ring = before.ring if before else None
    ring = world.rings.get(group.name, last_ring)
    # A key rotation advances only when all members run the current ring. To check that, we first
    # build the entries with the current ring.
    entries = {}
    if ring:
        entries = entries_for(group, vhid, members, ring, world.nodes, actual, world.node_ports)
    # ``source_key`` returns the key from the user's Secret, or None if we generate the key. The
    # result is never a Refusal here, because the group is accepted.
    user_key = source_key(group, world.secrets)
    changed_ring = next_ring(
        group,
        ring,
        user_key if isinstance(user_key, bytes) else None,
        known=_key_names_in_use(world, group.name),
        settled=_is_rolled_out(world, group.name, entries),
        make=lambda: make_key(group.mode),
    )
    if changed_ring is not None:
        ring = changed_ring
        entries = entries_for(group, vhid, members, ring, world.nodes, actual, world.node_ports)
    return Decision(None, members, entries, ring, stored, tiers)


def _known_ranks(
    stored: Mapping[str, int], actual: Mapping[str, GroupEntry], before: Decision | None
) -> dict[str, int]:
    """Return the current ranks of the group.

    A rank that another operator process has written is adopted, but a manual edit is reverted. The
    two can be told apart, because only an entry written by an operator has a ``version`` digest
    that matches its content.
    """
    if before is None:
        return dict(stored)
    decided = {node: member.advskew for node, member in before.members.items()}
    adopted = {
        node: rank
        for node, rank in stored.items()
        if rank not in (decided.get(node), before.stored.get(node))
        and has_valid_version(actual[node])
    }
    return {**stored, **decided, **adopted}


def keep_running_version(
    world: World,
    group: CarpGroup,
    refusal: Refusal,
    membership: Membership,
    before: Decision | None,
    balance: RankBalancer | None,
) -> Decision:
    """Decide to keep the running version of a group whose newest version is refused."""
    entries = {}
    members = {}
    # The selectors of the running version are known only from the last decision.
    tiers = before.tiers if before else {}
    for node, entry in _running_entries(world, group).items():
        demotion = demotion_of(group, world.nodes[node])
        entries[node] = refresh_entry(entry, demotion, group.uid, world.rings.get(group.name))
        members[node] = PlannedMember(
            node=node,
            advskew=entry.get("advskew", 0),
            demotion=demotion,
            interface=membership.nodes.get(node),
            tier=tiers.get(node),
        )
    ranked = _best_first(members)
    if balance is not None:
        first, second, *_ = [*ranked, "", ""]
        balance.note(group.name, first, second)
    if not entries:
        return Decision(refusal, ranked, entries, None)
    # If the Secret with the key ring was deleted, we return the previous ring, so that the Secret
    # is written again. We do not if a user has created another Secret with the same name.
    last_ring = before.ring if before and refusal.reason is not Reason.SECRET_TAKEN else None
    return Decision(refusal, ranked, entries, world.rings.get(group.name, last_ring), tiers=tiers)


def follow_leaders(decision: Decision, leaders: Mapping[str, Decision | None]) -> Decision:
    """Give the running version of a refused group the ranks of its sync group's leader.

    A sidecar rejects different ranks within a sync group. ``leaders`` is keyed by sync group.
    """
    members = dict(decision.members)
    entries = dict(decision.entries)
    for node, entry in decision.entries.items():
        leader = leaders.get(entry.get("syncGroup", ""))
        leading = leader.members.get(node) if leader else None
        if leading and leading.advskew != members[node].advskew:
            members[node] = replace(members[node], advskew=leading.advskew)
            entries[node] = with_rank(entry, leading.advskew)
    return replace(decision, members=_best_first(members), entries=entries)


def _best_first(members: Mapping[str, PlannedMember]) -> dict[str, PlannedMember]:
    return dict(sorted(members.items(), key=lambda item: (item[1].advskew, item[0])))


def _running_entries(world: World, group: CarpGroup) -> Mapping[str, GroupEntry]:
    """Return the entries of the running version, for its members and for their substitutes."""
    actual = world.entries(group)
    if group.is_ours:
        # The operator itself has generated this group for LoadBalancer Services. Such a group drops
        # an address only if the Service is gone, or if another group is waiting to take the address
        # over. A removal is thus always intended, so we apply it even to the running version.
        actual = {
            node: reduced
            for node, entry in actual.items()
            if (reduced := with_addresses(entry, group.addresses))
        }
    joining = substitute_members(world, group, actual) if group.name in world.rings else set()
    if not joining:
        return actual
    interface_selector = placement_of_entry(actual[min(actual)])
    priorities = {node: 255 - entry.get("advskew", 0) for node, entry in actual.items()}
    members = {
        node: PlannedMember(
            node=node,
            advskew=advskew,
            interface=find_interface(interface_selector, world.carp_nodes[node].interfaces),
        )
        for node, advskew in rank_members(group.name, [*actual, *joining], priorities).items()
    }
    return with_members(
        replace(group, addresses=interface_selector.addresses), actual, members, world.nodes
    )


def _key_names_in_use(world: World, group: str) -> frozenset[str]:
    """Return the names of the group's keys that some node may still have."""
    names: set[str] = set()
    for carp_node in world.carp_nodes.values():
        if group in carp_node.spec_groups:
            authentication = carp_node.spec_groups[group].get("authentication") or {}
            names |= {authentication.get("sign", ""), *(authentication.get("accept") or ())}
    return frozenset(names)


def _is_rolled_out(world: World, group: str, entries: Mapping[str, GroupEntry]) -> bool:
    """Return whether every member runs exactly its entry, and no other node runs the group."""
    reports = {
        name: carp_node.groups[group]
        for name, carp_node in world.carp_nodes.items()
        if name in world.nodes and group in carp_node.groups
    }
    return reports.keys() == entries.keys() and all(
        report.version == entries[name]["version"] for name, report in reports.items()
    )
