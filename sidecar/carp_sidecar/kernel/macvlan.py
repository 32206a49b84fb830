"""Names, creates and removes the macvlan device that carries a CARP group's virtual MAC.

Each macvlan is tagged with an interface alias, the kernel's free-text description of a device (see
``DeviceAlias``). The alias says which sidecar created the device, for which group, and which ARP
settings the lower interface had before. The alias lasts as long as the device, whatever happens to
the process, and every sidecar of the host can read it.

The functions that take ``routes``, a pyroute2 socket, block. They run in the netlink thread.
"""

import errno
import hashlib
import re
from collections.abc import Callable
from typing import NamedTuple, Self

from pyroute2.iproute import IPRoute
from pyroute2.netlink.exceptions import NetlinkError

from carp_sidecar.kernel.links import Link
from carp_sidecar.kernel.reports import link_of
from carp_sidecar.kernel.requests import Sysctl

_ALIAS_PREFIX = "kubecarp:"
DEVICE_PREFIX = "carp"
SYSCTLS = {Sysctl.ARP_IGNORE: 1, Sysctl.ARP_ANNOUNCE: 2, Sysctl.ARP_FILTER: 0, Sysctl.RP_FILTER: 2}
"""The settings of each macvlan. They make it answer ARP only for its own addresses.

Replies to its clients leave through the lower interface, so a strict reverse path filter would drop
the traffic. An ``rp_filter`` of 2 (loose) on the device overrides a 1 (strict) in ``conf/all``.
"""

_NAME_LIMIT = 15  # bytes
_OWNER_LIMIT = 127
"""The maximum length of the owner in an alias, in bytes.

With a group name of at most 63 bytes, the alias stays below the kernel's limit of 255.
"""
_ALIAS_PATTERN = re.compile(re.escape(_ALIAS_PREFIX) + r"(.*):(\d+),(\d+):([^:]*)")
_QUEUE_LENGTH = 999
"""The ``txqlen`` that we set together with the alias. Any value but the default of 1000 works.

If a device is down, the kernel reports a new alias only together with a new queue length.
"""
_NO_IPV6_ADDRESS = {"attrs": [("AF_INET6", {"attrs": [("IFLA_INET6_ADDR_GEN_MODE", 1)]})]}


class ArpSettings(NamedTuple):
    """The sysctls arp_ignore and arp_announce of one interface."""

    ignore: int
    announce: int

    @classmethod
    def of(cls, link: Link) -> Self:
        """Return the current settings of an interface."""
        return cls(link.arp_ignore, link.arp_announce)


class DeviceAlias(NamedTuple):
    """The parsed alias of one of our macvlans.

    ``owner`` identifies the sidecar. ``before`` contains the ARP settings that the lower interface
    had before any sidecar changed them.
    """

    owner: str
    group: str
    before: ArpSettings

    @property
    def alias(self) -> str:
        """The text on the device, such as ``kubecarp:/var/lib/kubecarp:0,0:intranet``."""
        return (
            f"{_ALIAS_PREFIX}{self.owner}:{self.before.ignore},{self.before.announce}:{self.group}"
        )

    @classmethod
    def read(cls, alias: str) -> Self | None:
        """Parse an alias. Return None if no sidecar wrote it."""
        match = _ALIAS_PATTERN.fullmatch(alias)
        return cls(match[1], match[4], ArpSettings(int(match[2]), int(match[3]))) if match else None

    def is_of(self, other: "DeviceAlias") -> bool:
        """Return whether both aliases name the same sidecar and the same group."""
        return (self.owner, self.group) == (other.owner, other.group)


def owner(state_dir: str) -> str:
    """Return the text that identifies a sidecar in aliases.

    It is the path of the state directory, which differs between the sidecars of a host. A path that
    is too long is replaced by its hash.
    """
    fits = len(state_dir.encode()) <= _OWNER_LIMIT
    return state_dir if fits else hashlib.sha256(state_dir.encode()).hexdigest()[:16]


def is_ours(link: Link) -> bool:
    """Return whether any sidecar of this host created the device.

    The prefix of the alias is not enough, because a person may write a description that begins in
    the same way.
    """
    return link.kind == "macvlan" and DeviceAlias.read(link.alias) is not None


