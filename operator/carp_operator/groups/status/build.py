"""Computes the status of a CarpGroup from the reports of its nodes.

The status says which node is master, which nodes could take over, and what is wrong. Its fields and
their limits are in ``carp_common.objects.group``. ``member_status.py`` evaluates each member, and
``group_conditions.py`` builds the conditions.
"""

from collections.abc import Sequence

from msgspec import structs

from carp_common.objects.group import (
    MAX_LISTED_MEMBERS,
    NO_SPREAD,
    SUMMARY_BYTES,
    GroupStatus,
    Master,
    Outage,
    Summary,
)
from carp_common.objects.prefix import NO_PREFIX
from carp_operator.api.conditions import Condition, storable_text
from carp_operator.api.reasons import ConditionType, Reason
from carp_operator.groups.plan.spec_warnings import has_unchecked_api_address
from carp_operator.groups.status.conditions import (
    accepted_condition,
    degraded_condition,
    parked_condition,
    programmed_condition,
    ready_condition,
    rollout_condition,
    split_brain_condition,
)
from carp_operator.groups.status.member_status import StatusInput, member_status
from carp_operator.groups.status.rollout import with_rollout_condition
from carp_operator.groups.status.spread_nodes import spread_status
from carp_operator.groups.status.successor import successor
from carp_operator.groups.status.unserved import find_outages, unserved_condition


def build_status(given: StatusInput, time: str, outages: Sequence[Outage] = ()) -> GroupStatus:
    """Return the complete status of a group.

    ``time`` is the current time in RFC 3339 format. ``outages`` lists the reasons why clients get
    no answer, as far as they have lasted long enough to report.
    """
    group = given.group
    before = group.status
    ready = [name for name in given.members if name not in given.unready]
    master = given.masters.node
    best = _successor(given, ready)
    has_new_master = bool(master) and master != before.master_node
    accepted = accepted_condition(given)
    programmed = programmed_condition(given)
    conditions = [
        accepted,
        programmed,
        parked_condition(given, outages) or ready_condition(given),
        degraded_condition(given, ready),
        split_brain_condition(given),
    ]
    if outages:
        conditions.append(unserved_condition(outages))
    rollout = rollout_condition(given, accepted, programmed)
    running = given.running
    addresses = tuple(running["addresses"]) if running else ()
    report = given.reports[master] if master else None
    spread = NO_SPREAD
    if group.spread and running:
        demotions = _demotions_of_healthiest(given, ready)
        spread = spread_status(group, given.decision, demotions, master, given.nodes)
    return GroupStatus(
        observed_generation=group.generation,
        # A group that does not run keeps its VHID, so that it gets the same one again.
        vhid=running["vhid"] if running else before.vhid,
        advertisement_interval=running.get("advertisementInterval", ""),
        addresses=addresses,
        prefix=group.prefix if group.suffixes else NO_PREFIX,
        master=Master(master, report.since, report.interface) if report else None,
        successor=best,
        transitions=before.transitions + has_new_master,
        member_count=len(given.members),
        ready_count=len(ready),
        summary=Summary(
            addresses=_summarize(addresses or list(map(str, group.addresses))),
            members=f"{len(ready)}/{len(given.members)}",
            services=_summarize(group.services),
            message=storable_text(_most_urgent(conditions), SUMMARY_BYTES),
        ),
        members=tuple(member_status(given, name) for name in _listed_members(given, best)),
        spread=spread,
        api_address_unchecked=(
            not given.refusal and has_unchecked_api_address(group, given.api_addresses)
        ),
        unserved=tuple(structs.replace(one, message=storable_text(one.message)) for one in outages),
        conditions=with_rollout_condition(
            before, conditions, rollout, generation=group.generation, time=time
        ),
    )


def _listed_members(given: StatusInput, best_backup: str) -> list[str]:
    """Return the members to list in the status, which has limited room, with the best rank first.

    If not all fit, the master, its successor and the members that are not ready take precedence.
    """
    by_need = dict.fromkeys([given.masters.node, best_backup, *given.unready, *given.members])
    listed = set([name for name in by_need if name in given.members][:MAX_LISTED_MEMBERS])
    return [name for name in given.members if name in listed]


def _most_urgent(conditions: Sequence[Condition]) -> str:
    """Return the message of the condition that a user should read first, or "" if all is well."""
    by_type = {condition.type: condition for condition in conditions}
    programmed = by_type[ConditionType.PROGRAMMED]
    if programmed.reason is Reason.NOT_STORED:
        return programmed.message
    # SplitBrain and Accepted come before Ready, because they name the cause of a Ready condition
    # that is false, and the remedy.
    for kind, is_good in (
        (ConditionType.SPLIT_BRAIN, False),
        (ConditionType.ACCEPTED, True),
        (ConditionType.READY, True),
        (ConditionType.UNSERVED, False),
        (ConditionType.DEGRADED, False),
        (ConditionType.PROGRAMMED, True),
    ):
        if kind in by_type and by_type[kind].status is not is_good:
            return by_type[kind].message
    return ""


def _demotions_of_healthiest(inputs: StatusInput, ready: list[str]) -> dict[str, int]:
    """Return the demotion of each ready member that has the best fitness among the ready members.

    Only these members may get a share of the clients of a spread address.
    """
    reports = {name: inputs.reports[name] for name in ready}
    best_level = min((report.fitness.level for report in reports.values()), default=0)
    return {
        name: report.demotion.total
        for name, report in reports.items()
        if report.fitness.level == best_level
    }


def outages_of(given: StatusInput) -> list[Outage]:
    """Return the reasons why clients get no answer at this moment."""
    reports = {
        name: report
        for name, report in given.reports.items()
        if name in given.members or name == given.masters.node
    }
    return find_outages(
        given.group,
        ready_condition(given),
        given.masters.node,
        reports,
        given.unready,
        given.running,
    )


def _summarize(items: Sequence[str]) -> str:
    return f"{items[0]} +{len(items) - 1}" if len(items) > 1 else "".join(items)


def _successor(inputs: StatusInput, ready: list[str]) -> str:
    """Return the ready backup that would take over, or "" if there is none."""
    backups = {
        name: (inputs.reports[name].demotion.total, inputs.members[name].advskew)
        for name in ready
        if name != inputs.masters.node
    }
    fitness = {name: inputs.reports[name].fitness for name in backups}
    config = inputs.group.config
    dialect = config.authentication.dialect
    preempts = config.preemption.enabled
    return successor(backups, inputs.group.mode, dialect, fitness, preempts=preempts)
