"""The frames that a group sends, encoded before they are needed: headers of adverts, and announcements."""

__all__ = ["FrameTemplates", "backup_templates", "forwards_ipv6", "make_templates"]

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from carp_common.frames import (
    AdvertHeader,
    gratuitous_arp_reply,
    gratuitous_arp_request,
    unsolicited_neighbor_advert,
)
from carp_protocol.config import GroupConfig, Mode
from carp_sidecar.kernel.address_plan import AddressPlan, advert_source
from carp_sidecar.kernel.links import Link, Links
from carp_sidecar.kernel.sysctls import read_sysctl

_UNSPECIFIED = {4: "0.0.0.0", 6: "::"}


@dataclass(frozen=True, slots=True)
class FrameTemplates:
    """The frames of one group on one interface. They are made again when an address or a MAC changes."""

    sources: Sequence[str]
    """Our own address in each family that is used, or the unspecified one."""
    announcements: Mapping[str, Sequence[bytes]]
    """By address."""
    is_router: bool
    """Whether those of IPv6 addresses have the router flag."""
    _as_master: Sequence[AdvertHeader]
    _as_backup: Sequence[AdvertHeader]

    def frames(self, packet: bytes, *, master: bool) -> list[bytes]:
        """A packet as frames of every family. Only a master uses the virtual MAC, because switches send its traffic to the last sender."""
        return [header.frame(packet) for header in (self._as_master if master else self._as_backup)]

    def frames_of_compatible(self, packets: Sequence[bytes], *, master: bool) -> list[bytes]:
        """Only the first frame has the virtual MAC. A BSD may take over because of it, and a later one would take the MAC back here."""
        first = self.frames(packets[0], master=master)[0]
        _, *others = (frame for packet in packets for frame in self.frames(packet, master=False))
        return [first, *others]

    def lost_header(self, newer: "FrameTemplates") -> AdvertHeader | None:
        """That of the family in which ``newer`` does not send any more."""
        remaining = {6 if ":" in source else 4 for source in newer.sources}
        return next((header for header in self._as_backup if header.family not in remaining), None)

    def source_towards(self, peer: str) -> str:
        """The source of a question to ``peer``."""
        version = 6 if ":" in peer else 4
        return next(
            (source for source in self.sources if (":" in source) == (version == 6)),
            _UNSPECIFIED[version],
        )


def make_templates(
    config: GroupConfig, plan: AddressPlan, link: Link, advert_link: Link, snapshot: Links
) -> FrameTemplates:
    """Encode everything ``plan`` needs on ``link``, which has the addresses, and ``advert_link``, which may be the same."""
    versions = dict.fromkeys(address.version for address in config.addresses)
    if config.authentication.mode is Mode.STRICT:
        versions = {
            config.addresses[0].version: None
        }  # one advert says it all; carp(4) wants one in each family
    vips = set(plan.addresses)
    sources = [
        advert_source(snapshot, advert_link.index, version, vips) or _UNSPECIFIED[version]
        for version in versions
    ]
    is_router = forwards_ipv6(plan, link)
    return FrameTemplates(
        sources,
        _announcements(plan, router=is_router),
        is_router,
        [
            AdvertHeader(plan.mac if advert_link.index == link.index else advert_link.mac, source)
            for source in sources
        ],
        [AdvertHeader(advert_link.mac, source) for source in sources],
    )


def backup_templates(config: GroupConfig, advert_link: Link, snapshot: Links) -> FrameTemplates:
    """Only what a Strict backup sends."""
    version = config.addresses[0].version
    source = advert_source(snapshot, advert_link.index, version) or _UNSPECIFIED[version]
    return FrameTemplates([source], {}, False, (), [AdvertHeader(advert_link.mac, source)])


def _announcements(plan: AddressPlan, *, router: bool) -> dict[str, list[bytes]]:
    return {
        address: [unsolicited_neighbor_advert(plan.mac, address, router=router)]
        if ":" in address
        else [gratuitous_arp_request(plan.mac, address), gratuitous_arp_reply(plan.mac, address)]
        for address in plan.addresses
    }


def forwards_ipv6(plan: AddressPlan, link: Link) -> bool:
    """Whether the group has an IPv6 address, and the host is a router on ``link`` at this moment."""
    return any(":" in address for address in plan.addresses) and bool(
        read_sysctl(f"ipv6/conf/{link.name}/forwarding")
    )
