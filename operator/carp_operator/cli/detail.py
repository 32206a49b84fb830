"""The picture that ``describe`` shows: one group, fact by fact. No IO."""

__all__ = ["Detail", "capture_command", "render_detail"]

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from ipaddress import ip_address

from rich.console import RenderableType
from rich.text import Text

from carp_common.output import shell_quote
from carp_operator.api.node import Node
from carp_operator.api.reasons import ConditionType, SpreadReason
from carp_operator.plan.shares import SpreadStatus
from carp_protocol.config import MacAddress, PeerMode

from .findings import Finding, Level
from .rotation_progress import Phase, Rotation
from .snapshot import ConditionSnapshot, EventSnapshot, GroupSnapshot, MemberSnapshot
from .terminal import fact_table, message_table, styled, wrapping_table
from .text import age, clean, count, listed
from .views import LEVEL_STYLES

_BAD_WHEN_TRUE = {
    ConditionType.RECONCILING,
    ConditionType.STALLED,
    ConditionType.DEGRADED,
    ConditionType.SPLIT_BRAIN,
    ConditionType.UNSERVED,
}
_ANSWERS = {"True": "yes", "False": "no"}
_SHOWN_EVENTS = 8
_STATE_STYLES = {"Master": "green", "Unknown": "yellow", "Init": "yellow"}


@dataclass(frozen=True, slots=True, kw_only=True)
class Detail:
    """What is known of one group."""

    group: GroupSnapshot
    findings: tuple[Finding, ...]
    events: tuple[EventSnapshot, ...]
    rotation: Rotation | None
    nodes: Mapping[str, Node]
    services: Mapping[str, list[str]] = field(default_factory=dict)
    """By address: the Services that have it, as namespace/name."""
    spread: Mapping[str, SpreadStatus] = field(default_factory=dict)
    """By address."""


def render_detail(detail: Detail, now: float) -> list[RenderableType]:
    """Facts, members, conditions, Events, and how to see it on the wire."""
    group = detail.group
    picture: list[RenderableType] = [fact_table(_facts(detail, now))]
    if detail.findings:
        picture += [
            Text(),
            Text("What to look at:"),
            message_table(
                (f"  {f.word}", f.sentence, LEVEL_STYLES[f.level]) for f in detail.findings
            ),
        ]
    if group.members:
        title = f"Members, the best first ({group.ready_count} of {group.member_count} could have the addresses):"
        headers = ("  NODE", "STATE", "FOR", "PRIORITY", "DEMOTION", "INTERFACE", "WHY")
        picture += [
            Text(),
            Text(title),
            wrapping_table(headers, (_member(member, detail, now) for member in group.members)),
        ]
        if len(group.members) < group.member_count:  # A status lists only 64 members.
            picture.append(Text(f"  and {group.member_count - len(group.members)} more"))
    picture += _shares(detail.spread)
    if group.conditions:
        picture += [
            Text(),
            Text("Conditions:"),
            wrapping_table(
                ("  TYPE", "IS", "FOR", "REASON"),
                (_condition(c, now) for c in group.conditions.values()),
            ),
        ]
    picture += _events(detail.events, now)
    if (capture := capture_command(group)) is not None:
        picture += [Text(), Text("See its adverts, on a member:"), Text(f"  {capture}")]
    return picture


def _events(events: tuple[EventSnapshot, ...], now: float) -> list[RenderableType]:
    shown = events[-_SHOWN_EVENTS:]
    if not shown:
        return []
    title = (
        "Events:"
        if len(shown) == len(events)
        else f"Events (the last {len(shown)} of {len(events)}):"
    )
    lines = []
    for event in shown:
        when = age(event.time, now) or "-"
        style = "yellow" if event.warning else ""
        lines.append((f"  {when} ago", f"{event.reason}: {event.note}", style))
    return [Text(), Text(title), message_table(lines)]


_MACS = {
    MacAddress.AUTO: "{}, or that of the interface where the network does not carry it",
    MacAddress.VIRTUAL: "{}",
    MacAddress.INTERFACE: "that of the interface",
}


