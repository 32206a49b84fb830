"""The CARP settings of one host, in a form that all file formats share. No IO."""

__all__ = [
    "UNKNOWN",
    "UNKNOWN_VALUE",
    "Address",
    "Host",
    "System",
    "UnreadableFile",
    "Vhid",
    "read_address",
]

import re
from collections.abc import Iterable
from dataclasses import dataclass, field
from enum import Enum
from ipaddress import IPv4Address, IPv4Interface, IPv6Address, IPv6Interface, ip_interface

from carp_protocol.errors import ConfigError, Problem
from carp_sidecar.importer.lines import Line

Address = IPv4Interface | IPv6Interface

UNKNOWN = "\0"
"""Stands for text that only a shell or a template engine could produce. The reader of files refuses this character, so none has it."""
UNKNOWN_VALUE = (
    "depends on a command, a condition, a template or a variable that these files do not set"
)

_RANGES = {"vhid": (1, 255), "advskew": (0, 255), "advbase": (0, 254)}
_MAX_VHIDS, _MAX_ADDRESSES = 2000, 10_000


class UnreadableFile(ConfigError):
    """Files from which no configuration can be made."""

    def __init__(self, place: str, message: str) -> None:
        super().__init__([Problem(place, message)])


class System(Enum):
    """Whose CARP it is. OPNsense and pfSense have that of FreeBSD."""

    FREEBSD = "FreeBSD"
    OPENBSD = "OpenBSD"
    NETBSD = "NetBSD"
    UCARP = "ucarp"


@dataclass
class Vhid:
    """One virtual host. Several statements may add to it."""

    line: Line
    system: System
    interface: str = ""
    numbers: dict[str, int] = field(default_factory=dict)
    """``vhid``, ``advskew`` and ``advbase``, as far as they are given."""
    addresses: list[Address] = field(default_factory=list)
    password: str = field(default="", repr=False)
    password_file: str = ""
    peers: dict[int, IPv4Address | IPv6Address] = field(default_factory=dict)
    """Where unicast adverts go, by IP version."""
    preempts: bool = False
    """Only ucarp has this setting for each VHID."""
    lines: dict[str, Line] = field(default_factory=dict)
    """Where each setting was made."""
    is_left_out: bool = False
    own_address: Address | None = None
    """The source address of ucarp's adverts."""


class Host:
    """Sentences name a statement by its keyword and never repeat its words, because any of them may be a password."""

    def __init__(self) -> None:
        self.vhids: dict[object, Vhid] = {}
        self.own_addresses: dict[str, list[Address]] = {}
        """Those without a VHID, by interface."""
        self.preempts: bool | None = None
        """``net.inet.carp.preempt``, if a file sets it."""
        self.left: set[tuple[Line, str, str]] = set()
        """Line, keyword, and a sentence that says what to do."""
        self._addresses = 0

    def vhid(self, key: object, line: Line, system: System, interface: str = "") -> Vhid:
        """The virtual host to which all statements with this key belong."""
        if len(self.vhids) > _MAX_VHIDS:
            raise UnreadableFile(
                line.place, f"the files have more than {_MAX_VHIDS} VHIDs; import them in parts"
            )
        return self.vhids.setdefault(key, Vhid(line, system, interface))

    def leave(self, line: Line, keyword: str, why: str) -> None:
        """A statement that is not translated, or that has another effect than it seems to have."""
        self.left.add((line, keyword, why))

    def leave_out(self, vhid: Vhid, line: Line, keyword: str, why: str) -> None:
        """Write no group for this VHID. One with a wrong number or a wrong list of addresses would become a second master."""
        vhid.is_left_out = True
        self.leave(line, keyword, f"{why}. The VHID is left out")

    def leave_pfsync(self, line: Line) -> None:
        self.leave(
            line,
            "pfsync",
            "Linux cannot read the states of pf, so connections through a firewall break when it takes over",
        )

    def set_number(self, vhid: Vhid, line: Line, keyword: str, text: str) -> None:
        lowest, highest = _RANGES[keyword]
        if UNKNOWN in text:
            self.leave_out(vhid, line, keyword, f"It {UNKNOWN_VALUE}. Write the number there")
        elif not re.fullmatch(r"[0-9]{1,9}", text) or not lowest <= int(text) <= highest:
            self.leave_out(vhid, line, keyword, f"It is not a number from {lowest} to {highest}")
        else:
            self._note_setting(vhid, line, keyword, differs=vhid.numbers.get(keyword) != int(text))
            vhid.numbers[keyword] = int(text)

    def set_password(self, vhid: Vhid, line: Line, password: str) -> None:
        self._note_setting(vhid, line, "pass", differs=vhid.password != password)
        vhid.password = password

    def add_address(self, vhid: Vhid, line: Line, text: str) -> None:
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
        """They only help to find subnets and peers, so we ignore what is no address, such as ``dhcp``."""
        for text in texts:
            self._count_address(line)
            if address := read_address(text):
                self.own_addresses.setdefault(interface, []).append(address)

    def set_peer(self, vhid: Vhid, line: Line, text: str) -> None:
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
        if name == "net.inet.carp.preempt" and re.fullmatch(r"[0-9]{1,9}", value):
            self.preempts = bool(int(value))
        elif name == "net.inet.carp.preempt":
            self.leave(line, name, "It is neither 0 nor 1. Check the preemption of the groups")
        elif name == "net.inet.carp.allow" and value == "0":
            self.leave(
                line,
                name,
                "CARP is turned off on that host, but the groups will run. Check whether they should",
            )
        elif name == "net.inet.carp.demotion" and value != "0":
            self.leave(
                line,
                name,
                "The groups are not demoted. Run `carp-sidecar demote` if they should be",
            )
        elif name in (
            "net.inet.carp.ifdown_demotion_factor",
            "net.inet.carp.arpbalance",
            "net.inet.carp.dscp",
        ):
            self.leave(line, name, "kubecarp has no such setting")

    def _count_address(self, line: Line) -> None:
        self._addresses += 1
        if self._addresses > _MAX_ADDRESSES:
            raise UnreadableFile(
                line.place,
                f"the files have more than {_MAX_ADDRESSES} addresses; import them in parts",
            )

    def _note_setting(self, vhid: Vhid, line: Line, keyword: str, *, differs: bool) -> None:
        if differs and keyword in vhid.lines:
            self.leave(
                line,
                keyword,
                f"It replaces another value of this VHID in {vhid.lines[keyword].place}. Check which one is right",
            )
        vhid.lines[keyword] = line


def read_address(text: str) -> Address | None:
    """An address with an optional prefix length or netmask. A zone such as ``%em0`` names an interface of that host, so it is dropped."""
    try:
        return ip_interface(re.sub(r"%[^/]*", "", text))
    except ValueError:
        return None
