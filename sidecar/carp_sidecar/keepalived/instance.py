"""One ``vrrp_instance`` of keepalived: what its statements say. No IO."""

__all__ = ["OWNER_PRIORITY", "Instance", "Track", "link_track"]

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, NamedTuple

from carp_protocol.routes import Route
from carp_sidecar.keepalived import scripts, values
from carp_sidecar.keepalived.checks import Check
from carp_sidecar.keepalived.expansion import Line
from carp_sidecar.keepalived.report import Report
from carp_sidecar.keepalived.statements import Statement

OWNER_PRIORITY = 255
"""The priority of the host that owns the addresses. keepalived never changes it."""


class Track(NamedTuple):
    """A script, process or interface that an instance watches. With weight 0, the instance fails together with it."""

    line: Line
    keyword: str
    check: dict[str, Any]
    weight: int

    @property
    def key(self) -> tuple[str, str]:
        return self.keyword, self.check["name"]


@dataclass
class Instance:
    """The defaults are those of keepalived."""

    name: str
    line: Line
    report: Report
    checks: Mapping[tuple[str, str], Check]
    """By the keyword that tracks them, and their name."""
    lines: dict[str, Line] = field(default_factory=dict)
    """Where each keyword was last."""
    sync_group: str = ""
    is_first_member: bool = False
    interface: str = ""
    vhid: int = 0
    priority: int = 100
    starts_as_master: bool = False
    is_strict: bool = False
    has_ah: bool = False
    """Whether it authenticates with IPsec AH."""
    version: int = 2
    family: int = 0
    """4 or 6, after the first address or peer."""
    interval_s: float = 1
    preempts: bool = True
    preemption_delay_s: float = 0
    has_virtual_mac: bool = False
    virtual_mac_device: str = ""
    """The name of the device that keepalived makes for it. Addresses and routes may name it as their interface."""
    tracks_carrier: bool = True
    accepts: bool | None = None
    source: str = ""
    peers: list[str] = field(default_factory=list)
    has_addresses: bool = False
    """Also if they cannot be read."""
    addresses: dict[object, values.Address] = field(default_factory=dict)
    routes: list[Route] = field(default_factory=list)
    rules: list[str] = field(default_factory=list)
    tracks: dict[tuple[str, str], Track] = field(default_factory=dict)
    needed_links: dict[str, Line] = field(default_factory=dict)
    """The interfaces of its routes and rules."""
    notifies: dict[str, list[str]] = field(default_factory=dict)
    """The command of each keyword such as ``notify_master``."""
    health_checks: list[dict[str, Any]] = field(default_factory=list)
    commands: dict[str, list[list[str]]] = field(default_factory=dict)
    """What runs at each of keepalived's events."""

    def leave(self, keyword: str, why: str) -> None:
        """Report a statement of this instance, or the instance if it lacks the statement."""
        self.report.leave(self.lines.get(keyword, self.line), keyword, why)

    def read(self, block: list[Statement]) -> None:
        """Take every statement."""
        for statement in sorted(block, key=_turn):
            self.lines[statement.keyword] = statement.line
            try:
                if reader := _READERS.get(statement.keyword):
                    reader(self, statement)
                    if statement.block and reader is not _read_authentication:
                        self.leave(
                            statement.keyword,
                            "It has no block in keepalived, so the lines in its braces are left out",
                        )
                elif reader := _ENTRY_READERS.get(statement.keyword):
                    self._read_entries(statement, reader)
                else:
                    self.report.unknown(statement)
            except ValueError as error:
                self.report.leave(statement.line, statement.keyword, str(error))

    def _read_entries(self, statement: Statement, reader: "_Reader") -> None:
        """Take every line of a block. One that cannot be read does not affect the others."""
        if statement.value:
            self.leave(
                statement.keyword, "The words after it are left out. Write them between braces"
            )
        for entry in statement.block:
            try:
                reader(self, entry)
            except ValueError as error:
                self.report.leave(entry.line, statement.keyword, str(error))


_Reader = Callable[[Instance, Statement], None]


def _turn(statement: Statement) -> int:
    """Other statements refer to the interface and to the device of the virtual MAC."""
    return {"interface": 0, "virtual_router_id": 0, "use_vmac": 1}.get(statement.keyword, 2)


