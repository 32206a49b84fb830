"""Routes and rules that a master adds together with its addresses. They are written in the words of ``ip route`` and ``ip rule``."""

__all__ = [
    "MAIN_TABLE",
    "RULE_PRIORITY",
    "Route",
    "Rule",
    "parse_reply_route",
    "parse_route",
    "parse_rule",
    "parse_subnet",
]

import contextlib
from collections.abc import Sequence
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network, ip_address, ip_network

MAIN_TABLE = 254
RULE_PRIORITY = 32000
"""That of a rule without one. The kernel uses the main table at 32766, and rules with a lower number before that."""
_TABLES = {"local": 255, "main": MAIN_TABLE, "default": 253}
_LAST_U32 = 2**32 - 1
_DEFAULTS = {4: ip_network("0.0.0.0/0"), 6: ip_network("::/0")}


@dataclass(frozen=True, kw_only=True)
class Route:
    """Where packets to a network go."""

    to: IPv4Network | IPv6Network
    via: IPv4Address | IPv6Address | None = None
    interface: str | None = None
    """None: the one that has the addresses of the group."""
    source: IPv4Address | IPv6Address | None = None
    """The address from which this host sends such packets, if a program does not choose another one."""
    table: int = MAIN_TABLE
    metric: int = 0
    on_link: bool = False
    """``via`` is a neighbor, although no subnet of the interface has it."""

    def __str__(self) -> str:
        words = [str(self.to) if self.to.prefixlen else "default"]
        for name, value in (
            ("via", self.via),
            ("dev", self.interface),
            ("src", self.source),
            ("metric", self.metric or None),
        ):
            words += [] if value is None else [name, str(value)]
        words += [] if self.table == MAIN_TABLE else ["table", str(self.table)]
        words += ["onlink"] if self.on_link else []
        return " ".join(
            words if self.to.prefixlen or self.via or self.source else [str(self.to), *words[1:]]
        )


@dataclass(frozen=True, kw_only=True)
class Rule:
    """Which packets use another routing table."""

    table: int
    source: IPv4Network | IPv6Network | None = None
    to: IPv4Network | IPv6Network | None = None
    interface: str | None = None
    """On which the packets arrive."""
    mark: int | None = None
    priority: int | None = None
    """None: RULE_PRIORITY."""

    @property
    def version(self) -> int:
        """4 or 6: the kernel has separate rules for each."""
        network = self.source or self.to
        return network.version if network else 4

    def __str__(self) -> str:
        words = []
        given = (
            ("from", self.source),
            ("to", self.to),
            ("iif", self.interface),
            ("fwmark", self.mark),
            ("table", self.table),
        )
        for name, value in (*given, ("priority", self.priority)):
            words += [] if value is None else [name, str(value)]
        return " ".join(words)


def parse_route(text: str) -> Route:
    """``default via 198.51.100.9 table 100``. ValueError has a sentence that says what is wrong."""
    first, *words = text.split() or [""]
    on_link = "onlink" in words
    paired_words = [
        word for word in words if word != "onlink"
    ]  # Only this word has no value after it.
    # ``ip route`` and keepalived allow proto and scope, but the sidecar sets both itself. The protocol 112 marks a route as ours, and the
    # scope follows from the IP version and ``via``.
    values = _pairs(
        paired_words, ("via", "dev", "src", "metric", "table", "proto", "scope"), "ip route"
    )
    via = ip_address(values["via"]) if "via" in values else None
    source = ip_address(values["src"]) if "src" in values else None
    if first == "default":
        # Both families have this word, so the other addresses of the route decide.
        other_address = via or source
        to = _DEFAULTS[other_address.version if other_address else 4]
    else:
        to = _network(first)
    if any(one is not None and one.version != to.version for one in (via, source)):
        raise ValueError(f"{text!r} mixes IPv4 and IPv6; write a route for each")
    return Route(
        to=to,
        via=via,
        interface=values.get("dev"),
        source=source,
        table=_table(values.get("table", "main")),
        metric=_number("metric", values.get("metric", "0")),
        on_link=on_link,
    )


def parse_reply_route(text: str) -> Route:
    """``default via 198.51.100.9``, without the words that would let it concern other interfaces or tables. Raises ValueError."""
    words = text.split()
    if len(words) != 3 or words[1] != "via" or "%" in text:
        raise ValueError(
            f"{text!r} is not NETWORK via ROUTER; write default via 198.51.100.1, or 10.9.0.0/16 via 198.51.100.1"
        )
    router = ip_address(words[2])
    if router.is_multicast or router.is_loopback or router.is_unspecified:
        raise ValueError(
            f"{router} cannot be a router; write the address that the router has in this network"
        )
    return parse_route(text)


def parse_subnet(text: str) -> IPv4Network | IPv6Network:
    """Any address of a subnet with its prefix length. Raises ValueError."""
    if "/" in text and "%" not in text:
        with contextlib.suppress(ValueError):
            return ip_network(text, strict=False)
    raise ValueError(
        f"{text!r} is not a subnet; write it with its prefix length, as 198.51.100.0/24"
    )


def parse_rule(text: str) -> Rule:
    """``from 198.51.100.10 table 100``. ValueError has a sentence that says what is wrong."""
    values = _pairs(
        text.split(),
        ("from", "to", "iif", "fwmark", "table", "lookup", "priority", "pref"),
        "ip rule",
    )
    table = values.get("table", values.get("lookup"))
    if table is None:
        raise ValueError(f"{text!r} names no table; write for example from 198.51.100.10 table 100")
    source, to = (
        _network(values[name]) if values.get(name, "all") != "all" else None
        for name in ("from", "to")
    )
    if source and to and source.version != to.version:
        raise ValueError(f"{text!r} mixes IPv4 and IPv6; write a rule for each")
    priority = values.get("priority", values.get("pref"))
    return Rule(
        table=_table(table),
        source=source,
        to=to,
        interface=values.get("iif"),
        mark=None if "fwmark" not in values else _number("fwmark", values["fwmark"]),
        priority=None if priority is None else _number("priority", priority),
    )


def _pairs(words: Sequence[str], known: Sequence[str], program: str) -> dict[str, str]:
    if strange := [word for word in words[::2] if word not in known]:
        raise ValueError(
            f"{strange[0]!r} is not understood here; of the words of {program}, a group knows {', '.join(known)}"
        )
    if len(words) % 2:
        raise ValueError(f"{words[-1]!r} needs a value after it")
    return dict(zip(words[::2], words[1::2], strict=True))


def _network(text: str) -> IPv4Network | IPv6Network:
    try:
        return ip_network(text)
    except ValueError:
        raise ValueError(
            f"{text!r} is not a network; write it as 10.9.0.0/16, with zeros behind the prefix"
        ) from None


def _table(text: str) -> int:
    return _TABLES[text] if text in _TABLES else _number("table", text)


def _number(name: str, text: str) -> int:
    try:
        number = int(text, 0)
    except ValueError:
        number = -1
    if not 0 <= number <= _LAST_U32:
        raise ValueError(f"{name} {text!r} is not a number from 0 to {_LAST_U32}")
    return number
