"""What one group sends: adverts, questions and announcements, from frames that were encoded before they are needed."""

__all__ = ["Sender"]

from collections.abc import Iterable

from carp_common.frames import AdvertHeader, unsolicited_neighbor_advert
from carp_protocol.compatible import ROLLOUT_S
from carp_protocol.config import Mode, PeerMode
from carp_protocol.effects import MasterDead, State
from carp_sidecar.group.state import GroupState
from carp_sidecar.host.interface import Interface, Member
from carp_sidecar.kernel.links import Link
from carp_sidecar.packets.announce import Announcer
from carp_sidecar.packets.sockets import CannotListen
from carp_sidecar.packets.templates import (
    FrameTemplates,
    backup_templates,
    forwards_ipv6,
    make_templates,
)


class Sender:
    """Sends nothing before ``open`` and ``encode``, or after ``close``. ``member`` gets what arrives in between."""

    def __init__(self, group: GroupState, member: Member) -> None:
        self.interface: Interface | None = None
        """That of the addresses."""
        self._advert_interface: Interface | None = None
        self._group, self.member = group, member
        self._templates: FrameTemplates | None = None
        self._encoded_for: tuple[object, ...] = ()
        self._lost_family: tuple[AdvertHeader, float] | None = None
        """The header for a family whose last address was removed, and until when it is still used."""
        self._announcer = Announcer(
            group.services.loop,
            group.services.timers,
            group.breaker.around(self._send_announcement),
        )
        self._announced: set[str] = set()
        """The addresses that were announced since the kernel added them."""

    def open(self, link: Link, advert_link: Link) -> str:
        """Join both interfaces. Returns what prevents that, a sentence."""
        trouble = self._join(link, advert_link)
        if trouble:
            self.close()
        return trouble

    def _join(self, link: Link, advert_link: Link) -> str:
        try:
            self.interface = self._group.services.open_interface(link)
            self._advert_interface = self._group.services.open_interface(advert_link)
        except CannotListen as error:
            return str(error)
        vhid = self._group.config.vhid
        for used, interface in ((link, self.interface), (advert_link, self._advert_interface)):
            if not interface.join(
                vhid,
                self.member,
                adverts=used.index == advert_link.index,
                addresses=used.index == link.index,
            ):
                return f"VHID {vhid} is taken by another group on {used.name}; give each group there its own"
        return ""

    def close(self) -> None:
        self.stop_announcing()
        interfaces = [self.interface]
        if self._advert_interface is not self.interface:
            interfaces.append(self._advert_interface)
        self.interface = self._advert_interface = self._templates = self._lost_family = None
        self._encoded_for = ()
        for interface in interfaces:
            if interface and interface.leave(self._group.config.vhid, self.member):
                self._group.services.close_interface(interface)

    def encode(self) -> bool:
        """Encode the frames again if something has changed that they contain. Returns whether it has."""
        group = self._group
        wanted = group.wanted
        plan = group.plan
        if not (wanted and plan and self.interface and self._advert_interface):
            return False
        inputs = plan.addresses, plan.mac, wanted.advert_link.mac, wanted.sources, wanted.is_router
        if inputs == self._encoded_for:
            return False
        self._encoded_for = inputs
        former = self._templates
        self._templates = make_templates(
            group.config, plan, wanted.link, wanted.advert_link, group.services.netlink.snapshot
        )
        group.engine.sources = self._templates.sources
        if not former or former.announcements.keys() != self._templates.announcements.keys():
            self.interface.watch(self.member, plan.addresses)
        if former:
            self._follow_change(former, self._templates, self._advert_interface)
        return True

    def _follow_change(
        self, former: FrameTemplates, current: FrameTemplates, advert_interface: Interface
    ) -> None:
        """Other hosts still know this member by its ``former`` frames."""
        if header := former.lost_header(
            current
        ):  # A BSD expects adverts in each family until its own list is changed too.
            self._lost_family = header, self._group.now() + ROLLOUT_S
        if (
            former.sources[0] != self.source
        ):  # That a host answered the former source does not show that it answers the new one.
            advert_interface.questions_changed()
        if (
            former.is_router != current.is_router and self._announced
        ):  # Neighbors have the router flag of the last announcement.
            self.announce_all()

    def encode_questions(self, advert_link: Link) -> None:
        """Instead of ``encode``, for a member that cannot become master."""
        self._templates = backup_templates(
            self._group.config, advert_link, self._group.services.netlink.snapshot
        )

    # ---- adverts ----------------------------------------------------------------------------------------------

    @property
    def source(self) -> str:
        """The address from which this member sends its adverts."""
        return self._templates.sources[0] if self._templates else ""

    def send(self, packets: list[bytes]) -> str:
        """Send packets of the election. Returns why none has left, a phrase."""
        if not (self._advert_interface and self._templates):
            return "the interface is gone"
        sockets, peers = self._advert_interface.sockets, self._group.config.peers
        accepted = False
        if peers.mode is PeerMode.UNICAST:
            for packet in packets:
                for peer in peers.addresses:
                    accepted |= sockets.send_unicast(packet, peer)
        else:
            for frame in self._frames(
                self._templates, packets, master=self._group.engine.state is State.MASTER
            ):
                accepted |= sockets.send(frame)
        if not accepted:
            return sockets.last_error or "no frame could be sent"
        self._group.statistics.sent += len(packets)
        return ""

    def _frames(
        self, templates: FrameTemplates, packets: list[bytes], *, master: bool
    ) -> list[bytes]:
        if self._group.engine.strict or not packets:
            return [
                frame for packet in packets for frame in templates.frames(packet, master=master)
            ]
        frames = templates.frames_of_compatible(packets, master=master)
        if self._lost_family:
            # A BSD has a dead time for each family. So it would take over again and again until its own list is changed too.
            header, until = self._lost_family
            frames += [header.frame(packet) for packet in packets if self._group.now() < until]
        return frames

    def bow_outs(self) -> list[tuple[str, bytes]]:
        """The last advert, signed in advance, for every peer or as multicast frames. The guardian sends it if this process is killed."""
        packets, peers = (
            self._group.engine.presigned_bow_outs(self._group.now()),
            self._group.config.peers,
        )
        if peers.mode is PeerMode.UNICAST:
            return [(peer, packet) for packet in packets for peer in peers.addresses]
        if not self._templates:
            return []
        return [("", frame) for frame in self._frames(self._templates, packets, master=True)]

    # ---- questions --------------------------------------------------------------------------------------------

    def ask_host(self, source: str) -> None:
        """Ask whether the host of a late master lives."""
        if self._advert_interface and self._templates:
            self._advert_interface.ask_host(
                self.member, source, self._templates.source_towards(source)
            )

    def spread_death(self, dead: MasterDead) -> None:
        if self._advert_interface:
            self._advert_interface.spread_death(dead)

    def ask_addresses(self) -> None:
        """Ask whether another host has one of the addresses."""
        if self.interface and self._group.plan:
            for address in self._group.plan.addresses:
                self.interface.prober.ask_address(address)

    def ask_first_address(self) -> None:
        """Ask whether there is another master, which would have all addresses."""
        if self.interface and self._group.plan:
            self.interface.prober.ask_address(self._group.plan.addresses[0])

    # ---- announcements ----------------------------------------------------------------------------------------

    def announce_new(self) -> None:
        """Announce the new addresses in a burst, and the others now and then."""
        group, wanted, plan = self._group, self._group.wanted, self._group.plan
        if not (wanted and plan and self._templates):
            return
        # Forwarding may have been turned on a moment ago. One announcement without the router flag ends the default route of clients.
        if forwards_ipv6(plan, wanted.link) != self._templates.is_router:
            self._templates = make_templates(
                group.config, plan, wanted.link, wanted.advert_link, group.services.netlink.snapshot
            )
        frames = self._templates.announcements
        self._announcer.start(frames, frames.keys() - self._announced)
        self._announced = set(frames)

    def announce_all(self) -> None:
        self._announced.clear()
        self.announce_new()

    def announce_successor(self, successor_mac: str) -> None:
        """FreeBSD does not announce its IPv6 addresses. If clients know them at another MAC than its virtual one, they have to learn it.

        ``successor_mac``: the source of the advert for which this member has stepped down.
        """
        config, plan = self._group.config, self._group.plan
        virtual_mac = config.virtual_mac_address
        if (
            config.authentication.mode is Mode.STRICT
            or not (plan and self.interface and self._templates)
            or plan.mac == virtual_mac
        ):
            return
        for address in (one for one in plan.addresses if ":" in one):
            if successor_mac == virtual_mac:
                router = self._templates.is_router
                self._send_announcement(
                    unsolicited_neighbor_advert(
                        virtual_mac, address, router=router, sender_mac=plan.mac
                    )
                )
            else:
                # Unicast adverts do not show from which MAC the successor serves. It sends its answer to a probe to all nodes.
                self.interface.prober.ask_address(address)

    def count_as_new(self, addresses: Iterable[str]) -> None:
        """These addresses were away, or have another MAC."""
        self._announced.difference_update(addresses)

    def stop_announcing(self) -> None:
        self._announcer.stop()
        self._announced.clear()

    def _send_announcement(self, frame: bytes) -> bool:
        return self.interface is not None and self.interface.sockets.send(frame)
