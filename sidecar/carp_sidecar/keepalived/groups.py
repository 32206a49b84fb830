"""A group of kubecarp for each interface on which an instance of keepalived has addresses. No IO."""

__all__ = ["KEY_FILE", "Group", "GroupBuilder"]

import re
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from itertools import chain
from typing import Any

from carp_protocol.document import format_duration_s, is_name
from carp_protocol.routes import Route
from carp_sidecar.importer.toml import Group
from carp_sidecar.keepalived import scripts
from carp_sidecar.keepalived.expansion import NotKeepalived
from carp_sidecar.keepalived.instance import Instance
from carp_sidecar.keepalived.values import Address

KEY_FILE = "/etc/kubecarp/key"
_MAX_ADDRESSES = 32
"""Of one group."""
_MAX_TEXT = 4096
"""Of one value in a configuration."""
_NAME_LENGTH = 50
"""Leaves room for a number behind it."""
_LAST_VHID = 255


@dataclass
class _Part:
    """What an instance has on one interface."""

    interface: str
    addresses: list[Address]
    routes: list[Route] = field(default_factory=list)

    def carries(self, route: Route) -> bool:
        """Whether the route leaves through this interface, or its gateway is in a subnet of these addresses."""
        if route.interface or not route.via:
            return route.interface == self.interface
        return any(route.via in address.value.network for address in self.addresses)


class GroupBuilder:
    """Makes the groups of all instances, because these need different names, VHIDs and addresses."""

    def __init__(self, instances: list[Instance]) -> None:
        self._names: dict[str, int] = {}
        self._sync_names: dict[str, int] = {}
        sync_groups = sorted({instance.sync_group for instance in instances} - {""})
        self._sync_groups = {
            name: _different(_name(name), self._sync_names) for name in sync_groups
        }
        self._vhids = {instance.vhid for instance in instances}
        """Those of the file. A new one differs from all of them, because groups may share a network."""
        self._used: set[tuple[str, int]] = set()
        self._owners: dict[object, str] = {}

    def groups(self, instance: Instance) -> Iterator[Group]:
        """All of them fail together, so the checks and the hook are in the first one."""
        if not instance.has_addresses:
            why = "There is none, and a group needs one. If a script moves an address at a cloud provider, write this address"
            instance.report.leave(instance.line, "virtual_ipaddress", why)
        parts = list(self._parts(instance)) or [
            _Part(instance.interface, [])
        ]  # The user can add the address to an empty group.
        first = parts[0]
        for route in instance.routes:
            part = next((part for part in parts if part.carries(route)), first)
            is_on_own_interface = (
                route.interface == part.interface
            )  # That is the default for a route of a group.
            part.routes.append(replace(route, interface=None) if is_on_own_interface else route)
        sync_group = self._sync_groups.get(instance.sync_group, "")
        if (
            not sync_group and len(parts) > 1
        ):  # keepalived moves all addresses of an instance together.
            sync_group = _different(_name(instance.name), self._sync_names)
        for part in parts:
            group = self._group(instance, part, is_first=part is first)
            group.document |= _filled(
                sync_group=sync_group, routes=[str(route) for route in part.routes]
            )
            if part is first:
                checks = _with_different_names(instance.health_checks)
                group.document |= _filled(
                    rules=instance.rules, health_checks=checks, hook=_hook(instance)
                )
            yield group

    def _parts(self, instance: Instance) -> Iterator[_Part]:
        """The interface of the instance comes first. No part has more addresses than a group may have."""
        by_interface: dict[str, list[Address]] = {instance.interface: []}
        for address in instance.addresses.values():
            if (owner := self._owners.setdefault(address.value.ip, instance.name)) != instance.name:
                instance.report.leave(
                    instance.line,
                    "virtual_ipaddress",
                    f"{address.value.ip} belongs to {owner} too, and stays there",
                )
            else:
                by_interface.setdefault(address.interface, []).append(address)
        for interface, addresses in by_interface.items():
            for start in range(0, len(addresses), _MAX_ADDRESSES):
                yield _Part(interface, addresses[start : start + _MAX_ADDRESSES])

    def _group(self, instance: Instance, part: _Part, *, is_first: bool) -> Group:
        vhid, comments = instance.vhid if is_first else 0, []
        if not vhid or (part.interface, vhid) in self._used:
            vhid = self._new_vhid(instance)
            comments.append(
                f"VHID {vhid} is new. Choose another one if the network uses it already."
            )
        self._used.add((part.interface, vhid))
        has_virtual_mac = instance.has_virtual_mac and part.interface == instance.interface
        if has_virtual_mac:
            comments.append(
                'While keepalived runs on this host, write "Interface" instead of "Virtual".'
            )
        document = {
            "name": _different(
                _name(instance.name if is_first else f"{instance.name}-{part.interface}"),
                self._names,
            ),
            "vhid": vhid,
            **_filled(
                interface=part.interface,
                advert_interface=instance.interface if instance.interface != part.interface else "",
            ),
            "addresses": [
                str(one.value if one.value.network.num_addresses > 1 else one.value.ip)
                for one in part.addresses
            ],
        }
        return Group(document | _settings(instance, has_virtual_mac=has_virtual_mac), comments)

    def _new_vhid(self, instance: Instance) -> int:
        """The next one that the file does not use, so that all hosts choose the same."""
        for vhid in chain(range(instance.vhid + 1, _LAST_VHID + 1), range(1, instance.vhid)):
            if vhid not in self._vhids:
                self._vhids.add(vhid)
                return vhid
        raise NotKeepalived(
            instance.line.place, f"the file needs more than {_LAST_VHID} VHIDs; import it in parts"
        )


