"""From the world as it is to everything that should be written: ``Planner.plan`` shows the steps.

``memory`` knows which groups a change concerns, so that a plan computes no others.
"""

__all__ = ["CarpNodeWrite", "Plan", "Planner"]

from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field
from typing import Any

from carp_operator.api.group import (
    HANDOVER_TTL_S,
    CarpGroup,
    HandoverRequest,
    format_time,
    read_addresses,
)
from carp_operator.api.node import GroupReport
from carp_protocol.config import Mode

from .allocation import Claim, CurrentAllocation, allocate, vhid_candidates
from .avoided_hosts import Avoidance, avoidance_events, find_avoided
from .continuity import refuse_placement, working_nodes
from .decision import Decision, decide, keep_running_version
from .entries import Entry, entries_for_agent, refuse_invalid, source_address, with_handover
from .events import Event, handover_events, key_events, transition_events, warning_events
from .keys import keys_for, source_key
from .masters import claims_from_status, find_masters
from .membership import Membership, runs_here, select_members
from .networks import find_interface, networks_of, placement_of, placement_of_entry
from .planner_cache import CachedGroup, PlannerCache, lacks_status
from .ranks import RankBalancer
from .status import StatusInput, build_status, member_warnings, outages_of
from .world import Changes, KeyRing, Refusal, World

_AFTER_EVERY_ADVSKEW = 256


@dataclass(frozen=True, slots=True, kw_only=True)
class CarpNodeWrite:
    """A CarpNode that should be applied."""

    name: str
    owner_uid: str
    groups: tuple[Entry, ...]
    roll_call: int = 0


@dataclass(frozen=True, slots=True, kw_only=True)
class Plan:
    """Everything to write, in the order in which to write it."""

    rings: tuple[tuple[CarpGroup, KeyRing], ...] = ()
    carp_nodes: tuple[CarpNodeWrite, ...] = ()
    statuses: tuple[tuple[str, dict[str, Any]], ...] = ()
    events: tuple[Event, ...] = ()
    again_in_s: float | None = None


@dataclass(slots=True)
class _Draft:
    """A plan that is being made."""

    now: float
    rings: list[tuple[CarpGroup, KeyRing]] = field(default_factory=list)
    statuses: list[tuple[str, dict[str, Any]]] = field(default_factory=list)
    events: list[Event] = field(default_factory=list)
    calls: dict[str, int] = field(default_factory=dict)
    """Roll calls to raise, by node."""
    touched: defaultdict[str, set[str]] = field(default_factory=lambda: defaultdict(set))
    """By node: groups whose entries there may have to be written."""
    again_in_s: float | None = None

    def look_again(self, in_s: float | None) -> None:
        if in_s is not None:
            self.again_in_s = in_s if self.again_in_s is None else min(in_s, self.again_in_s)


