"""The VRRP routers and CARP groups of others on one network, as their adverts show them. No IO and no clock.

Both protocols make the same virtual MAC of their number. If two hosts send from one MAC, switches deliver the packets of both to the
last sender. Nothing here is authenticated, so it never reaches an election.

A keepalived master starts its timer again for every packet with its number, even one that it rejects. So while a faster CARP group has the
number, keepalived serves its address but advertises only once, when it becomes master. Silence proves nothing during that time.
"""

__all__ = ["LISTEN_S", "VhidUser", "VhidUsers"]

import math
from collections import defaultdict
from collections.abc import Callable
from typing import Any, NamedTuple

from carp_common.frames import GROUP_IPV4, HOP_LIMIT, ReceivedAdvert
from carp_protocol.packet import BOW_OUT, HEADER_LENGTH, looks_like_vrrp_untrusted

LISTEN_S = 1.5
"""VRRP advertises every second by default, and carp(4) with the usual advskew of 100 every 1.4 s."""
_FORGET_S = 60.0
"""The longest interval of VRRP version 3 is 41 s."""
_REFRESH_S = 1.0
"""A known sender is examined only this often, so that its packets cost little."""
_MOST_USERS, _MOST_MEMBERS = 4, 256
"""For each number, because anybody can forge senders."""
_PACKET_LIMIT = 256
_VIRTUAL_MACS = bytes.fromhex("00005e0001")
_ALL_ROUTERS = str(GROUP_IPV4)
_NO_ADDRESS = ("0.0.0.0", "::")
_VHID_AT, _ADVSKEW_AT, _ADVBASE_AT = (
    1,
    2,
    5,
)  # bytes of the CARP header; VRRP has its number at the same place

IsSigned = Callable[[bytes, str, str], bool]
"""Whether a key of our group has signed the packet that has this source and destination."""


class VhidUser(NamedTuple):
    """A host that advertises a number without a key of our group."""

    vhid: int
    protocol: str
    source: str
    has_virtual_mac: bool
    seen_at: float
    destination: str
    packet: bytes
    """A group that starts later recognizes its own members by it."""

    def to_json(self) -> dict[str, Any]:
        return {"vhid": self.vhid, "protocol": self.protocol, "source": self.source}


