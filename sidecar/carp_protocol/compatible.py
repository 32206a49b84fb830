"""Compatible adverts: what OpenBSD, FreeBSD, NetBSD and ucarp send and accept (CARP.md 1.4, 2, 7).

As in carp(4), nothing protects against replays, and advskew is not signed.
"""

__all__ = ["ROLLOUT_S", "CompatibleCodec"]

from collections import deque
from collections.abc import Callable
from ipaddress import IPv4Address, IPv6Address

from .auth import CompatibleDigest
from .config import Dialect, GroupConfig
from .election import Rank
from .errors import BadPacket
from .messages import Kind, Message, Origin, Trust
from .packet import BOW_OUT, Header, decode_untrusted, looks_like_vrrp_untrusted

ROLLOUT_S = 600.0
"""How long the digest of the former address list is accepted after a change. In this time, a person can change every member."""
_FORMER_LISTS = 3
"""How many former address lists are still accepted while members are changed one after the other."""
_ECHOES_KEPT = 16
_MOST_DEMOTED = 255
_NO_ADDRESS = ("0.0.0.0", "::")

_Addresses = tuple[IPv4Address | IPv6Address, ...]


class CompatibleCodec:
    """Signs and verifies the adverts of one group."""

    def __init__(self, config: GroupConfig, random_bits: Callable[[int], int]) -> None:
        self._random_bits = random_bits
        self._counter: int | None = None
        """None until a packet of a peer arrives. Like carp(4), we send a new random counter with every packet until then."""
        self._sent: deque[bytes] = deque(maxlen=_ECHOES_KEPT)
        self._addresses: list[_Addresses] = [config.addresses]
        self._former_until = 0.0
        self._last: Header | None = None
        self._use(config)

    def _use(self, config: GroupConfig) -> None:
        keys = dict.fromkeys([config.authentication.key, *config.authentication.accept])
        self._vhid = config.vhid
        self._is_openbsd = config.authentication.dialect is Dialect.OPENBSD
        # OpenBSD accepts both forms of the digest, but its interface also has an automatic link-local address that we do not know.
        signs_link_local = not self._is_openbsd
        self._digests, *former = (
            [
                CompatibleDigest(key, config.vhid, addresses, signs_link_local=signs_link_local)
                for key in keys
            ]
            for addresses in self._addresses
        )
        self._former = [digest for digests in former for digest in digests]
        self._former_signers = [digests[0] for digests in former]

    def reconfigure(self, config: GroupConfig, now: float) -> None:
        """Use another key or address list; former lists stay in use while the change reaches the other members, former keys do not."""
        if config.addresses != self._addresses[0]:
            accepted = self._addresses if now < self._former_until else self._addresses[:1]
            self._addresses = [config.addresses, *accepted][: _FORMER_LISTS + 1]
            self._former_until = now + ROLLOUT_S
        self._use(config)

    def advert(self, rank: Rank, master_for_s: float, now: float) -> bytes:  # noqa: ARG002 - Strict adverts have more fields
        """A master's advert; carp(4) has no field for how long it has been one."""
        return self._encode(rank.advskew, rank.advbase, rank.demotion)

    def bow_out(self, rank: Rank, successor_id: int = 0) -> bytes:  # noqa: ARG002 - Strict adverts have more fields
        """The last advert of a master that leaves. carp(4) has no field for a wanted successor."""
        # An OpenBSD master steps down for every packet with a lower demotion. So after it has taken over because of our bow-out, the
        # copy in the other family must not look better than it is.
        return self._encode(BOW_OUT, BOW_OUT, _MOST_DEMOTED if self._is_openbsd else rank.demotion)

    def presigned_bow_out(self, rank: Rank) -> bytes:
        """A bow-out that is signed in advance. The guardian sends it if this process is killed."""
        return self.bow_out(rank)

    def _encode(self, advskew: int, advbase: int, demotion: int) -> bytes:
        counter = self._random_bits(64) if self._counter is None else (self._counter + 1) % 2**64
        if self._counter is not None:
            self._counter = counter
        self._last = Header(self._vhid, advskew, advbase, demotion, counter)
        return self._signed(self._last, self._digests[0])

    def repeat(self, now: float) -> list[bytes]:
        """The last packet with the digests of former address lists, for members that have not been changed yet."""
        return (
            [self._signed(self._last, digest) for digest in self._former_signers]
            if self._last and now < self._former_until
            else []
        )

    def _signed(self, header: Header, digest: CompatibleDigest) -> bytes:
        packet = header._replace(digest=digest.sign(header.counter)).encode()
        self._sent.append(packet)
        return packet

    def has_signed(self, header: Header, data: bytes) -> bool:  # noqa: ARG002 - Strict signs every byte
        """Whether the digest of the packet was made with one of our keys."""
        return any(
            digest.verify(header.counter, header.digest)
            for digest in (*self._digests, *self._former)
        )

    def receive_untrusted(self, data: bytes, origin: Origin, now: float) -> Message:
        """A verified advert of another member. Raises BadPacket: those of the header, vhid, bad-digest, echo or twin.

        A packet from our own address, or from none, is an echo if we sent it, and from our own a misconfigured twin
        otherwise; the same bytes from another host are an equal peer that adopted our counter (CARP.md 7, rule 5).
        """
        if (origin.own_address or origin.source in _NO_ADDRESS) and data in self._sent:
            raise BadPacket("echo", origin.source)
        if origin.own_address:
            raise BadPacket("twin", origin.source)
        header = decode_untrusted(data, source=origin.source, destination=origin.destination)
        if header.vhid != self._vhid:
            raise BadPacket("vhid", str(header.vhid))
        accepted = self._digests if now >= self._former_until else [*self._digests, *self._former]
        if not any(digest.verify(header.counter, header.digest) for digest in accepted):
            raise BadPacket("vrrp" if looks_like_vrrp_untrusted(data) else "bad-digest")
        self._counter = header.counter
        rank = Rank(header.advbase, header.advskew, header.demotion)
        return Message(Kind.ADVERT, Trust.FRESH, rank, float(header.advbase))
