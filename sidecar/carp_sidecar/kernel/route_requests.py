"""Encodes the routes and policy rules that a group's master adds, before they are needed.

Our routes never replace or remove those of the host. A route of a group takes precedence over the
host's route to the same network, and the host's route applies again when ours is removed. Ours have
the protocol 112, so ``ip route show table all proto 112`` lists them.

The routes in a group's ``network`` setting are only for replies to its clients, so they go into a
routing table of that group. Policy rules send a reply to this table if the main table has only a
default route for it. The rules recognise a reply by its source address. But the reply of a
Kubernetes Service still has the address of its pod when it is routed. So nftables (see
``fencing/reply_rules.py``) gives such a reply a firewall mark that selects the table.
"""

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

from carp_common.kernel.priorities import reply_mark, reply_table_number
from carp_protocol.settings.config import GroupConfig
from carp_protocol.settings.routes import MAIN_TABLE, RULE_PRIORITY, Route, Rule
from carp_sidecar.kernel.links import Link, Links
from carp_sidecar.kernel.requests import PROTOCOL_CARP

_SUBNET_METRIC = 1024
"""The metric of our route to the subnet of a virtual IP.

It is higher than the metric of a connected route, so the host's own route wins if the host gets an
address in that subnet.
"""
_BEST_METRIC = 1
"""The metric of an IPv6 route for which the user has set none.

The kernel would treat 0 as 1024, and balance the packets among all routes with that metric.
"""
_CACHE_SIZE = 1024
_FAMILIES = {4: socket.AF_INET, 6: socket.AF_INET6}

# linux/rtnetlink.h
_UNICAST = 1
_ON_LINK = 4
_UNIVERSE = 0
_LINK = 253
_ANY_SCOPE = 255
_MAX_ONE_BYTE_TABLE = 255

_NO_GATEWAY = (
    "; no subnet of that interface has the gateway. "
    "If the gateway is connected there, add the word onlink"
)
_REMEDIES = {
    errno.ENETUNREACH: _NO_GATEWAY,
    errno.EHOSTUNREACH: _NO_GATEWAY,
    errno.ENETDOWN: "; set its interface up",
    errno.EINVAL: "; src has to be an address of this host, and via an address of another one",
}


@dataclass(frozen=True, slots=True)
class RoutePlan:
    """The encoded routes and rules that a master adds right after its addresses."""

    add: tuple[bytes, ...] = ()
    drop: tuple[bytes, ...] = ()
    names: tuple[str, ...] = ()
    """A description of each request in ``add``, such as ``route default via 198.51.100.9``."""
    missing: str = ""
    """A message about the first route whose interface does not exist. It is empty if all exist."""

    def problem(self, errnos: Sequence[int]) -> str:
        """Return a message about the first route or rule that could not be added.

        ``errnos`` contains the result of each request in ``add``. The message is empty if all is
        well.
        """
        for name, code in zip(self.names, errnos, strict=True):
            if code:
                return (
                    f"the kernel refused the {name}: {os.strerror(code)}{_REMEDIES.get(code, '')}"
                )
        return self.missing


NO_ROUTES = RoutePlan()


def plan_routes(
    group: GroupConfig,
    device: int,
    parent: Link,
    snapshot: Links,
    own: Collection[IPv4Network | IPv6Network],
) -> RoutePlan:
    """Return the plan for a group whose addresses are on ``device``.

    ``device`` is the index of the interface ``parent`` or of a macvlan on it. ``own`` contains the
    subnets of the host's own addresses on ``parent``. The group adds no route to these subnets.
    """
    pairs: list[tuple[bytes, bytes]] = []
    names: list[str] = []
    missing = ""
    for route in (*_subnet_routes(group, own), *group.routes, *_reply_routes(group, parent)):
        if route.interface in (None, parent.name):
            index = parent.index if _must_use_parent(route, own) else device
            on_link = True  # A macvlan has no subnet in which the kernel could find the gateway.
        elif link := snapshot.named(str(route.interface)):
            index = link.index
            on_link = route.on_link
        else:
            if not missing:
                missing = (
                    f"the route {route} is missing, because there is no interface {route.interface}"
                )
            continue
        pairs.append(_encode_route(route, index, on_link))
        names.append(f"route {route}")
    for rule in group.rules:
        pairs.append(_encode_rule(rule, rule.version))
        names.append(f"rule {rule}")
    for version, rule in _reply_rules(group, parent):
        # A reply uses a route of the main table, unless that is the default route. Only in that
        # case is it looked up in the table of the group.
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
    """Return the number of the routing table for the group's replies, or 0 if it needs none."""
    return reply_table_number(parent.index, group.vhid) if group.network else 0


