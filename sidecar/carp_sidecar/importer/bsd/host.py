"""The CARP settings of an imported host, independent of the file format.

A ``BsdHost`` validates each value, and collects the report: the statements that cannot be
translated exactly, each with advice for the user.

The report is the attribute ``left``, as in "left to the user".
"""

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import Enum
from ipaddress import IPv4Address, IPv4Interface, IPv6Address, IPv6Interface, ip_interface

from carp_protocol.errors import ConfigError, Problem
from carp_sidecar.importer.lines import Line

Address = IPv4Interface | IPv6Interface

UNKNOWN = "\0"
"""A placeholder for text that only a shell or a template engine could produce.

It cannot occur in the input, because files with a NUL character are rejected when they are read.
"""
UNKNOWN_VALUE = (
    "depends on a command, a condition, a template or a variable that these files do not set"
)
"""The part of a message that explains a value containing ``UNKNOWN``."""

_RANGES = {"vhid": (1, 255), "advskew": (0, 255), "advbase": (0, 254)}
_MAX_VHIDS = 2000
_MAX_ADDRESSES = 10_000


class UnreadableFile(ConfigError):
    """The file, or the line at ``place``, cannot be imported at all."""

    def __init__(self, place: str, message: str) -> None:
        super().__init__([Problem(place, message)])


class System(Enum):
    """The CARP implementation of the imported host. OPNsense and pfSense use FreeBSD's."""

    FREEBSD = "FreeBSD"
    OPENBSD = "OpenBSD"
    NETBSD = "NetBSD"
    UCARP = "ucarp"


@dataclass
class Vhid:
    """One CARP group of the imported host, identified by its virtual host ID (VHID).

    Several statements may contribute to it.
    """

    line: Line
    system: System
    interface: str = ""
    numbers: dict[str, int] = field(default_factory=dict)
    """The values of ``vhid``, ``advskew`` and ``advbase``, if the files set them."""
    addresses: list[Address] = field(default_factory=list)
    password: str = field(default="", repr=False)
    password_file: str = ""
    peers: dict[int, IPv4Address | IPv6Address] = field(default_factory=dict)
    """The destination of unicast adverts, by IP version."""
    preempts: bool = False
    """Whether ucarp preempts. For the BSDs, see the host-wide ``BsdHost.preempts``."""
    lines: dict[str, Line] = field(default_factory=dict)
    """The line that made each setting, by keyword."""
    is_left_out: bool = False
    """Whether the VHID cannot be imported, so that no group is written for it."""
    own_address: Address | None = None
    """The source address of ucarp's adverts."""


