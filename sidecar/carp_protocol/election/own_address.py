"""Signs the packets with which a member reports that a virtual IP is its host's own address.

If a virtual IP of its group is the regular address of its host, each packet of a Strict member
names that address, and the other members leave it out (STRICT.md, option 1).
"""

from carp_protocol.election.member import Member
from carp_protocol.election.rules import own_rank
from carp_protocol.election.settled import SettledState, end_on_every_input
from carp_protocol.election.sync_group import UNABLE_DEMOTION
from carp_protocol.packets.messages import Kind, Origin
from carp_protocol.rank import Rank


class OwnAddressReport:
    """Signs the packets that report a virtual IP as a regular address of this host.

    ``Engine.object_to`` returns this object. The caller sends the packets that its methods return.
    """

    def __init__(self, member: Member, settled: SettledState) -> None:
        assert member.strict
        self._member = member
        self._strict = member.strict
        self._settled = settled

    def sign(self, now: float) -> bytes:
        """Return a solicitation that states the report, or that withdraws it."""
        return self._strict.solicitation(self._rank, now)

    def answer(self, data: bytes, origin: Origin, now: float) -> list[bytes]:
        """Return the replies to a packet. Raises BadPacket.

        The reply to a challenge proves that the report is not a replay. A member that is
        starting gets a challenge, from which it learns of the report before it takes over.
        """
        message = self._strict.receive_untrusted(data, origin, now)
        replies = []
        if message.challenge:
            replies += self._strict.reply(self._rank, message, None, now)
        # Without a ``peer_id``, a solicitation is for all members, as when its sender starts.
        if message.kind is Kind.SOLICIT and not message.peer_id:
            replies += self._strict.challenge(self._rank, message, now)
        return replies

    @property
    def _rank(self) -> Rank:
        return own_rank(self._member.config, UNABLE_DEMOTION, 0)


end_on_every_input(OwnAddressReport, except_for=())
