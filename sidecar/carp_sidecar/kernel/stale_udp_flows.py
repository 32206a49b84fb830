"""Lets UDP clients that keep their port reach a container again after it was replaced.

NAT is decided for the first packet of a flow, and each further packet keeps the conntrack entry
alive. So a flow that began while the port was not published never reaches the new container, and
neither does one that was translated to the address of the old container. Not every container
runtime deletes those entries. We do so for the virtual IPs, whenever a runtime changes its rules.
"""

import asyncio
import contextlib
import logging
import socket
from collections import deque
from collections.abc import Collection
from concurrent.futures import Future, ThreadPoolExecutor

from carp_common.kernel import conntrack
from carp_common.kernel.netfilter import Netfilter
from carp_sidecar.runtime.timers import in_slices

_log = logging.getLogger(__name__)

_RUNTIMES = b"DOCKER", b"docker-bridges", b"NETAVARK", b"netavark", b"CNI-DN-", b"cni_hostport"
"""Parts of the names of the chains and tables in which Docker, Podman and CNI publish ports."""
_MAX_NOTIFICATIONS = 256


class StaleUdpFlows:
    """Collects the changes of container runtimes, and cleans conntrack in a thread."""

    def __init__(self) -> None:
        self._changes: deque[bytes] = deque(maxlen=_MAX_NOTIFICATIONS)
        self._thread = ThreadPoolExecutor(1, "conntrack")
        self._pass: Future[None] | None = None

    def note(self, notification: bytes) -> bool:
        """Keep a notification of nftables if it is about containers, and return whether it is.

        Any thread may call this.
        """
        is_relevant = any(name in notification for name in _RUNTIMES)
        if is_relevant:
            self._changes.append(notification)
        return is_relevant

    def delete(self, addresses: Collection[bytes]) -> bool:
        """Begin to delete the stale flows to ``addresses``. Return False if it is too early."""
        if self._pass and not self._pass.done():
            return False
        changes = b"".join(self._changes.popleft() for _ in range(len(self._changes)))
        if addresses:
            loop = asyncio.get_running_loop()
            self._pass = self._thread.submit(in_slices, loop, _delete, addresses, changes)
        return True


def _delete(addresses: Collection[bytes], changes: bytes) -> None:
    try:
        with contextlib.closing(Netfilter()) as kernel:
            flows = conntrack.connections(kernel, hints=addresses, protocols=(socket.IPPROTO_UDP,))
            ours = (flow for flow in flows if flow.original.destination in addresses)
            conntrack.delete_connections(kernel, (one for one in ours if is_stale(one, changes)))
    except OSError as error:
        _log.warning(
            "UDP clients that keep their port may not reach a new container, because conntrack "
            "cannot be cleaned (%s); run `conntrack -D -p udp`",
            error.strerror,
        )


def is_stale(flow: conntrack.Connection, changes: bytes) -> bool:
    """Return whether the rules would now treat a flow differently, as far as we can tell.

    A changed rule contains the address of its container, so we need not decode it. A flow that is
    deleted by mistake begins again with the client's next packet.
    """
    if flow.status & conntrack.TRANSLATED:
        return flow.reply.source in changes
    return not flow.status & conntrack.SEEN_REPLY
