"""The daemon's fast path, which sends and receives unchanged adverts at a fraction of the cost.

``carp_protocol.election.settled`` is the engine's half, and explains the terms. After an ordinary
input, ``GroupRunner`` lets each part of the group review its state. An unchanged advert affects
none of those parts, so the fast path skips them. It only counts the packet, renews the lease and
moves the timer.

The adverts that are due together are first all signed, and then sent back to back. Otherwise each
backup would wake up for every single one, which costs more than reading it.
"""

from collections.abc import Callable

from carp_protocol.election.settled import SettledState
from carp_protocol.packets.messages import Origin
from carp_sidecar.group.direct_path import DirectPath
from carp_sidecar.group.hold_keeper import HoldKeeper
from carp_sidecar.group.lease import Lease
from carp_sidecar.group.state import GroupState
from carp_sidecar.runtime.timers import TimerOwner, Urgency


class FastPath:
    """The fast path for the unchanged adverts of one group.

    A method that returns False has changed nothing, and the caller then takes the slow path.
    ``owner`` has the group's timer. ``transmit`` sends packets, and returns an error message or "".
    """

    def __init__(
        self,
        group: GroupState,
        owner: TimerOwner,
        *,
        direct_path: DirectPath,
        hold_keeper: HoldKeeper,
        lease: Lease,
        transmit: Callable[[list[bytes]], str],
    ) -> None:
        self._group = group
        self._owner = owner
        self._direct_path = direct_path
        self._hold_keeper = hold_keeper
        self._lease = lease
        self._transmit = transmit
        self._engine = group.engine
        self._settled: SettledState | None = None
        self._now = group.services.loop.time
        self._timers = group.services.timers

    def begin(self) -> bool:
        """Enable the fast path if the group is in a steady state, and return whether it is."""
        is_at_rest = self._hold_keeper.ends_at is None and self._group.ownership.is_at_rest
        self._settled = self._engine.settle(self._now()) if is_at_rest else None
        return self._settled is not None

    def end(self) -> None:
        """Disable the fast path, because something other than an unchanged advert has happened."""
        self._settled = None

    def receiver_for(self, origin: Origin) -> Callable[[bytes], bool]:
        """Return ``receive`` as a callback for the payloads from one origin."""
        return self._group.breaker.around(self.receive, origin)

    def receive(self, origin: Origin, payload: bytes) -> bool:
        """Handle a packet if it repeats the master's last advert, and return whether it did."""
        if self._settled is None:
            return False
        due = self._settled.receive(payload, origin, self._now())
        if due is None:
            return False
        self._direct_path.note_usual(payload)
        self._group.statistics.received += 1
        self._timers.set(self._owner, due, Urgency.ELECTION)
        return True

    def advertise(self, now: float) -> bool:
        """Send a master's advert on the fast path, and return whether that was possible.

        Call this from the group's timer.
        """
        if self._settled is None or self._hold_keeper.was_paused(now):
            return False
        next_due = self._settled.advertise(now)
        if next_due is None:
            return False
        self._hold_keeper.skip_review(now)
        self._timers.defer(self._group.breaker.around(self._send_signed, self._settled, next_due))
        return True

    def _send_signed(self, settled: SettledState, next_due: float) -> None:
        packets = self._engine.packets_to_send()
        if not packets:  # Another input has sent them.
            self._group.process()
            return
        if self._now() > next_due:
            # A pause has outdated the advert. The overdue timer decides how this master continues.
            settled.withdraw_advert()
            self._group.process()
            return
        error = self._transmit(packets)
        self._timers.defer(self._group.breaker.around(self._renew, next_due, error))

    def _renew(self, next_due: float, error: str) -> None:
        self._lease.sent(error)
        if self._settled and self._settled.is_on:
            self._timers.set(self._owner, next_due, Urgency.ADVERT)
        else:  # A master that cannot send, or was paused meanwhile, has stepped down.
            self._group.process()
