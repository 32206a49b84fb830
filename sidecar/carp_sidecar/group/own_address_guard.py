"""Keeps a group from taking over an address that is the regular address of one of its members.

This happens if the user mistakenly configures a host's own address as a virtual IP. That host
cannot run the group. If it simply stayed silent, another member would become master and cut the
host off the network. An ARP reply does not prove to the other members that the address is a host's
own. ARP is not signed, and a master with a hung daemon also answers ARP for the virtual IPs.

So the affected member stays out of the election, but keeps sending signed packets that contain its
address. The protocol calls this an *objection*. The other members omit that address from the
group's virtual IPs for as long as they receive the objection. This works only in the authentication
mode ``Strict``.

Two kinds of packets carry the objection: *solicitations*, which ask whether there is a master
(``question`` in the code), and replies to the challenges of other members.
"""

import contextlib
from ipaddress import IPv4Address, IPv6Address

from carp_protocol.election.rules import own_rank
from carp_protocol.election.sync_group import UNABLE_DEMOTION
from carp_protocol.errors import BadPacket
from carp_protocol.packets.messages import Kind, Origin
from carp_protocol.rank import Rank
from carp_sidecar.group.desired import OwnAddress
from carp_sidecar.group.sender import Sender
from carp_sidecar.group.state import GroupState
from carp_sidecar.packets.sockets import CannotListen

_OBJECTION_LIFETIME_S = 30.0
"""How long a received objection stays valid.

Its sender repeats it every 3 s, and this lifetime outlasts a restart of the sender's daemon.
"""


class OwnAddressGuard:
    """Sends this member's objection, and collects those of the other members.

    ``wire`` is a separate ``Sender``, because the group's main ``Sender`` is closed while the group
    cannot run.
    """

    def __init__(self, group: GroupState, wire: Sender) -> None:
        self.taken: frozenset[IPv4Address | IPv6Address] = frozenset()
        """The virtual IPs that other members have as their own address."""
        self._group = group
        self._sender = wire
        self._strict = group.engine.strict
        self._own_address: OwnAddress | None = None

    def make(self, own: OwnAddress | None) -> None:
        """Make an objection for the address ``own``, or withdraw the objection if that is None."""
        if own == self._own_address or not self._strict:
            return
        self._strict.own_address = own.address if own else None
        # If we were objecting, tell the others of the change at once. Otherwise they would keep the
        # old objection until it expires.
        self.repeat()
        self._sender.close()
        self._own_address = own
        if own:
            with contextlib.suppress(CannotListen):
                self._sender.join(own.advert_link, own.advert_link)
                self._sender.encode_questions(own.advert_link)
                self.repeat()

    def close(self) -> None:
        """Stop sending, but do not withdraw the objection, because the host keeps its address."""
        self._sender.close()

    def repeat(self) -> None:
        """Send the objection again, if this member has one."""
        if self._own_address and self._strict:
            self._sender.send([self._strict.question(self._rank(), self._group.now())])

    def receive_packet(self, payload: bytes, origin: Origin) -> None:
        """Reply to another member's packet while this member objects.

        If the other member challenges us, our reply proves that the objection is not a replay. If
        it is starting, we send it a challenge of our own. That packet carries the objection, so the
        member learns of it before taking over.
        """
        if not (self._own_address and self._strict):
            return
        now = self._group.now()
        with contextlib.suppress(BadPacket):
            # This verifies the signature and decodes the packet, or raises BadPacket.
            message = self._strict.receive_untrusted(payload, origin, now)
            if message.challenge:
                self._sender.send(self._strict.reply(self._rank(), message, None, now))
            # Without a ``peer_id``, a solicitation is for all members, as when its sender starts.
            if message.kind is Kind.SOLICIT and not message.peer_id:
                self._sender.send(self._strict.challenge(self._rank(), message, now))

    def review(self) -> bool:
        """Update ``taken``, and return whether it has changed."""
        if not self._strict or not (self._strict.objections or self.taken):
            return False
        previous = self.taken
        oldest = self._group.now() - _OBJECTION_LIFETIME_S
        self.taken = frozenset(
            address for address, seen_at in self._strict.objections.values() if seen_at > oldest
        )
        return self.taken != previous

    def _rank(self) -> Rank:
        # This member cannot serve, so it reports the highest demotion (penalty in the election).
        return own_rank(self._group.config, UNABLE_DEMOTION, 0)
