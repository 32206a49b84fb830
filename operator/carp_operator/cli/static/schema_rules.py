"""The CEL validation rules of the CarpGroup schema, rewritten in Python.

``kubectl carp render`` needs them because it has no API server. Each rule is identified by its
error message. A test fails if the schema has a rule that is in neither ``RULES`` nor
``RULES_ABOUT_CHANGES``.

Strict mode is kubecarp's own extension of CARP, and Compatible mode is classic CARP as the BSDs
speak it. The fence is a set of firewall rules that silences a node whose CARP daemon hangs.
"""

__all__ = ["RULES", "RULES_ABOUT_CHANGES"]

from collections import Counter
from collections.abc import Callable, Mapping
from ipaddress import IPv4Address, IPv6Address, ip_interface
from typing import Any

from carp_protocol.config import DEFAULT_INTERVAL_S, SHORTEST_FENCED_S, Mode
from carp_protocol.document import parse_duration_s

_BROADCAST = IPv4Address("255.255.255.255")


def _parse_ip(text: str) -> IPv4Address | IPv6Address | None:
    try:
        return ip_interface(text).ip
    except ValueError:
        return None


def _can_be_virtual(text: str) -> bool:
    ip = _parse_ip(text)
    return ip is None or not (
        ip.is_multicast or ip.is_loopback or ip.is_unspecified or ip == _BROADCAST
    )


def _is_route(text: str) -> bool:
    to, _, via = text.partition(" via ")
    return (
        (to == "default" or _parse_ip(to) is not None)
        and "/" not in via
        and _parse_ip(via) is not None
    )


def _addresses_differ(addresses: list[str]) -> bool:
    return len({_parse_ip(text) or text for text in addresses}) == len(addresses)


def _priorities_differ(entries: list[Mapping[str, Any]]) -> bool:
    counts = Counter(entry["priority"] for entry in entries if entry["priority"] != 0)
    return all(count == 1 for count in counts.values())


def _mode(spec: Mapping[str, Any]) -> str:
    return str((spec.get("authentication") or {}).get("mode", "Strict"))


def _interval_s(spec: Mapping[str, Any]) -> float:
    interval = spec.get("advertisementInterval")
    return DEFAULT_INTERVAL_S[Mode(_mode(spec))] if interval is None else parse_duration_s(interval)


def _interval_fits_compatible_mode(spec: Mapping[str, Any]) -> bool:
    interval_s = _interval_s(spec)
    return _mode(spec) != "Compatible" or (interval_s == int(interval_s) and 1 <= interval_s <= 254)


def _values_fit_operator(requirement: Mapping[str, Any]) -> bool:
    return bool(requirement.get("values")) == (requirement["operator"] in {"In", "NotIn"})


def _exactly_one(*names: str) -> Callable[[Mapping[str, Any]], bool]:
    return lambda value: sum(name in value for name in names) == 1


RULES: Mapping[str, Callable[[Any], bool]] = {
    "not an IP address; write it as 192.0.2.10 or 2001:db8::10": lambda text: (
        _parse_ip(text) is not None
    ),
    (
        "a multicast, loopback, broadcast or unspecified address cannot be a virtual address"
    ): _can_be_virtual,
    "not a subnet; write it with its prefix length, as 198.51.100.0/24": lambda text: (
        "/" in text and _parse_ip(text) is not None
    ),
    "not a route; write default via 198.51.100.1, or 10.9.0.0/16 via 198.51.100.1": _is_route,
    "an address is listed twice; remove one": _addresses_differ,
    "give exactly one of name and pattern": _exactly_one("name", "pattern"),
    (
        "two nodes have the same priority; give each its own, "
        "so that they never take over at the same moment"
    ): _priorities_differ,
    "only Compatible mode has dialects; remove dialect or set mode: Compatible": lambda value: (
        "dialect" not in value or value.get("mode") == "Compatible"
    ),
    "give exactly one of httpGet, tcpSocket, ping, link and exec": _exactly_one(
        "httpGet", "tcpSocket", "ping", "link", "exec"
    ),
    (
        "requiredChecks is more than there are healthChecks; leave it out if all have to pass"
    ): lambda spec: spec.get("requiredChecks", 0) <= len(spec.get("healthChecks", ())),
    "give a duration from 10ms to 1h": lambda text: 0.01 <= parse_duration_s(text) <= 3600,
    "give a duration of at most 1h": lambda text: parse_duration_s(text) <= 3600,
    "In and NotIn need values; Exists and DoesNotExist take none": _values_fit_operator,
    "advertisementInterval is outside 10ms to 60s, the range of Strict mode": lambda spec: (
        _mode(spec) != "Strict" or 0.01 <= _interval_s(spec) <= 60
    ),
    (
        "fence: Required needs an advertisementInterval of at least 50ms; "
        "lengthen it, or write Auto"
    ): lambda spec: spec.get("fence") != "Required" or _interval_s(spec) >= SHORTEST_FENCED_S,
    (
        "Compatible mode knows whole seconds from 1s to 254s only; use Strict mode for others"
    ): _interval_fits_compatible_mode,
    "the name has more than 63 characters; choose a shorter one": lambda group: (
        len(group["metadata"]["name"]) <= 63
    ),
}
"""For each message, a function that says whether a value of the right type is valid."""

_RECREATE = "delete the group and create it again"
RULES_ABOUT_CHANGES = frozenset(
    {
        (
            "mode cannot change while the group runs, "
            f"its members would not understand each other; {_RECREATE}"
        ),
        f"vhid cannot change once it is set; {_RECREATE}",
        f"the group already runs with another VHID (status.vhid), which cannot change; {_RECREATE}",
    }
)
"""The rules that need the previous version of the object, or its status. We skip them."""