def _read_notify(instance: Instance, statement: Statement) -> None:
    if statement.keyword in instance.notifies:
        raise ValueError("keepalived runs only the first one, so this one is left out")
    instance.notifies[statement.keyword] = scripts.command(statement, instance.report)


def _read_state(instance: Instance, statement: Statement) -> None:
    instance.starts_as_master |= statement.value == "MASTER"


def _read_version(instance: Instance, statement: Statement) -> None:
    instance.version = values.integer(statement.value, 2, 3)


def _read_ipv6(instance: Instance, _: Statement) -> None:
    _check_family(instance, "::")


def _check_family(instance: Instance, address: str) -> None:
    family = 6 if ":" in address else 4
    instance.family = instance.family or family
    if family != instance.family:
        raise ValueError(
            f"keepalived ignores it in an instance for IPv{instance.family}, so it is left out. A group may have both families"
        )


def _read_interface(instance: Instance, statement: Statement) -> None:
    instance.interface = values.interface(statement.value)


def _read_vhid(instance: Instance, statement: Statement) -> None:
    instance.vhid = values.integer(statement.value, 1, 255)


def _read_priority(instance: Instance, statement: Statement) -> None:
    instance.priority = values.integer(statement.value, 1, 255)


def _read_interval(instance: Instance, statement: Statement) -> None:
    instance.interval_s = values.number(statement.value, 0.01, 60)


def _read_preempt(instance: Instance, statement: Statement) -> None:
    instance.preempts = statement.keyword == "preempt"


def _read_delay(instance: Instance, statement: Statement) -> None:
    instance.preemption_delay_s = values.number(statement.value, 0, 1000)


def _read_virtual_mac(instance: Instance, statement: Statement) -> None:
    instance.has_virtual_mac = True
    instance.virtual_mac_device = statement.value or f"vrrp.{instance.vhid}"
    if ":" in statement.text or len(statement.words) > 2:
        raise ValueError(
            "The virtual MAC of a group follows from its VHID, and its device has no options. Check what relies on the old ones"
        )


def _read_carrier(instance: Instance, _: Statement) -> None:
    instance.tracks_carrier = False


def _read_accept(instance: Instance, _: Statement) -> None:
    instance.accepts = True


def _read_no_accept(instance: Instance, _: Statement) -> None:
    instance.accepts = False


def _read_strict(instance: Instance, statement: Statement) -> None:
    instance.is_strict = statement.is_on


def _read_source(instance: Instance, statement: Statement) -> None:
    _check_family(instance, values.read_peer(statement.value))
    instance.source = values.read_peer(statement.value)


def _read_authentication(instance: Instance, statement: Statement) -> None:
    """The password is not read, because kubecarp needs a longer key than keepalived."""
    settings = {entry.keyword: entry.value for entry in statement.block}
    instance.has_ah = settings.get("auth_type") == "AH" and "auth_pass" in settings


def _read_peer(instance: Instance, entry: Statement) -> None:
    peer = values.read_peer(entry.keyword)
    _check_family(instance, peer)
    instance.peers.append(peer)
    if entry.value:
        raise ValueError(
            "The words after the address are left out. A peer has no limits of TTL, and each needs a line of its own"
        )


def _read_advertised_address(instance: Instance, entry: Statement) -> None:
    instance.has_addresses = True
    _check_family(instance, str(values.read_address(entry.words, "").value))
    _read_address(instance, entry)


def _read_address(instance: Instance, entry: Statement) -> None:
    instance.has_addresses = True
    address = values.read_address(entry.words, instance.interface)
    if address.interface == instance.virtual_mac_device:
        address = address._replace(interface=instance.interface)
    known = instance.addresses.setdefault(address.value.ip, address).interface
    if known != address.interface:
        raise ValueError(
            f"{address.value.ip} is on {known} too, and stays there. Choose another address for {address.interface}"
        )
    if "label" in address.options:
        instance.report.ignore("label")
    if lost := [
        option for option in address.options if not _is_harmless(instance, address, option)
    ]:
        raise ValueError(
            f"The group has {address.value.ip} without {', '.join(lost)}. Check whether you rely on that"
        )


