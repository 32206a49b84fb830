"""The links and addresses of this host, and how they change. Plain data, which ``netlink`` keeps current."""

__all__ = ["Address", "Change", "ChangeKind", "Link", "Links"]

from collections.abc import Collection, Iterable, Iterator
from dataclasses import dataclass, field
from enum import Enum
from ipaddress import IPv4Address, IPv6Address, ip_address

from carp_sidecar.kernel.requests import PROTOCOL_CARP

# linux/if_addr.h
_IFA_F_SECONDARY = 0x01
_IFA_F_DADFAILED = 0x08
_IFA_F_DEPRECATED = 0x20
_IFA_F_TENTATIVE = 0x40
_IFA_F_PERMANENT = 0x80
_IFA_F_NOPREFIXROUTE = 0x200

_LEASED = _IFA_F_DEPRECATED | _IFA_F_NOPREFIXROUTE


@dataclass(frozen=True, slots=True, kw_only=True)
class Link:
    """One network device."""

    index: int
    name: str
    mac: str
    up: bool
    """It was set up."""
    running: bool
    """It is up and has a carrier."""
    kind: str = ""
    """macvlan, bridge, veth ...; empty for hardware."""
    alias: str = ""
    parent: int | None = None
    """Index of the device below it."""
    port_of: int | None = None
    """Index of the bridge, bond or team that takes all packets of this device."""
    is_switch_port: bool = False
    """Whether Open vSwitch takes all its packets. The kernel does not say for which bridge."""
    vrf: int | None = None
    """Index of the VRF whose routes this device uses; None: those of the host."""
    mtu: int = 1500
    arp_ignore: int = 0
    arp_announce: int = 0

    @property
    def is_tunnel(self) -> bool:
        """Whether it carries IP packets without any header before them, as WireGuard and tun devices do."""
        return not self.mac

    @property
    def below_macvlans(self) -> int | None:
        """The index that macvlans on this device have as ``parent``. The kernel puts one that is made on a macvlan beside it."""
        return self.parent if self.kind in ("macvlan", "macvtap") else self.index


@dataclass(frozen=True, slots=True, kw_only=True)
class Address:
    """One address of a device."""

    index: int
    """Of the device."""
    address: str
    prefix: int
    family: int
    """4 or 6."""
    flags: int = 0
    protocol: int = 0
    """IFA_PROTO; 112 is ours. 0 on kernels before 5.18."""
    has_peer: bool = False
    """The prefix is that of the other end of a link between two points."""

    @property
    def ours(self) -> bool:
        """Whether a sidecar added it. A kernel before 5.18 does not say. Then we recognise what no other program makes: a host address that
        expires, is never a source and has no route.
        """
        if self.protocol:
            return self.protocol == PROTOCOL_CARP
        return self.flags & (_LEASED | _IFA_F_PERMANENT) == _LEASED and self.is_single

    @property
    def is_single(self) -> bool:
        """Whether it has no subnet, like every virtual address. Another program may have added it before the sidecar did."""
        return self.prefix == (32 if self.family == 4 else 128)

    @property
    def subnet(self) -> range:
        """The addresses of its subnet, as numbers."""
        address = ip_address(self.address)
        size = 1 << address.max_prefixlen - self.prefix
        first = int(address) & -size
        return range(first, first + size)

    @property
    def usable(self) -> bool:
        """Whether it may be the source of what we send: not about to end, not still being checked."""
        return not self.flags & (_IFA_F_DEPRECATED | _IFA_F_TENTATIVE | _IFA_F_DADFAILED)

    @property
    def secondary(self) -> bool:
        """IPv4: a further address of the same subnet."""
        return self.family == 4 and bool(self.flags & _IFA_F_SECONDARY)


