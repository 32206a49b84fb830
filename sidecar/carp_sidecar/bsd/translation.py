"""From the virtual hosts of a BSD or of ucarp to the members that kubecarp runs. No IO."""

__all__ = ["NO_PASSWORD", "Member", "translate"]

import re
from collections import Counter
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv6Address

from carp_protocol.auth import PASSWORD_LENGTH
from carp_protocol.config_table import MAX_ADDRESSES
from carp_protocol.user_text import secret_warning
from carp_sidecar.bsd.host import UNKNOWN, Address, Host, System, Vhid

_ADVSKEW_STEP = 16
"""Between that host and a backup, as between the nodes of a CarpGroup. People choose round numbers, so a third member rarely has it."""
_DEMOTED = 240
"""The advskew of a demoted FreeBSD, NetBSD or ucarp. FreeBSD never sends more."""
_WORST = 254
"""With 255, a member of kubecarp never becomes master."""
NO_PASSWORD = b"\0"
"""CARP fills its key with zeros, so this signs like no password. kubecarp refuses an empty file, which is usually a mistake."""


@dataclass
class Member:
    """A group of kubecarp, before it is written for a host or for Kubernetes."""

    source: Vhid
    name: str
    addresses: list[Address]
    advskew: int
    """The one of that host."""
    advbase: int
    preempts: bool
    password: bytes | None = field(repr=False)
    """None if the files do not have it."""
    sync_group: str = ""

    @property
    def vhid(self) -> int:
        return self.source.numbers["vhid"]

    @property
    def peers(self) -> list[IPv4Address | IPv6Address]:
        """A peer counts only if the group has an address of its IP version."""
        versions = {address.version for address in self.addresses}
        return [peer for version, peer in self.source.peers.items() if version in versions]

    @property
    def sent_advskew(self) -> int:
        """What the adverts of that host have while it is healthy."""
        return min(self.advskew, _DEMOTED) if self.source.system is System.FREEBSD else self.advskew

    @property
    def backup_advskew(self) -> int:
        """Worse than that host, but better than that host when it is demoted, as far as there is room."""
        sent = self.sent_advskew
        return min(sent + _ADVSKEW_STEP, _DEMOTED - 1 if sent < _DEMOTED - 1 else _WORST)

    @property
    def authentication(self) -> dict[str, str]:
        return {"mode": "Compatible"} | (
            {"dialect": "OpenBSD"} if self.source.system is System.OPENBSD else {}
        )