def device_name(vhid: int, parent: int) -> str:
    """Return the name of the macvlan for a VHID on the interface with the index ``parent``."""
    return f"{DEVICE_PREFIX}{vhid}-{parent}"[:_NAME_LIMIT]


def interface_of(device: Link) -> int | None:
    """Return the index of the interface on which a device was created.

    For our macvlans, we take the index from the device's name. The kernel's ``parent`` would be
    wrong if that interface is itself a macvlan, because the kernel then reports the NIC below both.
    """
    suffix = device.name.rpartition("-")[2]
    return int(suffix) if is_ours(device) and suffix.isdigit() else device.parent


def make(routes: IPRoute, parent: Link, name: str, mac: str, alias: str) -> None:
    """Create the macvlan, set its alias, and leave it down.

    We use bridge mode. In private mode, a macvlan that is up would swallow every broadcast of
    another host with the same MAC, including that host's CARP advertisements.

    Raises NetlinkError, with EEXIST if another program has a device of this name.
    """
    properties = {
        "kind": "macvlan",
        "macvlan_mode": "bridge",
        "ifname": name,
        "link": parent.index,
        "address": mac,
    }
    try:
        routes.link("add", **properties)
    except NetlinkError as error:
        existing = _find(routes, name) if error.code == errno.EEXIST else None
        if existing is None or not _is_replaceable(existing, parent, mac, alias):
            raise
        remove(existing.index, routes)
        routes.link("add", **properties)
    vrf = {"master": parent.vrf} if parent.vrf else {}
    try:
        routes.link("set", ifname=name, af_spec=_NO_IPV6_ADDRESS)
    except NetlinkError as error:
        # EAFNOSUPPORT means that the kernel runs without IPv6, or that the MTU is too small for it.
        if error.code != errno.EAFNOSUPPORT:
            raise
    routes.link("set", ifname=name, ifalias=alias, txqlen=_QUEUE_LENGTH, **vrf)


def _find(routes: IPRoute, name: str) -> Link | None:
    (reply,) = routes.link("get", ifname=name)
    return link_of(bytes(reply.data[reply.offset : reply.offset + reply["header"]["length"]]))


def make_decoy(index: int, parent: Link, alias: str, routes: IPRoute) -> None:
    """Create the decoy, which keeps Calico from mistaking a virtual IP for the node's address.

    ``carp_sidecar.host.calico`` explains how that works.

    The decoy is a macvlan in "source" mode, so it receives nothing even if another program sets it
    up. It has VHID 0, which no group can have. The name of a macvlan ends with the index of the
    interface whose ARP settings it needs. The decoy needs none, so it has its own index there.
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
    """Remove a device whose index we chose, unless another sidecar uses that index by now."""
    if routes.link("get", index=index)[0].get_attr("IFLA_IFALIAS") == alias:
        remove(index, routes)


def set_down(index: int, routes: IPRoute, *, unless: Callable[[], bool] = lambda: False) -> None:
    """Set the device down, which takes the kernel 15 ms.

    The call may wait in a queue first. So ``unless`` is called at the last moment, and the device
    stays up if it returns True.
    """
    if not unless():
        routes.link("set", index=index, state="down")


def remove(index: int, routes: IPRoute) -> None:
    """Delete the device, which takes the kernel 15 ms whether it is up or down."""
    routes.link("del", index=index)


def _is_replaceable(device: Link, parent: Link, mac: str, alias: str) -> bool:
    """Return whether an existing device of the same name is a leftover of this group.

    A sidecar that was killed between creating a device and tagging it leaves one without an alias.
    A device with this group's alias may have to be replaced because it is in another VRF.
    """
    actual = DeviceAlias.read(device.alias)
    desired = DeviceAlias.read(alias)
    has_our_alias = actual is not None and desired is not None and actual.is_of(desired)
    expected = ("macvlan", parent.below_macvlans, mac)
    looks_like_ours = (device.kind, device.parent, device.mac) == expected
    return looks_like_ours and (has_our_alias or not device.alias)
