"""Manages ``arp_ignore`` and ``arp_announce`` of the interfaces below our macvlans.

A CARP group with a virtual MAC keeps its addresses on a macvlan. The interface below must not
answer ARP for them, which these two sysctls prevent.

Several sidecars may use one interface, and any of them may be killed. So the changed settings are
tied to the macvlans, not to a process. The sidecar that creates the first macvlan changes them, and
the sidecar that removes the last one restores them. The alias (the free-text description) of each
macvlan records the original values.
"""

from collections.abc import Collection, Mapping

from carp_sidecar.kernel.links import Link, Links
from carp_sidecar.kernel.macvlan import ArpSettings, DeviceAlias, interface_of
from carp_sidecar.kernel.requests import Sysctl, encode_device_sysctls

_REQUIRED = ArpSettings(ignore=1, announce=2)


class ArpSysctls:
    """Tracks which groups need the strict ARP settings, and returns the requests that apply them.

    Without these settings, an interface would answer ARP for addresses that belong to a virtual MAC
    or to another interface.
    """

    def __init__(self, snapshot: Links) -> None:
        self._snapshot = snapshot
        self._original: dict[int, ArpSettings] = {}
        self._users: dict[int, set[str]] = {}

    def acquire(self, parent: Link, group: str) -> tuple[bytes, ...]:
        """Record that a group uses the interface, and return the requests that change its settings.

        There are no requests if another group of this process already uses the interface.
        """
        users = self._users.setdefault(parent.index, set())
        is_first = not users
        users.add(group)
        if not is_first:
            return ()
        aliases = self._aliases_on(parent.index)
        original = aliases[0].before if aliases else ArpSettings.of(parent)
        self._original.setdefault(parent.index, original)
        return (_request(parent.index, _REQUIRED),)

    def before(self, parent: Link) -> ArpSettings:
        """Return the original settings of an interface, to be recorded in a macvlan's alias."""
        return self._original.get(parent.index) or ArpSettings.of(parent)

    def remember(self, before: Mapping[int, ArpSettings]) -> None:
        """Store the original settings, by index, from macvlans that are about to be removed."""
        self._original |= before

    def changed(self, index: int, link: Link | None) -> tuple[bytes, ...]:
        """Handle a change of an interface, and return the requests that reapply our settings.

        ``link`` is None if the interface is gone. A person may have changed the settings. Or
        another sidecar may have restored them, because it removed its last macvlan before it saw
        ours. In both cases, the new values become the ones that we restore in the end.
        """
        if link is None:
            self._original.pop(index, None)
            self._users.pop(index, None)
            return ()
        current = ArpSettings.of(link)
        if not self._users.get(index) or current == _REQUIRED:
            return ()
        values = zip(current, _REQUIRED, self._original[index], strict=True)
        self._original[index] = ArpSettings(
            *(original if now == required else now for now, required, original in values)
        )
        return (_request(index, _REQUIRED),)

    def yield_back(self, group: str, keep: Collection[int] = ()) -> None:
        """Record that the group no longer uses any interface, except the indices in ``keep``.

        The group must have no macvlan on the released interfaces. Call ``put_back`` afterwards.
        """
        for index, users in self._users.items():
            if index not in keep:
                users.discard(group)

    def put_back(self) -> tuple[bytes, ...]:
        """Return the requests that restore the interfaces which no group of this process uses.

        An interface is skipped if a remaining macvlan on it records the same original values,
        because the owner of that macvlan will restore them.

        An interface is not skipped if the alias records other values. Such an alias comes from a
        sidecar that started just after our last macvlan was removed, and mistook our settings for
        the host's. That sidecar notices our request, corrects its record, and reapplies the
        settings that it needs.
        """
        idle = {
            index: before for index, before in self._original.items() if not self._users.get(index)
        }
        for index in idle:
            del self._original[index]
        return tuple(
            _request(index, before)
            for index, before in idle.items()
            if before not in [alias.before for alias in self._aliases_on(index)]
        )

    def _aliases_on(self, index: int) -> list[DeviceAlias]:
        aliases = (
            DeviceAlias.read(link.alias)
            for link in self._snapshot
            if link.kind == "macvlan" and interface_of(link) == index
        )
        return [alias for alias in aliases if alias]


def _request(index: int, settings: ArpSettings) -> bytes:
    return encode_device_sysctls(
        index, {Sysctl.ARP_IGNORE: settings.ignore, Sysctl.ARP_ANNOUNCE: settings.announce}
    )
