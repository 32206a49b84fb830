"""Strict adverts: the CARP header, then a 56-byte extension and a filler, one digest over all (docs/reference/protocol.md).

The counter of a sender must grow. If a sender is not on record, because it or we have restarted, its packets change nothing until it
has answered a challenge: it has to return 64 random bits in a signed packet. So recordings change nothing, even after all members have
restarted, and no member has to store its peers. An answer also contains the last counter on record of the challenger. If the epoch of a
member fell behind, it jumps past that counter.
"""

__all__ = ["Extension", "Peer", "StrictCodec"]

import struct
from collections.abc import Callable
from dataclasses import dataclass
from ipaddress import IPv4Address, IPv6Address, ip_address
from typing import NamedTuple

from .auth import StrictDigest
from .config import GroupConfig
from .counter import Counter, Identity
from .election import Rank
from .errors import BadPacket
from .fitness import Fitness
from .messages import Kind, MasterSeen, Message, Origin, Trust
from .packet import (
    BOW_OUT,
    HEADER_LENGTH,
    Header,
    checksum,
    decode_untrusted,
    looks_like_vrrp_untrusted,
    signed_part,
    with_digest,
)
from .rate_limit import KeyedTokenBucket

_LAYOUT = struct.Struct("!BBHIQIIQQQQ")
_VERSION = 1
_KINDS = {kind.value: kind for kind in Kind}
_MAX_PEERS = 256
"""How many senders are remembered. A group has a few; the limit is for a member that changes its id in a loop."""
_VERIFIED_IN_ADVANCE = 16
"""In groups with at most this many members, all of them verify each other in advance. In larger ones that would be too many packets."""
_GOOD_ADVSKEW, _GOOD_MEMBERS = 128, 16
"""Members ranked better than advskew 128 get 16 extra slots, because the next master is almost always one of them. If the others had not
verified it in advance, all of them would challenge it during the takeover."""
_QUESTION_GAP_S = 0.005
"""Pause between two questions to one sender. In a large group, a new master has to answer many members."""
_CHALLENGE_LIFE_S = 1.0
_SHORTEST_MS, _LONGEST_MS = 10, 60_000
"""The intervals that a configuration may contain. A member that claims another one would make others wait for nothing."""
_MAX_U32 = 2**32 - 1
_KNOWS_PROVISIONAL, _PROVISIONAL_SECONDS = 0x8000, 0x0FFF
"""One bit says that the sender compares provisional masters, twelve hold the seconds. Earlier versions send zeros and ignore both."""
_FITNESS_SHIFT, _FITNESS_MASK = 12, 0x7
"""The three bits between them hold the fitness of the sender. Earlier versions send 0 and ignore them."""
_FITNESSES: dict[int, Fitness] = {
    fitness.value: fitness for fitness in Fitness if fitness is not Fitness.LIMITED
}
_FILLER_LENGTH = 2
_OWN_ADDRESS = 1
"""The type of an option behind the extension, which its length and an address follow. Earlier versions ignore it."""
_LIMITED = bytes([2, 2, 0, Fitness.LIMITED.value])
"""The option that turns the fitness RECOVERING into LIMITED. Version 0.3 ignores it, and so orders
the members as we do. With an unknown value in the field itself, it would compare only demotions."""
_DELAYED_INTERVALS = 1.5
"""A master that holds a signed advert back for less than this has not stepped down meanwhile."""


