"""Runs the clients of a cell on the virtual clock, and adds up what they see."""

import math
from ipaddress import ip_address
from unittest.mock import patch

from chaos.sweep.cells import ASK_AFTER_S
from chaos.sweep.costs import Costs
from virtual.tcp import ClientConnection

_TICK_S = 0.05
_CONNECT_EVERY_S = 0.5


class Clients:
    """Has a silent connection and one that asks after the fault has begun. A busy network has more."""

    def __init__(self, site, *, is_quiet):
        self._site = site
        self._clock = site.world.clock
        self._client = site.client
        self._client.is_sending = not is_quiet
        self._silent = self._connect()
        self._occasional = self._connect()
        self._older = [self._silent, self._occasional]
        if not is_quiet:
            self._older.append(self._connect(is_busy=True))
        self._newer = []
        self._began_s = math.inf
        self._outage_s = 0.0
        self._unfit_s = 0.0
        self._hang_s = 0.0
        self._waits_s = dict.fromkeys(self._older, 0.0)

    def begin(self):
        """Begin to measure. Call this just before the fault."""
        self._began_s = self._clock.now
        self._clock.after(_TICK_S / 2, self._tick)
        self._clock.after(ASK_AFTER_S, self._ask)
        if self._client.is_sending:
            self._clock.after(_CONNECT_EVERY_S / 2, self._keep_connecting)

    def costs(self):
        """Return the costs since ``begin``."""
        woken_s = min(self._silent.reset_at, self._clock.now)
        return Costs(
            outage_s=self._outage_s,
            lost_older=sum(not one.works for one in self._older),
            lost_newer=sum(not one.works for one in self._newer),
            hang_s=self._hang_s,
            silent_hang_s=0.0 if self._silent.works else woken_s - self._began_s,
            unfit_s=self._unfit_s,
            hook_calls=sum(call.at_s >= self._began_s for call in self._site.calls),
        )

    def _connect(self, *, is_busy=False):
        source = ip_address("fd77::200" if ":" in self._client.address else "10.77.0.200")
        with patch("virtual.tcp.CLIENT_ADDRESS", source.packed):
            return ClientConnection(self._clock, self._client, is_busy=is_busy)

    def _ask(self):
        self._occasional.is_busy = True
        self._occasional._keep_sending()

    def _keep_connecting(self):
        receivers = self._client.receivers()
        if len(receivers) == 1 and self._site.has_server(receivers[0]):
            self._newer.append(self._connect())
        self._clock.after(_CONNECT_EVERY_S, self._keep_connecting)

    def _tick(self):
        receivers = self._client.receivers()
        is_unfit = not all(map(self._site.is_fit, receivers))
        if is_unfit:
            self._unfit_s += _TICK_S
        if is_unfit or not any(map(self._site.has_server, receivers)):
            self._outage_s += _TICK_S
        for one in self._older:
            is_waiting = one.is_busy and one.reset_at == math.inf and not one.works
            self._waits_s[one] = self._waits_s[one] + _TICK_S if is_waiting else 0.0
        self._hang_s = max(self._hang_s, *self._waits_s.values())
        if not self._waits_s[self._occasional]:
            self._occasional.is_busy = False
        self._clock.after(_TICK_S, self._tick)
