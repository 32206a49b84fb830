"""Keeps Calico from mistaking a virtual IP for the address of the Kubernetes node.

Once a minute, Calico's default address detection walks the interfaces from last to first, and takes
the first global address of each family. It ignores all flags of interfaces and addresses. Our
macvlans come after the NIC, and Linux lists a new IPv6 address before older ones, so Calico would
find a virtual IP whether or not the group uses a virtual MAC. Calico skips interfaces with certain
names. But our macvlans cannot have such a name, because users' firewall rules match them as
``carp*``.

So a node with Calico gets a *decoy interface*. It comes after all other interfaces, and has copies
of the addresses that Calico would find without kubecarp. It carries no traffic: it stays down, so
its addresses stay tentative, and the kernel neither routes to them nor sends from them. IPv4 has no
tentative addresses, and a real copy would attract the multicast of programs that select an
interface by its address. So the decoy has 192.0.2.1/24 as ::ffff:192.0.2.1/120, which is the same
address to a Go program such as Calico.

The decoy is a macvlan with our interface alias. So every release of kubecarp ignores its addresses,
and removes it if a killed sidecar (kubecarp's daemon) has left it behind.

An IPv4 virtual IP on the NIC itself needs no decoy, as long as it comes after the node's own
address. A DHCP client may remove the node's address and add it again. The master then restores the
order of the addresses, which also works on a host without IPv6.
"""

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
from carp_common.runtime.logs import log_event
from carp_protocol.settings.config import GroupConfig, MacAddress
from carp_sidecar.host.state_file import State, StateStore
from carp_sidecar.kernel import macvlan
from carp_sidecar.kernel.links import Address, Link, Links
from carp_sidecar.kernel.netlink import Netlink, Task
from carp_sidecar.kernel.own_addresses import advert_source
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
"""The interface indices for a decoy. Each sidecar on a host takes one.

These indices come last in both sort orders: new kernels list interfaces by index, and older kernels
by the lowest byte of the index.
"""
_FELIX_CHAIN = "cali-PREROUTING"
"""Every node with Calico has this chain in the ``raw`` table of iptables."""
_REMEDY = "set Calico's address detection to kubernetes-internal-ip"
_CHECK_S = 1.0
_SCAN_S = 5.0
"""The interval of the scan for Calico.

This is frequent enough, because Calico first repeats its detection 60 s after its start.
"""
_RENEW_S = 60.0
_LIFETIME_S = 600
"""The lifetime of the decoy's addresses.

They must outlive the virtual IPs of a killed sidecar, but then expire, because the node may get a
different address.
"""
_FORGET_S = 3600.0
"""How long the state file remembers Calico after it was last seen.

We have to remember it, because a booting node can become master before Calico starts.
"""

PlacedGroups = Iterable[tuple[GroupConfig, Link | None]]
"""The groups, each with its interface if it has one."""


class _Scan(NamedTuple):
    """The polled facts for the decoy: whether Calico has firewall rules, and the order of links.

    The kernel does not notify us when these change.
    """

    has_rules: bool
    """Whether the firewall has Calico's rules.

    On a node without pods and without encapsulation, these rules are the only sign of Calico.
    """
    positions: Mapping[int, int]
    """The position of each link in the kernel's list, by index.

    It is empty if the indices give the order.
    """


def vips_before_node_address(links: Links, index: int) -> set[str]:
    """Return the virtual IPv4 addresses that precede the node's own address on an interface."""
    result: set[str] = set()
    if advert_source(links, index, 4) is None:
        return result
    for address in links.addresses(index):
        if address.family == 4 and not address.secondary and _is_global(address):
            if not address.ours:
                return result
            result.add(address.address)
    return set()


def virtual_mac_error(state: State, sysctls: Sysctls) -> str:
    """Return why Calico rules out a virtual MAC on this host, or "" if it does not.

    A virtual MAC needs the decoy, and the decoy needs IPv6.
    """
    if state.calico and sysctls["ipv6/conf/default/disable_ipv6"] != 0:
        return (
            "IPv6 is switched off, "
            "and Calico could then take the address of a virtual MAC as that of the node"
        )
    return ""


