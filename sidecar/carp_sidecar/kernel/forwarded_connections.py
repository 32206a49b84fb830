"""Lets a gateway continue the TCP connections that another master has forwarded in the meantime.

Conntrack follows the sequence numbers of each connection. The entries of a former master have
missed the bytes that went through its successor. So when the addresses come back, all further
packets are invalid: a firewall drops them, and NAT no longer translates them. We therefore switch
the check of the TCP window off for these entries. The kernel does the same for a connection that
it picks up in the middle, and conntrackd for those that it copies.
"""

import asyncio
import contextlib
import logging
import socket
from collections.abc import Collection
from concurrent.futures import ThreadPoolExecutor

from carp_common.kernel import conntrack
from carp_common.kernel.netfilter import Netfilter
from carp_common.kernel.sysctl import read_sysctl
from carp_sidecar.runtime.timers import in_slices

_log = logging.getLogger(__name__)

_GATHER_S = 0.01


class ForwardedConnections:
    """Updates conntrack in a thread. The groups that ask at the same time share one pass."""

    def __init__(self) -> None:
        self._thread = ThreadPoolExecutor(1, "conntrack")
        self._virtual: set[bytes] = set()

    def resume(self, addresses: Collection[bytes], host_addresses: Collection[bytes]) -> None:
        """Accept the packets of forwarded connections again, now that ``addresses`` are here."""
        if not self._virtual:
            asyncio.get_running_loop().call_later(_GATHER_S, self._run, host_addresses)
        self._virtual.update(addresses)

    @staticmethod
    def may_exist() -> bool:
        """Return whether this host forwards packets and tracks connections."""
        is_router = read_sysctl("ipv4/ip_forward") or read_sysctl("ipv6/conf/all/forwarding")
        return bool(is_router and read_sysctl("netfilter/nf_conntrack_count"))

    def _run(self, host_addresses: Collection[bytes]) -> None:
        virtual = self._virtual
        self._virtual = set()
        loop = asyncio.get_running_loop()
        self._thread.submit(in_slices, loop, _relax, virtual, host_addresses)


def _relax(virtual: Collection[bytes], host_addresses: Collection[bytes]) -> None:
    try:
        with contextlib.closing(Netfilter()) as kernel:
            entries = conntrack.connections(kernel, protocols=(socket.IPPROTO_TCP,))
            affected = (one for one in entries if _follows_address(one, virtual, host_addresses))
            conntrack.stop_checking_windows(kernel, affected)
    except OSError as error:
        _log.warning(
            "connections that another master has forwarded may hang, because conntrack cannot be "
            "updated (%s); set net.netfilter.nf_conntrack_tcp_be_liberal=1",
            error.strerror,
        )


def _follows_address(
    entry: conntrack.Connection, virtual: Collection[bytes], host_addresses: Collection[bytes]
) -> bool:
    """Return whether a connection is forwarded, and needs no other address of this host."""
    senders = entry.original.source, entry.reply.source
    receivers = entry.original.destination, entry.reply.destination
    is_forwarded = not any(one in host_addresses or one in virtual for one in senders)
    can_move = all(one in virtual or one not in host_addresses for one in receivers)
    return entry.is_open and is_forwarded and can_move