def _settings(instance: Instance, *, has_virtual_mac: bool) -> dict[str, Any]:
    """What all groups of an instance have in common. Defaults of keepalived are written out if kubecarp has others."""
    peers = [peer for peer in dict.fromkeys(instance.peers) if peer != instance.source]
    delay = (
        {"delay": format_duration_s(instance.preemption_delay_s)}
        if instance.preemption_delay_s
        else {}
    )
    return {
        "priority": instance.priority,
        "advertisement_interval": format_duration_s(instance.interval_s),
        "preemption": {"enabled": instance.preempts} | delay,
        "mac_address": "Virtual" if has_virtual_mac else "Interface",
        "authentication": {"mode": "Strict", "key_file": KEY_FILE},
    } | _filled(
        peers={"mode": "Unicast", "addresses": peers} if peers else {},
        ignore_carrier=not instance.tracks_carrier,
        host_ports="" if instance.accepts else "Closed",
    )


def _filled(**entries: Any) -> dict[str, Any]:
    return {name: value for name, value in entries.items() if value}


def _hook(instance: Instance) -> list[str]:
    hook = scripts.hook(instance.commands) if instance.commands else []
    if any(len(word) > _MAX_TEXT for word in hook):
        instance.report.leave(
            instance.line, "notify", "The commands are too long for a hook. Let a script run them"
        )
        return []
    return hook


def _with_different_names(checks: list[dict[str, Any]]) -> list[dict[str, Any]]:
    taken: dict[str, int] = {}
    return [check | {"name": _different(_name(check["name"]), taken)} for check in checks]


def _name(text: str) -> str:
    """The nearest name that kubecarp accepts."""
    name = re.sub(r"[^A-Za-z0-9_.-]+", "-", text)[:_NAME_LENGTH].strip("-_.")
    return name if is_name(name) else "unnamed"


def _different(name: str, taken: dict[str, int]) -> str:
    """The name, with a number behind it if it is taken. ``taken`` has the last number of each name."""
    found = name
    while found in taken:
        taken[name] += 1
        found = f"{name}-{taken[name]}"
    taken[found] = 1
    return found
