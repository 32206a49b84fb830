"""Converts the CARP groups of an imported BSD or ucarp host to the settings of kubecarp.

A host that has a fault demotes itself by sending a higher advskew in its adverts.

The translation finds the interface by its subnet, and puts VHIDs that are demoted together into a
``sync_group``. It lists pfsync and scripts without translating them, and leaves out a VHID with
``balancing``, ``carpnodes`` or ``carpver 3``. A VHID is left out if one of its addresses or numbers
cannot be read, because such a group would become a second master. ``--join`` keeps the advskew
below 240 if there is room, because a demoted FreeBSD sends 240. ``import`` lists a setting whose
value depends on a command, a condition or an unknown variable.
"""

import re
from collections import Counter
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv6Address

from carp_protocol.election.rules import DEMOTED_ADVSKEW
from carp_protocol.packets.auth import PASSWORD_LENGTH
from carp_protocol.settings.table import MAX_ADDRESSES
from carp_protocol.settings.user_text import secret_warning
from carp_sidecar.importer.bsd.host import UNKNOWN, Address, BsdHost, System, Vhid

_ADVSKEW_STEP = 16
"""How much higher the advskew of a new backup is than that of the imported host.

The nodes of a CarpGroup in Kubernetes use the same step. People choose round numbers, so a third
member rarely has the resulting advskew.
"""
_MAX_ADVSKEW = 254
"""The highest usable advskew. With 255, a kubecarp member never becomes master."""
NO_PASSWORD = b"\0"
"""Stands for an empty password.

CARP pads its key with zeros, so a zero byte gives the same signatures. An empty key file would not
work, because kubecarp rejects it as a likely mistake.
"""


@dataclass
class ImportedGroup:
    """The settings with which kubecarp takes part in one imported CARP group."""

    source: Vhid
    name: str
    addresses: list[Address]
    advskew: int
    """The advskew of the imported host. A lower value is preferred in the election."""
    advbase: int
    preempts: bool
    password: bytes | None = field(repr=False)
    """None if the files do not reveal the password."""
    sync_group: str = ""

    @property
    def vhid(self) -> int:
        return self.source.numbers["vhid"]

    @property
    def peers(self) -> list[IPv4Address | IPv6Address]:
        """The unicast peers, limited to the IP versions of the group's addresses."""
        versions = {address.version for address in self.addresses}
        return [peer for version, peer in self.source.peers.items() if version in versions]

    @property
    def sent_advskew(self) -> int:
        """The advskew in the adverts of the imported host while it is healthy."""
        return (
            min(self.advskew, DEMOTED_ADVSKEW)
            if self.source.system is System.FREEBSD
            else self.advskew
        )

    @property
    def backup_advskew(self) -> int:
        """The advskew for a backup of the imported host.

        Where possible, it is chosen so that the backup loses to the imported host while that host
        is healthy, and wins while that host is demoted.
        """
        sent = self.sent_advskew
        beats_demoted = DEMOTED_ADVSKEW - 1
        limit = beats_demoted if sent < beats_demoted else _MAX_ADVSKEW
        return min(sent + _ADVSKEW_STEP, limit)

    @property
    def authentication(self) -> dict[str, str]:
        """The authentication settings that interoperate with the imported host, without the key."""
        if self.source.system is System.OPENBSD:
            return {"mode": "Compatible", "dialect": "OpenBSD"}
        return {"mode": "Compatible"}


def translate(host: BsdHost) -> list[ImportedGroup]:
    """Return a member for each VHID that kubecarp can join, and report the others in ``host``."""
    members = []
    used_by: dict[object, Vhid] = {}
    names: Counter[str] = Counter()
    unusable = _unusable_addresses(host)
    for vhid in sorted(host.vhids.values(), key=lambda vhid: vhid.line):
        addresses = _addresses(vhid, host)
        if not vhid.is_left_out:
            _drop_if_invalid(vhid, addresses, used_by, host)
        if vhid.is_left_out:
            continue
        _report_network(vhid, addresses, host)
        _report_unusable(vhid, addresses, unusable, host)
        preempts = vhid.preempts if vhid.system is System.UCARP else bool(host.preempts)
        members.append(
            ImportedGroup(
                vhid,
                _name(vhid, names),
                addresses,
                _advskew(vhid, host),
                _advbase(vhid, host),
                preempts,
                _key(vhid, host),
            )
        )
    _join_sync_groups(members, host)
    return members


