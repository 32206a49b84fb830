"""One interface and the groups on it: gives each received frame to its group, and asks other hosts whether they are alive."""

__all__ = ["Interface", "Member"]

import asyncio
import logging
import socket
from collections.abc import Callable, Collection
from functools import partial
from typing import Protocol

from carp_common.frames import (
    ArpDefense,
    ArpRequest,
    Frame,
    ReceivedAdvert,
    mac_from_bytes,
)
from carp_protocol.effects import MasterDead
from carp_protocol.errors import BadPacket
from carp_protocol.failure_detector import ProbeAnswer
from carp_protocol.messages import Origin
from carp_protocol.rate_limit import KeyedTokenBucket
from carp_sidecar.host.vhid_users import VhidUsers
from carp_sidecar.kernel.links import Link
from carp_sidecar.packets.mac_test import NO_OTHER_MEMBER, check_virtual_macs
from carp_sidecar.packets.probe import Prober, Responder
from carp_sidecar.packets.sockets import PacketSockets, join_solicited_nodes

_log = logging.getLogger("carp_sidecar.interface")


class Member(Protocol):
    """What a group has to accept from its interface."""

    def receive_packet(self, payload: bytes, origin: Origin) -> None: ...
    def receive_probe_answer(self, answer: ProbeAnswer, source: str) -> None: ...
    def is_signed(self, payload: bytes, source: str, destination: str) -> bool: ...
    def mac_taken(self) -> None: ...
    def address_claimed(self, mac: str) -> None: ...
    def learn_of_death(self, dead: MasterDead) -> None: ...
    def questions_changed(self) -> None: ...


