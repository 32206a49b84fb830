"""Addresses, routes, numbers and weights as keepalived writes them. Each function raises ValueError with a sentence. No IO."""

__all__ = [
    "Address",
    "integer",
    "interface",
    "number",
    "read_address",
    "read_peer",
    "read_route",
    "read_rule",
    "seconds",
    "weight",
]

import re
from collections.abc import Sequence
from ipaddress import IPv4Interface, IPv6Interface, ip_interface
from typing import NamedTuple

from carp_protocol.document import format_duration_s
from carp_protocol.routes import Route, Rule, parse_route, parse_rule

_INTERFACE = re.compile(r"[^\s/$<>{}]{1,15}")
_NUMBER = re.compile(r"[-+]?[0-9]{1,9}(\.[0-9]{0,6})?", re.ASCII)
_LARGEST_WEIGHT = 254
_OPTIONS = ("brd", "broadcast", "dev", "scope", "label", "preferred_lft")
_FLAGS = ("use_vmac", "home", "-nodad", "mngtmpaddr", "noprefixroute", "autojoin", "no_track")
_ADDRESS = re.compile(r"[0-9A-Fa-f:.]+(/[0-9]+)?")
_ROUTE_FLAGS = ("to", "no_track", "inet6", "add", "append", "prepend")
_ROUTE_KINDS = ("blackhole", "unreachable", "prohibit", "throw", "nat")
_OTHER_WORDS = {"gw": "via", "protocol": "proto", "priority": "metric", "preference": "metric"}


class Address(NamedTuple):
    """A virtual address, and the interface that has it."""

    value: IPv4Interface | IPv6Interface
    interface: str
    options: dict[str, str]
    """The other words of its line. A flag has an empty value."""


def number(text: str, lowest: float, highest: float) -> float:
    """A number of the range."""
    if not _NUMBER.fullmatch(text) or not lowest <= float(text) <= highest:
        raise ValueError(f"{text!r} is not a number from {lowest:g} to {highest:g}")
    return float(text)


def integer(text: str, lowest: int, highest: int) -> int:
    """A whole number of the range."""
    if "." in text:
        raise ValueError(f"{text!r} is not a whole number")
    return int(number(text, lowest, highest))


def seconds(text: str, lowest: float, highest: float) -> str:
    """A duration as kubecarp writes it."""
    return format_duration_s(number(text, lowest, highest))


def interface(name: str) -> str:
    """The name of an interface."""
    if not _INTERFACE.fullmatch(name):
        raise ValueError(f"{name!r} is not the name of an interface")
    return name


def read_address(words: Sequence[str], default_interface: str) -> Address:
    """``192.0.2.10/24 dev eth1 label eth1:0``."""
    try:
        value = ip_interface(words[0])
    except ValueError:
        raise ValueError(f"{words[0]!r} is not an address") from None
    if not _ADDRESS.fullmatch(words[0]):  # Python accepts more than keepalived does.
        raise ValueError(
            f"keepalived reads neither a netmask nor a zone in {words[0]!r}. Write the length of the prefix, such as /24"
        )
    options = {}
    rest = list(words[1:])
    while rest:
        word = rest.pop(0)
        if word in _OPTIONS and rest:
            options[word] = rest.pop(0)
        elif word in _FLAGS:
            options[word] = ""
        else:
            raise ValueError(f"{value.ip}: {word!r} has no counterpart")
    if (
        options.pop("noprefixroute", None) is not None
    ):  # An address of a group brings a route only if it has a prefix length.
        value = ip_interface(value.ip)
    device = interface(options.pop("dev")) if "dev" in options else default_interface
    if value.ip.is_multicast or value.ip.is_unspecified or value.ip.is_loopback:
        raise ValueError(f"{value.ip} cannot be a virtual address")
    return Address(value, device, options)


def read_peer(text: str) -> str:
    """The address of another host. Some people write its subnet too, which keepalived ignores."""
    try:
        address = ip_interface(text).ip
    except ValueError:
        raise ValueError(f"{text!r} is not an address") from None
    if address.is_multicast:
        raise ValueError(f"{text} is a multicast address")
    return str(address)


def read_route(words: Sequence[str]) -> Route:
    """``src A to B gw C``, and everything that ``ip route`` knows."""
    rest = list(words)
    device = []
    if (
        "dev" in rest
    ):  # An interface may have a name such as gw or nat, so it is set aside until the keywords are translated.
        at = rest.index("dev")
        device = rest[at : at + 2]
        del rest[at : at + 2]
    if (
        "inet6" in rest and "default" in rest
    ):  # The word inet6 is dropped below, so the destination has to show the IP version.
        rest[rest.index("default")] = "::/0"
    # A route of a group has none of these flags. The caller acts on no_track, and reports append.
    rest = [_OTHER_WORDS.get(word, word) for word in rest if word not in _ROUTE_FLAGS]
    if strange := next((word for word in rest if word in _ROUTE_KINDS), ""):
        raise ValueError(f"A group has no {strange} routes. Add this one in a hook")
    if "or" in rest or "nexthop" in rest:
        raise ValueError("A route of a group has one gateway. Keep the best one")
    if rest[:1] == [
        "src"
    ]:  # keepalived allows the source first, but a route of a group begins with its destination.
        rest = rest[2:] + rest[:2]
    return parse_route(" ".join(rest + device))


def read_rule(words: Sequence[str]) -> Rule:
    """The words of ``ip rule``."""
    rule = parse_rule(
        " ".join(
            {"preference": "priority"}.get(word, word)
            for word in words
            if word not in ("no_track", "inet6")
        )
    )
    if "inet6" in words and not (rule.source or rule.to):
        raise ValueError("A rule of a group has the family of its addresses. Add from ::/0")
    return rule


def weight(words: Sequence[str], default: Sequence[str] = ()) -> int:
    """The number in ``weight -20``. ``default``: the same statement in the definition of the check."""
    if "reverse" in (words[2:] or default[2:]):
        raise ValueError(
            "kubecarp cannot prefer a host because a check fails. Let the check return the opposite result"
        )
    match words or default:
        case []:
            return 0
        case ["weight", amount] | ["weight", amount, "noreverse"]:
            return integer(amount, -_LARGEST_WEIGHT, _LARGEST_WEIGHT)
    raise ValueError(
        "Write one name on each line, and after it nothing or a weight, such as weight -20"
    )
