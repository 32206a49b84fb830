"""Warns about settings that are valid, but work badly if another member of the group is a BSD.

This concerns only Compatible mode. Each warning states the cause and the remedy.
"""

from collections.abc import Iterator

from carp_protocol.election.rules import DEMOTED_ADVBASE_FACTOR, DEMOTED_ADVSKEW
from carp_protocol.packets.messages import MasterSeen
from carp_protocol.settings.config import Dialect, GroupConfig, MacAddress, Mode, PeerMode


def interop_warnings(config: GroupConfig) -> Iterator[tuple[str, str]]:
    """Yield the name of each questionable setting, and a warning about it.

    These are not errors, because all other members may run kubecarp.
    """
    if config.authentication.mode is not Mode.COMPATIBLE:
        return
    if config.authentication.dialect is Dialect.OPENBSD:
        yield from _openbsd_warnings(config)
    else:
        yield from _freebsd_network_warnings(config)
        yield from _freebsd_election_warnings(config)
    has_named_interface = config.interface is not None or config.interface_pattern is not None
    if config.addresses[0].is_link_local and not has_named_interface:
        yield (
            "interface",
            (
                f"{config.addresses[0]} is link-local and fits every interface, so the group may "
                "run on the wrong one; name the interface"
            ),
        )


def _freebsd_network_warnings(config: GroupConfig) -> Iterator[tuple[str, str]]:
    """Yield warnings about the MAC and the peers.

    With FreeBSD, unicast needs the MAC of the interface, but IPv6 over multicast needs the virtual
    MAC. The two cases therefore get opposite advice.
    """
    versions = {address.version for address in config.addresses}
    if config.peers.mode is not PeerMode.UNICAST:
        if 6 in versions and config.mac_address is not MacAddress.VIRTUAL:
            cause = (
                "FreeBSD announces no IPv6 address when it takes over, so clients would keep the "
                "MAC of this host for half a minute after it has died"
            )
            yield "mac_address", f'{cause}; with FreeBSD, OPNsense or pfSense, write "Virtual"'
        return
    if config.has_virtual_mac:
        cause = (
            "FreeBSD with a unicast peer never sends from the virtual MAC, so switches would "
            "keep sending its clients here"
        )
        yield "mac_address", f'{cause}; with FreeBSD or OPNsense, write "Interface"'
    peer_versions = {6 if ":" in peer else 4 for peer in config.peers.addresses}
    if versions - peer_versions:
        cause = (
            "FreeBSD expects adverts over each IP version that the group uses, so it would take "
            "over again and again"
        )
        yield "peers", f"{cause}; list an address of the peer for each of these IP versions"


def _freebsd_election_warnings(config: GroupConfig) -> Iterator[tuple[str, str]]:
    """Yield warnings about the priority.

    FreeBSD expresses a demotion only as a higher advskew, so a backup needs a lower one.
    """
    may_be_master = config.priority > 0
    if may_be_master and config.advskew >= DEMOTED_ADVSKEW:
        cause = (
            f"a demoted FreeBSD sends the advskew {DEMOTED_ADVSKEW}, so this host could not "
            "take over from it"
        )
        yield "advskew", f"{cause}; choose an advskew below {DEMOTED_ADVSKEW}"


def _openbsd_warnings(config: GroupConfig) -> Iterator[tuple[str, str]]:
    has_ipv6 = any(address.version == 6 for address in config.addresses)
    if config.peers.mode is PeerMode.UNICAST and (has_ipv6 or len(config.peers.addresses) > 1):
        yield (
            "peers",
            (
                "OpenBSD sends unicast adverts to a single IPv4 peer; use multicast for IPv6 or "
                "for more than two members"
            ),
        )


def rank_warnings(config: GroupConfig, master: MasterSeen) -> Iterator[str]:
    """Yield warnings about settings of the master that do not fit those of this backup.

    Only a backup can see such a mismatch, because only the master sends adverts.
    """
    advbase = round(config.advertisement_interval_s)
    master_rank = master.rank
    if master_rank.advbase == DEMOTED_ADVBASE_FACTOR * advbase:
        yield (
            f"{master.source} has the advbase {master_rank.advbase} and this host {advbase}: "
            "unless it is a demoted kubecarp, give all members the same advertisement interval"
        )
    elif master_rank.advbase != advbase:
        yield (
            f"{master.source} has the advbase {master_rank.advbase} and this host {advbase}: give "
            "all members the same advertisement interval"
        )
    elif master_rank.advskew == DEMOTED_ADVSKEW > config.advskew and not config.preemption.enabled:
        yield (
            f"{master.source} sends the advskew {DEMOTED_ADVSKEW}, so it is probably demoted: "
            "turn preemption on to take over from it"
        )
    elif master_rank.advskew == config.advskew:
        consequence = (
            "so the source address or chance decides which of the two is master after a split"
        )
        yield (
            f"{master.source} sends the same advskew as this host ({master_rank.advskew}), "
            f"{consequence}: give each member its own"
        )
