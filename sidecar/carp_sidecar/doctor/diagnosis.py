"""Finds the problems of a network in the reports of its members. No IO.

A problem is one sentence about what happens and one about what to change. docs/how-to/networks.md says more about each product.
"""

__all__ = ["VIRTUAL_MACS", "FrameKind", "Report", "diagnose"]

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from enum import StrEnum
from ipaddress import IPv4Address
from typing import Any, Self

_CLOCK_S = 1.0
VIRTUAL_MACS = "00:00:5e:00:01:"
"""How the virtual MACs of all groups begin."""


class FrameKind(StrEnum):
    """The test frames. All but HELLO are like something that a group sends."""

    HELLO = "hello"
    """A broadcast from the interface's own MAC. Who receives it knows the sender."""
    MULTICAST = "multicast"
    """IP protocol 112 to 224.0.0.18."""
    UNICAST = "unicast"
    """IP protocol 112 to one member."""
    FROM_VIRTUAL_MAC = "from-virtual-mac"
    TO_VIRTUAL_MAC = "to-virtual-mac"
    """The answer to the one before. It counts for its receiver, from any sender."""
    ANNOUNCEMENT = "announcement"
    """Gratuitous ARP for the address of a group."""
    LARGE = "large"
    """As large as the interface of the sender allows."""


@dataclass(slots=True)
class Report:
    """What one member is, and what it received: for each kind of frame the MACs of the senders."""

    mac: str
    name: str
    source: str
    """The IP address of the interface."""
    mtu: int
    announces: bool = False
    """Whether it announces the address of the group to the others."""
    owner: str = ""
    """The MAC of another host that answers for the address; empty if none does."""
    has_address: bool = True
    """Whether an interface of the member has the address, as that of a master does."""
    clock_s: float = 0.0
    """By how much its clock is ahead of the clock of the member that asks."""
    spanning_tree: bool = False
    vhid_users: set[str] = field(default_factory=set)
    """The IP addresses that advertise the VHID of the group, or a VRID of the same number."""
    received: dict[FrameKind, set[str]] = field(default_factory=dict)
    vhids_in_use: list[dict[str, Any]] = field(default_factory=list)
    """Every number that is advertised on the network. It is not sent to other members, which receive the same adverts."""

    def to_json(self) -> dict[str, Any]:
        """All but the clock. For each sender, the received kinds are the bits of a number, so that 48 members fit into a frame."""
        senders = sorted(set().union(*self.received.values()))
        masks = {
            one: sum(
                1 << bit for bit, kind in enumerate(FrameKind) if one in self.received.get(kind, ())
            )
            for one in senders
        }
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
            "received": {one.replace(":", ""): mask for one, mask in masks.items()},
        }

    @classmethod
    def of_json_untrusted(cls, fields: Mapping[str, Any], now: float) -> Self:
        """The report that another member sent. ``now``: seconds since 1970. A bad one raises what Python raises for wrong types."""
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
            vhid_users={str(IPv4Address(one)) for one in fields["vhid_users"]},
            received={
                kind: {mac for mac, mask in masks.items() if mask >> bit & 1}
                for bit, kind in enumerate(FrameKind)
            },
        )


_Problem = Callable[[str, str, str], str]
"""Makes a sentence of the names of senders and receivers, and of the address or the MTUs."""
_SENTENCES: dict[FrameKind, _Problem] = {
    FrameKind.HELLO: lambda senders, receivers, _: (
        f"Broadcasts of {senders} do not reach {receivers}. Check that all are in the same VLAN, and that no filter separates them."
    ),
    FrameKind.UNICAST: lambda senders, receivers, _: (
        f"IP protocol 112 from {senders} does not reach {receivers}. Allow it in the firewall between them, in OpenStack with "
        "`openstack security group rule create --protocol 112 GROUP`."
    ),
    FrameKind.MULTICAST: lambda senders, receivers, _: (
        f"Multicast to 224.0.0.18 from {senders} does not reach {receivers}. Exempt this address from IGMP snooping, "
        "or send adverts to each member: `peers: {mode: Unicast}`."
    ),
    FrameKind.FROM_VIRTUAL_MAC: lambda senders, receivers, _: (
        f"Frames that {senders} sends from a virtual MAC do not reach {receivers}. So groups use the MAC of the interface there. "
        "If you want the virtual MAC, allow it: on VMware accept forged transmits and MAC address changes, on Hyper-V turn on MAC address "
        "spoofing, on Proxmox turn off the MAC filter, and on a switch allow more MACs for each port."
    ),
    FrameKind.TO_VIRTUAL_MAC: lambda _, receivers, __: (
        f"Frames to a virtual MAC do not reach {receivers}. So groups use the MAC of the interface there. If you want the virtual MAC, "
        "turn on promiscuous mode or MAC learning in the hypervisor, and with macvtap set `trustGuestRxFilters='yes'`."
    ),
    FrameKind.ANNOUNCEMENT: lambda senders, receivers, address: (
        f"ARP announcements of {address} from {senders} do not reach {receivers}, so clients would not find it. Allow the address at the "
        "port of each member, in ARP inspection, IP source guard or the IP filter of the hypervisor."
    ),
    FrameKind.LARGE: lambda senders, receivers, mtus: (
        f"Large frames from {senders} do not reach {receivers}. Set the same MTU on all members and the switch: {mtus}."
    ),
}


