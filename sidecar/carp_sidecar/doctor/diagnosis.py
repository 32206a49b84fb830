"""Turns the results of ``carp-sidecar doctor`` into a list of network problems. It does no I/O.

Each member reports which test frames it has received. The message for a problem says what happens,
and what to change. The manual says more about each hypervisor and switch.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from ipaddress import IPv4Address
from typing import Any, Self

from carp_common.status.sidecar import VhidInUse

_MAX_CLOCK_OFFSET_S = 1.0
VIRTUAL_MACS = "00:00:5e:00:01:"
"""The prefix of all virtual MACs. The last byte is the VHID."""


class FrameKind(StrEnum):
    """The kinds of test frame. Each except ``HELLO`` imitates traffic that a group needs."""

    HELLO = "hello"
    """A broadcast from the interface's own MAC, which introduces the sender to the others."""
    MULTICAST = "multicast"
    """IP protocol 112 to 224.0.0.18."""
    UNICAST = "unicast"
    """IP protocol 112 to one member."""
    FROM_VIRTUAL_MAC = "from-virtual-mac"
    """A broadcast from a virtual MAC."""
    TO_VIRTUAL_MAC = "to-virtual-mac"
    """The reply to ``FROM_VIRTUAL_MAC``. One reply from any member is enough to pass."""
    ANNOUNCEMENT = "announcement"
    """Gratuitous ARP for the address of a group."""
    LARGE = "large"
    """A datagram as large as the sender's MTU allows."""


@dataclass(slots=True)
class Report:
    """One member's description of itself, and of what it has received."""

    mac: str
    name: str
    source: str
    """The IP address of the interface."""
    mtu: int
    announces: bool = False
    """Whether the member sends gratuitous ARP for the group's address to the others."""
    owner: str = ""
    """The MAC of another host that answers ARP for the group's address, or ``""`` if none does."""
    has_address: bool = True
    """Whether the group's address is configured on this member, as it is on a master."""
    clock_s: float = 0.0
    """How many seconds the member's clock is ahead of the local one."""
    spanning_tree: bool = False
    """Whether the member receives spanning tree frames from its switch port."""
    vhid_users: set[str] = field(default_factory=set)
    """The IP addresses that advertise the VHID of the group, or a VRID of the same number."""
    received: dict[FrameKind, set[str]] = field(default_factory=dict)
    """For each kind of test frame, the MACs of the members from which it has arrived."""
    vhids_in_use: list[VhidInUse] = field(default_factory=list)
    """Every VHID and VRID that is advertised on the network.

    This is not sent to the other members, because they receive the same adverts.
    """

    def to_json(self) -> dict[str, Any]:
        """Return the report as it is sent to the other members, without the clock.

        The kinds received from each sender are packed into a bit mask, so that a report about 48
        members fits into one frame.
        """
        senders = sorted(set().union(*self.received.values()))
        masks = dict.fromkeys(senders, 0)
        for bit, kind in enumerate(FrameKind):
            for sender in self.received.get(kind, ()):
                masks[sender] |= 1 << bit
        return {
            "mac": self.mac,
            "name": self.name,
            "source": self.source,
            "mtu": self.mtu,
            "announces": self.announces,
            "owner": self.owner,
            "has_address": self.has_address,
            "spanning_tree": self.spanning_tree,
            "vhid_users": sorted(self.vhid_users),
            "received": {sender.replace(":", ""): mask for sender, mask in masks.items()},
        }

    @classmethod
    def of_json_untrusted(cls, fields: Mapping[str, Any], now: float) -> Self:
        """Parse the report of another member. ``now`` is the local time since the epoch.

        A malformed report raises a built-in exception, such as KeyError, TypeError or ValueError.
        """
        masks = {bytes.fromhex(mac).hex(":"): int(mask) for mac, mask in fields["received"].items()}
        return cls(
            mac=bytes.fromhex(fields["mac"].replace(":", "")).hex(":"),
            name=str(fields["name"])[:64],
            source=str(IPv4Address(fields["source"])),
            mtu=int(fields["mtu"]),
            announces=bool(fields["announces"]),
            owner=str(fields["owner"])[:17],
            has_address=bool(fields.get("has_address", True)),
            clock_s=float(fields["time"]) - now,
            spanning_tree=bool(fields["spanning_tree"]),
            vhid_users={str(IPv4Address(user)) for user in fields["vhid_users"]},
            received={
                kind: {mac for mac, mask in masks.items() if mask >> bit & 1}
                for bit, kind in enumerate(FrameKind)
            },
        )


