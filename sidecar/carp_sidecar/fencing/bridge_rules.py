"""Encodes the nftables table that delivers the frames for a virtual MAC on a Linux bridge.

Theory of operation
===================

A bridge learns the MACs behind its ports, but not those of the macvlans on top of it. So it floods
the frames for a virtual MAC to all ports, and every guest of the master can read them. The macvlan
gets a copy only because the bridge is promiscuous. br_netfilter removes the conntrack entry from
such a copy, and a firewall then drops it as invalid.

A local entry in the bridge's forwarding database would cure both. But such an entry never expires,
and the bridge does not give it up when the MAC appears on a port. After a master has hung, was
killed or has parked its addresses, its guests could not reach the successor.

So these rules do the learning that the bridge lacks. For each port and VLAN, they remember whether
the last frame that left there from a virtual MAC came from this host:

- A frame that this host sends moves the port to the set ``here``. The adverts, the announcements
  and the replies to ARP all have the virtual MAC as their source.
- A frame that the bridge forwards from another host moves the port to ``elsewhere``. The first
  announcement of a successor does that for all ports but the one behind which the successor is.

The sets thus follow the same frames as every switch in the network, and no process takes part. A
takeover costs nothing, and the rules stay correct when the daemon hangs or is gone. Because the
ports are learned, we need not know which ports the bridge has, or which of them carry a VLAN.

If a frame for the virtual MAC arrives on a port in ``here``, it gets the MAC of the bridge as its
destination. The bridge then delivers it to this host alone. Directly afterwards, the frame gets its
real destination back, so the macvlan and all other rules see it unchanged. In between, the priority
of the packet says which virtual MAC it had.

A frame from a port in ``elsewhere`` is for another master. The fence lets it pass, and the copy for
the macvlan is dropped. Otherwise a former master whose addresses are parked would answer it too.

A frame from any other port takes its usual way, so empty sets never cause an outage.

The comment above each rule is the line that ``nft list`` prints for it.
"""

import struct
from collections import Counter
from collections.abc import Collection, Iterator

from carp_common.kernel import ip_rules as ip
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel import priorities
from carp_sidecar.fencing.rule_parts import has_name
from carp_sidecar.kernel.fenced_group import BridgedMac

_AGEING_S = 300
"""How long a port stays in a set, as in a bridge. A master announces itself once a minute."""
_MAX_ELEMENTS = 1 << 18
_HERE = "here"
_ELSEWHERE = "elsewhere"

# linux/netfilter.h, linux/netfilter/nf_tables.h
_FAMILY_BRIDGE = 7
_META_BRIDGE_NAME = 17

_PORT_NAME = nft.Type(code=41, size=16)
_KEY = _PORT_NAME.then(ip.MAC)
_DESTINATION_AT = 0
_SOURCE_AT = 6
_ETHER_TYPE = nft.payload(nft.LINK_HEADER, 12, 2)
_VLAN_ID = nft.masked(nft.payload(nft.LINK_HEADER, 14, 2), b"\x0f\xff")
_TAG_8021Q = b"\x81\x00"
_TAG_8021AD = b"\x88\xa8"
_VIRTUAL_MAC_PREFIX = bytes.fromhex("00005e0001")
_NO_PRIORITY = bytes(4)
PASSING = struct.pack("=I", priorities.BRIDGED_PRIORITIES)
"""The priority of a frame that the bridge forwards to another master. No group has the VHID 0."""


