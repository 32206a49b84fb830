"""The ways in which a part reaches the kernel. A test passes in its own."""

from collections.abc import Callable, Iterable
from functools import partial
from typing import NamedTuple

from carp_common.kernel.events import NETWORK, ChangeFlag
from carp_common.kernel.netfilter import Netfilter
from carp_detour.kernel import uplink
from carp_detour.kernel.uplink import Uplink


class Kernel(NamedTuple):
    """``uplink.py`` describes the functions. All can raise OSError."""

    connect: Callable[[], Netfilter] = Netfilter
    """Returns a new connection to nftables and conntrack, because each thread needs its own."""
    local_addresses: Callable[[], list[tuple[int, bytes]]] = uplink.local_addresses
    address_changes: Callable[[], Iterable[object]] = uplink.address_changes
    find_uplink: Callable[[bytes, list[tuple[int, bytes]]], Uplink] = uplink.find_uplink
    has_smaller_mtu: Callable[[Uplink], bool] = uplink.has_smaller_mtu
    watch: Callable[[], ChangeFlag] = partial(ChangeFlag, NETWORK, with_nftables=True)
    """Returns a new flag that shows when the answers of the other functions may have changed."""


LINUX = Kernel()