def _addresses(vhid: Vhid, host: BsdHost) -> list[Address]:
    """Return the distinct addresses, with those in a subnet of the host first.

    The order matters because kubecarp finds the interface from the first address.
    """
    distinct = {address.ip: address for address in vhid.addresses}
    return sorted(
        distinct.values(),
        key=lambda address: (address.is_link_local, not _is_in_own_subnet(address, vhid, host)),
    )


def _is_in_own_subnet(address: Address, vhid: Vhid, host: BsdHost) -> bool:
    return any(address.ip in own.network for own in host.own_addresses.get(vhid.interface, ()))


def _drop_if_invalid(
    vhid: Vhid, addresses: list[Address], used_by: dict[object, Vhid], host: BsdHost
) -> None:
    """Drop the VHID if kubecarp would reject its group.

    ``used_by`` maps the addresses and VHIDs of the earlier groups to those groups, and is updated
    here.
    """
    # Each thing that only one group can have, with its name for the report.
    resources: dict[object, str] = {address.ip: str(address.ip) for address in addresses}
    if vhid.interface:  # Groups on different interfaces may have the same VHID.
        resources[vhid.interface, vhid.numbers.get("vhid")] = "The VHID of this interface"
    conflict = next((resource for resource in resources if resource in used_by), None)
    if "vhid" not in vhid.numbers:
        host.leave_out(vhid, vhid.line, "vhid", "There is none")
    elif not addresses:
        host.leave_out(vhid, vhid.line, "vhid", "It has no address")
    elif len(addresses) > MAX_ADDRESSES:
        host.leave_out(
            vhid,
            vhid.line,
            "vhid",
            f"It has more than {MAX_ADDRESSES} addresses. Divide them among several VHIDs",
        )
    elif any(
        address.ip.is_multicast or address.ip.is_unspecified or address.ip.is_loopback
        for address in addresses
    ):
        host.leave_out(
            vhid,
            vhid.line,
            "address",
            "A multicast, loopback or unspecified address cannot be a virtual one",
        )
    elif conflict:
        message = (
            f"{resources[conflict]} is in {used_by[conflict].line.place} too, "
            "but only one group can have it. Change one on all members"
        )
        host.leave_out(vhid, vhid.line, "vhid", message)
    else:
        # Register them only now, because a dropped VHID must not block a later one.
        used_by |= dict.fromkeys(resources, vhid)


def _report_network(vhid: Vhid, addresses: list[Address], host: BsdHost) -> None:
    first = addresses[0]
    shows_addresses = host.shows_addresses(vhid.interface, first.version)
    if first.is_link_local:
        host.leave(
            vhid.line,
            "interface",
            f"Every interface is in the subnet of {first.ip}, so set `interface`",
        )
    elif shows_addresses and not _is_in_own_subnet(first, vhid, host):
        message = (
            f"That host has no address of its own in the subnet of {first.ip}. "
            "If the new one has none either, set `interface`"
        )
        host.leave(vhid.line, "interface", message)
    if vhid.system is System.NETBSD and any(address.version == 6 for address in addresses):
        host.leave(
            vhid.line,
            "inet6",
            "NetBSD rejects the IPv6 adverts of other systems. Stop it before you start this group",
        )


def _unusable_addresses(host: BsdHost) -> dict[IPv4Address | IPv6Address, str]:
    """Return the addresses that cannot move between hosts, each with a description."""
    own = [address for addresses in host.own_addresses.values() for address in addresses]
    subnets = [
        address.network
        for address in own
        if address.version == 4 and address.network.num_addresses > 2
    ]
    own += [vhid.own_address for vhid in host.vhids.values() if vhid.own_address]
    broadcasts = {
        subnet.broadcast_address: f"the broadcast address of {subnet}" for subnet in subnets
    }
    return broadcasts | {address.ip: "that host's own address" for address in own}


