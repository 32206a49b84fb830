"""The last results of the planner, and the groups that a change concerns.

A plan of 1000 groups on 100 nodes takes 1.3 s if it computes everything, and a report of one node concerns one group. Without this
memory a plan takes longer and says the same: what has to last stands in the objects.
"""

__all__ = ["CachedGroup", "PlannerCache", "lacks_status"]

from collections import defaultdict
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from carp_operator.api.group import CarpGroup

from .allocation import Claim
from .continuity import desired_member_count
from .decision import Decision
from .entries import Entry
from .masters import MasterClaims
from .membership import Membership
from .status import WarningKey
from .unserved import OutageDebouncer
from .world import Changes, Refusal, World


@dataclass(slots=True)
class CachedGroup:
    """One group at the last look."""

    membership: Membership
    claim: Claim
    invalid: Refusal | None
    """Why a sidecar would refuse its configuration."""
    objection: Refusal | None = None
    """Why it gets nothing, whatever the other groups have."""
    outcome: int | Refusal | None = None
    """Its VHID, or why it gets none."""
    decision: Decision | None = None
    entries: dict[str, Entry] = field(default_factory=dict)
    """What each member's CarpNode should hold: the decision, and a handover if a user asked for one."""
    status: Mapping[str, Any] | None = None
    """The status that it should have."""
    unconfirmed: bool = False
    """The last plan wrote its status or its key ring, and the API server has not shown them yet."""
    has_next_key_step: bool = False
    """Its key ring was changed, so its rotation may go on."""
    masters: MasterClaims | None = None
    """Which members called themselves master."""
    has_deadline: bool = False
    """Its status may change without any report."""
    complaints: Mapping[WarningKey, str] | None = None
    """What Events have said already."""
    refusals: Mapping[str, str] | None = None
    """Why nodes refused the handover that was asked for, by node."""
    asked: tuple[str, float] = ("", 0.0)
    """The id of that handover, and when it was asked for, by the clock of the operator."""
    asked_master: str = ""
    """The node to which that handover was passed on."""
    patience: OutageDebouncer = field(default_factory=OutageDebouncer)

    @property
    def depends_on_health(self) -> bool:
        """Whether other nodes join when members fail. Most groups have every node that they can have."""
        if isinstance(self.outcome, Refusal):
            return bool(self.entries)
        return len(self.membership.nodes) > desired_member_count(self.claim.group)


class PlannerCache:
    """All groups, and what all CarpNodes should hold."""

    def __init__(self) -> None:
        self.groups: dict[str, CachedGroup] = {}
        self.entries: defaultdict[str, dict[str, Entry]] = defaultdict(dict)
        """By node and group."""
        self.written: set[str] = set()
        """CarpNodes that the last plan wrote. Writing may have failed."""
        self.working: set[str] = set()
        """The nodes that worked at the last look."""
        self.links_down: dict[str, frozenset[str]] = {}
        """By node, at the last look."""

    def set_entries(self, name: str, entries: Mapping[str, Entry]) -> None:
        """A group should have these entries, by node, and no others."""
        known = self.groups[name]
        for node in known.entries.keys() - entries.keys():
            del self.entries[node][name]
        for node, entry in entries.items():
            self.entries[node][name] = entry
        known.entries = dict(entries)

    def forget(self, name: str) -> None:
        """A group was deleted."""
        self.set_entries(name, {})
        del self.groups[name]

    def in_order(self, names: Iterable[str]) -> list[str]:
        """Groups that run come first, because the ranks of new ones depend on theirs; then the oldest. In a sync group, one leads."""

        def place(name: str) -> tuple[object, ...]:
            claim = self.groups[name].claim
            return (
                self._leader(claim.group) != name,
                claim.running.vhid is None,
                claim.group.created,
                claim.group.uid,
                name,
            )

        return sorted(names, key=place)

    def _leader(self, group: CarpGroup) -> str:
        """The oldest accepted group of a sync group, which may be the group itself."""
        if not group.config.sync_group:
            return group.name
        claims = [
            known.claim.group
            for known in self.groups.values()
            if not isinstance(known.outcome, Refusal)
        ]
        tied = [one for one in claims if one.config.sync_group == group.config.sync_group]
        return min(tied, key=lambda one: (one.created, one.uid), default=group).name

    def leader_of(self, group: CarpGroup) -> Decision | None:
        """What was decided for the group that decides the ranks of this one; None if it has its own."""
        leader = self._leader(group)
        return None if leader == group.name else self.groups[leader].decision

    def in_sync_with(self, names: Iterable[str]) -> set[str]:
        """All groups of the sync groups that these are in."""
        synced = {self.groups[name].claim.group.config.sync_group for name in names} - {""}
        return (
            {
                name
                for name, known in self.groups.items()
                if known.claim.group.config.sync_group in synced
            }
            if synced
            else set()
        )

    # ---- which groups a change concerns -----------------------------------------------------------------------

    def releasing(self) -> set[str]:
        """Groups that still have an address or a network that they should not have. It is free when no CarpNode holds it."""
        claims = {name: known.claim for name, known in self.groups.items()}
        return {
            name
            for name, claim in claims.items()
            if claim.running.addresses - claim.group.address_texts
            or claim.running.networks - claim.networks
        }

    def need_status(self, world: World, changes: Changes) -> set[str]:
        """A node reported something, a deadline may have passed, or the API server lacks what the last plan wrote."""
        found = changes.reports & self.groups.keys()
        for name, known in self.groups.items():
            if known.unconfirmed or name in changes.statuses:
                ring = known.decision.ring if known.decision else None
                known.unconfirmed = lacks_status(world, name, known.status) or ring not in (
                    None,
                    world.rings.get(name),
                )
            if known.unconfirmed or known.has_deadline:
                found.add(name)
        return found

    def may_take_next_step(self, world: World, group: CarpGroup) -> bool:
        """Whether a report may let a handover or a key rotation go on."""
        known, held = self.groups[group.name], world.rings.get(group.name)
        ring, rotating = (
            (known.decision.ring, known.decision.rotating) if known.decision else (None, False)
        )
        return (
            group.handover is not None
            or known.has_next_key_step
            or rotating
            or ring not in (None, held)
        )

    def ranked_by_others(self, world: World, written: Iterable[str]) -> set[str]:
        """Groups with other ranks in these CarpNodes than were decided: another operator acts too, or a person edited a CarpNode."""
        found = set()
        for node in set(written) & world.carp_nodes.keys():
            wanted = self.entries[node]
            for name, entry in world.carp_nodes[node].spec_groups.items():
                if name in wanted and wanted[name].get("advskew") != entry.get("advskew"):
                    found.add(name)
        return found


def lacks_status(world: World, group: str, status: Mapping[str, Any] | None) -> bool:
    """Whether the group has another status than this one."""
    held, altered = world.groups[group].status.raw, world.altered_statuses.get(group)
    return held != status and (altered is None or not altered.explains(status, held))
