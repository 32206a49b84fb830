"""The types that describe a received packet after its digest has been verified.

Both codecs (``strict.py`` and ``compatible.py``) produce these types, so the election engine need
not know the wire formats.
"""

from enum import Enum
from typing import NamedTuple

from carp_protocol.rank import Rank


class Kind(Enum):
    """The type of a packet.

    The values are those in a Strict packet. Compatible mode has only adverts.
    """

    ADVERT = 1
    """The periodic packet of a master, or its bow-out, with which it announces that it is
    leaving.
    """
    SOLICIT = 2
    """Asks whether there is a master.

    If it names a peer, it asks that peer to prove that it is alive.
    """
    NOTICE = 3
    """The answer of a member that is not master.

    If it names no peer, it is a *bid*: the sender is about to take over (``turns.py``).
    """
    PREPARE = 4
    """Asks which members would take over in a handover.

    If it names a peer, it asks whether that peer is ready.
    """
    PREPARING = 5
    """The answer of a member that would take over, but is not ready yet."""
    PREPARED = 6
    """The answer of a successor that is ready."""
    UNPREPARED = 7
    """The answer of a successor whose ``prepare`` program has failed."""


class Trust(Enum):
    """Whether a correctly signed packet is new or may be a replay.

    The values of ``UNKNOWN`` and ``STALE`` are the reason codes with which such a packet is
    rejected.
    """

    FRESH = "fresh"
    UNKNOWN = "unverified"
    """The sender has not answered a challenge yet."""
    STALE = "replay"
    """The counter is lower than one that the sender has used before."""


class Origin(NamedTuple):
    """The fields of the IP and Ethernet headers of a received packet."""

    source: str
    destination: str
    ttl: int
    own_address: bool = False
    """Whether the source is an address of this host.

    If so, either our own packet came back, or another host uses our address.
    """
    mac: str = ""
    """The source MAC, or an empty string if it is not known."""
    is_off_advert_link: bool = False
    """Whether the packet arrived on the clients' interface, although adverts use another one."""


class Message(NamedTuple):
    """A decoded packet that was signed with one of the group's keys."""

    kind: Kind
    trust: Trust
    rank: Rank
    interval_s: float
    """The sender's advertisement interval, without the advskew."""
    master_for_s: float | None = None
    """For how long the sender has been master, or None if the packet does not say."""
    challenge: int = 0
    """Random bits that the sender wants to have sent back, or 0."""
    peer_id: int = 0
    """The sender ID of the member for which the packet is meant, or 0 for all members."""
    generation: int = 0
    """The version number of the sender's configuration."""
    is_delayed: bool = False
    """Whether the advert was signed so long ago that its sender may no longer be master."""
    hears_rival: bool = False
    """Whether the sender has left the master ``peer_id`` for another one."""

    @property
    def is_bid(self) -> bool:
        """Whether a backup announces that it is about to take over."""
        return self.kind is Kind.NOTICE and not self.peer_id


class MasterSeen(NamedTuple):
    """Another master, as its last advert describes it."""

    source: str
    rank: Rank
    seen_at: float
    other_source: str = ""
    """The master's address in the other address family, or an empty string.

    A carp(4) master with IPv4 and IPv6 addresses sends each advert over both.
    """

    def sends_from(self, source: str) -> bool:
        """Return whether ``source`` is an address of this master."""
        return source in (self.source, self.other_source)

    def followed_by(self, advert: "MasterSeen") -> "MasterSeen":
        """Return the master after the next advert.

        If the advert comes from the same master, in either address family, ``source`` stays the
        same.
        """
        is_other_family = (":" in advert.source) != (":" in self.source)
        is_first_copy = is_other_family and not self.other_source and advert.rank == self.rank
        if is_first_copy:
            return advert._replace(source=self.source, other_source=advert.source)
        if self.sends_from(advert.source):
            return advert._replace(source=self.source, other_source=self.other_source)
        return advert
