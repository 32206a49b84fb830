"""Asks who has an address, and says what an answer or a silence is worth.

ARP does not say whether its sender is a member. These MACs count as those of members: the source of
a signed packet, a MAC that a member has signed, the virtual MAC while there is a master, and the
MAC that answers for the master's own address. The last one covers ucarp, bonds that answer from
several MACs, and routers with proxy ARP between the members.

A silence proves nothing while the switch port may be blocked. The interface has *contact* once any
host has been heard since its carrier came up.
"""

import math

from carp_common.kernel.frames import (
    gratuitous_arp_request,
    members_arp_probe,
    unsolicited_neighbor_advert,
)
from carp_protocol.effects import State
from carp_sidecar.group.sender import Sender
from carp_sidecar.group.state import GroupState
from carp_sidecar.packets.arp_budget import MOST_ADDRESSES, Need

BLOCKED_PORT_S = 60.0
"""Spanning tree blocks a port for up to 50 s. After this time, a silent network is just empty."""
MAX_MACS = 64
_CONTACT_EVERY_S = 1.0
_ANSWERS_PER_S = 5
"""An owner has to answer every member, and its own switch port may have a limit for ARP."""
_LONGEST_PAUSE_S = 2.0
_LONGEST_PAUSE_IN_CLUSTER_S = 10.0


class OwnerProbes:
    """Sends the probes of ``FirstClaim`` and ``ClaimWatch``, and knows the members' MACs."""

    def __init__(self, group: GroupState, wire: Sender) -> None:
        self._group = group
        self._sender = wire
        self._member_macs: dict[str, None] = {}
        self._up_since = math.inf
        self._has_contact = False
        self._gateway_answers = 0

    @property
    def has_contact(self) -> bool:
        """Whether frames are known to pass, or have had enough time to."""
        interface = self._sender.interface
        if interface and interface.contact_probe.successes > self._gateway_answers:
            return True
        has_waited = self._group.now() > self._up_since + BLOCKED_PORT_S
        follows_master = self._group.engine.master is not None and self._hears_members_here
        return self._has_contact or has_waited or follows_master

    @property
    def _hears_members_here(self) -> bool:
        """An advert that arrives over a cable of its own says nothing about the clients' port."""
        desired = self._group.desired
        return desired is not None and desired.advert_link.index == desired.link.index

    def set_carrier(self, *, is_up: bool) -> None:
        """Say whether the interface has a carrier. A port may block after it has lost that."""
        if not is_up or math.isinf(self._up_since):
            interface = self._sender.interface
            self._gateway_answers = interface.contact_probe.successes if interface else 0
            self._up_since = self._group.now() if is_up else math.inf
            self._has_contact = False

    def host_heard(self) -> None:
        """Record that another host has answered."""
        self._has_contact = True

    def member_heard(self, mac: str) -> bool:
        """Record the MAC of a member, and return whether it is new."""
        is_new = mac not in self._member_macs
        self._has_contact |= self._hears_members_here
        self._member_macs[mac] = None
        if len(self._member_macs) > MAX_MACS:
            del self._member_macs[next(iter(self._member_macs))]
        return is_new

    def member_macs(self) -> set[str]:
        """Return the MACs from which a member may answer."""
        engine = self._group.engine
        macs = set(self._member_macs)
        if engine.master:  # Unicast adverts do not come from the virtual MAC.
            macs.add(self._group.config.virtual_mac_address)
        if engine.strict:
            macs.update(peer.mac.hex(":") for peer in engine.strict.peers.values())
        return macs

    def is_own(self, mac: str) -> bool:
        """Linux answers on each interface, and a switch may send our own frames back."""
        is_shared = mac == self._group.config.virtual_mac_address
        return not is_shared and self._group.services.netlink.snapshot.has_mac(mac)

    def pause_s(self) -> float:
        """Return the time between two probes for an address that another machine has, or had."""
        group = self._group
        members = 1 + len(group.engine.strict.peers) if group.engine.strict else 2
        addresses = self._sender.interface.listened if self._sender.interface else 1
        is_in_cluster = group.config.is_from_operator
        longest_s = _LONGEST_PAUSE_IN_CLUSTER_S if is_in_cluster else _LONGEST_PAUSE_S
        return min(max(1.0, members * addresses / _ANSWERS_PER_S), longest_s)

    def ask(self, address: str, need: Need, *, must_leave: bool = False) -> bool:
        """Probe for an address if the ARP budget allows, and return whether it did."""
        interface = self._sender.interface
        if not interface:
            return False
        # A former owner may be back, so its probe must not wait behind our repetitions.
        has_had_owner = self._group.services.store.addresses.owner_of(address)
        budget_need = Need.NORMAL if has_had_owner else need
        fits = interface.sockets.arp_budget.allows(address, budget_need, self._group.now())
        is_one_of_many = need is not Need.LOW and interface.listened > MOST_ADDRESSES
        if not (fits or must_leave or is_one_of_many):
            return False
        if ":" not in address:
            interface.sockets.send(members_arp_probe(interface.sockets.mac, address))
            return True
        # MetalLB ignores a solicitation from "::", and a machine that is just testing the address
        # would give it up.
        own = self._group.services.netlink.snapshot.host_addresses(interface.index)
        link_local = [one.address for one in own if one.address.startswith("fe80:")]
        interface.prober.ask_neighbor(address, link_local)
        return True

    def seek_contact(self) -> None:
        """Ask the gateway and the members for a sign of life, unless there has been one."""
        group = self._group
        interface = self._sender.interface
        if interface and group.desired and not self.has_contact:
            since = group.now() - _CONTACT_EVERY_S
            interface.contact_probe.start_round(group.desired.link.name, unless_since=since)

    def solicit(self) -> None:
        """Ask for a master, which may be the host that answers. It may not have heard of us."""
        group = self._group
        if group.engine.state is State.BACKUP and not group.engine.master:
            group.engine.solicit_other_masters(group.now())
            group.process()

    def point_to_owner(self, address: str, mac: str) -> None:
        """Correct the clients and the backups, after this host has served an owner's address.

        The backups know such a frame by its source, which is a member but not the announced MAC.
        """
        group = self._group
        interface = self._sender.interface
        if not interface or group.services.store.addresses.knows(address):
            return
        is_master = group.engine.state is State.MASTER
        source = group.plan.mac if group.plan and is_master else interface.sockets.mac
        if ":" not in address:
            interface.sockets.send(gratuitous_arp_request(mac, address, sender_mac=source))
            return
        # Only the owner knows its router flag. Its answer to the probe goes to all nodes.
        interface.sockets.send(
            unsolicited_neighbor_advert(
                mac, address, router=False, sender_mac=source, override=False
            )
        )
        interface.prober.ask_address(address)
