"""Undoes the claim of an address if its owner was only slow, unheard or rebooting.

A stopped load balancer and a rebooting machine look the same, so no timer can show whether an
address is free. ``first_claim.py`` therefore decides quickly, and this module revises that:

- A new claim is *open*. Any machine that answers is taken for the owner, and gets the address back.
  It closes after enough unanswered probes on a network that passes frames, or after a minute.
- It is also *quiet* at first. A free address needs no announcement, and one would break the
  connections of a slow owner's clients.
- A machine that this host has seen as the owner gets the address back for a day.

After that, another machine with the address is a conflict, and the master defends the address.
"""

import asyncio
import heapq
import math
from collections.abc import Callable, Collection, Iterable
from dataclasses import dataclass

from carp_sidecar.group.owner_probes import BLOCKED_PORT_S, OwnerProbes
from carp_sidecar.group.sender import Sender
from carp_sidecar.group.state import GroupState
from carp_sidecar.packets.arp_budget import Need

_QUIET_S = 1.6
"""Together with the first round, an owner has almost the 2 s of RFC 5227 to answer."""
_EARLY_PROBES = 3
_EARLY_SPACING_S = 0.15
_PROBES_TO_CLOSE = 9
_OPEN_ON_BACKUP_S = 10.0
"""A master that a backup can hear has closed its own claim by then."""
_REBOOT_S = 600.0
"""For this long, we ask for a former owner often. Later, the probe for conflicts finds it."""
_MOST_PROBES_AT_ONCE = 32


@dataclass(slots=True)
class _Claim:
    """How far the claim of one address can still be undone."""

    taken_at: float
    open_until: float = -math.inf
    quiet_until: float = -math.inf
    due_at: float = 0.0
    steps: int = 0
    unanswered: int = 0
    """The probes that have left while the interface had contact."""