def translate(host: Host) -> list[Member]:
    """A member for each VHID that kubecarp can share. The others are in the host's list."""
    members = []
    owners: dict[object, Vhid] = {}
    names: Counter[str] = Counter()
    unusable = _unusable_addresses(host)
    for vhid in sorted(host.vhids.values(), key=lambda vhid: vhid.line):
        addresses = _addresses(vhid, host)
        if not vhid.is_left_out:
            _check(vhid, addresses, owners, host)
        if vhid.is_left_out:
            continue
        _report_network(vhid, addresses, host)
        _report_unusable(vhid, addresses, unusable, host)
        preempts = vhid.preempts if vhid.system is System.UCARP else bool(host.preempts)
        members.append(
            Member(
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


def _addresses(vhid: Vhid, host: Host) -> list[Address]:
    """Each address once. kubecarp finds the interface by the first one, so that should be in a subnet of the host."""
    different = {address.ip: address for address in vhid.addresses}
    return sorted(
        different.values(),
        key=lambda address: (address.is_link_local, not _is_in_own_subnet(address, vhid, host)),
    )


def _is_in_own_subnet(address: Address, vhid: Vhid, host: Host) -> bool:
    return any(address.ip in own.network for own in host.own_addresses.get(vhid.interface, ()))


def _check(vhid: Vhid, addresses: list[Address], owners: dict[object, Vhid], host: Host) -> None:
    """Leave the VHID out if kubecarp would refuse its group. ``owners`` has the addresses and VHIDs of the groups before it."""
    # A claim is something that only one group can have, with its name for the report.
    claims: dict[object, str] = {address.ip: str(address.ip) for address in addresses}
    if vhid.interface:  # Groups on different interfaces may have the same VHID.
        claims[vhid.interface, vhid.numbers.get("vhid")] = "The VHID of this interface"
    taken = next((claim for claim in claims if claim in owners), None)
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
    elif taken:
        why = f"{claims[taken]} is in {owners[taken].line.place} too, but only one group can have it. Change one on all members"
        host.leave_out(vhid, vhid.line, "vhid", why)
    else:
        owners |= dict.fromkeys(
            claims, vhid
        )  # Only now, because a VHID that is left out must not keep a later one out.


def _report_network(vhid: Vhid, addresses: list[Address], host: Host) -> None:
    first = addresses[0]
    if first.is_link_local:
        host.leave(
            vhid.line,
            "interface",
            f"Every interface is in the subnet of {first.ip}, so set `interface`",
        )
    elif host.own_addresses.get(vhid.interface) and not _is_in_own_subnet(first, vhid, host):
        why = f"That host has no address of its own in the subnet of {first.ip}. If the new one has none either, set `interface`"
        host.leave(vhid.line, "interface", why)
    if vhid.system is System.NETBSD and any(address.version == 6 for address in addresses):
        host.leave(
            vhid.line,
            "inet6",
            "NetBSD rejects the IPv6 adverts of other systems. Stop it before you start this group",
        )


def _unusable_addresses(host: Host) -> dict[IPv4Address | IPv6Address, str]:
    """The addresses that cannot move between hosts, each with a phrase that says what it is."""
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
    vhid: Vhid, addresses: list[Address], unusable: dict[IPv4Address | IPv6Address, str], host: Host
) -> None:
    for address in addresses:
        if what := unusable.get(address.ip):
            host.leave(
                vhid.line,
                "address",
                f"{address.ip} is {what}, so it cannot move. Choose a free address on all members",
            )


def _name(vhid: Vhid, names: Counter[str]) -> str:
    """Such as ``em0-vhid1``. Kubernetes accepts it too."""
    is_name = re.fullmatch(
        r"[A-Za-z][\w.:-]{0,31}", vhid.interface
    )  # After an option without its value, it may be --pass=...
    interface = re.sub(r"[^a-z0-9]+", "-", vhid.interface.lower()).strip("-") if is_name else ""
    name = f"{interface}-vhid{vhid.numbers['vhid']}".removeprefix("-")
    names[name] += 1
    return name if names[name] == 1 else f"{name}-{names[name]}"


def _advskew(vhid: Vhid, host: Host) -> int:
    advskew = vhid.numbers.get("advskew", 0)
    if advskew > _WORST:
        host.leave(
            vhid.lines["advskew"],
            "advskew",
            f"It is {_WORST} now, because a member with 255 never becomes master",
        )
    return min(advskew, _WORST)


def _advbase(vhid: Vhid, host: Host) -> int:
    advbase = vhid.numbers.get("advbase", 1)
    if advbase == 0:
        host.leave(
            vhid.lines["advbase"],
            "advbase",
            "It is 1 now, the shortest interval of Compatible mode. Set that on all members",
        )
    return max(advbase, 1)


def _key(vhid: Vhid, host: Host) -> bytes | None:
    """The bytes that the kernel of that host has. ifconfig copies the password with strlcpy() into 20 bytes, so 19 remain."""
    line = vhid.lines.get("pass", vhid.line)
    if UNKNOWN in vhid.password or "\n" in vhid.password or "\r" in vhid.password:
        return None
    password = vhid.password.encode()
    if not password:
        return NO_PASSWORD
    if len(password) > PASSWORD_LENGTH and vhid.system is System.UCARP:
        host.leave(
            line,
            "pass",
            f"ucarp does not start with more than {PASSWORD_LENGTH} bytes, so it is cut. Check the other members",
        )
    if oddity := secret_warning(password):
        host.leave(
            line,
            "pass",
            f"It has {oddity}, and is written as UTF-8. Check that all members have the same bytes",
        )
    return password[:PASSWORD_LENGTH]


def _join_sync_groups(members: list[Member], host: Host) -> None:
    """A BSD demotes all its VHIDs when one link fails. Except on OpenBSD, that moves addresses only with preemption.

    The groups of a sync group need one advskew. So if two hosts share the load, each half becomes a sync group of its own.
    """
    together = [member for member in members if _moves_with_others(member)]
    sizes = Counter(member.advskew for member in together)
    for member in together:
        if sizes[member.advskew] > 1:  # A sync group gets the name of its first member.
            member.sync_group = next(
                other.name for other in together if other.advskew == member.advskew
            )
        if member.advskew != together[0].advskew:
            why = (
                f"That host demotes this VHID together with {together[0].name}, but a sync_group needs one advskew. "
                "To move it when another interface fails, add a health check with `link`"
            )
            line = member.source.lines.get("advskew", member.source.line)
            host.leave(line, "advskew", why)


def _moves_with_others(member: Member) -> bool:
    if member.source.system is System.UCARP:  # Each VHID is a process of its own.
        return False
    return member.source.system is System.OPENBSD or member.preempts
