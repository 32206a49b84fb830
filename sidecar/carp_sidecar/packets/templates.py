"""Pre-encodes the frames of a CARP group: the headers of its adverts, and its gratuitous ARP.

The virtual MAC is a MAC that moves from master to master together with the group's addresses.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from carp_common.kernel.frames import (
    AdvertHeader,
    gratuitous_arp_reply,
    gratuitous_arp_request,
    unsolicited_neighbor_advert,
)
from carp_common.kernel.sysctl import read_sysctl
from carp_protocol.settings.config import GroupConfig, Mode
from carp_sidecar.kernel.address_plan import AddressPlan
from carp_sidecar.kernel.links import Link, Links
from carp_sidecar.kernel.own_addresses import advert_source

_UNSPECIFIED = {4: "0.0.0.0", 6: "::"}


@dataclass(frozen=True, slots=True)
class FrameTemplates:
    """The pre-encoded frames of one group on one interface.

    They are rebuilt when an address or a MAC changes.
    """

    sources: Sequence[str]
    """The source address of adverts in each family.

    It is ``0.0.0.0`` or ``::`` if the host has no address in that family.
    """
    announcements: Mapping[str, Sequence[bytes]]
    """The gratuitous ARP or unsolicited neighbor advertisements of each virtual IP."""
    is_router: bool
    """Whether the neighbor advertisements have the router flag."""
    _as_master: Sequence[AdvertHeader]
    _as_backup: Sequence[AdvertHeader]

    def frames(self, packet: bytes, *, master: bool) -> list[bytes]:
        """Return a CARP packet as one frame per address family.

        Only a master sends from the virtual MAC, because a switch forwards the traffic for a MAC to
        the port on which it last saw that MAC.
        """
        return [header.frame(packet) for header in (self._as_master if master else self._as_backup)]

    def frames_of_compatible(self, packets: Sequence[bytes], *, master: bool) -> list[bytes]:
        """Return the frames for packets in Compatible mode, the protocol of the BSDs.

        Only the first frame has the virtual MAC. A BSD host may take over as soon as it receives
        that frame, and a later frame from the virtual MAC would attract the traffic back to this
        host.
        """
        first = self.frames(packets[0], master=master)[0]
        _, *others = (frame for packet in packets for frame in self.frames(packet, master=False))
        return [first, *others]

    def lost_header(self, newer: "FrameTemplates") -> AdvertHeader | None:
        """Return the header of an address family that these templates use but ``newer`` lacks."""
        remaining = {6 if ":" in source else 4 for source in newer.sources}
        return next((header for header in self._as_backup if header.family not in remaining), None)

    def source_towards(self, peer: str) -> str:
        """Return the source address for a probe of ``peer``."""
        version = 6 if ":" in peer else 4
        return next(
            (source for source in self.sources if (":" in source) == (version == 6)),
            _UNSPECIFIED[version],
        )


def make_templates(
    config: GroupConfig, plan: AddressPlan, link: Link, advert_link: Link, snapshot: Links
) -> FrameTemplates:
    """Encode the frames of a group.

    ``link`` holds the addresses, and ``advert_link`` carries the adverts. They may be the same.
    """
    versions = dict.fromkeys(address.version for address in config.addresses)
    if config.authentication.mode is Mode.STRICT:
        # One Strict advert covers all addresses, whereas carp(4) expects an advert in each address
        # family.
        versions = {config.addresses[0].version: None}
    vips = set(plan.addresses)
    sources = [
        advert_source(snapshot, advert_link.index, version, vips) or _UNSPECIFIED[version]
        for version in versions
    ]
    is_router = forwards_ipv6(plan, link)
    master_mac = plan.mac if advert_link.index == link.index else advert_link.mac
    return FrameTemplates(
        sources,
        {address: _announcements(plan.mac, address, is_router) for address in plan.addresses},
        is_router,
        [AdvertHeader(master_mac, source) for source in sources],
        [AdvertHeader(advert_link.mac, source) for source in sources],
    )


def backup_templates(config: GroupConfig, advert_link: Link, snapshot: Links) -> FrameTemplates:
    """Encode only the header that a backup needs in Strict mode, kubecarp's own protocol."""
    version = config.addresses[0].version
    source = advert_source(snapshot, advert_link.index, version) or _UNSPECIFIED[version]
    return FrameTemplates([source], {}, False, (), [AdvertHeader(advert_link.mac, source)])


def _announcements(mac: str, address: str, is_router: bool) -> list[bytes]:
    if ":" in address:
        return [unsolicited_neighbor_advert(mac, address, router=is_router)]
    return [gratuitous_arp_request(mac, address), gratuitous_arp_reply(mac, address)]


def forwards_ipv6(plan: AddressPlan, link: Link) -> bool:
    """Return whether the group has an IPv6 address, and IPv6 forwarding is on for ``link``."""
    has_ipv6 = any(":" in address for address in plan.addresses)
    return has_ipv6 and bool(read_sysctl(f"ipv6/conf/{link.name}/forwarding"))