def _reply_routes(group: GroupConfig, parent: Link) -> Iterator[Route]:
    """Yield the routes of the reply table, for the IP versions that the group has.

    The configuration may contain others, because in Kubernetes each group inherits the routes of
    both IP versions from its address pool.
    """
    for route in (*(Route(to=subnet) for subnet in group.network.subnets), *group.network.routes):
        if any(address.version == route.to.version for address in group.addresses):
            yield replace(route, table=reply_table(group, parent))


def _reply_rules(group: GroupConfig, parent: Link) -> Iterator[tuple[int, Rule]]:
    """Yield the rules that select the reply table, each with its IP version."""
    if table := reply_table(group, parent):
        for version in sorted({address.version for address in group.addresses}):
            yield version, Rule(table=table, mark=reply_mark(parent.index, group.vhid))
        for address in group.addresses:
            if (
                not address.is_link_local
            ):  # Another interface of the host may have the same address.
                yield address.version, Rule(table=table, source=ip_network(address))


def _must_use_parent(route: Route, own: Collection[IPv4Network | IPv6Network]) -> bool:
    """Return whether the route must use the lower interface instead of the macvlan.

    The kernel refuses an IPv6 route on the macvlan if the gateway is in a subnet of that interface.
    """
    return (
        route.to.version == 6
        and route.via is not None
        and not route.via.is_link_local
        and any(route.via in subnet for subnet in own)
    )


def _subnet_routes(
    group: GroupConfig, own: Collection[IPv4Network | IPv6Network]
) -> Iterator[Route]:
    """Yield a route for each subnet of the group in which the host has no address.

    If the group has several addresses in one subnet, the first one is the preferred source.
    """
    sources = {subnet.network: subnet.ip for subnet in reversed(group.subnets)}
    for network, source in sources.items():
        if not any(network.overlaps(subnet) for subnet in own):
            yield Route(to=network, source=source, metric=_SUBNET_METRIC)


@lru_cache(_CACHE_SIZE)
def _encode_route(route: Route, index: int, on_link: bool) -> tuple[bytes, bytes]:
    """Return the requests that add and remove a route on the device ``index``.

    With ``on_link``, the kernel does not require the gateway to be in a subnet of the device. A
    macvlan has no subnet if the host's own address is on the lower interface.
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
    attributes = {  # Attributes whose value is None are omitted.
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


@lru_cache(_CACHE_SIZE)
def _encode_rule(rule: Rule, version: int, *, without_default: bool = False) -> tuple[bytes, bytes]:
    """Return the requests that add and remove a policy rule.

    We always set a priority, because otherwise the kernel would add a duplicate each time.
    """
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
    # The header has only one byte for the table. The attribute below has the whole number.
    header = {"family": _FAMILIES[version], "table": table if table <= _MAX_ONE_BYTE_TABLE else 0}
    for name, value in {**header, **fields}.items():
        message[name] = value
    present = [(name, value) for name, value in attributes.items() if value is not None]
    message["attrs"] = [*present, (f"{message.prefix}TABLE", table)]
    message["header"] = {
        "type": kind,
        "flags": NLM_F_REQUEST | NLM_F_ACK | flags,
        "pid": 0,
        "sequence_number": 0,
    }
    message.encode()
    return bytes(message.data)
