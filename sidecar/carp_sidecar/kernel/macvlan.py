"""The macvlan that has a group's virtual MAC: its name, its mark, and how it is made and removed.

The mark is the alias of the device. It says which sidecar made the device, for which group, and how the interface below it was before.
The kernel keeps it as long as the device, whatever happens to the process, and every sidecar of the host can read it.
"""

__all__ = [
    "DEVICE_PREFIX",
    "SYSCTLS",
    "ArpSettings",
    "DeviceAlias",
    "device_name",
    "interface_of",
    "is_ours",
    "make",
    "make_decoy",
    "owner",
    "remove",
    "remove_if_alias_matches",
    "set_down",
]

import errno
import hashlib
import re
from collections.abc import Callable
from typing import NamedTuple, Self

from pyroute2 import IPRoute, NetlinkError

from carp_sidecar.kernel.links import Link
from carp_sidecar.kernel.reports import link_of
from carp_sidecar.kernel.requests import Sysctl

_ALIAS_PREFIX = "kubecarp:"
DEVICE_PREFIX = "carp"
SYSCTLS = {Sysctl.ARP_IGNORE: 1, Sysctl.ARP_ANNOUNCE: 2, Sysctl.ARP_FILTER: 0, Sysctl.RP_FILTER: 2}
"""The device answers for its own addresses, and for no others. Its answers leave by the interface below, so a strict filter would drop
them. 2 on the device overrules a 1 for "all"."""

_NAME_LIMIT = 15  # bytes
_OWNER_LIMIT = (
    127  # bytes: with the name of a group, at most 63, below the 255 of the kernel's IFALIASZ
)
_PATTERN = re.compile(re.escape(_ALIAS_PREFIX) + r"(.*):(\d+),(\d+):([^:]*)")
_QUEUE_LENGTH = 999
"""Any value but the default of 1000. If a device is down, the kernel reports its new alias only together with a new queue length."""
_NO_IPV6_ADDRESS = {"attrs": [("AF_INET6", {"attrs": [("IFLA_INET6_ADDR_GEN_MODE", 1)]})]}


class ArpSettings(NamedTuple):
    """arp_ignore and arp_announce of one interface."""

    ignore: int
    announce: int

    @classmethod
    def of(cls, link: Link) -> Self:
        """As the kernel has them now."""
        return cls(link.arp_ignore, link.arp_announce)


class DeviceAlias(NamedTuple):
    """``before``: how the interface below was before any sidecar changed it."""

    owner: str
    group: str
    before: ArpSettings

    @property
    def alias(self) -> str:
        """As it is written on the device: ``kubecarp:/var/lib/kubecarp:0,0:intranet``."""
        return (
            f"{_ALIAS_PREFIX}{self.owner}:{self.before.ignore},{self.before.announce}:{self.group}"
        )

    @classmethod
    def read(cls, alias: str) -> Self | None:
        """None for a device that no sidecar made."""
        found = _PATTERN.fullmatch(alias)
        return cls(found[1], found[4], ArpSettings(int(found[2]), int(found[3]))) if found else None

    def is_of(self, other: "DeviceAlias") -> bool:
        """Whether both are of one group of one sidecar."""
        return (self.owner, self.group) == (other.owner, other.group)


def owner(state_dir: str) -> str:
    """The owner in marks: the state directory, which differs between the sidecars of one host."""
    fits = len(state_dir.encode()) <= _OWNER_LIMIT
    return state_dir if fits else hashlib.sha256(state_dir.encode()).hexdigest()[:16]


def is_ours(link: Link) -> bool:
    """Whether a sidecar of this host made the device. A person may describe an interface with a text that begins like a mark."""
    return link.kind == "macvlan" and DeviceAlias.read(link.alias) is not None


def device_name(vhid: int, parent: int) -> str:
    """The name of the macvlan for a virtual host ID on the interface with this index."""
    return f"{DEVICE_PREFIX}{vhid}-{parent}"[:_NAME_LIMIT]


def interface_of(device: Link) -> int | None:
    """The index in the name of a device that a sidecar made. If that is a macvlan, the kernel reports the one below it as parent."""
    number = device.name.rpartition("-")[2]
    return int(number) if is_ours(device) and number.isdigit() else device.parent


def make(routes: IPRoute, parent: Link, name: str, mac: str, alias: str) -> None:
    """Create the device and mark it; it is down. Raises NetlinkError, with EEXIST if another program has a device of this name.

    In private mode, a macvlan that is up would swallow every broadcast of another host with the same MAC, adverts included.
    """
    wanted = {
        "kind": "macvlan",
        "macvlan_mode": "bridge",
        "ifname": name,
        "link": parent.index,
        "address": mac,
    }
    try:
        routes.link("add", **wanted)
    except NetlinkError as error:
        if (
            error.code != errno.EEXIST
            or not (found := _find(routes, name))
            or not _is_own(found, parent, mac, alias)
        ):
            raise
        remove(found.index, routes)
        routes.link("add", **wanted)
    vrf = {"master": parent.vrf} if parent.vrf else {}
    try:
        routes.link("set", ifname=name, af_spec=_NO_IPV6_ADDRESS)
    except NetlinkError as error:
        if (
            error.code != errno.EAFNOSUPPORT
        ):  # The kernel runs without IPv6, or the MTU is too small for it.
            raise
    routes.link("set", ifname=name, ifalias=alias, txqlen=_QUEUE_LENGTH, **vrf)


def _find(routes: IPRoute, name: str) -> Link | None:
    (answer,) = routes.link("get", ifname=name)
    return link_of(bytes(answer.data[answer.offset : answer.offset + answer["header"]["length"]]))


def make_decoy(index: int, parent: Link, alias: str, routes: IPRoute) -> None:
    """Create the device of ``calico.Signpost``. In the mode "source", it receives nothing even if another program sets it up.

    No group has VHID 0. The name of a device ends with the interface whose ARP settings it needs. This one needs none, so it names itself.
    """
    name = device_name(0, index)
    routes.link(
        "add",
        kind="macvlan",
        macvlan_mode="source",
        index=index,
        ifname=name,
        link=parent.index,
        address="00:00:5e:00:01:00",
    )
    routes.link("set", index=index, ifalias=alias, txqlen=_QUEUE_LENGTH)


def remove_if_alias_matches(index: int, alias: str, routes: IPRoute) -> None:
    """Remove a device whose index we chose, unless another sidecar has this index by now."""
    if routes.link("get", index=index)[0].get_attr("IFLA_IFALIAS") == alias:
        remove(index, routes)


def set_down(index: int, routes: IPRoute, *, unless: Callable[[], bool] = lambda: False) -> None:
    """Stop the device, ``unless`` it is needed again when its turn comes. This takes the kernel 15 ms."""
    if not unless():
        routes.link("set", index=index, state="down")


def remove(index: int, routes: IPRoute) -> None:
    """This takes the kernel 15 ms, whether the device is up or down."""
    routes.link("del", index=index)


def _is_own(device: Link, parent: Link, mac: str, alias: str) -> bool:
    """A sidecar that was killed between the two steps has left a device without a mark. One of the same group may be in another VRF."""
    found, wanted = DeviceAlias.read(device.alias), DeviceAlias.read(alias)
    is_marked = found is not None and wanted is not None and found.is_of(wanted)
    return (is_marked or not device.alias) and (device.kind, device.parent, device.mac) == (
        "macvlan",
        parent.below_macvlans,
        mac,
    )