def _report_unusable(
    vhid: Vhid,
    addresses: list[Address],
    unusable: dict[IPv4Address | IPv6Address, str],
    host: BsdHost,
) -> None:
    for address in addresses:
        if description := unusable.get(address.ip):
            host.leave(
                vhid.line,
                "address",
                f"{address.ip} is {description}, so it cannot move. "
                "Choose a free address on all members",
            )


def _name(vhid: Vhid, names: Counter[str]) -> str:
    """Return a unique group name such as ``em0-vhid1``, which is also valid in Kubernetes."""
    # If ucarp's --interface lacks its value, it takes the next word, which may be --pass=SECRET.
    # That must not end up in a name.
    is_name = re.fullmatch(r"[A-Za-z][\w.:-]{0,31}", vhid.interface)
    interface = re.sub(r"[^a-z0-9]+", "-", vhid.interface.lower()).strip("-") if is_name else ""
    name = f"{interface}-vhid{vhid.numbers['vhid']}".removeprefix("-")
    names[name] += 1
    return name if names[name] == 1 else f"{name}-{names[name]}"


def _advskew(vhid: Vhid, host: BsdHost) -> int:
    advskew = vhid.numbers.get("advskew", 0)
    if advskew > _MAX_ADVSKEW:
        host.leave(
            vhid.lines["advskew"],
            "advskew",
            f"It is {_MAX_ADVSKEW} now, because a member with 255 never becomes master",
        )
    return min(advskew, _MAX_ADVSKEW)


def _advbase(vhid: Vhid, host: BsdHost) -> int:
    advbase = vhid.numbers.get("advbase", 1)
    if advbase == 0:
        host.leave(
            vhid.lines["advbase"],
            "advbase",
            "It is 1 now, the shortest interval of Compatible mode. Set that on all members",
        )
    return max(advbase, 1)


def _key(vhid: Vhid, host: BsdHost) -> bytes | None:
    """Return the key that the imported host uses, or None if the files do not reveal it.

    ifconfig copies the password into 20 bytes with strlcpy(), so at most 19 bytes are used.
    """
    line = vhid.lines.get("pass", vhid.line)
    if UNKNOWN in vhid.password or "\n" in vhid.password or "\r" in vhid.password:
        return None
    password = vhid.password.encode(errors="surrogateescape")
    if not password:
        return NO_PASSWORD
    if len(password) > PASSWORD_LENGTH and vhid.system is System.UCARP:
        host.leave(
            line,
            "pass",
            f"ucarp does not start with more than {PASSWORD_LENGTH} bytes, so it is cut. "
            "Check the other members",
        )
    if oddity := secret_warning(password):
        host.leave(
            line,
            "pass",
            f"It has {oddity}, and is written as UTF-8. Check that all members have the same bytes",
        )
    return password[:PASSWORD_LENGTH]


def _join_sync_groups(members: list[ImportedGroup], host: BsdHost) -> None:
    """Put the groups that fail over together into sync groups, which always share one master.

    A BSD demotes all its VHIDs when one link fails. Except on OpenBSD, the demotion moves the
    addresses only if preemption is on.

    All groups of a sync group need the same advskew. So if two hosts share the load, each half
    becomes a sync group of its own.
    """
    together = [member for member in members if _moves_with_others(member)]
    sizes = Counter(member.advskew for member in together)
    for member in together:
        if sizes[member.advskew] > 1:  # A sync group gets the name of its first member.
            member.sync_group = next(
                other.name for other in together if other.advskew == member.advskew
            )
        if member.advskew != together[0].advskew:
            message = (
                f"That host demotes this VHID together with {together[0].name}, "
                "but a sync_group needs one advskew. "
                "To move it when another interface fails, add a health check with `link`"
            )
            line = member.source.lines.get("advskew", member.source.line)
            host.leave(line, "advskew", message)


def _moves_with_others(member: ImportedGroup) -> bool:
    # ucarp runs a separate process for each VHID.
    if member.source.system is System.UCARP:
        return False
    return member.source.system is System.OPENBSD or member.preempts
