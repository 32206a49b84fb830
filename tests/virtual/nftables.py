"""What the tables of the fence mean, in memory.

``fencing/rules.py`` encodes the real rules, and ``netns/test_contract.py`` checks that they behave like these.
"""

import errno
import math
from functools import partial

from carp_protocol.election.timing import HANDOVER_LIMIT_S, PARKED_S
from carp_sidecar.fencing.rules import ALLOW_RESETS, DROP_RESETS, ENDLESS, HANDOVER, Tables

HANDOVER_S = 1.25 * HANDOVER_LIMIT_S


class Nftables:
    """The tables of one host. The methods for transactions return an errno."""

    def __init__(self, clock):
        self.is_supported = True
        self.is_busy = False
        """Whether another program keeps transactions waiting."""
        self._clock = clock
        self.on_removal = lambda: None
        self._clear()

    def remove(self):
        self._clear()
        self.on_removal()
        return 0

    def _clear(self):
        self._groups = None
        """By address: the number of its group. None without tables."""
        self._lengths = set()
        self._leases = {}
        self._handovers = {}
        self._parked = {}
        self._holding = set()

    def build(self, groups, masters):
        if not self.is_supported:
            return errno.EOPNOTSUPP
        self._clear()
        self._groups = {address: group.number for group in groups for address in group.addresses}
        self._lengths = {group.lease_ms for group in groups}
        for group in groups:
            self.renew(group.number, group.lease_ms if group.number in masters else ENDLESS)
        return 0

    def park(self, group):
        self._parked |= dict.fromkeys(group.addresses, group.number)
        return 0

    def find(self, numbers):
        is_whole = self._groups is not None and all(self._lasts(self._leases, number) for number in numbers)
        return 0 if is_whole else errno.ENOENT

    def find_address(self, address):
        return 0 if address in (self._groups or ()) else errno.ENOENT

    def renew(self, number, length_ms):
        """A packet of the sidecar has arrived at the loopback interface.

        No rule matches a length that the tables do not know.
        """
        if self._groups is not None and length_ms in (DROP_RESETS, ALLOW_RESETS):
            (self._holding.add if length_ms == DROP_RESETS else self._holding.discard)(number)
        if self._groups is None or length_ms not in (ENDLESS, HANDOVER, *self._lengths):
            return
        lasts_s = {ENDLESS: math.inf, HANDOVER: HANDOVER_S}.get(length_ms, length_ms / 1000)
        self._set(self._leases, number, lasts_s)
        self._set(self._handovers, number, HANDOVER_S if length_ms == HANDOVER else 0)

    def see_announcement(self, address):
        if address in self._parked:
            self._set(self._handovers, self._parked[address], PARKED_S)

    def passes(self, address, *, is_neighbor_discovery=False):
        number = (self._groups or {}).get(address)
        if number is None:
            return True
        return self._lasts(self._leases, number) and not (
            is_neighbor_discovery and self._lasts(self._handovers, number)
        )

    def resets(self, address):
        """Whether a reset for an unknown connection would leave from this address."""
        return self.passes(address) and (self._groups or {}).get(address) not in self._holding

    def lose_time(self, seconds):
        """Extend the leases, because the kernel's clock has stood still."""
        for number in self._leases:
            self._leases[number] += seconds

    def _set(self, ends, number, lasts_s):
        ends[number] = self._clock.now + lasts_s
        if 0 < lasts_s < math.inf:
            self._clock.at(ends[number], lambda: None)  # The client has to see this moment.

    def _lasts(self, ends, number):
        return self._clock.now < ends.get(number, 0)


class Transactions(Tables):
    """In place of each encoded transaction, this returns a function that carries it out on ``Nftables``."""

    def __init__(self, *arguments):
        super().__init__(*arguments)
        self.remove = Nftables.remove
        self.find_old = lambda _: errno.ENOENT
        # The simulated bridges have no ports, so their table is not simulated.
        self.bridge.find = self.bridge.find_copy = lambda _: errno.ENOENT
        self.bridge.find_genuine = lambda _: 0
        self.bridge.build = lambda *_, **__: lambda _: 0

    def build(self, groups, masters):
        return partial(Nftables.build, groups=groups, masters=set(masters))

    def park(self, group, interface):
        return partial(Nftables.park, group=group)

    def find(self, numbers):
        return [partial(Nftables.find, numbers=list(numbers))]

    def find_address(self, address):
        return partial(Nftables.find_address, address=address)