class DecoyInterface:
    """Maintains the decoy interface while Calico runs on this host and could find a virtual IP."""

    def __init__(
        self, netlink: Netlink, store: StateStore, owner: str, groups: Callable[[], PlacedGroups]
    ) -> None:
        self._loop = asyncio.get_running_loop()
        self._netlink = netlink
        self._store = store
        self._groups = groups
        # The label stays as it is, so that sidecars of all releases recognize the device.
        label = "(signpost for Calico)"
        self._alias = macvlan.DeviceAlias(owner, label, macvlan.ArpSettings(0, 0)).alias
        self._calico_seen_at = self._loop.time()
        self._renew_at = self._retry_at = 0.0
        self._next_check: asyncio.TimerHandle | None = None
        self._index: int | None = None
        self._is_waiting = False
        self._error = 0
        self._has_warned = False
        self._scan = _Scan(has_rules=False, positions={})
        self._next_scan_at = 0.0

    def check_after(self, delay_s: float = 0.0) -> None:
        """Reconcile the decoy after ``delay_s``, and periodically from then on."""
        if self._next_check:
            self._next_check.cancel()
        self._next_check = self._loop.call_later(delay_s, self._check)

    def close(self) -> None:
        """Remove the decoy. Call this after the groups have closed, and before netlink closes."""
        if self._next_check:
            self._next_check.cancel()
        if self._index is not None:
            self._netlink.run(partial(macvlan.remove_if_alias_matches, self._index, self._alias))

    def _check(self) -> None:
        """Create, update or remove the decoy.

        Each call takes one step, and the next call sees the result.
        """
        self.check_after(_CHECK_S)
        if self._is_waiting or self._loop.time() < self._retry_at:
            return
        links = self._netlink.snapshot
        self._scan_if_due(links)
        self._detect_calico(links)
        if not self._store.state.calico and self._index is None:
            self.check_after(_SCAN_S)  # There is nothing to do but to scan.

        # The decoy is a macvlan, so it needs a parent interface. No parent means that this host
        # should have no decoy.
        parent = _exposed_interface(links, self._groups()) if self._store.state.calico else None
        # The decoy has only IPv6 addresses, but new interfaces on this host get no IPv6.
        if parent and virtual_mac_error(self._store.state, Sysctls()):
            self._warn_without_ipv6()
            parent = None
        elif self._has_warned:
            self._has_warned = False
            message = "Calico can no longer take a virtual IP as the address of this node"
            log_event(_log, logging.INFO, message, condition="calico-ipv6")

        device = links.get(self._index or 0)
        # Another sidecar of this host may have taken the index.
        if device and device.alias != self._alias:
            device = None
        if device and parent:
            self._update_addresses(device, _node_addresses(links, self._scan.positions))
        elif device:
            self._run(partial(macvlan.remove_if_alias_matches, device.index, self._alias))
        elif parent:
            self._index = next(index for index in _INDICES if not links.get(index))
            self._run(partial(macvlan.make_decoy, self._index, parent, self._alias))

    def _scan_if_due(self, links: Links) -> None:
        """Start a scan for the facts that the snapshot ``links`` does not show.

        It runs in a thread, because other programs can make its requests wait.
        """
        if self._loop.time() < self._next_scan_at:
            return
        self._next_scan_at = float("inf")
        needs_order = self._store.state.calico and any(
            index > 0xFF for index in _first_addresses(links)
        )
        scan = partial(_scan_host, rules=not _has_calico_devices(links), order=needs_order)
        self._loop.run_in_executor(None, scan).add_done_callback(self._on_scanned)

    def _on_scanned(self, scan: asyncio.Future[_Scan]) -> None:
        self._next_scan_at = self._loop.time() + _SCAN_S - _CHECK_S
        before = self._scan
        with contextlib.suppress(OSError, asyncio.CancelledError):  # The last scan stays valid.
            self._scan = scan.result()
        if self._scan != before and self._next_check and not self._next_check.cancelled():
            self.check_after()

    def _warn_without_ipv6(self) -> None:
        """Warn about the groups that are not safe without a decoy.

        Without IPv6, ``mac_address = "Auto"`` chooses the interface's MAC. That hides an IPv4
        address from Calico, but not an IPv6 address.
        """
        groups = [
            group
            for group, _ in self._groups()
            if group.mac_address is MacAddress.VIRTUAL or _has_ipv6(group)
        ]
        if groups and not self._has_warned:
            self._has_warned = True
            problem = (
                f"Calico can take an address of the group {groups[0].name} as that of this node, "
                "because new interfaces get no IPv6"
            )
            log_event(
                _log,
                logging.WARNING,
                f"{problem}; set net.ipv6.conf.default.disable_ipv6 to 0, or {_REMEDY}",
                condition="calico-ipv6",
            )

    def _detect_calico(self, links: Links) -> None:
        state = self._store.state
        now = self._loop.time()
        is_running = self._scan.has_rules or _has_calico_devices(links)
        if is_running:
            self._calico_seen_at = now
        if is_running != state.calico and (is_running or now > self._calico_seen_at + _FORGET_S):
            state.calico = is_running
            self._store.save()

    def _update_addresses(self, device: Link, desired: set[IPv6Interface]) -> None:
        actual = {
            _as_ipv6(address)
            for address in self._netlink.snapshot.addresses(device.index)
            if address.family == 6
        }
        if actual == desired and self._loop.time() < self._renew_at:
            return
        self._renew_at = self._loop.time() + _RENEW_S
        requests = [encode_tentative_del(device.index, address) for address in actual - desired]
        requests += [
            encode_tentative_add(device.index, address, _LIFETIME_S) for address in desired
        ]
        self._is_waiting = True
        self._netlink.submit(requests, self._on_result)

    def _run(self, task: Task) -> None:
        def done(error: int) -> None:
            self._on_result([error])
            if not error and self._next_check and not self._next_check.cancelled():
                self.check_after()

        self._is_waiting = True
        self._netlink.run(task, done)

    def _on_result(self, errors: Sequence[int]) -> None:
        """Handle the kernel's replies to the requests that create or change the decoy interface.

        A first failure may be a race with another sidecar for the interface index. If the same
        error occurs again, the kernel does not support the decoy, so we warn and retry only rarely.
        """
        self._is_waiting = False
        previous = self._error
        self._error = max(errors, default=0)
        if not self._error or self._error != previous:
            return
        if not self._retry_at:
            problem = (
                "the kernel refuses the device that shows Calico the address of this node "
                f"({os.strerror(self._error)})"
            )
            log_event(_log, logging.WARNING, f"{problem}; {_REMEDY}")
        self._retry_at = self._loop.time() + _RENEW_S


