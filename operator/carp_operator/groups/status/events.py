"""Builds the Kubernetes Events of a CarpGroup by comparing its previous and its new state.

The name of an Event is derived from its content. So a restarted operator, or a second one, writes
the same object again and creates no duplicate.
"""

import hashlib
from collections.abc import Container, Iterable, Iterator, Mapping
from dataclasses import dataclass

from carp_common.objects import k8s
from carp_common.objects.group import GroupStatus, Master
from carp_common.objects.group_report import GroupReport
from carp_operator.api.group import CarpGroup
from carp_operator.api.names import key_ring_name
from carp_operator.api.node import Node
from carp_operator.api.reasons import ConditionType, EventReason, Reason
from carp_operator.groups.status.avoided_hosts import Avoidance
from carp_operator.groups.status.member_status import WarningKey
from carp_operator.groups.world import KeyRing, key_number

_HANDOVER_CAUSES = {
    "master-bowed-out": "the previous master handed over",
    "master-demoted": "the previous master is demoted",
    "preempted-worse-master": "it is better than the previous master",
    "returned": "it is back in time after an interruption",
}
"""Messages for the reason codes with which a node reports that it became master as planned."""
_FAILOVER_CAUSES = {
    "nobody-there": "nobody else answered",
    "no-successor": "no other node took over from it",
    "master-timed-out": "no advert of the master within the dead time",
    "master-host-dead": "the host of the master does not answer",
    "master-process-dead": "the sidecar of the master is gone",
}
"""Messages for the reason codes of a takeover that was not planned."""
_OTHER_CAUSES = {
    "started": "its sidecar has started",
    "link-up": "its interface came up",
    "link-down": "its interface went down",
    "closed": "its sidecar stops, or the group was removed",
    "better-master": "it gave way to a better master",
    "parked-elsewhere": "it cannot serve, and another node answers for the addresses",
    "successor-heard": "it has handed over",
    "requested": "a handover was requested",
    "excluded": "it has left the election",
    "stalled": "its adverts were so late that a backup may have replaced it",
    "address-failed": "its kernel refused the addresses",
}
"""Messages for the reason codes of all other changes of a member's state."""
WARNING_REASONS: dict[str, EventReason] = {
    Reason.ADDRESS_TAKEN: EventReason.ADDRESS_CONFLICT,
    Reason.AUTHENTICATION_FAILED: EventReason.AUTHENTICATION_FAILED,
    Reason.HEALTH_CHECK_FAILED: EventReason.HEALTH_CHECK_FAILED,
    Reason.PODS_UNREACHABLE: EventReason.PODS_UNREACHABLE,
}


@dataclass(frozen=True, slots=True, kw_only=True)
class Event:
    """A Kubernetes Event about a CarpGroup, a Service or a Node."""

    group: str = ""
    """The name of the object. Despite the field's name, it can be a Service or a Node."""
    uid: str
    kind: str = "CarpGroup"
    namespace: str = ""
    """Set only for a Service."""
    reason: EventReason
    action: str
    """A verb in the imperative, as the Events API expects."""
    note: str
    warning: bool = False
    node: str = ""
    """The name of a related Node, if there is one."""
    when: str = ""
    """A value, usually a time, that distinguishes this Event from others with the same
    text."""

    @property
    def name(self) -> str:
        """The name of the Event object, which is the same for equal occurrences."""
        digest = hashlib.sha256(
            f"{self.uid}\0{self.reason}\0{self.note}\0{self.when}".encode()
        ).hexdigest()
        return f"{self.group}.{digest[:16]}"


def transition_events(
    group: CarpGroup, now: GroupStatus, reports: Mapping[str, GroupReport], outside: str = ""
) -> list[Event]:
    """Return Events for the differences between the group's stored status and the new one, ``now``.

    ``outside`` is the address of a master that is not a node of the cluster, if there is one.
    """
    accepted = ConditionType.ACCEPTED
    split_brain = ConditionType.SPLIT_BRAIN
    events = [
        _master_event(group, now, reports, outside),
        _accepted_event(group, group.status.condition(accepted), now.condition(accepted)),
        _split_brain_event(group, group.status.condition(split_brain), now.condition(split_brain)),
    ]
    return [event for event in events if event]


def warning_events(
    group: CarpGroup, before: Mapping[WarningKey, str], now: Mapping[WarningKey, str], time: str
) -> list[Event]:
    """Return an Event for each warning of a member that is in ``now`` but not in ``before``."""
    return [
        _event(group, WARNING_REASONS[reason], "Watch", note, node=node, when=time, warning=True)
        for (reason, node, subject), note in now.items()
        if (reason, node, subject) not in before
    ]


def spec_events(group: CarpGroup, before: Container[str], now: Iterable[str]) -> list[Event]:
    """Return an Event for each warning about the spec that is in ``now`` but not in ``before``."""
    when = str(group.generation)
    return [
        _event(group, EventReason.SPEC_WARNING, "Accept", note, when=when, warning=True)
        for note in now
        if note not in before
    ]


def key_events(group: CarpGroup, before: KeyRing | None, now: KeyRing) -> list[Event]:
    """Return an Event if the group has received its first key, or if a key rotation is complete."""
    secret = f"Secret {key_ring_name(group.name)} in the operator's namespace"
    if before is None or before.owner != now.owner:
        origin = f"is a copy of the one in Secret {group.secret}" if group.secret else "was made"
        if before and before.keys == now.keys:
            origin = "was restored"
        note = f"the key {origin}; it is {now.sign} of {secret}"
        return [_event(group, EventReason.KEY_CREATED, "MakeKey", note, when=now.owner)]
    if dropped := sorted(before.keys.keys() - now.keys.keys(), key=key_number):
        note = (
            f"every member signs with {now.sign} of {secret}; {', '.join(dropped)} is not "
            "accepted any more"
        )
        return [_event(group, EventReason.KEY_ROTATED, "RotateKey", note, when=now.owner)]
    return []


