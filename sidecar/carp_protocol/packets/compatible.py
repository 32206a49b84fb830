"""Signs and verifies the adverts of Compatible mode, the CARP of the BSDs and ucarp.

See CARP.md 1.4, 2 and 7. As in carp(4), there is no protection against replays, and the advskew is
not signed.

The digest covers the list of virtual addresses, so members with different lists reject each other.
To let the list be changed on one member after another, the codec keeps sending and accepting the
digests of the former lists for a while.
"""

from collections import deque
from collections.abc import Callable
from ipaddress import IPv4Address, IPv6Address

from carp_protocol.errors import BadPacket
from carp_protocol.packets.auth import CompatibleDigest
from carp_protocol.packets.header import (
    BOW_OUT,
    Header,
    decode_untrusted,
    looks_like_vrrp_untrusted,
)
from carp_protocol.packets.messages import Kind, Message, Origin, Trust
from carp_protocol.rank import Rank
from carp_protocol.settings.config import Dialect, GroupConfig

ROLLOUT_S = 600.0
"""How long a former address list stays in use, so that a person can change every member."""
_FORMER_LISTS = 3
"""How many former address lists stay in use at most."""
_ECHOES_KEPT = 16
"""How many sent packets are remembered, to recognize them if the network echoes them back."""
_MOST_DEMOTED = 255
_UNSPECIFIED_SOURCES = ("0.0.0.0", "::")

_Addresses = tuple[IPv4Address | IPv6Address, ...]


class CompatibleCodec:
    """Signs and verifies the adverts of one group.

    The methods have the same signatures as those of ``StrictCodec``, so they ignore some arguments.
    """

    def __init__(self, config: GroupConfig, random_bits: Callable[[int], int]) -> None:
        self._random_bits = random_bits
        self._counter: int | None = None
        """The last counter that was sent or received. It is None until a peer's packet arrives.

        Until then, each packet gets a random counter, as in carp(4).
        """
        self._sent: deque[bytes] = deque(maxlen=_ECHOES_KEPT)
        self._addresses: list[_Addresses] = [config.addresses]
        self._former_until = 0.0
        self._last_header: Header | None = None
        self._apply_config(config)

    def _apply_config(self, config: GroupConfig) -> None:
        keys = dict.fromkeys([config.authentication.key, *config.authentication.accept])
        self._vhid = config.vhid
        self._is_openbsd = config.authentication.dialect is Dialect.OPENBSD
        # OpenBSD accepts both forms of the digest. We send the form without link-local addresses,
        # because OpenBSD's other form includes the automatic address of its interface, which we do
        # not know.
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
        """Use new keys or a new address list.

        Former lists stay in use for ``ROLLOUT_S``, but former keys do not.
        """
        if config.addresses != self._addresses[0]:
            accepted = self._addresses if now < self._former_until else self._addresses[:1]
            self._addresses = [config.addresses, *accepted][: _FORMER_LISTS + 1]
            self._former_until = now + ROLLOUT_S
        self._apply_config(config)

    def advert(self, rank: Rank, master_for_s: float, now: float) -> bytes:  # noqa: ARG002
        """Return an advert of a master. carp(4) has no field for ``master_for_s``."""
        return self._encode(rank.advskew, rank.advbase, rank.demotion)

    def bow_out(self, rank: Rank, successor_id: int = 0) -> bytes:  # noqa: ARG002
        """Return a bow-out, the last advert of a master that leaves. It cannot name a successor."""
        # An OpenBSD master steps down for every packet with a lower demotion (a penalty in the
        # election). The bow-out is sent over IPv4 and IPv6, and the second copy must not depose the
        # host that took over after the first.
        return self._encode(BOW_OUT, BOW_OUT, _MOST_DEMOTED if self._is_openbsd else rank.demotion)

    def presigned_bow_out(self, rank: Rank) -> bytes:
        """Return a bow-out for the watchdog process to send if this process is killed."""
        return self.bow_out(rank)

    def _encode(self, advskew: int, advbase: int, demotion: int) -> bytes:
        counter = self._random_bits(64) if self._counter is None else (self._counter + 1) % 2**64
        if self._counter is not None:
            self._counter = counter
        self._last_header = Header(self._vhid, advskew, advbase, demotion, counter)
        return self._signed(self._last_header, self._digests[0])

    def repeat(self, now: float) -> list[bytes]:
        """Return copies of the last packet that are signed for the former address lists."""
        if self._last_header is None or now >= self._former_until:
            return []
        return [self._signed(self._last_header, digest) for digest in self._former_signers]

    def _signed(self, header: Header, digest: CompatibleDigest) -> bytes:
        packet = header._replace(digest=digest.sign(header.counter)).encode()
        self._sent.append(packet)
        return packet

    def has_signed(self, header: Header, data: bytes) -> bool:  # noqa: ARG002
        """Return whether the packet was signed with one of the group's keys."""
        return any(
            digest.verify(header.counter, header.digest)
            for digest in (*self._digests, *self._former)
        )

    def receive_untrusted(self, data: bytes, origin: Origin, now: float) -> Message:
        """Verify and decode the advert of another member.

        Raises BadPacket if the header is invalid, and with these reasons:

        - ``vhid`` or ``bad-digest``, if the advert is not for this group.
        - ``echo``, if we sent this packet, and its source is our address or unspecified. The same
          bytes from another host come from an equal peer that has adopted our counter, and are
          accepted (CARP.md 7, rule 5).
        - ``twin``, if another host sends from our address.
        """
        if (origin.own_address or origin.source in _UNSPECIFIED_SOURCES) and data in self._sent:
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
