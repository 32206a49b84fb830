"""Lets UDP clients that keep their port reach a container again after it was replaced.

NAT is decided for the first packet of a flow, and each further packet keeps the conntrack entry
alive. So a flow that began while the port was not published never reaches the new container, and
neither does one that was translated to the address of the old container. Not every container
runtime deletes those entries. We do so for the virtual IPs, after a runtime has published a port.

A working flow must stay. If its server sent before the client does again, the client would get
another port, and lose its session. A reload of the firewall removes all rules and adds them again,
so we wait until the rules have come to rest.
"""

import asyncio
import contextlib
import logging
import re
import socket
from collections import deque
from collections.abc import Callable, Collection, Iterator, Mapping
from concurrent.futures import Future, ThreadPoolExecutor
from functools import cache, partial

from carp_common.kernel import conntrack
from carp_common.kernel import nft_decoding as decode
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter
from carp_sidecar.runtime.timers import in_slices

_log = logging.getLogger(__name__)

_RUNTIMES = re.compile(b"DOCKER|docker-bridges|NETAVARK|netavark|CNI-DN-|cni_hostport")
"""Parts of the names of the chains and tables in which Docker, Podman and CNI publish ports."""
_DNAT_TARGET = nft.text(1, "DNAT")  # NFTA_TARGET_NAME
_NAT = nft.text(nft.EXPR_NAME, "nat")
"""An expression of nftables. The name of iptables' table has the same bytes."""
_MAX_REMOVED = 1024
_QUIET_S = 0.5
_BUSY_S = 5.0
"""How long the published ports have to stay the same while other rules keep changing."""

PublishedPorts = Mapping[tuple[nft.Table, bytes], bytes]
"""The DNAT rules of container runtimes, by table and handle.

A rule contains the packed address and port of its container, so we need not decode it.
"""


def publishes_port(rule: bytes) -> bool:
    """Return whether an nftables rule is a DNAT rule of a container runtime."""
    if _NAT not in rule or not _RUNTIMES.search(rule):
        return False
    return _DNAT_TARGET in rule or any(name == "nat" for name, _ in decode.expressions(rule))


class StaleUdpFlows:
    """Cleans conntrack in a thread. ``addresses`` returns the virtual IPs whose flows it cleans."""

    def __init__(self, addresses: Callable[[], Collection[bytes]]) -> None:
        self._addresses = addresses
        self._ports: PublishedPorts | None = None
        self._changed_at = 0.0
        self._removed: deque[bytes] = deque(maxlen=_MAX_REMOVED)
        """The rules that have disappeared since the last pass."""
        self._has_new_rule = False
        """Only a new rule can give a flow a better place to go."""
        self._timer: asyncio.TimerHandle | None = None
        self._thread = ThreadPoolExecutor(1, "conntrack")
        self._pass: Future[None] | None = None

    def note_change(self) -> None:
        """Wait for ``note_ports``, because nftables has changed and the last ports may be wrong."""
        if self._timer:
            self._timer.cancel()

    def note_ports(self, ports: PublishedPorts) -> None:
        """Record the ports that are published now, and clean up soon if one of them is new."""
        former = ports if self._ports is None else self._ports
        self._ports = ports
        self._removed += (former[key] for key in former.keys() - ports.keys())
        self._has_new_rule |= not ports.keys() <= former.keys()
        now = asyncio.get_running_loop().time()
        if ports.keys() != former.keys():
            self._changed_at = now
        if self._has_new_rule and now - self._changed_at >= _BUSY_S:
            self._start(ports)
        elif self._has_new_rule:
            self._wait_for_quiet(ports)

    def _wait_for_quiet(self, ports: PublishedPorts) -> None:
        self.note_change()
        self._timer = asyncio.get_running_loop().call_later(_QUIET_S, self._start, ports)

    def _start(self, ports: PublishedPorts) -> None:
        if self._pass and not self._pass.done():
            self._wait_for_quiet(ports)
            return
        self.note_change()
        if addresses := self._addresses():
            delete = partial(_delete, addresses, ports.values(), list(self._removed))
            self._pass = self._thread.submit(in_slices, asyncio.get_running_loop(), delete)
        self._removed.clear()
        self._has_new_rule = False


def _delete(
    addresses: Collection[bytes], rules: Collection[bytes], removed: Collection[bytes]
) -> None:
    try:
        with contextlib.closing(Netfilter()) as kernel:
            flows = _stale_flows(kernel, addresses, rules, removed)
            ours = (flow for flow in flows if flow.original.destination in addresses)
            conntrack.delete_connections(kernel, ours)
    except OSError as error:
        _log.warning(
            "UDP clients that keep their port may not reach a new container, because conntrack "
            "cannot be cleaned (%s); run `conntrack -D -p udp`",
            error.strerror,
        )


def _stale_flows(
    kernel: Netfilter,
    addresses: Collection[bytes],
    rules: Collection[bytes],
    removed: Collection[bytes],
) -> Iterator[conntrack.Connection]:
    """Yield the flows that have had no reply, and those to a container that is gone."""
    udp = partial(conntrack.connections, kernel, hints=addresses, protocols=(socket.IPPROTO_UDP,))
    yield from udp(status=0, mask=conntrack.SEEN_REPLY | conntrack.TRANSLATED)
    if not removed:
        return  # A busy server has many translated flows, and reading them takes seconds.

    @cache
    def is_gone(address: bytes, port: bytes) -> bool:
        # Another container may have got the address, so the port has to match too.
        def leads_there(rule: bytes) -> bool:
            return address in rule and port in rule

        return any(map(leads_there, removed)) and not any(map(leads_there, rules))

    for flow in udp(status=conntrack.TRANSLATED, mask=conntrack.TRANSLATED):
        if is_gone(flow.reply.source, flow.reply.source_port.to_bytes(2)):
            yield flow
