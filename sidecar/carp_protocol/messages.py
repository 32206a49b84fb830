"""A received packet after its digest was verified, in the form that both modes share."""

__all__ = ["Kind", "MasterSeen", "Message", "Origin", "Trust"]

from enum import Enum
from typing import NamedTuple

from .election import Rank


class Kind(Enum):
    """What a packet is for. Compatible knows adverts only; the numbers are those of the Strict extension."""

    ADVERT = 1
    """From a master, or a bow-out."""
    SOLICIT = 2
    """A question: is there a master? Or, with a peer named: is that packet really yours?"""
    NOTICE = 3
    """The answer of a member that is not master. Or, with no peer named, its bid (``turns``)."""
    PREPARE = 4
    """A master is about to leave: who would take over? Or, with a peer named: are you ready?"""
    PREPARING = 5
    """The answer of a member that would take over, but is not ready yet."""
    PREPARED = 6
    UNPREPARED = 7
    """The program ``prepare`` has failed."""


class Trust(Enum):
    """Whether a packet with a right digest is new, or may be a recording. The values are reasons of rejection."""

    FRESH = "fresh"
    UNKNOWN = "unverified"
    STALE = "replay"


class Origin(NamedTuple):
    """The IP side of a packet, as ``carp_sidecar`` read it."""

    source: str
    destination: str
    ttl: int
    own_address: bool = False
    """The source is an address of this host: our own packet came back, or another host uses our address."""
    mac: str = ""
    """The source of the frame; empty if it is not known."""


class Message(NamedTuple):
    """A packet signed with one of our keys."""

    kind: Kind
    trust: Trust
    rank: Rank
    interval_s: float
    """The interval its sender uses, before skew."""
    master_for_s: float | None = None
    """How long the sender has been MASTER; None: the packet does not say."""
    challenge: int = 0
    peer_id: int = 0
    generation: int = 0
    is_delayed: bool = False
    """This advert was signed long before it was read, so its sender may not be master any more."""

    @property
    def is_bid(self) -> bool:
        """Whether a backup announces that it is about to take over."""
        return self.kind is Kind.NOTICE and not self.peer_id


class MasterSeen(NamedTuple):
    """The last advert of another master."""

    source: str
    rank: Rank
    seen_at: float
    other_source: str = ""
    """A carp(4) master with addresses of both families sends each advert twice. This is its address in the second family."""

    def sends_from(self, source: str) -> bool:
        return source in (self.source, self.other_source)

    def followed_by(self, advert: "MasterSeen") -> "MasterSeen":
        """The master after the next advert. It keeps its ``source`` if that advert is its own, in whichever family."""
        is_other_family = (":" in advert.source) != (":" in self.source)
        is_first_copy = is_other_family and not self.other_source and advert.rank == self.rank
        if is_first_copy:
            return advert._replace(source=self.source, other_source=advert.source)
        if self.sends_from(advert.source):
            return advert._replace(source=self.source, other_source=self.other_source)
        return advert