class BridgeTable:
    """Encodes the requests for the table of one daemon. Only a host with bridges has that table."""

    def __init__(self, name: str) -> None:
        self.name = name
        self._table = nft.Table(_FAMILY_BRIDGE, name)
        self.find = self._table.find()
        """A request that succeeds if the table exists. It does not load any kernel module."""
        self.find_genuine = self._table.find_genuine()
        self.find_copy = self._table.find_copy()
        self.removals = self._table.remove()
        self.remove = nft.transaction(self.removals)

    def build(self, macs: Collection[BridgedMac], *, by_name: bool) -> bytes:
        """Return the transaction that creates the table, or replaces its rules.

        The sets keep their elements. Otherwise a master would flood until its next advert.

        ``by_name`` makes the rules check the name of the bridge, for which the kernel needs
        CONFIG_NFT_BRIDGE_META. Without that, a frame does not show which of two bridges it is on,
        so a virtual MAC that this host uses on both gets no rule.
        """
        table = self._table
        vlans = sorted({0, *(mac.vlan for mac in macs)})
        messages = [table.create(), table.flush_rules()]
        messages += self._delivery(macs, by_name=by_name)
        flags = nft.TIMEOUT | nft.DYNAMIC
        for vlan in vlans:
            for kind in _HERE, _ELSEWHERE:
                messages.append(table.set(_set(kind, vlan), _KEY, flags=flags, size=_MAX_ELEMENTS))
        # update @here { oifname . ether saddr timeout 5m } delete @elsewhere { ... }
        actions = {vlan: _move(vlan, _ELSEWHERE, _HERE) for vlan in vlans}
        messages += self._hook("sent", nft.LOCAL_OUT, priorities.BRIDGE_FIRST, actions)
        # update @elsewhere { oifname . ether saddr timeout 5m } delete @here { ... }
        actions = {vlan: _move(vlan, _HERE, _ELSEWHERE) for vlan in vlans}
        messages += self._hook("forwarded", nft.FORWARD, priorities.BRIDGE_FIRST, actions)
        # iifname . ether daddr @elsewhere goto pass
        actions = {vlan: nft.lookup(_set(_ELSEWHERE, vlan)) + nft.goto("pass") for vlan in vlans}
        messages += self._hook("arrived", nft.PRE_ROUTING, priorities.BRIDGE_FIRST, actions)
        # iifname . ether daddr @here goto deliver
        actions = {vlan: nft.lookup(_set(_HERE, vlan)) + nft.goto("deliver") for vlan in vlans}
        messages += self._hook("received", nft.PRE_ROUTING, priorities.BRIDGE_DELIVERY, actions)
        return nft.transaction(messages)

    def _hook(
        self, chain: str, hook: int, priority: int, actions: dict[int, bytes]
    ) -> Iterator[bytes]:
        """Yield the chains that load the port and the virtual MAC of a frame, and then act on them.

        ``actions`` has the rest of the rule for each VLAN ID, and under 0 for untagged frames.
        """
        table = self._table
        if hook == nft.PRE_ROUTING:
            port, mac_at = nft.META_IIFNAME, _DESTINATION_AT
        else:
            port, mac_at = nft.META_OIFNAME, _SOURCE_AT
        _, mac_register = nft.registers(_PORT_NAME, ip.MAC)
        key = nft.meta(port) + _mac(mac_at, mac_register)
        yield table.base_chain(chain, hook, priority)
        prefix = nft.masked(_mac(mac_at), b"\xff" * len(_VIRTUAL_MAC_PREFIX) + b"\0")
        # ether saddr & ff:ff:ff:ff:ff:00 != 00:00:5e:00:01:00 accept
        yield table.rule(
            chain, nft.match(prefix, _VIRTUAL_MAC_PREFIX + b"\0", nft.NOT_EQUAL), ip.ACCEPT
        )
        for vlan in sorted(actions.keys() - {0}):
            # The action has its own chain, because nft misprints a MAC that follows a VLAN ID.
            tagged = f"{chain}-{vlan}"
            yield table.chain(tagged)
            yield table.rule(tagged, key, actions[vlan])
            is_in_vlan = nft.match(_ETHER_TYPE, _TAG_8021Q) + nft.match(_VLAN_ID, vlan.to_bytes(2))
            # vlan id 7 goto sent-7
            yield table.rule(chain, is_in_vlan, nft.goto(tagged))
        for tag in _TAG_8021Q, _TAG_8021AD:
            # ether type 8021q accept
            yield table.rule(chain, nft.match(_ETHER_TYPE, tag), ip.ACCEPT)
        yield table.rule(chain, key, actions[0])

    def _delivery(self, macs: Collection[BridgedMac], *, by_name: bool) -> Iterator[bytes]:
        """Yield the chains that decide whether this host gets a frame."""
        table = self._table
        places = sorted({(mac.vhid, mac.bridge, mac.bridge_mac) for mac in macs})
        bridges_by_vhid = Counter(vhid for vhid, *_ in places)
        yield table.chain("deliver")
        for vhid, bridge, bridge_mac in places:
            has_name_check = by_name and '"' not in bridge  # ``nft list`` does not escape a quote.
            if has_name_check or bridges_by_vhid[vhid] == 1:
                # ether daddr 00:00:5e:00:01:01 meta ibrname "vmbr0"
                #     meta priority set ca7e:1 ether daddr set BRIDGE_MAC accept
                yield table.rule(
                    "deliver",
                    _is_for(vhid),
                    has_name(_META_BRIDGE_NAME, bridge) if has_name_check else b"",
                    _set_priority(_priority(vhid)),
                    _set_destination(bridge_mac),
                    ip.ACCEPT,
                )
        yield table.chain("pass")
        for vhid in bridges_by_vhid:
            # ether daddr 00:00:5e:00:01:01 meta priority set ca7e:0 accept
            yield table.rule("pass", _is_for(vhid), _set_priority(PASSING), ip.ACCEPT)
        yield table.base_chain("delivered", nft.LOCAL_IN, priorities.BRIDGE_FIRST)
        # meta priority none accept
        yield table.rule("delivered", ip.has_priority(_NO_PRIORITY), ip.ACCEPT)
        for vhid in bridges_by_vhid:
            # The destination differs if DNAT has directed the frame to a pod.
            # meta priority ca7e:0 ether daddr 00:00:5e:00:01:01 drop
            yield table.rule("delivered", ip.has_priority(PASSING), _is_for(vhid), ip.DROP)
            # meta priority ca7e:1 meta priority set none ether daddr set 00:00:5e:00:01:01 accept
            yield table.rule(
                "delivered",
                ip.has_priority(_priority(vhid)),
                _set_priority(_NO_PRIORITY),
                _set_destination(_virtual_mac(vhid)),
                ip.ACCEPT,
            )


def _set(kind: str, vlan: int) -> str:
    """Return the name of a set for the frames of a VLAN, or for untagged frames."""
    return f"{kind}-{vlan}" if vlan else kind


def _move(vlan: int, source: str, target: str) -> bytes:
    """Move the key in the register from one set to the other."""
    return ip.add_to_set(_set(target, vlan), _AGEING_S) + ip.delete_from_set(_set(source, vlan))


def _is_for(vhid: int) -> bytes:
    return nft.match(_mac(_DESTINATION_AT), _virtual_mac(vhid))


def _virtual_mac(vhid: int) -> bytes:
    return _VIRTUAL_MAC_PREFIX + bytes([vhid])


def _priority(vhid: int) -> bytes:
    return struct.pack("=I", priorities.BRIDGED_PRIORITIES | vhid)


def _mac(offset: int, register: int = nft.REGISTER) -> bytes:
    return nft.payload(nft.LINK_HEADER, offset, ip.MAC.size, register)


def _set_priority(priority: bytes) -> bytes:
    return ip.constant(priority) + ip.set_meta(ip.META_PRIORITY)


def _set_destination(mac: bytes) -> bytes:
    return ip.constant(mac) + ip.store(nft.LINK_HEADER, _DESTINATION_AT, ip.MAC.size)
