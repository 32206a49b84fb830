"""Finds the addresses, routes and macvlans that an earlier sidecar has left. It does no I/O."""

from collections.abc import Callable, Collection, Iterable, Iterator
from dataclasses import dataclass, replace
from ipaddress import (
    ip_address,
)

from carp_protocol.settings.config import GroupConfig, MacAddress
from carp_sidecar.kernel.address_plan import find_device, routes_of
from carp_sidecar.kernel.links import Address, Link, Links
from carp_sidecar.kernel.macvlan import (
    ArpSettings,
    DeviceAlias,
    device_name,
    interface_of,
    is_ours,
    owner,
)
from carp_sidecar.kernel.requests import (
    encode_address_del,
)


@dataclass(frozen=True, slots=True)
class Leftovers:
    """What to clean up after an earlier sidecar that was killed.

    Normally its guardian, the parent process that supervises it, cleans up. So there are leftovers
    mainly if both were killed.
    """

    addresses: tuple[bytes, ...]
    """Requests that remove addresses, routes and rules."""
    unused: tuple[int, ...]
    """The indices of the macvlans to remove."""
    up: tuple[int, ...]
    """The indices of the macvlans that are up and must be set down. Groups will use them again."""
    notes: tuple[str, ...]
    """The log messages that describe the cleanup."""
    parents: dict[int, ArpSettings]
    """The original ARP settings of the interfaces below the unused macvlans, by index."""
    kept: tuple[Link, ...]
    """The macvlans that groups will use again."""


def find_leftovers(
    snapshot: Links,
    state_dir: str,
    desired: Iterable[tuple[GroupConfig, Link]],
    was_fenced: Callable[[str], bool] = lambda _: False,
    parked: Collection[bytes] = (),
) -> Leftovers:
    """Find the macvlans, addresses and routes that an earlier run of this sidecar has left.

    ``desired`` contains each configured group whose interface exists, with that interface. A
    macvlan that suits one of these groups is kept, but down and without addresses, because the
    group starts as BACKUP.

    An address on a shared interface does not show which sidecar added it. We remove the addresses
    of the configured groups, and those that are in the nftables rules of the earlier run
    (``was_fenced``). If the earlier run used no fence, its other addresses expire by themselves
    after two seconds.

    ``parked`` contains the removal requests of the parked addresses. These requests are omitted
    from the result, so that the addresses keep answering during the restart.
    """
    groups = list(desired)
    our_owner = owner(state_dir)
    reusable = {
        (
            device_name(group.vhid, parent.index),
            parent.below_macvlans,
            group.virtual_mac_address,
            group.name,
        )
        for group, parent in groups
        if group.has_virtual_mac
    }
    addresses: list[bytes] = []
    unused: list[int] = []
    up: list[int] = []
    kept: list[Link] = []
    notes: list[str] = []
    parents: dict[int, ArpSettings] = {}
    for link in snapshot:
        alias = DeviceAlias.read(link.alias) if link.kind == "macvlan" else None
        if alias is None or alias.owner != our_owner:  # It may belong to another sidecar.
            continue
        removals = [_removal(entry) for entry in snapshot.addresses(link.index) if entry.ours]
        addresses += removals
        if (link.name, link.parent, link.mac, alias.group) not in reusable:
            unused.append(link.index)
            notes.append(
                f"{link.name}: removed, because an earlier run of the sidecar left it behind"
            )
            if (below := interface_of(link)) is not None:
                parents[below] = alias.before
            continue
        kept.append(link)
        # Parked addresses answer only while their device is up.
        has_parked = any(removal in parked for removal in removals)
        if link.up and not has_parked:
            up.append(link.index)
            notes.append(f"{link.name}: set down, because an earlier run of the sidecar left it up")
    for link, entry in _left_on_interfaces(snapshot, groups, was_fenced, parked):
        addresses.append(_removal(entry))
        notes.append(
            f"{entry.address}: removed from {link.name}, "
            "because an earlier run of the sidecar left it behind"
        )
    addresses += _route_removals(snapshot, groups)
    not_parked = tuple(removal for removal in addresses if removal not in parked)
    return Leftovers(not_parked, tuple(unused), tuple(up), tuple(notes), parents, tuple(kept))


def _left_on_interfaces(
    snapshot: Links,
    groups: Iterable[tuple[GroupConfig, Link]],
    was_fenced: Callable[[str], bool],
    parked: Collection[bytes],
) -> Iterator[tuple[Link, Address]]:
    """Yield the addresses of an earlier run that are not on one of our macvlans.

    Only configured or fenced addresses are yielded. Any other virtual IP on such an interface may
    belong to another sidecar of this host.
    """
    expected = {(parent.index, str(ip)) for group, parent in groups for ip in group.addresses}
    for link in snapshot:
        if is_ours(link):
            continue
        for entry in snapshot.addresses(link.index):
            if not entry.ours or _removal(entry) in parked:
                continue
            if (link.index, entry.address) in expected or was_fenced(entry.address):
                yield link, entry


def _route_removals(snapshot: Links, groups: Iterable[tuple[GroupConfig, Link]]) -> Iterator[bytes]:
    """Yield requests that remove the routes of the groups from the interface and the macvlan.

    The routes may be on either device, because the earlier run may have chosen the MAC
    automatically.
    """
    for group, parent in groups:
        yield from routes_of(group, parent.index, parent, snapshot).drop
        if macvlan := snapshot.named(device_name(group.vhid, parent.index)):
            yield from routes_of(group, macvlan.index, parent, snapshot).drop


def parked_removals(
    snapshot: Links, state_dir: str, group: GroupConfig, parent: Link
) -> tuple[bytes, ...]:
    """Return the requests that remove the parked addresses and routes of a group.

    An earlier run parks addresses by leaving them in service during a restart. The result is empty
    if the addresses have expired.
    """
    with_virtual_mac = replace(group, mac_address=MacAddress.VIRTUAL)
    macvlan = find_device(with_virtual_mac, parent, snapshot, owner(state_dir))
    devices = [parent, macvlan] if macvlan and group.has_virtual_mac else [parent]
    virtual_ips = {str(address) for address in group.addresses}
    for device in devices:
        removals = [
            _removal(entry)
            for entry in snapshot.addresses(device.index)
            if entry.ours and entry.address in virtual_ips
        ]
        if removals:
            return (*routes_of(group, device.index, parent, snapshot).drop, *removals)
    return ()


def _removal(entry: Address) -> bytes:
    return encode_address_del(entry.index, ip_address(entry.address), entry.prefix)
