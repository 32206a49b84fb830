"""Builds groups, and snapshots of a kernel's links and addresses."""

from dataclasses import replace
from ipaddress import ip_address, ip_interface
from typing import Any

from carp_protocol.settings.config import GroupConfig, MacAddress
from carp_sidecar.kernel.links import Address, Link, Links
from carp_sidecar.kernel.macvlan import ArpSettings, DeviceAlias

STATE_DIR = "/var/lib/kubecarp"
MARK = DeviceAlias(STATE_DIR, "web", ArpSettings(0, 1))
ETH0 = Link(index=2, name="eth0", mac="02:00:00:00:00:01", up=True, running=True)


def group(
    *addresses: str,
    name: str = "web",
    vhid: int = 7,
    interface: str | None = "eth0",
    pattern: str | None = None,
    virtual_mac: bool = True,
) -> GroupConfig:
    return GroupConfig(
        name=name,
        vhid=vhid,
        addresses=tuple(map(ip_address, addresses or ("10.0.0.9", "fd77::9"))),
        interface=None if pattern else interface,
        interface_pattern=pattern,
        mac_address=MacAddress.VIRTUAL if virtual_mac else MacAddress.INTERFACE,
    )


def address(text: str, index: int = 2, flags: int = 0, *, ours: bool = False) -> Address:
    parsed = ip_interface(text)
    prefix, protocol = parsed.network.prefixlen, 112 if ours else 0
    return Address(
        index=index, address=str(parsed.ip), prefix=prefix, family=parsed.version, flags=flags, protocol=protocol
    )


def macvlan(name: str = "carp7-2", index: int = 5, alias: str = MARK.alias, *, vhid: int = 7, up: bool = False) -> Link:
    return Link(
        index=index,
        name=name,
        mac=f"00:00:5e:00:01:{vhid:02x}",
        up=up,
        running=up,
        kind="macvlan",
        alias=alias,
        parent=2,
    )


def snapshot(*items: Link | Address) -> Links:
    links = Links()
    links.replace(
        [item for item in items if isinstance(item, Link)], [item for item in items if isinstance(item, Address)]
    )
    return links


def link(index: int, name: str, **fields: Any) -> Link:
    return replace(Link(index=index, name=name, mac=f"02:00:00:00:00:{index:02x}", up=True, running=True), **fields)
