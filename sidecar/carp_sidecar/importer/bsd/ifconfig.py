"""Parses the arguments of one ifconfig call on FreeBSD, OpenBSD or NetBSD.

The network files of the BSDs consist of such arguments. ``parse()`` reads them, and ``apply()``
adds the result to a ``Vhid``.
"""

import re
from dataclasses import dataclass, field
from ipaddress import IPv4Address

from carp_protocol.settings.table import MAX_ADDRESSES
from carp_sidecar.importer.bsd.host import (
    UNKNOWN,
    UNKNOWN_VALUE,
    Address,
    BsdHost,
    System,
    Vhid,
    read_address,
)
from carp_sidecar.importer.lines import Line

_BALANCING = "kubecarp does not support the balancing of OpenBSD"
_UNSUPPORTED = {
    "balancing": _BALANCING,
    "carpnodes": _BALANCING,
    "carpver": "Version 3 is VRRP, with which kubecarp cannot share an address",
    "down": "The interface is down on that host",
    "eui64": "That host computes the address. Write it out",
    "autoconf": "That host gets the address from a router. Write it out",
    "delete": "The line removes an address. Remove the line, and the one that adds the address",
}
"""Options that keep kubecarp from joining the group, each with the message for the user."""
_PLAIN_CARP = (("carpver", "2"), ("balancing", "none"))
"""Exceptions from ``_UNSUPPORTED``: option values that mean ordinary CARP."""
_NOT_TRANSLATED = {
    "lladdr": (
        "The virtual MAC of kubecarp is always 00:00:5e:00:01:VHID. "
        'If you use another one, write mac_address = "Interface"'
    ),
    "rdomain": "If the interface is in a VRF on Linux, name it in `interface`",
    "fib": "If the interface is in a VRF on Linux, name it in `interface`",
    "-group": "If this VHID should not be demoted together with the others, remove its sync_group",
    "carpdemote": "The group is not demoted. Run `carp-sidecar demote` if it should be",
}
"""Options that are dropped with a warning, while the group is still imported."""
_WITH_VALUE = {
    "vhid", "advskew", "advbase", "pass", "carpdev", "peer", "peer6", "carppeer", "netmask",
    "prefixlen", "balancing", "carpnodes", "carpver", "broadcast", "state", "description", "descr",
    "group", "mtu", "metric", "media", "mediaopt", "name", "priority", "rtlabel", "vlan", "vlandev",
    "laggproto", "laggport", "pltime", "vltime", "llprio", "vrrpprio", "vrrpinterval",
    "parent", "vnetid", "vlanif", "trunkproto", "trunkport",
    *_NOT_TRANSLATED,
}  # fmt: skip
_FLAGS = {
    "inet", "inet6", "alias", "add", "up", "create", "mcast", "mcast6", "NONE", "prefer_source",
    "no_dad", "accept_rtadv", "auto_linklocal", "no_prefer_iface", "deprecated", "debug",
    *_UNSUPPORTED,
}  # fmt: skip
_RANGE = re.compile(
    r"(?P<head>(?:[0-9a-f]*+[.:]|(?!))*+)"
    r"(?P<low>[0-9a-f]{1,4})-(?P<high>[0-9a-f]{1,4})"
    r"(?P<tail>[.:][0-9a-f.:]*+)?",
    re.IGNORECASE | re.ASCII,
)
_ADDRESS = re.compile(r"[0-9]++[-.][-0-9./]*+|[-0-9a-f]*+:[-\w:.%/]*+", re.IGNORECASE | re.ASCII)
_NETMASK = re.compile(r"0x[0-9a-f]{8}|255\.[0-9.]+|[0-9]{1,3}", re.IGNORECASE | re.ASCII)


@dataclass
class Call:
    """The parsed arguments of one ifconfig call."""

    options: dict[str, str] = field(default_factory=dict, repr=False)
    """The value of each keyword. A flag has an empty value."""
    address: str = ""
    has_bare_mask: bool = False
    """Whether the netmask follows the address without a keyword, as only OpenBSD allows."""
    strange: list[str] = field(default_factory=list, repr=False)
    """The words that were not recognized as an option, an address or a netmask."""

    @property
    def is_carp(self) -> bool:
        """Whether the call has an option that only CARP uses."""
        return not self.options.keys().isdisjoint(("vhid", "carpdev", "carpnodes", "advskew"))

    @property
    def is_incomplete(self) -> bool:
        """Whether the call has a word whose value only a shell could compute."""
        return any(UNKNOWN in word for word in self.strange)

    @property
    def dynamic_versions(self) -> tuple[int, ...]:
        """The IP versions in which the call may add an address that it does not spell out."""
        if not self.options.keys().isdisjoint(("accept_rtadv", "eui64")):
            return (6,)
        if "autoconf" in self.options:
            return (6,) if "inet6" in self.options else (4,)
        # An unknown word may be ``dhcp`` or the name of a host.
        return (4, 6) if self.strange else ()

    def address_texts(self) -> list[str]:
        """Return the addresses as text with their prefix length.

        There can be several, because FreeBSD expands a range such as 10.0.0.1-5/24.
        """
        address, _, length = self.address.partition("/")
        length = self.options.get("netmask") or self.options.get("prefixlen") or length
        if re.fullmatch(r"0x[0-9a-fA-F]{8}", length):  # Python reads a netmask only with dots.
            length = str(IPv4Address(int(length, 16)))
        if not address:
            return []
        suffix = f"/{length}" if length else ""
        address_range = _RANGE.fullmatch(address)
        is_ipv6 = ":" in address
        # The pattern also matches hexadecimal digits, which are not valid in an IPv4 range.
        if not address_range or not (
            is_ipv6 or (address_range["low"] + address_range["high"]).isdigit()
        ):
            return [address + suffix]

        base = 16 if is_ipv6 else 10
        numbers = range(int(address_range["low"], base), int(address_range["high"], base) + 1)
        # The range runs backwards. Return it as it is, so that the caller rejects it.
        if not numbers:
            return [address]
        # Truncate a huge range, but keep it one address over the limit, so that it is still
        # rejected later.
        numbers = numbers[: MAX_ADDRESSES + 1]
        digits = "x" if is_ipv6 else "d"
        tail = address_range["tail"] or ""
        return [f"{address_range['head']}{number:{digits}}{tail}{suffix}" for number in numbers]

    def addresses(self) -> list[Address]:
        """Return the addresses that are valid."""
        return [address for text in self.address_texts() if (address := read_address(text))]