def handover_events(
    group: CarpGroup, before: Mapping[str, str], now: Mapping[str, str]
) -> list[Event]:
    """Return an Event for each node that has newly refused the requested handover.

    ``before`` and ``now`` map nodes to their error messages.
    """
    return [
        _event(
            group,
            EventReason.HANDOVER_REFUSED,
            "HandOver",
            f"{node} did not hand over: {error}",
            node=node,
            when=group.handover.id,
            warning=True,
        )
        for node, error in now.items()
        if group.handover and before.get(node) != error
    ]


def _master_event(
    group: CarpGroup, status: GroupStatus, reports: Mapping[str, GroupReport], external: str
) -> Event | None:
    """Return the Event for a change of the master, or None if there is nothing to report."""
    previous = group.status.master
    master = status.master
    addresses = status.summary.addresses
    if master is None:
        if previous is None:
            return None
        if not external:
            return _master_lost_event(group, previous, reports.get(previous.node))
        note = f"{external}, a member outside the cluster, has {addresses}, after {previous.node}"
        reason = EventReason.MASTER_ELECTED
        return _event(group, reason, "Elect", note, node=previous.node, when=previous.since)
    node = master.node
    if previous is not None and previous.node == node:
        return None

    code = reports[node].reason if node in reports else ""
    is_handover = code in _HANDOVER_CAUSES and previous is not None
    reason = EventReason.HANDOVER if is_handover else EventReason.MASTER_ELECTED
    note = f"{node} has {addresses}"
    if previous:
        note += f", after {previous.node}"
    if cause := describe_cause(code):
        note += f": {cause}"
    return _event(group, reason, "Elect", note, node=node, when=master.since)


def describe_cause(code: str) -> str:
    """Say why a member is in its state. An unknown reason code is returned as it is."""
    return (_FAILOVER_CAUSES | _HANDOVER_CAUSES | _OTHER_CAUSES).get(code, code)


def _master_lost_event(
    group: CarpGroup, previous: Master, report: GroupReport | None
) -> Event | None:
    """Return the Event for a group without a master. ``report`` is from the previous master."""
    # The addresses are parked: the kernel still serves them while the CARP daemon is replaced, so
    # clients have lost nothing.
    if report and report.parked:
        return None
    note = f"{previous.node} is not master any more, and no other member is"
    # The group's status ignores the report of a node that is not ready. But that node may still
    # serve the addresses, so the note says that we do not know.
    if report and report.state == "Master":
        note = (
            f"it is unknown whether {previous.node} is still master: its node is not ready or "
            "gone, and no other member is"
        )
    reason = EventReason.MASTER_LOST
    return _event(
        group, reason, "Elect", note, node=previous.node, when=previous.since, warning=True
    )


def _accepted_event(group: CarpGroup, before: k8s.Condition, now: k8s.Condition) -> Event | None:
    """Return the Event for a change of the Accepted condition. A valid new group gets none."""
    if before and (before.status, before.reason) == (now.status, now.reason):
        return None
    when = _transition_id(group, before)
    if now.status == "False":
        note = f"{now.reason}: {now.message}"
        return _event(group, EventReason.NOT_ACCEPTED, "Accept", note, when=when, warning=True)
    if not before:
        return None
    return _event(group, EventReason.ACCEPTED, "Accept", now.message, when=when)


def _split_brain_event(group: CarpGroup, before: k8s.Condition, now: k8s.Condition) -> Event | None:
    was_split = before.status == "True"
    is_split = now.status == "True"
    if was_split == is_split:
        return None
    reason = EventReason.SPLIT_BRAIN if is_split else EventReason.SPLIT_BRAIN_HEALED
    when = _transition_id(group, before)
    return _event(group, reason, "Elect", now.message, when=when, warning=is_split)


def _transition_id(group: CarpGroup, before: k8s.Condition) -> str:
    """Identify one change of a condition. The result stays the same if a write is retried."""
    return f"{group.generation} {before.last_transition_time}"


def _event(
    group: CarpGroup,
    reason: EventReason,
    action: str,
    note: str,
    *,
    node: str = "",
    when: str,
    warning: bool = False,
) -> Event:
    return Event(
        group=group.name,
        uid=group.uid,
        reason=reason,
        action=action,
        note=note,
        node=node,
        when=when,
        warning=warning,
    )


def avoidance_events(
    nodes: Mapping[str, Node], before: Mapping[str, Avoidance], now: Mapping[str, Avoidance]
) -> Iterator[Event]:
    """Yield an Event for each host that is avoided in only one of ``before`` and ``now``."""
    for host in sorted((before.keys() ^ now.keys()) & nodes.keys()):
        since, reporter, has_rules = now.get(host) or before[host]
        if host in now:
            reason = EventReason.HOST_AVOIDED
            consequence = ", so new connections avoid its pods" if has_rules else ""
            note = f"{host} has not answered {reporter} since {since}{consequence}"
        else:
            reason = EventReason.HOST_USED_AGAIN
            note = (
                f"no node avoids the pods of {host} any more"
                if has_rules
                else f"no node reports {host} as silent any more"
            )
        yield Event(
            kind="Node",
            group=host,
            uid=nodes[host].uid,
            reason=reason,
            action="Probe",
            note=note,
            when=since,
            warning=host in now,
        )
