"""The routes and rules of a master, as rtnetlink requests that pyroute2 encodes before they are needed. No IO.

They never replace or remove those of the host. A route of a group comes before one of the host to the same network, and the host uses its
own again when that of the group is removed. The protocol 112 marks ours: ``ip route show table all proto 112`` lists them.

The routes of a group's ``network`` are for its replies alone, so they are in a table of that group. Rules send a reply there if the main
table has only a default route for it. They recognise a reply by its source. The reply of a Service still has the source of its pod when it
is routed, so ``nft`` gives it the number of the table as its mark.
"""

__all__ = ["NO_ROUTES", "RoutePlan", "plan_routes", "reply_table"]

import errno
import os
import socket
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import lru_cache
from ipaddress import IPv4Network, IPv6Network, ip_network
from typing import Any

from pyroute2.netlink import NLM_F_ACK, NLM_F_CREATE, NLM_F_EXCL, NLM_F_REQUEST
from pyroute2.netlink.rtnl import RTM_DELROUTE, RTM_DELRULE, RTM_NEWROUTE, RTM_NEWRULE
from pyroute2.netlink.rtnl.fibmsg import FR_ACT_TO_TBL, fibmsg
from pyroute2.netlink.rtnl.rtmsg import rtmsg

from carp_protocol.config import GroupConfig
from carp_protocol.routes import MAIN_TABLE, RULE_PRIORITY, Route, Rule
from carp_sidecar.kernel.links import Link, Links
from carp_sidecar.kernel.requests import PROTOCOL_CARP

_SUBNET_METRIC = 1024
"""Higher than that of a subnet in which the host has an address. If the host gets one later, it uses the route of that."""
_BEST_METRIC = 1
"""The default for IPv6. The kernel would take 0 for 1024, and share the packets among all routes with the same metric."""
_CACHED = 1024
_FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}

# linux/rtnetlink.h
_UNICAST, _ON_LINK = 1, 4
_UNIVERSE, _LINK, _ANY_SCOPE = 0, 253, 255
_LAST_SHORT_TABLE = 255

_NO_GATEWAY = "; no subnet of that interface has the gateway. If the gateway is connected there, add the word onlink"
_REMEDIES = {
    errno.ENETUNREACH: _NO_GATEWAY,
    errno.EHOSTUNREACH: _NO_GATEWAY,
    errno.ENETDOWN: "; set its interface up",
    errno.EINVAL: "; src has to be an address of this host, and via an address of another one",
}


@dataclass(frozen=True, slots=True)
class RoutePlan:
    """What a master adds right after its addresses."""

    add: tuple[bytes, ...] = ()
    drop: tuple[bytes, ...] = ()
    names: tuple[str, ...] = ()
    """For each request in ``add``, such as ``route default via 198.51.100.9``."""
    missing: str = ""
    """Which route needs an interface that does not exist, as a sentence."""

    def problem(self, errnos: Sequence[int]) -> str:
        """Which route or rule is missing after the kernel has answered ``add``, as a sentence. Empty if none is."""
        name, number = next(
            ((name, number) for name, number in zip(self.names, errnos, strict=True) if number),
            ("", 0),
        )
        return (
            f"the kernel refused the {name}: {os.strerror(number)}{_REMEDIES.get(number, '')}"
            if number
            else self.missing
        )


NO_ROUTES = RoutePlan()


def plan_routes(
    group: GroupConfig,
    device: int,
    parent: Link,
    snapshot: Links,
    own: Collection[IPv4Network | IPv6Network],
) -> RoutePlan:
    """The requests for a group that has its addresses on ``device``: the interface ``parent``, or a macvlan on it.

    ``own``: the subnets in which ``parent`` has an address of the host. An address of the group brings no route to them.
    """
    pairs: list[tuple[bytes, bytes]] = []
    names: list[str] = []
    missing = ""
    for route in (*_subnet_routes(group, own), *group.routes, *_reply_routes(group, parent)):
        if route.interface in (None, parent.name):
            index = parent.index if _is_behind_parent(route, own) else device
            on_link = True  # A macvlan has no subnet in which the kernel could find the gateway.
        elif link := snapshot.named(str(route.interface)):
            index = link.index
            on_link = route.on_link
        else:
            missing = (
                missing
                or f"the route {route} is missing, because there is no interface {route.interface}"
            )
            continue
        pairs.append(_encode_route(route, index, on_link))
        names.append(f"route {route}")
    for rule in group.rules:
        pairs.append(_encode_rule(rule, rule.version))
        names.append(f"rule {rule}")
    for version, rule in _reply_rules(group, parent):
        # A reply takes a route of the main table, unless that is the default route. Only then it gets to the table of the group.
        main_first = replace(rule, table=MAIN_TABLE, priority=RULE_PRIORITY - 1)
        pairs += [
            _encode_rule(main_first, version, without_default=True),
            _encode_rule(rule, version),
        ]
        names += [f"rule {main_first}", f"rule {rule}"]
    additions = tuple(add for add, _ in pairs)
    removals = tuple(drop for _, drop in reversed(pairs))
    return RoutePlan(additions, removals, tuple(names), missing)