_MessageTemplate = Callable[[str, str, str], str]
"""Builds a message from the senders' names, the receivers' names and a detail.

The detail is the group's address or the list of MTUs.
"""
_MESSAGES: dict[FrameKind, _MessageTemplate] = {
    FrameKind.HELLO: lambda senders, receivers, _: (
        f"Broadcasts of {senders} do not reach {receivers}. "
        "Check that all are in the same VLAN, and that no filter separates them."
    ),
    FrameKind.UNICAST: lambda senders, receivers, _: (
        f"IP protocol 112 from {senders} does not reach {receivers}. "
        "Allow it in the firewall between them, in OpenStack with "
        "`openstack security group rule create --protocol 112 GROUP`."
    ),
    FrameKind.MULTICAST: lambda senders, receivers, _: (
        f"Multicast to 224.0.0.18 from {senders} does not reach {receivers}. "
        "Exempt this address from IGMP snooping, "
        "or send adverts to each member: `peers: {mode: Unicast}`."
    ),
    FrameKind.FROM_VIRTUAL_MAC: lambda senders, receivers, _: (
        f"Frames that {senders} sends from a virtual MAC do not reach {receivers}. "
        "So groups use the MAC of the interface there. "
        "If you want the virtual MAC, allow it: on VMware accept forged transmits and MAC "
        "address changes, on Hyper-V turn on MAC address spoofing, on Proxmox turn off the MAC "
        "filter, and on a switch allow more MACs for each port."
    ),
    FrameKind.TO_VIRTUAL_MAC: lambda _, receivers, __: (
        f"Frames to a virtual MAC do not reach {receivers}. "
        "So groups use the MAC of the interface there. If you want the virtual MAC, "
        "turn on promiscuous mode or MAC learning in the hypervisor, "
        "and with macvtap set `trustGuestRxFilters='yes'`."
    ),
    FrameKind.ANNOUNCEMENT: lambda senders, receivers, address: (
        f"ARP announcements of {address} from {senders} do not reach {receivers}, "
        "so clients would not find it. Allow the address at the port of each member, "
        "in ARP inspection, IP source guard or the IP filter of the hypervisor."
    ),
    FrameKind.LARGE: lambda senders, receivers, mtus: (
        f"Large frames from {senders} do not reach {receivers}. "
        f"Set the same MTU on all members and the switch: {mtus}."
    ),
}


def _other_users(reports: Sequence[Report], vhid: int) -> set[str]:
    """Return the addresses of the routers that already use the VHID for something else.

    CARP adverts from a member of this test are ignored, because the group itself may already be
    running. VRRP adverts are a conflict even if a member sends them.
    """
    advertisers = set().union(*(report.vhid_users for report in reports))
    members = {report.source for report in reports}
    vrrp_routers = {
        user["source"]
        for report in reports
        for user in report.vhids_in_use
        if (user["vhid"], user["protocol"]) == (vhid, "VRRP")
    }
    return (advertisers - members) | vrrp_routers


