"""Parses and formats the routes and routing rules that a master adds with its addresses.

The syntax is a subset of that of ``ip route`` and ``ip rule``.
"""

import contextlib
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network

MAIN_TABLE = 254
RULE_PRIORITY = 32000
"""The default priority of a rule.

The kernel tries rules with lower numbers first. The rule for the main table has the priority 32766,
so our rules come before it.
"""
_TABLES = {"local": 255, "main": MAIN_TABLE, "default": 253}
_MAX_U32 = 2**32 - 1
_DEFAULT_ROUTES = {4: ip_network("0.0.0.0/0"), 6: ip_network("::/0")}


@dataclass(frozen=True, kw_only=True)
class Route:
    """A route to the network ``to``."""

    to: IPv4Network | IPv6Network
    via: IPv4Address | IPv6Address | None = None
    interface: str | None = None
    """The outgoing interface. None means the interface that has the addresses of the group."""
    source: IPv4Address | IPv6Address | None = None
    """The preferred source address, which is used unless a program chooses another one."""
    table: int = MAIN_TABLE
    metric: int = 0
    on_link: bool = False
    """Whether ``via`` is directly reachable although it is in no subnet of the interface."""

    def __str__(self) -> str:
        # "default" does not show the address family, so it is written only if ``via`` or ``src``
        # does.
        is_default = not self.to.prefixlen and (self.via or self.source)
        options = {
            "via": self.via,
            "dev": self.interface,
            "src": self.source,
            "metric": self.metric or None,
            "table": None if self.table == MAIN_TABLE else self.table,
        }
        words = ["default" if is_default else str(self.to), *_format_options(options)]
        if self.on_link:
            words.append("onlink")
        return " ".join(words)


@dataclass(frozen=True, kw_only=True)
class Rule:
    """A policy routing rule, which sends matching packets to another routing table."""

    table: int
    source: IPv4Network | IPv6Network | None = None
    to: IPv4Network | IPv6Network | None = None
    interface: str | None = None
    """The interface on which the packets arrive."""
    mark: int | None = None
    priority: int | None = None
    """None means ``RULE_PRIORITY``."""

    @property
    def version(self) -> int:
        """The IP version, 4 or 6. The kernel keeps separate rules for each."""
        network = self.source or self.to
        return network.version if network else 4

    def __str__(self) -> str:
        options = {
            "from": self.source,
            "to": self.to,
            "iif": self.interface,
            "fwmark": self.mark,
            "table": self.table,
            "priority": self.priority,
        }
        return " ".join(_format_options(options))


def parse_route(text: str) -> Route:
    """Parse a route such as ``default via 198.51.100.9 table 100``.

    Raises ValueError with a message for the user.
    """
    first, *words = text.split() or [""]
    on_link = "onlink" in words
    # "onlink" is the only option without a value.
    paired_words = [word for word in words if word != "onlink"]
    # ``ip route`` and keepalived allow proto and scope, so they are accepted but ignored. kubecarp
    # marks its routes with the protocol 112, and derives the scope from the IP version and ``via``.
    values = _parse_pairs(
        paired_words, ("via", "dev", "src", "metric", "table", "proto", "scope"), "ip route"
    )
    via = ip_address(values["via"]) if "via" in values else None
    source = ip_address(values["src"]) if "src" in values else None
    if first == "default":
        # "default" exists in IPv4 and IPv6, so ``via`` or ``src`` decides the family.
        other_address = via or source
        to = _DEFAULT_ROUTES[other_address.version if other_address else 4]
    else:
        to = _parse_network(first)
    if any(address is not None and address.version != to.version for address in (via, source)):
        raise ValueError(f"{text!r} mixes IPv4 and IPv6; write a route for each")
    return Route(
        to=to,
        via=via,
        interface=values.get("dev"),
        source=source,
        table=_parse_table(values.get("table", "main")),
        metric=_parse_number("metric", values.get("metric", "0")),
        on_link=on_link,
    )


def parse_reply_route(text: str) -> Route:
    """Parse a route for replies to clients, such as ``default via 198.51.100.9``.

    Such a route comes from the setting ``network.routes``, and applies only to packets from the
    group's virtual addresses. Options other than ``via`` are refused, because they could affect
    other interfaces or tables. Raises ValueError.
    """
    words = text.split()
    if len(words) != 3 or words[1] != "via" or "%" in text:
        raise ValueError(
            f"{text!r} is not NETWORK via ROUTER; write default via 198.51.100.1, or 10.9.0.0/16 "
            "via 198.51.100.1"
        )
    router = ip_address(words[2])
    if router.is_multicast or router.is_loopback or router.is_unspecified:
        raise ValueError(
            f"{router} cannot be a router; write the address that the router has in this network"
        )
    return parse_route(text)


def parse_subnet(text: str) -> IPv4Network | IPv6Network:
    """Parse any address with a prefix length, and return its subnet. Raises ValueError."""
    if "/" in text and "%" not in text:
        with contextlib.suppress(ValueError):
            return ip_network(text, strict=False)
    raise ValueError(
        f"{text!r} is not a subnet; write it with its prefix length, as 198.51.100.0/24"
    )


def parse_rule(text: str) -> Rule:
    """Parse a rule such as ``from 198.51.100.10 table 100``.

    Raises ValueError with a message for the user.
    """
    values = _parse_pairs(
        text.split(),
        ("from", "to", "iif", "fwmark", "table", "lookup", "priority", "pref"),
        "ip rule",
    )
    table = values.get("table", values.get("lookup"))
    if table is None:
        raise ValueError(f"{text!r} names no table; write for example from 198.51.100.10 table 100")
    source, to = (
        _parse_network(values[name]) if values.get(name, "all") != "all" else None
        for name in ("from", "to")
    )
    if source and to and source.version != to.version:
        raise ValueError(f"{text!r} mixes IPv4 and IPv6; write a rule for each")
    priority = values.get("priority", values.get("pref"))
    return Rule(
        table=_parse_table(table),
        source=source,
        to=to,
        interface=values.get("iif"),
        mark=None if "fwmark" not in values else _parse_number("fwmark", values["fwmark"]),
        priority=None if priority is None else _parse_number("priority", priority),
    )


def _format_options(options: Mapping[str, object]) -> list[str]:
    return [f"{name} {value}" for name, value in options.items() if value is not None]


def _parse_pairs(words: Sequence[str], supported: Sequence[str], program: str) -> dict[str, str]:
    if unknown := [word for word in words[::2] if word not in supported]:
        raise ValueError(
            f"{unknown[0]!r} is not understood here; the supported options of {program} are "
            f"{', '.join(supported)}"
        )
    if len(words) % 2:
        raise ValueError(f"{words[-1]!r} needs a value after it")
    return dict(zip(words[::2], words[1::2], strict=True))


def _parse_network(text: str) -> IPv4Network | IPv6Network:
    try:
        return ip_network(text)
    except ValueError:
        raise ValueError(
            f"{text!r} is not a network; write it as 10.9.0.0/16, with all host bits zero"
        ) from None


def _parse_table(text: str) -> int:
    return _TABLES[text] if text in _TABLES else _parse_number("table", text)


def _parse_number(name: str, text: str) -> int:
    try:
        number = int(text, 0)
    except ValueError:
        number = -1
    if not 0 <= number <= _MAX_U32:
        raise ValueError(f"{name} {text!r} is not a number from 0 to {_MAX_U32}")
    return number