class Extension(NamedTuple):
    """What follows the header in a Strict packet."""

    kind: Kind
    interval_ms: int
    sender_id: int
    generation: int
    master_for_ms: int = 0
    challenge: int = 0
    """Random bits the receiver is asked to send back; 0: no question."""
    answer: int = 0
    """The challenge this packet answers."""
    peer_id: int = 0
    """The member that the challenge, the answer or the bow-out is for; 0: all members."""
    peer_counter: int = 0
    """The last counter on record of that peer."""
    provisional_s: int | None = None
    """For how many more seconds the sender is a provisional master; None: the packet does not say."""
    fitness: Fitness | None = None
    """Whether the sender can serve; None: the packet does not say."""

    def encode(self) -> bytes:
        provisional = 0 if self.provisional_s is None else _KNOWS_PROVISIONAL | self.provisional_s
        sent_fitness = Fitness.RECOVERING if self.fitness is Fitness.LIMITED else self.fitness
        fitness = sent_fitness.value << _FITNESS_SHIFT if sent_fitness else 0
        fields = _LAYOUT.pack(
            _VERSION,
            self.kind.value,
            provisional | fitness,
            self.interval_ms,
            self.sender_id,
            self.generation,
            min(self.master_for_ms, _MAX_U32),
            self.challenge,
            self.answer,
            self.peer_id,
            self.peer_counter,
        )
        return fields + _LIMITED if self.fitness is Fitness.LIMITED else fields

    @classmethod
    def decode_untrusted(cls, data: bytes) -> "Extension":
        """Raises BadPacket: short, version, kind or interval. Bytes behind the extension are left for later versions."""
        if len(data) < _LAYOUT.size:
            raise BadPacket("short", f"extension of {len(data)} bytes")
        version, number, standing, interval_ms, *fields = _LAYOUT.unpack_from(data)
        if version != _VERSION:
            raise BadPacket("version", f"extension {version}")
        kind = _KINDS.get(number)
        if kind is None:
            raise BadPacket("kind", str(number))
        if not _SHORTEST_MS <= interval_ms <= _LONGEST_MS:
            raise BadPacket("interval", f"{interval_ms} ms")
        provisional_s = standing & _PROVISIONAL_SECONDS if standing & _KNOWS_PROVISIONAL else None
        fitness = _FITNESSES.get(standing >> _FITNESS_SHIFT & _FITNESS_MASK)
        if fitness is Fitness.RECOVERING and data.startswith(_LIMITED, _LAYOUT.size):
            fitness = Fitness.LIMITED
        return cls(kind, interval_ms, *fields)._replace(
            provisional_s=provisional_s, fitness=fitness
        )


def _own_address_untrusted(option: bytes) -> IPv4Address | IPv6Address | None:
    """None if there is no such option. Other bytes may be those of a later version."""
    match list(option[:2]):
        case [kind, 4 | 16 as length] if kind == _OWN_ADDRESS and len(option) >= 2 + length:
            return ip_address(option[2 : 2 + length])
    return None


@dataclass(slots=True)
class Peer:
    """What this member remembers of a sender that proved that it lives."""

    sender_id: int
    counter: int
    source: str
    seen_at: float
    advskew: int
    demotion: int
    generation: int
    fitness: Fitness | None = None
    last_advert: tuple[float, float] | None = None
    """For how long it had been master according to its last advert, and when that arrived."""

    def note_advert(self, master_for_s: float, now: float) -> float:
        """Record an advert, and return how much longer it took to arrive than the one before."""
        earlier_s, arrived_at = self.last_advert or (master_for_s, now)
        self.last_advert = master_for_s, now
        if master_for_s <= earlier_s:  # The sender has become master again since then.
            return 0.0
        return (now - arrived_at) - (master_for_s - earlier_s)