def diagnose(reports: Sequence[Report], address: str = "", vhid: int = 0) -> list[str]:
    """Return a message for each problem. ``address`` and ``vhid`` are those of the future group."""
    members = {report.mac: report for report in reports}
    names = _names(reports)
    problems = [*_lost_frames(members, names, address)]
    for mac, report in members.items():
        if abs(report.clock_s) > _MAX_CLOCK_OFFSET_S:
            problems.append(
                f"The clock of {names[mac]} is {abs(report.clock_s):.0f} s off, "
                "which makes logs hard to compare. Set up NTP."
            )
    # If the group is already running, its address is answered from a virtual MAC, or by a member
    # that has the address. Neither is a conflict.
    owners = {
        report.owner
        for report in reports
        if report.owner and not report.owner.startswith(VIRTUAL_MACS)
    }
    if foreign := owners - members.keys():
        problems.append(
            f"The host with the MAC {min(foreign)} has {address}. Choose another address."
        )
    if other_programs := {mac for mac in owners & members.keys() if not members[mac].has_address}:
        other = "Another program, such as MetalLB, answers"
        problems.append(
            f"{other} for {address} on {_join_names(other_programs, names)}. "
            "Choose another address, or stop that program first."
        )
    if users := _other_users(reports, vhid):
        problems.append(
            f"{' and '.join(sorted(users))} already uses VHID {vhid} on this network. "
            "Choose another one."
        )
    if blocked := {report.mac for report in reports if report.spanning_tree}:
        problems.append(
            f"The switch runs spanning tree at the port of {_join_names(blocked, names)}. "
            "Make it an edge port (portfast), or the host is cut "
            "off for 30 s after it boots."
        )
    return problems


def _names(reports: Sequence[Report]) -> dict[str, str]:
    """Return the display name of each member by MAC.

    A duplicate name gets the IP address appended.
    """
    counts = Counter(report.name for report in reports)
    return {
        report.mac: f"{report.name} ({report.source})" if counts[report.name] > 1 else report.name
        for report in reports
    }


def _join_names(macs: set[str], names: Mapping[str, str]) -> str:
    *first, last = sorted(names[mac] for mac in macs)
    return f"{', '.join(first)} and {last}" if first else last


def _lost_frames(
    members: Mapping[str, Report], names: Mapping[str, str], address: str
) -> Iterator[str]:
    """Yield a message for each kind of frame that did not reach every member."""
    mtus = ", ".join(f"{names[mac]} has {report.mtu}" for mac, report in members.items())
    for kind, template in _MESSAGES.items():
        lost = _lost_pairs(kind, members)
        # Where unicast is lost too, a firewall drops protocol 112, and the advice on multicast
        # would not help.
        if kind is FrameKind.MULTICAST:
            lost -= _lost_pairs(FrameKind.UNICAST, members)
        if lost:
            senders = _join_names({sender for sender, _ in lost}, names)
            receivers = _join_names({receiver for _, receiver in lost}, names)
            yield template(senders, receivers, mtus if kind is FrameKind.LARGE else address)


def _lost_pairs(kind: FrameKind, members: Mapping[str, Report]) -> set[tuple[str, str]]:
    """Return the MACs of sender and receiver wherever a frame of this kind did not arrive.

    If even ``HELLO`` is lost between two members, the other kinds tell nothing new and are not
    reported.
    """
    expected = {
        (sender, receiver) for sender in members for receiver in members if sender != receiver
    }
    if kind is not FrameKind.HELLO:
        expected -= _lost_pairs(FrameKind.HELLO, members)
    if kind is FrameKind.TO_VIRTUAL_MAC:
        # These frames are replies, so only a member whose frames from a virtual MAC have arrived
        # can expect one. A reply from any member is enough. So there is no sender to blame, and the
        # pair contains the receiver twice.
        arrived = expected - _lost_pairs(FrameKind.FROM_VIRTUAL_MAC, members)
        answered = {sender for sender, _ in arrived}
        return {(mac, mac) for mac in answered if not members[mac].received.get(kind)}
    if kind is FrameKind.ANNOUNCEMENT:  # A member sends none if the address is in use.
        expected = {
            (sender, receiver) for sender, receiver in expected if members[sender].announces
        }
    return {
        (sender, receiver)
        for sender, receiver in expected
        if sender not in members[receiver].received.get(kind, ())
    }