class ClaimWatch:
    """Watches the claimed addresses of a group. ``on_owner`` gets an address and a MAC."""

    def __init__(
        self,
        group: GroupState,
        wire: Sender,
        probes: OwnerProbes,
        on_owner: Callable[[str, str], None],
    ) -> None:
        self._group = group
        self._known = group.services.store.addresses
        self._sender = wire
        self._probes = probes
        self._on_owner = on_owner
        self._on_claim = group.breaker.around(self._claimed)
        self._claims: dict[str, _Claim] = {}
        self._timer: asyncio.TimerHandle | None = None

    def follow(self, address: str, *, is_open: bool) -> None:
        """Begin to watch an address for which a member has answered."""
        now = self._group.now()
        self._claims[address] = _Claim(now, now + _OPEN_ON_BACKUP_S if is_open else -math.inf)
        self._sender.release([address])

    def open(self, addresses: Iterable[str], *, is_quiet: bool) -> None:
        """Begin to watch addresses for which no host has answered."""
        now = self._group.now()
        for address in addresses:
            quiet_s = _QUIET_S if is_quiet and not self._known.owner_of(address) else 0.0
            due_at = now + _EARLY_SPACING_S
            self._claims[address] = _Claim(now, now + BLOCKED_PORT_S, now + quiet_s, due_at)
            if quiet_s:
                self._sender.hold_back(address)

    def update(self, addresses: Collection[str], *, takes_used: bool) -> None:
        """Follow the group's configuration. An address may come from another group."""
        for address in [one for one in self._claims if takes_used or one not in addresses]:
            del self._claims[address]
            self._sender.release([address])
        now = self._group.now()
        for address in addresses:
            if self._known.is_doubtful(address):
                self._claims.setdefault(address, _Claim(now, now + BLOCKED_PORT_S))
            elif self._known.owner_of(address) and self._known.knows(address):
                self._claims.setdefault(address, _Claim(now))

    def start(self) -> None:
        """Listen and probe. Call this while the interface has a carrier."""
        if self._timer:
            self._timer.cancel()
        self._timer = None
        watched = self._watched()
        if self._sender.interface:
            self._sender.interface.listen(self._on_claim, watched)
        due_at = min(map(self._next_step_at, watched.values()), default=math.inf)
        if math.isfinite(due_at):
            step = self._group.breaker.around(self._step)
            self._timer = self._group.services.loop.call_at(due_at, step, due_at)

    def stop(self) -> None:
        """Stop listening and probing."""
        if self._timer:
            self._timer.cancel()
        self._timer = None
        if self._sender.interface:
            self._sender.interface.listen(self._on_claim, ())

    def _watched(self) -> dict[str, _Claim]:
        known = self._known
        return {
            address: claim
            for address, claim in self._claims.items()
            if known.knows(address) and (math.isfinite(claim.open_until) or known.owner_of(address))
        }

    @staticmethod
    def _next_step_at(claim: _Claim) -> float:
        is_quiet = math.isfinite(claim.quiet_until)
        return min(claim.due_at, claim.quiet_until) if is_quiet else claim.due_at

    def _claimed(self, address: str, mac: str) -> None:
        claim = self._claims.get(address)
        if not (claim and self._known.knows(address)):
            return
        # We may not have heard yet of the master that answers from the virtual MAC.
        ours = self._probes.member_macs() | {self._group.config.virtual_mac_address}
        if mac in ours or self._probes.is_own(mac):
            return
        if self._group.now() < claim.open_until or mac == self._known.owner_of(address):
            for other in self._claims.values():  # The machine may have had more addresses.
                other.due_at = 0.0
            self._on_owner(address, mac)

    def _step(self, due_at: float) -> None:
        """Advance all claims and send the due probes, which a backup leaves to its master."""
        now = max(due_at, self._group.now())
        engine = self._group.engine
        is_following = bool(engine.master) and not engine.state.holds_addresses
        watched = self._watched()
        self._close_claims(watched, now, trusts_master=is_following and self._probes.has_contact)
        self._end_quiet_times(watched, now, is_following=is_following)
        due = {address: claim for address, claim in watched.items() if claim.due_at <= now}
        if not is_following:
            self._probe(due)
        for claim in due.values():
            claim.steps += 1
            claim.due_at = self._next_probe_at(claim, now)
        self.start()

    def _close_claims(self, watched: dict[str, _Claim], now: float, *, trusts_master: bool) -> None:
        """Close the claims that have lasted long enough, and store their addresses as ours."""
        for address, claim in watched.items():
            if trusts_master:
                claim.open_until = min(claim.open_until, now + _OPEN_ON_BACKUP_S)
            if now >= claim.open_until or claim.unanswered >= _PROBES_TO_CLOSE:
                claim.open_until = -math.inf
            if trusts_master or math.isinf(claim.open_until):
                self._known.settle([address])

    def _end_quiet_times(
        self, watched: dict[str, _Claim], now: float, *, is_following: bool
    ) -> None:
        """Allow the announcements that are held back. A backup needs them for its takeover."""
        ended = [
            address
            for address, claim in watched.items()
            if math.isfinite(claim.quiet_until) and (is_following or now >= claim.quiet_until)
        ]
        for address in ended:
            watched[address].quiet_until = -math.inf
        self._sender.release(ended)

    def _probe(self, due: dict[str, _Claim]) -> None:
        if any(math.isfinite(claim.open_until) for claim in due.values()):
            self._probes.seek_contact()
        first = heapq.nsmallest(_MOST_PROBES_AT_ONCE, due, key=lambda one: due[one].unanswered)
        for address in first:
            need = Need.NORMAL if due[address].steps < _EARLY_PROBES else Need.LOW
            if self._probes.ask(address, need) and self._probes.has_contact:
                due[address].unanswered += 1

    def _next_probe_at(self, claim: _Claim, now: float) -> float:
        if claim.steps < _EARLY_PROBES:
            return now + _EARLY_SPACING_S
        if math.isfinite(claim.open_until):
            # The announcements need the ARP budget of the second before them.
            return max(now, claim.quiet_until) + self._probes.pause_s() / 2
        return now + self._probes.pause_s() if now < claim.taken_at + _REBOOT_S else math.inf
