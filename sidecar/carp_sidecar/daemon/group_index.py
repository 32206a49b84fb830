"""An index that finds the CARP groups which a change of a link or an address may affect.

A Kubernetes node gets several netlink notifications for each pod that starts, and hardly any of
them affects a group. So we look the groups up by their configuration, instead of asking each one. A
false positive only costs a little time, but a false negative makes a group miss a change. If you
make ``group/desired.py`` depend on something new, add it here too.
"""

import re
from bisect import bisect_left
from collections.abc import Iterator, Sequence

from carp_protocol.settings.config import GroupConfig, LinkUp
from carp_sidecar.kernel.links import Address, Change, Link, Links
from carp_sidecar.kernel.macvlan import DEVICE_PREFIX, DeviceAlias

_KINDS_THAT_AFFECT_ALL = ("", "bridge", "bond", "team")
"""The kinds of link whose changes may affect any group.

The empty kind is a physical NIC, which may be on any group's network even without an address. A
bridge, bond or team replaces its ports as the interface on which groups run. A host has few such
links.
"""


class GroupIndex:
    """Maps links and addresses to the names of groups, for one configuration."""

    def __init__(self, groups: Sequence[GroupConfig]) -> None:
        self._all = [group.name for group in groups]
        self._by_name: dict[str, list[str]] = {}
        self._by_mac: dict[str, list[str]] = {}
        self._by_pattern: dict[re.Pattern[str], list[str]] = {}
        self._by_address: dict[str, list[str]] = {}
        self._sorted_addresses = sorted(
            (address.version, int(address), group.name)
            for group in groups
            for address in group.addresses
        )
        for group in groups:
            self._by_mac.setdefault(group.virtual_mac_address, []).append(group.name)
            for name in _interface_names(group):
                self._by_name.setdefault(name, []).append(group.name)
            if group.interface_pattern is not None:
                pattern = re.compile(group.interface_pattern)
                self._by_pattern.setdefault(pattern, []).append(group.name)
            for address in group.addresses:
                self._by_address.setdefault(str(address), []).append(group.name)

    def with_address(self, address: str) -> Sequence[str]:
        """Return the names of the groups that have this virtual IP."""
        return self._by_address.get(address, ())

    def of(self, change: Change, links: Links) -> Iterator[str]:
        """Yield the names of the groups that ``change`` may affect, possibly more than once.

        The caller has to add the groups that currently run on the changed link.
        """
        for link in filter(None, (change.link, change.former)):
            yield from self._of_link(link)
            if link.kind in _KINDS_THAT_AFFECT_ALL and not (
                change.address and change.address.is_single
            ):
                yield from self._all
        addresses = [change.address] if change.address else links.host_addresses(change.index)
        for address in addresses:
            yield from self._in_subnet(address)

    def _of_link(self, link: Link) -> Iterator[str]:
        if alias := DeviceAlias.read(link.alias):
            yield alias.group
        elif not link.name.startswith(DEVICE_PREFIX):
            yield from self._by_mac.get(link.mac, ())
        yield from self._by_name.get(link.name, ())
        for pattern, names in self._by_pattern.items():
            if pattern.search(link.name):
                yield from names

    def _in_subnet(self, address: Address) -> Iterator[str]:
        subnet = address.subnet
        first = bisect_left(self._sorted_addresses, (address.family, subnet.start))
        end = bisect_left(self._sorted_addresses, (address.family, subnet.stop))
        return (name for _, _, name in self._sorted_addresses[first:end])


def _interface_names(group: GroupConfig) -> set[str]:
    checked = [
        check.action.interface for check in group.health_checks if isinstance(check.action, LinkUp)
    ]
    routed = [route.interface for route in group.routes]
    return {name for name in (group.interface, group.advert_interface, *checked, *routed) if name}