def _facts(detail: Detail, now: float) -> Iterator[tuple[str, str]]:
    group = detail.group
    yield "Group", f"{group.name} (VHID {group.vhid})" if group.vhid else group.name
    for address in group.addresses:
        services = detail.services.get(address)
        yield "Addresses", f"{address} (Service {listed(services)})" if services else address
    yield "Master", _master(group, now)
    yield "Successor", group.successor or "nobody: no other member could take over"
    yield "Mode", f"{group.mode.value}, an advert every {group.interval}, {_peers(group)}"
    virtual = f"00:00:5e:00:01:{group.vhid:02x}" if group.vhid else "virtual"
    yield "MAC", _MACS[group.mac_address].format(virtual)
    yield (
        "Preemption",
        "a better member takes the addresses back"
        if group.preempts
        else "a member that comes back leaves them there, except in the first minutes",
    )
    yield "On cordon", "stays on the node" if group.keeps_on_cordon else "hands over"
    if group.health_checks:
        yield "Checks", listed(group.health_checks)
    yield "Key", _key(group, detail.rotation)
    yield "Transitions", count(group.transitions, "change of the master", "changes of the master")


def _master(group: GroupSnapshot, now: float) -> str:
    if not group.master:
        return "no node has the addresses"
    where = f" on {group.interface}" if group.interface else ""
    since = f", for {age(group.since, now)} (since {group.since})" if group.since else ""
    return f"{group.master}{where}{since}"


def _peers(group: GroupSnapshot) -> str:
    return "to each member (unicast)" if group.peer_mode is PeerMode.UNICAST else "multicast"


def _key(group: GroupSnapshot, rotation: Rotation | None) -> str:
    source = f"from your Secret {group.secret}" if group.secret else "made by the operator"
    if rotation is None or rotation.settled:
        return source
    what = {
        Phase.ACCEPT: "is being replaced, step accept (1 of 3)",
        Phase.SEND: "is being replaced, step send (2 of 3)",
        Phase.SETTLED: "the newest order is not everywhere yet",
    }[rotation.phase]
    return (
        f"{source}; {what}{f', waiting for {listed(rotation.waiting)}' if rotation.waiting else ''}"
    )


def _member(member: MemberSnapshot, detail: Detail, now: float) -> list[object]:
    style = _STATE_STYLES.get(member.state, "")
    node = detail.nodes.get(member.node)
    standing = [
        word
        for word, true in (
            ("maintenance", node and node.maintenance),
            ("cordoned", node and node.cordoned),
        )
        if true
    ]
    why = "; ".join(filter(None, (member.reason, member.message, ", ".join(standing))))
    return [
        f"  {member.node}",
        styled(member.state, style if member.ready else "yellow"),
        age(member.since, now),
        member.priority,
        member.demotion,
        member.interface,
        styled(why, "" if member.ready else "yellow"),
    ]


def _shares(spread: Mapping[str, SpreadStatus]) -> Iterator[RenderableType]:
    """Addresses with the same shares have one table, because a group can have 32."""
    alike: dict[SpreadStatus, list[str]] = {}
    for address, sharing in spread.items():
        alike.setdefault(sharing, []).append(address)
    for sharing, addresses in alike.items():
        alone = "" if sharing.reason is SpreadReason.SPREAD else f" (not spread: {sharing.reason})"
        yield from (Text(), Text(clean(f"Shares of {', '.join(addresses)}{alone}:")))
        if sharing.shares:
            cells = (
                [
                    f"  {one.node}",
                    f"{one.percent:.1f}%",
                    ": ".join(filter(None, (one.reason, one.message))),
                ]
                for one in sharing.shares
            )
            yield wrapping_table(("  NODE", "SHARE", "WHY NONE"), cells)
        else:
            yield Text(clean(f"  {sharing.message}"))


def _condition(condition: ConditionSnapshot, now: float) -> list[object]:
    bad = condition.status == ("True" if condition.type in _BAD_WHEN_TRUE else "False")
    style = LEVEL_STYLES[Level.LOOK] if bad else ""
    said = f"{condition.reason}: {condition.message}" if condition.message else condition.reason
    return [
        f"  {condition.type}",
        styled(_ANSWERS.get(condition.status, "unknown"), style),
        age(condition.since, now),
        said,
    ]


def capture_command(group: GroupSnapshot) -> str | None:
    """A tcpdump command that shows the adverts of this group and of no other; None while it has no VHID.

    ``-T carp``, because tcpdump takes IP protocol 112 for VRRP. The VHID is the second byte behind the IP header.
    """
    if not group.vhid:
        return None
    versions = {ip_address(address).version for address in group.addresses}
    filters = {
        4: f"ip proto 112 and ip[21] = {group.vhid}",
        6: f"ip6 proto 112 and ip6[41] = {group.vhid}",
    }
    wanted = [filters[version] for version in sorted(versions)]
    expression = wanted[0] if len(wanted) == 1 else " or ".join(f"({one})" for one in wanted)
    return f"tcpdump -nvi {shell_quote(group.interface or 'any')} -T carp '{expression}'"
