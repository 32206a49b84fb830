"""Which groups a change of the host may concern, by their settings. No IO.

A node gets several reports of the kernel for each pod that starts, and hardly any of them concerns a group. So the answer is looked up,
and no group is asked. A group too many costs a little time, but one too few misses a change. If ``group.wanted`` learns to look at
something new, add it here.
"""

__all__ = ["GroupIndex"]

import re
from bisect import bisect_left
from collections.abc import Iterator, Sequence

from carp_protocol.config import GroupConfig, LinkUp
from carp_sidecar.kernel.links import Address, Change, Link, Links
from carp_sidecar.kernel.macvlan import DEVICE_PREFIX, DeviceAlias

_KINDS_FOR_ALL = ("", "bridge", "bond", "team")
"""A network card without an address may be on the segment of any group, and the others stand in for their ports. A host has few of them."""


class GroupIndex:
    """An index of one configuration. It answers with names of groups."""

    def __init__(self, groups: Sequence[GroupConfig]) -> None:
        self._all = [group.name for group in groups]
        self._by_name: dict[str, list[str]] = {}
        self._by_mac: dict[str, list[str]] = {}
        self._by_pattern: dict[re.Pattern[str], list[str]] = {}
        self._by_address: dict[str, list[str]] = {}
        self._in_order = sorted(
            (address.version, int(address), group.name)
            for group in groups
            for address in group.addresses
        )
        for group in groups:
            self._by_mac.setdefault(group.virtual_mac_address, []).append(group.name)
            for name in _interface_names(group):
                self._by_name.setdefault(name, []).append(group.name)
            if group.interface_pattern is not None:
                self._by_pattern.setdefault(re.compile(group.interface_pattern), []).append(
                    group.name
                )
            for address in group.addresses:
                self._by_address.setdefault(str(address), []).append(group.name)

    def with_address(self, address: str) -> Sequence[str]:
        """The groups that have this virtual address."""
        return self._by_address.get(address, ())

    def of(self, change: Change, links: Links) -> Iterator[str]:
        """A group may come several times. Those that run on the link are concerned too, whatever their settings say."""
        for link in filter(None, (change.link, change.former)):
            yield from self._of_link(link)
            if link.kind in _KINDS_FOR_ALL and not (change.address and change.address.is_single):
                yield from self._all
        for address in [change.address] if change.address else links.host_addresses(change.index):
            yield from self._in_subnet(address)

    def _of_link(self, link: Link) -> Iterator[str]:
        if mark := DeviceAlias.read(link.alias):
            yield mark.group
        elif not link.name.startswith(DEVICE_PREFIX):
            yield from self._by_mac.get(link.mac, ())
        yield from self._by_name.get(link.name, ())
        for pattern, names in self._by_pattern.items():
            if pattern.search(link.name):
                yield from names

    def _in_subnet(self, address: Address) -> Iterator[str]:
        subnet = address.subnet
        first = bisect_left(self._in_order, (address.family, subnet.start))
        end = bisect_left(self._in_order, (address.family, subnet.stop))
        return (name for _, _, name in self._in_order[first:end])


def _interface_names(group: GroupConfig) -> set[str]:
    checked = [
        check.action.interface for check in group.health_checks if isinstance(check.action, LinkUp)
    ]
    routed = [route.interface for route in group.routes]
    return {name for name in (group.interface, group.advert_interface, *checked, *routed) if name}
