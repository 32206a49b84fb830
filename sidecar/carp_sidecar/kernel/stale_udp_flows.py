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
import socket
from collections import deque
from collections.abc import Callable, Collection, Iterator, Sequence
from concurrent.futures import Future, ThreadPoolExecutor
from functools import cache, partial
from typing import NamedTuple

from carp_common.kernel import conntrack
from carp_common.kernel import nft_decoding as decode
from carp_common.kernel import nft_encoding as nft
from carp_common.kernel.netfilter import Netfilter
from carp_sidecar.runtime.timers import in_slices

_log = logging.getLogger(__name__)

_RUNTIMES = b"DOCKER", b"docker-bridges", b"NETAVARK", b"netavark", b"CNI-DN-", b"cni_hostport"
"""Parts of the names of the chains and tables in which Docker, Podman and CNI publish ports."""
_DNAT_TARGET = nft.text(1, "DNAT")  # NFTA_TARGET_NAME
_NAT_EXPRESSION = nft.text(nft.EXPR_NAME, "nat")
_MAX_CHANGES = 1024
_QUIET_S = 0.5


class RuleChange(NamedTuple):
    """A DNAT rule that a container runtime has added or deleted."""

    is_added: bool
    rule: bytes
    """The rule contains the packed address and port of its container, so we need not decode it."""


def is_about_containers(data: bytes) -> bool:
    """Return whether a notification of nftables names a chain or table of a container runtime."""
    return any(name in data for name in _RUNTIMES)


def rule_changes(notification: bytes) -> list[RuleChange]:
    """Return the changes of published ports in a datagram of nftables."""
    return [
        RuleChange(kind == nft.NEWRULE, body)
        for kind, table, body in decode.notifications(notification)
        if kind in (nft.NEWRULE, nft.DELRULE)
        and is_about_containers(body)
        # The name of iptables' table has the same bytes as that of the expression.
        and (_DNAT_TARGET if table.name == "nat" else _NAT_EXPRESSION) in body
    ]


class StaleUdpFlows:
    """Cleans conntrack in a thread. ``addresses`` returns the virtual IPs whose flows it cleans."""

    def __init__(self, addresses: Callable[[], Collection[bytes]]) -> None:
        self._addresses = addresses
        self._changes: deque[RuleChange] = deque(maxlen=_MAX_CHANGES)
        self._timer: asyncio.TimerHandle | None = None
        self._thread = ThreadPoolExecutor(1, "conntrack")
        self._pass: Future[None] | None = None

    def note(self, changes: Sequence[RuleChange]) -> None:
        """Record that a runtime is at work, with its changes of published ports, if any.

        Only a new rule can give a flow a better place to go.
        """
        self._changes += changes
        if self._timer or any(change.is_added for change in changes):
            self._wait_for_quiet()

    def forget(self) -> None:
        """Drop the recorded changes, because later ones that undo them may have been lost."""
        self._changes.clear()

    def _wait_for_quiet(self) -> None:
        if self._timer:
            self._timer.cancel()
        self._timer = asyncio.get_running_loop().call_later(_QUIET_S, self._start)

    def _start(self) -> None:
        self._timer = None
        if self._pass and not self._pass.done():
            self._wait_for_quiet()
            return
        changes = list(self._changes)
        self._changes.clear()
        if addresses := self._addresses():
            loop = asyncio.get_running_loop()
            self._pass = self._thread.submit(in_slices, loop, _delete, addresses, changes)


def _delete(addresses: Collection[bytes], changes: Sequence[RuleChange]) -> None:
    try:
        with contextlib.closing(Netfilter()) as kernel:
            flows = _stale_flows(kernel, addresses, changes)
            ours = (flow for flow in flows if flow.original.destination in addresses)
            conntrack.delete_connections(kernel, ours)
    except OSError as error:
        _log.warning(
            "UDP clients that keep their port may not reach a new container, because conntrack "
            "cannot be cleaned (%s); run `conntrack -D -p udp`",
            error.strerror,
        )


def _stale_flows(
    kernel: Netfilter, addresses: Collection[bytes], changes: Sequence[RuleChange]
) -> Iterator[conntrack.Connection]:
    """Yield the flows that have had no reply, and those to a container that is gone."""
    udp = partial(conntrack.connections, kernel, hints=addresses, protocols=(socket.IPPROTO_UDP,))
    yield from udp(status=0, mask=conntrack.SEEN_REPLY | conntrack.TRANSLATED)
    if all(change.is_added for change in changes):
        return  # A busy server has many translated flows, and reading them takes seconds.

    @cache
    def is_gone(address: bytes, port: bytes) -> bool:
        # Another container may have got the address, so the port has to match too.
        its_own = [change for change in changes if address in change.rule and port in change.rule]
        return bool(its_own) and not its_own[-1].is_added

    for flow in udp(status=conntrack.TRANSLATED, mask=conntrack.TRANSLATED):
        if is_gone(flow.reply.source, flow.reply.source_port.to_bytes(2)):
            yield flow
