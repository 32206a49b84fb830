"""Keeps Calico from taking a virtual address as the address of the node.

Once a minute, Calico's default detection walks the interfaces from last to first, and takes the first global address of each family. It
looks at no flag of an interface or an address. Our macvlans come after the network card, and Linux lists a new IPv6 address before the
older ones, so Calico would find a virtual address with either MAC. It skips some names, but none that a rule for ``carp*`` matches.

So a node with Calico gets a *signpost*. This device comes after all others, and shows the addresses that Calico would find without us.
It carries no packet. It stays down, so its addresses stay tentative, and the kernel neither routes to them nor sends from them. IPv4 has
no tentative addresses, and a real copy would attract the multicast of programs that name an interface by its address. The signpost
therefore shows 192.0.2.1/24 as ::ffff:192.0.2.1/120, which is the same address to a program in Go.

The signpost is a macvlan with our mark, so each release ignores its addresses, and removes it after a sidecar was killed.

An IPv4 address with the MAC of the interface needs no signpost, as long as it comes after the node's own address. A DHCP client may add
that one again. Then the master restores the order, which also works without IPv6.
"""

__all__ = ["DecoyInterface", "vips_before_node_address", "virtual_mac_error"]

import asyncio
import contextlib
import logging
import os
import re
import socket
from collections.abc import Callable, Iterable, Mapping, Sequence
from functools import partial
from ipaddress import IPv6Interface, ip_address
from typing import NamedTuple

from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.legacy_iptables import legacy_table
from carp_common.kernel.netfilter import Netfilter
from carp_common.logs import log_event
from carp_protocol.config import GroupConfig, MacAddress
from carp_sidecar.host.state_file import State, StateStore
from carp_sidecar.kernel import macvlan
from carp_sidecar.kernel.address_plan import advert_source
from carp_sidecar.kernel.links import Address, Link, Links
from carp_sidecar.kernel.netlink import Netlink, Task
from carp_sidecar.kernel.requests import encode_tentative_add, encode_tentative_del
from carp_sidecar.kernel.sysctls import Sysctls

_log = logging.getLogger("carp_sidecar.calico")

_CALICO_DEVICE = re.compile(r"cali[0-9a-f]{11}$|.*\.cali(co)?$")
_SKIPPED = re.compile(
    r"br-|cali|cbr|cni|docker|dummy|flannel|kube-ipvs|lo|lxcbr|nodelocaldns|podman|tunl|veth|virbr"
    r"|vxlan(-v6)?\.calico|(wireguard|wg-v6)\.cali"
)
"""The interfaces on which Calico 3.32 does not look for an address."""
_INDICES = range(0xFFFFFF, 0xFF0000, -0x100)
"""Each sidecar of a host takes one. New kernels list interfaces by their index, and older ones by its last byte."""
_FELIX_CHAIN = "cali-PREROUTING"
"""In the table raw of iptables, on every node with Calico."""
_REMEDY = "set Calico's address detection to kubernetes-internal-ip"
_CHECK_S = 1.0
_SURVEY_S = 5.0
"""Calico repeats its detection 60 s after its start."""
_RENEW_S = 60.0
_LIFETIME_S = 600
"""The copies outlive the virtual addresses of a killed sidecar. Then they expire, because the node may get another address."""
_FORGET_S = 3600.0
"""A node that boots can become master before Calico starts. So the state file remembers Calico until it has been away for this long."""

Placed = Iterable[tuple[GroupConfig, Link | None]]
"""The groups, each with its interface if it has one."""


class _Survey(NamedTuple):
    """The kernel does not report changes of these."""

    has_rules: bool
    """Whether the firewall has rules of Calico. Without pods and without encapsulation, they are its only trace."""
    places: Mapping[int, int]
    """By index, the place of each link in the kernel's list. Empty if the indices give the order."""


def vips_before_node_address(links: Links, index: int) -> set[str]:
    """The virtual IPv4 addresses of a card that come before the node's own address there."""
    found: set[str] = set()
    if advert_source(links, index, 4) is None:
        return found
    for address in links.addresses(index):
        if address.family == 4 and not address.secondary and _is_global(address):
            if not address.ours:
                return found
            found.add(address.address)
    return set()


def virtual_mac_error(state: State, sysctls: Sysctls) -> str:
    """Why Auto must not choose the virtual MAC, a phrase; empty if it may. A signpost needs IPv6."""
    if state.calico and sysctls["ipv6/conf/default/disable_ipv6"] != 0:
        return "IPv6 is switched off, and Calico could then take the address of a virtual MAC as that of the node"
    return ""