class Interface:
    """Open while a group uses the interface. Raises CannotListen if its packets cannot be received."""

    def __init__(
        self,
        loop: asyncio.AbstractEventLoop,
        link: Link,
        responder: Responder,
        own_addresses: Callable[[], Collection[str]],
        on_gone: Callable[[int], None],
    ) -> None:
        """``on_gone`` gets the index if the interface was removed."""
        self.index = link.index
        self.sockets = PacketSockets(link.name, link.index, link.mac)
        self.prober = Prober(loop, self.sockets, responder.port, self._on_probe_answer)
        self.vhid_users = VhidUsers()
        self.is_kept = False
        """Whether it stays open without groups."""
        self._members: dict[int, Member] = {}
        """By VHID: the group that gets the adverts."""
        self._owners: dict[int, Member] = {}
        """By VHID: the group that has its addresses here, and perhaps a device with the virtual MAC."""
        self._watchers: dict[str, Member] = {}
        """By address: the group that wants to know whether another host has it."""
        self._askers: dict[ProbeAnswer, dict[Member, str]] = {answer: {} for answer in ProbeAnswer}
        """The groups that wait for an answer of this kind, each with the host that it has asked."""
        self._watched: dict[Member, Collection[str]] = {}
        self._memberships: dict[Member, socket.socket] = {}
        self._own_addresses = own_addresses
        self._confirmations = KeyedTokenBucket(rate_per_s=1, burst=2)
        self._loop, self._responder = loop, responder
        self._mac_test: asyncio.Task[str] | None = None
        self.sockets.start(loop, self._on_frame, self._on_rejected, partial(on_gone, link.index))

    def join(self, vhid: int, member: Member, *, adverts: bool, addresses: bool) -> bool:
        """``member`` has its adverts here, or its addresses, or both. False if another group has that VHID for the same."""
        self.vhid_users.recognize(vhid, member.is_signed, self._loop.time())
        tables = [
            table
            for table, is_used in ((self._members, adverts), (self._owners, addresses))
            if is_used
        ]
        return all(table.setdefault(vhid, member) is member for table in tables)

    def members(self) -> list[Member]:
        """The groups that have their adverts or their addresses here."""
        return list(dict.fromkeys((*self._members.values(), *self._owners.values())))

    def leave(self, vhid: int, member: Member) -> bool:
        """A group has left. After the last one, the sockets are closed and the result is True."""
        self.watch(member, ())
        if self._members.get(vhid) is member:
            self.vhid_users.set_sending(vhid, False, self._loop.time())
        for askers in self._askers.values():
            askers.pop(member, None)
        for table in (self._members, self._owners):
            if table.get(vhid) is member:
                del table[vhid]
        return self.close_if_unused()

    def close_if_unused(self) -> bool:
        """Returns whether the sockets were closed."""
        if self._members or self._owners:
            return False
        if self._mac_test:
            self._mac_test.cancel()
        self._mac_test = None
        self.prober.close()
        if self.is_kept:
            return False
        self.sockets.close()
        return True

    def test_virtual_mac(self, own: str, done: Callable[[str], None]) -> None:
        """Call ``done`` with the reason why virtual MACs do not work here; empty if they do. A test with another member is not repeated.

        ``own``: the IPv4 address of the interface.
        """
        if self._mac_test is None or (
            self._mac_test.done() and self._mac_test.result() == NO_OTHER_MEMBER
        ):
            self._mac_test = self._loop.create_task(
                check_virtual_macs(self.sockets.name, own, self._responder)
            )
        self._mac_test.add_done_callback(
            lambda test: None if test.cancelled() else done(test.result())
        )

    def watch(self, member: Member, addresses: Collection[str]) -> None:
        """Report to ``member`` each other host that answers for one of ``addresses``, or claims it.

        Switches that snoop forward neighbor solicitations for them to this host, so that it can answer as soon as it is master.
        """
        if addresses == self._watched.get(member, ()):
            return
        for address in self._watched.pop(member, ()):
            if self._watchers.get(address) is member:
                del self._watchers[address]
        if former := self._memberships.pop(member, None):
            former.close()
        if membership := join_solicited_nodes(self.sockets.name, self.index, addresses):
            self._memberships[member] = membership
        if addresses:
            self._watched[member] = addresses
        self._watchers |= dict.fromkeys(addresses, member)
        self.sockets.watch(self._watchers)

    def use_mac(self, mac: str) -> None:
        """The interface may have another MAC now."""
        if mac != self.sockets.mac:
            self.sockets.use_mac(mac, self._watchers)

    def ask_host(self, member: Member, source: str, own: str) -> None:
        """Ask whether the host at ``source`` lives. Only groups that have asked get the answers, because there may be hundreds."""
        for askers in self._askers.values():
            askers[member] = source
        self.prober.ask_host(source, own)

    def spread_death(self, dead: MasterDead) -> None:
        """One group found out that a host is dead. The others that follow it need not wait until their own advert is late."""
        for member in list(self._members.values()):
            member.learn_of_death(dead)

    def use_responder(self, responder: Responder) -> None:
        """Ask other sidecars at another port from now on."""
        self._responder, self.prober.port = responder, responder.port
        self.questions_changed()

    def questions_changed(self) -> None:
        """Questions to other hosts have another source or port now. What a host answered before says nothing about these."""
        self.prober.close()
        for member in self._members.values():
            member.questions_changed()

    def _on_frame(self, frame: Frame) -> None:
        if isinstance(frame, ReceivedAdvert):
            # The second byte is the VHID, or the VRID of VRRP. Packets for other groups are only recorded.
            vhid = frame.payload[1] if len(frame.payload) > 1 else 0
            member = self._members.get(vhid)
            is_new = self.vhid_users.receive_untrusted(
                frame, self._loop.time(), member.is_signed if member else None
            )
            if is_new and vhid in self._owners:
                self._owners[vhid].mac_taken()
            if member:
                own = frame.source in self._own_addresses()
                member.receive_packet(
                    frame.payload,
                    Origin(
                        frame.source, frame.destination, frame.ttl, own, mac_from_bytes(frame.mac)
                    ),
                )
            return
        if isinstance(frame, ArpDefense):
            self._confirm(frame.address)
            return
        if not isinstance(frame, ArpRequest):
            self.prober.answered(frame.address, frame.mac)
        if watcher := self._watchers.get(frame.address):
            watcher.address_claimed(frame.mac)

    def _confirm(self, address: str) -> None:
        """A FreeBSD backup objects to every announcement of its master. But only a host that uses the address answers a probe."""
        if address in self._watchers and self._confirmations.take(address, self._loop.time()):
            self.prober.ask_address(address)

    def _on_rejected(self, error: BadPacket) -> None:
        _log.debug("%s: frame rejected: %s", self.sockets.name, error)

    def _on_probe_answer(self, answer: ProbeAnswer, source: str) -> None:
        askers = self._askers[answer]
        for member in [member for member, asked in askers.items() if asked == source]:
            askers.pop(member, None)
            member.receive_probe_answer(answer, source)
