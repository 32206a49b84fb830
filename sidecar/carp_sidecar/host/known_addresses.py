"""Remembers which virtual IPs this host may claim, and which machines have had them before."""

import math
import time
from collections.abc import Callable, Collection, Iterable, Mapping
from typing import NamedTuple

_REMOVED_ADDRESS_S = 60.0
"""How long an address stays known after it has left the configuration. It may be on its way to
another group, and should not wait for probes there.
"""
_OWNER_S = 24 * 3600
"""How long a silent owner may come back for its address."""
_OWNER_RENEWAL_S = 600
"""An owner that keeps answering is written to the disk this often."""


class Owner(NamedTuple):
    """A machine that has answered for an address, and is no member."""

    mac: str
    seen_at: int
    """In seconds since 1970, because the record has to outlast a reboot."""


class KnownAddresses:
    """What the probes of all groups have found. ``on_change`` is called when that needs saving."""

    def __init__(
        self,
        now: Callable[[], float],
        on_change: Callable[[], None],
        settled: Iterable[str] = (),
        owners: Mapping[str, Owner] | None = None,
    ) -> None:
        self._now = now
        self._on_change = on_change
        self._known_until = dict.fromkeys(settled, math.inf)
        self._doubtful: set[str] = set()
        self._owners = dict(owners or {})

    @property
    def settled(self) -> tuple[str, ...]:
        """The addresses that a restart may claim without probes."""
        known = filter(self.knows, self._known_until)
        return tuple(address for address in known if address not in self._doubtful)

    @property
    def owners(self) -> dict[str, Owner]:
        """The owners that may still come back, by address."""
        return {address: one for address, one in self._owners.items() if self.owner_of(address)}

    def knows(self, address: str) -> bool:
        """Return whether this host may claim a virtual IP without probing for it."""
        return self._now() < self._known_until.get(address, -math.inf)

    def is_doubtful(self, address: str) -> bool:
        """Return whether the address is known only from a short silence."""
        return address in self._doubtful

    def owner_of(self, address: str) -> str:
        """Return the MAC of the machine that has had the address within the last day, or ""."""
        owner = self._owners.get(address)
        return owner.mac if owner and time.time() < owner.seen_at + _OWNER_S else ""

    def assume_free(self, addresses: Iterable[str]) -> None:
        """Let all groups claim these addresses, but do not store that."""
        for address in addresses:
            self._known_until[address] = math.inf
            self._doubtful.add(address)

    def settle(self, addresses: Iterable[str]) -> None:
        """Store that no other machine has these addresses, in whichever group they are."""
        for address in addresses:
            if address in self._doubtful or not self.knows(address):
                self._known_until[address] = math.inf
                self._doubtful.discard(address)
                self._on_change()

    def lose(self, address: str) -> None:
        """Forget an address, so that it needs probes again."""
        self._known_until.pop(address, None)
        self._doubtful.discard(address)
        self._on_change()

    def see_owner(self, address: str, mac: str) -> None:
        """Record that the machine with this MAC has the address now."""
        now = int(time.time())
        former = self._owners.get(address)
        if not (former and former.mac == mac and now < former.seen_at + _OWNER_RENEWAL_S):
            self._owners[address] = Owner(mac, now)
            self._on_change()

    def forget_owner(self, address: str) -> None:
        """Let no machine come back for this address."""
        if self._owners.pop(address, None):
            self._on_change()

    def forget_machine(self, mac: str) -> bool:
        """Let this machine come back for no address, and return whether it could have."""
        addresses = [address for address, owner in self._owners.items() if owner.mac == mac]
        for address in addresses:
            self.forget_owner(address)
        return bool(addresses)

    def forget_all_but(self, configured: Collection[str]) -> None:
        """Let the other addresses expire soon."""
        forgotten_at = self._now() + _REMOVED_ADDRESS_S
        self._known_until = {
            address: math.inf if address in configured else min(until, forgotten_at)
            for address, until in self._known_until.items()
            if self.knows(address)
        }
        self._doubtful.intersection_update(self._known_until)
        self._owners = self.owners
