"""Keeps the members of a Strict group from taking an address that is the own address of one of them.

That member cannot run the group, and if it were only silent, another one would take over and cut its host off. An answer to ARP does not
help the others, because it is not signed, and a master that hangs answers too. So the member stays out of the election, but goes on sending
questions and answers, and these name its address. The others leave that address out for as long as they get such packets.
"""

__all__ = ["OwnAddressGuard"]

import contextlib
from ipaddress import IPv4Address, IPv6Address

from carp_protocol.election import Rank, own_rank
from carp_protocol.errors import BadPacket
from carp_protocol.messages import Kind, Origin
from carp_protocol.sync_group import UNABLE_DEMOTION
from carp_sidecar.group.desired import OwnAddress
from carp_sidecar.group.sender import Sender
from carp_sidecar.group.state import GroupState

_LASTS_S = 30.0
"""An objection is repeated every 3 s. It outlasts a restart of the sidecar that makes it."""


class OwnAddressGuard:
    """The objection of this member, which it sends on a ``wire`` of its own, and those of the others."""

    def __init__(self, group: GroupState, wire: Sender) -> None:
        self.taken: frozenset[IPv4Address | IPv6Address] = frozenset()
        """The addresses that other members have as their own."""
        self._group, self._wire = group, wire
        self._strict = group.engine.strict
        self._own: OwnAddress | None = None

    def make(self, own: OwnAddress | None) -> None:
        """Object from now on, or no longer (None)."""
        if own == self._own or not self._strict:
            return
        self._strict.own_address = own.address if own else None
        self.repeat()  # so that the others need not wait for the end of the former objection
        self._wire.close()
        self._own = own
        if own and not self._wire.open(own.advert_link, own.advert_link):
            self._wire.encode_questions(own.advert_link)
            self.repeat()

    def close(self) -> None:
        """Fall silent without taking the objection back, because the host keeps its address."""
        self._wire.close()

    def repeat(self) -> None:
        if self._own and self._strict:
            self._wire.send([self._strict.question(self._rank(), self._group.now())])

    def receive_packet(self, payload: bytes, origin: Origin) -> None:
        """Prove to the others that the objection is no recording, and bring it to a member that starts before that takes over."""
        if not (self._own and self._strict):
            return
        now = self._group.now()
        with contextlib.suppress(BadPacket):
            message = self._strict.receive_untrusted(payload, origin, now)
            if message.challenge:
                self._wire.send(self._strict.reply(self._rank(), message, None, now))
            if message.kind is Kind.SOLICIT and not message.peer_id:
                self._wire.send(self._strict.challenge(self._rank(), message, now))

    def review(self) -> bool:
        """Bring ``taken`` up to date. Returns whether it has changed."""
        if not self._strict or not (self._strict.objections or self.taken):
            return False
        former, oldest = self.taken, self._group.now() - _LASTS_S
        self.taken = frozenset(
            address for address, seen_at in self._strict.objections.values() if seen_at > oldest
        )
        return self.taken != former

    def _rank(self) -> Rank:
        return own_rank(self._group.config, UNABLE_DEMOTION, 0)
