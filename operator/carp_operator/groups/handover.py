"""Forwards a user's handover request to the master of a group.

The request is an annotation of the CarpGroup. It stays in the master's entry until a member has
responded, another node has become master, or the request has expired.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from carp_common.documents.group_entry import GroupEntry
from carp_operator.api.group import HANDOVER_TTL_S, HandoverRequest
from carp_operator.groups.history import GroupHistory
from carp_operator.groups.plan.entries import source_address, with_handover
from carp_operator.groups.status.events import Event, handover_events
from carp_operator.groups.status.member_status import StatusInput
from carp_protocol.settings.config import Mode


@dataclass(frozen=True, slots=True)
class HandoverPlan:
    """The Events and the master's entry that the operator writes for a user's handover request."""

    events: Sequence[Event] = ()
    entry: GroupEntry | None = None
    """The master's entry with the request, or None if there is nothing to forward."""
    expires_in_s: float | None = None


def plan_handover(given: StatusInput, history: GroupHistory, now: float) -> HandoverPlan:
    """Decide whether to forward the group's handover request to its master, or to report an error.

    The progress of the request is recorded in ``history``.
    """
    request = given.group.handover
    if request is None:
        history.handover_errors = {}
        return HandoverPlan()
    master = given.masters.node
    # A request that is dated too far in the future is ignored, like an old one.
    remaining_s = HANDOVER_TTL_S - abs(now - _note_request(request, history, now))
    responses = {
        node: report.handover.refusal
        for node, report in given.reports.items()
        if report.handover.id == request.id
    }
    # The successor may report before the old master does. If the successor got the request too, it
    # would hand the addresses back.
    master_has_changed = history.handover_master not in ("", master)
    is_pending = remaining_s > 0 and not responses and not master_has_changed

    errors = {node: refusal for node, refusal in responses.items() if refusal}
    if is_pending and (error := _refuse_successor(given, request.to)):
        errors[master] = error
    # In the first plan no error counts as new. Otherwise every restart of the operator would repeat
    # the Events.
    previous_errors = errors if history.handover_errors is None else history.handover_errors
    events = tuple(handover_events(given.group, previous_errors, errors))
    history.handover_errors = errors
    if not is_pending or errors or master not in given.decision.entries:
        return HandoverPlan(events)

    history.handover_master = master
    successor_address = _advert_source(given, request.to) or ""
    entry = with_handover(given.decision.entries[master], request, successor_address)
    return HandoverPlan(events, entry, remaining_s)


def _note_request(request: HandoverRequest, history: GroupHistory, now: float) -> float:
    """Record the handover request if it is new, and return the time at which it was made."""
    last_id, requested_at = history.handover_request
    if last_id != request.id:
        # The user's clock may differ from ours, so a request that arrives while the operator runs
        # gets the current time. The exception is a request whose timestamp was already old when the
        # user wrote it, as in a manifest that is applied again.
        is_first_plan = history.handover_errors is None
        requested_at = now if request.was_new and not is_first_plan else request.at
        history.handover_request = (request.id, requested_at)
        history.handover_master = ""
    return requested_at


def _refuse_successor(given: StatusInput, successor: str) -> str | None:
    """Return why the master cannot hand over to the node that the user named, or None."""
    if not given.masters.node or not successor:
        return None
    if given.group.mode is Mode.COMPATIBLE:
        return (
            "in Compatible mode no member can be named; leave the node out, and the best of the "
            "others takes over"
        )
    if successor not in given.decision.members:
        return f"{successor} is not a member of the group"
    if successor == given.masters.node:
        return f"{successor} has the addresses already"
    return None


def _advert_source(given: StatusInput, node: str) -> str | None:
    """Return the source address of a member's adverts, which identifies it to the master."""
    # The member's own report is preferred, because IPv6 adverts come from a link-local address,
    # which the node's list of interfaces does not contain.
    report = given.reports.get(node)
    if report and report.source:
        return report.source
    member = given.decision.members.get(node)
    return source_address(given.group, member.interface, given.nodes.get(node)) if member else None