class BsdHost:
    """The settings found so far, and the report of what cannot be translated exactly.

    The report identifies a statement by its keyword and never quotes its other words, because any
    of them may be a password.
    """

    def __init__(self) -> None:
        self.vhids: dict[object, Vhid] = {}
        """The CARP groups, by the key that the parser passed to ``vhid()``."""
        self.own_addresses: dict[str, list[Address]] = {}
        """The host's addresses that have no VHID, by interface."""
        self.configured: set[str] = set()
        """The interfaces whose own configuration is in the files, even if it has no address."""
        self.dynamic: set[tuple[str, int]] = set()
        """The interfaces and IP versions that may get addresses which the files do not show."""
        self.preempts: bool | None = None
        """The value of ``net.inet.carp.preempt``, or None if no file sets it."""
        self.left: set[tuple[Line, str, str]] = set()
        """The report: the line, the keyword and a message for each statement."""
        self._address_count = 0

    def vhid(self, key: object, line: Line, system: System, interface: str = "") -> Vhid:
        """Return the VHID for ``key``, and create it on first use. Raises UnreadableFile.

        ``key`` is any hashable value that tells the groups apart in the parser's file format, such
        as a pair of interface name and VHID number.
        """
        if len(self.vhids) > _MAX_VHIDS:
            raise UnreadableFile(
                line.place, f"the files have more than {_MAX_VHIDS} VHIDs; import them in parts"
            )
        return self.vhids.setdefault(key, Vhid(line, system, interface))

    def leave(self, line: Line, keyword: str, why: str) -> None:
        """Add a warning about a statement that is not translated, or has a surprising effect."""
        self.left.add((line, keyword, why))

    def leave_out(self, vhid: Vhid, line: Line, keyword: str, why: str) -> None:
        """Add a warning about a statement, and omit its VHID from the output.

        We do not guess, because the HMAC of an advert covers the VHID, the password and the
        addresses. A group with wrong values would reject the adverts of the other members, and
        become a second master.
        """
        vhid.is_left_out = True
        self.leave(line, keyword, f"{why}. The VHID is left out")

    def leave_pfsync(self, line: Line) -> None:
        """Report that the host synchronizes firewall states with pfsync, which Linux lacks."""
        self.leave(
            line,
            "pfsync",
            "Linux cannot read the states of pf, "
            "so connections through the firewall break when the Linux host takes over",
        )

    def set_number(self, vhid: Vhid, line: Line, keyword: str, text: str) -> None:
        """Set ``vhid``, ``advskew`` or ``advbase``. An invalid value drops the VHID."""
        lowest, highest = _RANGES[keyword]
        if UNKNOWN in text:
            self.leave_out(vhid, line, keyword, f"It {UNKNOWN_VALUE}. Write the number there")
        elif not re.fullmatch(r"[0-9]{1,9}", text) or not lowest <= int(text) <= highest:
            self.leave_out(vhid, line, keyword, f"It is not a number from {lowest} to {highest}")
        else:
            self._record_setting(
                vhid, line, keyword, differs=vhid.numbers.get(keyword) != int(text)
            )
            vhid.numbers[keyword] = int(text)

    def set_password(self, vhid: Vhid, line: Line, password: str) -> None:
        """Set the password, and report if it replaces a different one."""
        self._record_setting(vhid, line, "pass", differs=vhid.password != password)
        vhid.password = password

    def add_address(self, vhid: Vhid, line: Line, text: str) -> None:
        """Add a virtual address. An invalid one drops the VHID."""
        self._count_address(line)
        if address := read_address(text):
            vhid.addresses.append(address)
        elif UNKNOWN in text:
            self.leave_out(vhid, line, "address", f"It {UNKNOWN_VALUE}. Write the address there")
        else:
            self.leave_out(
                vhid,
                line,
                "address",
                "It is not an IP address with a valid prefix length. Write it as 192.0.2.10/24",
            )

    def add_own_addresses(self, interface: str, line: Line, texts: Iterable[str]) -> None:
        """Record addresses that the host has without CARP.

        These addresses only help to find subnets and peers, so words that are not addresses, such
        as ``dhcp``, are ignored.
        """
        for text in texts:
            self._count_address(line)
            if address := read_address(text):
                self.own_addresses.setdefault(interface, []).append(address)

    def add_dynamic(self, interface: str, versions: Iterable[int] = (4, 6)) -> None:
        """Record that DHCP, a router or a command may give addresses to an interface."""
        self.dynamic.update((interface, version) for version in versions)

    def shows_addresses(self, interface: str, version: int) -> bool:
        """Return whether the files show an interface's own addresses, or that it has none."""
        if self.own_addresses.get(interface):
            return True
        return interface in self.configured and (interface, version) not in self.dynamic

    def set_peer(self, vhid: Vhid, line: Line, text: str) -> None:
        """Set the destination of adverts. CARP's own multicast address turns unicast off."""
        peer = read_address(text)
        if peer is None:
            self.leave_out(
                vhid, line, "peer", "It is not an IP address. Write the address of the other member"
            )
        elif str(peer.ip) in ("224.0.0.18", "ff02::12"):
            vhid.peers.pop(peer.version, None)
        elif peer.ip.is_multicast:
            self.leave_out(
                vhid, line, "peer", "kubecarp sends multicast only to 224.0.0.18 and ff02::12"
            )
        else:
            vhid.peers[peer.version] = peer.ip
            vhid.lines["peer"] = line

    def set_sysctl(self, line: Line, name: str, value: str) -> None:
        """Apply or report a sysctl that affects CARP. Other sysctls are ignored."""
        if name == "net.inet.carp.preempt" and re.fullmatch(r"[0-9]{1,9}", value):
            self.preempts = bool(int(value))
        elif name == "net.inet.carp.preempt":
            self.leave(line, name, "It is neither 0 nor 1. Check the preemption of the groups")
        elif name == "net.inet.carp.allow" and value == "0":
            self.leave(
                line,
                name,
                "CARP is turned off on that host, but the groups will run. "
                "Check whether they should",
            )
        elif name == "net.inet.carp.demotion" and value != "0":
            self.leave(
                line,
                name,
                "That host is demoted, but the new groups are not. "
                "Run `carp-sidecar demote` if they should be",
            )
        elif name in (
            "net.inet.carp.ifdown_demotion_factor",
            "net.inet.carp.arpbalance",
            "net.inet.carp.dscp",
        ):
            self.leave(line, name, "kubecarp has no such setting")

    def _count_address(self, line: Line) -> None:
        self._address_count += 1
        if self._address_count > _MAX_ADDRESSES:
            raise UnreadableFile(
                line.place,
                f"the files have more than {_MAX_ADDRESSES} addresses; import them in parts",
            )

    def _record_setting(self, vhid: Vhid, line: Line, keyword: str, *, differs: bool) -> None:
        if differs and keyword in vhid.lines:
            self.leave(
                line,
                keyword,
                f"It replaces another value of this VHID in {vhid.lines[keyword].place}. "
                "Check which one is right",
            )
        vhid.lines[keyword] = line


def read_address(text: str) -> Address | None:
    """Parse an address with an optional prefix length or netmask.

    Returns None if it is invalid. A zone such as ``%em0`` is dropped, because it names an interface
    of the imported host.
    """
    try:
        return ip_interface(re.sub(r"%[^/]*", "", text))
    except ValueError:
        return None
