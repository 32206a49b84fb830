"""Keeps a group from taking over an address that is the regular address of one of its members.

This happens if the user mistakenly configures a host's own address as a virtual IP. That host
cannot run the group. If it simply stayed silent, another member would become master and cut the
host off the network. An ARP reply does not prove to the other members that the address is a host's
own. ARP is not signed, and a master with a hung daemon also answers ARP for the virtual IPs.

So the affected member stays out of the election, but keeps sending signed packets that contain its
address. The other members omit that address from the group's virtual IPs for as long as they
receive this report. This works only in the authentication mode ``Strict``.

Two kinds of packets carry the report: *solicitations*, which ask whether there is a master,
and replies to the challenges of other members.
"""

import contextlib
from ipaddress import IPv4Address, IPv6Address

from carp_protocol.election.own_address import OwnAddressReport
from carp_protocol.errors import BadPacket
from carp_protocol.packets.messages import Origin
from carp_sidecar.group.desired import OwnAddress
from carp_sidecar.group.sender import Sender
from carp_sidecar.group.state import GroupState
from carp_sidecar.packets.sockets import CannotListen

_REPORT_LIFETIME_S = 30.0
"""How long a received report stays valid.

Its sender repeats it every 3 s, and this lifetime outlasts a restart of the sender's daemon.
"""


class OwnAddressGuard:
    """Sends this member's report, and collects those of the other members.

    ``wire`` is a separate ``Sender``, because the group's main ``Sender`` is closed while the group
    cannot run.
    """

    def __init__(self, group: GroupState, wire: Sender) -> None:
        self.taken: frozenset[IPv4Address | IPv6Address] = frozenset()
        """The virtual IPs that other members have as their own address."""
        self._group = group
        self._sender = wire
        self._engine = group.engine
        self._own_address: OwnAddress | None = None
        self._report: OwnAddressReport | None = None

    def make(self, own: OwnAddress | None) -> None:
        """Make a report for the address ``own``, or withdraw the report if that is None."""
        if own == self._own_address or not self._engine.strict:
            return
        self._report = self._engine.object_to(own.address if own else None)
        # If we were objecting, tell the others of the change at once. Otherwise they would keep the
        # old report until it expires.
        self.repeat()
        self._sender.close()
        self._own_address = own
        if own:
            with contextlib.suppress(CannotListen):
                self._sender.join(own.advert_link, own.advert_link)
                self._sender.encode_solicitations(own.advert_link)
                self.repeat()

    def close(self) -> None:
        """Stop sending, but do not withdraw the report, because the host keeps its address."""
        self._sender.close()

    def repeat(self) -> None:
        """Send the report again, if this member has one."""
        if self._own_address and self._report:
            self._sender.send([self._report.sign(self._group.now())])

    def receive_packet(self, payload: bytes, origin: Origin) -> None:
        """Reply to another member's packet while this member objects."""
        if not (self._own_address and self._report):
            return
        with contextlib.suppress(BadPacket):
            if replies := self._report.answer(payload, origin, self._group.now()):
                self._sender.send(replies)

    def review(self) -> bool:
        """Update ``taken``, and return whether it has changed."""
        strict = self._engine.strict
        if not strict or not (strict.own_addresses or self.taken):
            return False
        previous = self.taken
        oldest = self._group.now() - _REPORT_LIFETIME_S
        self.taken = frozenset(
            address for address, seen_at in strict.own_addresses.values() if seen_at > oldest
        )
        return self.taken != previous