class VhidUsers:
    """Of one interface. ``now`` is monotonic and in seconds."""

    def __init__(self) -> None:
        self.listens_until: float | None = None
        """When every router with a usual interval has had its turn. None without a carrier."""
        self._quiet_at: dict[int, float] = {}
        """The same for numbers with CARP multicast before that time. Each packet puts it off."""
        self._ours: set[int] = set()
        """Numbers that a group of this host has had. Their routers are not forgotten."""
        self._users: defaultdict[int, dict[tuple[str, bytes], VhidUser]] = defaultdict(dict)
        """By number, and then by address and MAC of the sender."""
        self._members: defaultdict[int, set[str]] = defaultdict(set)
        """By number: hosts that have signed with a key of our group. They stay members if they miss a new key."""

    def carrier_changed(self, has_carrier: bool, now: float) -> None:
        """Listening begins with the carrier."""
        if not has_carrier:
            self.listens_until = None
        elif self.listens_until is None:
            self.listens_until = now + LISTEN_S
            self._quiet_at.clear()

    def listened_at(self, vhid: int) -> float:
        """From when a router with this number is on record, if there is one."""
        return (
            math.inf if self.listens_until is None else self._quiet_at.get(vhid, self.listens_until)
        )

    def has_listened(self, vhid: int, now: float) -> bool:
        return now >= self.listened_at(vhid)

    def set_sending(self, vhid: int, is_sending: bool, now: float) -> None:
        """A group of this host may send multicast with this number from now on, or has ended."""
        if not self.has_listened(vhid, now):
            self._quiet_at[vhid] = math.inf if is_sending else now + LISTEN_S

    def receive_untrusted(
        self, advert: ReceivedAdvert, now: float, is_signed: IsSigned | None = None
    ) -> bool:
        """Returns whether the sender is a new user of a virtual MAC. ``is_signed`` is of our group with this number, if we have one."""
        protocol = _protocol_untrusted(advert)
        if not protocol:
            return False
        packet = advert.payload
        vhid = packet[_VHID_AT]
        is_carp = protocol == "CARP"
        # This multicast may have silenced a keepalived with the same number, so listening that is under way begins again.
        if (
            is_carp
            and advert.destination == _ALL_ROUTERS
            and now < self.listened_at(vhid) < math.inf
        ):
            self._quiet_at[vhid] = now + LISTEN_S
        if is_carp and advert.source in self._members[vhid]:
            return False

        users = self._users[vhid]
        if is_carp and packet[_ADVSKEW_AT] == packet[_ADVBASE_AT] == BOW_OUT:
            # We forget all CARP senders of the number. Unless the group has ended, its next master advertises at once.
            self._users[vhid] = {
                key: user for key, user in users.items() if user.protocol != protocol
            }
            return False
        sender = advert.source, advert.mac
        known = users.get(sender)
        if known and now < known.seen_at + _REFRESH_S:
            return False
        if is_carp and is_signed and is_signed(packet, advert.source, advert.destination):
            self._add_member(vhid, advert.source)
            return False

        # A VRRP router may advertise from another MAC than the one that it answers from. Over IPv6, VRRP has other virtual MACs.
        is_vrrp_over_ipv4 = not is_carp and ":" not in advert.source
        has_virtual_mac = (
            is_vrrp_over_ipv4 or advert.mac == _VIRTUAL_MACS + packet[_VHID_AT : _VHID_AT + 1]
        )
        users[sender] = VhidUser(
            vhid,
            protocol,
            advert.source,
            has_virtual_mac,
            now,
            advert.destination,
            packet[:_PACKET_LIMIT],
        )
        if len(users) > _MOST_USERS:
            # Senders without the virtual MAC go first, so that forged packets from other MACs cannot hide a router.
            least_important = min(
                users, key=lambda key: (users[key].has_virtual_mac, users[key].seen_at)
            )
            del users[least_important]
        return has_virtual_mac and not known

    def recognize(self, vhid: int, is_signed: IsSigned, now: float) -> None:
        """A group with this number starts here. Its members are no strangers."""
        for sender, user in list(self._users[vhid].items()):
            if not self._is_recent(user, now):
                del self._users[vhid][sender]
            elif is_signed(user.packet, user.source, user.destination):
                del self._users[vhid][sender]
                self._add_member(vhid, user.source)
        self._ours.add(vhid)

    def is_member(self, user: VhidUser) -> bool:
        """Whether the host has signed with a key of our group by now."""
        return user.protocol == "CARP" and user.source in self._members[user.vhid]

    def user_of_mac(self, vhid: int, now: float) -> VhidUser | None:
        """A stranger that has the virtual MAC of this number."""
        return next((user for user in self._strangers(vhid, now) if user.has_virtual_mac), None)

    def in_use(self, now: float) -> list[VhidUser]:
        """The last sender of each number, in the order of the numbers."""
        by_number = (self._strangers(vhid, now) for vhid in sorted(self._users))
        return [max(users, key=lambda user: user.seen_at) for users in by_number if users]

    def _strangers(self, vhid: int, now: float) -> list[VhidUser]:
        return [
            user
            for user in self._users[vhid].values()
            if self._is_recent(user, now) and not self.is_member(user)
        ]

    def _is_recent(self, user: VhidUser, now: float) -> bool:
        return now < user.seen_at + _FORGET_S or (
            user.protocol == "VRRP" and user.vhid in self._ours
        )

    def _add_member(self, vhid: int, source: str) -> None:
        if source not in _NO_ADDRESS and len(self._members[vhid]) < _MOST_MEMBERS:
            self._members[vhid].add(source)


def _protocol_untrusted(advert: ReceivedAdvert) -> str:
    """VRRP or CARP. Empty if it is neither, has no number, or has passed a router."""
    packet = advert.payload
    if advert.ttl != HOP_LIMIT or len(packet) < 2 or not packet[1]:
        return ""
    if looks_like_vrrp_untrusted(packet):
        return "VRRP"
    return "CARP" if packet[0] >> 4 == 2 and len(packet) >= HEADER_LENGTH else ""
