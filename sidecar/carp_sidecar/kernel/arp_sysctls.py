"""The ARP settings of interfaces below virtual MACs.

Several sidecars may use one interface, and each of them may be killed. So the settings belong to the macvlans. The sidecar that makes the
first macvlan changes them, the sidecar that removes the last one restores them, and the mark of each macvlan has the former values.
"""

__all__ = ["ArpSysctls"]

from collections.abc import Collection, Mapping

from carp_sidecar.kernel.links import Link, Links
from carp_sidecar.kernel.macvlan import ArpSettings, DeviceAlias, interface_of
from carp_sidecar.kernel.requests import Sysctl, encode_device_sysctls

_NEEDED = ArpSettings(ignore=1, announce=2)


class ArpSysctls:
    """Without these settings an interface would answer for addresses that belong to a virtual MAC, or to another interface."""

    def __init__(self, snapshot: Links) -> None:
        self._snapshot = snapshot
        self._before: dict[int, ArpSettings] = {}
        self._users: dict[int, set[str]] = {}

    def claim(self, parent: Link, group: str) -> tuple[bytes, ...]:
        """A group of this process uses the interface. Returns the requests for its settings, none if another group has made them."""
        users = self._users.setdefault(parent.index, set())
        first = not users
        users.add(group)
        if not first:
            return ()
        marks = self._marks_on(parent.index)
        self._before.setdefault(parent.index, marks[0].before if marks else ArpSettings.of(parent))
        return (_request(parent.index, _NEEDED),)

    def before(self, parent: Link) -> ArpSettings:
        """The settings for the mark of a macvlan on that interface."""
        return self._before.get(parent.index) or ArpSettings.of(parent)

    def remember(self, before: Mapping[int, ArpSettings]) -> None:
        """Take the former settings, by interface, from the marks of devices that are about to be removed."""
        self._before |= before

    def changed(self, index: int, link: Link | None) -> tuple[bytes, ...]:
        """The interface changed, or is gone (None). Returns the requests that restore the settings that we need.

        Another sidecar restores what it found when it removes its last macvlan and does not see ours yet, and a person may do so too.
        What they wrote are the settings that the interface gets in the end.
        """
        if link is None:
            self._before.pop(index, None)
            self._users.pop(index, None)
            return ()
        seen = ArpSettings.of(link)
        if not self._users.get(index) or seen == _NEEDED:
            return ()
        pairs = zip(seen, _NEEDED, self._before[index], strict=True)
        self._before[index] = ArpSettings(
            *(known if now == needed else now for now, needed, known in pairs)
        )
        return (_request(index, _NEEDED),)

    def yield_back(self, group: str, keep: Collection[int] = ()) -> None:
        """A group needs only the interfaces in ``keep`` now, and has no macvlan on others. ``put_back`` follows."""
        for index, users in self._users.items():
            if index not in keep:
                users.discard(group)

    def put_back(self) -> tuple[bytes, ...]:
        """The requests that restore each interface that no group of this process uses, unless a macvlan there has the same values.

        A mark with other values is from a sidecar that started just after our last macvlan had gone, and mistook our settings for those
        of the host. It notices the request, corrects itself, and sets again what it needs.
        """
        idle = {
            index: before for index, before in self._before.items() if not self._users.get(index)
        }
        for index in idle:
            del self._before[index]
        return tuple(
            _request(index, before)
            for index, before in idle.items()
            if before not in [mark.before for mark in self._marks_on(index)]
        )

    def _marks_on(self, index: int) -> list[DeviceAlias]:
        marks = (
            DeviceAlias.read(link.alias)
            for link in self._snapshot
            if link.kind == "macvlan" and interface_of(link) == index
        )
        return [mark for mark in marks if mark]


def _request(index: int, settings: ArpSettings) -> bytes:
    return encode_device_sysctls(
        index, {Sysctl.ARP_IGNORE: settings.ignore, Sysctl.ARP_ANNOUNCE: settings.announce}
    )