def _other_users(reports: Sequence[Report], vhid: int) -> set[str]:
    """CARP from a host of this test may be the group itself. VRRP cannot be."""
    strangers = set().union(*(report.vhid_users for report in reports)) - {
        report.source for report in reports
    }
    in_use = (user for report in reports for user in report.vhids_in_use)
    return strangers | {
        user["source"] for user in in_use if (user["vhid"], user["protocol"]) == (vhid, "VRRP")
    }


def diagnose(reports: Sequence[Report], address: str = "", vhid: int = 0) -> list[str]:
    """Every problem. ``address`` and ``vhid`` are those that the group will have."""
    members = {report.mac: report for report in reports}
    names = _names(reports)
    problems = [*_lost_frames(members, names, address)]
    for mac, report in members.items():
        if abs(report.clock_s) > _CLOCK_S:
            problems.append(
                f"The clock of {names[mac]} is {abs(report.clock_s):.0f} s off, which makes logs hard to compare. Set up NTP."
            )
    # A group that runs already answers with a virtual MAC, or with that of a member that has the address.
    owners = {one.owner for one in reports if one.owner and not one.owner.startswith(VIRTUAL_MACS)}
    if strangers := owners - members.keys():
        problems.append(
            f"The host with the MAC {min(strangers)} has {address}. Choose another address."
        )
    if programs := {mac for mac in owners & members.keys() if not members[mac].has_address}:
        other = "Another program, such as MetalLB, answers"
        problems.append(
            f"{other} for {address} on {_listed(programs, names)}. Choose another address, or stop that program first."
        )
    if users := _other_users(reports, vhid):
        problems.append(
            f"{' and '.join(sorted(users))} already uses VHID {vhid} on this network. Choose another one."
        )
    if blocked := {one.mac for one in reports if one.spanning_tree}:
        problems.append(
            f"The switch runs spanning tree at the port of {_listed(blocked, names)}. Make it an edge port (portfast), or the host is cut "
            "off for 30 s after it boots."
        )
    return problems


def _names(reports: Sequence[Report]) -> dict[str, str]:
    """By MAC, how a sentence names each member. Hosts with the same name get their address too."""
    counts = Counter(report.name for report in reports)
    return {
        one.mac: f"{one.name} ({one.source})" if counts[one.name] > 1 else one.name
        for one in reports
    }


def _listed(macs: set[str], names: Mapping[str, str]) -> str:
    *first, last = sorted(names[mac] for mac in macs)
    return f"{', '.join(first)} and {last}" if first else last


def _lost_frames(
    members: Mapping[str, Report], names: Mapping[str, str], address: str
) -> Iterator[str]:
    """A problem for each kind of frame that did not arrive everywhere."""
    mtus = ", ".join(f"{names[mac]} has {one.mtu}" for mac, one in members.items())
    for kind, sentence in _SENTENCES.items():
        lost = _lost(kind, members)
        if (
            kind is FrameKind.MULTICAST
        ):  # Where unicast is lost too, a firewall drops protocol 112, and the advice on multicast would not help.
            lost -= _lost(FrameKind.UNICAST, members)
        if lost:
            senders = _listed({sender for sender, _ in lost}, names)
            receivers = _listed({receiver for _, receiver in lost}, names)
            yield sentence(senders, receivers, mtus if kind is FrameKind.LARGE else address)


def _lost(kind: FrameKind, members: Mapping[str, Report]) -> set[tuple[str, str]]:
    """Sender and receiver of what did not arrive. If even HELLO is lost, the other kinds say nothing."""
    expected = {
        (sender, receiver) for sender in members for receiver in members if sender != receiver
    }
    if kind is not FrameKind.HELLO:
        expected -= _lost(FrameKind.HELLO, members)
    if kind is FrameKind.TO_VIRTUAL_MAC:
        # These frames are answers, so only a member whose frames from a virtual MAC have arrived can expect one. An answer of any member
        # is enough. So there is no sender to blame, and the receiver stands for both.
        arrived = expected - _lost(FrameKind.FROM_VIRTUAL_MAC, members)
        answered = {sender for sender, _ in arrived}
        return {(mac, mac) for mac in answered if not members[mac].received.get(kind)}
    if kind is FrameKind.ANNOUNCEMENT:  # A member sends none if a host has the address already.
        expected = {
            (sender, receiver) for sender, receiver in expected if members[sender].announces
        }
    return {
        (sender, receiver)
        for sender, receiver in expected
        if sender not in members[receiver].received.get(kind, ())
    }