class StrictCodec:
    """Signs and verifies the packets of one group; keeps counters, peers on record and the open challenge."""

    def __init__(
        self,
        config: GroupConfig,
        identity: Identity,
        random_bits: Callable[[int], int],
        on_identity: Callable[[int, bool], None] = lambda _epoch, _twin: None,
    ) -> None:
        """``on_identity`` gets the new epoch after a change, and whether the sender id changed because a twin uses the old one."""
        self._random_bits = random_bits
        self._on_identity = on_identity
        self.sender_id = identity.sender_id
        self.counter = Counter(identity.epoch)
        self.peers: dict[int, Peer] = {}
        self.own_address: IPv4Address | IPv6Address | None = None
        """An address of the group that this host has as its own. Every packet names it, so that no other member takes it."""
        self.objections: dict[int, tuple[IPv4Address | IPv6Address, float]] = {}
        """By sender id: the own address that the last packet of a peer named, and when."""
        self._answers = KeyedTokenBucket(rate_per_s=5, burst=8)
        self._questions = KeyedTokenBucket(rate_per_s=5, burst=5, gap_s=_QUESTION_GAP_S)
        self._challenged: set[int] = set()
        """Unknown senders that were asked to prove that they live and have not answered yet. They count as if they had."""
        self._challenge = 0
        self._challenge_at = 0.0
        self.generation = 0
        self.reconfigure(config)

    def reconfigure(self, config: GroupConfig, now: float = 0.0) -> None:  # noqa: ARG002 - Compatible remembers
        """Use the keys of ``config``: the first one signs, and all are accepted."""
        keys = dict.fromkeys([config.authentication.key, *config.authentication.accept])
        self._digests = [StrictDigest(key) for key in keys]
        self._vhid = config.vhid
        self._interval_ms = round(config.advertisement_interval_s * 1000)

    def advert(
        self, rank: Rank, master_for_s: float, now: float, answer_to: Message | None = None
    ) -> bytes:
        """A master's advert. As an answer it proves that we live, and asks the asker to prove the same."""
        fields = self._answer(answer_to) if answer_to else {}
        if answer_to and answer_to.trust is Trust.UNKNOWN:
            fields["challenge"] = self._open_challenge(now)
        return self._encode(Kind.ADVERT, rank, master_for_ms=int(master_for_s * 1000), **fields)

    def question(self, rank: Rank, now: float, peer: Message | MasterSeen | None = None) -> bytes:
        """Ask whether there is a master, or challenge the sender of ``peer``; a master answers with an advert."""
        peer_id = peer.rank.sender_id if peer else 0
        return self._encode(
            Kind.SOLICIT,
            rank,
            challenge=self._open_challenge(now),
            peer_id=peer_id,
            peer_counter=self._last_counter(peer_id),
        )

    def notice(self, rank: Rank, answer_to: Message, was_master_for_s: float = 0.0) -> bytes:
        """An answer of a member that is not master. After a split brain, it informs the winner for how long the loser was master."""
        return self._encode(
            Kind.NOTICE, rank, master_for_ms=int(was_master_for_s * 1000), **self._answer(answer_to)
        )

    def bid(self, rank: Rank) -> bytes:
        """Announce that this backup is about to take over. Version 0.3 only records the sender."""
        return self._encode(Kind.NOTICE, rank)

    def challenge(self, rank: Rank, doubted: Message, now: float) -> list[bytes]:
        """Ask the sender of a doubtful packet whether it is alive, unless it was just asked."""
        return (
            [self.question(rank, now, doubted)]
            if self._questions.take(doubted.rank.sender_id, now)
            else []
        )

    def challenge_newcomer(self, rank: Rank, message: Message, now: float) -> list[bytes]:
        """Challenge an unknown sender that asks us. Backups that have verified each other accept a successor at once."""
        asks_us = message.kind is Kind.SOLICIT and message.peer_id in (0, self.sender_id)
        if not asks_us or message.trust is not Trust.UNKNOWN:
            return []
        newcomer = message.rank.sender_id
        if newcomer not in self._challenged:
            room = _VERIFIED_IN_ADVANCE + (
                _GOOD_MEMBERS if message.rank.advskew < _GOOD_ADVSKEW else 0
            )
            if len(self.peers) + len(self._challenged) >= room:
                return []
            self._challenged.add(newcomer)
        return self.challenge(rank, message, now)

    def reply(
        self, rank: Rank, message: Message, master_for_s: float | None, now: float
    ) -> list[bytes]:
        """Answer a question. A master answers all that may be for it; ``master_for_s`` None: we are not master.

        Other members answer a question that names them, or one whose sender has fallen behind with its counter.
        """
        master = master_for_s is not None and message.peer_id in (0, self.sender_id)
        meant = (
            master
            or message.peer_id == self.sender_id
            or (message.trust is Trust.STALE and message.peer_id == 0)
        )
        # Fresh questions have a budget of their own, so a flood of recorded ones cannot displace them.
        if not meant or not self._answers.take(
            (message.rank.sender_id, message.trust is Trust.FRESH), now
        ):
            return []
        if master_for_s is not None and master and message.kind is Kind.SOLICIT:
            return [self.advert(rank, master_for_s, now, answer_to=message)]
        return [self.notice(rank, message)]

    def prepare(self, rank: Rank, master_for_s: float, successor_id: int, now: float) -> bytes:
        """Ask who would take over from a master of this ``rank``, or whether ``successor_id`` is ready."""
        fields = {"peer_id": successor_id, "peer_counter": self._last_counter(successor_id)}
        return self._encode(
            Kind.PREPARE,
            rank,
            master_for_ms=round(master_for_s * 1000),
            challenge=self._open_challenge(now),
            **fields,
        )

    def prepare_answer(self, kind: Kind, rank: Rank, question: Message) -> bytes:
        """Answer ``prepare``. The number that identifies the handover is returned."""
        return self._encode(
            kind,
            rank,
            master_for_ms=round((question.master_for_s or 0.0) * 1000),
            **self._answer(question),
        )

    def bow_out(self, rank: Rank, successor_id: int) -> bytes:
        """The last advert of a master that leaves. ``successor_id``: who should take over; 0: the best backup."""
        return self._encode(
            Kind.ADVERT, rank._replace(advbase=BOW_OUT, advskew=BOW_OUT), peer_id=successor_id
        )

    def presigned_bow_out(self, rank: Rank) -> bytes:
        """A bow-out with the last counter of the epoch, signed in advance. The guardian sends it if this process is killed."""
        header = Header(
            self._vhid, BOW_OUT, BOW_OUT, rank.demotion, self.counter.presigned_bow_out()
        )
        return self._sign(
            header, Extension(Kind.ADVERT, self._interval_ms, self.sender_id, self.generation)
        )

    def _answer(self, message: Message) -> dict[str, int]:
        peer_id = message.rank.sender_id
        return {
            "answer": message.challenge,
            "peer_id": peer_id,
            "peer_counter": self._last_counter(peer_id),
        }

    def _encode(self, kind: Kind, rank: Rank, **fields: int) -> bytes:
        header = Header(self._vhid, rank.advskew, rank.advbase, rank.demotion, self.counter.next())
        extension = Extension(
            kind,
            self._interval_ms,
            self.sender_id,
            self.generation,
            provisional_s=rank.provisional_s,
            fitness=rank.fitness,
            **fields,
        )
        return self._sign(header, extension)

    def _sign(self, header: Header, extension: Extension) -> bytes:
        if self.own_address and extension.fitness is Fitness.LIMITED:
            # A packet has one option. This member is out of the election, so the address matters more.
            extension = extension._replace(fitness=Fitness.UNREACHABLE)
        trailer = extension.encode()
        if self.own_address:
            trailer += bytes([_OWN_ADDRESS, len(self.own_address.packed)]) + self.own_address.packed
        # Some BSDs sum only the header and others the whole packet, before they see that the VHID is not theirs. With this filler the
        # trailer sums to zero, so the checksum is right for both, and their counters of errors stay still.
        filler = checksum(trailer).to_bytes(_FILLER_LENGTH, "big")
        unsigned = header.unsigned() + trailer + filler
        return with_digest(unsigned, self._digests[0].sign(unsigned))

    def has_signed(self, header: Header, data: bytes) -> bool:
        """Whether the digest of the packet was made with one of our keys."""
        return any(digest.verify(signed_part(data), header.digest) for digest in self._digests)

    def receive_untrusted(self, data: bytes, origin: Origin, now: float) -> Message:
        """A packet signed with one of our keys, and whether it may be a recording; a fresh one is put on record.

        Raises BadPacket: those of the header and the extension, vhid, bad-digest, echo (our own packet came back) or
        twin (another member uses our sender id).
        """
        header = decode_untrusted(data)
        if header.vhid != self._vhid:
            raise BadPacket("vhid", str(header.vhid))
        signed = signed_part(data)
        for digest in self._digests:  # There are several while a key is replaced.
            if digest.verify(signed, header.digest):
                break
        else:
            raise BadPacket("vrrp" if looks_like_vrrp_untrusted(data) else "bad-digest")
        extension = Extension.decode_untrusted(data[HEADER_LENGTH:])
        if extension.sender_id == self.sender_id:
            # Only a counter that this member cannot have signed proves that another one uses its id.
            may_be_ours = (
                header.counter <= self.counter.value
                or header.counter == self.counter.presigned_bow_out()
            )
            if may_be_ours:
                raise BadPacket("echo", f"{extension.sender_id:016x}")
            self._change_identity()
            raise BadPacket("twin", f"{extension.sender_id:016x}")
        trust = self._judge(header, extension, origin.source, now)
        option = data[HEADER_LENGTH + _LAYOUT.size :]
        has_option = len(option) > _FILLER_LENGTH
        # With the option, the sender objects that a virtual address is its own. A packet without it withdraws the objection.
        if trust is Trust.FRESH and (has_option or self.objections):
            self._note_objection(extension.sender_id, _own_address_untrusted(option), now)
        delay_s = 0.0
        if trust is Trust.FRESH and extension.kind is Kind.ADVERT:
            delay_s = self.peers[extension.sender_id].note_advert(
                extension.master_for_ms / 1000, now
            )
        return Message(
            kind=extension.kind,
            trust=trust,
            rank=Rank(
                header.advbase,
                header.advskew,
                header.demotion,
                extension.sender_id,
                extension.provisional_s,
                extension.fitness,
            ),
            interval_s=extension.interval_ms / 1000,
            master_for_s=extension.master_for_ms / 1000,
            challenge=extension.challenge,
            peer_id=extension.peer_id,
            generation=extension.generation,
            is_delayed=delay_s > _DELAYED_INTERVALS * extension.interval_ms / 1000,
        )

    def _judge(self, header: Header, extension: Extension, source: str, now: float) -> Trust:
        peer = self.peers.get(extension.sender_id)
        if peer is None and not self._is_answered(extension, now):
            return Trust.UNKNOWN
        if peer is not None and header.counter == peer.counter:
            raise BadPacket(Trust.STALE.value, "duplicate")  # the network has doubled the packet
        if peer is not None and header.counter < peer.counter:
            return Trust.STALE
        self._record(peer, header, extension, source, now)
        if extension.peer_id == self.sender_id:
            self._catch_up(extension.peer_counter)
        return Trust.FRESH

    def _note_objection(
        self, sender_id: int, address: IPv4Address | IPv6Address | None, now: float
    ) -> None:
        self.objections.pop(sender_id, None)
        if address and len(self.objections) < _MAX_PEERS:
            self.objections[sender_id] = address, now

    def _is_answered(self, extension: Extension, now: float) -> bool:
        in_time = now - self._challenge_at <= 2 * _CHALLENGE_LIFE_S
        return (
            in_time
            and extension.answer == self._challenge != 0
            and extension.peer_id == self.sender_id
        )

    def _record(
        self, peer: Peer | None, header: Header, extension: Extension, source: str, now: float
    ) -> None:
        if peer is None:
            self._challenged.discard(extension.sender_id)
            if len(self.peers) >= _MAX_PEERS:
                del self.peers[min(self.peers.values(), key=lambda known: known.seen_at).sender_id]
            peer = self.peers[extension.sender_id] = Peer(
                extension.sender_id, 0, source, now, header.advskew, 0, 0
            )
        peer.counter, peer.source, peer.seen_at = header.counter, source, now
        peer.demotion, peer.fitness, peer.generation = (
            header.demotion,
            extension.fitness,
            extension.generation,
        )
        if not header.is_bow_out:
            peer.advskew = header.advskew

    def _catch_up(self, message: int) -> None:
        if message > self.counter.value:
            self.counter.jump_past(message)
            self._on_identity(self.counter.epoch, False)

    def _open_challenge(self, now: float) -> int:
        """The random bits to send in a question; the same for a second, since answers may be on their way."""
        if not self._challenge or now - self._challenge_at > _CHALLENGE_LIFE_S:
            self._challenge = self._random_bits(64) or 1
            self._challenge_at = now
        return self._challenge

    def _last_counter(self, sender_id: int) -> int:
        peer = self.peers.get(sender_id)
        return peer.counter if peer else 0

    def _change_identity(self) -> None:
        """Take a new sender id, because another member uses this one."""
        self.sender_id = self._random_bits(64) or 1
        self._on_identity(self.counter.epoch, True)