def _is_harmless(instance: Instance, address: values.Address, option: str) -> bool:
    """Whether an address of kubecarp behaves as if it had the option."""
    value = address.options[option]
    match option:
        case "brd" | "broadcast":
            return value in ("+", str(address.value.network.broadcast_address))
        case "scope":
            return value == "global" or address.value.version == 6
        case "preferred_lft":
            return value == "0"
        case "no_track":
            return address.interface == instance.interface
    return option == "label"


def _read_route(instance: Instance, entry: Statement) -> None:
    route = values.read_route(entry.words)
    if route.interface == instance.virtual_mac_device:
        route = replace(route, interface=instance.interface)
    instance.routes.append(route)
    if route.interface and "no_track" not in entry.words:
        instance.needed_links[values.interface(route.interface)] = entry.line
    if {"proto", "protocol", "append"} & set(entry.words):
        raise ValueError(
            "The group has this route with proto 112 and without append. Check whether you rely on the old values"
        )


def _read_rule(instance: Instance, entry: Statement) -> None:
    rule = values.read_rule(entry.words)
    instance.rules.append(str(rule))
    if rule.interface == instance.virtual_mac_device:
        raise ValueError("The sidecar gives the device of the virtual MAC another name. Change iif")
    if rule.interface and "no_track" not in entry.words:
        instance.needed_links[values.interface(rule.interface)] = entry.line
    if rule.priority is None:
        raise ValueError(
            "keepalived numbers rules from 16384 downwards, and kubecarp gives each 32000. Add a priority if the order matters"
        )


def link_track(line: Line, interface: str, weight: int = 0) -> Track:
    """The track of an interface."""
    return Track(
        line,
        "track_interface",
        {"name": f"link-{interface}", "link": {"interface": interface}},
        weight,
    )


def _read_link(instance: Instance, entry: Statement) -> None:
    track = link_track(entry.line, values.interface(entry.keyword), values.weight(entry.words[1:]))
    if entry.keyword in (instance.interface, instance.virtual_mac_device):
        instance.report.ignore("track_interface")  # a group always watches its own
        return
    instance.tracks.setdefault(track.key, track)


def _read_check(keyword: str, instance: Instance, entry: Statement) -> None:
    check = instance.checks.get((keyword, entry.keyword))
    if check is None:
        raise ValueError(
            f"{entry.keyword} is left out. keepalived needs a valid definition of it above this line"
        )
    check.is_tracked = True
    track = Track(
        entry.line,
        keyword,
        {"name": entry.keyword, **check.document},
        values.weight(entry.words[1:], check.weight),
    )
    instance.tracks.setdefault(track.key, track)


_READERS: dict[str, _Reader] = {
    "interface": _read_interface,
    "virtual_router_id": _read_vhid,
    "priority": _read_priority,
    "advert_int": _read_interval,
    "state": _read_state,
    "version": _read_version,
    "native_ipv6": _read_ipv6,
    "preempt": _read_preempt,
    "nopreempt": _read_preempt,
    "preempt_delay": _read_delay,
    "use_vmac": _read_virtual_mac,
    "dont_track_primary": _read_carrier,
    "accept": _read_accept,
    "no_accept": _read_no_accept,
    "strict_mode": _read_strict,
    "unicast_src_ip": _read_source,
    "mcast_src_ip": _read_source,
    "authentication": _read_authentication,
    "auth_hmac": _read_authentication,
    "notify": _read_notify,
    "notify_master": _read_notify,
    "notify_backup": _read_notify,
    "notify_fault": _read_notify,
    "notify_stop": _read_notify,
    "notify_master_rx_lower_pri": _read_notify,
}
_ENTRY_READERS: dict[str, _Reader] = {
    "unicast_peer": _read_peer,
    "virtual_ipaddress": _read_advertised_address,
    "virtual_ipaddress_excluded": _read_address,
    "virtual_routes": _read_route,
    "virtual_rules": _read_rule,
    "track_interface": _read_link,
    "track_script": partial(_read_check, "track_script"),
    "track_process": partial(_read_check, "track_process"),
}