class Planner:
    """``plan`` it again whenever something changed. ``make_key`` gives a new key of a mode, as a ring holds it.

    ``balanced``: a new group gets its ranks with regard to those of the others; if not, they follow from the names of group and nodes.
    """

    def __init__(self, make_key: Callable[[Mode], bytes], *, balanced: bool = True) -> None:
        self._make_key = make_key
        self._balance = RankBalancer() if balanced else None
        self._memory = PlannerCache()
        self._avoided: dict[str, Avoidance] = {}
        """Empty at first, because the operator before this one may have died with the host. An Event that it has written stays one."""

    def plan(self, world: World, changes: Changes, now: float) -> Plan:
        """What to write, in five steps. Each takes only the groups that ``changes`` may concern. ``now`` in seconds since 1970."""
        memory = self._memory
        draft = _Draft(now)
        deleted = memory.groups.keys() - world.groups.keys()
        for name in deleted:
            self._mark_nodes(world, name, draft)
            memory.forget(name)
            if self._balance:
                self._balance.forget(name)

        # 1. Which nodes can run each group, and on which networks?
        claiming = self._update_claims(world, changes)
        # A former address or network is free only when no CarpNode holds it any more, so that can change only when one was written.
        may_release = memory.releasing() if changes.written else set()
        running_changed = self._update_running(world, (changes.statuses | may_release) - claiming)

        # 2. Which VHID does each group get, or why none? This depends on all groups.
        must_allocate = claiming or deleted or changes.nodes or running_changed
        allocated = self._allocate(world) if must_allocate else set()

        # 3. What should each member run: with which rank, and which keys?
        reported = memory.need_status(world, changes)
        may_go_on = {
            name for name in reported if memory.may_take_next_step(world, world.groups[name])
        }
        undecided = (
            claiming | allocated | may_go_on | memory.ranked_by_others(world, changes.written)
        )
        # Some groups take further nodes when members fail, so a report can change who is a member.
        undecided |= {name for name in reported if memory.groups[name].depends_on_health}
        undecided |= memory.in_sync_with(
            undecided
        )  # The groups of a sync group have the same ranks.
        for name in memory.in_order(undecided):
            self._decide(world, name, draft)

        # 4. What has a user to know?
        for name in sorted(undecided | reported):
            self._update_status(world, name, draft)
        avoided = find_avoided(world.nodes, world.carp_nodes)
        avoided_before = self._avoided
        self._avoided = avoided
        draft.events.extend(avoidance_events(world.nodes, avoided_before, avoided))

        # 5. Which CarpNodes differ from all this?
        for name in undecided:
            self._mark_nodes(world, name, draft)
        # The CarpNodes that the last plan wrote are compared again, because writing may have failed.
        writes = self._writes(world, changes.written | changes.nodes | memory.written, draft)
        memory.written = {write.name for write in writes}
        return Plan(
            rings=tuple(draft.rings),
            carp_nodes=writes,
            statuses=tuple(draft.statuses),
            events=tuple(draft.events),
            again_in_s=draft.again_in_s,
        )

    # ---- who gets what ----------------------------------------------------------------------------------------

    def _update_claims(self, world: World, changes: Changes) -> set[str]:
        """Look at each group whose spec or whose nodes changed. Returns their names."""
        claiming = (changes.groups & world.groups.keys()) | (
            world.groups.keys() - self._memory.groups.keys()
        )
        for name in claiming:
            self._update_group(world, world.groups[name], select_members(world.groups[name], world))
        working = working_nodes(world)
        links_down = {name: carp_node.links_down for name, carp_node in world.carp_nodes.items()}
        nodes_changed = bool(changes.nodes) or (working, links_down) != (
            self._memory.working,
            self._memory.links_down,
        )
        self._memory.working, self._memory.links_down = working, links_down
        for name in self._memory.groups.keys() - claiming if nodes_changed else ():
            known = self._memory.groups[name]
            touched = known.membership.judge(world.groups[name], world, changes.nodes)
            if (
                touched
                or known.depends_on_health
                or not known.membership.nodes
                or not known.entries.keys().isdisjoint(changes.nodes)
            ):
                claiming.add(name)
                self._update_group(world, world.groups[name], known.membership)
        return claiming

    def _update_running(self, world: World, names: Iterable[str]) -> bool:
        """Note what these groups run with by now. Returns whether anything changed."""
        news = False
        for name in names:
            group, known = world.groups.get(name), self._memory.groups.get(name)
            if group is not None and known is not None:
                running = _running(world, group, known.membership, known.claim.networks)
                news = news or running != known.claim.running
                known.claim = Claim(group, known.claim.networks, running)
        return news

    def _update_group(self, world: World, group: CarpGroup, membership: Membership) -> None:
        known = self._memory.groups.get(group.name)
        invalid = known.invalid if known and known.claim.group is group else refuse_invalid(group)
        place = placement_of(group)
        # Without a member: where it would be, so that its VHID is there when a member comes back.
        interfaces = membership.nodes.values() or [
            find_interface(place, one.interfaces) for one in world.carp_nodes.values()
        ]
        networks = networks_of(place, interfaces)
        claim = Claim(group, networks, _running(world, group, membership, networks))
        if known is None:
            self._memory.groups[group.name] = CachedGroup(membership, claim, invalid)
        else:
            known.membership, known.claim, known.invalid = membership, claim, invalid
        source = source_key(group, world.secrets, world.rings.get(group.name))
        objection = invalid or refuse_placement(world, group, membership)
        self._memory.groups[group.name].objection = objection or (
            source if isinstance(source, Refusal) else None
        )

    def _allocate(self, world: World) -> set[str]:
        """Returns the groups that get another VHID than before, or another refusal."""
        refused = {
            name: known.objection for name, known in self._memory.groups.items() if known.objection
        }
        own = {address: node.name for node in world.nodes.values() for address in node.addresses}
        outcomes = allocate(
            (known.claim for known in self._memory.groups.values()),
            own,
            vhid_candidates(world),
            refused,
        )
        changed = {
            name
            for name, outcome in outcomes.items()
            if self._memory.groups[name].outcome != outcome
        }
        for name in changed:
            self._memory.groups[name].outcome = outcomes[name]
        return changed

    # ---- what should run --------------------------------------------------------------------------------------

    def _decide(self, world: World, name: str, draft: _Draft) -> None:
        group, known = world.groups[name], self._memory.groups[name]
        if isinstance(known.outcome, int):
            decision = decide(
                world,
                group,
                known.outcome,
                known.membership,
                known.decision,
                self._make_key,
                self._balance,
                self._memory.leader_of(group),
            )
        else:
            assert known.outcome is not None
            decision = keep_running_version(
                world, group, known.outcome, known.membership, known.decision, self._balance
            )
        held = world.rings.get(name)
        known.has_next_key_step = held is not None and decision.ring not in (None, held)
        if decision.ring is not None and decision.ring != held:
            draft.rings.append((group, decision.ring))
            draft.events += key_events(group, held, decision.ring)
        self._mark_nodes(world, name, draft)
        known.decision = decision
        self._memory.set_entries(name, decision.entries)

    def _mark_nodes(self, world: World, name: str, draft: _Draft) -> None:
        """The CarpNodes that hold the group, or should hold it, have to be compared."""
        for node in self._memory.groups[name].entries:
            draft.touched[node].add(name)
        for node, carp_node in world.carp_nodes.items():
            if name in carp_node.spec_groups:
                draft.touched[node].add(name)

    # ---- what is ----------------------------------------------------------------------------------------------

    def _update_status(self, world: World, name: str, draft: _Draft) -> None:
        """Add what the reports of one group call for to the draft: its status, Events, roll calls, a handover and the next look."""
        group = world.groups[name]
        known = self._memory.groups[name]
        assert known.decision is not None
        time = format_time(draft.now)
        reports = {
            node: one.groups[name] for node, one in world.carp_nodes.items() if name in one.groups
        }
        claims_before = known.masters or claims_from_status(
            group.status
        )  # An operator that has just started has only the status.
        masters = find_masters(reports, world.nodes, world.carp_nodes, draft.now, claims_before)
        known.masters = masters.claims
        given = StatusInput(
            group=group,
            decision=known.decision,
            reports=reports,
            masters=masters,
            nodes=world.nodes,
            carp_nodes=world.carp_nodes,
            altered={
                node: altered[name]
                for node, altered in world.altered_entries.items()
                if name in altered
            },
        )
        lasting_outages = known.patience.lasting(outages_of(given), group, draft.now)
        status = build_status(given, time, lasting_outages)
        known.status = status
        known.unconfirmed = (
            True  # The next plan checks whether the API server has it, because writing may fail.
        )
        # The old master may report before the new one. A status written in between would show an ordinary handover as a lost master.
        awaits_successor = (
            masters.changing and group.status.master is not None and bool(known.decision.members)
        )
        if lacks_status(world, name, status) and not awaits_successor:
            draft.statuses.append((name, status))
            draft.events += transition_events(group, status, reports, masters.external)
        complaints = member_warnings(given)
        # At the first look nothing counts as new, or every restart of the operator would repeat the Events.
        complaints_before = complaints if known.complaints is None else known.complaints
        draft.events += warning_events(group, complaints_before, complaints, time)
        known.complaints = complaints
        for node, call in masters.roll_calls.items():
            draft.calls[node] = max(call, draft.calls.get(node, 0))
        expires_in_s = self._hand_over(world, group, reports, masters.node, draft)
        deadlines = (masters.again_in_s, expires_in_s, known.patience.again_in_s(draft.now))
        known.has_deadline = any(in_s is not None for in_s in deadlines)
        for in_s in deadlines:
            draft.look_again(in_s)

    def _hand_over(
        self,
        world: World,
        group: CarpGroup,
        reports: Mapping[str, GroupReport],
        master: str,
        draft: _Draft,
    ) -> float | None:
        """Put a handover that a user asked for into the master's entry. Returns the seconds until it is too late."""
        request = group.handover
        known = self._memory.groups[group.name]
        if request is None or known.decision is None:
            known.refusals = {}
            return None
        is_first_plan = known.refusals is None
        asked_id, asked_at = known.asked
        if asked_id != request.id:
            # Clocks may differ, but a new request that comes while the operator runs is from now.
            # ``was_new`` is False if the time was old already when it was written, as in a manifest that is applied again.
            saw_it_arrive = request.was_new and not is_first_plan
            asked_at = draft.now if saw_it_arrive else request.at
            known.asked = request.id, asked_at
            known.asked_master = ""
        left_s = HANDOVER_TTL_S - abs(
            draft.now - asked_at
        )  # A request from the future is as void as an old one.
        receipts = {
            node: report for node, report in reports.items() if report.handover_id == request.id
        }
        # The successor may report before the old master does. If it got the request too, it would hand the addresses back.
        master_has_changed = known.asked_master not in ("", master)
        is_open = left_s > 0 and not receipts and not master_has_changed

        refusals = {
            node: report.handover_refusal
            for node, report in receipts.items()
            if report.handover_refusal
        }
        wrong_target = _wrong_target(request, master, known.decision, group.mode) if is_open else ""
        if wrong_target:
            refusals[master] = wrong_target
        # At the first look nothing counts as new, or every restart of the operator would repeat the Events.
        refusals_before = refusals if known.refusals is None else known.refusals
        draft.events += handover_events(group, refusals_before, refusals)
        known.refusals = refusals
        if not is_open or wrong_target or master not in known.decision.entries:
            return None

        source = _advert_source(world, group, known.decision, reports, request.to)
        entry = with_handover(known.decision.entries[master], request, source)
        self._memory.set_entries(group.name, {**known.decision.entries, master: entry})
        known.asked_master = master
        return left_s

    # ---- what to write ----------------------------------------------------------------------------------------

    def _writes(self, world: World, whole: set[str], draft: _Draft) -> tuple[CarpNodeWrite, ...]:
        """CarpNodes that differ from what they should be. The node that should become master comes first, so that it does.

        ``whole``: CarpNodes of which every entry is compared.
        """
        writes = []
        concerned = whole | draft.touched.keys() | draft.calls.keys()
        # A CarpNode that we cannot read is not written, so that what runs there goes on.
        writable = world.nodes.keys() - world.unreadable_nodes
        for node in concerned & writable:
            current = world.carp_nodes.get(node)
            owner = world.nodes[node].uid
            wanted = entries_for_agent(current, self._memory.entries[node])
            held = current.spec_groups if current else {}
            names = held.keys() | wanted.keys() if node in whole else draft.touched[node]
            differing = [name for name in names if held.get(name) != wanted.get(name)]
            # An old CustomResourceDefinition drops new fields. Such an entry differs however often it is written.
            altered = world.altered_entries.get(node, {})
            differing = [
                name
                for name in differing
                if name not in altered
                or not altered[name].explains(wanted.get(name), held.get(name))
            ]
            # The number of a roll call never goes down, or the node would seem not to have been asked.
            call = max(draft.calls.get(node, 0), current.roll_call if current else 0)
            if current and current.answered_roll_call is not None:
                # See ``CarpNode.has_reported_since_ready``.
                call = max(call, world.nodes[node].ready_since_ms)
            is_same = (
                current
                and not differing
                and current.owner_uid == owner
                and current.roll_call == call
            )
            # The keys come last, because comparing them takes a look at every entry of the node.
            if (
                current
                and is_same
                and current.keys.version == keys_for(world, node, wanted.values()).version
            ):
                continue
            best_advskew = min(
                (wanted[name]["advskew"] for name in differing if name in wanted),
                default=_AFTER_EVERY_ADVSKEW,
            )
            write = CarpNodeWrite(
                name=node,
                owner_uid=owner,
                groups=tuple(wanted[name] for name in sorted(wanted)),
                roll_call=call,
            )
            writes.append((best_advskew, node, write))
        return tuple(write for _, _, write in sorted(writes, key=lambda item: item[:2]))