class DecoyInterface:
    """The signpost of one sidecar. It exists while Calico runs on this host and could find the address of a group."""

    def __init__(
        self, netlink: Netlink, store: StateStore, owner: str, groups: Callable[[], Placed]
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._netlink = netlink
        self._store = store
        self._groups = groups
        self._alias = macvlan.DeviceAlias(
            owner, "(signpost for Calico)", macvlan.ArpSettings(0, 0)
        ).alias
        self._calico_seen = self._loop.time()
        self._renew_at = self._retry_at = 0.0
        self._next_check: asyncio.TimerHandle | None = None
        self._index: int | None = None
        self._is_waiting = False
        self._error = 0
        self._has_warned = False
        self._survey = _Survey(has_rules=False, places={})
        self._survey_at = 0.0

    def check_after(self, delay_s: float = 0.0) -> None:
        """Compare what is wanted with what is there, then and once a second."""
        if self._next_check:
            self._next_check.cancel()
        self._next_check = self._loop.call_later(delay_s, self._check)

    def close(self) -> None:
        """Call this after the groups have removed their addresses, and before netlink is closed."""
        if self._next_check:
            self._next_check.cancel()
        if self._index is not None:
            self._netlink.run(partial(macvlan.remove_if_alias_matches, self._index, self._alias))

    def _check(self) -> None:
        """Make, update or remove the signpost. A call takes one step, and the next call finds its result among the links."""
        self.check_after(_CHECK_S)
        if self._is_waiting or self._loop.time() < self._retry_at:
            return
        links = self._netlink.snapshot
        self._survey_if_due(links)
        self._notice_calico(links)

        # The signpost is a macvlan, so it needs an interface below it. Without a ``parent``, this host should have no signpost.
        parent = _exposed_interface(links, self._groups()) if self._store.state.calico else None
        if parent and virtual_mac_error(
            self._store.state, Sysctls()
        ):  # It shows all addresses as IPv6 ones, and a new device gets no IPv6.
            self._warn_without_ipv6()
            parent = None

        device = links.get(self._index or 0)
        if (
            device and device.alias != self._alias
        ):  # Another sidecar of this host may have taken the index.
            device = None
        if device and parent:
            self._show(device, _node_addresses(links, self._survey.places))
        elif device:
            self._run(partial(macvlan.remove_if_alias_matches, device.index, self._alias))
        elif parent:
            self._index = next(index for index in _INDICES if not links.get(index))
            self._run(partial(macvlan.make_decoy, self._index, parent, self._alias))

    def _survey_if_due(self, links: Links) -> None:
        """Other programs can make these requests wait, so a thread asks, and only for what is in doubt."""
        if self._loop.time() < self._survey_at:
            return
        self._survey_at = float("inf")
        order_is_open = self._store.state.calico and any(
            index > 0xFF for index in _first_addresses(links)
        )
        survey = partial(_take_survey, rules=not _has_calico_devices(links), order=order_is_open)
        self._loop.run_in_executor(None, survey).add_done_callback(self._surveyed)

    def _surveyed(self, survey: asyncio.Future[_Survey]) -> None:
        self._survey_at = self._loop.time() + _SURVEY_S
        with contextlib.suppress(OSError, asyncio.CancelledError):  # The last survey stays valid.
            self._survey = survey.result()

    def _warn_without_ipv6(self) -> None:
        """Auto has chosen the MAC of the interface, which helps an IPv4 address, but not an IPv6 one."""
        groups = [
            group
            for group, _ in self._groups()
            if group.mac_address is MacAddress.VIRTUAL or _has_ipv6(group)
        ]
        if groups and not self._has_warned:
            self._has_warned = True
            problem = f"Calico can take an address of the group {groups[0].name} as that of this node, because new interfaces get no IPv6"
            log_event(
                _log,
                logging.WARNING,
                f"{problem}; set net.ipv6.conf.default.disable_ipv6 to 0, or {_REMEDY}",
            )

    def _notice_calico(self, links: Links) -> None:
        state, now = self._store.state, self._loop.time()
        runs = self._survey.has_rules or _has_calico_devices(links)
        if runs:
            self._calico_seen = now
        if runs != state.calico and (runs or now > self._calico_seen + _FORGET_S):
            state.calico = runs
            self._store.save()

    def _show(self, device: Link, wanted: set[IPv6Interface]) -> None:
        shown = {
            _as_ipv6(address)
            for address in self._netlink.snapshot.addresses(device.index)
            if address.family == 6
        }
        if shown == wanted and self._loop.time() < self._renew_at:
            return
        self._renew_at = self._loop.time() + _RENEW_S
        requests = [encode_tentative_del(device.index, address) for address in shown - wanted]
        requests += [encode_tentative_add(device.index, address, _LIFETIME_S) for address in wanted]
        self._is_waiting = True
        self._netlink.submit(requests, self._answered)

    def _run(self, task: Task) -> None:
        def done(error: int) -> None:
            self._answered([error])
            if not error and self._next_check and not self._next_check.cancelled():
                self.check_after()

        self._is_waiting = True
        self._netlink.run(task, done)

    def _answered(self, errors: Sequence[int]) -> None:
        """The first failure may be a race with another sidecar for the index. The same failure again is a refusal."""
        self._is_waiting = False
        before, self._error = self._error, max(errors, default=0)
        if not self._error or self._error != before:
            return
        if not self._retry_at:
            problem = f"the kernel refuses the device that shows Calico the address of this node ({os.strerror(self._error)})"
            log_event(_log, logging.WARNING, f"{problem}; {_REMEDY}")
        self._retry_at = self._loop.time() + _RENEW_S


def _take_survey(*, rules: bool, order: bool) -> _Survey:
    places = (
        {index: place for place, (index, _) in enumerate(socket.if_nameindex())} if order else {}
    )
    return _Survey(rules and _has_calico_rules(), places)


def _has_calico_rules() -> bool:
    """Calico writes them with nftables, or with either variant of iptables. A kernel may lack any of these."""
    requests = (
        nft.Table(nft.IPV4, "calico").find(),
        nft.Table(nft.IPV4, "raw").find_chain(_FELIX_CHAIN),
    )
    with contextlib.suppress(OSError), contextlib.closing(Netfilter()) as netfilter:
        if any(netfilter.finds(request) for request in requests):
            return True
    with contextlib.suppress(OSError):
        return f"{_FELIX_CHAIN}\0".encode() in legacy_table(nft.IPV4, "raw")
    return False


def _has_calico_devices(links: Links) -> bool:
    """Each host with the module ipip has tunl0, but Calico gives it an address."""
    tunnel = links.named("tunl0")
    if tunnel and any(links.addresses(tunnel.index)):
        return True
    return any("cali" in link.name and _CALICO_DEVICE.match(link.name) for link in links)


def _exposed_interface(links: Links, groups: Placed) -> Link | None:
    """The interface of a group whose address Calico could find.

    An IPv4 address on the card itself comes after that of the node. It needs no signpost, which would keep the card from joining a bridge.
    """
    safe: set[int] = set()
    for group, link in groups:
        if link is None or link.is_tunnel:
            continue
        if group.mac_address is not MacAddress.INTERFACE or _has_ipv6(group):
            return link
        if link.index not in safe and advert_source(links, link.index, 4) is None:
            return link
        safe.add(link.index)
    return None


def _has_ipv6(group: GroupConfig) -> bool:
    return any(address.version == 6 for address in group.addresses)


def _node_addresses(links: Links, places: Mapping[int, int]) -> set[IPv6Interface]:
    """What Calico would find on this host without kubecarp, at most one address of each family."""
    by_link = _first_addresses(links)
    found: dict[int, Address] = {}
    for index in sorted(by_link, key=lambda index: (places.get(index, len(places)), index)):
        found |= by_link[index]
    return {_as_calico_reads(address) for address in found.values()}


def _first_addresses(links: Links) -> dict[int, dict[int, Address]]:
    """By index and family, the first global address of each link on which Calico looks, without virtual ones."""
    found: dict[int, dict[int, Address]] = {}
    for link in links:
        if not _SKIPPED.match(link.name) and not macvlan.is_ours(link):
            for address in links.addresses(link.index):
                if not address.ours and not address.secondary and _is_global(address):
                    found.setdefault(link.index, {}).setdefault(address.family, address)
    return found


def _is_global(address: Address) -> bool:
    ip = ip_address(address.address)
    return not (ip.is_link_local or ip.is_loopback or ip.is_multicast)


def _as_calico_reads(address: Address) -> IPv6Interface:
    """An address with a peer has no subnet for Calico."""
    shown = _as_ipv6(address)
    return IPv6Interface(shown.ip) if address.has_peer else shown


def _as_ipv6(address: Address) -> IPv6Interface:
    if address.family == 4:
        return IPv6Interface((f"::ffff:{address.address}", 96 + address.prefix))
    return IPv6Interface((address.address, address.prefix))