def reply_table(group: GroupConfig, parent: Link) -> int:
    """The number of the table for the group's replies, which is also their mark. 0 if it has no ``network``.

    The bits 0xff00 stay clear, because kube-proxy and Cilium act on them.
    """
    return 0x4000_0000 | (parent.index & 0x3FFF) << 16 | group.vhid if group.network else 0


def _reply_routes(group: GroupConfig, parent: Link) -> Iterator[Route]:
    """A pool gives the routes of both IP versions to each of its groups."""
    for route in (*(Route(to=subnet) for subnet in group.network.subnets), *group.network.routes):
        if any(address.version == route.to.version for address in group.addresses):
            yield replace(route, table=reply_table(group, parent))


def _reply_rules(group: GroupConfig, parent: Link) -> Iterator[tuple[int, Rule]]:
    """Each with its IP version."""
    if table := reply_table(group, parent):
        for version in sorted({address.version for address in group.addresses}):
            yield version, Rule(table=table, mark=table)
        for address in group.addresses:
            if not address.is_link_local:  # Another interface of the host may have the same one.
                yield address.version, Rule(table=table, source=ip_network(address))


def _is_behind_parent(route: Route, own: Collection[IPv4Network | IPv6Network]) -> bool:
    """Whether the kernel refuses the route on a macvlan, because the host reaches the IPv6 gateway on the interface below."""
    return (
        route.to.version == 6
        and route.via is not None
        and not route.via.is_link_local
        and any(route.via in one for one in own)
    )


def _subnet_routes(
    group: GroupConfig, own: Collection[IPv4Network | IPv6Network]
) -> Iterator[Route]:
    """Of several addresses in one subnet, the first is the source."""
    sources = {subnet.network: subnet.ip for subnet in reversed(group.subnets)}
    for network, source in sources.items():
        if not any(network.overlaps(one) for one in own):
            yield Route(to=network, source=source, metric=_SUBNET_METRIC)


@lru_cache(_CACHED)
def _encode_route(route: Route, index: int, on_link: bool) -> tuple[bytes, bytes]:
    """The requests that add and remove it. ``on_link``: the kernel does not look for a subnet of the device that has the gateway.

    A macvlan has none if the host has its own address on the interface below.
    """
    version = route.to.version
    default_metric = _BEST_METRIC if version == 6 else None
    flags = _ON_LINK if route.via and on_link else 0
    fields = {
        "dst_len": route.to.prefixlen,
        "proto": PROTOCOL_CARP,
        "type": _UNICAST,
        "flags": flags,
    }
    attributes = {  # One with the value None is left out.
        "RTA_DST": str(route.to.network_address) if route.to.prefixlen else None,
        "RTA_GATEWAY": str(route.via) if route.via else None,
        "RTA_PREFSRC": str(route.source) if route.source else None,
        "RTA_PRIORITY": route.metric or default_metric,
        "RTA_OIF": index,
    }
    scope = _UNIVERSE if route.via or version == 6 else _LINK  # ``ip route add`` chooses the same.
    # With neither NLM_F_EXCL nor NLM_F_REPLACE, the new route comes before those that exist.
    add = _encode(
        rtmsg(),
        RTM_NEWROUTE,
        NLM_F_CREATE,
        version,
        route.table,
        fields | {"scope": scope},
        attributes,
    )
    drop = _encode(
        rtmsg(), RTM_DELROUTE, 0, version, route.table, fields | {"scope": _ANY_SCOPE}, attributes
    )
    return add, drop


@lru_cache(_CACHED)
def _encode_rule(rule: Rule, version: int, *, without_default: bool = False) -> tuple[bytes, bytes]:
    """The requests that add and remove it. Without a priority, the kernel would add it again each time."""
    fields = {
        "src_len": rule.source.prefixlen if rule.source else 0,
        "dst_len": rule.to.prefixlen if rule.to else 0,
        "action": FR_ACT_TO_TBL,
    }
    attributes = {
        "FRA_SRC": str(rule.source.network_address) if rule.source else None,
        "FRA_DST": str(rule.to.network_address) if rule.to else None,
        "FRA_IIFNAME": rule.interface,
        "FRA_FWMARK": rule.mark,
        "FRA_PRIORITY": RULE_PRIORITY if rule.priority is None else rule.priority,
        "FRA_SUPPRESS_PREFIXLEN": 0 if without_default else None,
        "FRA_PROTOCOL": PROTOCOL_CARP,
    }
    add = _encode(
        fibmsg(), RTM_NEWRULE, NLM_F_CREATE | NLM_F_EXCL, version, rule.table, fields, attributes
    )
    return add, _encode(fibmsg(), RTM_DELRULE, 0, version, rule.table, fields, attributes)


def _encode(
    message: Any,
    kind: int,
    flags: int,
    version: int,
    table: int,
    fields: Mapping[str, int],
    attributes: Mapping[str, str | int | None],
) -> bytes:
    for name, value in {
        "family": _FAMILIES[version],
        "table": table if table <= _LAST_SHORT_TABLE else 0,
        **fields,
    }.items():
        message[name] = value
    given = [(name, value) for name, value in attributes.items() if value is not None]
    message["attrs"] = [*given, (f"{message.prefix}TABLE", table)]
    message["header"] = {
        "type": kind,
        "flags": NLM_F_REQUEST | NLM_F_ACK | flags,
        "pid": 0,
        "sequence_number": 0,
    }
    message.encode()
    return bytes(message.data)