def _running(
    world: World, group: CarpGroup, membership: Membership, networks: frozenset[str]
) -> CurrentAllocation:
    """What the group has, by its status and by what stands in CarpNodes: either may be written without the other."""
    entries = world.entries(group)
    outdated = {
        node: entry
        for node, entry in entries.items()
        if node not in membership.nodes or not runs_here(group, entry)
    }
    runs_as_wanted_somewhere = len(outdated) < len(entries)
    occupied: frozenset[str] = networks if runs_as_wanted_somewhere else frozenset()
    # A group that moves uses its VHID on the former network until the last entry there is gone.
    for node, entry in outdated.items():
        place = placement_of_entry(entry)
        occupied |= networks_of(place, [find_interface(place, world.carp_nodes[node].interfaces)])
    vhid = group.status.vhid or next((entry["vhid"] for entry in entries.values()), None)
    address_lists = {tuple(entry["addresses"]) for entry in entries.values()}
    texts = {text for address_list in address_lists for text in address_list}
    in_entries = set(map(str, read_addresses(texts)))
    return CurrentAllocation(vhid, group.status.addresses | in_entries, occupied)


def _advert_source(
    world: World,
    group: CarpGroup,
    decision: Decision,
    reports: Mapping[str, GroupReport],
    node: str,
) -> str:
    """The address from which the adverts of a member come, by which the master knows it; empty if it is unknown."""
    # The member's own report comes first, because with IPv6 the source is a link-local address, which no list of interfaces has.
    report = reports.get(node)
    if report and report.source:
        return report.source
    member = decision.members.get(node)
    return source_address(group, member.interface, world.nodes.get(node)) if member else ""


def _wrong_target(request: HandoverRequest, master: str, decision: Decision, mode: Mode) -> str:
    """Why the master cannot hand over to the node that was named; empty if it can."""
    if not master or not request.to:
        return ""
    if mode is Mode.COMPATIBLE:
        return "in Compatible mode no member can be named; the best of the others takes over if none is"
    if request.to not in decision.members:
        return f"{request.to} is not a member of the group"
    return f"{request.to} has the addresses already" if request.to == master else ""