class ChangeKind(Enum):
    LINK_NEW = "link-new"
    LINK_UP = "link-up"
    """It is running now."""
    LINK_DOWN = "link-down"
    """It is not running any more."""
    LINK_CHANGED = "link-changed"
    """Its name, MAC, alias or another field than ``running`` changed."""
    LINK_GONE = "link-gone"
    SETTINGS_CHANGED = "settings-changed"
    """Another program wrote its rp_filter under /proc/sys. The kernel reports no other setting that matters here."""
    ADDRESS_ADDED = "address-added"
    ADDRESS_REMOVED = "address-removed"


@dataclass(frozen=True, slots=True)
class Change:
    """One change; ``address`` is set for the address kinds, ``link`` is None if the device is not known (any more)."""

    kind: ChangeKind
    index: int
    link: Link | None
    address: Address | None = None
    former: Link | None = field(default=None, compare=False)
    """The device before it changed."""


@dataclass(slots=True)
class Links:
    """The links and addresses of this host. Only ``netlink`` changes them."""

    _links: dict[int, Link] = field(default_factory=dict)
    _by_name: dict[str, Link] = field(default_factory=dict)
    _addresses: dict[int, dict[tuple[str, int], Address]] = field(default_factory=dict)
    _host_addresses: dict[int, dict[tuple[str, int], Address]] = field(default_factory=dict)
    _cards: dict[int, Link] = field(default_factory=dict)
    _by_mac: dict[tuple[int | None, str], dict[int, Link]] = field(default_factory=dict)
    _subnets: dict[tuple[int, int], dict[int, set[Address]]] = field(default_factory=dict)
    """The addresses of the host by family and size of their subnet, then by its first address."""

    def __iter__(self) -> Iterator[Link]:
        return iter(self._links.values())

    def get(self, index: int) -> Link | None:
        """The device of that index."""
        return self._links.get(index)

    def named(self, name: str) -> Link | None:
        """The device of that name."""
        return self._by_name.get(name)

    def with_mac(self, mac: str, beside: Link) -> Iterable[Link]:
        """The devices that have this MAC, among the card of ``beside`` and its macvlans."""
        return self._by_mac.get((beside.below_macvlans, mac), {}).values()

    def addresses(self, index: int) -> Iterable[Address]:
        """The addresses of a device. Primary IPv4 addresses of one scope are in the kernel's order, and so are the host's IPv6 ones."""
        return self._addresses.get(index, {}).values()

    def host_addresses(self, index: int) -> Iterable[Address]:
        """The same without those of sidecars, of which there may be thousands, in the order in which they were reported."""
        return self._host_addresses.get(index, {}).values()

    def cards(self) -> Iterable[Link]:
        """The devices without a kind: hardware and the loopback."""
        return self._cards.values()

    def links_with_subnet_of(self, addresses: Collection[IPv4Address | IPv6Address]) -> list[Link]:
        """The devices on which the host has a subnet with one of these addresses, by index."""
        found = set[int]()
        for (family, size), subnets in self._subnets.items():
            for first in {
                int(address) & -size for address in addresses if address.version == family
            }:
                found.update(own.index for own in subnets.get(first, ()))
        return [self._links[index] for index in sorted(found) if index in self._links]

    def address(self, index: int, address: str, prefix: int) -> Address | None:
        """That address of a device, if the device holds it."""
        return self._addresses.get(index, {}).get((address, prefix))

    def put_link(self, link: Link) -> Change | None:
        """Add or update a device; None if nothing changed."""
        known = self._links.get(link.index)
        if known == link:
            return None
        if known is not None and known.name != link.name:
            self._forget_name(known)
        if known is not None:
            self._forget_mac(known)
        self._links[link.index] = self._by_name[link.name] = link
        self._by_mac.setdefault((link.below_macvlans, link.mac), {})[link.index] = link
        if not link.kind:
            self._cards[link.index] = link
        if known is None:
            return Change(ChangeKind.LINK_NEW, link.index, link)
        if known.running != link.running:
            return Change(
                ChangeKind.LINK_UP if link.running else ChangeKind.LINK_DOWN,
                link.index,
                link,
                former=known,
            )
        return Change(ChangeKind.LINK_CHANGED, link.index, link, former=known)

    def drop_link(self, index: int) -> Change | None:
        """Remove a device and its addresses."""
        link = self._links.pop(index, None)
        self._addresses.pop(index, None)
        self._cards.pop(index, None)
        for address in self._host_addresses.pop(index, {}).values():
            self._forget_subnet(address)
        if link is None:
            return None
        self._forget_name(link)
        self._forget_mac(link)
        return Change(ChangeKind.LINK_GONE, index, link)

    def _forget_mac(self, link: Link) -> None:
        key = link.below_macvlans, link.mac
        del self._by_mac[key][link.index]
        if not self._by_mac[key]:
            del self._by_mac[key]

    def _forget_name(self, link: Link) -> None:
        if self._by_name.get(link.name) == link:
            del self._by_name[link.name]

    def put_address(self, address: Address) -> Change | None:
        """Add or update an address; None if it was known with the same flags."""
        held = self._addresses.setdefault(address.index, {})
        key = (address.address, address.prefix)
        known = held.get(key)
        if known is not None and known.secondary and not address.secondary:
            del held[key]  # The kernel lists a promoted address after the other primary ones.
        held[key] = address
        if known is None and address.family == 6 and not address.ours:
            self._addresses[address.index] = {
                key: address
            } | held  # It lists a new IPv6 address before the older ones.

        # The host's own addresses and their subnets are kept apart too, because there may be thousands of ours.
        if known is not None:
            self._forget_subnet(known)
        if address.ours:
            self._host_addresses.get(address.index, {}).pop(key, None)
        else:
            self._host_addresses.setdefault(address.index, {})[key] = address
            self._note_subnet(address)
        if (
            known is not None and known.flags == address.flags
        ):  # The kernel also reports a new lifetime, which changes nothing for us.
            return None
        return Change(
            ChangeKind.ADDRESS_ADDED, address.index, self._links.get(address.index), address
        )

    def drop_address(self, address: Address) -> Change | None:
        """Remove an address."""
        known = self._addresses.get(address.index, {}).pop((address.address, address.prefix), None)
        if known is None:
            return None
        self._host_addresses.get(address.index, {}).pop((address.address, address.prefix), None)
        self._forget_subnet(known)
        return Change(
            ChangeKind.ADDRESS_REMOVED, address.index, self._links.get(address.index), known
        )

    def _note_subnet(self, address: Address) -> None:
        if not address.is_single:
            subnet = address.subnet
            self._subnets.setdefault((address.family, subnet.stop - subnet.start), {}).setdefault(
                subnet.start, set()
            ).add(address)

    def _forget_subnet(self, address: Address) -> None:
        if not (address.is_single or address.ours):
            subnet = address.subnet
            subnets = self._subnets[address.family, subnet.stop - subnet.start]
            subnets[subnet.start].remove(address)
            if not subnets[subnet.start]:
                del subnets[subnet.start]

    def replace(self, links: Iterable[Link], addresses: Iterable[Address]) -> list[Change]:
        """Replace everything by a complete list. Returns what has changed."""
        links = list(links)
        addresses = list(addresses)
        found = {link.index for link in links}
        held = {(item.index, item.address, item.prefix) for item in addresses}
        known = [item for of_link in self._addresses.values() for item in of_link.values()]
        # Addresses go before their links, because ``drop_link`` would remove them without a change for each.
        changes = [
            self.drop_address(item)
            for item in known
            if (item.index, item.address, item.prefix) not in held
        ]
        changes += [self.drop_link(index) for index in list(self._links) if index not in found]
        changes += [self.put_link(link) for link in links]
        changes += [self.put_address(item) for item in addresses]
        self._addresses.clear()  # ``put_address`` only imitates the kernel's order, but the list has it.
        for item in addresses:
            self._addresses.setdefault(item.index, {})[item.address, item.prefix] = item
        return [change for change in changes if change is not None]