def _scan_host(*, rules: bool, order: bool) -> _Scan:
    positions = {}
    if order:
        positions = {index: position for position, (index, _) in enumerate(socket.if_nameindex())}
    return _Scan(rules and _has_calico_rules(), positions)


def _has_calico_rules() -> bool:
    """Look for Calico's rules in nftables and both variants of iptables. Any may be missing."""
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
    """Look for Calico's interfaces.

    Any host with ipip has tunl0, so tunl0 is a sign of Calico only if it has an address.
    """
    tunnel = links.named("tunl0")
    if tunnel and any(links.addresses(tunnel.index)):
        return True
    return any("cali" in link.name and _CALICO_DEVICE.match(link.name) for link in links)


def _exposed_interface(links: Links, groups: PlacedGroups) -> Link | None:
    """Return the interface of a group whose virtual IP Calico could find, if there is one.

    An IPv4 address on the NIC itself comes after the node's address, so it needs no decoy. We avoid
    a needless decoy, because it would keep the NIC from joining a bridge.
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


def _node_addresses(links: Links, positions: Mapping[int, int]) -> set[IPv6Interface]:
    """Return the node addresses that Calico would detect without kubecarp, one per family."""
    by_link = _first_addresses(links)
    result: dict[int, Address] = {}
    for index in sorted(by_link, key=lambda index: (positions.get(index, len(positions)), index)):
        result |= by_link[index]
    return {_as_calico_reads(address) for address in result.values()}


def _first_addresses(links: Links) -> dict[int, dict[int, Address]]:
    """Return the first global, non-virtual address of each family on each link that Calico reads.

    The result is keyed by interface index, and then by address family.
    """
    result: dict[int, dict[int, Address]] = {}
    for link in links:
        if not _SKIPPED.match(link.name) and not macvlan.is_ours(link):
            for address in links.addresses(link.index):
                if not address.ours and not address.secondary and _is_global(address):
                    result.setdefault(link.index, {}).setdefault(address.family, address)
    return result


def _is_global(address: Address) -> bool:
    ip = ip_address(address.address)
    return not (ip.is_link_local or ip.is_loopback or ip.is_multicast)


def _as_calico_reads(address: Address) -> IPv6Interface:
    """Return the address as Calico sees it. It ignores the prefix of a point-to-point address."""
    actual = _as_ipv6(address)
    return IPv6Interface(actual.ip) if address.has_peer else actual


def _as_ipv6(address: Address) -> IPv6Interface:
    if address.family == 4:
        return IPv6Interface((f"::ffff:{address.address}", 96 + address.prefix))
    return IPv6Interface((address.address, address.prefix))