def parse(words: list[str]) -> Call:
    """Parse the arguments of ifconfig, which may come in any order."""
    call = Call()
    rest = iter(words)
    for word in rest:
        if word in _WITH_VALUE:
            call.options[word] = next(rest, "")
        elif word in _FLAGS:
            call.options[word] = ""
        elif word == "-alias":
            # For ifconfig, -alias is a synonym of delete.
            call.options["delete"] = ""
        elif not call.address and _ADDRESS.fullmatch(word):
            call.address = word
        # In OpenBSD's hostname.if, the netmask and the broadcast address follow the address without
        # keywords.
        elif call.address and not call.has_bare_mask and _NETMASK.fullmatch(word):
            call.options["netmask"] = word
            call.has_bare_mask = True
        elif call.address and "broadcast" not in call.options and _is_bare_ipv4_address(word):
            call.options["broadcast"] = word
        elif not re.fullmatch(r"-[a-z_0-9]+", word):
            # A word such as -txcsum only turns a feature of the interface off, and is ignored.
            call.strange.append(word)
    return call


def _is_bare_ipv4_address(word: str) -> bool:
    return ":" not in word and "/" not in word and read_address(word) is not None


def apply(call: Call, line: Line, vhid: Vhid, host: BsdHost) -> None:
    """Add the settings and the addresses of ``call`` to ``vhid``."""
    for keyword, value in call.options.items():
        if keyword in ("vhid", "advskew", "advbase"):
            host.set_number(vhid, line, keyword, value)
        elif keyword == "pass":
            host.set_password(vhid, line, value)
        elif keyword == "carpdev":
            vhid.interface = value
        elif keyword in ("peer", "peer6", "carppeer"):
            host.set_peer(vhid, line, value)
        elif keyword in ("mcast", "mcast6"):
            # These flags switch the adverts of one IP version back to multicast.
            version = 4 if keyword == "mcast" else 6
            vhid.peers.pop(version, None)
        elif keyword in _UNSUPPORTED and (keyword, value) not in _PLAIN_CARP:
            host.leave_out(vhid, line, keyword, _UNSUPPORTED[keyword])
        elif keyword in _NOT_TRANSLATED:
            host.leave(line, keyword, _NOT_TRANSLATED[keyword])
    _replace_first_address(call, line, vhid, host)
    for text in call.address_texts():
        host.add_address(vhid, line, text)
    _report_unknown_words(call, line, vhid, host)


def _replace_first_address(call: Call, line: Line, vhid: Vhid, host: BsdHost) -> None:
    """Mimic OpenBSD and NetBSD, where an IPv4 address without ``alias`` replaces the first one."""
    if (
        vhid.system is System.FREEBSD
        or "alias" in call.options
        or not any(address.version == 4 for address in call.addresses())
    ):
        return
    first = next((address for address in vhid.addresses if address.version == 4), None)
    if first and first not in call.addresses():
        vhid.addresses.remove(first)
        host.leave(
            line,
            "inet",
            f"Without `alias`, this address replaces {first.ip}. "
            "Compare that with `ifconfig` on that host",
        )


def _report_unknown_words(call: Call, line: Line, vhid: Vhid, host: BsdHost) -> None:
    expects_address = not call.options.keys().isdisjoint(("inet", "inet6", "alias", "netmask"))
    lacks_address = expects_address and not call.address
    if call.is_incomplete:
        host.leave_out(
            vhid,
            line,
            "ifconfig",
            f"A word {UNKNOWN_VALUE}, or needs quotes. Write its value there",
        )
    elif call.strange and lacks_address:
        host.leave_out(
            vhid,
            line,
            "address",
            "The line has no IP address. If it has the name of a host, write the address instead",
        )
    elif any(map(read_address, call.strange)):
        host.leave_out(
            vhid,
            line,
            "address",
            "The line has a second address. Begin each alias with `inet` or `inet6`",
        )
    elif call.strange:
        host.leave(
            line,
            "ifconfig",
            "The line has words that are no settings of CARP. "
            "If they belong to the password, put it in quotes",
        )
